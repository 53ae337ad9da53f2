package commands

import (
	"context"
	"sync"

	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/remote/relay"
)

// Peers reaches the other nodes for commands that are AboutAllNodes. Each node answers for its own clients, and
// trusts that the call is permitted.
type Peers struct {
	Engine relay.Engine
	Nodes  func() []uint64 // returns the other nodes that are up
	Shards link.Cluster
}

// Ask executes a call on the other nodes and returns their replies. A call that came from a peer is not forwarded.
func (p Peers) Ask(c Client, args [][]byte) []resp.Reply {
	if c.Relayed().IsCall() {
		return nil
	}
	nodes := p.Nodes()
	if len(nodes) == 0 {
		return nil
	}
	return relay.CallAll(c.Context(), p.Engine, nodes, relay.Describe(c.Conn()), args)
}

// OtherShards returns the other shards that are up, if the client sees them.
func (p Peers) OtherShards(c Client) []shard.ID {
	if !SeesAllShards(c) {
		return nil
	}
	return p.Shards.View().OthersUp()
}

// AskShards sends a call to one node of each shard, which fans it out within its shard. The replies are in the order of
// shards, and are empty for any that timed out.
func (p Peers) AskShards(c Client, shards []shard.ID, args [][]byte) []resp.Reply {
	if len(shards) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Context(), relay.Timeout*3/2) // those nodes may wait for a silent peer
	defer cancel()
	client, replies := relay.Describe(c.Conn()), make([]resp.Reply, len(shards))
	var asking sync.WaitGroup
	for i, id := range shards {
		asking.Go(func() {
			if conn, err := relay.SendTrusted(ctx, p.Shards, id, client, args...); err == nil {
				replies[i], _ = resp.NewReader(conn, peer.ValueMax).Read()
			}
		})
	}
	asking.Wait()
	return replies
}

// SeesOneNode reports whether a client is shown only the clients of this node. A Cluster client asks all nodes, and
// adds their answers.
func SeesOneNode(c Client) bool { return c.SpeaksCluster() && !c.Relayed().IsCall() }

// SeesAllShards reports whether a client is also shown the clients and scripts of other shards. A Cluster client asks
// each shard itself, and so does the node that has opened a call or a proxy.
func SeesAllShards(c Client) bool {
	return !c.SpeaksCluster() && !c.Relayed().IsCall() && !c.Relayed().IsProxied()
}
