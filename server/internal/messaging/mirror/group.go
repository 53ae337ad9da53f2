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

func (p position) advance(stamps ...pubsub.Stamp) {
	for _, s := range stamps {
		if !p.covers(s) {
			p[s.Source] = s
		}
	}
}

// proxyGroup holds a subscriber's proxies on one shard. subscriber.mu guards it, and must be held when calling any
// method except dial, run, take, askPrimary, askPosition, change, subscribe, catchUp, maintain and limitWait.
type proxyGroup struct {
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
	primary   *proxy
	seen      position // no message up to this position remains to be delivered
	failure   error    // the error from the last proxy to end
	changing  bool
	opened    bool   // the client depends on the group
	withheld  bool   // a message for the client arrived before opened was set
	watermark uint64 // the shard's latest LastMessage through which the client missed nothing

	progress chan struct{} // wakes wait
	work     chan struct{} // wakes maintain
	dialled  time.Time
}

func newProxyGroup(s *subscriber, shards Shards, about relay.Client, id shard.ID) *proxyGroup {
	addrs := voters(shards.View(), id)
	g := &proxyGroup{
		subscriber: s,
		client:     s.client,
		shards:     shards,
		about:      about,
		shard:      id,
		seen:       position{},
		watermark:  reportOf(shards.View(), id).LastMessage,
		progress:   make(chan struct{}, 1),
		work:       make(chan struct{}, 1),
	}
	g.ctx, g.end = context.WithCancel(s.ctx)
	s.merger.setRefresh(id, g.askPosition)
	g.stamped = addrs != nil
	if !g.stamped {
		g.add("")
		return g
	}
	for _, addr := range addrs {
		g.add(addr)
	}
	return g
}

// dial opens a stamped session on the node at addr, or an unstamped one on the leader if addr is empty.
func (g *proxyGroup) dial(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	about, to := g.about, relay.Shards(g.shards)
	if addr != "" {
		about.Proxied = new(*about.Proxied)
		about.Proxied.Mirror = true
		to = oneNode{g.shards, addr}
	}
	conn, _, err := relay.Visit(ctx, to, g.shard, about)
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
func (g *proxyGroup) add(addr string) *proxy {
	p := &proxy{addr: addr, written: make(chan struct{})}
	p.ctx, p.end = context.WithCancel(g.ctx)
	g.proxies = append(g.proxies, p)
	go g.run(p, p.written)
	return p
}

// run serves a proxy until it ends.
func (g *proxyGroup) run(p *proxy, connected chan<- struct{}) {
	s := g.subscriber
	conn, err := g.dial(p.ctx, p.addr)
	if err == nil {
		context.AfterFunc(p.ctx, func() { _ = conn.Close() })
		s.mu.Lock()
		p.conn = peer.New(conn, peer.ValueMax)
		close(connected)
		if g.primary == nil {
			g.replacePrimary()
		}
		s.mu.Unlock()
		err = readReplies(p.conn, func(reply resp.Reply) { g.take(p, reply) })
	}
	p.end()
	s.mu.Lock()
	g.proxies = slices.DeleteFunc(g.proxies, func(other *proxy) bool { return other == p })
	g.dropQueue(p)
	g.failure = err
	if g.primary == p {
		g.primary = nil
		g.replacePrimary()
	}
	if g.isLost() {
		g.end()
	}
	s.mu.Unlock()
	await.Notify(g.progress)
	await.Notify(g.work)
}

// isLost reports whether messages may be missing.
func (g *proxyGroup) isLost() bool {
	return g.ctx.Err() != nil || !slices.ContainsFunc(g.proxies, func(p *proxy) bool { return p.probation == nil })
}

// take handles a reply or published message received from a proxy.
func (g *proxyGroup) take(p *proxy, reply resp.Reply) {
	g.subscriber.mu.Lock()
	defer g.subscriber.mu.Unlock()
	if p.ctx.Err() != nil {
		return
	}
	if reply.Kind != resp.Array {
		p.complete = p.complete || g.stamped && reply.Int == 1
		g.takeAnswer(p, pubsub.DecodeStamps(reply.Content()))
	} else if m, ok := parseMessage(reply); ok {
		g.takeMessage(p, m)
	}
}

func (g *proxyGroup) takeAnswer(p *proxy, at []pubsub.Stamp) {
	p.answered++
	p.waitsSince = time.Now()
	if p == g.primary {
		g.advance(at...)
		g.reach(at...)
		g.endProbations()
	} else if p.probation != nil && p.answered == p.probation.request {
		// Ignore the log's stamp. The barrier covers the log, and a primary whose node restarted after that message
		// would never reach the stamp.
		p.probation.start = slices.DeleteFunc(at, func(s pubsub.Stamp) bool { return s.Source == 0 })
		g.requestBarrier(p.probation)
	}
	await.Notify(g.progress)
}

func (g *proxyGroup) takeMessage(p *proxy, m message) {
	if p == g.primary {
		g.deliver(m)
		return
	}
	if g.seen.covers(m.stamp) {
		return
	}
	g.trim(p)
	switch {
	case p.queued <= queueMax && g.client.Reserve(m.size()):
		p.enqueue(m)
		await.Notify(g.work)
	case p.probation == nil:
		g.setPrimary(p)
		g.deliver(m)
	default:
		p.end()
	}
}

func (g *proxyGroup) deliver(m message) {
	switch isNew := !g.stamped || !g.seen.covers(m.stamp); {
	case len(m.matches) == 0:
		if awaited, isFence := pubsub.DecodeFence(m.text); isFence && isNew {
			g.subscriber.merger.fence(g.shard, m.stamp, awaited)
			g.reach(m.stamp)
		}
	case !g.opened:
		g.withheld = true
	case isNew:
		g.subscriber.push(g.shard, m)
	}
	g.advance(m.stamp)
}

// reach releases the messages of other shards that wait for the given stamps. A group that is not open may yet turn out
// to have missed what precedes them.
func (g *proxyGroup) reach(stamps ...pubsub.Stamp) {
	if g.opened {
		g.subscriber.merger.reach(g.shard, stamps...)
	}
}

// advance records that no message up to the given stamps remains to be delivered.
func (g *proxyGroup) advance(stamps ...pubsub.Stamp) {
	g.seen.advance(stamps...)
	for _, s := range stamps {
		if s.IsSeal() {
			g.watermark = max(g.watermark, s.Index)
		}
	}
}

func (g *proxyGroup) setPrimary(p *proxy) {
	g.primary = p
	for _, m := range p.queue {
		g.deliver(m)
	}
	g.dropQueue(p)
	await.Notify(g.progress)
}

// trim drops the buffered messages that the client has already received.
func (g *proxyGroup) trim(p *proxy) {
	before := p.queued
	for len(p.queue) > 0 && g.seen.covers(p.queue[0].stamp) {
		p.queued -= p.queue[0].size()
		p.queue[0] = message{}
		p.queue = p.queue[1:]
	}
	g.client.Release(before - p.queued)
}

func (g *proxyGroup) dropQueue(p *proxy) {
	g.client.Release(p.queued)
	p.queue = nil
	p.queued = 0
}

// replacePrimary promotes the next eligible proxy, if any, to primary.
func (g *proxyGroup) replacePrimary() {
	next := slices.Index(g.proxies, g.primary) + 1
	for _, p := range slices.Concat(g.proxies[next:], g.proxies[:next]) {
		if p.probation == nil && p.conn != nil {
			g.setPrimary(p)
			return
		}
	}
}

// ask sends calls and a marker to a proxy, and returns the number of that request.
func (g *proxyGroup) ask(p *proxy, calls ...[][]byte) int {
	verb := "ID"
	if g.stamped {
		verb = VerbPosition
	}
	await.Notify(g.work)
	return p.send(append(slices.Clip(calls), newCall(relay.ControlCommand, [][]byte{[]byte(verb)}))...)
}

// askPosition asks an idle primary for its position, without waiting.
func (g *proxyGroup) askPosition() {
	g.subscriber.mu.Lock()
	defer g.subscriber.mu.Unlock()
	if p := g.primary; p != nil && p.answered == p.asked {
		g.ask(p)
	}
}

// askPrimary sends relay.ControlCommand to the primary. It returns the proxy that answered, or nil if the group is
// lost.
func (g *proxyGroup) askPrimary(args ...[]byte) *proxy {
	g.subscriber.mu.Lock()
	defer g.subscriber.mu.Unlock()
	for {
		g.wait(nil, func() bool { return g.primary != nil })
		if g.isLost() {
			return nil
		}
		p := g.primary
		request := p.send(newCall(relay.ControlCommand, args))
		await.Notify(g.work)
		g.wait(nil, func() bool { return p.answered >= request || g.primary != p })
		if p.answered >= request {
			return p
		}
	}
}

// wait releases the lock until a condition holds, the group is lost, or expired receives.
func (g *proxyGroup) wait(expired <-chan time.Time, done func() bool) {
	for waits := true; waits && !done() && !g.isLost(); {
		g.subscriber.mu.Unlock()
		select {
		case <-g.progress:
		case <-g.ctx.Done():
		case <-expired:
			waits = false
		}
		g.subscriber.mu.Lock()
	}
}

// change sends subscribe or unsubscribe calls to all proxies. On return, either the group is lost, or every proxy that
// is eligible as primary has applied them, and the earlier messages have arrived.
func (g *proxyGroup) change(calls ...[][]byte) {
	g.subscriber.mu.Lock()
	defer g.subscriber.mu.Unlock()
	g.changing = true
	defer func() { g.changing = false }()
	for _, p := range g.proxies {
		p.change = 0
	}
	// Wait for the primary before telling the others. PUBLISH counts the client as soon as any voter reports the
	// subscription. If a standby subscribed first, the primary could skip a counted message and advance seen past it.
	// The wait is bounded so that a frozen primary cannot stall the client.
	if first := g.primary; first != nil {
		first.change = g.ask(first, calls...)
		g.wait(time.After(failoverDelay), func() bool { return first.hasChanged() || g.primary != first })
	}
	for _, p := range g.proxies {
		if p.change == 0 {
			p.change = g.ask(p, calls...)
		}
	}
	ready := func(p *proxy) bool { return p.probation == nil && p.hasChanged() }
	awaited := func(p *proxy) bool {
		return !p.hasChanged() && (p.probation == nil || p.conn != nil && !p.isOverdue(failoverDelay))
	}
	for again := true; again; again = !g.isLost() && !slices.ContainsFunc(g.proxies, ready) {
		// At least one eligible proxy must apply the change. This wait needs no timer: maintain closes overdue proxies,
		// and the group is lost with the last one.
		g.wait(nil, func() bool { return slices.ContainsFunc(g.proxies, ready) })
		// Give the others a moment, so that they stay eligible. The ready proxy may fail meanwhile, hence the loop.
		g.wait(time.After(failoverDelay), func() bool { return !slices.ContainsFunc(g.proxies, awaited) })
	}
	for _, p := range g.proxies {
		if !p.hasChanged() {
			p.beginProbation() // it may miss messages for the new subscription
		}
	}
	if g.primary != nil && g.primary.probation != nil {
		g.replacePrimary()
	}
}

const (
	// checkInterval is how often a group is checked while it waits for anything.
	checkInterval = 100 * time.Millisecond
	// redialInterval is the delay between attempts to dial a voter that has no proxy.
	redialInterval = 250 * time.Millisecond
)

// probation is the state of a proxy that subscribed late. It lacks the messages before start, so it cannot become
// primary until the client has received those. Its node may not have heard from every source, which makes start
// incomplete. The primary must therefore also pass a read barrier, after which it has either received every
// acknowledged message or been disconnected.
type probation struct {
	since   time.Time
	request int            // the request that completes the proxy's subscriptions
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

// proxy is the session at one node. subscriber.mu guards its fields.
type proxy struct {
	addr string // of the node; empty: the leader
	ctx  context.Context
	end  context.CancelFunc

	// Each request ends with a marker, to which the node answers with its position.
	asked, answered int
	waitsSince      time.Time     // for the next answer
	written         chan struct{} // closed once conn is set and all requests are written to it
	conn            *peer.Conn
	change          int  // the request with the latest change of subscriptions; 0 until that is sent
	complete        bool // it has answered VerbComplete with 1

	queue     []message  // what the primary has not delivered yet
	queued    int        // in bytes
	probation *probation // nil if the proxy gets every message that the client lacks
}

// message is a published message. Its stamp is zero if the shard has none.
type message struct {
	stamp         pubsub.Stamp
	channel, text []byte
	matches       []pubsub.Key
	arrived       time.Time // set in a queue
}

func (m *message) size() int {
	const overhead = 160
	return overhead + 2*len(m.channel) + len(m.text)
}

// send sends a request without waiting, and returns its number.
func (p *proxy) send(request ...[][]byte) int {
	if p.asked == p.answered {
		p.waitsSince = time.Now()
	}
	before, written := p.written, make(chan struct{})
	p.written = written
	go func() {
		if !await.Receive(p.ctx, before) {
			return
		}
		if err := p.conn.Send(request...); err != nil {
			p.end()
		}
		close(written)
	}()
	p.asked++
	return p.asked
}

// isOverdue reports whether an answer has been outstanding for longer than limit.
func (p *proxy) isOverdue(limit time.Duration) bool {
	return p.answered < p.asked && time.Since(p.waitsSince) > limit
}

func (p *proxy) hasChanged() bool { return p.change > 0 && p.answered >= p.change }

func (p *proxy) enqueue(m message) {
	m.arrived = time.Now()
	p.queue = append(p.queue, m)
	p.queued += m.size()
}

// readReplies calls take for each reply until the connection ends or returns an error.
func readReplies(conn *peer.Conn, take func(resp.Reply)) error {
	for {
		reply, err := conn.Receive()
		if err != nil {
			return err
		}
		take(reply)
	}
}

// parseMessage decodes a stamped or plain message. It returns false for anything else, such as a confirmation.
func parseMessage(reply resp.Reply) (m message, ok bool) {
	words := make([][]byte, 0, 8)
	for i := range reply.Elems {
		words = append(words, reply.Elems[i].Bytes)
	}
	if len(words) < 3 {
		return m, false
	}
	if kind := slices.Index(messageWords, string(words[0])); kind >= 0 {
		key := pubsub.KeyOf(pubsub.Kind(kind), string(words[1]))
		return message{channel: words[len(words)-2], text: words[len(words)-1], matches: []pubsub.Key{key}}, true
	}
	stamps := pubsub.DecodeStamps(words[1])
	if string(words[0]) != pubsub.Stamped || len(words) < 4 || len(stamps) != 1 {
		return m, false
	}
	m = message{stamp: stamps[0], channel: words[2], text: words[3]}
	for _, key := range words[4:] {
		m.matches = append(m.matches, pubsub.Key(key))
	}
	return m, true
}
