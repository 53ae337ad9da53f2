package fsm

import (
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// While a cluster follows a Redis server, only that server's replication stream may change its keys. In particular,
// keys are not expired or evicted until the server deletes them. A full sync is loaded into staged databases, which
// stay invisible to clients until they atomically replace the live ones. See docs/internals/design/following.md.

// Following returns whether the cluster follows a server.
func (tx *Txn) Following() Following { return tx.ks.Settings.Following }

// SetFollowing changes whether the cluster follows a server, and the record of that.
func (tx *Txn) SetFollowing(active bool, record string) {
	if !tx.mayChange() {
		return
	}
	if active && !tx.ks.Settings.Following.Active { // the keys of the server will replace those that replicas have
		tx.replication().EndLineage()
	}
	tx.ks.Settings.Following.Active = active
	tx.ks.Settings.Following.Record = record
}

// RefusesWrites reports whether keys must not be changed, because the cluster follows a server or is fenced, or
// this node is read-only.
func (tx *Txn) RefusesWrites() bool {
	everywhere := tx.ks.Settings.Following.Active || tx.replication().IsFenced()
	return everywhere && tx.mode != modeReplay || !tx.mode.writes() && tx.request.noWrites
}

// Replays reports whether the current command is being replayed from a server that the cluster follows.
func (tx *Txn) Replays() bool { return tx.clock.noExpiry }

// InTransaction reports whether the call is one of several that happen as a whole or not at all.
func (tx *Txn) InTransaction() bool { return tx.unit.together }

// ExpiredUntil returns the latest expiry time that has passed. It is 0 during Replay.
func (tx *Txn) ExpiredUntil() int64 { return tx.clock.expiredUntil() }

// Stage creates empty staged databases, and deletes earlier ones.
func (tx *Txn) Stage() {
	tx.DropStaged()
	tx.Fail(tx.ks.Stage())
}

// DropStaged deletes the staged databases, if there are any.
func (tx *Txn) DropStaged() { tx.ks.Unstage(tx.changes.DropSpace) }

// StagedKeys returns the number of keys in the staged databases, and in those that they will replace.
func (tx *Txn) StagedKeys() (staged, present int64) { return tx.ks.StagedKeys() }

// SwitchToStaged replaces all keys and libraries by the staged ones.
func (tx *Txn) SwitchToStaged() {
	tx.swapStaged()
	tx.DropStaged()
	for db := range Databases {
		tx.noteReplaced(db)
		tx.noteArrival(db)
	}
	if tx.Version() >= gate.IndexStructures { // the version or the settings may have changed during the copy
		tx.scheduleIndexSteps()
	}
}

func (tx *Txn) swapStaged() {
	for db := range tx.ks.DBs {
		tx.changeDB(db)
	}
	tx.ks.SwapStaged()
}

// Replay runs commands of the server that the cluster follows. If there are staged databases, the commands work on
// those and cause no notifications.
func (tx *Txn) Replay(run func()) {
	tx.clock.noExpiry = true
	defer func() { tx.clock.noExpiry = false }()
	defer tx.Use(tx.db)
	if tx.ks.StagedDBs() == nil {
		tx.runAs(modeReplay, run)
		return
	}
	events := tx.ks.Settings.Events
	tx.ks.Settings.Events = 0
	tx.swapStaged()
	tx.runAs(modeReplay, run) // after a panic the unit is undone
	tx.swapStaged()
	tx.ks.Settings.Events = events
}

// Try is an Attempt that may panic or exceed the limits of the unit. In that case only the attempt is undone, and Try
// returns the error that the unit would have got. The call should do little more afterwards.
func (tx *Txn) Try(run func()) (failure resp.Reply) {
	defer func() {
		if cause := recover(); cause != nil {
			tx.NotePanic(cause)
		}
		failure = tx.unit.failure
		tx.unit.failure = resp.Reply{}
		if failure.IsError() {
			tx.cost.setLimit(0)
		}
	}()
	tx.Attempt(func() bool {
		run()
		return !tx.unit.failure.IsError()
	})
	return failure
}

// FillsEntry reports whether the entry is full, including the work of the current call. A call that can leave work
// for another entry should then do so. Half of the request's allowance also counts as full, which leaves the other half
// for the call's last step.
func (tx *Txn) FillsEntry() bool {
	return tx.entry.isFullWith(tx.cost.ofCall, tx.changes.Charged()) || tx.allowanceLeft() < tx.changes.Written()
}

// ExpectNew asserts that key has never existed in the current database, which saves a Pebble lookup. A false assertion
// permanently corrupts the database's counters.
func (tx *Txn) ExpectNew(key []byte) {
	if !layout.IsSystemKey(key) {
		tx.expectInfo(key, &layout.RowInfo{})
	}
}
