package node

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
)

// These methods of server.Engine belong to the request executor and the catch-up tracker.

// Do executes a request and fills in its replies.
func (n *Node) Do(req *fsm.Request) error { return n.requests.Do(req) }

// TryRead is a non-blocking Do for reads that can be served from memory.
func (n *Node) TryRead(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress {
	return n.requests.TryRead(req, passed, ready)
}

// BeginWrite is a non-blocking Do for requests that contain a write.
func (n *Node) BeginWrite(req *fsm.Request, done func(error)) nodeinfo.Progress {
	return n.requests.BeginWrite(req, done)
}

// Started is closed once the node knows whether it is behind its cluster.
func (n *Node) Started() <-chan struct{} { return n.catchUp.Started() }

// Behind reports whether this node lags so far that another should serve its clients.
func (n *Node) Behind() bool { return n.catchUp.Behind() }

// Loading reports whether the node is behind and has not caught up since startup.
func (n *Node) Loading() bool { return n.catchUp.Loading() }

// Staleness returns an upper bound on this node's lag, which is negative if it is unknown.
func (n *Node) Staleness() time.Duration { return n.catchUp.Staleness() }

// SetMaxStaleness limits the staleness of local reads; 0 means no limit.
func (n *Node) SetMaxStaleness(limit time.Duration) { n.catchUp.SetMaxStaleness(limit) }
