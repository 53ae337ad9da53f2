// Package mover does the work of a shard's leader: it plans moves at the home, copies slots at the source, settles
// moves at the target, and deletes the rows that a move has left.
//
// Safety does not depend on who runs this code, or how often. It rests on the checks of the logged steps, and on one
// rule that this package keeps: a record is synced before another shard hears of it.
//
// The package starts no goroutine and waits only in the methods of Node and Peers, so a simulation can step it.
package mover

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// Node is the part of a node that this package uses.
type Node interface {
	// View is link.Cluster.View.
	View() *shard.View
	// Hidden returns the size of the hidden rows, as the node has applied it.
	Hidden() fsm.Size
	// Leading reports whether the node believes that it leads.
	Leading() bool
	// Prepared reports whether the shard has the users and the settings of the home.
	Prepared() bool
	// Version returns the cluster version.
	Version() uint32

	// Log logs a call, and returns its reply once this node has applied it. A call that needs memory or disk space
	// which the shard lacks gets the same error reply as a client's. After an error the call may still be executed.
	Log(call fsm.Call) (resp.Reply, error)
	// Read executes a read that sees everything that was committed before the call.
	Read(call fsm.Call) (resp.Reply, error)
	// Barrier returns when this node has applied everything that was committed before the call.
	Barrier() error
	// Sync returns when a majority has on disk what this node had applied before the call.
	Sync() error
	// Snapshot returns the state that this node has applied.
	Snapshot() (*fsm.SlotSnapshot, error)

	// LogTime returns the time that the next entry would have, in milliseconds. Only the leader is sure to know it.
	LogTime() (now int64, known bool)
	// LogAhead returns by how many milliseconds the time of the log is ahead of the time of day.
	LogAhead() int64
	// Clock returns the time of a monotonic clock.
	Clock() time.Duration
	// Sleep waits. It returns false if the node is closing.
	Sleep(d time.Duration) bool
	Rand() uint64
}

// Peers reaches the other shards.
type Peers interface {
	// Call passes a request to Serve on a node of a shard, preferably its leader. After an error the request may still
	// be executed.
	Call(to shard.ID, request []byte, timeout time.Duration) (reply []byte, err error)
}
