package raftnode

import (
	"sync/atomic"
	"time"
)

const (
	// batchWaitMax is the longest that an entry waits for more proposals; batchWaitFactor limits the wait to a
	// multiple of the time that the last commit took.
	batchWaitMax    = 5 * time.Millisecond
	batchWaitFactor = 4
	// batchEnough is how many bytes of proposals are worth an entry. The next ones are received while it is written.
	batchEnough = 256 << 10
	// promptAll stands for a share of 100 %. An entry waits only if at least promptMin of the proposals are
	// prompt, judged over about promptWindow proposals.
	promptAll    = 1 << 16
	promptMin    = promptAll * 3 / 4
	promptWindow = 64
	// clientsKept is how many clients are remembered before all are forgotten. Nothing tells of those that have left.
	clientsKept = 1 << 15
)

// batching makes an entry wait for the clients that the last entry has answered, if they are known to send
// their next request immediately.
//
// Without the wait, the next entry would begin with the first of these requests, and the others would need an
// entry of their own: twice as many entries, each with its syncs and messages on every node. Clients that send
// at their own pace are not waited for. A longer wait would collect more of their requests as well, but only
// delay all replies.
type batching struct {
	timer   *time.Timer // wakes the loop when a wait is over; nil: entries never wait for clients
	limit   time.Duration
	awaited int // proposals to wait for; 0: don't wait
	until   time.Duration
	bytes   int  // of the proposals that have arrived since the last entry
	full    bool // the last entry had batchEnough bytes
	// missing is how many of the awaited proposals were not submitted yet. Any goroutine may use it.
	missing atomic.Int64
	pace    pace

	// How many clients are prompt: their next request comes within limit. Entries are numbered from 1.
	entry     uint32
	lastEntry map[uint64]uint32 // by client: the entry with its last proposal
	committed [8]time.Duration  // by entry number modulo 8: when it was committed
	prompt    int               // share of the recent proposals, as a part of promptAll
}

// beginEntry starts a new entry. addClient notes that it has a proposal of a client.
func (b *batching) beginEntry() {
	b.entry, b.bytes, b.full = b.entry+1, 0, b.bytes >= batchEnough
	b.until = 0 // the timer is free for the wait for this entry's commit
	b.missing.Store(0)
	if b.lastEntry == nil || len(b.lastEntry) > clientsKept {
		b.lastEntry = make(map[uint64]uint32)
	}
}

func (b *batching) addClient(client uint64) { b.lastEntry[client] = b.entry }

// arrived notes that a proposal of a client has arrived.
func (b *batching) arrived(client uint64, size int, now time.Duration) {
	b.bytes += size
	if client == 0 {
		return
	}
	last, share := b.lastEntry[client], 0
	if last > 0 && b.entry-last < uint32(len(b.committed)) && now-b.committed[last%uint32(len(b.committed))] < b.limit {
		share = promptAll
	}
	b.prompt += (share - b.prompt) / promptWindow
}

// entryCommitted notes that the last entry was committed, took after it was proposed. It had answered proposals
// of this node's clients, and waiting proposals are in the queue already.
func (b *batching) entryCommitted(answered, waiting int, took, now time.Duration) {
	b.committed[b.entry%uint32(len(b.committed))] = now
	b.limit = min(batchWaitFactor*took, batchWaitMax)
	if b.timer == nil || answered+waiting == 0 || b.prompt < promptMin {
		b.until = 0 // the timer may have served another wait since
		return
	}
	late := answered*(promptAll-b.prompt)/promptAll + (answered+waiting)/32
	b.awaited, b.until = answered+waiting-late, now+b.limit
	b.timer.Reset(b.limit)
	if !b.full && b.pace.quick() {
		b.missing.Store(int64(b.awaited - waiting))
	}
}

// expectsEntry says whether the next entry is expected soon.
func (b *batching) expectsEntry(now time.Duration) bool { return now < b.until }

// waits says whether the next entry should wait for more proposals than the queued ones.
func (b *batching) waits(queued int, now time.Duration) bool {
	if queued >= b.awaited || b.bytes >= batchEnough || now >= b.until {
		b.awaited = 0
	}
	return b.awaited > 0
}

// Awaited returns for how many more proposals the next entry is likely to wait. Until they are there, none is urgent.
func (g *Group) Awaited() int { return int(max(g.loop.batching.missing.Load(), 0)) }
