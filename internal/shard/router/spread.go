package router

import (
	"math/rand/v2"
	"slices"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

var allSlots = slots.All.Set()

// answer is the decoded reply of one shard.
type answer struct {
	from   shard.ID
	reply  resp.Reply
	served slots.Set // before and after the call
	steady bool      // the slots were the same before and after
}

// concerned returns the shards that may hold keys. An empty shard counts while it is up, because this node's map may be
// stale, but it cannot fail a call by being down.
func concerned(v *shard.View) (ids []shard.ID) {
	m := &v.Map
	for i := range m.Shards {
		s := &m.Shards[i]
		hasKeys := !s.Slots.Empty() || s.ID == shard.Home && m.Placement != nil
		isTarget := m.Move != nil && m.Move.To == s.ID
		if s.ID == v.Self || hasKeys || isTarget || !s.Joining && v.IsUp(s.ID) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// askEach executes calls on the given shards in parallel: either the same call on all, or one call per shard. If any
// shard is unreachable, nothing is sent.
//
// A slot that moves meanwhile could be counted twice or not at all. Each shard therefore reports its slots before and
// after the call, so that isExact can tell.
func (c *Client) askEach(ids []shard.ID, calls ...Call) (answers []answer, failed shard.ID, refusal resp.Reply) {
	self, proxies := c.view().Self, make([]*proxy, len(ids))
	for i, id := range ids {
		if id == self {
			continue
		}
		proxies[i], refusal = c.proxyAt(id)
		if proxies[i] == nil {
			return nil, id, refusal
		}
	}
	for i, p := range proxies {
		if call := calls[i%len(calls)]; p != nil {
			c.send(p, Begin{DB: call.DB}, control(VerbSlots), call.Args, control(VerbSlots))
		}
	}
	answers = make([]answer, len(ids))
	if i := slices.Index(ids, self); i >= 0 {
		before := c.view().Owned
		reply := c.host.Do([]Call{calls[i%len(calls)]})[0]
		answers[i] = answer{from: self, reply: reply, served: before, steady: before == c.view().Owned}
	}
	for i, p := range proxies {
		if p == nil {
			continue
		}
		call := calls[i%len(calls)]
		before := p.readShort()
		a := answer{from: ids[i]}
		a.reply = Decode(c.keep(c.settle(ids[i], call.writes(), p.read()), call.writes()))
		after := p.readShort()
		a.steady = before.Kind == resp.Bulk && after.Kind == resp.Bulk && slices.Equal(before.Bytes, after.Bytes) &&
			a.served.UnmarshalText(before.Bytes) == nil
		answers[i] = a
	}
	return answers, 0, resp.Reply{}
}

// isExact reports whether each slot was in exactly one of the shards.
func isExact(answers []answer) bool {
	var union slots.Set
	count := 0
	for i := range answers {
		if !answers[i].steady {
			return false
		}
		union = union.Union(answers[i].served)
		count += answers[i].served.Len()
	}
	return union == allSlots && count == slots.Count
}

func repliesOf(answers []answer) []resp.Reply {
	replies := make([]resp.Reply, len(answers))
	for i := range answers {
		replies[i] = answers[i].reply
	}
	return replies
}

// spread executes a call of the scope AllShards, and merges the replies. It asks all shards again if one was lost, or
// if a slot has moved and the command needs an exact result.
func (c *Client) spread(call Call) resp.Reply {
	how := commands[call.name()]
	switch homeCatalog := c.view().Map.HomeCatalog; {
	case homeCatalog && how.atHome:
		return c.doAtHome(call)
	case homeCatalog && how.oneShardSuffices:
		return c.doWhereUp(call, how.merge)
	}
	var earlier []answer // of a write that is being repeated
	for retry := newBackoff(); ; {
		answers, failed, failure := c.askEach(concerned(c.view()), call)
		replies := repliesOf(answers)
		switch {
		case failure.IsError():
		case !call.writes() && slices.ContainsFunc(replies, func(r resp.Reply) bool { return mustRetry(&r) }):
			failure = errLost
		case slices.ContainsFunc(replies, resp.Reply.IsError):
			return failureOf(call, append(replies, repliesOf(earlier)...))
		case how.exact && !isExact(answers):
			failure = errMoving
		default:
			return how.merge(c.view(), append(answers, earlier...))
		}
		(&resp.Reply{Elems: replies}).Drop()
		if call.writes() {
			earlier = append(earlier, answers...)
		}
		if !c.again(&retry, failed, &failure) {
			return failureOf(call, append(repliesOf(earlier), failure))
		}
	}
}

func first(_ *shard.View, answers []answer) resp.Reply { return answers[0].reply }

func sum(_ *shard.View, answers []answer) (total resp.Reply) {
	for i := range answers {
		total = resp.NewInt(total.Int + answers[i].reply.Int)
	}
	return total
}

func highest(_ *shard.View, answers []answer) (most resp.Reply) {
	for i := range answers {
		most = resp.NewInt(max(most.Int, answers[i].reply.Int))
	}
	return most
}

func concat(_ *shard.View, answers []answer) resp.Reply {
	var all resp.List
	for i := range answers {
		if err := eachElement(&answers[i].reply, all.Add); err != nil {
			return nodeinfo.ErrorReply(err)
		}
	}
	return all.Reply(resp.Array)
}

// anyKey picks one of the shards' random keys, weighted by their last reported key counts.
func anyKey(v *shard.View, answers []answer) resp.Reply {
	key, total := resp.Nil, int64(0)
	for i := range answers {
		if answers[i].reply.IsNull() {
			continue
		}
		weight := int64(1)
		if report := v.Report(answers[i].from); report != nil {
			weight = max(report.Keys, 1)
		}
		total += weight
		if rand.Int64N(total) < weight {
			key = answers[i].reply
		}
	}
	return key
}

// latestSession merges SESSION INFO replies by picking the one with the highest executed sequence number.
func latestSession(_ *shard.View, answers []answer) resp.Reply {
	latest, most := resp.Nil, int64(-1)
	for i := range answers {
		if n := answers[i].reply.Field("highest"); n.Kind == resp.Integer && n.Int > most {
			latest, most = answers[i].reply, n.Int
		}
	}
	return latest
}
