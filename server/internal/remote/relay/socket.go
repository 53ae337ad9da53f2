package relay

import (
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Socket wraps a client's connection on the origin, so that the relay can end without closing the connection.
type Socket struct {
	net.Conn
	Ticket uint64 // see Client.Ticket

	forwarded   atomic.Int64 // bytes of input
	inputClosed atomic.Bool  // changes under mu

	mu       sync.Mutex
	answered bool     // the serving node has ended its output, and all of that was written
	handback net.Conn // carries the Session; nil unless a handback has begun
}

// NewSocket returns a Socket with a new ticket.
func NewSocket(conn net.Conn) *Socket { return &Socket{Conn: conn, Ticket: rand.Uint64() | 1} }

// Read is part of net.Conn.
func (s *Socket) Read(p []byte) (int, error) {
	if s.inputClosed.Load() {
		return 0, io.EOF
	}
	n, err := s.Conn.Read(p)
	s.forwarded.Add(int64(n))
	return n, err
}

// SetReadDeadline is part of net.Conn.
func (s *Socket) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inputClosed.Load() {
		return nil
	}
	return s.Conn.SetReadDeadline(t)
}

// closeInput ends the input as the serving node sees it. s.mu is held.
func (s *Socket) closeInput() {
	if !s.inputClosed.Swap(true) {
		_ = s.Conn.SetReadDeadline(time.Unix(1, 0))
	}
}

// EndInput forwards no further input. The serving node answers what it has received.
func (s *Socket) EndInput() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeInput()
}

// CloseWrite is called at the end of the serving node's output. A client that returns must not notice it.
func (s *Socket) CloseWrite() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answered = true
	s.closeInput()
	if half, ok := s.Conn.(interface{ CloseWrite() error }); ok && s.handback == nil {
		return half.CloseWrite()
	}
	return nil
}

// Close closes the connection of a relay that breaks. After an orderly end, that is left to the owner of the Socket.
func (s *Socket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.answered {
		return nil
	}
	s.closeInput()
	return s.Conn.Close()
}

// Reclaim starts taking the client back. Its Session will arrive on handback. Reclaim fails if the relay is ending.
func (s *Socket) Reclaim(handback net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inputClosed.Load() {
		return false
	}
	s.handback = handback
	s.closeInput()
	return true
}

// Returned is called when the relay has ended. It returns the session with which the connection continues, or nil if it
// has to be closed.
func (s *Socket) Returned() *Session {
	s.mu.Lock()
	handback, answered := s.handback, s.answered
	s.mu.Unlock()
	if handback == nil {
		return nil
	}
	defer handback.Close()
	session, err := readSession(handback)
	if err != nil || !answered || session.Received != s.forwarded.Load() {
		return nil
	}
	_ = s.Conn.SetReadDeadline(time.Time{})
	return session
}
