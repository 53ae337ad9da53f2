// Package poller lets one goroutine wait for many sockets, using epoll. Go's netpoller instead wakes one goroutine per
// socket, which must attempt a failing read before it can wait again. The package works only on Linux.
package poller

import "syscall"

// Poller watches sockets for an event loop. Only one goroutine may call Poll, Event, Read, Write and Yield.
type Poller interface {
	// Add watches a socket. Its events carry number. Events are edge-triggered: there is one whenever data arrives, and
	// one immediately if the socket is already readable.
	Add(socket syscall.RawConn, number int32) error
	// Remove stops watching a socket. Closing a socket does that, too.
	Remove(socket syscall.RawConn) error
	// Poll returns the number of sockets that are readable or were closed by the peer; Event describes each of them.
	// With wait, Poll blocks until there is such a socket or Wake is called.
	Poll(wait bool) int
	// Event returns the number of a socket that Poll has found, and whether the peer has closed its side.
	Event(i int) (number int32, ended bool)
	// Read performs up to BatchMax non-blocking reads.
	Read(ops []Op)
	// Write performs up to BatchMax non-blocking writes, each of which may be partial.
	Write(ops []Op)
	// Wake interrupts the Poll that is waiting, or else the next Poll that waits. Any goroutine may call it.
	Wake()
	// Yield lets other goroutines run, including those that wait for a socket. Go polls the network only when no
	// goroutine is runnable, so on few processors a busy goroutine would otherwise delay them by 50 ms and more.
	Yield()
	// Close releases the poller. No Poll may be in progress.
	Close() error
}

// BatchMax is the maximum number of operations in a batch.
const BatchMax = 64

// Op is one non-blocking socket read or write.
type Op struct {
	Socket syscall.RawConn
	Bytes  []byte // must not be empty

	Done    int  // the bytes that were transferred
	Blocked bool // the socket had no data, or no space. Otherwise 0 bytes mean that the connection has ended.
}
