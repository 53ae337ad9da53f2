package fsm

import (
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/expiry"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
)

// Txn is the keyspace as one command sees it. A command must not use it after it has returned, nor in
// another goroutine.
//
// Methods return no errors. The first error is recorded, lookups find nothing from then on, and the machine
// discards the replies.
type Txn struct {
	env     *environment
	store   *store.Store
	rows    store.Reader    // the published rows, and the first error
	changes *changeset.Set  // the unpublished rows; nil unless mode.seesChanges
	ks      *keyspace.State // includes the changes
	cursors expiry.Cursors  // include the changes
	clock   callClock
	events  eventLog
	draft   *Draft // the result of modeDraft

	prefetcher *prefetcher // nil in drafts and views
	workspace  *workspace  // nil except in the applier
	savedDBs   databaseLog
	replicator replicator

	// The entry, the request and the unit that the current call belongs to.
	entry   entryState
	request requestInput
	result  requestResult
	unit    unitState

	// The current call.
	mode     mode
	db       int
	attempts int // see Attempt
	cost     costMeter
	watch    stopwatch
	replies  replyBudget
	lookups  lookupCounter
	random   randomSource
	ahead    readAhead

	pageKeyBuffer [layout.PageKeySize]byte
}

// setRequest prepares the transaction for the calls of a request. A nil request ends the previous one.
func (tx *Txn) setRequest(req *Request) {
	tx.result = requestResult{}
	if req == nil {
		tx.request = requestInput{}
		tx.rows.NoTouch = false
		return
	}
	tx.request = requestInput{
		caller:    req.Caller,
		checked:   req.Users,
		client:    req.Client,
		protocol:  req.Protocol,
		census:    req.Census,
		clustered: req.Clustered,
		noWrites:  req.NoWrites,
		tries:     req.Tentative,
		onRead:    req.OnRead,
		trace:     req.Trace,
		abandoned: req.Abandoned,
		quota:     replyQuota{ask: req.Room, taken: req.Replied},

		atomic:        req.Atomic,
		clock:         req.Clock,
		timer:         req.Timer,
		searchTimeout: req.SearchTimeout,
		queued:        req.Queued,
		origin:        req.Origin,
		meter:         req.Meter,
	}
	tx.rows.NoTouch = req.NoTouch
}

// NextCommand prepares for the current call's next command; a script may run many. It invalidates the rows and
// collections obtained by earlier commands. For count and notify, see CountLookups.
func (tx *Txn) NextCommand(count, notify bool) {
	if tx.InLog() {
		tx.changes.FreeReplaced()
		tx.workspace.endCommand()
	}
	tx.replies.beginCommand()
	tx.CountLookups(count, notify)
}

// Now returns the time of the call in milliseconds since 1970.
func (tx *Txn) Now() int64 { return tx.clock.now }

// DB returns the logical database that the methods for keys use.
func (tx *Txn) DB() int { return tx.db }

// Use switches to another logical database and returns the previous one.
func (tx *Txn) Use(db int) int {
	old := tx.db
	tx.db = db
	return old
}

// space returns the space of the current database.
func (tx *Txn) space() uint32 { return tx.ks.DBs[tx.db].Space }

// CanWrite reports whether the call may change the state. Otherwise it is a read.
func (tx *Txn) CanWrite() bool { return tx.mode.writes() }

// InLog reports whether the call runs as part of a log entry, as a write or as a read between writes.
func (tx *Txn) InLog() bool { return tx.mode.seesChanges() }

// Clustered reports whether the call has the restrictions of a Redis Cluster.
func (tx *Txn) Clustered() bool {
	return tx.request.clustered || tx.Ownership() != nil && tx.ks.Placement() == nil
}

// SetInScript marks the following calls as coming from a script, which needs whole replies from LongReply.
func (tx *Txn) SetInScript(inScript bool) { tx.replies.setInScript(inScript) }

// InScript reports whether a script has made the call.
func (tx *Txn) InScript() bool { return tx.replies.inScript }

// Fail makes the machine discard the replies and return err. It is for errors that must never become a reply.
func (tx *Txn) Fail(err error) { tx.rows.Fail(err) }

func (tx *Txn) failed() bool { return tx.rows.Err() != nil }

// Aborted reports whether the reply of the call will be discarded, because something has failed or the read
// will run again.
func (tx *Txn) Aborted() bool {
	return tx.failed() || tx.clock.needsLogTime || tx.rows.MustRetry() || tx.result.needsLog && !tx.InLog()
}

// Rand returns the next random number of a call. In a write it is the same on every node.
func (tx *Txn) Rand() uint64 {
	if !tx.random.seeded && tx.mode.writes() {
		tx.random = randomSource{state: tx.entry.callSeed(), seeded: true}
	} else if !tx.random.seeded {
		tx.random = randomSource{state: tx.env.localSeed(tx.clock.logTime), seeded: true}
	}
	return tx.random.next()
}

// randomSource is a SplitMix64 generator.
type randomSource struct {
	state  uint64
	seeded bool
}

func (r *randomSource) next() uint64 {
	r.state += layout.Golden
	return layout.Mix(r.state)
}
