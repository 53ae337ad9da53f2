package router

import (
	"bytes"
	"cmp"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// part is the portion of a call that belongs to one slot.
type part struct {
	Call
	slot  uint16
	owner shard.ID
	keys  []int // their positions among the keys of the whole call
	reply resp.Reply
}

// SplitsKeys reports whether the node or the cluster is set to split calls on keys of several slots.
func (c *Client) SplitsKeys() bool { return c.host.SplitsKeys() || c.view().Map.SplitKeys }

// operands splits a CrossSlot call into its keys, with their values, and its options. It requires properties.join.
func (c Call) operands() (keys, options [][]byte) {
	how := commands[c.Spec.Name]
	if !how.counted {
		return c.Args[1:], nil
	}
	count, _ := fsm.ParseInt(c.Args[1]) // Scope has found that many keys
	end := min(2+int(count)*how.keyWords, len(c.Args))
	return c.Args[2:end], c.Args[end:]
}

// isDivisible reports whether a CrossSlot call can be split. NX and XX prevent that, because they apply to all keys
// together. Other options are repeated in every part, so they may be no longer than an expiry.
func (c Call) isDivisible() bool {
	const optionsMax, digitsMax = 2, 20
	_, options := c.operands()
	return commands[c.Spec.Name].join != nil && len(options) <= optionsMax &&
		!slices.ContainsFunc(options, func(o []byte) bool {
			return len(o) > digitsMax || bytes.EqualFold(o, []byte("NX")) || bytes.EqualFold(o, []byte("XX"))
		})
}

// divide returns the parts of a call that has the scope BySlot, or is divisible.
func (c *Client) divide(v *shard.View, call Call) (parts []*part) {
	if scope, slot := call.Scope(v.Map.Placement); scope == BySlot {
		return []*part{{Call: call, slot: slot, owner: c.owner(v, slot)}}
	}
	how := commands[call.Spec.Name]
	keys, options := call.operands()
	if len(keys)%how.keyWords != 0 {
		return nil
	}
	head := slices.Clip(call.Args[:len(call.Args)-len(keys)-len(options)])
	bySlot := make(map[uint16]*part, min(len(keys), slots.Count))
	for i := 0; i < len(keys); i += how.keyWords {
		slot := v.Map.Placement.Place(call.DB, keys[i])
		p := bySlot[slot]
		if p == nil {
			p = &part{Call: Call{Spec: call.Spec, Args: head, DB: call.DB}, slot: slot, owner: c.owner(v, slot)}
			parts = append(parts, p)
			bySlot[slot] = p
		}
		p.Args = append(p.Args, keys[i:i+how.keyWords]...)
		p.keys = append(p.keys, i/how.keyWords)
	}
	if how.counted {
		for _, p := range parts {
			p.Args[1] = resp.Decimal(int64(len(p.keys)))
			p.Args = append(p.Args, options...)
		}
	}
	return parts
}

// getByShard is the fast path of MGET, with one part for each shard. It makes a single attempt, and returns no reply
// if the call has to be split by slot.
func (c *Client) getByShard(call Call) resp.Reply {
	if call.Spec.Name != "MGET" {
		return resp.Reply{}
	}
	v := c.view()
	var ids []shard.ID
	var parts []*part
	for i, key := range call.Args[1:] {
		to := c.owner(v, v.Map.Placement.Place(call.DB, key))
		if !slices.Contains(ids, to) {
			if r := v.Report(to); r == nil || !r.Up || r.Version < gate.SplitKeys {
				return resp.Reply{}
			}
			ids = append(ids, to)
			parts = append(parts, &part{Call: Call{Spec: call.Spec, Args: call.Args[:1:1], DB: call.DB}})
		}
		p := parts[slices.Index(ids, to)]
		p.Args = append(p.Args, key)
		p.keys = append(p.keys, i)
	}
	answers, _, refusal := c.askEach(ids, callsOf(parts)...)
	if refusal.IsError() || slices.ContainsFunc(answers, func(a answer) bool { return mustRetry(&a.reply) }) {
		(&resp.Reply{Elems: repliesOf(answers)}).Drop()
		return resp.Reply{}
	}
	for i, p := range parts {
		p.reply = answers[i].reply
		if ids[i] == v.Self {
			c.answer(p, p.reply)
		}
	}
	return merge(call, parts)
}

// split divides calls into parts, runs them with execute, and returns the merged replies.
func (c *Client) split(v *shard.View, calls []Call, execute func([]*part)) []resp.Reply {
	parts := make([][]*part, len(calls))
	for i, call := range calls {
		parts[i] = c.divide(v, call)
	}
	execute(slices.Concat(parts...))
	replies := make([]resp.Reply, len(calls))
	for i, call := range calls {
		replies[i] = merge(call, parts[i])
	}
	return replies
}

// runParts executes parts as a pipeline. Only those for one slot keep their order.
func (c *Client) runParts(parts []*part) {
	slices.SortStableFunc(parts, func(a, b *part) int { return cmp.Compare(a.owner, b.owner) })
	c.run(callsOf(parts), c.host.Do, func(i int, reply *resp.Reply) {
		c.answer(parts[i], c.keep(*reply, parts[i].writes()))
	})
}

func callsOf(parts []*part) []Call {
	calls := make([]Call, len(parts))
	for i, p := range parts {
		calls[i] = p.Call
	}
	return calls
}

// answer stores the reply to a part. If it is from another shard, it must be in memory.
func (c *Client) answer(p *part, reply resp.Reply) {
	switch {
	case p.keys == nil: // the part is the whole call, so nothing is merged
		p.reply = reply
	case reply.Kind == resp.Array:
		p.reply = c.keepValues(reply)
	default:
		p.reply = Decode(reply)
	}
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

// failureOf returns a call's error if any of its parts failed, and then drops all replies. A partly executed write is
// reported as UNCERTAIN.
func failureOf(call Call, replies []resp.Reply) resp.Reply {
	i := slices.IndexFunc(replies, resp.Reply.IsError)
	if i < 0 {
		return resp.Reply{}
	}
	defer (&resp.Reply{Elems: replies}).Drop()
	mayBeDone := func(r resp.Reply) bool { return !r.IsError() || r.Cause == resp.CauseUncertain }
	if call.writes() && !mayBeDone(replies[i]) && slices.ContainsFunc(replies, mayBeDone) {
		return resp.NewFailure(resp.CauseUncertain,
			"UNCERTAIN only part of the command was executed; the rest failed with: "+replies[i].Text)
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
