package following

import (
	"encoding/json"
	"errors"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// Table provides the commands enabled at the cluster version under which steps are applied.
type Table interface {
	// Resolve returns the command of a call that a master has sent, or nil and the reason why it cannot be executed.
	Resolve(args [][]byte) (Command, resp.Reply)
	// Append extends a string as APPEND does, but within the current command.
	Append(tx *fsm.Txn, key, piece []byte) resp.Reply
}

// Command is a command that a master may send.
type Command interface {
	// Name returns the name in upper case.
	Name() string
	// UsesKeys reports whether a call may name keys of the selected database.
	UsesKeys() bool
	// Run executes a call.
	Run(tx *fsm.Txn, args [][]byte) resp.Reply
	// ReplacedKeys returns the positions of the keys whose old values are gone after a successful call.
	ReplacedKeys(args [][]byte) []int
}

// parsedBytesPerUnit is how many bytes of a serialised value are decompressed and checked for one unit of cost.
const parsedBytesPerUnit = 4

// ErrNewCopy is the reply to steps after which replication can continue only with a new full copy. The reason is
// appended to it.
var ErrNewCopy = resp.NewError("ERR a new copy is needed")

// StepsCall returns the call that executes steps of the master with this index, provided that its offset is from.
// steps holds the head and the arguments of each step. The reply is the master's new offset; the call stops early when
// the log entry is full.
func StepsCall(turn uint64, master int, from int64, steps [][]byte) fsm.Call {
	head := [][]byte{[]byte(StepsCommand), formatUint(turn), resp.Decimal(int64(master)), resp.Decimal(from)}
	return fsm.Call{Args: slices.Concat(head, steps)}
}

// replay executes steps of a master.
type replay struct {
	*Copy
	table  Table
	tx     *fsm.Txn
	master *Master
	goesOn bool       // there was a StepResume
	stop   resp.Reply // why a new full sync is needed
}

// Steps executes the call built by StepsCall.
func Steps(t Table, tx *fsm.Txn, args [][]byte) resp.Reply {
	return inTurn(tx, args, func(tx *fsm.Txn, rec *Following, args [][]byte) resp.Reply {
		return replaySteps(t, tx, rec, args)
	})
}

func replaySteps(t Table, tx *fsm.Txn, rec *Following, args [][]byte) resp.Reply {
	r := replay{Copy: &rec.Copy, table: t, tx: tx}
	if rec.Load != nil {
		r.Copy = rec.Load
	}
	index, isIndex := fsm.ParseInt(args[0])
	from, isOffset := fsm.ParseInt(args[1])
	if !isIndex || !isOffset || index < 0 || index >= int64(len(r.Masters)) {
		return errSyntax
	}
	r.master = &r.Masters[index]
	if r.master.Offset == from && (from < 0 || r.master.ID != "") {
		tx.Replay(func() { r.run(args[2:]) })
	}
	switch {
	case r.stop.IsError():
		if tx.Version() >= gate.FormerMasterID {
			r.master.FormerID = r.master.ID
		}
		r.master.ID = ""
		rec.Link.Up = false
		return r.stop
	case from >= 0 && r.master.ID == "": // the call was repeated
		return ErrNewCopy
	case r.goesOn && rec.Load == nil:
		rec.Resumed++
		rec.Asked = false
	case r.goesOn && !slices.ContainsFunc(r.Masters, func(m Master) bool { return m.ID == "" }):
		if !rec.takeLoad(tx) {
			return ErrTurnOver
		}
	}
	return resp.NewInt(r.master.Offset)
}

// run executes steps until the entry is full.
func (r *replay) run(steps [][]byte) {
	for {
		last, rest, ok := NextStep(steps)
		for ok && last.Joined {
			last, rest, ok = NextStep(rest)
		}
		if !ok {
			return
		}
		failure := r.tx.Try(func() {
			for len(steps) > len(rest) {
				var s Step
				s, steps, _ = NextStep(steps)
				r.execute(&s)
			}
		})
		switch isKey := last.Kind >= StepKey && last.Kind <= StepMore; {
		case r.stop.IsError():
			return
		case failure.IsError() && isKey:
			r.loseKey(&last, failure.Text)
		case failure.IsError(): // a full sync will deliver the result in pieces
			r.restart("a command of the source has failed here: " + failure.Text)
			return
		}
		r.master.Offset = last.Offset
		r.master.DB = last.DB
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
	case StepResume:
		var m Master
		r.goesOn = json.Unmarshal(s.Args[0], &m) == nil
		if r.goesOn {
			r.master.Addr = m.Addr
			r.master.Peers = m.Peers
			r.master.ID = m.ID
		}
	case StepRestart:
		r.restart(string(s.Args[0]))
	}
}

func (r *replay) command(s *Step) {
	tx := r.tx
	args := publicFormAt(tx.Version(), s.Args)
	cmd, reply := r.table.Resolve(args)
	switch {
	case cmd == nil:
	case cmd.Name() == "PUBLISH":
		tx.Publish(args[1], args[2])
	case cmd.Name() == "SPUBLISH":
		tx.PublishShard(args[1], args[2])
	case s.DB >= fsm.Databases && cmd.Name() == "FLUSHDB":
	case s.DB >= fsm.Databases && cmd.UsesKeys():
		reply = resp.NewError(NoSuchDB)
	default:
		tx.Use(s.DB % fsm.Databases)
		reply = cmd.Run(tx, args)
		if reply.IsError() && tx.Version() < gate.Causes {
			reply = DecodeSearchError(s.Args, reply.Text)
		}
		if reply.IsError() && tx.Version() >= gate.Documents && IsHarmless(s.Args, reply) {
			return
		}
		if reply.IsError() {
			r.dropReplaced(cmd, args)
		}
	}
	if reply.IsError() {
		r.lose(CommandLoss(s.DB, args, reply.Text))
	}
	reply.Drop()
}

// dropReplaced handles a call that succeeded at the master but failed here, such as the RENAME of a key that was
// skipped. It deletes the keys that the call has replaced at the master, because clients would otherwise keep reading
// the old values.
func (r *replay) dropReplaced(cmd Command, args [][]byte) {
	for _, i := range cmd.ReplacedKeys(args) {
		if r.tx.Delete(args[i]) && i != 1 {
			// CommandLoss already names the first key
			r.lose(KeyLoss(r.tx.DB(), args[i], "its new value was left out"))
		}
	}
}

// loseKey skips a key, and deletes any pieces of it that were already stored.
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
		row = tx.LookupLazy(key)
		if row == nil {
			return // an earlier piece was lost
		}
	}
	tx.AddWork(int64(len(s.Args[1])) / parsedBytesPerUnit)
	v, err := rdb.Parse(s.Args[1])
	switch {
	case errors.Is(err, rdb.ErrEmpty):
		return
	case err != nil, registry.OfPayload(v, tx.Version()) == nil:
		r.loseKey(s, "its value is damaged or too large")
		return
	case row != nil:
		if reply := r.extend(key, row, v); reply.IsError() {
			r.loseKey(s, reply.Text)
		}
		return
	case s.Kind == StepNewKey:
		tx.ExpectNew(key)
	case v.Kind != rdb.String:
		tx.Delete(key)
	}
	if at := tx.FromClock(s.ExpireAt); v.Kind == rdb.String {
		tx.Put(key, fsm.Row{
			Kind:     fsm.String,
			Value:    v.String(),
			ExpireAt: at,
		})
	} else {
		registry.OfPayload(v, tx.Version()).Restore(fsm.StoreOf(tx), key, v)
		if at != 0 {
			tx.SetExpire(key, at)
		}
	}
	r.Keys++
}

// extend adds a piece to the value of a key.
func (r *replay) extend(key []byte, row *fsm.Row, v *rdb.Value) resp.Reply {
	if v.Kind == rdb.String {
		return r.table.Append(r.tx, key, v.String())
	}
	if t := registry.Of(row.Kind); t.Serialised != v.Kind || t.Extend == nil ||
		!t.Extend(fsm.StoreOf(r.tx), key, row, v) {
		return resp.NewError("ERR Bad data format")
	}
	return resp.OK
}
