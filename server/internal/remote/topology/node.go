package topology

import (
	"context"
	"crypto/sha1"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/system/network"
	"redoubt/server/internal/syntax"
)

// Node is a member as clients see it.
type Node struct {
	nodeinfo.Member
	Name   string // 40 hexadecimal digits, like the node IDs and run IDs of Redis
	Host   string
	Port   int
	Master bool
	Down   bool
	Heard  time.Duration // how long ago the leader heard from it
}

// Addr returns host:port.
func (p *Node) Addr() string { return fmt.Sprintf("%s:%d", p.Host, p.Port) }

// useTLS gives the node its address for clients with TLS, which may be empty.
func (p *Node) useTLS(addr string) {
	if host, port := syntax.SplitAddr(addr); host != "" {
		p.Host = host
		p.Port = port
	} else {
		p.Port = 0 // as in Redis for nodes without TLS
	}
}

// hasFailed reports whether the node is down, or was the last leader of a cluster that now has none.
func (p *Node) hasFailed(view nodeinfo.View) bool {
	return p.Down || p.Master && view.Leader == 0 && !p.Self
}

// NodeName derives the name of a node from its ids, which never change. Node 0 stands for the shard.
func NodeName(cluster, node uint64) string {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], cluster)
	binary.BigEndian.PutUint64(b[8:], node)
	sum := sha1.Sum(b[:])
	return hex.EncodeToString(sum[:])
}

// resolveTimeout bounds the lookup of a host name.
const resolveTimeout = time.Second

// IsAt reports whether clients reach the node at an address. It resolves names, because Sentinels refer to nodes by
// IP address.
func (p *Node) IsAt(ctx context.Context, names network.Network, host string, port int64) bool {
	if int64(p.Port) != port || strings.EqualFold(p.Host, host) {
		return int64(p.Port) == port
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	own, _ := names.LookupHost(ctx, p.Host) // a name that is not found has no addresses
	asked, _ := names.LookupHost(ctx, host)
	return slices.ContainsFunc(asked, func(ip string) bool { return slices.Contains(own, ip) })
}

// Nodes lists the nodes: first the master, if one is known, and then the others by ID.
type Nodes []Node

// withMaster makes one of the nodes the master, and moves it to the front.
func (n Nodes) withMaster(at int) Nodes {
	master := n[at]
	master.Master = true
	return slices.Insert(slices.Delete(n, at, at+1), 0, master)
}

// has reports whether one of the nodes has the address of p.
func (n Nodes) has(p *Node) bool {
	return slices.ContainsFunc(n, func(other Node) bool { return other.Host == p.Host && other.Port == p.Port })
}

// Master returns the master, or nil if none is known.
func (n Nodes) Master() *Node {
	if len(n) > 0 && n[0].Master {
		return &n[0]
	}
	return nil
}

// Replicas returns all nodes except the master.
func (n Nodes) Replicas() Nodes {
	if n.Master() != nil {
		return n[1:]
	}
	return n
}

// Others returns all nodes except this one.
func (n Nodes) Others() Nodes {
	return slices.DeleteFunc(slices.Clone(n), func(p Node) bool { return p.Self })
}

// Cluster is a snapshot of the topology as one client sees it. Each method that takes args implements the command that
// it is named after.
type Cluster struct {
	Nodes Nodes // of the node's own shard
	View  nodeinfo.View

	cfg    *Config
	tls    bool
	layout *layout // nil without sharding
}

// LeaderAddr returns the leader's address for clients. The host is "?" if there is a leader that clients cannot
// reach.
func LeaderAddr(view nodeinfo.View) (host string, port int) {
	host, port = syntax.SplitAddr(view.LeaderAddr)
	if host == "" && view.Leader != 0 {
		host = "?"
	}
	return host, port
}
