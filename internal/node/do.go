package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/memory"
	"redoubt/internal/resp"
	"redoubt/raftnode"
)

// Do runs the calls of a request, in order and with nothing in between, and fills in the replies. The requests
// of a server's clients and those of the program come here.
//
// If any of the calls is a write, the writes become durable on a majority, and the reads see the state at
// their place in the log. Otherwise nothing is logged. A write for which there is no room is answered with
// command.NoRoom, command.NoRoomToDelete or command.OutOfMemory. An Atomic request is refused as a whole in this case, with a
// command.Refusal.
//
// After the errors command.ErrNoLeader, command.ErrStale, command.ErrClosed and command.ErrCorrupt nothing was
// executed. After command.ErrUncertain the request must not be used again.
func (n *Node) Do(req *fsm.Request) error {
	// Scripts decide what to write by what they read. Local reads may be old, so with these only the scripts of
	// Redis clients are tried as reads, and not those of the program.
	asReads := n.cfg.Reads != ReadsLocal || req.Client != 0
	if asReads && !req.Atomic && n.scriptsMayOnlyRead(req.Calls) {
		if wrote, err := n.tryAsReads(req); !wrote {
			return err
		}
	}
	err := n.run(req)
	if err == nil {
		n.publishKeyMisses(req)
	}
	return err
}

// scriptsMayOnlyRead says whether a request has scripts, and nothing else in it writes.
func (n *Node) scriptsMayOnlyRead(calls []fsm.Call) bool {
	scripts := false
	for i := range calls {
		switch c := &calls[i]; {
		case c.Script:
			if !c.Read && !n.table.Scripts().MayRead(c.Args) {
				return false
			}
			scripts = true
		case !c.Read:
			return false
		}
	}
	return scripts
}

// tryAsReads runs the scripts of a request as reads, which need no place in the log. If one of them turns out
// to write, nothing has happened, and the request has to be run again.
func (n *Node) tryAsReads(req *fsm.Request) (wrote bool, err error) {
	calls := req.Calls
	req.Calls = slices.Clone(calls)
	for i := range req.Calls {
		req.Calls[i].Read = true
	}
	err = n.run(req)
	req.Calls = calls
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(req.Replies, func(r resp.Reply) bool { return r.IsError() && r.Text == command.NeedsLog.Text }) {
		req.Discard()
		req.KeyMisses = nil
		return true, nil
	}
	n.publishKeyMisses(req)
	n.storeScripts(calls)
	return false, nil
}

// storeScripts logs the scripts that ran as reads and are new to the cluster, so that EVALSHA finds them. The
// calls have been executed whether that works or not.
func (n *Node) storeScripts(calls []fsm.Call) {
	store := &fsm.Request{Users: fsm.Unchecked}
	for i := range calls {
		if call, ok := n.table.Scripts().Remember(calls[i].Args); ok {
			store.Calls = append(store.Calls, call)
		}
	}
	if len(store.Calls) == 0 {
		return
	}
	if err := n.run(store); err != nil {
		n.logger.Warn("a script that was run was not stored: EVALSHA may not find it", zap.Error(err))
	}
}

// publishKeyMisses publishes the keymiss events of reads. Those of writes are in the log.
func (n *Node) publishKeyMisses(req *fsm.Request) {
	for i := range req.KeyMisses {
		n.publish(req.KeyMisses[i])
	}
	req.KeyMisses = nil
}

// run executes a request. Where it writes to held keys, it waits.
func (n *Node) run(req *fsm.Request) error {
	if err := n.runUntilHeld(req); err != nil || !req.Held {
		return err
	}
	return n.runHeld(req)
}

// runUntilHeld executes the calls that are allowed at the moment, and answers the others with the reason. If req.Held is set
// then, those without a reply have not run.
func (n *Node) runUntilHeld(req *fsm.Request) error {
	if n.group.Corrupt() != "" {
		return command.ErrCorrupt
	}
	if i := n.firstLarge(req); i >= 0 {
		return n.runParts(req, i)
	}
	l, reserved := n.limits(req)
	if reserved > 0 {
		defer n.room.remove(reserved)
	}
	logged, err := false, error(nil)
	if l == noLimits {
		logged, err = n.logOrRead(req)
	} else {
		logged, err = n.runAllowed(req, l)
	}
	switch {
	case err != nil || n.group.Corrupt() == "":
		return err
	case logged: // it has happened, but what this node would answer may be wrong
		return command.ErrUncertain
	}
	return command.ErrCorrupt
}

// limits returns what speaks against some calls at the moment. The bytes that a request may add are reserved.
func (n *Node) limits(req *fsm.Request) (l limits, reserved int64) {
	l = noLimits
	if n.lacksCommands() {
		l.commands = n.state.Settings().Commands
	}
	if l.space = n.group.Space(); l.space == raftnode.SpaceOK && n.state.Memory().MaxMemory > 0 {
		if size := n.addedBytes(req); size > 0 {
			if l.full = !n.room.await(size, n.state.Memory, n.cfg.RequestTimeout, n.ctx.Done()); !l.full {
				reserved = size
			}
		}
	}
	return l, reserved
}

// limits are the reasons why calls may be refused at the moment.
type limits struct {
	commands int64          // the newest version of the program's commands that all nodes know, or everyCommand
	space    raftnode.Space // on the disks of the cluster
	full     bool           // the data set has reached maxmemory, and nothing can be evicted
}

const everyCommand = -1

var noLimits = limits{commands: everyCommand, space: raftnode.SpaceOK}

// refusal is the answer to a call that must not be executed, and of kind None for the others.
func (n *Node) refusal(c *fsm.Call, l limits) resp.Reply {
	if l.commands != everyCommand {
		if refusal, known := n.table.Known(c.Args, l.commands); !known {
			return refusal
		}
	}
	switch {
	case c.Read:
	case l.space == raftnode.SpaceNone:
		return command.NoRoomToDelete
	case l.space == raftnode.SpaceLow && n.addsData(c):
		return command.NoRoom
	case l.full && n.countsForMemory(c):
		return command.OutOfMemory
	}
	return resp.Reply{}
}

// runAllowed is logOrRead of the calls that are not refused. An atomic request is refused as a whole.
func (n *Node) runAllowed(req *fsm.Request, l limits) (logged bool, err error) {
	refusals := make([]resp.Reply, len(req.Calls))
	allowed := &fsm.Request{Calls: make([]fsm.Call, 0, len(req.Calls)), Local: req.Local, NoTouch: req.NoTouch, Client: req.Client,
		Users: req.Users, Caller: req.Caller, OnRead: req.OnRead, Trace: req.Trace, Abandoned: req.Abandoned}
	for i := range req.Calls {
		if refusals[i] = n.refusal(&req.Calls[i], l); refusals[i].Kind == resp.None {
			allowed.Calls = append(allowed.Calls, req.Calls[i])
		} else if req.Atomic {
			return false, command.Refusal{Reply: refusals[i]}
		}
	}
	if len(allowed.Calls) == len(req.Calls) {
		return n.logOrRead(req)
	}
	if len(allowed.Calls) > 0 {
		if logged, err = n.logOrRead(allowed); err == nil && allowed.Held {
			err = n.runHeld(allowed)
		}
		if err != nil {
			return logged, err
		}
	}
	req.Replies, req.KeyMisses, req.Denied = req.Replies[:0], allowed.KeyMisses, allowed.Denied
	next := 0
	for _, reply := range refusals {
		if reply.Kind == resp.None {
			reply = allowed.Replies[next]
			next++
		}
		req.Replies = append(req.Replies, reply)
	}
	return logged, nil
}

// logOrRead proposes a request with a write among its calls, and answers one of reads alone from the state.
func (n *Node) logOrRead(req *fsm.Request) (logged bool, err error) {
	if !hasWrite(req) {
		return false, n.read(req)
	}
	if err := n.awaitFounded(req); err != nil {
		return false, err
	}
	return true, n.write(req)
}

func hasWrite(req *fsm.Request) bool {
	for i := range req.Calls {
		if !req.Calls[i].Read {
			return true
		}
	}
	return false
}

// write proposes a request. req.Held may be set afterwards: see runHeld.
func (n *Node) write(req *fsm.Request) error {
	p := n.proposal(req)
	if err := n.proposed(p, req, n.group.Propose(p)); err != nil || !req.Postponed || req.Held {
		return err
	}
	return n.writeRest(req)
}

// writeRest proposes what did not fit into a log entry again: see fsm.Request.Postponed.
func (n *Node) writeRest(req *fsm.Request) error {
	if len(req.Replies) == 0 {
		return n.write(req)
	}
	return n.runNext(req, len(req.Calls), func(rest *fsm.Request) error {
		_, err := n.logOrRead(rest)
		return err
	})
}

// runNext executes the calls that have no reply yet, up to an index. If that fails after others have been executed,
// the error is the reply to all that are left.
func (n *Node) runNext(req *fsm.Request, end int, run func(*fsm.Request) error) error {
	done := len(req.Replies)
	if done == end {
		return nil
	}
	next := *req
	next.Calls, next.Replies, next.KeyMisses, next.Denied = req.Calls[done:end], nil, nil, nil
	next.Postponed, next.Held = false, false
	if req.Trace != nil {
		next.Trace = restTracer{req.Trace, done}
	}
	err := run(&next)
	if errors.Is(err, command.ErrUncertain) || err != nil && done == 0 {
		return err // in the first case, the raft group may still use the calls
	}
	req.Postponed, req.Held, req.Ran = false, next.Held, next.Ran
	req.Denied, req.KeyMisses = append(req.Denied, next.Denied...), append(req.KeyMisses, next.KeyMisses...)
	if err == nil {
		req.Replies = append(req.Replies, next.Replies...)
		return nil
	}
	for range req.Calls[done:] {
		req.Replies = append(req.Replies, command.ErrorReply(err))
	}
	return nil
}

// restTracer traces the scripts of a request from one of its calls on.
type restTracer struct {
	whole fsm.Tracer
	first int
}

func (t restTracer) Begin(call int) { t.whole.Begin(t.first + call) }

func (t restTracer) Called(call, db int, args [][]byte, reply *resp.Reply) {
	t.whole.Called(t.first+call, db, args, reply)
}

// proposal encodes a request for the log.
func (n *Node) proposal(req *fsm.Request) *raftnode.Proposal {
	p := n.proposals.Get().(*raftnode.Proposal)
	together := req.Atomic && n.state.Version() >= 2
	p.Payload, p.Rest = fsm.SplitRequest(p.Payload[:0], req, together)
	p.Context, p.Client, p.Abandoned = req, req.Client, req.Abandoned
	if len(p.Rest) > 0 || len(p.Payload) >= largeWrite {
		n.space.measure()
		memory.MakeRoom(p.Size())
	}
	return p
}

// proposed reuses a finished proposal, and returns the error for Do.
func (n *Node) proposed(p *raftnode.Proposal, req *fsm.Request, err error) error {
	if errors.Is(err, raftnode.ErrUncertain) {
		return command.ErrUncertain // the raft group may still use p
	}
	switch {
	case err != nil:
	case req.Outdated:
		err = command.ErrUsersChanged
	case req.Refusal.IsError():
		err = command.Refusal{Reply: req.Refusal}
	}
	p.Context, p.Rest, p.Abandoned = nil, nil, nil
	if cap(p.Payload) > keepPayload {
		p.Payload = nil
	}
	n.proposals.Put(p)
	return engineError(err)
}

// keepPayload is the largest buffer in bytes that is reused for another proposal.
const keepPayload = 256 << 10

func (n *Node) read(req *fsm.Request) error {
	if !req.Latest && (n.cfg.Reads == ReadsLocal || req.Local) {
		return n.readLocal(req)
	}
	if err := n.group.ReadBarrier(); err != nil {
		return engineError(err)
	}
	agree, err := n.readNow(req)
	if err == nil && agree {
		// A key has expired by now, but not by the time of the last entry. No client may see it gone before the
		// log agrees: another one could still see it afterwards.
		if _, err := n.sweep(); err != nil {
			return command.ErrNoLeader // a read has no effect, so nothing is uncertain about it
		}
		_, err = n.state.Read(req, 0)
	}
	return n.readResult(req, err)
}

// readNow reads the state as of the present time. If agree is true, the log has to tell what has expired.
func (n *Node) readNow(req *fsm.Request) (agree bool, err error) {
	now, known := n.group.LogTime()
	if !known {
		return true, nil
	}
	return n.state.Read(req, now)
}

// readResult turns the outcome of reading the state into the error of Do.
func (n *Node) readResult(req *fsm.Request, err error) error {
	switch {
	case err != nil && n.ctx.Err() != nil: // the state was closed meanwhile
		return command.ErrClosed
	case err != nil:
		n.group.Fail(fmt.Errorf("read: %w", err))
		return command.ErrClosed
	case req.Outdated:
		return command.ErrUsersChanged
	}
	return nil
}

// interrupted is the error of a write whose context has ended.
type interrupted struct{ cause error }

func (e interrupted) Error() string { return fmt.Sprintf("%s: %s", command.ErrUncertain, e.cause) }

func (e interrupted) Unwrap() []error { return []error{command.ErrUncertain, e.cause} }

// DoContext is Do for the program itself, which may execute everything. It returns when ctx ends, and then
// leaves the request as it was.
func (n *Node) DoContext(ctx context.Context, req *fsm.Request) error {
	req.Users = fsm.Unchecked
	if err := ctx.Err(); err != nil {
		return err
	}
	if ctx.Done() == nil {
		return n.Do(req)
	}
	writes := hasWrite(req)
	mine := *req // still in use after the end of ctx
	mine.Abandoned = func() bool { return ctx.Err() != nil }
	done := make(chan error, 1)
	go func() { done <- n.Do(&mine) }()
	select {
	case err := <-done:
		*req = mine
		return err
	case <-ctx.Done():
	}
	go func() {
		if <-done == nil {
			mine.Discard()
		}
	}()
	if writes {
		return interrupted{context.Cause(ctx)}
	}
	return context.Cause(ctx)
}
