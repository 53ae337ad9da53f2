package fsm

import (
	"errors"
	"fmt"

	"redoubt/fsm/internal/indexing"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/index"
)

// HasIndexes reports whether the current database has search indexes.
func (tx *Txn) HasIndexes() bool { return tx.ks.DBs[tx.db].IndexRows != 0 }

// indexes returns the keeper of the indexes of the current database.
func (tx *Txn) indexes() indexing.Keeper { return indexing.Of(IndexesOf(tx)) }

// scheduleIndexSteps schedules background index work in every database that has indexes.
func (tx *Txn) scheduleIndexSteps() {
	defer tx.Use(tx.db)
	for db := range keyspace.Databases {
		tx.Use(db)
		if tx.HasIndexes() {
			IndexesOf(tx).ScheduleSteps()
		}
	}
}

// IndexesOf returns the current database of a transaction as search indexes see it.
func IndexesOf(tx *Txn) index.Database { return indexStore{typeStore{tx}} }

// indexStore adapts a Txn to index.Database and indexing.Rows, which document the methods.
type indexStore struct{ typeStore }

func (s indexStore) AddCost(units int64) {
	tx := s.tx
	tx.AddCost(units)
	if tx.cost.ofCall-tx.cost.search.checked >= clockCheckCost && !tx.InLog() {
		tx.watchSearch()
	}
}

func (s indexStore) Document(key []byte) *Row {
	tx := s.tx
	defer func(noTouch bool) {
		tx.rows.NoTouch = noTouch
		tx.rows.Document = false
	}(tx.rows.NoTouch)
	tx.rows.NoTouch = true
	tx.rows.Document = true
	row := tx.findKey(key)
	s.AddCost(tx.cost.lookup(row))
	if tx.visibilityOf(key, row, noneDropped) != visible {
		return nil
	}
	return new(*row) // a later change may reuse the memory of the row
}

func (s indexStore) DeleteDocument(key []byte) {
	if s.tx.Delete(key) {
		s.tx.Notify(EventGeneric, "del", key)
	}
}

// Scan includes expired, dropped and hidden keys. An indexing step cannot be aborted for its cost, so it must be able
// to stop in the middle of a long run of them.
func (s indexStore) Scan(cursor uint64, fn func(key []byte, row *Row) bool) (next uint64) {
	s.tx.detach()
	return s.tx.scanRows(cursor, nil, func(key []byte, row *Row) bool {
		return row.Kind == datatype.System || fn(key, row)
	})
}

func (s indexStore) PrepareScan() { s.tx.store.WriteSoon() }

func (s indexStore) ScheduleSteps() { taskQueue{s.tx}.add(stepIndexes, nil) }

func (s indexStore) Approximates() bool { return s.tx.ks.Settings.Approximates }

func (s indexStore) Keys() int64 { return s.Counters().Keys }

func (s indexStore) IndexRow(id uint64) []byte { return indexing.Load(s, id) }

func (s indexStore) SetIndexRow(id uint64, value []byte) { indexing.Store(s, id, value) }

func (s indexStore) CatalogCache() *index.Cache { return &s.tx.env.catalogs[s.tx.db] }

func (s indexStore) Counters() *keyspace.Database { return s.tx.changeDB(s.tx.db) }

func (s indexStore) Find(key []byte) *Row { return s.tx.findKey(key) }

func (s indexStore) StoreSystem(key []byte, row Row) (before, after layout.RowInfo) {
	before, after = s.tx.storeSystem(key, row)
	s.tx.costStore(len(row.Value), 0)
	return before, after
}

var (
	errSearchEnded = resp.NewError(
		"ERR the search was ended: it takes too long, its client has gone, or the node is stopping")
	errSearchTimeout = resp.NewError("Timeout limit was reached")
	errSnapshotGone  = errors.New(
		"ERR the snapshot of this search is gone: the node is stopping, or has replaced its data to catch up")
)

// A search outside the log checks its deadline every clockCheckCost units, and checks for cancellation every
// endCheckCost units.
const clockCheckCost, endCheckCost = 1 << 11, 1 << 20

// searchWatch is the state of Txn.watchSearch for one call.
type searchWatch struct {
	checked  int64 // the cost at the last check
	deadline int64 // by Request.Clock; 0: none
}

// watchSearch ends a long search outside the log. The work of other reads is limited by their data, but a query can
// multiply it.
func (tx *Txn) watchSearch() {
	w := &tx.cost.search
	before := w.checked
	w.checked = tx.Cost()
	if w.deadline != 0 && tx.request.clock() > w.deadline {
		tx.refuse(errSearchTimeout)
	}
	if before/endCheckCost != w.checked/endCheckCost &&
		(w.checked > draftCostMax || tx.env.interrupted.Err() != nil || tx.Node().Abandoned()) {
		tx.refuse(errSearchEnded)
	}
}

// SetTimeout ignores scripts, since it is not known yet whether one will write, and so run in the log.
func (s indexStore) SetTimeout(millis int64) {
	const nanosPerMilli, millisMax = 1_000_000, 1 << 32
	tx := s.tx
	if millis == index.DefaultTimeout {
		millis = tx.request.searchTimeout
	}
	if w := &tx.cost.search; millis > 0 && w.deadline == 0 && tx.Streams() && tx.request.clock != nil {
		w.deadline = tx.request.clock() + min(millis, millisMax)*nanosPerMilli - tx.request.queued
	}
}

func (s indexStore) Nanos() int64 {
	if tx := s.tx; !tx.InLog() && !tx.replies.inScript && tx.request.clock != nil {
		return tx.request.clock()
	}
	return 0
}

// Searching is like IndexesOf, for a command that returns a search reply unmodified. The result is an index.Reading if
// that reply goes straight to a client.
func (tx *Txn) Searching() index.Database {
	if tx.replies.inScript || tx.mode != modeRead && tx.mode != modeBetween {
		return IndexesOf(tx)
	}
	return &searchReading{indexStore: indexStore{typeStore{tx}}}
}

// searchReading implements index.Reading. A search only accesses the transaction through it, so Keep can move the
// search to a view by replacing one pointer.
type searchReading struct {
	indexStore
	firstRandom randomSource
}

func (s *searchReading) Protocol() int            { return s.tx.Protocol() }
func (s *searchReading) InTransaction() bool      { return s.tx.request.atomic || s.tx.request.marked }
func (s *searchReading) HasRoom(bytes int64) bool { return s.tx.HasRoom(bytes) }

func (s *searchReading) Rand() uint64 {
	if !s.firstRandom.seeded {
		s.tx.Rand()
		s.firstRandom = s.tx.random
	}
	return s.tx.Rand()
}

// searchMemory is a Gathered that follows its search to a view.
type searchMemory struct {
	reading *searchReading
	bytes   int64
}

func (m *searchMemory) Add(bytes int64) {
	m.bytes += bytes
	all := m.reading.tx.Gather()
	all.Add(m.bytes)
}

func (s *searchReading) Gather() datatype.Counter { return &searchMemory{reading: s} }

func (s *searchReading) Gathered(c datatype.Counter) int64 { return c.(*searchMemory).bytes }

func (s *searchReading) Keep(closed func()) index.Snapshot {
	tx := s.tx
	if !tx.rows.EnsureWritten() {
		panic(cutOff{})
	}
	snapshot := searchSnapshot{tx.newView()}
	s.tx = snapshot.open(closed)
	executor{tx: s.tx}.enter(modeResume)
	s.tx.rows.BeforeLongRow = s.tx.willKeep
	s.tx.random = s.firstRandom
	s.tx.request.abandoned = tx.request.abandoned
	s.tx.request.clock = tx.request.clock
	s.tx.request.timer = tx.request.timer
	s.tx.request.searchTimeout = tx.request.searchTimeout
	return snapshot
}

// searchSnapshot implements index.Snapshot.
type searchSnapshot struct{ view *view }

// open returns the transaction of the view.
func (s searchSnapshot) open(closed func()) *Txn {
	s.view.onClose = closed
	return s.view.tx
}

func (s searchSnapshot) SetClient(abandoned func() bool) { s.view.tx.request.abandoned = abandoned }

func (s searchSnapshot) Resume(fn func()) error {
	var refusal resp.Reply
	err := s.view.read(func(tx *Txn) {
		defer func() {
			refusal = tx.replies.refusal
			if refusal.IsError() {
				_ = recover() // the panic raised by Txn.refuse
			}
		}()
		tx.cost.beginCall(0)
		fn()
	})
	switch {
	case errors.Is(err, ErrClosed):
		return errSnapshotGone
	case err != nil:
		return fmt.Errorf("ERR the search has failed: %w", err)
	case refusal.IsError():
		return errors.New(refusal.Text)
	}
	return nil
}

func (s searchSnapshot) Close() { s.view.close() }
