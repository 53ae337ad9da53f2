package topology

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/nodeinfo"
	"redoubt/internal/resp"
	"redoubt/server/internal/syntax"
)

// ClusterInfo implements CLUSTER INFO.
func (c *Cluster) ClusterInfo(_ [][]byte) resp.Reply {
	state, ok := "ok", fsm.Slots
	if c.View.Leader == 0 {
		state, ok = "fail", 0
	}
	var text []byte
	for _, line := range []struct {
		name  string
		value any
	}{
		{"cluster_state", state}, {"cluster_slots_assigned", fsm.Slots}, {"cluster_slots_ok", ok},
		{"cluster_slots_pfail", 0}, {"cluster_slots_fail", fsm.Slots - ok},
		{"cluster_known_nodes", len(c.Nodes)}, {"cluster_size", 1},
		{"cluster_current_epoch", c.View.Term}, {"cluster_my_epoch", c.View.Term},
		{"cluster_stats_messages_sent", 0}, {"cluster_stats_messages_received", 0},
		{"total_cluster_links_buffer_limit_exceeded", 0},
	} {
		text = fmt.Appendf(text, "%s:%v\r\n", line.name, line.value)
	}
	return resp.NewVerbatim("txt", string(text))
}

// ClusterSlots implements CLUSTER SLOTS. There is one row, since all slots belong to the same nodes. Followers
// that are down are left out.
func (c *Cluster) ClusterSlots(_ [][]byte) resp.Reply {
	if c.Nodes.Master() == nil {
		return resp.NewArray(nil)
	}
	row := []resp.Reply{resp.NewInt(0), resp.NewInt(fsm.Slots - 1)}
	for _, p := range c.Nodes {
		if p.Master || !p.Down {
			row = append(row, resp.ArrayOf(resp.NewBulkString(p.Host), resp.NewInt(int64(p.Port)),
				resp.NewBulkString(p.Name), resp.NewMap(nil)))
		}
	}
	return resp.ArrayOf(resp.NewArray(row))
}

// ClusterShards implements CLUSTER SHARDS.
func (c *Cluster) ClusterShards(_ [][]byte) resp.Reply {
	list := []resp.Reply{}
	for _, p := range c.Nodes {
		role, health := "replica", "online"
		if p.Master {
			role = "master"
		}
		switch {
		case p.hasFailed(c.View):
			health = "fail"
		case !p.Master && p.Match == 0:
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
	return resp.ArrayOf(resp.NewMap([]resp.Reply{
		resp.NewBulkString("slots"), resp.ArrayOf(resp.NewInt(0), resp.NewInt(fsm.Slots-1)),
		resp.NewBulkString("nodes"), resp.NewArray(list)}))
}

// nodeLine returns the line of CLUSTER NODES for a node. master is nil if none is known. The epoch is the term of Raft.
func nodeLine(p *Node, master *Node, view nodeinfo.View) string {
	flags, of, slots, link := "master", "-", "", "connected"
	if p.Master {
		slots = " 0-" + strconv.Itoa(fsm.Slots-1)
	} else if flags = "slave"; master != nil {
		of = master.Name
	}
	if p.Self {
		flags = "myself," + flags
	}
	if p.hasFailed(view) {
		flags, link = flags+",fail", "disconnected"
	}
	_, peerPort := syntax.SplitAddr(p.RaftAddr)
	return fmt.Sprintf("%s %s@%d %s %s 0 0 %d %s%s", p.Name, p.Addr(), peerPort, flags, of, view.Term, link, slots)
}

// ClusterNodes implements CLUSTER NODES.
func (c *Cluster) ClusterNodes(_ [][]byte) resp.Reply {
	var text bytes.Buffer
	for i := range c.Nodes {
		text.WriteString(nodeLine(&c.Nodes[i], c.Nodes.Master(), c.View) + "\n")
	}
	return resp.NewVerbatim("txt", text.String())
}

// named returns the node with a name, or else the error for the client.
func named(nodes Nodes, id []byte) (*Node, resp.Reply) {
	for i := range nodes {
		if nodes[i].Name == string(bytes.ToLower(id)) {
			return &nodes[i], resp.Reply{}
		}
	}
	return nil, syntax.Errorf("Unknown node %s", id)
}

// ClusterReplicas implements CLUSTER REPLICAS.
func (c *Cluster) ClusterReplicas(args [][]byte) resp.Reply {
	p, refusal := named(c.Nodes, args[2])
	switch {
	case p == nil:
		return refusal
	case !p.Master:
		return syntax.Errorf("The specified node is not a master")
	}
	return resp.ArrayFrom(c.Nodes.Replicas(), func(r Node) resp.Reply { return resp.NewBulkString(nodeLine(&r, p, c.View)) })
}

// ClusterFailureReports implements CLUSTER COUNT-FAILURE-REPORTS.
func (c *Cluster) ClusterFailureReports(args [][]byte) resp.Reply {
	if p, refusal := named(c.Nodes, args[2]); p == nil {
		return refusal
	}
	return resp.NewInt(0)
}

// ClusterLinks implements CLUSTER LINKS.
func (c *Cluster) ClusterLinks(_ [][]byte) resp.Reply {
	links := []resp.Reply{}
	for _, p := range c.Nodes {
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

// portsOf returns the ports of a node for clients without and with TLS, or 0 for one that it lacks.
func (c *Cluster) portsOf(p *Node) (plain, secure int) {
	addr, tlsAddr := p.ClientAddr, p.TLSAddr
	if p.Self {
		addr, tlsAddr = cmp.Or(addr, c.cfg.Advertise), c.cfg.AdvertiseTLS
	}
	_, plain = syntax.SplitAddr(addr)
	if _, secure = syntax.SplitAddr(tlsAddr); addr == tlsAddr {
		return 0, secure
	}
	return plain, secure
}
