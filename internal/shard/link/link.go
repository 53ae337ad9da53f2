package link

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/mover"
	"redoubt/internal/system/await"
	"redoubt/raftnode/transport"
)

// Node is the subset of a node that a Link uses. No method is called before Link.Start.
type Node interface {
	mover.Node
	// Ownership and OwnershipChanged delegate to the current fsm.Machine.
	Ownership() *fsm.Ownership
	OwnershipChanged() <-chan struct{}
	// Changed returns a channel that is closed at the next change of the leader or of the members.
	Changed() <-chan struct{}
	// Describe returns the shard's report with Up, Leader, Term, Members and Version filled in.
	Describe() shard.Report
	// Measure returns the sizes of the shard's data, and the node's counters.
	Measure() Stats
	// AwaitVersion waits while the cluster version is about to be raised.
	AwaitVersion(ctx context.Context) error
}

// Stats are the measurements in a report.
type Stats struct {
	Keys, Bytes, MaxMemory int64
	Full                   bool
	Databases              map[int]fsm.DBStats
	Writes                 uint64 // since the node's start
	Evicted                int64  // bytes, likewise
}

// Network opens and accepts streams on peer ports: see transport.TCP.
type Network interface {
	Visit(ctx context.Context, addr string) (*transport.Guest, error)
	SetGuests(serve func(*transport.Guest))
	LimitSilence(g *transport.Guest, limit time.Duration)
	Endpoints() map[string]string
	HintEndpoints(map[string]string)
}

// Options are the settings of a node that can be a shard.
type Options struct {
	Sharding bool // make this cluster the home shard of a sharded cluster
	// ShardOf makes this cluster a shard of the cluster at these client addresses. Sharding then applies to that
	// cluster.
	ShardOf []string
	Spread  *slots.Placement // the rule with which Sharding turns sharding on, or nil
}

// Config holds a Link's settings and dependencies.
type Config struct {
	Options
	Node    Node
	Network Network
	NodeID  uint64
	Group   uint64 // the cluster ID of the node's Raft group
	Addr    string // the node's peer address
	// Apply asks the nodes at Options.ShardOf to pass an application to their Link.Admit, and returns the answer.
	Apply  func(ctx context.Context, a Application) ([]byte, error)
	Logger *zap.Logger
}

// Link implements Cluster.
type Link struct {
	cfg      Config
	opener   opener
	state    atomic.Pointer[state] // nil before Start
	unfit    atomic.Bool           // the cluster has keys or has been a shard, so it does not become one
	services sync.Map              // of Handler, by name
	proxied  atomic.Pointer[func(shard.ID, []byte, net.Conn) error]
	commands atomic.Pointer[func() uint64]
	orphan   atomic.Pointer[Orphan] // the last one that has called
	updates  broadcaster
	ctx      context.Context // ends when the node closes; set by Start

	mu        sync.Mutex // serializes updates to state, and protects the fields below
	reports   map[shard.ID]shard.Report
	downSince map[shard.ID]time.Time
	peers     map[shard.ID]*peer
	changed   chan struct{}
}

// state is a view, and the ownership that its record was decoded from.
type state struct {
	ownership *fsm.Ownership
	view      *shard.View // nil while sharding is off
}

var _ Cluster = (*Link)(nil)

// New returns a Link. Its view is nil until Start is called.
func New(cfg Config) *Link {
	l := &Link{
		cfg:       cfg,
		reports:   map[shard.ID]shard.Report{},
		downSince: map[shard.ID]time.Time{},
		peers:     map[shard.ID]*peer{},
		changed:   make(chan struct{}),
	}
	l.opener = opener{
		network:    cfg.Network,
		addr:       cfg.Addr,
		group:      cfg.Group,
		view:       l.View,
		identityOf: l.identityOf,
	}
	l.Handle(moverService, func(_ context.Context, _ shard.ID, request []byte) ([]byte, error) {
		return mover.Serve(cfg.Node, request)
	})
	l.Handle(echoService, func(_ context.Context, _ shard.ID, request []byte) ([]byte, error) { return request, nil })
	cfg.Network.SetGuests(l.serve)
	return l
}

// Start is called once the node has opened its data. ctx ends when the node closes.
func (l *Link) Start(ctx context.Context) {
	l.ctx = ctx
	l.state.Store(new(state))
}

// Run keeps the view current and runs the mover, until ctx ends. While sharding is off it only waits.
func (l *Link) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { l.bootstrap(ctx) })
	running.Go(func() { l.move(ctx) })
	var meter meter
	for {
		ownership := l.cfg.Node.OwnershipChanged()
		node := l.cfg.Node.Changed()
		var tick <-chan time.Time
		v := l.View()
		l.follow(v, &running)
		if v == nil {
			node = nil
			l.updates.announce(update{}) // ends the watches
		} else {
			tick = time.After(l.report(v, &meter))
		}
		select {
		case <-ownership:
		case <-node:
		case <-tick:
		case <-ctx.Done():
		}
		if !await.Sleep(ctx, time.Millisecond) { // do not spin: a failed state machine's channel stays closed
			return
		}
	}
}

// move runs the mover while the node leads a shard.
func (l *Link) move(ctx context.Context) {
	agent := mover.New(mover.Config{Node: l.cfg.Node, Peers: l.moverPeers(ctx), Logger: l.cfg.Logger})
	for ctx.Err() == nil {
		if changed := l.Changed(); l.View() == nil || !l.cfg.Node.Leading() {
			await.Receive(ctx, changed)
		} else {
			await.Sleep(ctx, agent.Step())
		}
	}
}

// View implements Cluster.
func (l *Link) View() *shard.View {
	s := l.state.Load()
	if s == nil {
		return nil
	}
	if s.ownership == l.cfg.Node.Ownership() {
		return s.view
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s, ownership := l.state.Load(), l.cfg.Node.Ownership()
	if s.ownership == ownership {
		return s.view
	}
	record, err := shard.Decode(ownership)
	if err != nil { // the next step in the log stops the node
		l.cfg.Logger.Error("the record of this shard is damaged", zap.Error(err))
	}
	if record == nil {
		clear(l.reports)
		if s.view != nil { // after SHARD REPAIR ALONE, the node does not apply again
			l.unfit.Store(true)
		}
	} else if _, known := l.reports[record.Self]; !known {
		l.reports[record.Self] = l.describe(record, shard.Report{})
	}
	return l.publish(ownership, record, true)
}

// publish stores a new view. The caller holds mu.
func (l *Link) publish(ownership *fsm.Ownership, record *shard.Record, notify bool) *shard.View {
	s := &state{ownership: ownership}
	if record != nil {
		s.view = &shard.View{Record: record, Reports: make([]shard.Report, len(record.Map.Shards))}
		for i, entry := range record.Map.Shards {
			r, known := l.reports[entry.ID]
			if entry.ID == record.Self {
				r.Epoch = record.Map.Epoch
				r.Suspended = record.Suspended
				r.In = record.In
			} else if !known || r.Group != entry.Group {
				r = shard.Report{ID: entry.ID, Group: entry.Group}
			}
			s.view.Reports[i] = r
		}
	}
	l.state.Store(s)
	if notify {
		close(l.changed)
		l.changed = make(chan struct{})
	}
	return s.view
}

// note changes the report of a shard.
func (l *Link) note(id shard.ID, change func(r *shard.Report)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.state.Load()
	if s.view == nil {
		return
	}
	old := l.reports[id]
	r := old
	change(&r)
	if r.Leader == 0 && r.Group == old.Group {
		r.Leader = old.Leader
	}
	if r.Up {
		delete(l.downSince, id)
	} else if l.downSince[id].IsZero() {
		l.downSince[id] = time.Now()
	}
	l.reports[id] = r
	if id == s.view.Self || isUrgent(&r, &old) { // publishing on every report would be quadratic in the shard count
		l.publish(s.ownership, s.view.Record, !sameTopology(&r, &old))
	}
}

// isUrgent reports whether a report contains changes that nodes act on. Statistics and copy progress can wait for the
// next reportInterval.
func isUrgent(r, old *shard.Report) bool {
	return !sameTopology(r, old) || r.ID != old.ID || r.Epoch != old.Epoch || r.Version != old.Version ||
		r.In.Move != old.In.Move ||
		r.In.Phase != old.In.Phase
}

// sameTopology reports whether two reports of a shard send clients to the same nodes.
func sameTopology(a, b *shard.Report) bool {
	return a.Up == b.Up && a.Leader == b.Leader && a.Term == b.Term && a.Suspended == b.Suspended &&
		slices.Equal(a.Members, b.Members)
}

// Changed implements Cluster.
func (l *Link) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// IsDownFor implements Cluster.
func (l *Link) IsDownFor(id shard.ID, d time.Duration) bool {
	if r := l.View().Report(id); r == nil || r.Up { // lock-free fast path
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	since, down := l.downSince[id]
	return down && time.Since(since) >= d
}

// Group implements Cluster.
func (l *Link) Group() uint64 { return l.cfg.Group }

// follow starts and stops peers, so that there is one for each shard of a view.
func (l *Link) follow(v *shard.View, running *sync.WaitGroup) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, p := range l.peers {
		switch {
		case v != nil && p.identity == l.identityOf(v, id):
			continue
		case v != nil && v.Map.Cluster == p.Cluster && v.Map.Shard(id) == nil:
			p.retire()
		default:
			p.cancel()
		}
		delete(l.peers, id)
		delete(l.reports, id)
		delete(l.downSince, id)
	}
	if v == nil {
		return
	}
	for _, entry := range v.Map.Shards {
		if p := l.peerLocked(v, entry.ID); entry.ID != v.Self && !p.watched {
			p.watched = true
			running.Go(p.watch)
			running.Go(func() { l.probe(p) })
		}
	}
}

// identityOf returns a shard's expected identity, or the zero value if the shard is not in the view.
func (l *Link) identityOf(v *shard.View, id shard.ID) identity {
	if id == v.Self {
		return identity{v.Map.Cluster, id, l.cfg.Group}
	}
	if entry := v.Map.Shard(id); entry != nil {
		return identity{v.Map.Cluster, id, entry.Group}
	}
	return identity{}
}

// peerOf returns the peer for a shard of a view.
func (l *Link) peerOf(v *shard.View, id shard.ID) *peer {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.peerLocked(v, id)
}

func (l *Link) peerLocked(v *shard.View, id shard.ID) *peer {
	if l.peers[id] == nil {
		l.peers[id] = newPeer(l, l.identityOf(v, id))
	}
	return l.peers[id]
}
