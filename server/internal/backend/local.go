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
func (local) Forwards(*commands.Entry) bool                   { return false }
func (local) ForwardsTransaction([]execute.Queued) bool       { return false }

func (l local) Begin(*commands.Entry, int, [][]byte) { l.plan = runHere }

func (l local) Run(seg *execute.Segment) error { return l.exec.Here(seg) }

// reroutes reports whether the routing backend retries a call whose slot has moved away. It chooses again because
// sharding may have begun while the call waited. Otherwise the client gets a redirect: see Client.Complete.
func (l local) reroutes() bool {
	_, routes := l.Choose().(routing)
	return routes
}

func (l local) Answer(seg *execute.Segment) {
	replies := seg.Request.Replies
	if !IsFinal(replies) && l.reroutes() {
		routing{local: l}.reroute(seg)
		return
	}
	for i := range replies {
		l.exec.Answer(seg, i, &replies[i])
	}
}

func (l local) Transact(seg *execute.Segment) error {
	switch moved, err := l.transactHere(seg); {
	case !moved.IsError():
		return err
	case !l.reroutes():
		return execute.ReplyError{Reply: moved}
	case len(seg.Request.Watched) > 0: // a key whose slot has left counts as changed
		seg.Request.Stale = true
		return nil
	default:
		return routing{local: l}.Transact(seg)
	}
}

// transactHere executes a transaction on the local engine. If its slot has moved away, nothing is executed, moved holds
// the rejection, and the request can be reused.
func (l local) transactHere(seg *execute.Segment) (moved resp.Reply, err error) {
	req := seg.Request
	if len(req.Calls)+len(req.Watched) == 0 {
		return resp.Reply{}, nil
	}
	l.orderHere(seg)
	if err := l.exec.Here(seg); err != nil {
		var refusal nodeinfo.Refusal
		if !errors.As(err, &refusal) || !fsm.IsMoved(&refusal.Reply) {
			return resp.Reply{}, err
		}
		req.Refusal = resp.Reply{}
		return refusal.Reply, nil
	}
	if i := fsm.FirstMoved(req.Replies); i >= 0 {
		moved = req.Replies[i]
		req.Discard()
	}
	return moved, nil
}

func (l local) Block(call Blocking) (reply resp.Reply, next [][]byte) {
	next = call.Args
	reply = call.Here(next, func(args [][]byte) { next = args })
	if fsm.IsMoved(&reply) && l.reroutes() {
		call.Args = next
		return routing{local: l}.Block(call)
	}
	return reply, next
}

// ChangeUsers serves all backends, since no client is redirected to the home shard.
func (l local) ChangeUsers(call [][]byte, change fsm.Call) resp.Reply {
	return l.cfg.Home.changeFor(l.ctx, l.exec, l.traits.ID, call, change)
}

func (l local) Handle(e *commands.Entry, db int, args [][]byte, here func() resp.Reply) resp.Reply {
	reply := here()
	if fsm.IsMoved(&reply) && l.reroutes() {
		return routing{local: l}.Handle(e, db, args, here)
	}
	return reply
}
