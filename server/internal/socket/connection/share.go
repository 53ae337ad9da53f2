package connection

import (
	"errors"
	"sync/atomic"
	"time"
)

// The reasons for which a client is disconnected.
var (
	ErrInTheWay = errors.New("it has stalled while other clients wait for its part of maxmemory-clients")
	ErrLargest  = errors.New("the replies and messages of all clients exceed maxmemory-clients, and it has the most")
	ErrStalled  = errors.New("it does not read its replies")
	ErrBehind   = errors.New("it is further behind its messages than client-output-buffer-limit allows")
	ErrStuck    = errors.New(
		"it sends requests without reading replies, and maxmemory-clients has no room for more of either")
)

// Footprint is the resource cost of an idle connection.
type Footprint struct {
	Bytes int64
	Files int
	// Reserved lets the connection use the few files and bytes beyond the limits. They keep probes and the calls of
	// other nodes working while clients take everything else.
	Reserved bool
}

// The reserve for Footprint.Reserved.
const (
	reservedFiles = 16
	reservedBytes = 1 << 20
)

// Share is what one client holds of a Budget. Any goroutine may call its methods, but only one at a time may call Take.
type Share struct {
	// IsServed reports whether the client is waiting for the node, and so must not be evicted as stalled. It must not
	// acquire locks, and must be set before any memory is taken. It may be nil.
	IsServed func() bool

	budget     *Budget
	disconnect func(reason error, bytes int64)
	movedAt    atomic.Int64 // since Budget.begun

	// Budget.mu guards the remaining fields.
	held   [uses]int64
	files  int
	waiter *waiter // nil unless the client waits
	known  bool    // the budget lists it
	ending bool    // Interrupt was called
	closed bool    // Close was called
}

// NewShare returns the share of a new client. disconnect ends the client's connection when the budget needs the bytes
// that the client holds; nil is for a client that can't be disconnected.
func (b *Budget) NewShare(disconnect func(reason error, bytes int64)) *Share {
	return &Share{budget: b, disconnect: disconnect}
}

// Connect charges the footprint of a connection until Close, and reports whether the budget allows it.
func (s *Share) Connect(f Footprint) bool {
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	bytes := b.pools[Connections].used + f.Bytes
	files := b.files + f.Files
	if f.Reserved {
		bytes = bytes - reservedBytes
		files = files - reservedFiles
	}
	if s.closed || b.cfg.Connections > 0 && bytes > b.cfg.Connections || b.cfg.Files > 0 && files > b.cfg.Files {
		return false
	}
	b.add(s, Connections, f.Bytes)
	b.files, s.files = b.files+f.Files, s.files+f.Files
	return true
}

// Take waits for n bytes. It is false if the connection has ended, and for Requests also if they are rejected.
func (s *Share) Take(use Use, n int64) bool {
	w := s.enter(use, n)
	if w == nil {
		return true
	}
	b := s.budget
	timer := time.NewTimer(time.Duration(b.stallTimeout.Load()))
	defer timer.Stop()
	for {
		select {
		case granted := <-w.granted:
			return granted
		case <-timer.C:
			b.mu.Lock()
			timer.Reset(b.resolveStall(s, use))
			b.mu.Unlock()
		}
	}
}

// enter takes n bytes and returns nil if that needs no waiting.
func (s *Share) enter(use Use, n int64) *waiter {
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.serve()
	p := &b.pools[use]
	if !s.closed && (p.overdrawn == s || b.isFree(use, n)) {
		b.add(s, use, n)
		s.Moved()
		return nil
	}
	s.waiter = &waiter{share: s, bytes: n, granted: make(chan bool, 1)}
	w := s.waiter
	if s.closed || s.ending {
		w.end(false)
		return w
	}
	if len(p.waiters) == 0 {
		p.servedAt = time.Now()
	}
	p.waiters = append(p.waiters, w)
	return w
}

// TryTake is Take without waiting, and without overdrawing.
func (s *Share) TryTake(use Use, n int64) bool {
	return s.takeIf(use, n, func(b *Budget) bool { return b.pools[use].overdrawn != s && b.isFree(use, n) })
}

// TakeSpare is TryTake for memory that only makes a client faster. It never takes memory that another client needs.
func (s *Share) TakeSpare(use Use, n int64) bool {
	return s.takeIf(use, n, func(b *Budget) bool { return b.pools[use].overdrawn != s && b.isGuaranteed(use, n) })
}

// Borrow is TryTake for replies that cannot wait but can be rejected. It overtakes waiting clients, and may exceed
// their limit somewhat.
func (s *Share) Borrow(n int64) bool {
	return s.takeIf(Replies, n, func(b *Budget) bool {
		return max(b.regular(Replies), s.held[Replies])+n <= max(b.cfg.Size, overflowBase)/8*5
	})
}

// Force charges n bytes that are already in use. It returns false if the client is disconnected, possibly because
// of these bytes.
func (s *Share) Force(use Use, n int64) bool {
	return s.takeIf(use, n, func(*Budget) bool { return true })
}

func (s *Share) takeIf(use Use, n int64, allowed func(b *Budget) bool) bool {
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.closed || !allowed(b) {
		return false
	}
	if s.held[use] == 0 {
		s.Moved()
	}
	b.add(s, use, n)
	b.evictOverflow()
	b.serve()
	return !s.closed
}

// Give releases bytes that were taken.
func (s *Share) Give(use Use, n int64) {
	if n == 0 {
		return
	}
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if !s.closed {
		b.add(s, use, -n)
		s.Moved()
		b.serve()
	}
}

// Moved notes that the client has sent or taken something, so that it does not count as stalled.
func (s *Share) Moved() { s.movedAt.Store(int64(time.Since(s.budget.begun))) }

func (s *Share) isServed() bool { return s.IsServed != nil && s.IsServed() }

// MayQueue reports whether there is memory to queue replies while the commands of the client continue.
func (s *Share) MayQueue() bool { return !s.budget.crowded.Load() }

// RepliesMax returns how many bytes of replies one client should have at once.
func (s *Share) RepliesMax() int64 { return max(s.budget.cfg.Size, overflowBase) / 2 }

// Interrupt ends the current wait for memory, and all later ones.
func (s *Share) Interrupt() {
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	s.ending = true
	b.cancelWait(s)
	b.serve()
}

// Close releases everything. It may be called more than once.
func (s *Share) Close() {
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.close(s)
	b.serve()
}
