package fsm

import (
	"fmt"

	"redoubt/internal/redis/resp"
)

const (
	// A read is large if it holds more than 1/largeReadShare of the size limit in memory.
	largeReadShare = 64
	// A large read is quick if it holds at most 1/quickReadShare of the limit, and does not use the disk.
	quickReadShare = 4
	// A read that holds at most 1/sparedReadShare of the limit never fails for lack of memory.
	sparedReadShare = 16
)

// A readSeat admits one large read at a time.
type readSeat chan struct{}

// largeReadSeats bound the memory of reads outside the log. The size limit applies to a single call, and a node does
// not have enough memory for several calls that reach it. A read keeps that memory while it waits for the disk, so it
// cannot give up its seat meanwhile. It moves from the quick seat to the slow one instead, which lets the large reads
// of cached data pass.
type largeReadSeats struct{ quick, slow readSeat }

func newLargeReadSeats() largeReadSeats {
	return largeReadSeats{quick: make(readSeat, 1), slow: make(readSeat, 1)}
}

// throttleLargeRead acquires a seat if a read is large. Logged calls run one at a time anyway.
func (tx *Txn) throttleLargeRead(bytes, limit int64) {
	if bytes > limit/sparedReadShare && bytes < limit { // a script claims the whole limit, and watches its own memory
		tx.refuseIfExhausted(bytes, limit)
	}
	if bytes <= limit/largeReadShare || tx.InLog() {
		return
	}
	seats := &tx.env.largeReads
	// A script may go on to a tentative write, which cannot abort in order to change seats.
	if bytes <= limit/quickReadShare && tx.mode == modeRead && !tx.replies.inScript && !tx.replies.usesDisk {
		tx.acquireSeat(seats.quick)
	} else {
		tx.acquireSeat(seats.slow)
	}
}

// refuseIfExhausted ends a read that holds so many bytes if the process has no room for a copy of them, which a
// growing buffer needs. It checks once per megabyte. The size limit is the same on all nodes, so a small one would
// spend its time collecting garbage or be killed before the read reaches it. Writes must have the same result
// everywhere, and streamed replies must continue.
func (tx *Txn) refuseIfExhausted(bytes, limit int64) {
	isRead := tx.mode == modeRead || tx.mode == modeBetween
	if !isRead || tx.env.exhausted == nil || bytes>>20 == tx.replies.checkedMB {
		return
	}
	tx.replies.checkedMB = bytes >> 20
	if tx.env.exhausted(bytes) {
		tx.replies.checkedMB = 0
		tx.refuse(resp.NewError(fmt.Sprintf("ERR this node has too little memory left for this read, which may "+
			"otherwise hold %d MB (cache-bytes): ask for fewer elements at a time, or give it more memory", limit>>20)))
	}
}

func (tx *Txn) hasQuickSeat() bool { return tx.replies.seat == tx.env.largeReads.quick }

// noteDiskUse records that the current call has waited for the disk, or is about to iterate over it. A read cannot
// abort in the middle of a lookup, so it leaves the quick seat in its next AddCost.
func (tx *Txn) noteDiskUse() {
	tx.replies.usesDisk = true
	if tx.hasQuickSeat() {
		tx.cost.setLimit(1)
	}
}

func (tx *Txn) vacateQuickSeat() {
	if tx.hasQuickSeat() && tx.replies.usesDisk {
		tx.acquireSeat(tx.env.largeReads.slow)
	}
}

// acquireSeat moves a read to a seat, unless it has the slow one. Any number of reads may be waiting, so a command must
// not hold on to its partial result while it waits: it aborts, and executor.readThrottled reruns it. Tentative writes
// and streamed replies cannot be rerun, and wait in place.
func (tx *Txn) acquireSeat(seat readSeat) {
	if tx.isSeated(seat) {
		return
	}
	tx.detach() // release the read lock first, or the log would wait as well
	if tx.rows.MustRetry() || tx.failed() {
		panic(cutOff{})
	}
	switch {
	case tx.trySeat(seat):
	case tx.mode == modeRead:
		tx.replies.awaitedSeat = seat
		panic(cutOff{})
	case !tx.waitForSeat(seat):
		tx.refuse(errSearchTimeout)
	}
}

func (tx *Txn) isSeated(seat readSeat) bool {
	return tx.replies.seat == seat || tx.replies.seat == tx.env.largeReads.slow
}

func (tx *Txn) trySeat(seat readSeat) bool {
	select {
	case seat <- struct{}{}:
		tx.replaceSeat(seat)
	default:
	}
	return tx.isSeated(seat)
}

// replaceSeat releases the read's seat, if any, and records the one that it has acquired, if any.
func (tx *Txn) replaceSeat(seat readSeat) {
	if old := tx.replies.seat; old != nil {
		<-old
	}
	tx.replies.seat = seat
}

// waitForSeat returns false if the TIMEOUT of a search passes first.
func (tx *Txn) waitForSeat(seat readSeat) bool {
	tx.rows.Idle()
	defer tx.restartSlice()
	var timeout <-chan struct{}
	if deadline := tx.cost.search.deadline; deadline != 0 && tx.request.timer != nil {
		var stop func()
		timeout, stop = tx.request.timer(deadline - tx.request.clock())
		defer stop()
	}
	select {
	case seat <- struct{}{}:
		tx.replaceSeat(seat)
		return true
	case <-timeout:
		return false
	}
}

// willKeep declares memory that a call needs outside any limit, such as a row too large for the cache. If that makes it
// a large read, it acquires the slow seat. It has no effect in the log.
func (tx *Txn) willKeep(bytes int64) {
	limit := tx.UnitBytes()
	if tx.mode == modeInspect || tx.InLog() || limit == 0 || bytes <= limit/largeReadShare {
		return
	}
	// Detaching writes the buffers, which is not worth it for a read that need not wait.
	if slow := tx.env.largeReads.slow; !tx.rows.MayDetach() || !tx.trySeat(slow) {
		tx.acquireSeat(slow)
	}
}

// watchMemory is a backstop for memory that commands do not account for. A command that allocates a lot also
// accumulates cost, so under memory pressure every long read is treated as large. Scripts are exempt: they track their
// own memory, and might never release the seat.
func (tx *Txn) watchMemory() {
	if tx.env.memoryShort == nil || !tx.mode.isCall() || tx.replies.inScript {
		return
	}
	if tx.env.memoryShort() {
		tx.acquireSeat(tx.env.largeReads.slow)
	}
}

// releaseLargeRead releases the seat of a call that has ended, if it holds one. From then on, the reply is charged to
// the request's quota (Request.Room).
func (tx *Txn) releaseLargeRead() {
	if tx.replies.seat != nil {
		tx.rows.Idle() // it keeps the last row that was read
		tx.replaceSeat(nil)
	}
}
