package raftnode

import (
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/cluster/history"
)

// mail is what has arrived for the loop.
type mail struct {
	messages    []*pb.Message    // from peers, the appender and the applier
	calls       []func()         // functions to run on the loop
	reports     []history.Report // they are handled before the messages, which may depend on them
	proposals   []*Proposal
	reads       []*readWaiter
	appended    int    // finished appends
	appliedTerm uint64 // term of the last applied entry
}

// mailbox collects mail from any goroutine until the loop takes it all at once.
type mailbox struct {
	wake signal
	size atomic.Int64 // of in, in messages and calls
	mu   sync.Mutex
	in   mail
	out  mail // the mail taken last, whose slices are reused
	// expecting is set while the loop waits for an append to finish.
	expecting bool
	closed    bool // the loop has ended
	// fences holds the new incarnations of replaced members.
	fences map[uint64]uint64
}

func (b *mailbox) wire(*Group) {
	*b = mailbox{
		wake:   newSignal(),
		fences: map[uint64]uint64{},
	}
}

// mailMax is the backlog at which incoming frames are dropped. It is only reached if the loop hangs, for example while
// reading the log.
const mailMax = 1 << 16

func (b *mailbox) isFull() bool { return b.size.Load() >= mailMax }

// put adds mail and wakes the loop. It returns false when the mailbox is closed.
func (b *mailbox) put(add func(*mail)) bool { return b.add(add, true) }

// call queues f to run on the loop, and does not wait for it.
func (b *mailbox) call(f func()) { b.put(func(in *mail) { in.calls = append(in.calls, f) }) }

// deliver queues a message for raft.
func (b *mailbox) deliver(m *pb.Message) {
	b.put(func(in *mail) { in.messages = append(in.messages, m) })
}

// deliverReport queues a report, unless it is nil.
func (b *mailbox) deliverReport(r *history.Report) {
	if r != nil {
		b.put(func(in *mail) { in.reports = append(in.reports, *r) })
	}
}

// deliverResponse is like deliver, but drops responses from a fenced incarnation.
func (b *mailbox) deliverResponse(m *pb.Message, incarnation uint64) {
	b.put(func(in *mail) {
		if current, replaced := b.fences[m.GetFrom()]; !replaced || current == incarnation {
			in.messages = append(in.messages, m)
		}
	})
}

// fence drops the queued and the future responses of the former incarnations of a peer. Raft would credit them to the
// new one.
func (b *mailbox) fence(id, incarnation uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fences[id] = incarnation
	b.in.messages = slices.DeleteFunc(b.in.messages, func(m *pb.Message) bool {
		return m.GetFrom() == id && m.GetTo() != id && raft.IsResponseMsg(m.GetType())
	})
}

// putNoWake adds mail without waking the loop, which will find it by the next tick at the latest. Wakeups are a large
// part of the cost of a small entry. The loop is still woken for a completed append if it has called expectAppend.
func (b *mailbox) putNoWake(add func(*mail)) bool { return b.add(add, false) }

func (b *mailbox) add(add func(*mail), wake bool) bool {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return false
	}
	add(&b.in)
	b.size.Store(int64(len(b.in.messages) + len(b.in.calls)))
	wake = wake || b.expecting && b.in.appended > 0
	b.mu.Unlock()
	if wake {
		b.wake.notify()
	}
	return true
}

// expectAppend makes the next finished append wake the loop, even if that append is in the mailbox already.
func (b *mailbox) expectAppend() {
	b.mu.Lock()
	b.expecting = true
	wake := b.in.appended > 0
	b.mu.Unlock()
	if wake {
		b.wake.notify()
	}
}

// take returns all mail. It is valid until the next take.
func (b *mailbox) take() mail {
	old := b.out
	clear(old.messages)
	clear(old.calls)
	clear(old.proposals)
	clear(old.reads)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expecting = false
	b.size.Store(0)
	b.out = b.in
	b.in = mail{
		messages:    old.messages[:0],
		calls:       old.calls[:0],
		proposals:   old.proposals[:0],
		reads:       old.reads[:0],
		appliedTerm: b.out.appliedTerm,
	}
	return b.out
}

// close closes the mailbox and returns the remaining mail.
func (b *mailbox) close() mail {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	return b.take()
}

// fifo is a queue between two goroutines, which the receiver empties at once. It has no bound of its own:
// raft limits the entries in flight.
type fifo[T any] struct {
	mu     sync.Mutex
	cond   *sync.Cond
	items  []T
	closed bool
}

func (q *fifo[T]) init() { q.cond = sync.NewCond(&q.mu) }

func (q *fifo[T]) put(item T) {
	q.mu.Lock()
	q.items = append(q.items, item)
	q.mu.Unlock()
	q.cond.Signal()
}

// take waits for items and returns all of them, or false once the queue is closed. The slice passed in reuse
// becomes the next buffer.
func (q *fifo[T]) take(reuse []T) ([]T, bool) {
	clear(reuse)
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.items) == 0 && !q.closed {
		q.cond.Wait()
	}
	if q.closed {
		return nil, false
	}
	items := q.items
	q.items = reuse[:0]
	return items, true
}

// tryTake is take without waiting.
func (q *fifo[T]) tryTake() []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	items := q.items
	q.items = nil
	return items
}

func (q *fifo[T]) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.cond.Broadcast()
}
