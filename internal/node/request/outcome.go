package request

import (
	"errors"
	"fmt"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/redis/resp"
)

// outcome is the result of an attempt. The zero value is invalid.
type outcome struct {
	kind outcomeKind
	err  error    // set for failed and uncertain
	by   *blocker // set for blocked
}

// failure returns the outcome of an attempt that has ended with an error.
func failure(err error) outcome {
	kind := failed
	if errors.Is(err, nodeinfo.ErrUncertain) {
		kind = uncertain
	}
	return outcome{
		kind: kind,
		err:  err,
	}
}

func blockedBy(b *blocker) outcome {
	return outcome{
		kind: blocked,
		by:   b,
	}
}

type outcomeKind uint8

const (
	answered  outcomeKind = iota + 1 // the calls that were attempted have their replies
	postponed                        // the calls without a reply have not run, and can be attempted again at once
	blocked                          // like postponed, but the first unanswered call has to wait for its blocker
	stale                            // a watched key has changed, so no call has run
	failed                           // no call of the attempt has run
	uncertain                        // the calls may take effect, and the raft group may still access their memory
)

// attempt executes calls of a request, and adds their replies.
type attempt func(req *fsm.Request) outcome

// outcomeOf derives the outcome of attempting a whole request from err and the flags that the state machine set in req.
// It clears the retry flags.
func outcomeOf(req *fsm.Request, err error) outcome {
	if errors.Is(err, nodeinfo.ErrUncertain) {
		return failure(err)
	}
	out := outcome{kind: answered}
	switch {
	case err != nil:
		out = failure(err)
	case req.Postponed && req.Moving:
		out = blockedBy(migratingSlot)
	case req.Postponed && req.Held:
		out = blockedBy(lockedKey)
	case req.Postponed:
		out.kind = postponed
	case req.Outdated:
		out = failure(nodeinfo.ErrUsersChanged)
	case req.Refusal.IsError():
		out = failure(nodeinfo.Refusal{Reply: req.Refusal})
	case req.Stale:
		out.kind = stale
	case len(req.Replies) != len(req.Calls):
		panic(fmt.Sprintf("request: %d of %d calls were answered without a reason", len(req.Replies), len(req.Calls)))
	}
	req.Postponed = false
	req.Held = false
	req.Moving = false
	if out.kind == failed {
		req.Discard()
	}
	return out
}

// execute makes attempts at a request until it has ended.
func (w *Writer) execute(req *fsm.Request, next attempt) error {
	req.Replies = req.Replies[:0]
	req.Stale = false
	req.Outdated = false
	req.Refusal = resp.Reply{}
	req.Uncounted = nil
	req.Needed = 0
	req.Failed = 0
	req.Yielded = false
	return w.drive(req, next(req), next)
}

// drive makes further attempts until a request is complete, starting from the outcome of the previous one. It is the
// only function that acts on outcomes, and does not block if out is final.
func (w *Writer) drive(req *fsm.Request, out outcome, next attempt) error {
	skipped := false
	for {
		switch out.kind {
		case answered:
			req.Needed = 0
			if len(req.Replies) == len(req.Calls) {
				req.Held = skipped
				return nil
			}
			fallthrough
		case postponed:
			out = outcome{kind: answered}
			if !req.LeaveRest() {
				out = next(req)
			}
		case blocked:
			if req.SkipHeld {
				req.Replies = append(req.Replies, resp.Nil)
				skipped = true
				out = outcome{kind: answered}
			} else if err := w.await(out.by, req); err != nil {
				out = failure(err)
			} else if err := dropError(req, false); err != nil {
				out = failure(err)
			} else {
				out = outcome{kind: postponed}
			}
		case stale:
			req.Stale = true
			return nil
		case failed:
			if errors.Is(out.err, nodeinfo.ErrSkipped) && skipToWrite(req) {
				out = outcome{kind: postponed}
				continue
			}
			if len(req.Replies) == 0 {
				return out.err
			}
			req.Outdated = errors.Is(out.err, nodeinfo.ErrUsersChanged)
			if req.Outdated {
				req.Unexecuted = len(req.Calls) - len(req.Replies)
				req.LeaveRest()
			}
			req.Failed = len(req.Calls) - len(req.Replies)
			reply := nodeinfo.ErrorReply(out.err)
			for _, c := range req.Calls[len(req.Replies):] {
				// Returning the error would wrongly imply that the earlier calls were not executed.
				req.Replies = append(req.Replies, nodeinfo.UnitReply(c.Unit, reply, out.err))
			}
			out = outcome{kind: answered}
		case uncertain:
			return out.err
		default:
			panic(fmt.Sprintf("request: a request has the invalid outcome %d", out.kind))
		}
	}
}

// ends reports whether the outcome is final, given that the attempt covered the whole request.
func (o outcome) ends() bool { return o.kind != postponed && o.kind != blocked }

// attemptPart attempts a request's unanswered calls before index end. refusals, if not nil, holds one element per call:
// the reply for a rejected call, or a reply of kind None.
func attemptPart(req *fsm.Request, end int, refusals []resp.Reply, try attempt) outcome {
	first := len(req.Replies)
	if first == 0 && end == len(req.Calls) && refusals == nil {
		return try(req)
	}
	p := newPart(req, end, refusals)
	out := outcome{kind: answered}
	if len(p.Calls) > 0 {
		out = try(&p.Request)
	}
	switch out.kind {
	case uncertain:
		req.Discard()
	case answered, postponed, blocked:
		p.mergeInto(req, end, refusals)
	}
	return out
}

// part is a request that consists of some calls of another request.
type part struct {
	fsm.Request
	indexes []int      // the index of each call in the whole request
	tracer  fsm.Tracer // of the whole request
}

// newPart returns the part for attemptPart.
func newPart(whole *fsm.Request, end int, refusals []resp.Reply) *part {
	p := &part{Request: *whole, tracer: whole.Trace}
	first := len(whole.Replies)
	p.Calls = nil
	p.Replies = nil
	p.KeyMisses = nil
	p.Denied = nil
	for i := first; i < end; i++ {
		if refusals == nil || refusals[i-first].Kind == resp.None {
			p.Calls = append(p.Calls, whole.Calls[i])
			p.indexes = append(p.indexes, i)
		}
	}
	if first > 0 {
		p.Watched = nil // they were compared before the first call, which may have changed them
		p.Replied += (&resp.Reply{Elems: whole.Replies}).Memory()
	}
	if whole.Trace != nil {
		p.Trace = p
	}
	return p
}

// mergeInto appends the part's replies to the whole request, interleaved with the refusals. It also copies all other
// fields, to preserve whatever the attempt recorded.
func (p *part) mergeInto(whole *fsm.Request, end int, refusals []resp.Reply) {
	first, replies := len(whole.Replies), p.Replies
	if len(replies) < len(p.Calls) {
		end = p.indexes[len(replies)]
	}
	merged := p.Request
	merged.Calls = whole.Calls
	merged.Watched = whole.Watched
	merged.Trace = whole.Trace
	merged.Replied = whole.Replied
	merged.Replies = whole.Replies
	merged.KeyMisses = append(whole.KeyMisses, p.KeyMisses...)
	merged.Denied = append(whole.Denied, p.Denied...)
	for i := first; i < end; i++ {
		if refusals != nil && refusals[i-first].Kind != resp.None {
			merged.Replies = append(merged.Replies, refusals[i-first])
		} else {
			merged.Replies = append(merged.Replies, replies[0])
			replies = replies[1:]
		}
	}
	*whole = merged
}

// Begin implements fsm.Tracer.
func (p *part) Begin(call int) { p.tracer.Begin(p.indexes[call]) }

// Called implements fsm.Tracer.
func (p *part) Called(call, db int, args [][]byte, reply *resp.Reply) {
	p.tracer.Called(p.indexes[call], db, args, reply)
}

// blocker is a temporary condition that prevents a call from executing.
type blocker struct {
	// changed returns a channel that is closed when another attempt may succeed, or nil if one may succeed now. It is
	// only called when the request waits, because outcomes are also created by callbacks that must not block.
	changed func(w *Writer) <-chan struct{}
	// timeout is the error of a call that has waited for Writer.Timeout. If it is nil, the call keeps waiting.
	timeout error
	phase   phase.Phase
}

// lockedKey has no timeout, because the log itself ends a lock when its lease runs out.
var lockedKey = &blocker{
	changed: func(w *Writer) <-chan struct{} { return w.State.Released() },
	phase:   phase.LockedKey,
}

// migratingSlot has a timeout, because the decision about the slot depends on another shard, which may be down.
var migratingSlot = &blocker{
	changed: func(w *Writer) <-chan struct{} {
		changed := w.State.OwnershipChanged() // first, so that no change is missed
		if !w.State.Ownership().InHandover() {
			return nil
		}
		return changed
	},
	timeout: nodeinfo.Refusal{Reply: fsm.ErrMoving},
	phase:   phase.Migration,
}

// await waits until it is worth making another attempt at a blocked call.
func (w *Writer) await(b *blocker, req *fsm.Request) error {
	load.NoteWait(req.Origin, b.phase)
	defer req.Waits.AddSince(b.phase, time.Now())
	changed := b.changed(w)
	for changed != nil && !w.Waits.Receive(changed, w.Timeout) {
		switch {
		case w.Closing.Err() != nil:
			return nodeinfo.ErrClosed
		case b.timeout != nil:
			return b.timeout
		case b.changed(w) != changed: // a snapshot has replaced the state, so nobody closes the channel
			return nil
		case w.Group.Leaderless() > 0: // the next attempt reports that
			return nil
		}
	}
	return nil
}

// awaitTurn is a lane.Wait.
func (w *Writer) awaitTurn(signal <-chan struct{}, limit, waited time.Duration) error {
	switch {
	case w.Waits.Receive(signal, limit):
	case w.Closing.Err() != nil:
		return nodeinfo.ErrClosed
	case waited >= w.Timeout && w.Group.Leaderless() >= w.Timeout:
		return nodeinfo.ErrNoLeader
	}
	return nil
}
