package fsm

import (
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
)

// A logged call blocks the applier on every node, so units, entries and scripts have limits on their cost. All nodes
// must agree on whether a limit was hit, which rules out measuring time. Cost is instead computed from the operations
// that a call requests, ignoring node-local effects such as cache misses. One unit is roughly 100 ns.

// Costs in units, and numbers of bytes that cost one unit.
const (
	lookupCost           = 4
	storeCost            = 8
	pageCost             = 8
	rowCost              = 16
	walkCost             = 100
	grownBytesPerUnit    = 16 // added to the data set
	copiedBytesPerUnit   = 64 // read or overwritten
	loadedBytesPerUnit   = 64 // of a page that is longer than usual
	searchedBytesPerUnit = 64 // searched one entry after the other
)

// watchCost is the interval at which a long read checks for an interruption and for memory pressure.
const watchCost = 50_000

// costMeter accumulates call costs. Its per-operation methods return a price, which the caller passes to Txn.AddCost.
type costMeter struct {
	ofCall  int64
	limit   int64 // for ofCall; 0: none
	ofUnit  int64 // of the earlier calls of the unit
	ofReads int64 // of the earlier reads of a request that also writes
	search  searchWatch

	// Before gate.CheapScans, an iteration that follows a write is charged for all rows that the call has used.
	overlay      int64 // the price of those rows
	overlayStale bool
}

func (m *costMeter) beginCall(limit int64) {
	m.ofCall = 0
	m.limit = limit
	m.search = searchWatch{}
	m.overlay = 0
	m.overlayStale = false
}

// add adds to the cost of the call, and reports whether the cost exceeds the limit.
func (m *costMeter) add(units int64) (exceeded bool) {
	m.ofCall += units
	return m.ofCall > m.limit && m.limit != 0
}

// setLimit changes the limit of the current call. 0 removes it.
func (m *costMeter) setLimit(limit int64) { m.limit = limit }

// endWrite ends a call of a unit that has several calls.
func (m *costMeter) endWrite() {
	m.ofUnit += m.ofCall
	m.ofCall = 0
}

// endUnit ends a unit and returns its cost.
func (m *costMeter) endUnit() (cost int64) {
	cost = m.ofUnit + m.ofCall
	m.ofUnit = 0
	m.ofCall = 0
	m.limit = 0
	return cost
}

// endRead ends a call that only reads, and returns its cost. The limit ends with the call: in the log, the watched keys
// of the next request are compared before any call begins, and that must succeed on all nodes.
func (m *costMeter) endRead() (cost int64) {
	cost = m.ofCall
	m.ofCall = 0
	m.limit = 0
	m.ofReads += cost
	return cost
}

// waive makes all work free until resume is called.
func (m *costMeter) waive() (resume func()) {
	cost := m.ofCall
	overlay := m.overlay
	limit := m.limit
	m.limit = 0
	return func() {
		m.ofCall = cost
		m.overlay = overlay
		m.limit = limit
	}
}

// lookup returns the price of finding a row, which may be nil.
func (m *costMeter) lookup(row *Row) int64 {
	m.overlay++
	if row == nil || row.Kind == String {
		return lookupCost
	}
	return lookupCost + int64(len(row.Value))/searchedBytesPerUnit
}

// page returns the price of reading a page, which may be nil, at a cluster version.
func (m *costMeter) page(row *Row, version uint32) int64 {
	m.overlay++
	if row == nil || version < gate.BoundedCalls {
		return pageCost
	}
	return pageCost + loadCost(int64(len(row.Value)))
}

// store returns the price of storing a row or page of the given size that adds growth bytes to the data set.
func (m *costMeter) store(size int, growth int64) int64 {
	cost := storeCost + int64(size)/copiedBytesPerUnit
	m.overlay += cost
	m.overlayStale = true
	return cost + max(0, growth)/grownBytesPerUnit
}

// walk returns the price of beginning an iteration over keys at a cluster version.
func (m *costMeter) walk(version uint32) int64 {
	if !m.overlayStale || version >= gate.CheapScans {
		return walkCost
	}
	m.overlayStale = false
	return walkCost + m.overlay
}

// loadCost returns the price of reading a row from the engine. Only what exceeds the size of a page counts.
func loadCost(size int64) int64 { return max(size-btree.PageBytes, 0) / loadedBytesPerUnit }

// Cost returns the cost of the call so far.
func (tx *Txn) Cost() int64 { return tx.cost.ofCall }

// AddCost adds the cost of work on a value, besides its lookup and storage. When the cost exceeds its limit, a call in
// the log is rejected, and a read continues on a snapshot.
func (tx *Txn) AddCost(units int64) {
	tx.progress(units)
	if !tx.cost.add(units) {
		return
	}
	if tx.mode == modeDraft && tx.Cost() < draftCostMax && tx.env.interrupted.Err() == nil {
		tx.cost.setLimit(tx.Cost() + attachedCostMax) // to check for an interruption again
		return
	}
	if tx.InLog() && tx.Version() >= gate.NamedLimits {
		tx.refuse(errNamedCost)
	} else if tx.InLog() {
		tx.refuse(errUnitCost)
	}
	tx.cost.setLimit(tx.Cost() + watchCost)
	tx.detach()
	if tx.willRerun() {
		panic(cutOff{})
	}
	tx.failIfInterrupted()
	tx.vacateQuickSeat()
	tx.watchMemory()
}

// AddByteCost adds the cost of reading a number of bytes.
func (tx *Txn) AddByteCost(bytes int64) { tx.AddCost(bytes / copiedBytesPerUnit) }

// WillVisit must be called before a command visits many elements, so that a long read releases the read lock first. It
// adds no cost in the log.
func (tx *Txn) WillVisit(elements int64) {
	if !tx.InLog() {
		tx.AddCost(elements)
	}
}

// AddWork is AddCost for work that counts only in the log, and only from gate.CostOfWork on.
func (tx *Txn) AddWork(units int64) {
	if tx.InLog() && tx.Version() >= gate.CostOfWork {
		tx.AddCost(units)
	}
}

func (tx *Txn) costStore(size int, growth int64) { tx.AddCost(tx.cost.store(size, growth)) }

func (tx *Txn) costWalk() {
	tx.replies.seen.open = true
	tx.noteDiskUse()
	tx.AddCost(tx.cost.walk(tx.Version()))
}

// Pad accounts for zero padding that a command is about to add to a value, and reports whether it is allowed. A tiny
// command can request a huge amount of padding, all of which stays in memory until the end of the entry.
func (tx *Txn) Pad(bytes int64) bool { return tx.entry.pad(bytes) }

// resetReads gives the next reads between writes a limit of their own.
func (m *costMeter) resetReads() { m.ofReads = 0 }
