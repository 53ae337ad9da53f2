package fsm

import (
	"slices"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/redis/replication"
)

// Attempt runs a part of a call. If run returns false or panics, all its writes and messages are undone, and
// the current database is the one from before. The panic continues. Attempts may be nested.
func (tx *Txn) Attempt(run func() (keep bool)) {
	tx.attempts++
	defer func() { tx.attempts-- }()
	if !tx.InLog() { // a read has nothing to undo
		db := tx.db
		if !run() {
			tx.db = db
		}
		return
	}
	var s savepoint
	tx.save(&s)
	done := false
	defer func() {
		if done {
			tx.keep(&s)
		} else {
			tx.rollback(&s)
		}
	}()
	done = run()
}

// Attempts returns how many nested attempts are running.
func (tx *Txn) Attempts() int { return tx.attempts }

// savepoint is the state of a transaction before an attempt or a unit.
type savepoint struct {
	globals     keyspace.Globals
	databases   databaseMark
	db          int
	inScript    bool
	collections uint64
	caller      string
	checked     uint64
	expired     expiryCounts
	events      eventMark
	replicated  replication.Mark
	changes     changeset.Savepoint
}

func (tx *Txn) save(s *savepoint) {
	s.globals = tx.ks.Globals
	s.databases = tx.savedDBs.begin()
	s.db = tx.db
	s.inScript = tx.replies.inScript
	s.collections = tx.entry.collections
	s.caller = tx.request.caller
	s.checked = tx.request.checked
	s.expired = tx.unit.expired
	tx.events.mark(&s.events)
	s.replicated = tx.replicator.Mark()
	tx.changes.Save(&s.changes)
}

func (tx *Txn) keep(s *savepoint) {
	tx.changes.Keep(&s.changes)
	tx.savedDBs.keep(s.databases)
}

func (tx *Txn) rollback(s *savepoint) {
	tx.workspace.forgetChanges()
	tx.changes.Rollback(&s.changes)
	if tx.mode != modeDraft {
		tx.cursors = *tx.env.expiry.Cursors()
		tx.cursors.Lower(tx.changes.EarliestExpiry())
	}
	tx.events.rollback(&s.events)
	tx.replicator.Rollback(s.replicated)
	tx.ks.Globals = s.globals
	tx.savedDBs.rollback(s.databases, tx.ks)
	tx.db = s.db
	tx.replies.inScript = s.inScript
	tx.entry.collections = s.collections
	tx.request.caller = s.caller
	tx.request.checked = s.checked
	tx.unit.expired = s.expired
}

// changeDB returns a database for modification. All database changes must go through it so that they can be undone.
func (tx *Txn) changeDB(db int) *keyspace.Database {
	d := &tx.ks.DBs[db]
	tx.savedDBs.record(db, d)
	return d
}

// databaseLog is an undo log for database metadata. Most calls change a single database, and copying all of them at
// every savepoint would be a significant part of a short call's cost.
type databaseLog struct {
	records []databaseRecord
	unsaved databaseSet // those that the innermost attempt has not recorded; empty outside of attempts
}

// databaseSet has a bit for each database.
type databaseSet uint32

type databaseRecord struct {
	db     int
	before keyspace.Database
}

// databaseMark is the state of a databaseLog before an attempt.
type databaseMark struct {
	records int
	unsaved databaseSet
}

func (l *databaseLog) begin() databaseMark {
	m := databaseMark{len(l.records), l.unsaved}
	l.unsaved = 1<<keyspace.AllDatabases - 1
	return m
}

func (l *databaseLog) record(db int, d *keyspace.Database) {
	if l.unsaved&(1<<db) != 0 {
		l.unsaved &^= 1 << db
		n := len(l.records)
		l.records = slices.Grow(l.records, 1)[:n+1]
		l.records[n].db = db
		l.records[n].before = *d
	}
}

// keep ends an attempt. The enclosing attempt inherits the records that it does not have itself.
func (l *databaseLog) keep(m databaseMark) {
	inner := l.end(m)
	for i := range inner {
		l.record(inner[i].db, &inner[i].before)
	}
}

func (l *databaseLog) rollback(m databaseMark, ks *keyspace.State) {
	for _, r := range l.end(m) {
		ks.DBs[r.db] = r.before
	}
}

// end removes and returns the records of the innermost attempt.
func (l *databaseLog) end(m databaseMark) []databaseRecord {
	inner := l.records[m.records:]
	l.records = l.records[:m.records]
	l.unsaved = m.unsaved
	return inner
}
