package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/internal/system/dial"
	"redoubt/raftnode/transport"
)

const (
	// retryMin and retryMax bound the delay after no node of a shard could be reached.
	retryMin, retryMax = 25 * time.Millisecond, time.Second
	// contactWait is how long a request waits for the first contact to a shard, or for the next one.
	contactWait = time.Second
	// watchHeadStart is how long one node of a shard is tried before the next one is tried too.
	watchHeadStart = 250 * time.Millisecond
	// warnAfter is how long a shard may be unreachable before that is logged. Shards do not all start at once.
	warnAfter = 3 * time.Second
	// retireAfter is how long the connections to a removed shard stay open. Its nodes may be stopped meanwhile, so this
	// is below warnAfter.
	retireAfter = 2 * time.Second
	// idleMax and idleStreams bound the streams that are kept for later calls to a shard.
	idleMax, idleStreams = 10 * time.Second, 16
	// handshakesMax limits the concurrent handshakes with a node. A node with too many closes the oldest ones,
	// including those of Raft connections.
	handshakesMax = 8
)

// peer is this node's connection to a shard. It watches one node there, the leader if possible, and all requests go to
// that node. The node's own shard has a peer too, which needs no watch.
type peer struct {
	identity
	opener       opener
	network      Network
	view         func() *shard.View
	changeReport func(id shard.ID, change func(*shard.Report))
	logger       *zap.Logger

	ctx     context.Context
	cancel  context.CancelFunc
	wake    chan struct{}
	own     *remoteNode // stands for all nodes, if this is the local shard
	watched bool        // guarded by Link.mu

	failedProbes atomic.Int64 // consecutive ones
	retired      atomic.Bool

	mu      sync.Mutex
	nodes   map[string]*remoteNode // by address
	contact *contact               // nil: none
	made    chan struct{}          // closed when contact changes
	hint    string                 // the address of the last node that has connected from there
}

// contact is the live node of a shard to which requests are sent.
type contact struct {
	*remoteNode
	addr string
	term uint64       // only for the node's own shard
	idle []idleStream // guarded by peer.mu; the oldest first
}

type idleStream struct {
	*transport.Guest
	since time.Time
}

func newPeer(l *Link, id identity) *peer {
	p := &peer{
		identity:     id,
		opener:       l.opener,
		network:      l.cfg.Network,
		view:         l.View,
		changeReport: l.note,
		logger:       l.cfg.Logger,
		wake:         make(chan struct{}, 1),
		made:         make(chan struct{}),
		nodes:        map[string]*remoteNode{},
	}
	p.ctx, p.cancel = context.WithCancel(l.ctx)
	p.own = newRemoteNode(p.ctx)
	context.AfterFunc(p.ctx, func() { p.setContact(nil) })
	return p
}

func (p *peer) setContact(c *contact) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.contact != nil {
		p.contact.contacted.Store(false)
		for _, s := range p.contact.idle {
			s.Close()
		}
	}
	if c != nil {
		c.contacted.Store(true)
	}
	close(p.made)
	p.contact = c
	p.made = make(chan struct{})
}

func (p *peer) current() (*contact, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.contact, p.made
}

// awaitContact returns the node that requests go to.
func (p *peer) awaitContact(ctx context.Context) (*contact, error) {
	if c, _ := p.current(); c != nil {
		return c, nil
	}
	ctx, cancel := context.WithTimeout(ctx, contactWait)
	defer cancel()
	for {
		c, made := p.current()
		if c != nil {
			return c, nil
		}
		if !await.Receive(ctx, made) {
			return nil, ErrUnreachable
		}
	}
}

// open opens a stream for calls or clients.
func (p *peer) open(ctx context.Context, c *contact, h hello) (*transport.Guest, error) {
	select {
	case c.handshakes <- struct{}{}:
	case <-ctx.Done():
		return nil, unreachable(context.Cause(ctx))
	case <-c.ctx.Done():
		return nil, ErrUnreachable
	}
	g, err := p.network.Visit(ctx, c.addr)
	<-c.handshakes
	if err != nil {
		return nil, unreachable(err)
	}
	h.To = p.identity
	if err := p.opener.greet(ctx, g, h); err != nil {
		return nil, unreachable(err)
	}
	return g, nil
}

// followLeader directs requests for the local shard to its leader. There is no contact if this node is the leader or
// there is none.
func (p *peer) followLeader(r *shard.Report, self uint64) {
	switch c, _ := p.current(); {
	case r.Up && r.Leader != self && r.Master() != nil:
		if addr := r.Master().PeerAddr; c == nil || c.addr != addr || c.term != r.Term {
			p.setContact(&contact{addr: addr, term: r.Term, remoteNode: p.own})
		}
	case c != nil:
		p.setContact(nil)
	}
}

// heardFrom records the address of an incoming connection, so that a shard can be found after all its members have been
// replaced.
func (p *peer) heardFrom(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hint = addr
	if p.contact == nil {
		await.Notify(p.wake)
	}
}

// addresses returns where the shard may be found: the last leader first.
func (p *peer) addresses() (addrs []string) {
	add := func(addr string) {
		if addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	v := p.view()
	if r := v.Report(p.Shard); r != nil {
		if m := r.Master(); m != nil {
			add(m.PeerAddr)
		}
		for _, m := range r.Members {
			add(m.PeerAddr)
		}
		for _, addr := range v.Map.Shard(p.Shard).Peers {
			add(addr)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	add(p.hint)
	return addrs
}

// watch is an open stream of status updates.
type watch struct {
	*transport.Guest
	addr string
	last update
}

// receive waits for the next record, and reports whether it was an update rather than a heartbeat. It does not use
// Network.LimitSilence, which may overshoot by a second: this limit is how long a frozen leader holds up routed calls.
func (w *watch) receive() (news bool, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		// Wait in two stages. If a process stall consumes the first, the second leaves time to read what has arrived.
		if await.Sleep(ctx, silenceMax-reportInterval) && await.Sleep(ctx, reportInterval) {
			w.Close()
		}
	}()
	record, err := w.Receive()
	if err != nil || len(record) == 0 {
		return false, err
	}
	w.last = update{}
	return true, json.Unmarshal(record, &w.last)
}

func (p *peer) openWatch(ctx context.Context, addr string) (*watch, error) {
	g, err := p.opener.open(ctx, addr, hello{To: p.identity, Kind: kindWatch})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	w := &watch{Guest: g, addr: addr}
	if _, err := w.receive(); err != nil {
		g.Close()
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	return w, nil
}

// watch keeps the report of the shard current until the peer is stopped.
func (p *peer) watch() {
	logger := p.logger.With(zap.Uint32("shard", uint32(p.Shard)))
	lostAt := time.Now()
	warned := false
	lost := ""
	p.note(func(r *shard.Report) { r.Up = false })
	var backoff await.Backoff
	for p.ctx.Err() == nil {
		w, err := p.find(lost)
		delay := backoff.Next(retryMin, retryMax)
		if err == nil {
			logger.Info("shard connected", zap.String("address", w.addr))
			for ; w != nil; w = p.listen(w) {
				lost = w.addr
			}
			p.setContact(nil)
			p.note(func(r *shard.Report) { r.Up = false })
			lostAt = time.Now()
			warned = false
			backoff = await.Backoff{}
			delay = retryMin / 2 // another node of the shard is probably up
		} else if !warned && time.Since(lostAt) > warnAfter && p.ctx.Err() == nil {
			warned = true
			logger.Warn("shard not reached", zap.Error(err))
		}
		select {
		case <-p.wake:
		case <-time.After(delay):
		case <-p.ctx.Done():
		}
	}
}

func (p *peer) note(change func(*shard.Report)) {
	if p.ctx.Err() == nil && !p.retired.Load() {
		p.changeReport(p.Shard, change)
	}
}

// retire ends the peer of a shard that has left the map. The calls that are in flight there still get their redirects,
// or the outcome of a write would be unknown.
func (p *peer) retire() {
	p.retired.Store(true)
	time.AfterFunc(retireAfter, p.cancel)
}

// find opens a watch on any node in the shard. It tries the lost node last, since that one may be slow to fail again.
func (p *peer) find(lost string) (*watch, error) {
	addrs := p.addresses()
	if i := slices.Index(addrs, lost); i >= 0 {
		addrs = append(slices.Delete(addrs, i, i+1), lost)
	}
	w, winner, errs := dial.Race(p.ctx, addrs, watchHeadStart, p.openWatch, (*watch).Close)
	if winner < 0 {
		return nil, errors.Join(ErrUnreachable, errors.Join(errs...))
	}
	return w, nil
}

// listen reads a watch until it finds a better one, which it returns, or until the node falls silent. It closes w.
func (p *peer) listen(w *watch) (better *watch) {
	defer w.Close()
	node := p.nodeAt(w.addr)
	defer context.AfterFunc(node.ctx, w.Close)()
	p.setContact(&contact{addr: w.addr, remoteNode: node})
	for news, turn := true, 0; ; turn++ {
		if news {
			p.network.HintEndpoints(w.last.Endpoints)
			p.note(func(r *shard.Report) { *r = w.last.Report })
		}
		better = p.improve(w, news, turn)
		if better != nil {
			return better
		}
		var err error
		if news, err = w.receive(); err != nil {
			node.cancel()
			return nil
		}
	}
}

// improve tries to switch from watching a follower to watching the leader, or at least a node that knows a leader.
func (p *peer) improve(w *watch, news bool, turn int) *watch {
	r, addr := &w.last.Report, ""
	if r.Up && r.Leader != w.last.Node && r.Master() != nil {
		addr = r.Master().PeerAddr
	} else if !r.Up && !news { // still leaderless after an interval, so not just an election
		addrs := append(p.addresses(), w.addr)
		addr = addrs[turn%len(addrs)]
	}
	if addr == "" || addr == w.addr {
		return nil
	}
	other, err := p.openWatch(p.ctx, addr)
	if err != nil {
		return nil
	}
	if !other.last.Report.Up || other.last.Report.Term < r.Term {
		other.Close()
		return nil
	}
	return other
}

// takeIdle returns a stream that an earlier call has used, or nil.
func (p *peer) takeIdle(c *contact) *transport.Guest {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c != p.contact || len(c.idle) == 0 {
		return nil
	}
	last := c.idle[len(c.idle)-1]
	c.idle = c.idle[:len(c.idle)-1]
	return last.Guest
}

func (p *peer) putIdle(c *contact, g *transport.Guest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c != p.contact || len(c.idle) >= idleStreams {
		g.Close()
		return
	}
	c.idle = append(c.idle, idleStream{g, time.Now()})
}

// closeIdle closes the streams that no call has used for a while.
func (l *Link) closeIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.peers {
		p.mu.Lock()
		for c := p.contact; c != nil && len(c.idle) > 0 && time.Since(c.idle[0].since) > idleMax; c.idle = c.idle[1:] {
			c.idle[0].Close()
		}
		p.mu.Unlock()
	}
}

const (
	echoService   = "echo"
	probeInterval = 5 * time.Second // also the timeout of a probe
	probeBytes    = 2 << 10         // more than an Ethernet frame holds
	probeFailures = 3               // in a row, which outlasts an election or a restart
)

// probe tests the request path until the peer is stopped. A working watch only proves that small records arrive in one
// direction.
func (l *Link) probe(p *peer) {
	for range await.Every(p.ctx, probeInterval) {
		ctx, cancel := context.WithTimeout(p.ctx, probeInterval)
		_, err := l.Call(ctx, p.Shard, echoService, make([]byte, probeBytes))
		cancel()
		answered := err == nil || errors.As(err, new(shard.Refusal)) // earlier releases lack the service
		if c, _ := p.current(); answered || c == nil {
			p.failedProbes.Store(0)
		} else {
			p.failedProbes.Add(1)
		}
	}
}

// Stalled implements Cluster.
func (l *Link) Stalled() map[shard.ID]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	stalled := map[shard.ID]string{}
	for id, p := range l.peers {
		if c, _ := p.current(); c != nil && p.failedProbes.Load() >= probeFailures {
			stalled[id] = c.addr
		}
	}
	return stalled
}

// redialDelay is how long ConnectAt caches a failure, since thousands of subscribers may be retrying.
const redialDelay = 100 * time.Millisecond

// remoteNode is the state shared by all streams to one node.
type remoteNode struct {
	ctx        context.Context // ends when the node falls silent
	cancel     context.CancelFunc
	handshakes chan struct{}         // a semaphore
	refusal    atomic.Pointer[error] // ConnectAt's cached error, or nil
	contacted  atomic.Bool           // the node is the contact of its shard
	leaderless atomic.Bool           // by its last report
	trunks     trunkSet
}

func newRemoteNode(ctx context.Context) *remoteNode {
	l := &remoteNode{handshakes: make(chan struct{}, handshakesMax)}
	l.ctx, l.cancel = context.WithCancel(ctx)
	return l
}

// nodeAt returns the remoteNode for an address, creating it if necessary.
func (p *peer) nodeAt(addr string) *remoteNode {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.nodes[addr]; l == nil || l.ctx.Err() != nil {
		p.nodes[addr] = newRemoteNode(p.ctx)
		go p.guard(addr, p.nodes[addr])
	}
	return p.nodes[addr]
}

// guard cancels a remoteNode once it has been silent for silenceMax. Subscribers and client caches only listen, so they
// could not otherwise detect a frozen follower.
func (p *peer) guard(addr string, l *remoteNode) {
	defer l.cancel()
	heard := time.Now()
	if w, err := p.openWatch(p.ctx, addr); err == nil {
		context.AfterFunc(l.ctx, w.Close)
		for err == nil {
			heard = time.Now()
			l.leaderless.Store(!w.last.Report.Up)
			_, err = w.receive()
		}
	}
	p.mu.Lock()
	if p.nodes[addr] == l {
		delete(p.nodes, addr)
	}
	p.mu.Unlock()
	await.Sleep(l.ctx, silenceMax-time.Since(heard)) // a stopped node's last replies may still be in flight
}
