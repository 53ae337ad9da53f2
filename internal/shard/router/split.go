package router

import (
	"cmp"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// part is the share of one slot in a call.
type part struct {
	Call
	owner shard.ID
	keys  []int // their positions among the keys of the whole call
	reply resp.Reply
}

// divide returns the parts of a call of the scope BySlot or CrossSlot.
func (c *Client) divide(v *shard.View, call Call) (parts []*part) {
	if scope, slot := call.Scope(v.Map.Placement); scope == BySlot {
		return []*part{{Call: call, owner: c.owner(v, slot)}}
	}
	words, bySlot := commands[call.Spec.Name].keyWords, map[uint16]*part{}
	if (len(call.Args)-1)%words != 0 {
		return nil
	}
	for i := 1; i < len(call.Args); i += words {
		slot := slots.Home
		if v.Map.Placement.Spreads(call.DB, call.Args[i]) {
			slot = fsm.Slot(call.Args[i])
		}
		p := bySlot[slot]
		if p == nil {
			p = &part{Call: Call{call.Spec, [][]byte{call.Args[0]}, call.DB}, owner: c.owner(v, slot)}
			parts, bySlot[slot] = append(parts, p), p
		}
		p.Args, p.keys = append(p.Args, call.Args[i:i+words]...), append(p.keys, (i-1)/words)
	}
	return parts
}

// doSplit executes the parts of calls shard by shard. Only the parts for one slot keep their order.
func (c *Client) doSplit(calls []Call) []resp.Reply {
	v, parts := c.view(), make([][]*part, len(calls))
	for i, call := range calls {
		parts[i] = c.divide(v, call)
	}
	all := slices.Concat(parts...)
	slices.SortStableFunc(all, func(a, b *part) int { return cmp.Compare(a.owner, b.owner) })
	run := make([]Call, len(all))
	for i, p := range all {
		run[i] = p.Call
	}
	c.run(run, c.host.Do, func(i int, reply *resp.Reply) {
		if reply.Kind == resp.Array {
			all[i].reply = c.keepValues(*reply)
		} else {
			all[i].reply = Decode(c.keep(*reply, all[i].writes()))
		}
	})
	replies := make([]resp.Reply, len(calls))
	for i, call := range calls {
		replies[i] = merge(call, parts[i])
	}
	return replies
}

func merge(call Call, parts []*part) resp.Reply {
	switch len(parts) {
	case 0:
		return resp.NewError("ERR wrong number of arguments for '" + call.Spec.FullName() + "' command")
	case 1:
		return parts[0].reply
	}
	replies := make([]resp.Reply, len(parts))
	for i, p := range parts {
		replies[i] = p.reply
	}
	if failure := failureOf(call, replies); failure.IsError() {
		return failure
	}
	return commands[call.Spec.Name].join(parts, len(call.Args)-1)
}

// failureOf returns the error of a call if one of its parts has failed, and drops all replies then. A write of which
// other parts were executed is neither done nor certainly not done.
func failureOf(call Call, replies []resp.Reply) resp.Reply {
	i := slices.IndexFunc(replies, resp.Reply.IsError)
	if i < 0 {
		return resp.Reply{}
	}
	defer (&resp.Reply{Elems: replies}).Drop()
	mayBeDone := func(r resp.Reply) bool { return !r.IsError() || r.Cause == resp.CauseUncertain }
	if call.writes() && !mayBeDone(replies[i]) && slices.ContainsFunc(replies, mayBeDone) {
		return resp.NewFailure(resp.CauseUncertain,
			"UNCERTAIN only a part of the call was executed; the rest has failed with: "+replies[i].Text)
	}
	if mustRetry(&replies[i]) {
		return final(replies[i])
	}
	return replies[i]
}

func firstReply(parts []*part, _ int) resp.Reply { return parts[0].reply }

func sumReplies(parts []*part, _ int) (sum resp.Reply) {
	for _, p := range parts {
		sum = resp.NewInt(sum.Int + p.reply.Int)
	}
	return sum
}

func mergeValues(parts []*part, keys int) resp.Reply {
	values := make([]resp.Reply, keys)
	for _, p := range parts {
		whole, err := p.reply.Whole()
		if err != nil {
			return nodeinfo.ErrorReply(err)
		}
		for i, value := range whole.Elems {
			values[p.keys[i]] = value
		}
	}
	return resp.NewArray(values)
}
