// Package load describes what keeps a node busy: how long its requests wait, and which calls and clients are the cause.
package load

import (
	"cmp"
	"net"
	"time"
)

// Window is the period that a Report covers.
const Window = 30 * time.Second

// DetailsNeed is the call that a user must be permitted to make in order to see the keys and clients of slow and costly
// calls. They may contain stored data.
var DetailsNeed = [][]byte{[]byte("SLOWLOG"), []byte("GET")}

// Report describes the recent load of one node.
type Report struct {
	// Waiting and Queued are the ages of the oldest unanswered requests at the last sample: of the ordinary ones, and
	// of the costly ones in the queue. Blocking commands do not count.
	Waiting, Queued time.Duration
	// Running is the costly call that the applier is executing, if RunningFor is not 0.
	Running    Call
	RunningFor time.Duration
	Shapes     []Shape // the costliest first
}

// Call identifies similar calls. It is the same on all nodes.
type Call struct {
	Command string // "LREM", "FCALL name", or "EVAL" and the start of the script's SHA-1 digest
	Logged  bool   // the calls run on the applier of every node, and not only where they arrive
	Key     string // the first key, shortened; it may contain any bytes
}

// Shape is the cost of a command or script. Its Key is the one that took the most time.
type Shape struct {
	Call
	Busy    time.Duration // execution time on this node, without waits
	Queued  int           // calls that are waiting on this node
	Dropped int           // calls that were not executed because their clients had left
	Clients []Client      // of this node, the costliest first
}

// Client is a group of connections.
type Client struct {
	Host, Name, User string
	Connections      int
	Busy             time.Duration
}

// Shorten limits the length of a key or a name.
func Shorten[T string | []byte](text T) string {
	const bytesMax = 64
	if len(text) > bytesMax {
		return string(text[:bytesMax]) + "..."
	}
	return string(text)
}

// ClientOf returns the group of a connection, and the port that distinguishes it within the group.
func ClientOf(addr, name, user string) (_ Client, port string) {
	host, port, _ := net.SplitHostPort(addr)
	return Client{Host: cmp.Or(host, addr, "unknown"), Name: Shorten(name), User: user}, port
}
