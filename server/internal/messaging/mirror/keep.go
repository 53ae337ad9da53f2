package mirror

import (
	"slices"
	"time"

	"redoubt/internal/system/await"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

const (
	// checkInterval is how often a team is checked while it waits for anything.
	checkInterval = 100 * time.Millisecond
	// redialInterval is how often a voter without a proxy is tried.
	redialInterval = 250 * time.Millisecond
)

// trial is the state of a proxy that has subscribed later than the client. It lacks the messages before its start, so
// it can become the lead only when the client has those. Its node may not know all their sources. The lead therefore
// also passes a read barrier, after which it has every acknowledged message, or has been disconnected.
type trial struct {
	since   time.Time
	request int            // after which the proxy has all subscriptions
	start   []pubsub.Stamp // the answer to that request; nil until then
	witness *proxy         // the lead that was last asked to pass a barrier
	barrier int            // that request
}

func (p *proxy) beginTrial() { p.trial = &trial{since: time.Now(), request: p.change} }

func (t *team) askLeadAbout(tr *trial) {
	if t.lead != nil {
		tr.witness = t.lead
		tr.barrier = t.lead.send(newCall(relay.ControlCommand, [][]byte{[]byte(VerbBarrier)}))
	}
}

// endTrials is called when the lead has answered.
func (t *team) endTrials() {
	for _, p := range t.proxies {
		if tr := p.trial; tr != nil && tr.witness == t.lead && t.lead.answered >= tr.barrier &&
			t.seen.covers(tr.start...) {
			p.trial = nil
		}
	}
}

// keep replaces proxies that fail, until the team ends.
func (t *team) keep() {
	s := t.subscriber
	for await.Sleep(t.ctx, checkInterval) {
		changed := t.shards.Changed()
		addrs := voters(t.shards.View(), t.shard)
		s.mu.Lock()
		busy := t.stamped && !t.isLost() && t.complete(addrs)
		for _, p := range t.proxies {
			t.check(p)
			busy = busy || p.answered < p.asked || len(p.queue) > 0 || p.trial != nil
		}
		s.mu.Unlock()
		if busy {
			continue
		}
		select {
		case <-changed:
		case <-t.work:
		case <-t.ctx.Done():
		}
	}
}

// complete adds proxies at those nodes that have none, and reports whether there are such nodes.
func (t *team) complete(addrs []string) (lacks bool) {
	for _, p := range t.proxies {
		addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == p.addr })
	}
	if len(addrs) > 0 && time.Since(t.dialled) > redialInterval {
		t.dialled = time.Now()
		for _, addr := range addrs {
			p := t.add(addr)
			p.change = t.ask(p, t.subscriber.subscribeAll()...)
			p.beginTrial()
		}
	}
	return len(addrs) > 0
}

// check acts on whatever takes too long.
func (t *team) check(p *proxy) {
	t.trim(p)
	switch tr := p.trial; {
	case p.owes(timeout), tr != nil && time.Since(tr.since) > 2*timeout:
		p.end()
	case tr != nil:
		if tr.start != nil && t.lead != nil && (tr.witness != t.lead || t.lead.answered >= tr.barrier) {
			t.askLeadAbout(tr)
		}
	case t.changing:
	case p == t.lead && p.owes(patience):
		t.replaceLead()
	case len(p.queue) > 0 && time.Since(p.queue[0].arrived) > patience:
		t.setLead(p)
	}
}
