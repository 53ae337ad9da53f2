// Package handback returns a relayed client to the node that it connected to, without the client noticing.
//
// # Problem
//
// A node that has just restarted cannot serve clients until it has caught up with the log, and many client libraries
// treat LOADING as a failure. The node, called the origin here, therefore relays each new connection byte for byte to
// an up-to-date serving node, where the client gets an ordinary session (see acceptor.place in package server). Only
// commands about the node itself, such as INFO, are sent back to the origin.
//
// A relayed client depends on two nodes. Connection pools keep their connections indefinitely, so during a rolling
// restart the client would be disconnected a second time when the serving node stops. A handback avoids this by moving
// the session to the origin as soon as the origin is ready.
//
// # Invariants
//
//   - Each command is executed by at most one of the two nodes, and replies stay in order. Both nodes count the input
//     bytes, and the origin resumes the session only if the counts match.
//   - A session moves only between commands, and only if relay.Session can express all of its state. A client inside
//     MULTI, for example, stays until EXEC: see clientstate.State.IsPortable.
//   - The origin applies all committed entries before it resumes, so the client sees its own writes even with READONLY.
//   - A subscriber receives each message exactly once.
//   - Whenever one of these cannot be guaranteed after step 2, the connection is closed. Clients already have to handle
//     that, whereas they could not detect a lost command or message.
//
// # Steps
//
//  1. The serving node probes the origin until it reports relay.Ready. It then interrupts the blocking calls of the
//     clients that can move, and puts each call back into its pipeline with the remaining timeout.
//  2. The serving node opens a second connection that carries the client's ticket. If the origin accepts, it stops
//     forwarding input. If it declines, nothing has changed and the serving node tries again later.
//  3. The serving node reads the relayed input to its end without executing it, flushes its replies, and sends the
//     session state together with the unexecuted input.
//  4. The origin writes the last replies to the client, catches up, and creates a session with the same client ID.
//     It does not know which keys a tracking client has cached, so it invalidates all of them.
//
// # Subscribers
//
// The two nodes receive a published message at different times, so they must agree on where one stops delivering and
// the other starts. Before step 2, the origin subscribes a stand-in that buffers messages, and reports the position
// from which the buffer is complete. The serving node waits until it has delivered everything up to that position. In
// step 3 it unsubscribes, and reports the position that the client has reached. In step 4 the origin delivers the
// buffered messages that follow it. Positions do not cover other shards, so in a sharded cluster a subscriber stays
// relayed; its first SUBSCRIBE waits briefly for the origin to make this rare.
//
// # Ownership
//
// On the serving node, a Sender belongs to the session's goroutine, which performs steps 2 and 3. The probing goroutine
// only sets a flag, interrupts a wait or drains the connection. On the origin, the goroutine in Node.Carry owns the
// socket until it passes it to the new session. Package relay defines the wire format.
package handback

import (
	"context"
	"sync"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

// Engine is the part of server.Engine that a handback needs.
type Engine interface {
	relay.Engine
	Members() []nodeinfo.Member
}

// Node takes part in handbacks in both roles, as a serving node and as an origin. It is safe for concurrent use.
type Node struct {
	Context  context.Context // done when the server closes
	Engine   Engine
	Entries  *commands.Table
	Users    *access.Users
	Broker   *broker.Broker
	Stopping func() bool  // reports whether a graceful shutdown has begun
	Losses   func() int64 // counts the times that this node may have missed messages

	relays sync.Map // as an origin: each *relayed, by ticket

	mu      sync.Mutex
	senders map[uint64][]*Sender // as a serving node: by origin, each of which a goroutine probes
}

// catchUp waits until this node has applied all committed entries, and has delivered all messages up to another node's
// position. It returns false if that takes too long.
func (n *Node) catchUp(position pubsub.Position) bool {
	var others []uint64
	for _, m := range n.Engine.Members() {
		if !m.Self {
			others = append(others, m.ID)
		}
	}
	return n.Users.ReadLatest() == nil && n.Broker.AwaitPosition(others, position)
}
