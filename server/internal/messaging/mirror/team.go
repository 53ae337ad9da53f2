package mirror

import (
	"context"
	"net"
	"slices"
	"time"

	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

// queueMax limits the bytes that a standby buffers ahead of the primary.
const queueMax = 1 << 20

// position maps each source to its latest stamp.
type position map[uint64]pubsub.Stamp

func (p position) covers(stamps ...pubsub.Stamp) bool {
	return !slices.ContainsFunc(stamps, func(s pubsub.Stamp) bool { return s.After(p[s.Source]) })
}

// proxyGroup holds a subscriber's proxies on one shard. subscriber.mu guards it, and must be held when calling any
// method except dial, run, take, askPrimary, change, catchUp, maintain and limitWait.
type team struct {
	subscriber *subscriber
	client     Client
	shards     Shards
	about      relay.Client
	shard      shard.ID
	ctx        context.Context
	end        context.CancelFunc
	stamped    bool // otherwise there is only one proxy

	proxies []*proxy
	// primary delivers to the client. It is nil while no eligible proxy is connected.
	lead     *proxy
	seen     position // the client needs no message up to here
	failure  error    // of the last proxy that has ended
	changing bool
	opened   bool   // the client depends on the team
	withheld bool   // a message for the client came before that
	mark     uint64 // the latest LastMessage of the shard up to which the client lacks nothing

	progress chan struct{} // wakes wait
	work     chan struct{} // wakes keep
	dialled  time.Time
}

func newTeam(s *subscriber, shards Shards, about relay.Client, id shard.ID) *team {
	addrs := voters(shards.View(), id)
	t := &team{
		subscriber: s,
		client:     s.client,
		shards:     shards,
		about:      about,
		shard:      id,
		seen:       position{},
		mark:       reportOf(shards.View(), id).LastMessage,
		progress:   make(chan struct{}, 1),
		work:       make(chan struct{}, 1),
	}
	t.ctx, t.end = context.WithCancel(s.ctx)
	t.stamped = addrs != nil
	if !t.stamped {
		t.add("")
		return t
	}
	for _, addr := range addrs {
		t.add(addr)
	}
	return t
}

// dial opens a stamped session on the node at addr, or an unstamped one on the leader if addr is empty.
func (t *team) visit(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	about, to := t.about, relay.Shards(t.shards)
	if addr != "" {
		about.Proxied = new(*about.Proxied)
		about.Proxied.Mirror = true
		to = oneNode{t.shards, addr}
	}
	conn, _, err := relay.Visit(ctx, to, t.shard, about)
	return conn, err
}

// oneNode is a relay.Shards that connects to a given node.
type oneNode struct {
	shards Shards
	addr   string
}

// Connect is part of relay.Shards.
func (n oneNode) Connect(ctx context.Context, to shard.ID, about []byte) (net.Conn, error) {
	return n.shards.ConnectAt(ctx, to, n.addr, about)
}

// add opens a session at a node.
func (t *team) add(addr string) *proxy {
	p := &proxy{addr: addr, written: make(chan struct{})}
	p.ctx, p.end = context.WithCancel(t.ctx)
	t.proxies = append(t.proxies, p)
	go t.run(p, p.written)
	return p
}

// run serves a proxy until it ends.
func (t *team) run(p *proxy, connected chan<- struct{}) {
	s := t.subscriber
	conn, err := t.visit(p.ctx, p.addr)
	if err == nil {
		context.AfterFunc(p.ctx, func() { _ = conn.Close() })
		s.mu.Lock()
		p.conn = peer.New(conn, peer.ValueMax)
		close(connected)
		if t.lead == nil {
			t.replaceLead()
		}
		s.mu.Unlock()
		err = readReplies(p.conn, func(reply resp.Reply) { t.take(p, reply) })
	}
	p.end()
	s.mu.Lock()
	t.proxies = slices.DeleteFunc(t.proxies, func(other *proxy) bool { return other == p })
	t.dropQueue(p)
	t.failure = err
	if t.lead == p {
		t.lead = nil
		t.replaceLead()
	}
	if t.isLost() {
		t.end()
	}
	s.mu.Unlock()
	await.Notify(t.progress)
	await.Notify(t.work)
}

// isLost reports whether messages may be missing.
func (t *team) isLost() bool {
	return t.ctx.Err() != nil || !slices.ContainsFunc(t.proxies, func(p *proxy) bool { return p.trial == nil })
}

// take handles a reply or a message of a proxy.
func (t *team) take(p *proxy, reply resp.Reply) {
	t.subscriber.mu.Lock()
	defer t.subscriber.mu.Unlock()
	if p.ctx.Err() != nil {
		return
	}
	if reply.Kind != resp.Array {
		p.complete = p.complete || t.stamped && reply.Int == 1
		t.takeAnswer(p, pubsub.DecodeStamps(reply.Content()))
	} else if m, ok := parseMessage(reply); ok {
		t.takeMessage(p, m)
	}
}

func (t *team) takeAnswer(p *proxy, at []pubsub.Stamp) {
	p.answered++
	p.waitsSince = time.Now()
	if p == t.lead {
		t.advance(at...)
		t.endTrials()
	} else if p.trial != nil && p.answered == p.trial.request {
		// Ignore the log's stamp. The barrier covers the log, and a primary whose node restarted after that message
		// would never reach the stamp.
		p.trial.start = slices.DeleteFunc(at, func(s pubsub.Stamp) bool { return s.Source == 0 })
		t.askLeadAbout(p.trial)
	}
	await.Notify(t.progress)
}

func (t *team) takeMessage(p *proxy, m message) {
	if p == t.lead {
		t.deliver(m)
		return
	}
	if t.seen.covers(m.stamp) {
		return
	}
	t.trim(p)
	switch {
	case p.queued <= queueMax && t.client.Reserve(m.size()):
		p.enqueue(m)
		await.Notify(t.work)
	case p.trial == nil:
		t.setLead(p)
		t.deliver(m)
	default:
		p.end()
	}
}

func (t *team) deliver(m message) {
	if !t.opened {
		t.withheld = t.withheld || len(m.matches) > 0
	} else if !t.stamped || !t.seen.covers(m.stamp) {
		t.subscriber.push(m)
	}
	t.advance(m.stamp)
}

// advance notes that the client needs no message up to some stamps.
func (t *team) advance(stamps ...pubsub.Stamp) {
	for _, s := range stamps {
		if !t.seen.covers(s) {
			t.seen[s.Source] = s
		}
		if s.IsSeal() {
			t.mark = max(t.mark, s.Index)
		}
	}
}

func (t *team) setLead(p *proxy) {
	t.lead = p
	for _, m := range p.queue {
		t.deliver(m)
	}
	t.dropQueue(p)
	await.Notify(t.progress)
}

// trim drops the buffered messages that the client has already received.
func (t *team) trim(p *proxy) {
	before := p.queued
	for len(p.queue) > 0 && t.seen.covers(p.queue[0].stamp) {
		p.queued -= p.queue[0].size()
		p.queue[0] = message{}
		p.queue = p.queue[1:]
	}
	t.client.Release(before - p.queued)
}

func (t *team) dropQueue(p *proxy) {
	t.client.Release(p.queued)
	p.queue = nil
	p.queued = 0
}

// replaceLead makes the next proxy the lead, if there is one that can be.
func (t *team) replaceLead() {
	next := slices.Index(t.proxies, t.lead) + 1
	for _, p := range slices.Concat(t.proxies[next:], t.proxies[:next]) {
		if p.trial == nil && p.conn != nil {
			t.setLead(p)
			return
		}
	}
}

// ask sends calls and a marker to a proxy, and returns the number of that request.
func (t *team) ask(p *proxy, calls ...[][]byte) int {
	verb := "ID"
	if t.stamped {
		verb = VerbPosition
	}
	await.Notify(t.work)
	return p.send(append(slices.Clip(calls), newCall(relay.ControlCommand, [][]byte{[]byte(verb)}))...)
}

// askLead makes a call of relay.ControlCommand, and returns the lead that has answered it, or nil if the team is lost.
func (t *team) askLead(args ...[]byte) *proxy {
	t.subscriber.mu.Lock()
	defer t.subscriber.mu.Unlock()
	for {
		t.wait(nil, func() bool { return t.lead != nil })
		if t.isLost() {
			return nil
		}
		p := t.lead
		request := p.send(newCall(relay.ControlCommand, args))
		await.Notify(t.work)
		t.wait(nil, func() bool { return p.answered >= request || t.lead != p })
		if p.answered >= request {
			return p
		}
	}
}

// wait releases the lock until a condition holds, the team is lost, or expired receives.
func (t *team) wait(expired <-chan time.Time, done func() bool) {
	for waits := true; waits && !done() && !t.isLost(); {
		t.subscriber.mu.Unlock()
		select {
		case <-t.progress:
		case <-t.ctx.Done():
		case <-expired:
			waits = false
		}
		t.subscriber.mu.Lock()
	}
}

// change sends a subscribe or unsubscribe call to all proxies. On return, either the group is lost, or every proxy that
// is eligible as primary has applied the call.
func (t *team) change(call [][]byte) {
	t.subscriber.mu.Lock()
	defer t.subscriber.mu.Unlock()
	t.changing = true
	defer func() { t.changing = false }()
	for _, p := range t.proxies {
		p.change = 0
	}
	// Wait for the primary before telling the others. PUBLISH counts the client as soon as any voter reports the
	// subscription. If a standby subscribed first, the primary could skip a counted message and advance seen past it.
	// The wait is bounded so that a frozen primary cannot stall the client.
	if first := t.lead; first != nil {
		first.change = t.ask(first, call)
		t.wait(time.After(patience), func() bool { return first.hasChanged() || t.lead != first })
	}
	for _, p := range t.proxies {
		if p.change == 0 {
			p.change = t.ask(p, call)
		}
	}
	ready := func(p *proxy) bool { return p.trial == nil && p.hasChanged() }
	awaited := func(p *proxy) bool { return !p.hasChanged() && (p.trial == nil || p.conn != nil && !p.owes(patience)) }
	for again := true; again; again = !t.isLost() && !slices.ContainsFunc(t.proxies, ready) {
		// At least one eligible proxy must apply the change. This wait needs no timer: maintain closes overdue proxies,
		// and the group is lost with the last one.
		t.wait(nil, func() bool { return slices.ContainsFunc(t.proxies, ready) })
		// Give the others a moment, so that they stay eligible. The ready proxy may fail meanwhile, hence the loop.
		t.wait(time.After(patience), func() bool { return !slices.ContainsFunc(t.proxies, awaited) })
	}
	for _, p := range t.proxies {
		if !p.hasChanged() {
			p.beginTrial() // it may miss messages for the new subscription
		}
	}
	if t.lead != nil && t.lead.trial != nil {
		t.replaceLead()
	}
}
