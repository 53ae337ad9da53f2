// Package monitor implements MONITOR: the set of monitoring clients, the format of their lines, and the feeds
// through which they see the calls on other nodes.
package monitor

import (
	"context"
	"sync"
	"sync/atomic"

	"redoubt/server/internal/socket/connection"
)

// Client is a connection that has called MONITOR.
type Client interface {
	// Push queues a copy of text. It must not block.
	Push(text []byte)
	// Disconnect ends the connection.
	Disconnect(reason error)
}

// Set tracks a server's MONITOR clients. The zero value is empty and safe for concurrent use.
type Set struct {
	count   atomic.Int64 // len(clients), which every request reads
	mu      sync.Mutex
	clients map[Client]bool // maps each client to oneShard: see Add
}

// Count returns the number of clients.
func (s *Set) Count() int64 { return s.count.Load() }

// Add adds a client. oneShard is set if it receives no feeds from other shards.
func (s *Set) Add(c Client, oneShard bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients == nil {
		s.clients = map[Client]bool{}
	}
	s.clients[c] = oneShard
	s.count.Store(int64(len(s.clients)))
}

// Remove removes a client. Nothing is pushed to it afterwards, provided that the context of its feeds is done.
func (s *Set) Remove(c Client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.clients, c)
	s.count.Store(int64(len(s.clients)))
}

// Show sends lines to all clients. Those that see all shards get proxied calls from the node of the caller instead.
func (s *Set) Show(lines []byte, proxied bool) {
	if len(lines) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, oneShard := range s.clients {
		if oneShard || !proxied {
			c.Push(lines)
		}
	}
}

// ShowTo sends lines from another node to one client, unless the context is done. The check is made under the
// lock, so that no line can follow Remove.
func (s *Set) ShowTo(ctx context.Context, c Client, lines []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(lines) > 0 && ctx.Err() == nil {
		c.Push(lines)
	}
}

// DisconnectAll disconnects all clients. It is for lines that exceed the output limit of any client.
func (s *Set) DisconnectAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.clients {
		c.Disconnect(connection.ErrBehind)
	}
}
