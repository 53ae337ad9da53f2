// Package topology presents the Raft group to clients as a Redis Cluster shard, or as a master and replicas monitored
// by Sentinels. The leader appears as the master. A Tracker monitors leadership and member health. A Cluster is a
// snapshot of that state, from which CLUSTER and SENTINEL replies are built.
package topology

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/syntax"
)

// Engine is the part of server.Engine that a Tracker needs.
type Engine interface {
	relay.Engine
	View() nodeinfo.View
	Members() []nodeinfo.Member
	Progress(ctx context.Context) ([]nodeinfo.Member, error)
}

// Config describes the node that a Tracker runs on.
type Config struct {
	ClusterID, NodeID       uint64
	Advertise, AdvertiseTLS string                   // the addresses of this node for clients
	MasterName              string                   // the name of the leader in SENTINEL commands
	Started                 time.Time                // when the server started
	Publish                 func(event, text string) // publishes an event of Redis Sentinel; it must not block
	Shards                  func() *shard.View       // see link.Cluster.View; may be nil

	// Switch publishes +switch-master to the libraries that follow the leader, or else to all other subscribers.
	Switch func(text string, ofLeader bool)

	// The rest is for claims.
	Broadcast    func(message []byte)
	Draining     func() bool     // reports whether the server has stopped accepting connections
	KeepsClients func() bool     // reports whether the node has clients that it can serve as their master
	Unreached    func() []uint64 // returns the members to which this node fails to connect
}

// New returns a Tracker that knows no leader yet.
func New(cfg Config, engine Engine) *Tracker {
	return &Tracker{cfg: cfg, engine: engine, unanswered: map[uint64]bool{}, claims: map[uint64]claim{}}
}

// Run keeps the tracker up to date until the context is done.
func (t *Tracker) Run(ctx context.Context) {
	go t.watchLeader(ctx)
	go t.runClaims(ctx)
	t.checkMembers(ctx)
	for range await.Every(ctx, progressInterval) {
		t.checkMembers(ctx)
	}
}

// watchLeader calls checkLeader until the context is done. The only node of a cluster has no failover to report, and
// frequent checks would be its largest cost while idle.
func (t *Tracker) watchLeader(ctx context.Context) {
	for interval := leaderInterval; await.Sleep(ctx, interval); {
		t.checkLeader()
		interval = leaderInterval
		if t.LastLeader() != 0 && len(t.engine.Members()) == 1 {
			interval = progressInterval
		}
	}
}

// LastLeader returns the ID of the last known leader, or 0 if there was none yet.
func (t *Tracker) LastLeader() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.leader.ID
}

const (
	// leaderInterval is how often the node checks who leads.
	leaderInterval = 20 * time.Millisecond
	// progressInterval is how often the leader is asked which members it hears from.
	progressInterval = 250 * time.Millisecond
	// downAfter is how long the leader has to hear nothing from a member before clients are told that it is
	// down.
	downAfter = 2 * time.Second
	// electionGrace is how long after the loss of a leader clients wait for the next one: see Tracker.Settled.
	electionGrace = time.Second
)

// Tracker monitors leadership and member health, and publishes changes as Sentinel events. It remembers facts that may
// be temporarily unavailable, such as the last leader. It is safe for concurrent use.
type Tracker struct {
	cfg    Config
	engine Engine

	plainLayout, tlsLayout atomic.Pointer[layout] // see layoutOf

	mu         sync.Mutex
	leader     Node      // the last known leader; its ID is 0 if there was none yet
	lostAt     time.Time // when subscribers were told that there is no leader; zero if there is one
	seen       map[uint64]*health
	progress   []nodeinfo.Member // the leader's last answer about the members
	progressAt time.Duration     // since Config.Started

	claims        map[uint64]claim // by node
	masters       Nodes            // the last result of claimants
	mastersUnsure bool             // and of mayLackClaims
	firstLeaderAt time.Time

	inquiry    *inquiry        // the inquiry in progress, or nil
	unanswered map[uint64]bool // members that were asked and did not answer yet
}

// health is what the leader last reported about a member.
type health struct {
	heard time.Duration // since Config.Started
	match uint64
	down  bool
}

// checkLeader notes who leads, and publishes changes.
func (t *Tracker) checkLeader() {
	view := t.engine.View()
	t.mu.Lock()
	defer t.mu.Unlock()
	if view.Leader == 0 {
		if t.leader.ID != 0 && t.lostAt.IsZero() {
			t.lostAt = time.Now()
			t.publishMaster("+sdown", &t.leader)
			t.publishMaster("+odown", &t.leader)
		}
		return
	}
	members := t.engine.Members()
	nodes := t.nodes(members, view)
	if nodes.Master() == nil || !findsLeader(members, view) { // the leader's address is not known yet
		return
	}
	before, masters := t.leader, t.masters
	if before.ID == 0 {
		t.firstLeaderAt = time.Now()
	}
	t.leader = *nodes.Master()
	t.masters = t.claimants(nodes)
	t.mastersUnsure = t.mayLackClaims(nodes)
	if before.ID != 0 && before.Addr() != t.leader.Addr() {
		t.publishSwitch(&before, &t.leader, true)
		t.publishReplica("+slave", &before)
	} else if !t.lostAt.IsZero() {
		t.publishMaster("-odown", &before)
		t.publishMaster("-sdown", &before)
	}
	t.lostAt = time.Time{}
	for i := range masters {
		if !t.masters.has(&masters[i]) {
			t.publishSwitch(&masters[i], &t.masters[0], false)
		}
	}
}

// checkMembers notes which members the leader hears from, and publishes changes.
func (t *Tracker) checkMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, downAfter/2)
	defer cancel()
	members, err := t.engine.Progress(ctx)
	if err != nil {
		return // there is no leader to ask
	}
	now := time.Since(t.cfg.Started)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.progress = members
	t.progressAt = now
	first := t.seen == nil
	present := map[uint64]*health{}
	for _, m := range members {
		at := t.seen[m.ID]
		known := at != nil
		if !known {
			at = &health{heard: now}
		}
		present[m.ID] = at
		at.match = m.Match
		if m.Active || m.Leader {
			at.heard = now
		}
		was := at.down
		at.down = now-at.heard > downAfter
		p, ok := t.nodeOf(m)
		if !ok || m.Leader || t.leader.ID == 0 {
			continue
		}
		switch {
		case !known && !first:
			t.publishReplica("+slave", &p)
			t.publishNode("+sentinel", "sentinel "+p.Name, &p)
		case at.down != was && at.down:
			t.publishReplica("+sdown", &p)
		case at.down != was:
			t.publishReplica("-sdown", &p)
		}
	}
	t.seen = present
}

// nodeOf returns a member as clients see it. ok is false if the member has no known address for clients.
func (t *Tracker) nodeOf(m nodeinfo.Member) (p Node, ok bool) {
	p = Node{Member: m, Name: NodeName(t.cfg.ClusterID, m.ID)}
	addr := m.ClientAddr
	if m.Self {
		addr = cmp.Or(addr, t.cfg.Advertise)
	}
	p.Host, p.Port = syntax.SplitAddr(addr)
	return p, p.Host != ""
}

// Cluster returns the current topology. With tls, it has the addresses for TLS clients, as far as they are known.
func (t *Tracker) Cluster(tls bool) *Cluster {
	members, view := t.current()
	c := t.clusterOf(members, view, tls)
	if t.cfg.Shards != nil {
		if v := t.cfg.Shards(); v != nil {
			c.layout = t.layoutOf(v, tls)
		}
	}
	return c
}

// Settled is like Cluster, but waits for an election that has just begun. Clients fail their commands when they see a
// master that is down, and every leadership transfer has such a moment.
func (t *Tracker) Settled(ctx context.Context, tls bool) *Cluster {
	for t.isElecting() && await.Sleep(ctx, settleInterval) {
	}
	return t.Cluster(tls)
}

func (t *Tracker) isElecting() bool {
	leaderless := t.engine.View().Leader == 0
	t.mu.Lock()
	defer t.mu.Unlock()
	return leaderless && t.leader.ID != 0 && (t.lostAt.IsZero() || time.Since(t.lostAt) < electionGrace)
}

// clusterOf returns the topology of the node's own shard.
func (t *Tracker) clusterOf(members []nodeinfo.Member, view nodeinfo.View, tls bool) *Cluster {
	t.mu.Lock()
	nodes := t.nodes(members, view)
	t.mu.Unlock()
	if m := nodes.Master(); view.Leader == 0 && m != nil {
		// A Redis replica also keeps naming the master that it has lost.
		view.LeaderAddr = m.Addr()
		view.LeaderTLSAddr = m.TLSAddr
	}
	if tls {
		view.LeaderAddr = view.LeaderTLSAddr
		for i := range nodes {
			addr := nodes[i].TLSAddr
			if nodes[i].Self {
				addr = t.cfg.AdvertiseTLS
			}
			nodes[i].useTLS(addr)
		}
	}
	return &Cluster{Nodes: nodes, View: view, cfg: &t.cfg, tls: tls}
}

// nodes returns the members as clients see them. The master is the leader, or else the last known leader. If
// clients cannot reach the leader, another node stands in for it, since every node accepts every command. Learners
// are left out, unless this node is the learner. t.mu is held.
func (t *Tracker) nodes(members []nodeinfo.Member, view nodeinfo.View) (nodes Nodes) {
	now := time.Since(t.cfg.Started)
	for _, m := range members {
		p, ok := t.nodeOf(m)
		if !ok || !m.Voter && !m.Self {
			continue
		}
		if at := t.seen[m.ID]; at != nil {
			p.Match = at.match
			p.Down = at.down && !m.Self
			p.Heard = now - at.heard
		}
		nodes = append(nodes, p)
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	at := slices.IndexFunc(nodes, func(p Node) bool { return p.ID == view.Leader })
	if at < 0 {
		at = slices.IndexFunc(nodes, func(p Node) bool { return p.ID == t.leader.ID && (view.Leader == 0 || !p.Down) })
	}
	if at < 0 && findsLeader(members, view) {
		at = slices.IndexFunc(nodes, func(p Node) bool { return p.Voter && !p.Down })
	}
	if at >= 0 {
		nodes = nodes.withMaster(at)
	}
	return nodes
}

// Report returns the members with the leader's last report about them, and the age of that report, which is
// negative if there was none yet.
func (t *Tracker) Report(members []nodeinfo.Member) (all []Node, age time.Duration) {
	now := time.Since(t.cfg.Started)
	t.mu.Lock()
	defer t.mu.Unlock()
	age = -1
	if t.progress != nil {
		age = now - t.progressAt
	}
	for _, m := range members {
		r := Node{Member: m}
		if i := slices.IndexFunc(t.progress, func(p nodeinfo.Member) bool { return p.ID == m.ID }); i >= 0 {
			p := t.progress[i]
			r.Match = p.Match
			r.Lag = p.Lag
			r.Active = p.Active
			r.Corrupt = m.Corrupt || p.Corrupt
			r.Version = p.Version
			r.Space = p.Space
			r.Leader = p.Leader
		}
		if at := t.seen[m.ID]; at != nil {
			r.Heard = now - at.heard
			r.Down = at.down
		}
		all = append(all, r)
	}
	return all, age
}

// The following methods publish the events of Redis Sentinel. t.mu is held, so that the events are published in
// the order in which they happen.

func (t *Tracker) publishSwitch(from, to *Node, ofLeader bool) {
	t.cfg.Switch(fmt.Sprintf("%s %s %d %s %d", t.cfg.MasterName, from.Host, from.Port, to.Host, to.Port), ofLeader)
}

func (t *Tracker) publishMaster(event string, p *Node) {
	t.cfg.Publish(event, fmt.Sprintf("master %s %s %d", t.cfg.MasterName, p.Host, p.Port))
}

func (t *Tracker) publishReplica(event string, p *Node) { t.publishNode(event, "slave "+p.Addr(), p) }

func (t *Tracker) publishNode(event, subject string, p *Node) {
	master := &t.leader
	t.cfg.Publish(event, fmt.Sprintf("%s %s %d @ %s %s %d", subject, p.Host, p.Port, t.cfg.MasterName,
		master.Host, master.Port))
}
