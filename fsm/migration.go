package fsm

import (
	"math"

	"redoubt/fsm/internal/catalog"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/slotcopy"
	"redoubt/fsm/internal/store"
	"redoubt/internal/redis/slots"
	"redoubt/internal/storage/engine"
)

// This file connects Machine and Txn to package slotcopy, which migrates slots to another shard.

// SlotSnapshot is one state of a shard, from which slots are copied to another shard. It must be closed, and only one
// goroutine may use it. It does not delay Machine.Close, after which its methods that read rows return ErrClosed.
type SlotSnapshot struct {
	store   *store.Store
	view    *view
	journal *store.Journal
	slots   *slotcopy.Snapshot
}

// SnapshotSlots returns the published state.
func (m *Machine) SnapshotSlots() (*SlotSnapshot, error) {
	if err := m.store.Enter(); err != nil {
		return nil, err
	}
	defer m.store.Leave()
	journal := m.store.OpenJournal() // first, so that it misses no write that the snapshot lacks
	state, err := m.store.Freeze()
	if err != nil {
		journal.Close()
		return nil, err
	}
	v := &view{ks: state.Keyspace}
	v.tx = &Txn{
		env:   m.env,
		store: m.store,
		rows:  m.store.NewSnapshotReader(state),
		ks:    &v.ks,
		db:    v.ks.SpreadDB(),
		clock: callClock{now: state.Time, logTime: state.Time},
	}
	m.env.views.open.Store(v, nil)
	source := slotSource{
		typeStore: typeStore{v.tx},
		closed:    &v.closed,
	}
	return &SlotSnapshot{
		store:   m.store,
		view:    v,
		journal: journal,
		slots:   slotcopy.NewSnapshot(source),
	}, nil
}

// Close releases the snapshot.
func (s *SlotSnapshot) Close() {
	s.journal.Close()
	s.view.close()
}

// Ownership returns the slots of the shard in this state.
func (s *SlotSnapshot) Ownership() *Ownership { return s.view.ks.Ownership() }

// Fit returns the longest prefix of r whose rows and bytes fit within limit, and its size. The prefix includes at least
// one slot.
func (s *SlotSnapshot) Fit(r slots.Range, limit Size) (slots.Range, Size, error) {
	return s.slots.Fit(r, limit)
}

// Size returns the size of some slots, whether they are served or not.
func (s *SlotSnapshot) Size(set slots.Set) (size Size, err error) { return s.slots.Size(set) }

// Round describes one pass over the slots of a move.
type Round struct {
	Range slots.Range
	Since *SlotSnapshot // what the earlier rounds have sent; nil in the first round
	Shift int64         // milliseconds added to all log times; the same in all rounds
	Last  bool          // the slots are fenced, and no round follows
}

// Tally holds the size of a Round's slots in the source snapshot, and on the target after the import.
type Tally struct{ Source, Target Size }

// Export calls send with pieces that encode the difference between the earlier rounds and this snapshot's slots. Each
// piece fits into a log entry, and is valid until send returns. After an error the snapshot can only be closed.
func (s *SlotSnapshot) Export(r Round, send func(piece []byte) error) (Tally, error) {
	round := slotcopy.Round{
		Range: r.Range,
		Shift: r.Shift,
		Last:  r.Last,
	}
	if r.Since != nil {
		if r.Since.store != s.store { // a snapshot of the leader has replaced the machine
			return Tally{}, ErrClosed
		}
		round.Since = r.Since.slots
		round.Written = r.Since.journal.Written
	}
	tally, err := s.slots.Export(round, send)
	return Tally(tally), err
}

// Import stores a piece of SlotSnapshot.Export as hidden rows of a range. An error means that the piece is malformed,
// or does not fit the rows that are there. The caller must then undo the call. The move fails, and the node continues.
func (tx *Txn) Import(r slots.Range, piece []byte) error {
	return tx.importPiece(r, piece, slotcopy.OwnCatalog)
}

// ImportUnited is Txn.Import for a cluster whose sessions and libraries are kept on the home shard.
func (tx *Txn) ImportUnited(r slots.Range, piece []byte, atHome bool) error {
	if atHome {
		return tx.importPiece(r, piece, slotcopy.HomeCatalog)
	}
	return tx.importPiece(r, piece, slotcopy.CopiedCatalog)
}

func (tx *Txn) importPiece(r slots.Range, piece []byte, role slotcopy.Role) error {
	defer tx.Use(tx.Use(tx.ks.SpreadDB()))
	tx.beginMaintenance()
	return slotcopy.Import(slotTarget{typeStore{tx}}, r, piece, role)
}

// Room returns by how many bytes the current database can grow before it reaches a limit, and whether it has keys
// without an expiry time.
func (tx *Txn) Room() (free int64, lasting bool) {
	ks, db := tx.ks, tx.db
	free = math.MaxInt64
	if limit := ks.Settings.Limit.MaxMemory; limit != 0 {
		free = limit - ks.ChargedBytes()
	}
	if limit := ks.MaxMemoryOf(db); limit != 0 {
		free = min(free, limit-ks.BytesOf(db))
	}
	keys, expires := ks.Visible(db)
	return max(free, 0), expires < keys
}

// PurgeCursor is the position at which PurgeHidden resumes. It avoids rescanning the tombstones left by earlier calls.
type PurgeCursor uint64

// PurgeCursorAt returns the cursor for the beginning of a slot.
func PurgeCursorAt(slot uint16) PurgeCursor { return PurgeCursor(slot) << layout.HashBits }

// PurgeHidden deletes as many hidden rows as fit into a log entry, and returns the cursor for the next call. Repeated
// calls eventually delete all hidden rows, regardless of the initial cursor.
func (tx *Txn) PurgeHidden(from PurgeCursor) (next PurgeCursor) {
	if tx.Ownership() == nil || tx.Hidden().Rows == 0 || !tx.mayChange() {
		return 0
	}
	defer tx.Use(tx.Use(tx.ks.SpreadDB()))
	tx.beginMaintenance()
	return PurgeCursor(slotcopy.Purge(slotTarget{typeStore{tx}}, tx.Hidden().Rows, uint64(from)))
}

// slotSource adapts a view to slotcopy.Source, which documents the methods.
type slotSource struct {
	typeStore
	closed *bool // of the view
}

func (s slotSource) Err() error                { return s.tx.rows.Err() }
func (s slotSource) Keyspace() *keyspace.State { return s.tx.ks }
func (s slotSource) Engine() engine.Reader     { return s.tx.rows.Engine() }
func (s slotSource) Leave()                    { s.tx.store.Leave() }
func (s slotSource) Interrupted() bool         { return s.tx.env.interrupted.Err() != nil }

func (s slotSource) Usage(key []byte) Usage {
	return s.tx.store.Cache().ExportUsage(s.tx.space(), layout.KeyHash(key))
}

func (s slotSource) Enter() error {
	if err := s.tx.store.Enter(); err != nil {
		return err
	}
	if *s.closed { // needs no lock: the machine closes views only after all have left
		s.Leave()
		return ErrClosed
	}
	return nil
}

// slotTarget adapts a Txn to slotcopy.Target, which documents the methods.
type slotTarget struct{ typeStore }

func (t slotTarget) Find(key []byte) *Row            { return t.tx.findKey(key) }
func (t slotTarget) Spreads(key []byte) bool         { return t.tx.ks.Placement().Spreads(t.tx.db, key) }
func (t slotTarget) Catalog() catalog.Rows           { return t.tx }
func (t slotTarget) PutSession(name []byte, row Row) { t.tx.putSession(name, row) }

func (t slotTarget) PutPop(name []byte, p catalog.Pop) { t.tx.putPop(name, p) }

func (t slotTarget) InheritUsage(key []byte, u Usage) {
	t.tx.store.Cache().Inherit(t.tx.space(), layout.KeyHash(key), u)
}

func (t slotTarget) FindPage(collection, number uint64) *Row {
	return t.findPage(t.pageID(collection, number))
}

func (t slotTarget) StoreHidden(key []byte, row Row) {
	tx := t.tx
	before, after := tx.storeUnseen(key, row)
	tx.SetHidden(tx.Hidden().With(slotcopy.SizeOf(before), -1).With(slotcopy.SizeOf(after), +1))
	tx.updateFieldExpiryRow(key, before.FieldsDue, after.FieldsDue)
	if before.Collection != 0 && before.Collection != after.Collection {
		tx.changes.DropPages(tx.space(), before.Collection)
	}
	if row.HasGarbage() {
		taskQueue{tx}.add(freeGarbage, key)
	}
}

func (t slotTarget) Served() slots.Set {
	if o := t.tx.Ownership(); o != nil {
		return o.Served
	}
	return slots.All.Set()
}

func (t slotTarget) EachSession(fn func(name []byte)) {
	t.tx.walkExpiring(SessionDB, layout.MaxExpiry, func(_ int64, name []byte) bool {
		fn(name)
		return true
	})
}

func (t slotTarget) Iterate(from uint64) slotcopy.Iterator {
	space := t.tx.space()
	rows := t.tx.iterate(layout.AppendRowKey(nil, space, from, nil), layout.AppendSpace(nil, layout.TableRow, space+1))
	if rows == nil {
		return nil
	}
	return slotIterator{
		rows:  rows,
		space: space,
	}
}

// slotIterator adapts a rowIterator to slotcopy.Iterator. Its rows cost nothing, because a purge limits its own effort.
type slotIterator struct {
	rows  *rowIterator
	space uint32
}

func (it slotIterator) Next() bool                         { return it.rows.Next() && !it.rows.Failed() }
func (it slotIterator) Key() (position uint64, key []byte) { return it.rows.split() }
func (it slotIterator) Close()                             { it.rows.close() }

func (it slotIterator) SeekPosition(position uint64) bool {
	return it.rows.SeekGE(layout.AppendRowKey(nil, it.space, position, nil)) && !it.rows.Failed()
}

func (it slotIterator) Row() Row {
	row, err := it.rows.decode(true)
	it.rows.check(it.rows.Key(), err)
	return row
}
