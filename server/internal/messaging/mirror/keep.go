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

// probation is the state of a proxy that subscribed late. It lacks the messages before start, so it cannot become
// primary until the client has received those. Its node may not have heard from every source, which makes start
// incomplete. The primary must therefore also pass a read barrier, after which it has either received every
// acknowledged message or been disconnected.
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

// endProbations makes the proxies that have caught up eligible as primary. It runs after each answer from the primary.
func (t *team) endTrials() {
	for _, p := range t.proxies {
		if tr := p.trial; tr != nil && tr.witness == t.lead && t.lead.answered >= tr.barrier &&
			t.seen.covers(tr.start...) {
			p.trial = nil
		}
	}
}

// maintain redials failed proxies and enforces timeouts until the group closes. It polls only while work is pending.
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

// dialMissing adds a proxy for each address that lacks one, and reports whether any did.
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

// check closes a proxy that has timed out, advances its probation, or fails over from a lagging primary.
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
