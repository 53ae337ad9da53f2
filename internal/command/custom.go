package command

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// addedMax bounds Spec.Added.
const addedMax = 64

var (
	errTxReads = resp.NewError("ERR a command that only reads can't call one that writes")
	errTxAgain = resp.NewError("ERR commands call each other without end")
)

// callsMax bounds the nesting depth of custom commands.
const callsMax = 16

// ErrTxDone is returned by a Tx that has ended or is in use by another goroutine.
var ErrTxDone = errors.New("the command's transaction has ended, or another goroutine is using it")

// Tx is the transaction passed to a custom command's Func: a view of the keyspace at one log position. It ends when
// Func returns. The application might retain it or pass it to another goroutine, so every use checks that it is still
// open.
type Tx struct {
	now int64
	db  int

	mu      sync.Mutex // held while txn is in use
	txn     *fsm.Txn   // nil: the transaction has ended
	table   *versionTable
	spec    *Spec
	builtin bool // built-in code is running, which ends the call with a panic at a limit
}

// acquire locks the transaction if it can be used. It never waits: Func may call a command whose own Func
// uses this Tx.
func (tx *Tx) acquire() bool {
	if !tx.mu.TryLock() {
		return false
	}
	if tx.txn == nil {
		tx.mu.Unlock()
		return false
	}
	return true
}

// end makes all later uses fail. It waits for a call by another goroutine.
func (tx *Tx) end() {
	tx.mu.Lock()
	tx.txn = nil
	tx.mu.Unlock()
}

// Call executes a built-in or custom command, like redis.call in a script. Its writes become part of the calling
// command. It returns an error reply for commands that scripts cannot call, and for writes from a read-only command.
// The error is ErrTxDone if the transaction is no longer usable.
func (tx *Tx) Call(args [][]byte) (resp.Reply, error) {
	if !tx.acquire() {
		return resp.Reply{}, ErrTxDone
	}
	defer tx.mu.Unlock()
	return tx.call(args), nil
}

func (tx *Tx) call(args [][]byte) resp.Reply {
	spec := tx.table.Find(args)
	switch {
	case tx.txn.Aborted():
		return resp.Nil // the reply is not used
	case spec == nil || spec.Flags&Internal != 0:
		return Unknown(args)
	case !spec.arityFits(len(args)):
		return wrongArity(spec.fullName)
	case spec.Run == nil || spec.Flags&(NoScript|RunsScript) != 0 || blocks(spec, args):
		return errorf("'%s' can't be called by another command", spec.fullName)
	case spec.Flags.IsWrite() && !tx.mayWrite():
		return errTxReads
	}
	spec.trackReads(tx.txn, args)
	tx.builtin = !spec.custom // see guarded
	db := tx.txn.DB()
	// Materialise the reply: Func may inspect its elements, or return them after txn has ended.
	reply, err := tx.txn.Whole(spec.runAndReplicate(tx.txn, args))
	if err != nil {
		tx.txn.Fail(err)
	}
	tx.txn.Use(db)
	tx.builtin = false
	return reply
}

// Now returns the time of the call in milliseconds since 1970: the same on all nodes, and never less than
// that of an earlier call.
func (tx *Tx) Now() int64 { return tx.now }

// DB returns the number of the client's database.
func (tx *Tx) DB() int { return tx.db }

// Rand returns the next random number of the call. In a command that writes it is the same on all nodes.
func (tx *Tx) Rand() uint64 {
	if !tx.acquire() {
		return 0
	}
	defer tx.mu.Unlock()
	return tx.txn.Rand()
}

// Writes reports whether the command may write here.
func (tx *Tx) Writes() bool {
	if !tx.acquire() {
		return false
	}
	defer tx.mu.Unlock()
	return tx.mayWrite()
}

func (tx *Tx) mayWrite() bool { return tx.spec.Flags.IsWrite() && tx.txn.CanWrite() }

// Notify publishes a keyspace notification of the class d (module).
func (tx *Tx) Notify(event, key string) {
	if !tx.acquire() {
		return
	}
	defer tx.mu.Unlock()
	if tx.mayWrite() {
		tx.builtin = true
		tx.txn.Notify(fsm.EventModule, event, []byte(key))
		tx.builtin = false
	}
}

// Publish sends a message to the subscribers of a channel on all nodes.
func (tx *Tx) Publish(channel, message string) {
	if !tx.acquire() {
		return
	}
	defer tx.mu.Unlock()
	if tx.mayWrite() {
		tx.builtin = true
		tx.txn.Publish([]byte(channel), []byte(message))
		tx.builtin = false
	}
}

// adopt validates a custom command's Spec and fills in derived fields.
func (t *versionTable) adopt(spec Spec) (Spec, error) {
	spec.Category = cmp.Or(spec.Category, CategoryCustom)
	spec.Sub = slices.Clone(spec.Sub)
	for _, s := range append([]*Spec{&spec}, pointers(spec.Sub)...) {
		s.fullName = strings.ToLower(strings.Replace(s.Name, spec.Name+" ", spec.Name+"|", 1))
		s.Category = spec.Category
		s.custom = true
		s.Added = max(s.Added, spec.Added)
		switch {
		case s.Added > addedMax:
			return spec, fmt.Errorf("command %q: Added is above %d", s.Name, addedMax)
		case strings.ContainsFunc(s.fullName, func(r rune) bool { return r < ' ' || r > '~' }) ||
			strings.ContainsAny(spec.Name, " |"):
			return spec, fmt.Errorf("command %q: a name has no spaces and no |, and is ASCII", s.Name)
		case s.Flags&(Internal|RunsScript|Blocking) != 0:
			return spec, fmt.Errorf("command %q: flags that are not for commands of programs", s.Name)
		case slices.ContainsFunc(s.Keys, func(k KeySpec) bool {
			return s.Arity > 0 && k.Keyword == "" && k.First >= s.Arity
		}):
			// Such a key would escape ACL checks.
			return spec, fmt.Errorf("command %q: a key is behind the last argument", s.Name)
		case s.Func != nil && s.Run != nil:
			return spec, fmt.Errorf("command %q: both Func and Run", s.Name)
		}
		if !s.Flags.IsWrite() {
			s.Keys = s.Keys.onlyRead()
		}
		if s.Added > t.appVersion {
			t.appVersion = s.Added
		}
		if s.Func != nil || s.Run != nil {
			s.Run = t.guarded(*s)
		}
	}
	return spec, nil
}

// onlyRead returns the keys marked as read-only, since ACL rules distinguish read from write access.
func (k Keys) onlyRead() Keys {
	keys := slices.Clone(k)
	for i := range keys {
		if f := &keys[i].Flags; *f&(KeyRW|KeyOW|KeyRM) != 0 {
			*f = *f&^(KeyRW|KeyOW|KeyRM|KeyUpdate|KeyInsert|KeyDelete) | KeyRO
		}
	}
	return keys
}

func pointers(specs []Spec) (all []*Spec) {
	for i := range specs {
		all = append(all, &specs[i])
	}
	return all
}

// guarded wraps a custom command's Func as a Run function that rolls back its writes on an error or panic.
func (t *versionTable) guarded(spec Spec) func(tx *fsm.Txn, args [][]byte) resp.Reply {
	return func(txn *fsm.Txn, args [][]byte) (reply resp.Reply) {
		if txn.Attempts() >= callsMax {
			return errTxAgain
		}
		tx := &Tx{now: txn.Now(), db: txn.DB(), txn: txn, table: t, spec: &spec}
		inScript := txn.InScript()
		txn.SetInScript(true)
		defer txn.SetInScript(inScript)
		defer func() {
			if tx.builtin {
				return // built-in code has panicked: the state machine undoes the whole call
			}
			if p := recover(); p != nil {
				reply = t.panicked(&spec, p)
			}
		}()
		txn.Attempt(func() bool {
			if spec.Func != nil {
				reply = tx.run(args)
			} else {
				reply = spec.Run(txn, args)
			}
			return !reply.IsError()
		})
		return reply
	}
}

// run calls the function of the command with copies of the arguments. The function may modify its arguments, and args
// belong to a log entry that this node may still send to its peers.
func (tx *Tx) run(args [][]byte) resp.Reply {
	defer tx.end()
	own := make([][]byte, len(args))
	for i := range args {
		own[i] = bytes.Clone(args[i])
	}
	return tx.spec.Func(tx, own)
}

// panicked reports a panic, and returns the reply, which is the same on all nodes.
func (t *versionTable) panicked(spec *Spec, p any) resp.Reply {
	t.NotePanic("the program's command "+spec.Name, p)
	return errorf("internal error: '%s' panicked, and has written nothing", spec.fullName)
}

// OnPanic sets the callback through which NotePanic reports panics.
func (t *Table) OnPanic(report func(who string, cause any, stack []byte)) {
	t.onPanic.Store(&report)
}

// NotePanic logs and counts a panic that was recovered outside the state machine. Call it on the goroutine that
// panicked, before the deferred function returns.
func (t *versionTable) NotePanic(who string, cause any) {
	if report := t.onPanic.Load(); report != nil {
		(*report)(who, cause, debug.Stack())
	}
}

// NotYetText is the suffix of every NotYet error.
const NotYetText = "is refused until every node of the cluster runs a build that knows it"

// NotYet returns the error for a command that some node of the cluster may not know yet.
func NotYet(spec *Spec) resp.Reply {
	return errorf("'%s' "+NotYetText, spec.fullName).WithCause(resp.CauseNotEnabled)
}

// Newest returns the highest Spec.Added among the custom commands.
func (t *Table) Newest() uint32 { return t.appVersion }

// Known reports whether every node supports a call's command, given the cluster's custom command version. If not,
// refusal is the error reply.
func (t *Table) Known(args [][]byte, version int64) (refusal resp.Reply, ok bool) {
	spec := t.Find(args)
	if spec != nil && spec.Wrapped != nil && spec.arityFits(len(args)) {
		spec, _ = spec.Wrapped(args)
	}
	if spec == nil || int64(spec.Added) <= version {
		return refusal, true
	}
	return NotYet(spec), false
}

// Fingerprint hashes the custom commands up to version, together with the name the application gives their behaviour.
// Nodes with different fingerprints would apply the same log differently, so they reject each other's connections.
func (t *Table) Fingerprint(name string, version uint32) string {
	var own []*Spec
	for spec := range t.byName.all {
		if spec.custom {
			own = append(append(own, spec), pointers(spec.Sub)...)
		}
	}
	own = slices.DeleteFunc(own, func(s *Spec) bool { return s.Added > version })
	slices.SortFunc(own, func(a, b *Spec) int { return cmp.Compare(a.Name, b.Name) })
	h := sha256.New()
	fmt.Fprintf(h, "%q\n", name)
	for _, s := range own {
		fmt.Fprintf(h, "%q %d %d %d %t", s.Name, s.Arity, s.Flags, s.Added, s.Run != nil)
		for _, k := range s.Keys {
			fmt.Fprintf(h, " %+v", k)
		}
		fmt.Fprintln(h)
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// customCommands returns the internal commands that manage custom commands.
func customCommands(t *versionTable) []Spec {
	return []Spec{{
		Name:     "SETCOMMANDS",
		Arity:    2,
		Flags:    Write | Internal | WhileFollowing,
		Category: CategoryServer,
		Since:    "0.5.0",
		Summary:  "Says that all nodes know a version of the program's commands.",
		Run:      t.cmdSetCommands,
	}}
}

// SetCommandsCall returns the call that enables custom commands up to version.
func SetCommandsCall(version uint32) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte("SETCOMMANDS"), resp.Decimal(int64(version))}}
}

// CommandsTooNew returns the error for a binary that lacks custom commands its cluster has enabled.
func CommandsTooNew(cluster int64, own uint32) error {
	return fmt.Errorf("the cluster uses version %d of the commands that its program has added, and the program of "+
		"this node has version %d: run the newer one", cluster, own)
}

func (t *versionTable) cmdSetCommands(tx *fsm.Txn, args [][]byte) resp.Reply {
	version, ok := parseInt(args[1])
	s := tx.Settings()
	switch {
	case !ok || bytes.HasPrefix(args[1], []byte("-")):
		return errNotInteger
	case version > int64(t.appVersion):
		tx.Fail(CommandsTooNew(version, t.appVersion))
	case version > s.Commands:
		s.Commands = version
		tx.SetSettings(s)
	}
	return resp.OK
}

// An embedding application cannot know which commands future releases will add, yet its log, scripts and ACL rules
// refer to its custom commands by name. A custom command therefore shadows any built-in command of the same name that
// was added after the first release. All builds then resolve the name to the same command, and their fingerprints
// match.
//
// Node-internal commands cannot be shadowed. New ones use the prefix "NODE|", which is not valid in custom command
// names.

// shadows reports whether a custom command replaces builtin at these versions. Until the cluster enables the custom
// command, some nodes may lack it, so all of them execute the built-in one.
func (v versions) shadows(custom []Spec, builtin *Spec) bool {
	if builtin.custom || builtin.Flags&Internal != 0 || builtin.Version <= gate.First {
		return false
	}
	return slices.ContainsFunc(custom, func(own Spec) bool { return own.Name == builtin.Name && v.has(&own) })
}

// OfProgram reports whether the command was added by the embedding application. A custom command may shadow a
// built-in one, so callers must not infer its behaviour from its name.
func (s *Spec) OfProgram() bool { return s.custom }
