package topology

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/syntax"
)

// ClusterInfo implements CLUSTER INFO. The state is that of the node's own shard.
func (c *Cluster) ClusterInfo(_ [][]byte) resp.Reply {
	state := "ok"
	if c.View.Leader == 0 || c.layout != nil && c.layout.view.Suspended {
		state = "fail"
	}
	var assigned, ok, nodes, size int
	var current, own uint64
	for _, g := range c.groups() {
		count := g.slotCount()
		assigned += count
		nodes += len(g.nodes)
		size += min(count, 1)
		current = max(current, c.epoch(&g))
		if g.view.Leader != 0 {
			ok += count
		}
		if g.own {
			own = c.epoch(&g)
		}
	}
	var text []byte
	for _, line := range []struct {
		name  string
		value any
	}{
		{"cluster_state", state}, {"cluster_slots_assigned", assigned}, {"cluster_slots_ok", ok},
		{"cluster_slots_pfail", 0}, {"cluster_slots_fail", assigned - ok},
		{"cluster_known_nodes", nodes}, {"cluster_size", size},
		{"cluster_current_epoch", current}, {"cluster_my_epoch", own},
		{"cluster_stats_messages_sent", 0}, {"cluster_stats_messages_received", 0},
		{"total_cluster_links_buffer_limit_exceeded", 0},
	} {
		text = fmt.Appendf(text, "%s:%v\r\n", line.name, line.value)
	}
	return resp.NewVerbatim("txt", string(text))
}

// ClusterSlots implements CLUSTER SLOTS. It returns one row per slot range, in slot order, omitting followers that are
// down.
func (c *Cluster) ClusterSlots(_ [][]byte) resp.Reply {
	var rows []resp.Reply
	for _, g := range c.groups() {
		if g.nodes.Master() == nil {
			continue
		}
		var nodes []resp.Reply
		for _, p := range g.nodes {
			if p.Master || !p.Down {
				nodes = append(nodes, resp.ArrayOf(resp.NewBulkString(p.Host), resp.NewInt(int64(p.Port)),
					resp.NewBulkString(p.Name), resp.NewMap(nil)))
			}
		}
		for _, r := range g.ranges {
			rows = append(rows,
				resp.NewArray(append([]resp.Reply{resp.NewInt(int64(r.First)), resp.NewInt(int64(r.Last))}, nodes...)))
		}
	}
	slices.SortFunc(rows, func(a, b resp.Reply) int { return cmp.Compare(a.Elems[0].Int, b.Elems[0].Int) })
	return resp.NewArray(rows)
}

// ClusterShards implements CLUSTER SHARDS.
func (c *Cluster) ClusterShards(_ [][]byte) resp.Reply {
	return resp.ArrayFrom(c.groups(), c.describeShard)
}

// describeShard returns an element of CLUSTER SHARDS. The replication offsets in other shards are not known.
func (c *Cluster) describeShard(g group) resp.Reply {
	bounds, list := []resp.Reply{}, []resp.Reply{}
	for _, r := range g.ranges {
		bounds = append(bounds, resp.NewInt(int64(r.First)), resp.NewInt(int64(r.Last)))
	}
	for _, p := range g.nodes {
		role, health := "replica", "online"
		if p.Master {
			role = "master"
		}
		switch {
		case p.hasFailed(g.view):
			health = "fail"
		case g.own && !p.Master && p.Match == 0:
			health = "loading"
		}
		fields := []resp.Reply{resp.NewBulkString("id"), resp.NewBulkString(p.Name)}
		plain, secure := c.portsOf(&p)
		if plain != 0 {
			fields = append(fields, resp.NewBulkString("port"), resp.NewInt(int64(plain)))
		}
		if secure != 0 {
			fields = append(fields, resp.NewBulkString("tls-port"), resp.NewInt(int64(secure)))
		}
		list = append(list, resp.NewMap(append(fields,
			resp.NewBulkString("ip"), resp.NewBulkString(p.Host),
			resp.NewBulkString("endpoint"), resp.NewBulkString(p.Host),
			resp.NewBulkString("role"), resp.NewBulkString(role),
			resp.NewBulkString("replication-offset"), resp.NewInt(int64(p.Match)),
			resp.NewBulkString("health"), resp.NewBulkString(health))))
	}
	return resp.NewMap([]resp.Reply{
		resp.NewBulkString("slots"), resp.NewArray(bounds), resp.NewBulkString("nodes"), resp.NewArray(list),
	})
}

// nodeLine returns the line of CLUSTER NODES for a node of a shard.
func (c *Cluster) nodeLine(g *group, p *Node) []byte {
	flags := "master"
	of := "-"
	link := "connected"
	if !p.Master {
		flags = "slave"
		if master := g.nodes.Master(); master != nil {
			of = master.Name
		}
	}
	if p.Self {
		flags = "myself," + flags
	}
	if p.hasFailed(g.view) {
		flags += ",fail"
		link = "disconnected"
	}
	_, peerPort := syntax.SplitAddr(p.RaftAddr)
	line := fmt.Appendf(nil, "%s %s@%d %s %s 0 0 %d %s", p.Name, p.Addr(), peerPort, flags, of, c.epoch(g), link)
	if p.Master {
		for _, r := range g.ranges {
			line = append(append(line, ' '), r.String()...)
		}
	}
	return line
}

// ClusterNodes implements CLUSTER NODES.
func (c *Cluster) ClusterNodes(_ [][]byte) resp.Reply {
	var text []byte
	for _, g := range c.groups() {
		for i := range g.nodes {
			text = append(append(text, c.nodeLine(&g, &g.nodes[i])...), '\n')
		}
	}
	return resp.NewVerbatim("txt", string(text))
}

// named looks up a node and its shard by node name, or returns an error reply.
func (c *Cluster) named(id []byte) (*group, *Node, resp.Reply) {
	name := string(bytes.ToLower(id))
	for _, g := range c.groups() {
		if i := slices.IndexFunc(g.nodes, func(p Node) bool { return p.Name == name }); i >= 0 {
			return &g, &g.nodes[i], resp.Reply{}
		}
	}
	return nil, nil, syntax.Errorf("Unknown node %s", id)
}

// ClusterReplicas implements CLUSTER REPLICAS.
func (c *Cluster) ClusterReplicas(args [][]byte) resp.Reply {
	g, p, refusal := c.named(args[2])
	switch {
	case p == nil:
		return refusal
	case !p.Master:
		return syntax.Errorf("The specified node is not a master")
	}
	return resp.ArrayFrom(g.nodes.Replicas(), func(r Node) resp.Reply { return resp.NewBulk(c.nodeLine(g, &r)) })
}

// ClusterFailureReports implements CLUSTER COUNT-FAILURE-REPORTS.
func (c *Cluster) ClusterFailureReports(args [][]byte) resp.Reply {
	if _, p, refusal := c.named(args[2]); p == nil {
		return refusal
	}
	return resp.NewInt(0)
}

// ClusterLinks implements CLUSTER LINKS. A node has links to the members of its shard, and to one node of each other
// shard.
func (c *Cluster) ClusterLinks(_ [][]byte) resp.Reply {
	var linked Nodes
	for _, g := range c.groups() {
		if g.own {
			linked = append(linked, g.nodes...)
		} else if master := g.nodes.Master(); master != nil && g.view.Leader != 0 {
			linked = append(linked, *master)
		}
	}
	links := []resp.Reply{}
	for _, p := range linked {
		if p.Self || p.Down {
			continue
		}
		links = append(links, resp.NewMap([]resp.Reply{
			resp.NewBulkString("direction"), resp.NewBulkString("to"),
			resp.NewBulkString("node"), resp.NewBulkString(p.Name),
			resp.NewBulkString("create-time"), resp.NewInt(c.cfg.Started.UnixMilli()),
			resp.NewBulkString("events"), resp.NewBulkString("rw"),
			resp.NewBulkString("send-buffer-allocated"), resp.NewInt(0),
			resp.NewBulkString("send-buffer-used"), resp.NewInt(0),
		}))
	}
	return resp.NewArray(links)
}

// portsOf returns a node's plaintext and TLS client ports. A missing port is 0.
func (c *Cluster) portsOf(p *Node) (plain, secure int) {
	addr, tlsAddr := p.ClientAddr, p.TLSAddr
	if p.Self {
		addr = cmp.Or(addr, c.cfg.Advertise)
		tlsAddr = c.cfg.AdvertiseTLS
	}
	_, plain = syntax.SplitAddr(addr)
	_, secure = syntax.SplitAddr(tlsAddr)
	if addr == tlsAddr {
		return 0, secure
	}
	return plain, secure
}
