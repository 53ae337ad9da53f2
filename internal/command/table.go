package command

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
)

// nameBytesMax bounds the names of commands, so that Lookup need not read a long word.
const nameBytesMax = 48

// Table holds every command that a node supports. It is immutable and safe for concurrent use.
//
// During a rolling upgrade, nodes with different tables apply the same log. To keep them in agreement, a logged call
// sees only the commands enabled at its log position (see Exec). Each Run function is bound to one versionTable and
// cannot reach another.
type Table struct {
	*versionTable // the commands of the newest versions, for use outside the log
	custom        []Spec
	newest        versions
	older         sync.Map // versions -> *versionTable
}

// versions selects a set of commands on which all nodes of a cluster agree.
type versions struct {
	cluster uint32 // see Spec.Version
	app     uint32 // see Spec.Added
}

// has reports whether a cluster of these versions knows a command. Internal commands are always included, because
// clients, scripts and ACL rules cannot name them.
func (v versions) has(s *Spec) bool {
	return s.Flags&Internal != 0 || s.Version <= v.cluster && s.Added <= v.app
}

// versionTable holds the commands enabled at one combination of versions.
type versionTable struct {
	versions versions
	byName   nameIndex // including Internal commands
	public   []*Spec   // the commands for clients, ordered by name
	users    userCompiler
	*sharedState
}

// sharedState is shared by all of a node's version tables. It never affects command results.
type sharedState struct {
	scripts    *Scripts
	appVersion uint32 // the newest custom command version
	onPanic    atomic.Pointer[func(who string, cause any, stack []byte)]
}

// NewTable returns a table of the built-in commands plus the given custom commands. It rejects a Spec that is
// inconsistent or that collides with a command it cannot shadow (see versions.shadows).
func NewTable(custom ...Spec) (*Table, error) {
	all := versions{math.MaxUint32, math.MaxUint32}
	table, err := newVersionTable(all, custom, &sharedState{scripts: newScripts()})
	if err != nil {
		return nil, err
	}
	t := &Table{versionTable: table, custom: custom, newest: versions{cluster: gate.Next, app: table.appVersion}}
	for _, spec := range t.public {
		for _, s := range append(pointers(spec.Sub), spec) {
			t.newest.cluster = max(t.newest.cluster, s.Version)
		}
	}
	return t, nil
}

// at returns the commands that the cluster has at the transaction's log position.
func (t *Table) at(tx *fsm.Txn) *versionTable {
	return t.of(versions{min(tx.Version(), t.newest.cluster), min(tx.ProgramVersion(), t.newest.app)})
}

// of returns the table for v, which must not exceed the newest supported versions.
func (t *Table) of(v versions) *versionTable {
	if v == t.newest {
		return t.versionTable
	}
	if table, ok := t.older.Load(v); ok {
		return table.(*versionTable)
	}
	table, err := newVersionTable(v, t.custom, t.sharedState)
	if err != nil {
		panic(err) // NewTable has accepted these commands and more
	}
	t.older.Store(v, table)
	return table
}

// formerSummaries holds the text that a command's summary had before a gate. Scripts may have stored the reply of
// COMMAND DOCS, so a replayed log needs the same text.
var formerSummaries = map[string]struct {
	until uint32
	text  string
}{
	"BITOP":          {gate.ArgumentDocs, "Combines strings bit by bit (AND, OR, XOR, NOT) and stores the result."},
	"ASKING":         {gate.ArgumentDocs, "Does nothing: slots never move."},
	"CLUSTER SHARDS": {gate.ArgumentDocs, "Returns the nodes of the one shard."},
	"CONFIG REWRITE": {gate.ArgumentDocs, "Would write the configuration to its file."},
	"CLUSTER": {gate.ArgumentDocs,
		"Shows the nodes as a Redis Cluster of one shard, on nodes with cluster-face."},
	"VERSION": {gate.ArgumentDocs, "Returns the version of a key, a number that is higher than that of every change " +
		"before, also of one of another key or of a key that was deleted since; null when there is no key or, with " +
		"IFEQ, when the key has another string. It is a fencing token."},
	"ONCE": {gate.ArgumentDocs, "Executes a command that writes for a session, under a sequence number, and forgets " +
		"the replies up to an acknowledged one. If that number was executed before, it returns the reply from then."},
	"SESSION OPEN": {gate.ArgumentDocs, "Opens a session, which expires when it is not used for its time to live, or " +
		"goes on with one, and returns the highest sequence number that it has executed."},
	"PSYNC": {gate.Replicas, "Is refused: nodes replicate by Raft."},
}

func newVersionTable(v versions, custom []Spec, p *sharedState) (*versionTable, error) {
	t := &versionTable{
		versions:    v,
		users:       userCompiler{rules: acl.NewIndex(v.aclCategories(), v.cluster >= gate.DatabaseRules)},
		sharedState: p,
	}
	families := [][]Spec{
		stringCommands, compareCommands, bitmapCommands, hyperLogLogCommands, hashCommands,
		hashExpireCommands, listCommands,
		setCommands, zsetCommands, geoCommands, streamCommands, keyCommands, expireCommands, scanCommands,
		t.sortCommands(), dumpCommands,
		migrateCommands, objectCommands, memoryCommands, connectionCommands, clientCommands, serverCommands,
		replicationCommands, syncCommands, replicaCommands,
		inspectCommands, commandCommands, shardCommands, jsonCommands, bloomCommands, indexCommands{t}.specs(),
		indexCommands{t}.languageSpecs(),
		suggestCommands, indexCommands{t}.reportSpecs(),
		clusterCommands, sentinelCommands, pubSubCommands, transactionCommands, blockingListCommands,
		blockingZSetCommands,
		internalBlockingCommands, queueCommands(t), idleCommands(t), onceCommands(t),
		t.catalogCommands(), versionCommands, shardLogCommands,
		draftCommands, t.aclCommands(), t.scriptCommands(),
		t.functionCommands(), t.followCommands(), customCommands(t),
	}
	for _, spec := range custom {
		own, err := t.adopt(spec)
		if err != nil {
			return nil, err
		}
		families = append(families, []Spec{own})
	}
	for _, family := range families {
		for _, spec := range family {
			if !v.has(&spec) || v.shadows(custom, &spec) {
				continue
			}
			if err := t.add(spec); err != nil {
				return nil, err
			}
		}
	}
	slices.SortFunc(t.public, func(a, b *Spec) int { return strings.Compare(a.Name, b.Name) })
	return t, nil
}

func (t *versionTable) add(spec Spec) error {
	if err := spec.validate(); err != nil {
		return fmt.Errorf("command %q: %w", spec.Name, err)
	}
	spec.fullName = strings.ToLower(spec.Name)
	if _, movable := spec.Keys.legacyRange(); movable {
		spec.Flags |= MovableKeys
	}
	spec.Sub = slices.DeleteFunc(slices.Clone(spec.Sub), func(sub Spec) bool { return !t.versions.has(&sub) })
	for _, s := range append(pointers(spec.Sub), &spec) {
		if t.versions.cluster < gate.UsedKeys {
			s.KeysOf = s.keysOfVersion1()
		}
		if spec.custom { // it may have the name of a later built-in command
			continue
		}
		if former := formerSummaries[s.Name]; t.versions.cluster < former.until {
			s.Summary = former.text
		}
		s.effects = builtinEffects[s.Name]
	}
	spec.limitOptions()
	spec.records = onlyRecords([]byte(spec.Name))
	spec.takes = spec.mayBeTried() && spec.removesFromKeys()
	for i := range spec.Sub {
		sub := &spec.Sub[i]
		own, ok := strings.CutPrefix(sub.Name, spec.Name+" ")
		if !ok {
			return fmt.Errorf("command %q: subcommand %q does not start with it",
				spec.Name, sub.Name)
		}
		if err := sub.validate(); err != nil {
			return fmt.Errorf("command %q: %w", sub.Name, err)
		}
		sub.fullName = spec.fullName + "|" + strings.ToLower(own)
		sub.Origin = cmp.Or(sub.Origin, spec.Origin)
		sub.limitOptions()
		if spec.sub([]byte(own)) != sub {
			return fmt.Errorf("command %q: there are two of this name", sub.Name)
		}
	}
	if other := t.byName.find([]byte(spec.fullName)); other != nil && other.custom != spec.custom {
		return fmt.Errorf("command %q: Redoubt has one of this name, if only for its own use", spec.Name)
	} else if other != nil {
		return fmt.Errorf("command %q: there are two of this name", spec.Name)
	}
	t.byName.add(&spec)
	if spec.Flags&Internal == 0 {
		t.public = append(t.public, &spec)
		t.users.addCommand(&spec, t.versions.cluster)
	}
	return nil
}

// validate checks a Spec for consistency. It does not check subcommands.
func (s *Spec) validate() error {
	keyspace := s.Flags & (Write | ReadOnly | WriteSystem | ReadSystem)
	switch {
	case s.Name == "" || len(s.Name) > nameBytesMax:
		return fmt.Errorf("a name has 1 to %d bytes", nameBytesMax)
	case s.Name != strings.ToUpper(s.Name):
		return errors.New("the name is not in upper case")
	case s.Arity == 0:
		return errors.New("arity 0: the name itself counts")
	case keyspace == Write|ReadOnly:
		return errors.New("both Write and ReadOnly")
	case keyspace != 0 && s.Run == nil && s.Flags&AtNode == 0:
		return errors.New("works on the keyspace but has no Run or Func")
	case keyspace == 0 && s.Run != nil:
		return errors.New("has a Run or Func but neither Write nor ReadOnly")
	case s.Run != nil && s.Sub != nil:
		return errors.New("a container with a Run of its own")
	}
	if _, err := s.Arguments(); err != nil {
		return err
	}
	for i := range s.Keys {
		if !s.Keys[i].validate() {
			return errors.New("a run of keys starts after the name and has a step of 1 or more")
		}
		if s.Keys[i].hidden() && s.KeysOf == nil {
			return errors.New("keys at unknown places and no KeysOf")
		}
	}
	return nil
}

// Lookup returns the top-level command with the given case-insensitive name, or nil. It does not allocate.
func (t *versionTable) Lookup(name []byte) *Spec {
	if len(name) > nameBytesMax {
		return nil
	}
	return t.byName.find(name)
}

// Find returns the Spec of a call: that of the subcommand, if there is one. It returns nil for an unknown name.
func (t *versionTable) Find(args [][]byte) *Spec {
	if len(args) == 0 {
		return nil
	}
	spec := t.Lookup(args[0])
	if spec == nil || len(args) == 1 || spec.Sub == nil {
		return spec
	}
	return spec.sub(args[1])
}

// Resolve returns the Spec of a client's call, or nil and Redis's error: unknown command, unknown subcommand
// or wrong number of arguments. args must not be empty.
func (t *versionTable) Resolve(args [][]byte) (*Spec, resp.Reply) {
	spec := t.Lookup(args[0])
	if spec == nil && t.versions.cluster >= gate.SearchLanguage {
		return nil, unknownOrUnsupported(args)
	}
	if spec == nil || spec.Flags&Internal != 0 {
		return nil, Unknown(args)
	}
	if spec.Sub != nil && len(args) > 1 {
		sub := spec.sub(args[1])
		if sub == nil {
			return nil, unknownSubcommand(args[0], args[1])
		}
		spec = sub
	}
	if bad := spec.CheckArity(args); bad.IsError() {
		return nil, bad
	}
	if spec.Wrapped != nil {
		if _, bad := spec.Wrapped(args); bad.IsError() {
			return nil, bad
		}
	}
	return spec, resp.Reply{}
}

// HasFlag reports whether a call's command, or the command it wraps, has any of the flags. It returns true for unknown
// commands.
func (t *versionTable) HasFlag(args [][]byte, flags Flags) bool {
	spec := t.Find(args)
	if spec != nil && spec.Wrapped != nil && spec.arityFits(len(args)) {
		spec, _ = spec.Wrapped(args)
	}
	return spec == nil || spec.Flags&flags != 0
}

// IsClientWrite reports whether a logged call writes on behalf of a client, as opposed to administration and the work
// of the nodes themselves. A replica rejects such calls.
func (t *versionTable) IsClientWrite(args [][]byte) bool {
	spec := t.Find(args)
	return spec != nil && (spec.Wrapped != nil || spec.Flags&(Write|WhileFollowing) == Write)
}

// Unwrap returns the call that a ONCE call executes, and any other call as it is. Table.Admit must have accepted it.
func (s *Spec) Unwrap(args [][]byte) (*Spec, [][]byte) {
	if s.Wrapped == nil {
		return s, args
	}
	wrapped, _ := s.Wrapped(args)
	return wrapped, args[s.wrappedAt:]
}

// NeedsVersion returns the cluster version required to log a call. The call's arity must be valid.
func (s *Spec) NeedsVersion(args [][]byte) uint32 {
	version := s.Version
	if s.VersionOf != nil {
		version = max(version, s.VersionOf(args))
	}
	if s.Wrapped != nil {
		if wrapped, _ := s.Wrapped(args); wrapped != nil {
			return max(version, wrapped.NeedsVersion(args[s.wrappedAt:]))
		}
	}
	return version
}

// Exec executes one call on the keyspace; it is the fsm.Exec of a node's state machine. An unknown command stops the
// node, because with any reply its state could diverge from that of a node that knows the command.
func (t *Table) Exec(tx *fsm.Txn, args [][]byte) resp.Reply {
	table := t.at(tx)
	spec := table.Find(args)
	if spec == nil {
		if newer := t.Find(args); newer != nil {
			return NotYet(newer)
		}
	}
	if spec == nil || spec.Run == nil {
		tx.Fail(fmt.Errorf("execute %.100q: not a command of the keyspace", args))
		return resp.Reply{}
	}
	if !spec.arityFits(len(args)) {
		return wrongArity(spec.fullName)
	}
	if spec.Flags&Internal == 0 && tx.UsersChanged() {
		if d := table.denies(tx, spec, args); d.Reason != acl.NotDenied {
			tx.Denied(fsm.Denied{Reason: uint8(d.Reason), Object: table.DeniedObject(spec, args, d)})
			return RulesChanged(d)
		}
	}
	if tx.InTransaction() && spec.isRefused(tx) {
		tx.CutOff(writeRefusal(tx))
	}
	if tx.Ownership() != nil {
		if bad := spec.checkOwnership(tx, args); bad.IsError() {
			return bad
		}
	}
	return spec.run(tx, args)
}

// isRefused reports whether a call must not run because the cluster follows a server or is fenced.
func (s *Spec) isRefused(tx *fsm.Txn) bool {
	return tx.RefusesWrites() && s.Flags&(Write|WhileFollowing) == Write && tx.CanWrite() &&
		!(s.passesFence && isFenced(tx))
}

// run executes a call with valid arity.
func (s *Spec) run(tx *fsm.Txn, args [][]byte) resp.Reply {
	if s.isRefused(tx) {
		return writeRefusal(tx)
	}
	tx.NextCommand(s.Flags.readsKeys())
	return s.runAndReplicate(tx, args)
}

// trackReads reports the keys of a call that another command, or a script, makes.
func (s *Spec) trackReads(tx *fsm.Txn, args [][]byte) {
	if s.Flags&ReadOnly == 0 {
		return
	}
	tx.TrackReads(func(yield func([]byte) bool) {
		for _, key := range s.CallKeys(args) {
			if key.Flags&NotKey == 0 && !yield(args[key.Index]) {
				return
			}
		}
	})
}

// CheckWrite returns an error if this node cannot execute a call that another node has logged.
func (t *Table) CheckWrite(args [][]byte) error {
	writes := func(spec *Spec) bool { return spec != nil && spec.Run != nil && spec.Flags.IsWrite() }
	// A node running an older binary may log a built-in command that this binary shadows.
	if !writes(t.Find(args)) && !writes(t.of(versions{cluster: t.newest.cluster}).Find(args)) {
		return fmt.Errorf("%.100q: not a command that writes to the keyspace", args)
	}
	return nil
}

// All returns the commands for clients, ordered by name. The caller must not change the slice.
func (t *versionTable) All() []*Spec { return t.public }

// Internal returns the commands that only nodes call, ordered by name.
func (t *versionTable) Internal() []*Spec {
	all := slices.DeleteFunc(slices.Collect(t.byName.all), func(s *Spec) bool { return s.Flags&Internal == 0 })
	slices.SortFunc(all, func(a, b *Spec) int { return strings.Compare(a.Name, b.Name) })
	return all
}
