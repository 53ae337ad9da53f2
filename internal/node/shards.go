package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/raftnode/transport"
)

// newLink returns the connection to other shards, or nil if the node can never be a shard.
func (n *Node) newLink() *link.Link {
	tcp, ok := n.peers.(*transport.TCP)
	if !ok || n.cfg.Shards == nil {
		return nil
	}
	return link.New(link.Config{
		Options: *n.cfg.Shards,
		Node:    n.shard,
		Network: copyFence{tcp, inquiry.NewAsker(tcp), n.dir, n.cfg.Installation, n.isUnrepairedCopy},
		NodeID:  n.id.NodeID,
		Group:   n.id.ClusterID,
		Addr:    n.cfg.RaftAdvertise,
		Apply:   n.applyAsShard,
		Logger:  n.cfg.Logger.Named("shard"),
	})
}

// Shards returns the interface to the other shards.
func (n *Node) Shards() link.Cluster {
	if n.link == nil {
		return link.Off{}
	}
	return n.link
}

// anyCluster replaces the cluster ID in an application with link.Application.Enables. It is followed by the placement
// rule as JSON, if there is one.
const anyCluster = "any"

// applyAsShard sends an application in the form of a RAFT JOIN, so that it is authenticated with the cluster secret.
func (n *Node) applyAsShard(ctx context.Context, a link.Application) ([]byte, error) {
	cluster := hex(a.Cluster)
	if a.Enables {
		cluster = anyCluster
	}
	if a.Spread != nil {
		rule, _ := json.Marshal(a.Spread) // cannot fail: it has only plain fields
		cluster += string(rule)
	}
	return n.cfg.sendHome(ctx, []string{
		strings.Join(a.Peers, ","), cluster, hex(a.Group),
		fmt.Sprint(a.Version, join.ShardSuffix), "",
	})
}

// mapRequest replaces the cluster ID in a request that only reads the map.
const mapRequest = "map"

// askHome implements lineage.Watch.AskHome.
func (c *Config) askHome(ctx context.Context) (m shard.Map, _ error) {
	encoded, err := c.sendHome(ctx, []string{c.RaftAdvertise, mapRequest, hex(0), "0" + join.ShardSuffix, ""})
	if err != nil {
		return m, err
	}
	err = json.Unmarshal(encoded, &m)
	return m, err
}

// sendHome sends a RAFT JOIN to the cluster named by --shard-of.
func (c *Config) sendHome(ctx context.Context, request []string) ([]byte, error) {
	client := join.Client{
		Network:  c.env().Network,
		TLS:      c.JoinTLS,
		User:     c.JoinUser,
		Password: c.JoinPassword,
		Secrets:  c.Secrets,
		Timeout:  c.ElectionTimeout + c.RequestTimeout,
	}
	return client.Ask(ctx, c.Shards.ShardOf, request)
}

// admitShard answers the RAFT JOIN of applyAsShard or askHome with the map, or with an error reply.
func admitShard(ctx context.Context, l *link.Link, args [][]byte) ([]byte, resp.Reply) {
	if l != nil && string(args[1]) == mapRequest {
		return mapReply(l.CurrentMap())
	}
	a := link.Application{Peers: strings.Split(string(args[0]), ",")}
	cluster, clusterErr := strconv.ParseUint(string(args[1]), 16, 64)
	if rule, enables := strings.CutPrefix(string(args[1]), anyCluster); enables {
		a.Enables = true
		cluster, clusterErr = 0, nil
		if rule != "" {
			clusterErr = json.Unmarshal([]byte(rule), &a.Spread)
		}
	}
	group, ok := parseIncarnation(args[2])
	version, versionErr := strconv.ParseUint(strings.TrimSuffix(string(args[3]), join.ShardSuffix), 10, 32)
	switch {
	case clusterErr != nil || !ok || versionErr != nil ||
		slices.ContainsFunc(a.Peers, func(addr string) bool { return !isAddress(addr) }):
		return nil, resp.NewError("ERR invalid addresses, cluster id or version of a shard")
	case l == nil:
		return nil, shard.Reply(link.Off{}.Enable(ctx, nil))
	}
	a.Cluster = cluster
	a.Group = group
	a.Version = uint32(version)
	return mapReply(l.Admit(ctx, a))
}

func mapReply(encoded []byte, err error) ([]byte, resp.Reply) {
	switch {
	case err == nil:
		return encoded, resp.Reply{}
	case errors.Is(err, nodeinfo.ErrNoLeader), errors.Is(err, nodeinfo.ErrUncertain):
		return nil, nodeinfo.ErrorReply(err)
	case errors.Is(err, link.ErrUnreachable):
		return nil, resp.NewFailure(resp.CauseClusterDown, "CLUSTERDOWN the home shard is unreachable")
	}
	return nil, shard.Reply(err)
}

// describeShard answers RAFT SHARD.
func describeShard(shards link.Cluster) resp.Reply {
	encoded, _ := json.Marshal(shards.View()) // cannot fail: a view has only plain fields
	return resp.NewBulk(encoded)
}
