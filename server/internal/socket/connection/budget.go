package connection

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/load"
)

// TooBusy is the error for a request that was not executed because no memory was available.
const TooBusy = "OOM the requests of other clients take all of maxmemory-clients, try again later"

// Use is a category of client memory. Clients acquire the categories in ascending order, which prevents deadlock.
type Use int

// The uses of a Budget.
const (
	Connections Use = iota // an idle connection's buffers and goroutine
	Requests               // from first byte until answered, including calls queued for EXEC
	Copies                 // copies of a write on its way through the log
	Replies                // replies and pushed messages, until written to the socket
	uses
)

const (
	// stallTimeoutDefault is how long a client may hold memory without moving a byte while others wait for that memory.
	stallTimeoutDefault = 5 * time.Second
	// overflowBase is the minimum budget size used to derive limits for replies that cannot wait. Smaller limits would
	// disconnect healthy clients.
	overflowBase = 32 << 20
)

// Budget accounts for the memory of all clients of a node. Each client has a Share of it. The same rules apply
// to requests, copies and replies, which are called uses:
//
//   - A use gets at most half of the budget, and is guaranteed an eighth. Clients that find no free memory wait in
//     FIFO order.
//   - One client at a time may overdraw a use, if the clients that are not waiting hold almost none of it. So a
//     request may be larger than the budget, and half-read requests cannot deadlock.
//   - If no waiter is served for the stall timeout, clients that hold memory and have stalled are disconnected, the
//     largest first. If there are none, and the memory is not held by requests that are being executed, the requests
//     that have yet to be received are rejected.
//
// Connections do not wait. They have a limit of their own, and reduce what is left for the other uses. Pushed messages
// cannot wait either: if they overflow the budget, the client with the largest queue is disconnected at once.
type Budget struct {
	cfg          BudgetConfig
	begun        time.Time
	stallTimeout atomic.Int64 // a time.Duration
	slots        atomic.Int64 // maxclients
	crowded      atomic.Bool  // see Share.MayQueue

	mu     sync.Mutex
	pools  [uses]pool
	files  int
	shares map[*Share]struct{} // that have held something, and are not closed
}

// BudgetConfig holds the limits of a Budget.
type BudgetConfig struct {
	Size int64
	// Connections limits the memory of idle connections, and Files their file descriptors. 0 means no limit.
	Connections int64
	Files       int
	// Queued is the total size of queued replies above which commands wait. It defaults to a quarter of Size.
	Queued int64
}

// pool is the state of one use.
type pool struct {
	used      int64
	waiters   []*waiter // in their order
	overdrawn *Share    // nil: no client may overdraw at the moment
	servedAt  time.Time // when a waiter was last served
}

// waiter is a client that waits for memory.
type waiter struct {
	share   *Share
	bytes   int64
	granted chan bool
}

// NewBudget returns an unused budget.
func NewBudget(cfg BudgetConfig) *Budget {
	cfg.Queued = cmp.Or(cfg.Queued, cfg.Size/4)
	b := &Budget{cfg: cfg, begun: time.Now(), shares: map[*Share]struct{}{}}
	b.SetStallTimeout(stallTimeoutDefault)
	return b
}

// Size returns the budget's capacity in bytes.
func (b *Budget) Size() int64 { return b.cfg.Size }

// Taken returns the bytes currently charged to the given uses.
func (b *Budget) Taken(of ...Use) (bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, use := range of {
		bytes += b.pools[use].used
	}
	return bytes
}

// Waiting returns how many clients wait for memory.
func (b *Budget) Waiting() (clients int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range b.pools {
		clients += len(b.pools[i].waiters)
	}
	return clients
}

// ConnectionsPossible returns how many connections the limits allow, if each takes one file and the given bytes.
func (b *Budget) ConnectionsPossible(bytes int64) int {
	return int(min(cmp.Or(b.cfg.Connections/bytes, math.MaxInt32), int64(cmp.Or(b.cfg.Files, math.MaxInt32))))
}

// SetStallTimeout changes how long a client may hold memory without progress while others wait.
func (b *Budget) SetStallTimeout(d time.Duration) { b.stallTimeout.Store(int64(d)) }

// SetSlots sets how many clients the node accepts: see Share.Portion.
func (b *Budget) SetSlots(n int64) { b.slots.Store(n) }

// The methods below are called with b.mu held.

// total returns the bytes of all uses. Connections count for half of the budget at most, since their limit may be
// higher.
func (b *Budget) total() int64 {
	return min(b.pools[Connections].used, b.cfg.Size/2) + b.pools[Requests].used + b.pools[Copies].used +
		b.pools[Replies].used
}

// regular returns the bytes charged to a use, excluding the overdrawn client's.
func (b *Budget) regular(use Use) int64 {
	p := &b.pools[use]
	if p.overdrawn == nil {
		return p.used
	}
	return p.used - p.overdrawn.held[use]
}

// isGuaranteed reports whether n more bytes are within the guaranteed part of a use.
func (b *Budget) isGuaranteed(use Use, n int64) bool { return b.regular(use)+n <= b.cfg.Size/8 }

// fits reports whether a use may take n more bytes.
func (b *Budget) fits(use Use, n int64) bool {
	return b.isGuaranteed(use, n) || b.pools[use].used+n <= b.cfg.Size/2 && b.total()+n <= b.cfg.Size
}

// isFree reports whether a client may take n bytes without waiting. It may overtake waiting clients only within the
// guaranteed part, which never delays them.
func (b *Budget) isFree(use Use, n int64) bool {
	return b.isGuaranteed(use, n) || len(b.pools[use].waiters) == 0 && b.fits(use, n)
}

// running returns the bytes charged to a use, excluding those held by its waiters.
func (b *Budget) running(use Use) int64 {
	p := &b.pools[use]
	bytes := p.used
	for _, w := range p.waiters {
		bytes -= w.share.held[use]
	}
	return bytes
}

// add changes what a client holds.
func (b *Budget) add(s *Share, use Use, n int64) {
	if !s.known {
		s.known = true
		b.shares[s] = struct{}{}
	}
	p := &b.pools[use]
	s.held[use] += n
	p.used += n
	if n < 0 && p.overdrawn == s && (s.held[use] == 0 || p.used <= b.cfg.Size/2) {
		p.overdrawn = nil
	}
}

// serve grants memory to the waiters that can now proceed. It must be called after every change.
func (b *Budget) serve() {
	for use := Requests; use < uses; use++ {
		for p := &b.pools[use]; len(p.waiters) > 0; {
			next := 0
			if !b.fits(use, p.waiters[0].bytes) {
				if p.overdrawn != nil || b.running(use) > b.cfg.Size/8 {
					break
				}
				next = p.furthest(use)
				p.overdrawn = p.waiters[next].share
			}
			w := p.waiters[next]
			p.waiters = slices.Delete(p.waiters, next, next+1)
			p.servedAt = time.Now()
			b.add(w.share, use, w.bytes)
			w.end(true)
		}
	}
	replies := &b.pools[Replies]
	b.crowded.Store(replies.used > b.cfg.Queued || len(replies.waiters) > 0)
}

// furthest returns the index of the first waiter among those that hold the most. That one frees the most by finishing.
func (p *pool) furthest(use Use) (index int) {
	for i, w := range p.waiters {
		if w.share.held[use] > p.waiters[index].share.held[use] {
			index = i
		}
	}
	return index
}

// end wakes the waiter with the outcome of its request.
func (w *waiter) end(granted bool) {
	w.share.waiter = nil
	w.share.Moved()
	w.granted <- granted
}

// cancelWait ends the wait of a client, if it waits.
func (b *Budget) cancelWait(s *Share) {
	w := s.waiter
	if w == nil {
		return
	}
	for use := range b.pools {
		p := &b.pools[use]
		p.waiters = slices.DeleteFunc(p.waiters, func(other *waiter) bool { return other == w })
	}
	w.end(false)
}

// resolveStall runs when a client has been waiting for a while. If no waiter was served within the stall timeout, it
// evicts stalled clients or rejects the request. It returns the delay until the next check.
func (b *Budget) resolveStall(s *Share, use Use) time.Duration {
	p, timeout := &b.pools[use], time.Duration(b.stallTimeout.Load())
	if left := timeout - time.Since(p.servedAt); left > 0 || s.waiter == nil {
		return max(left, timeout/8)
	}
	if !b.evictStalled(use, timeout) && use == Requests && !b.executesRequests() {
		b.cancelWait(s)
	}
	b.serve()
	return timeout / 2
}

// executesRequests reports whether large requests are being executed, so that their memory will be free.
func (b *Budget) executesRequests() bool {
	for s := range b.shares {
		if s.held[Requests] > 0 && s.waiter == nil && s.isServed() {
			return true
		}
	}
	return len(b.pools[Copies].waiters) > 0
}

// evictStalled disconnects as many stalled clients as block the waiters of a use, and reports whether there were
// any.
func (b *Budget) evictStalled(use Use, timeout time.Duration) (evicted bool) {
	p, now := &b.pools[use], time.Since(b.begun)
	var stalled []*Share
	for s := range b.shares {
		if s.held[use] > 0 && s.disconnect != nil && s.waiter == nil &&
			now-time.Duration(s.movedAt.Load()) >= timeout && !s.isServed() {
			stalled = append(stalled, s)
		}
	}
	slices.SortFunc(stalled, func(x, y *Share) int { return cmp.Compare(y.held[use], x.held[use]) })
	wanted := int64(0)
	for _, w := range p.waiters {
		wanted += w.bytes
	}
	for _, s := range stalled {
		if !b.fits(use, wanted) && (s == p.overdrawn || b.running(use) > b.cfg.Size/8) {
			b.evict(s, ErrInTheWay)
			evicted = true
			p.servedAt = time.Now()
		}
	}
	return evicted
}

// evictOverflow disconnects the clients that hold the most reply memory, until replies no longer overflow the budget.
func (b *Budget) evictOverflow() {
	for b.regular(Replies) > max(b.cfg.Size, overflowBase)/4*3 && b.total() > b.cfg.Size {
		var largest *Share
		for s := range b.shares {
			if s.disconnect != nil && (largest == nil || s.held[Replies] > largest.held[Replies]) {
				largest = s
			}
		}
		if largest == nil || largest.held[Replies] == 0 {
			return
		}
		b.evict(largest, ErrLargest)
	}
}

// evict disconnects a client. Its memory counts as free at once, so that no second client is disconnected for the
// same shortage.
func (b *Budget) evict(s *Share, reason error) {
	go s.disconnect(reason, s.held[Requests]+s.held[Replies]) // the caller may hold locks of other clients
	b.close(s)
}

// close releases all that a client holds.
func (b *Budget) close(s *Share) {
	b.cancelWait(s)
	for use, n := range s.held {
		if n > 0 {
			b.add(s, Use(use), -n)
		}
	}
	b.files -= s.files
	s.files = 0
	s.closed = true
	delete(b.shares, s)
}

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

// Share is one client's portion of a Budget. It is safe for concurrent use, except that calls to Take must not overlap.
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
		bytes -= reservedBytes
		files -= reservedFiles
	}
	if s.closed || b.cfg.Connections > 0 && bytes > b.cfg.Connections || b.cfg.Files > 0 && files > b.cfg.Files {
		return false
	}
	b.add(s, Connections, f.Bytes)
	b.files, s.files = b.files+f.Files, s.files+f.Files
	return true
}

// Take blocks until it acquires n bytes. It returns false if the connection has ended or, for Requests, if the request
// is rejected.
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

// enter takes n bytes and returns nil if they are available now. Otherwise it returns a waiter.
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

// TryTake is like Take, but never blocks or overdraws.
func (s *Share) TryTake(use Use, n int64) bool {
	return s.takeIf(use, n, func(b *Budget) bool { return b.pools[use].overdrawn != s && b.isFree(use, n) })
}

// TakeSpare is like TryTake, for memory that is only an optimization. It never takes memory that another client needs.
func (s *Share) TakeSpare(use Use, n int64) bool {
	return s.takeIf(use, n, func(b *Budget) bool { return b.pools[use].overdrawn != s && b.isGuaranteed(use, n) })
}

// Borrow is like TryTake, for replies that cannot wait but can be rejected. It overtakes waiters, and may somewhat
// exceed the limit that applies to them.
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

// Portion returns the largest part that the client holds of any limit on all clients.
func (s *Share) Portion() load.Portion {
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(
		load.PortionOf(1, b.slots.Load()),
		load.PortionOf(int64(s.files), int64(b.cfg.Files)),
		load.PortionOf(s.held[Connections], b.cfg.Connections),
		load.PortionOf(s.held[Requests]+s.held[Copies]+s.held[Replies], b.cfg.Size))
}

// RepliesMax returns the most reply bytes that one client should hold at a time.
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
