package topology

import (
	"cmp"
	"slices"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/server/internal/syntax"
)

// group is a shard as clients see it.
type group struct {
	id     shard.ID
	nodes  Nodes
	view   nodeinfo.View // of another shard, only Leader and Term; Leader is 0 while the shard is down
	ranges []slots.Range
	own    bool
}

// layout caches the topology derived from one shard.View, for either TLS or plaintext clients. It is immutable.
type layout struct {
	view   *shard.View
	others []group // ordered by ID
	own    []slots.Range
}

// layoutOf returns the layout of a view, which is computed once.
func (t *Tracker) layoutOf(v *shard.View, tls bool) *layout {
	cached := &t.plainLayout
	if tls {
		cached = &t.tlsLayout
	}
	if l := cached.Load(); l != nil && l.view == v {
		return l
	}
	l := &layout{view: v}
	if !v.Suspended {
		l.own = slices.Collect(v.Owned.Ranges())
	}
	for i := range v.Reports {
		r := &v.Reports[i]
		if entry := v.Map.Shard(r.ID); r.ID == v.Self || entry == nil || entry.Joining {
			continue
		}
		g := group{
			id:     r.ID,
			nodes:  reportedNodes(r, tls),
			view:   nodeinfo.View{Term: r.Term},
			ranges: slices.Collect(v.Slots(r.ID).Ranges()),
		}
		if r.Up {
			g.view.Leader = r.Leader
		}
		l.others = append(l.others, g)
	}
	cached.Store(l)
	return l
}

// reportedNodes returns the voters of another shard. The master is the leader, or else the last known leader. If
// clients cannot reach that node, another one stands in for it, as in the node's own shard.
func reportedNodes(r *shard.Report, tls bool) (nodes Nodes) {
	for _, m := range r.Members {
		p := Node{
			Member: nodeinfo.Member{
				ID:         m.ID,
				RaftAddr:   m.PeerAddr,
				ClientAddr: m.ClientAddr,
				TLSAddr:    m.TLSAddr,
				Voter:      m.Voter,
			},
			Name: NodeName(r.Group, m.ID),
			Down: !m.Up,
		}
		p.Host, p.Port = syntax.SplitAddr(m.ClientAddr)
		if p.Host == "" || !m.Voter {
			continue
		}
		if tls {
			p.useTLS(m.TLSAddr)
		}
		nodes = append(nodes, p)
	}
	if len(nodes) == 0 {
		return nil
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	at := slices.IndexFunc(nodes, func(p Node) bool { return p.ID == r.Leader })
	if at < 0 {
		at = max(slices.IndexFunc(nodes, func(p Node) bool { return !p.Down }), 0)
	}
	return nodes.withMaster(at)
}

// MasterOf returns the address of the master of a shard, or "" if none is known. It does not block.
func (t *Tracker) MasterOf(v *shard.View, id shard.ID, tls bool) string {
	var nodes Nodes
	if id != v.Self {
		others := t.layoutOf(v, tls).others
		if i, found := slices.BinarySearchFunc(others, id,
			func(g group, id shard.ID) int { return cmp.Compare(g.id, id) }); found {
			nodes = others[i].nodes
		}
	} else if !v.Suspended {
		nodes = t.clusterOf(t.engine.Members(), t.engine.View(), tls).Nodes
	}
	if master := nodes.Master(); master != nil && master.Port != 0 {
		return master.Addr()
	}
	return ""
}

// groups returns all shards, ordered by ID. A cluster without sharding is one shard with all slots.
func (c *Cluster) groups() []group {
	own := group{nodes: c.Nodes, view: c.View, ranges: []slots.Range{slots.All}, own: true}
	if c.layout == nil {
		return []group{own}
	}
	own.id = c.layout.view.Self
	own.ranges = c.layout.own
	at, _ := slices.BinarySearchFunc(c.layout.others, own.id, func(g group, id shard.ID) int {
		return cmp.Compare(g.id, id)
	})
	return slices.Concat(c.layout.others[:at], []group{own}, c.layout.others[at:])
}

// epoch returns the configuration epoch of a shard's nodes. It rises with each election in that shard, and with each
// change of the map, so that the later of two claims to a slot has the higher epoch in most cases.
func (c *Cluster) epoch(g *group) uint64 {
	if c.layout == nil {
		return g.view.Term
	}
	return g.view.Term + c.layout.view.Map.Epoch
}

// slotCount returns the number of the shard's slots.
func (g *group) slotCount() (n int) {
	for _, r := range g.ranges {
		n += r.Len()
	}
	return n
}
