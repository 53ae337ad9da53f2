package backend

import (
	"errors"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// local executes all calls at this node. The other backends embed it for the calls that they treat alike.
type local struct{ *Client }

func (local) Admit(*commands.Entry, int, [][]byte) resp.Reply { return resp.Reply{} }
func (local) Reconsider(resp.Reply) (again, current bool)     { return false, false }
func (local) AdmitTransaction([]execute.Queued) resp.Reply    { return resp.Reply{} }
func (local) Joins(*commands.Entry, int, [][]byte) bool       { return true }
func (local) IsOneRequest([]execute.Queued) bool              { return true }
func (local) SharesRequest([]execute.Queued) bool             { return true }
func (local) CanResume(*commands.Entry) bool                  { return true }

func (l local) Begin(*commands.Entry, int, [][]byte) { l.plan = runHere }

func (l local) Run(seg *execute.Segment) error { return l.exec.Here(seg) }

// Answer reselects the backend if a slot has moved away, since sharding may have begun while the request waited.
func (l local) Answer(seg *execute.Segment) {
	replies := seg.Request.Replies
	if !IsFinal(replies) {
		if r, routes := l.Choose().(routing); routes {
			r.reroute(seg)
			return
		}
	}
	for i := range replies {
		l.exec.Answer(seg, i, &replies[i])
	}
}

// Transact reselects the backend if the slot has moved away: see Answer.
func (l local) Transact(seg *execute.Segment) error {
	moved, err := l.transactHere(seg)
	if !moved.IsError() {
		return err
	}
	switch r, routes := l.Choose().(routing); {
	case !routes:
		return execute.ReplyError{Reply: moved}
	case len(seg.Request.Watched) > 0: // a key whose slot has left counts as changed
		seg.Request.Stale = true
		return nil
	default:
		return r.Transact(seg)
	}
}

// transactHere executes a transaction on the local engine. If its slot has moved away, nothing is executed, moved holds
// the rejection, and the request can be reused.
func (l local) transactHere(seg *execute.Segment) (moved resp.Reply, err error) {
	req := seg.Request
	if len(req.Calls)+len(req.Watched) == 0 {
		return resp.Reply{}, nil
	}
	if err := l.exec.Here(seg); err != nil {
		var refusal nodeinfo.Refusal
		if !errors.As(err, &refusal) || !isMoved(&refusal.Reply) {
			return resp.Reply{}, err
		}
		req.Refusal = resp.Reply{}
		return refusal.Reply, nil
	}
	if i := firstMoved(req.Replies); i >= 0 {
		moved = req.Replies[i]
		req.Discard()
	}
	return moved, nil
}

// Block reselects the backend if the slot has moved away: see Answer.
func (l local) Block(call Blocking) (reply resp.Reply, next [][]byte) {
	next = call.Args
	reply = call.Here(next, func(args [][]byte) { next = args })
	if r, routes := l.Choose().(routing); routes && isMoved(&reply) {
		call.Args = next
		return r.Block(call)
	}
	return reply, next
}

// ChangeUsers serves all backends, since no client is redirected to the home shard.
func (l local) ChangeUsers(call [][]byte, change fsm.Call) resp.Reply {
	return l.cfg.Home.changeFor(l.ctx, l.exec, l.traits.ID, call, change)
}

// Handle reselects the backend if the slot has moved away: see Answer.
func (l local) Handle(e *commands.Entry, db int, args [][]byte, here func() resp.Reply) resp.Reply {
	reply := here()
	if r, routes := l.Choose().(routing); routes && isMoved(&reply) {
		return r.Handle(e, db, args, here)
	}
	return reply
}
