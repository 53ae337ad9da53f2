package mirror

import (
	"slices"
	"time"

	"redoubt/internal/system/await"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

const (
	// checkInterval is how often a group is checked while it waits for anything.
	checkInterval = 100 * time.Millisecond
	// redialInterval is how often a voter without a proxy is tried.
	redialInterval = 250 * time.Millisecond
)

// probation is the state of a proxy that subscribed late. It lacks the messages before start, so it cannot become
// primary until the client has received those. Its node may not have heard from every source, which makes start
// incomplete. The primary must therefore also pass a read barrier, after which it has either received every
// acknowledged message or been disconnected.
type probation struct {
	since   time.Time
	request int            // after which the proxy has all subscriptions
	start   []pubsub.Stamp // the answer to that request; nil until then
	witness *proxy         // the primary that was last asked to pass a barrier
	barrier int            // that request
}

func (p *proxy) beginProbation() { p.probation = &probation{since: time.Now(), request: p.change} }

func (g *proxyGroup) requestBarrier(pr *probation) {
	if g.primary != nil {
		pr.witness = g.primary
		pr.barrier = g.primary.send(newCall(relay.ControlCommand, [][]byte{[]byte(VerbBarrier)}))
	}
}

// endProbations makes the proxies that have caught up eligible as primary. It runs after each answer from the primary.
func (g *proxyGroup) endProbations() {
	for _, p := range g.proxies {
		if pr := p.probation; pr != nil && pr.witness == g.primary && g.primary.answered >= pr.barrier &&
			g.seen.covers(pr.start...) {
			p.probation = nil
		}
	}
}

// maintain redials failed proxies and enforces timeouts until the group closes. It polls only while work is pending.
func (g *proxyGroup) maintain() {
	s := g.subscriber
	for await.Sleep(g.ctx, checkInterval) {
		changed := g.shards.Changed()
		addrs := voters(g.shards.View(), g.shard)
		s.mu.Lock()
		busy := g.stamped && !g.isLost() && g.dialMissing(addrs)
		for _, p := range g.proxies {
			g.check(p)
			busy = busy || p.answered < p.asked || len(p.queue) > 0 || p.probation != nil
		}
		s.mu.Unlock()
		if busy {
			continue
		}
		select {
		case <-changed:
		case <-g.work:
		case <-g.ctx.Done():
		}
	}
}

// dialMissing adds a proxy for each address that lacks one, and reports whether any did.
func (g *proxyGroup) dialMissing(addrs []string) (lacks bool) {
	for _, p := range g.proxies {
		addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == p.addr })
	}
	if len(addrs) > 0 && time.Since(g.dialled) > redialInterval {
		g.dialled = time.Now()
		for _, addr := range addrs {
			p := g.add(addr)
			p.change = g.ask(p, g.subscriber.subscribeAll()...)
			p.beginProbation()
		}
	}
	return len(addrs) > 0
}

// check closes a proxy that has timed out, advances its probation, or fails over from a lagging primary.
func (g *proxyGroup) check(p *proxy) {
	g.trim(p)
	switch pr := p.probation; {
	case p.isOverdue(timeout), pr != nil && time.Since(pr.since) > 2*timeout:
		p.end()
	case pr != nil:
		if pr.start != nil && g.primary != nil && (pr.witness != g.primary || g.primary.answered >= pr.barrier) {
			g.requestBarrier(pr)
		}
	case g.changing:
	case p == g.primary && p.isOverdue(failoverDelay):
		g.replacePrimary()
	case len(p.queue) > 0 && time.Since(p.queue[0].arrived) > failoverDelay:
		g.setPrimary(p)
	}
}
