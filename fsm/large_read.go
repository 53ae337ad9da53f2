package fsm

// A read is large if it holds more than 1/largeReadShare of the limit in memory. It must first acquire a semaphore that
// admits one large read per node.
const largeReadShare = 64

// throttleLargeRead lets large reads run one at a time. The limit applies to a single call, and a node does not have
// enough memory for several calls that reach it. Logged calls run one at a time anyway.
func (tx *Txn) throttleLargeRead(bytes, limit int64) {
	if bytes > limit/largeReadShare && !tx.InLog() {
		tx.acquireLargeRead()
	}
}

// acquireLargeRead acquires the large-read semaphore. Any number of reads may be waiting for it, so a command must not
// hold on to its partial result while it waits: it aborts, and executor.readThrottled reruns it. Tentative writes and
// streamed replies cannot be rerun, and wait in place.
func (tx *Txn) acquireLargeRead() {
	if tx.replies.holdsLargeRead {
		return
	}
	tx.detach() // release the read lock first, or the log would wait as well
	if tx.rows.MustRetry() || tx.failed() {
		panic(cutOff{})
	}
	switch {
	case tx.tryAcquireLargeRead():
	case tx.mode == modeRead:
		tx.replies.needsLargeRead = true
		panic(cutOff{})
	case !tx.waitForLargeRead():
		tx.refuse(errSearchTimeout)
	}
}

func (tx *Txn) tryAcquireLargeRead() bool {
	select {
	case tx.env.largeRead <- struct{}{}:
		tx.replies.holdsLargeRead = true
	default:
	}
	return tx.replies.holdsLargeRead
}

// waitForLargeRead returns false if the TIMEOUT of a search passes first.
func (tx *Txn) waitForLargeRead() bool {
	tx.rows.Idle()
	var timeout <-chan struct{}
	if deadline := tx.cost.search.deadline; deadline != 0 && tx.request.timer != nil {
		var stop func()
		timeout, stop = tx.request.timer(deadline - tx.request.clock())
		defer stop()
	}
	select {
	case tx.env.largeRead <- struct{}{}:
		tx.replies.holdsLargeRead = true
	case <-timeout:
	}
	return tx.replies.holdsLargeRead
}

// willKeep declares memory that a call needs outside any limit, such as a row too large for the cache. If that makes it
// a large read, it acquires the semaphore. It has no effect in the log.
func (tx *Txn) willKeep(bytes int64) {
	limit := tx.UnitBytes()
	if tx.mode == modeInspect || tx.InLog() || limit == 0 || bytes <= limit/largeReadShare {
		return
	}
	// Detaching writes the buffers, which is not worth it for a read that need not wait.
	if !tx.rows.MayDetach() || !tx.tryAcquireLargeRead() {
		tx.acquireLargeRead()
	}
}

// watchCost is the cost after which a long read looks at the memory of the process again.
const watchCost = 50_000

// watchMemory is a backstop for memory that commands do not account for. A command that allocates a lot also
// accumulates cost, so under memory pressure every long read is treated as large. Scripts are exempt: they track their
// own memory, and might never release the semaphore.
func (tx *Txn) watchMemory() {
	if tx.env.memoryShort == nil || !tx.mode.isCall() || tx.replies.inScript {
		return
	}
	tx.cost.setLimit(tx.Cost() + watchCost)
	if tx.env.memoryShort() {
		tx.acquireLargeRead()
	}
}

// releaseLargeRead releases the semaphore for large reads, if the call holds it. It is called when a call has ended.
// From then on, the reply is charged to the request's quota (Request.Room).
func (tx *Txn) releaseLargeRead() {
	if tx.replies.holdsLargeRead {
		tx.rows.Idle() // it keeps the last row that was read
		<-tx.env.largeRead
		tx.replies.holdsLargeRead = false
	}
}
