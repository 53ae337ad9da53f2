package commands

import (
	"context"
	"sync"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/remote/relay"
)

// Peers reaches the other nodes for commands that are AboutAllNodes. Each node answers for its own clients, and
// trusts that the call is permitted.
type Peers struct {
	Engine  relay.Engine
	Nodes   func() []uint64 // returns the other nodes that are up
	Members func() []nodeinfo.Member
	Shards  link.Cluster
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
	return relay.CallAll(c.Context(), p.Engine, nodes, describe(c), args)
}

// describe tells other nodes who has made a call.
func describe(c Client) relay.Client {
	client := relay.Describe(c.Conn())
	client.Plain = !SeesOneShard(c)
	return client
}

// Confirm executes a call on all other nodes of the shards that the client sees. It reports whether each of them has
// answered OK, which a node that is down has not: it may merely be out of this node's reach.
func (p Peers) Confirm(c Client, args [][]byte) bool {
	if c.Relayed().IsCall() {
		return true
	}
	var nodes []uint64
	for _, m := range p.Members() {
		if !m.Self {
			nodes = append(nodes, m.ID)
		}
	}
	missing := len(nodes)
	if v := p.Shards.View(); v != nil && SeesAllShards(c) {
		missing += len(v.Reports) - 1
	}
	answers := relay.CallAll(c.Context(), p.Engine, nodes, describe(c), args)
	for _, answer := range append(answers, p.AskShards(c, p.OtherShards(c), args)...) {
		if answer.Kind == resp.OK.Kind {
			missing--
		}
	}
	return missing <= 0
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
	client, replies := describe(c), make([]resp.Reply, len(shards))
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

// SeesOneShard reports whether a call stems from a Cluster client, at this node or at the one that has passed it on.
func SeesOneShard(c Client) bool {
	return c.SpeaksCluster() || c.Relayed().IsCall() && !c.Relayed().Plain
}

// SeesAllShards reports whether a client is also shown the clients and scripts of other shards. A Cluster client asks
// each shard itself, and so does the node that has opened a call or a proxy.
func SeesAllShards(c Client) bool {
	return !c.SpeaksCluster() && !c.Relayed().IsCall() && !c.Relayed().IsProxied()
}
