package wire

import (
	"container/list"
	"io"
	"sync"
)

// Gate limits the number of handshakes in progress. If there are too many it closes the oldest: regular
// handshakes take milliseconds, so an old one has most likely stalled.
type Gate struct {
	mu      sync.Mutex
	maximum int
	pending list.List // of io.Closer, the oldest first
}

// NewGate returns a Gate that allows maximum concurrent handshakes, but at least one.
func NewGate(maximum int) *Gate { return &Gate{maximum: max(maximum, 1)} }

// SetMost sets the maximum number of handshakes, which is at least one. It applies to new handshakes.
func (g *Gate) SetMost(maximum int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.maximum = max(maximum, 1)
}

// Enter registers a handshake on c until leave is called.
func (g *Gate) Enter(c io.Closer) (leave func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.pending.Len() >= g.maximum {
		g.closeOldest()
	}
	e := g.pending.PushBack(c)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.pending.Remove(e) // no effect if it was closed as the oldest
	}
}

// CloseOldest closes the connection that has been in the handshake for the longest time, if there is one.
func (g *Gate) CloseOldest() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pending.Len() > 0 {
		g.closeOldest()
	}
}

func (g *Gate) closeOldest() {
	_ = g.pending.Remove(g.pending.Front()).(io.Closer).Close() // its goroutine reports the error
}

// Close closes all connections that are still in the handshake.
func (g *Gate) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.pending.Len() > 0 {
		g.closeOldest()
	}
}
