package node

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/resp"
)

const (
	// draftBytes is the size of the values that a call works on from which it runs beside the log. With less, all nodes
	// are busy for some ten milliseconds.
	draftBytes = 4 << 20
	// draftTries is how often a call runs beside the log while other clients write to its keys. From holdFrom on they have
	// to wait, but the call may look up others then. In the end the log executes it.
	draftTries, holdFrom = 5, 2
)

var (
	errDraftStale = errors.New("other clients have written to the keys of the call")
	errNoDraft    = errors.New("a draft can't describe what the call does")
	// errDraftReplaced is an errDraftStale: a snapshot has replaced the state meanwhile.
	errDraftReplaced = fmt.Errorf("%w: the state is another one", errDraftStale)
)

// firstLarge returns the index of the first call that runs beside the log, or -1.
func (n *Node) firstLarge(req *fsm.Request) int {
	if req.Atomic {
		return -1
	}
	for i := range req.Calls {
		if c := &req.Calls[i]; c.Makes && !c.Read && n.makesFrom(c) >= draftBytes && n.state.Version() >= 2 {
			return i
		}
	}
	return -1
}

// mayBeLarge says whether firstLarge has to look at values.
func mayBeLarge(req *fsm.Request) bool {
	for i := range req.Calls {
		if c := &req.Calls[i]; c.Makes && !c.Read {
			return !req.Atomic
		}
	}
	return false
}

// makesFrom returns the size of what a call makes a value of: the elements at its keys, and its arguments.
func (n *Node) makesFrom(c *fsm.Call) (size int64) {
	for _, arg := range c.Args {
		size += int64(len(arg))
	}
	return size + n.state.PageBytes(c.DB, n.sources(c))
}

// sources returns the keys that a call reads.
func (n *Node) sources(c *fsm.Call) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, key := range n.table.Find(c.Args).CallKeys(c.Args) {
			if key.Flags&command.KeyOW == 0 && !yield(c.Args[key.Index]) {
				return
			}
		}
	}
}

// runParts executes a request whose call with this index is large.
func (n *Node) runParts(req *fsm.Request, large int) error {
	req.Replies = req.Replies[:0]
	for _, part := range []struct {
		end int
		run func(*fsm.Request) error
	}{{large, n.run}, {large + 1, n.runLarge}, {len(req.Calls), n.run}} {
		if len(req.Replies) == part.end {
			continue
		}
		if err := n.runNext(req, part.end, part.run); err != nil || len(req.Replies) == len(req.Calls) {
			return err
		}
	}
	return nil
}

// runLarge executes a request of one large call.
func (n *Node) runLarge(req *fsm.Request) error {
	l, reserved := n.limits(req)
	if reserved > 0 {
		n.room.remove(reserved) // the pieces are in flight one by one
	}
	if refusal := n.refusal(&req.Calls[0], l); refusal.Kind != resp.None {
		req.Replies = append(req.Replies, refusal)
		return nil
	}
	// One at a time, since each takes the memory of its value. While the cluster follows a server, the log refuses the call.
	for waiting := !n.state.Settings().Following.Active; waiting; {
		select {
		case n.drafting <- struct{}{}:
			err := n.runDrafts(req)
			if <-n.drafting; !errors.Is(err, errDraftStale) && !errors.Is(err, errNoDraft) {
				return err
			}
			waiting = false
		case <-time.After(n.cfg.RequestTimeout):
			waiting = n.holding() // it might write to the same keys
		case <-n.ctx.Done():
			return command.ErrClosed
		}
	}
	if err := n.write(req); err != nil || !req.Held {
		return err
	}
	return n.runHeld(req)
}

// runDrafts executes a call beside the log. After errDraftStale and errNoDraft nothing has happened.
func (n *Node) runDrafts(req *fsm.Request) (err error) {
	inMemory := false
	var keys []fsm.Watched // that the last draft was made of
	for try := 0; try < draftTries; try++ {
		d := &draft{Node: n, req: req, name: []byte(rand.Text()), inMemory: inMemory}
		if try >= holdFrom {
			d.held = keys
		}
		err = d.run()
		keys = d.keys
		if errors.Is(err, fsm.ErrDraftPages) && !inMemory {
			inMemory = true
			try--
		} else if !errors.Is(err, errDraftStale) {
			break
		}
	}
	return err
}

// draft is one attempt to execute a call beside the log.
type draft struct {
	*Node
	req      *fsm.Request
	name     []byte
	inMemory bool          // the call looks at its pages again, so that none may be logged while it runs
	held     []fsm.Watched // writes to these keys wait meanwhile
	keys     []fsm.Watched // that the draft was made of

	began bool // there are pieces in the log
	db    int  // of the pieces
}

// run makes a draft and brings it into the log.
func (d *draft) run() error {
	if len(d.held) > 0 {
		release, err := d.hold(d.name, d.held)
		if err != nil {
			return err
		}
		defer release()
	}
	err := d.make()
	if errors.Is(err, errDraftReplaced) {
		return err // a piece may still be on its way
	}
	if d.began && err != nil && !errors.Is(err, command.ErrUncertain) {
		err = cmp.Or(d.drop(), err)
	}
	var refused command.Refusal
	if errors.As(err, &refused) {
		d.req.Replies = append(d.req.Replies, refused.Reply)
		return nil
	}
	return err
}

// make is run without what comes before and after it.
func (d *draft) make() error {
	// The time of the log stands still while there are no entries, and this node may lack the latest ones.
	if _, err := d.sweep(); err != nil {
		return command.ErrNoLeader
	}
	emit := func(db int, piece [][]byte) error {
		d.db = db
		return d.log(command.PieceCall(d.name, db, piece))
	}
	if d.inMemory {
		emit = nil
	}
	made, err := d.state.Draft(d.req, emit)
	var refused command.Refusal
	switch {
	case errors.Is(err, fsm.ErrClosed) && d.ctx.Err() == nil:
		return errDraftReplaced
	case errors.Is(err, fsm.ErrDraftPages), errors.Is(err, command.ErrNoLeader), errors.As(err, &refused):
		return err
	case err != nil:
		return d.readResult(d.req, err)
	case made == nil:
		return errNoDraft
	}
	d.db, d.keys = made.DB(), made.Watched
	for call := range command.DraftCalls(d.name, made) {
		if err := d.log(call); err != nil {
			return err
		}
	}
	return d.commit(made)
}

// log brings a piece of what the call makes into the log. The error is a command.Refusal if there is no room.
func (d *draft) log(piece fsm.Call) error {
	refusal := d.refusal(&d.req.Calls[0], limits{commands: everyCommand, space: d.group.Space()})
	if refusal.Kind != resp.None {
		return command.Refusal{Reply: refusal}
	}
	d.began = true
	if d.write(&fsm.Request{Calls: []fsm.Call{piece}, Users: fsm.Unchecked}) != nil {
		return command.ErrNoLeader // nobody has seen a piece, so nothing is uncertain, and the pieces expire
	}
	return nil
}

// commit gives the value that was made its key, unless the keys of the call have changed since.
func (d *draft) commit(made *fsm.Draft) error {
	commit := *d.req
	commit.Calls, commit.Watched = []fsm.Call{command.CommitDraftCall(d.name, made)}, made.Watched
	commit.Replies, commit.Trace, commit.OnRead = nil, nil, nil
	for commit.Held = true; commit.Held; {
		if err := d.write(&commit); err != nil {
			return err
		}
		if commit.Held { // by another node
			if err := d.awaitRelease(); err != nil {
				return err
			}
		}
	}
	if commit.Stale || commit.Replies[0].IsError() {
		return errDraftStale
	}
	d.req.Replies = append(d.req.Replies, made.Reply)
	return nil
}

// drop deletes the pieces of a draft that will not be committed. They would also expire.
func (d *draft) drop() error {
	if d.write(&fsm.Request{Calls: []fsm.Call{command.DropDraftCall(d.name, d.db)}, Users: fsm.Unchecked}) != nil {
		return command.ErrNoLeader
	}
	return nil
}
