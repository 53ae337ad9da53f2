package fsm

import (
	"fmt"
	"math"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
	"redoubt/internal/redis/resp"
)

// A unit is the scope of atomic execution: one call, or all the calls of a transaction. Every node executes it, and may
// replay it after a restart, so a unit that crashed one node would take down the cluster. A unit that panics or exceeds
// its limits is therefore rolled back, with the same error on all nodes.
//
// Entries also have limits. Once they are reached, the remaining requests in the entry are postponed and their nodes
// propose them again. This is invisible to clients, and ensures that no entry takes much longer than its largest unit.
//
// The limits apply from cluster version 2 on. They are based on deterministic accounting (see cost.go), not on the
// actual work, which depends on each node's caches.
const (
	// unitCostMax and unitBytesMin limit the cost of a unit (see cost.go) and the bytes of the rows that it changes.
	// Settings.UnitMB can raise the second limit.
	unitCostMax  = 200_000_000
	unitBytesMin = 128 << 20
	// entryCostMax and entryBytesMax are what the units of an entry may reach before the rest is postponed.
	entryCostMax  = 10_000_000
	entryBytesMax = 16 << 20
)

// paddingMax is how many zero bytes one entry may add to values.
const paddingMax = 1 << 30

// entryState is what the calls of one log entry share.
type entryState struct {
	index, seed uint64
	halvings    uint8  // scales the limits down in tests: see Options.Halvings
	writes      uint64 // calls that write so far, including the current one
	collections uint64 // collections that got an id
	bytes       int64  // changed or returned by the finished units
	padding     int64  // zero bytes added to values: see Txn.Pad
	work        Work
	lasting     []byte // a long argument that the state may keep without a copy: see Batch.retainableArgument
}

// callSeed returns the random seed of the current call.
func (e *entryState) callSeed() uint64 {
	return layout.Mix(e.seed + layout.Mix(e.index+layout.Mix(e.writes)))
}

// isFullWith reports whether adding cost and bytes would bring the entry to one of its limits.
func (e *entryState) isFullWith(cost, bytes int64) bool {
	return e.work.Cost+cost >= entryCostMax>>e.halvings || e.bytes+bytes >= entryBytesMax>>e.halvings
}

func (e *entryState) pad(bytes int64) bool {
	if e.padding+bytes > paddingMax>>e.halvings {
		return false
	}
	e.padding += max(0, bytes)
	return true
}

// Work is what an entry has cost, and what this node has done for it. Tests compare the two.
type Work struct {
	Cost         int64 // of the units of the entry, the same on all nodes: see cost.go
	ReadCost     int64 // of the reads between its writes
	Rows         int64 // how often a row or a page was looked up or stored
	LoadedBytes  int64 // of the rows and pages that were read from the engine
	ChangedBytes int64 // of the rows and pages that its units have changed, even if they were undone
}

// unitState is the state of the unit that is being executed.
type unitState struct {
	together bool       // the unit is a transaction
	bytesMax int64      // of the rows that the unit may change; 0: no limit
	failure  resp.Reply // the error with which the unit will be undone
	views    openViews  // of its replies, which nobody receives if it is undone

	maintenance  bool  // see Txn.beginMaintenance
	messageBytes int64 // see Txn.chargeMessages
	texts        recentTexts
	expired      expiryCounts
	firstDenied  int // its first element of requestResult.denied
}

// cutOff is the panic that ends a unit.
type cutOff struct{}

var (
	errUnitCost = resp.NewFailure(resp.CauseCost,
		"ERR this would keep all nodes busy for too long, and was not executed: "+
			"do it in several steps")
	errNamedCost = resp.NewFailure(resp.CauseCost, fmt.Sprintf("ERR this would keep all nodes busy for too long "+
		"(more than %d million steps of work), and was not executed: do it in several steps", unitCostMax/1_000_000))
	errAllowance = resp.NewFailure(resp.CauseAllowance, "TRYAGAIN this write has to wait for disk space")
	errAwaited   = resp.NewFailure(resp.CauseAwaited, "TRYAGAIN this script has to wait for blocked clients")
	errUnitPanic = resp.NewError("ERR internal error: this call has failed on all nodes and has changed nothing. " +
		"The log of the server says more")
)

// ErrUnitBytes returns the error for a unit whose changes exceed the size limit.
func ErrUnitBytes(limit int64) resp.Reply {
	return resp.NewError(fmt.Sprintf("ERR this would change more than %d MB at once, and was not executed: "+
		"do it in several steps, or give all nodes larger caches (cache-bytes)", limit>>20))
}

// CutOff ends a call that writes, and the transaction that it belongs to, with an error. It panics. None of their
// writes remain, even if the caller recovers.
func (tx *Txn) CutOff(reply resp.Reply) { tx.unit.abort(reply) }

func (u *unitState) abort(reply resp.Reply) {
	u.failure = reply
	panic(cutOff{})
}

// checkBytes aborts the unit if bytes exceeds its size limit.
func (u *unitState) checkBytes(bytes int64) {
	if u.bytesMax > 0 && bytes > u.bytesMax {
		u.abort(ErrUnitBytes(u.bytesMax))
	}
}

// NotePanic reports a panic that the caller has recovered, and makes sure that the unit is undone. The panic of a
// read that will run again means nothing.
func (tx *Txn) NotePanic(cause any) {
	_, isCutOff := cause.(cutOff)
	isVoid := !tx.InLog() && tx.willRerun()
	if isCutOff || isVoid {
		return
	}
	if reply := tx.env.reportPanic(cause); tx.mode.writes() {
		tx.unit.failure = reply
	}
}

// UnitBytes returns how many bytes of rows a unit may change, or 0 if there is no limit. The same limit applies to
// the memory of a script in the log, even if the script only reads.
func (tx *Txn) UnitBytes() int64 {
	if tx.isUnbounded() {
		return 0
	}
	return tx.env.scaled(SizeLimit(tx.ks.Settings.UnitMB))
}

// SizeLimit returns the size limit in bytes for a value of Settings.UnitMB.
func SizeLimit(unitMB uint32) int64 { return max(int64(unitMB)<<20, unitBytesMin) }

// RowOverhead is what a changed row counts against the size limit besides its key and value.
const RowOverhead = cache.EntryOverhead

// boundBytes aborts the unit if its changes exceed its size limit.
func (tx *Txn) boundBytes() { tx.unit.checkBytes(tx.changes.Charged()) }

// spendAllowance charges a finished unit to its request, and fails the unit if that exceeds the allowance. Letting the
// unit finish tells the proposer how much to ask for.
func (tx *Txn) spendAllowance() {
	written := tx.changes.Written()
	if written > 0 && tx.allowanceLeft() < 0 && !tx.unit.maintenance {
		tx.unit.failure = errAllowance
		tx.unit.failure.Int = written
	}
	tx.result.written += written
}

// allowanceLeft returns how many more bytes the current unit may write.
func (tx *Txn) allowanceLeft() int64 {
	if tx.request.allowance == 0 {
		return math.MaxInt64
	}
	return tx.request.allowance - tx.result.written - tx.changes.Written()
}

// AddScriptCost charges the entry for a script's own cost, excluding its commands. The script itself is limited by
// Settings.Instructions instead of unitCostMax.
func (tx *Txn) AddScriptCost(units int64) {
	if tx.mode.writes() {
		tx.entry.work.Cost += max(units, 0)
	} else if !tx.rows.MayDetach() {
		tx.cost.ofReads += max(units, 0)
	}
}

// Awaited returns Request.Awaited in the log, and otherwise nil.
func (tx *Txn) Awaited() []byte { return tx.request.awaited }

// YieldToWaiters rolls back the current unit, and ends its request: see Request.Yielded. It panics.
func (tx *Txn) YieldToWaiters() { tx.CutOff(errAwaited) }

// mustWait reports whether the last unit was rolled back because it wrote to a locked key, touched a migrating slot,
// yielded to blocked clients, or needs more subscriber counts or a larger allowance.
func (tx *Txn) mustWait() bool {
	switch tx.unit.failure.Cause {
	case resp.CauseKeyLocked, resp.CauseSlotMigrating, resp.CauseAwaited, resp.CauseUncounted, resp.CauseAllowance:
		return true
	}
	return false
}

// explainWait records in req why its last unit must wait.
func (tx *Txn) explainWait(req *Request) {
	switch tx.unit.failure.Cause {
	case resp.CauseAllowance:
		req.Needed = tx.unit.failure.Int
	case resp.CauseAwaited:
		req.Yielded = true
	case resp.CauseUncounted:
		req.Uncounted = append(req.Uncounted, payload.Miss{
			Call:      &req.Calls[tx.request.call].Args[0],
			Questions: tx.result.uncounted,
		})
	default:
		req.Held = true
	}
	req.Moving = tx.metMovingSlot()
}

func (tx *Txn) metMovingSlot() bool { return tx.unit.failure.Cause == resp.CauseSlotMigrating }
