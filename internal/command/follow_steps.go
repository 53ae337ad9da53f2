package command

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/rdb"
	"redoubt/internal/resp"
)

// Step is something that a master has sent, as the log has it: a head with the fields in their order, as varints, and the
// arguments.
type Step struct {
	Kind StepKind
	// Joined says that the step happens together with the next one or not at all. Otherwise the master is at Offset afterwards.
	Joined   bool
	Offset   int64
	DB       int   // that the master has selected, which may be one that does not exist here
	ExpireAt int64 // of a key: a time of day, or 0
	Args     [][]byte
}

// StepKind says what a Step does, and what its arguments are. The numbers are part of the log.
type StepKind uint8

// The kinds.
const (
	StepNothing StepKind = iota // the offset moves on
	StepCommand                 // the words of a call
	StepKey                     // a key and its serialised value, or the first piece of that
	StepNewKey                  // as StepKey, of a key that the copy certainly does not have yet
	StepMore                    // a key and the next piece of its value
	StepLoss                    // a text about something that can't be taken over
	StepGoOn                    // a Master, as JSON: its keys are loaded, or it goes on where the cluster is
	StepRestart                 // only a new copy can go on from here
)

// ErrNewCopy is the reply to steps after which only a new copy can go on. The reason follows it.
var ErrNewCopy = resp.NewError("ERR a new copy is needed")

// AppendHead appends the argument that comes before those of the step.
func (s *Step) AppendHead(dst []byte) []byte {
	joined := int64(0)
	if s.Joined {
		joined = 1
	}
	for _, n := range [...]int64{int64(s.Kind), joined, s.Offset, int64(s.DB), s.ExpireAt, int64(len(s.Args))} {
		dst = binary.AppendVarint(dst, n)
	}
	return dst
}

// stepArgs has the least number of arguments of each kind.
var stepArgs = [...]int64{StepCommand: 1, StepKey: 2, StepNewKey: 2, StepMore: 2, StepLoss: 1, StepGoOn: 1, StepRestart: 1}

// nextStep decodes the first step of some arguments. ok is false if there is none.
func nextStep(args [][]byte) (s Step, rest [][]byte, ok bool) {
	if len(args) == 0 {
		return s, nil, false
	}
	var n [6]int64
	head := args[0]
	for i := range n {
		size := 0
		if n[i], size = binary.Varint(head); size <= 0 {
			return s, nil, false
		}
		head = head[size:]
	}
	kind, db, count := n[0], n[3], n[5]
	if kind < 0 || kind >= int64(len(stepArgs)) || db < 0 || count < stepArgs[kind] || count >= int64(len(args)) {
		return s, nil, false
	}
	return Step{StepKind(kind), n[1] != 0, n[2], int(db), n[4], args[1 : 1+count : 1+count]}, args[1+count:], true
}

// FollowStepsCall returns the call that executes steps of the master with this index, if it is at the offset from. steps has the
// head and the arguments of each. The reply is the offset that the master is at afterwards: the call leaves the rest when the
// entry is full.
func FollowStepsCall(turn uint64, master int, from int64, steps [][]byte) fsm.Call {
	return fsm.Call{Args: slices.Concat(followCall("FOLLOWSTEPS", formatUint(turn), formatInt(int64(master)), formatInt(from)).Args, steps)}
}

// replay executes steps of a master.
type replay struct {
	*Copy
	table  *versionTable
	tx     *fsm.Txn
	master *Master
	goesOn bool       // there was a StepGoOn
	stop   resp.Reply // why only a new copy can go on
}

func (t *versionTable) followSteps(tx *fsm.Txn, f *Following, args [][]byte) resp.Reply {
	r := replay{Copy: &f.Copy, table: t, tx: tx}
	if f.Load != nil {
		r.Copy = f.Load
	}
	index, isIndex := parseInt(args[0])
	from, isOffset := parseInt(args[1])
	if !isIndex || !isOffset || index < 0 || index >= int64(len(r.Masters)) {
		return errSyntax
	}
	if r.master = &r.Masters[index]; r.master.Offset == from && (from < 0 || r.master.ID != "") {
		tx.Replay(func() { r.run(args[2:]) })
	}
	switch {
	case r.stop.IsError():
		r.master.ID = ""
		f.Link.Up = false
		return r.stop
	case from >= 0 && r.master.ID == "": // the call was repeated
		return ErrNewCopy
	case r.goesOn && f.Load == nil:
		f.Resumed++
		f.Asked = false
	case r.goesOn && !slices.ContainsFunc(r.Masters, func(m Master) bool { return m.ID == "" }):
		if !f.takeLoad(tx) {
			return ErrTurnOver
		}
	}
	return resp.NewInt(r.master.Offset)
}

// run executes steps until the entry is full.
func (r *replay) run(steps [][]byte) {
	for {
		last, rest, ok := nextStep(steps)
		for ok && last.Joined {
			last, rest, ok = nextStep(rest)
		}
		if !ok {
			return
		}
		failure := r.tx.Try(func() {
			for len(steps) > len(rest) {
				var s Step
				s, steps, _ = nextStep(steps)
				r.execute(&s)
			}
		})
		switch isKey := last.Kind >= StepKey && last.Kind <= StepMore; {
		case r.stop.IsError():
			return
		case failure.IsError() && isKey:
			r.loseKey(&last, failure.Text)
		case failure.IsError(): // a copy brings the result in pieces
			r.restart("a command of the source has failed here: " + failure.Text)
			return
		}
		r.master.Offset, r.master.DB = last.Offset, last.DB
		if failure.IsError() || r.tx.FillsEntry() || r.tx.Aborted() {
			return
		}
	}
}

func (r *replay) restart(why string) { r.stop = resp.NewError(ErrNewCopy.Text + ": " + why) }

func (r *replay) execute(s *Step) {
	switch s.Kind {
	case StepCommand:
		r.command(s)
	case StepKey, StepNewKey, StepMore:
		r.key(s)
	case StepLoss:
		r.lose(string(s.Args[0]))
	case StepGoOn:
		var m Master
		if r.goesOn = json.Unmarshal(s.Args[0], &m) == nil; r.goesOn {
			r.master.Addr, r.master.Peers, r.master.ID = m.Addr, m.Peers, m.ID
		}
	case StepRestart:
		r.restart(string(s.Args[0]))
	}
}

// GoOnStep returns the step with which a master is at the place that it describes.
func GoOnStep(m Master) Step {
	return Step{Kind: StepGoOn, Offset: m.Offset, DB: m.DB, Args: [][]byte{asJSON(m)}}
}

// Replayed returns the Spec of a call that a master has sent, or nil and why it can't be executed. A master may change data and
// nothing else, such as users.
func (t *versionTable) Replayed(args [][]byte) (*Spec, resp.Reply) {
	spec, bad := t.Resolve(args)
	switch {
	case strings.HasPrefix(bad.Text, "ERR unknown"):
		return nil, errorf("unknown command") // without the arguments, which may be values
	case spec == nil:
		return nil, bad
	case spec.Name == "PUBLISH", spec.Name == "SPUBLISH":
	case spec.Run == nil, spec.Wrapped != nil, spec.Flags&(Write|ReadOnly) == 0 && spec.Category != CategoryScripting:
		return nil, errorf("not a command on data")
	}
	return spec, bad
}

// CommandLoss describes a call that could not be taken over, by its name and what is usually its key.
func CommandLoss(db int, args [][]byte, why string) string {
	if len(args) > 1 {
		return fmt.Sprintf("%.40s %+.100q in database %d: %s", bytes.ToUpper(clip(args[0], 40)), clip(args[1], 100), db, why)
	}
	return fmt.Sprintf("%.40s in database %d: %s", bytes.ToUpper(clip(args[0], 40)), db, why)
}

// KeyLoss describes a key that could not be taken over.
func KeyLoss(db int, key []byte, why string) string {
	return fmt.Sprintf("key %+q in database %d: %s", clip(key, 100), db, why)
}

// NoSuchDB is why the keys of high databases are lost.
var NoSuchDB = fmt.Sprintf("there are only %d databases here", fsm.Databases)

func (r *replay) command(s *Step) {
	tx, args := r.tx, s.Args
	spec, reply := r.table.Replayed(args)
	switch {
	case spec == nil:
	case spec.Name == "PUBLISH":
		tx.Publish(bytes.Clone(args[1]), bytes.Clone(args[2]))
	case spec.Name == "SPUBLISH":
		tx.PublishShard(bytes.Clone(args[1]), bytes.Clone(args[2]))
	case s.DB >= fsm.Databases && spec.Name == "FLUSHDB":
	case s.DB >= fsm.Databases && (len(spec.Keys) > 0 || spec.custom):
		reply = resp.NewError(NoSuchDB)
	default:
		tx.Use(s.DB % fsm.Databases)
		if reply = spec.run(tx, args); reply.IsError() {
			r.dropReplaced(spec, args)
		}
	}
	if reply.IsError() {
		r.lose(CommandLoss(s.DB, args, reply.Text))
	}
	reply.Drop()
}

// dropReplaced deletes the keys whose values are gone at the master after a call that has failed here, such as the RENAME of a key
// that was left out. Clients would go on reading the old values.
func (r *replay) dropReplaced(spec *Spec, args [][]byte) {
	for _, key := range spec.CallKeys(args) {
		if (key.Flags&KeyOW != 0 || spec.Name == "MOVE") && r.tx.Delete(args[key.Index]) && key.Index != 1 { // the first one is named with the call
			r.lose(KeyLoss(r.tx.DB(), args[key.Index], "its new value was left out"))
		}
	}
}

// loseKey leaves out a key, of which earlier pieces may have been stored.
func (r *replay) loseKey(s *Step, why string) {
	r.tx.Use(s.DB % fsm.Databases)
	if s.Kind == StepMore && r.tx.Delete(s.Args[0]) {
		r.Keys--
	}
	r.lose(KeyLoss(s.DB, s.Args[0], why))
}

func (r *replay) key(s *Step) {
	tx, key := r.tx, s.Args[0]
	if s.DB >= fsm.Databases {
		return
	}
	tx.Use(s.DB)
	tx.NextCommand(false, false)
	var row *fsm.Row
	if s.Kind == StepMore {
		if row = tx.LookupLazy(key); row == nil {
			return // an earlier piece was lost
		}
	}
	v, err := rdb.Parse(s.Args[1])
	switch {
	case errors.Is(err, rdb.ErrEmpty):
		return
	case err != nil:
		r.loseKey(s, "its value is damaged or too large")
		return
	case row != nil:
		if reply := extend(tx, key, row, v); reply.IsError() {
			r.loseKey(s, reply.Text)
		}
		return
	case s.Kind == StepNewKey:
		tx.ExpectNew(key)
	case v.Kind != rdb.String:
		tx.Delete(key)
	}
	if at := tx.FromClock(s.ExpireAt); v.Kind == rdb.String {
		putString(tx, key, v.String(), at)
	} else if serialised[v.Kind].restore(tx, key, v); at != 0 {
		tx.SetExpire(key, at)
	}
	r.Keys++
}

// extend adds a piece to the value of a key.
func extend(tx *fsm.Txn, key []byte, row *fsm.Row, v *rdb.Value) resp.Reply {
	switch {
	case v.Kind == rdb.String:
		return cmdAppend(tx, [][]byte{nil, key, v.String()})
	case serialised[v.Kind].kind != row.Kind:
		return errDumpFormat
	case v.Kind == rdb.List:
		l := tx.List(key, row)
		l.Push(false, slices.Collect(v.Elements())...)
		l.Save()
	case v.Kind == rdb.Set:
		s := tx.Set(key, row)
		for member := range v.Elements() {
			s.Add(member)
		}
		s.Save()
	case v.Kind == rdb.ZSet:
		z := tx.ZSet(key, row)
		for member, score := range v.Members() {
			z.Set(member, score)
		}
		z.Save()
	case v.Kind == rdb.Hash:
		h := tx.Hash(key, row)
		for f := range v.Expiring() {
			h.Set(f.Name, f.Value)
			h.SetExpiry(f.Name, tx.FromClock(f.ExpireAt))
		}
		h.Save()
	default:
		return extendStream(tx, tx.Stream(key, row), v)
	}
	return resp.OK
}

func extendStream(tx *fsm.Txn, s *fsm.StreamValue, v *rdb.Value) resp.Reply {
	for id := range v.Entries() {
		if s.Len() > 0 && fsm.StreamID(id).Compare(s.Last()) <= 0 {
			return errDumpFormat
		}
		break // Parse has checked the order of the others
	}
	if s.GroupCount() > 0 {
		return errDumpFormat
	}
	for id, fields := range v.Entries() {
		s.Add(fsm.StreamID(id), fields)
	}
	if info := v.Stream; info.EntriesAdded < uint64(s.Len()) { // before Redis 7, they are estimated from the entries in the piece
		info.EntriesAdded = uint64(s.Len())
		for i := range info.Groups {
			info.Groups[i].EntriesRead = -1
		}
	}
	restoreStreamInfo(tx, s, v.Stream)
	return resp.OK
}
