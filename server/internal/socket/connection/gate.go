package connection

import (
	"sync"
	"time"

	"redoubt/wire"
)

// Gate bounds the connections in some stage. When it is full, a newcomer evicts the oldest connection, but waits until
// that one has had a grace period. A burst thus queues in the kernel's backlog instead of evicting itself.
type Gate struct {
	all   *wire.Gate
	young chan struct{} // a token for each connection within its grace period
	grace time.Duration
}

// NewGate returns a gate for size connections.
func NewGate(size int, grace time.Duration) *Gate {
	return &Gate{
		all:   wire.NewGate(size),
		young: make(chan struct{}, size),
		grace: grace,
	}
}

// Enter registers a connection until leave is called. evict must not block.
func (g *Gate) Enter(evict CloserFunc) (leave func()) {
	g.young <- struct{}{}
	remove := g.all.Enter(evict)
	release := sync.OnceFunc(func() { <-g.young })
	timer := time.AfterFunc(g.grace, release)
	return func() {
		remove()
		timer.Stop()
		release()
	}
}

// EvictAll empties the gate.
func (g *Gate) EvictAll() { g.all.Close() }

// CloserFunc adapts a function to io.Closer.
type CloserFunc func()

// Close calls f.
func (f CloserFunc) Close() error {
	f()
	return nil
}
