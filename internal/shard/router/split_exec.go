package router

import (
	"slices"
	"strings"

	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// Cache libraries use transactions as pipelines, so SHARD SPLIT-KEYS lets a transaction span slots. The calls on each
// slot run in their order, atomically, and at most once.
//
// A transaction for each slot would cost a log entry for each. So the slots of a shard share one, called a bundle, and
// all shards get their bundles at once. If a slot has left, the shard refuses the whole bundle, and its slots are
// bundled again in the next round.
//
// That refusal must mean that nothing was written. Only writes are logged, so a read that finds its slot gone cannot
// undo the writes around it. A bundle therefore writes to all of its slots or to none.
//
// The failure of a bundle is the reply to each of its calls. EXEC itself never fails, since other bundles may have run.

// maySplit reports whether a transaction that concerns several slots may be split.
func (c *Client) maySplit(v *shard.View, t *Transaction) bool {
	if t.Bound || t.Watched || c.watch.active || !c.SplitsKeys() {
		return false
	}
	separable, spread := c.host.SplitsKeys(), v.Map.SplitKeys
	for _, call := range t.Calls {
		scope, slot := call.Scope(v.Map.Placement)
		if scope != BySlot && (scope != CrossSlot || !call.isDivisible()) || call.Spec.Name == "ONCE" {
			return false
		}
		how := commands[call.Spec.Name]
		separable = separable && (how.join != nil || how.separable)
		spread = spread && slot != slots.Home && (scope == BySlot || !slices.ContainsFunc(c.divide(v, call), isHome))
	}
	return separable || spread
}

func isHome(p *part) bool { return p.slot == slots.Home }

// bundle holds the parts that one shard executes as a transaction.
type bundle struct {
	to      shard.ID
	writes  bool
	parts   []*part
	await   outcome
	failure resp.Reply
}

// transactParts executes parts so that those of each slot are atomic.
func (c *Client) transactParts(parts []*part) {
	written := map[uint16]bool{}
	for _, p := range parts {
		written[p.slot] = written[p.slot] || !p.Spec.CallOf(p.DB, p.Args).Read
	}
	for retry := newBackoff(); len(parts) > 0; {
		bundles := c.nextBundles(parts, written)
		if c.runBundles(bundles) {
			retry = newBackoff()
		} else if b := bundles[0]; !c.again(&retry, b.to, &b.failure) {
			c.failBundle(b)
		}
		parts = slices.DeleteFunc(parts, func(p *part) bool { return p.reply.Kind != resp.None })
	}
}

// nextBundles returns one bundle for each shard that has parts. The node's own is the first, so that it runs while the
// others are in flight.
func (c *Client) nextBundles(parts []*part, written map[uint16]bool) (bundles []*bundle) {
	v := c.view()
	byShard := map[shard.ID]*bundle{}
	for _, p := range parts {
		to := c.owner(v, p.slot)
		b := byShard[to]
		if b == nil {
			b = &bundle{to: to, writes: written[p.slot]}
			byShard[to] = b
			bundles = append(bundles, b)
			if to == v.Self {
				slices.Reverse(bundles)
			}
		}
		if b.writes == written[p.slot] {
			b.parts = append(b.parts, p)
		}
	}
	return bundles
}

// runBundles makes one attempt at each bundle, and reports whether it has answered any.
func (c *Client) runBundles(bundles []*bundle) (answered bool) {
	var calls [][]Call
	var shards []shard.ID
	for _, b := range bundles {
		calls = append(calls, callsOf(b.parts))
		shards = append(shards, b.to)
	}
	c.host.Order(slices.Concat(calls...), shards...)
	for i, b := range bundles {
		b.await = c.startBundle(b.to, calls[i])
	}
	for _, b := range bundles {
		var replies []resp.Reply
		replies, b.failure = b.await()
		if mustRetry(&b.failure) {
			continue
		}
		answered = true
		if b.failure.IsError() {
			c.failBundle(b)
		}
		for i := range replies {
			c.answer(b.parts[i], replies[i])
		}
	}
	return answered
}

func (c *Client) startBundle(to shard.ID, calls []Call) outcome {
	if to == c.view().Self {
		return func() ([]resp.Reply, resp.Reply) { return c.host.Transact(calls) }
	}
	refusal := errUnserved
	if to != 0 {
		var p *proxy
		p, refusal = c.proxyAt(to)
		if p != nil {
			return c.sendExec(to, p, &Transaction{Calls: calls})
		}
	}
	return func() ([]resp.Reply, resp.Reply) { return nil, refusal }
}

func (c *Client) failBundle(b *bundle) {
	reason := decodeAbort(b.failure)
	for _, p := range b.parts {
		p.reply = reason
		c.NoteOutcome(&p.Call, &p.reply)
	}
}

// decodeAbort unwraps the reason from another shard's EXECABORT, which would otherwise imply that every bundle was
// aborted. Other errors are returned unchanged.
func decodeAbort(failure resp.Reply) resp.Reply {
	reason, aborted := strings.CutPrefix(failure.Text, resp.ExecAborted(resp.Reply{}).Text)
	if !aborted {
		return failure
	}
	if code, _, _ := strings.Cut(reason, " "); code != strings.ToUpper(code) {
		reason = "ERR " + reason
	}
	return resp.DecodeError(reason)
}
