package request

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

const (
	// draftTries limits the attempts to draft a call whose source keys keep changing. From attempt lockFrom on, those
	// keys are locked, though the call may go on to read different ones. After the last attempt, the call is logged
	// normally.
	draftTries, lockFrom = 5, 2
	// lockRenewal is the interval at which a lock is renewed. It is well below the lease of a lock.
	lockRenewal = 4 * time.Second
)

var (
	errDraftStale    = errors.New("other clients have written to the keys of the call")
	errNoDraft       = errors.New("the call cannot be drafted")
	errDraftReplaced = fmt.Errorf("%w: a snapshot has replaced the state", errDraftStale)
)

// draftState is the part of the state machine that a drafter uses.
type draftState interface {
	Version() uint32
	Settings() fsm.Settings
	PageBytes(db int, keys iter.Seq[[]byte]) int64
	Estimate(db int, estimate func(tx *fsm.Txn) int64) int64
	Draft(req *fsm.Request, emit fsm.EmitPiece) (*fsm.Draft, error)
}

// drafter executes calls that build a large value from other keys, such as SUNIONSTORE. In the log such a call would
// stall every node. Instead, this node alone computes the value, the draft, from a snapshot of its state. It logs the
// draft in pieces, and then a commit that takes effect only if the source keys are unchanged.
type drafter struct {
	table       *command.Table
	state       draftState
	writer      *Writer
	claim       func(drafted []fsm.Call, piece *fsm.Call) (release func(), err error)
	readError   func(req *fsm.Request, err error) error // handles an error of the state
	advanceTime func() error
	threshold   int64
}

// mayBeLarge reports whether firstLarge would have to read stored values.
func mayBeLarge(req *fsm.Request) bool {
	for i := range req.Calls {
		if c := &req.Calls[i]; c.Makes && !c.Read {
			return !isIndivisible(req)
		}
	}
	return false
}

// firstLarge returns the index of the first call that should be drafted, or -1. A call that has exceeded its allowance
// was logged, so any draft of it has failed already.
func (d *drafter) firstLarge(req *fsm.Request, calls []fsm.Call) int {
	if isIndivisible(req) || req.Needed > 0 {
		return -1
	}
	for i := range calls {
		c := &calls[i]
		isAlone := !c.Unit.InTransaction() && c.Pop == nil // a routed pop is one unit with its record
		if c.Makes && !c.Read && isAlone && d.isLarge(c) {
			return i
		}
	}
	return -1
}

// isLarge reports whether a call should be drafted: the cluster version must allow it, and its arguments plus the
// source data it needs must reach the threshold.
func (d *drafter) isLarge(c *fsm.Call) bool {
	spec := d.table.Find(c.Args)
	version := d.state.Version()
	if version < gate.Drafts || spec.BuildsLargeValueUntil != 0 && version >= spec.BuildsLargeValueUntil {
		return false
	}
	needed := d.state.PageBytes(c.DB, spec.SourceKeys(c.Args))
	if spec.BytesNeeded != nil && argBytes(c)+needed >= d.threshold {
		needed = d.state.Estimate(c.DB, func(tx *fsm.Txn) int64 { return spec.BytesNeeded(tx, c.Args) })
	}
	return argBytes(c)+needed >= d.threshold
}

// execute drafts and commits a request's only call. errDraftStale and errNoDraft mean that the call had no effect and
// must be logged normally.
func (d *drafter) execute(req *fsm.Request) (err error) {
	// While the cluster follows a Redis or is fenced, the state machine rejects the call.
	if s := d.state.Settings(); s.Following.Active || s.Replication.IsFenced() {
		return errNoDraft
	}
	inMemory := false
	var sources []fsm.Watched
	for try := 0; try < draftTries; try++ {
		t := &draftTry{req: req, name: fsm.DraftName(rand.Text()), inMemory: inMemory}
		if try >= lockFrom {
			t.locked = sources
		}
		err = d.run(t)
		sources = t.sources
		if errors.Is(err, fsm.ErrDraftPages) && !inMemory {
			inMemory = true
			try--
		} else if !errors.Is(err, errDraftStale) {
			break
		}
	}
	return err
}

// draftTry is one attempt to draft a call.
type draftTry struct {
	req      *fsm.Request
	name     []byte
	inMemory bool          // the call rereads its own pages, so no piece may be logged until it has finished
	locked   []fsm.Watched // writes to these keys wait during the try
	sources  []fsm.Watched // the keys that the draft was computed from

	logged bool // there are pieces in the log
	db     int  // of the pieces
}

// run calls draft with the keys in t.locked locked, and cleans up after a failure.
func (d *drafter) run(t *draftTry) error {
	if len(t.locked) > 0 {
		release, err := d.lock(t.name, t.locked, t.req)
		if err != nil {
			return err
		}
		defer release()
	}
	err := d.draft(t)
	if errors.Is(err, errDraftReplaced) {
		return err // a piece may still be in flight
	}
	if t.logged && err != nil && !errors.Is(err, nodeinfo.ErrUncertain) {
		_, dropErr := d.writer.writeCall(command.DropDraftCall(t.name, t.db)) // the pieces would also expire
		err = cmp.Or(dropErr, err)
	}
	if refused, ok := errors.AsType[nodeinfo.Refusal](err); ok {
		t.req.Replies = append(t.req.Replies, refused.Reply)
		return nil
	}
	return err
}

// draft computes the value, logs its pieces, and commits it.
func (d *drafter) draft(t *draftTry) error {
	// Log time stands still while there are no entries, and this node may lack the latest entries.
	if d.advanceTime() != nil {
		return nodeinfo.ErrNoLeader
	}
	emit := func(db int, piece [][]byte) error {
		t.db = db
		return d.logPiece(t, command.PieceCall(t.name, db, piece))
	}
	if t.inMemory {
		emit = nil
	}
	made, err := d.state.Draft(t.req, emit)
	var refused nodeinfo.Refusal
	switch {
	case errors.Is(err, fsm.ErrClosed) && d.writer.Closing.Err() == nil:
		return errDraftReplaced
	case errors.Is(err, fsm.ErrDraftPages), errors.Is(err, nodeinfo.ErrNoLeader), errors.As(err, &refused):
		return err
	case err != nil:
		return d.readError(t.req, err)
	case made == nil:
		return errNoDraft
	}
	defer made.Reply.Drop() // unless commit has taken the reply
	t.db = made.DB()
	t.sources = made.Watched
	for call := range command.DraftCalls(t.name, made) {
		if err := d.logPiece(t, call); err != nil {
			return err
		}
	}
	return d.commit(t, made)
}

// logPiece logs a piece of the value. The error is a nodeinfo.Refusal if disk space is short.
func (d *drafter) logPiece(t *draftTry, piece fsm.Call) error {
	release, err := d.claim(t.req.Calls, &piece)
	if err != nil {
		return err
	}
	defer release()
	t.logged = true
	_, err = d.writer.writeCall(piece)
	return err
}

// commit stores the value at its key, unless the source keys have changed.
func (d *drafter) commit(t *draftTry, made *fsm.Draft) error {
	origin := d.table.OriginOf(t.req.Calls[0], made, d.state.Settings())
	commit := *t.req
	commit.Calls = []fsm.Call{command.CommitDraftCall(t.name, made, origin...)}
	commit.Watched = made.Watched
	commit.Replies = nil
	commit.Trace = nil
	commit.OnRead = nil
	commit.SkipHeld = false
	commit.Allowance = 0
	propose := func(req *fsm.Request) outcome {
		p := d.writer.encode(req)
		p.Awaited = awaited(t.req) // the call may be a large pop
		return d.writer.finish(p, req, d.writer.Waits.Propose(p))
	}
	if err := d.writer.execute(&commit, propose); err != nil {
		return err
	}
	if commit.Stale || commit.Replies[0].IsError() {
		return errDraftStale
	}
	t.req.Replies = append(t.req.Replies, made.Reply)
	made.Reply = resp.Reply{}
	return nil
}

// lock makes all writes to the keys wait until release is called: see fsm.Txn.Hold.
func (d *drafter) lock(name []byte, keys []fsm.Watched, req *fsm.Request) (release func(), err error) {
	for locked := false; !locked; {
		if locked, err = d.logLock(name, keys); err != nil {
			_, _ = d.logLock(name, nil) // the lock may have been executed
		} else if !locked {
			err = d.writer.await(lockedKey, req)
		}
		if err != nil {
			return nil, err
		}
	}
	// After a failure the draft may go stale.
	stop := d.writer.Waits.Repeat(lockRenewal, func() { _, _ = d.logLock(name, keys) })
	return func() {
		stop()
		_, _ = d.logLock(name, nil) // after a failure the lease runs out
	}, nil
}

// logLock replaces the locked keys. It returns false if another node has locked keys.
func (d *drafter) logLock(name []byte, keys []fsm.Watched) (locked bool, err error) {
	reply, err := d.writer.writeCall(command.HoldKeysCall(name, keys))
	if reply.IsError() { // a retry would not help
		return false, errNoDraft
	}
	return reply.Int == 1, err
}
