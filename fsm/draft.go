package fsm

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"slices"
	"sort"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
	"redoubt/fsm/internal/store"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/datatype/stringtype"
	"redoubt/internal/redis/resp"
)

// A command that builds a large value from other keys, such as SUNIONSTORE or COPY, would stall every node, and would
// do so again on every log replay. Such a command runs as a draft instead, using optimistic concurrency control:
//
//  1. The client's node executes it on a snapshot, recording its changes and the versions of the keys that it reads
//     (Machine.Draft).
//  2. The node logs the resulting value in pieces under a hidden key (Txn.AddToDraft). Other writes proceed between the
//     pieces.
//  3. A final small call moves the value into place (Txn.CommitDraft). It only runs if the source keys are unchanged.
//
// After a conflict the node starts over, and eventually locks the source keys (Txn.Hold). Package internal/node/request
// drives these steps.

// Draft holds the reply and the changes of a call that was executed outside the log.
type Draft struct {
	Reply   resp.Reply
	Watched []Watched // the keys that the call has looked up

	watched map[string]bool // the same keys, as a set
	rows    []draftRow
	events  []draftEvent
	db      int // of the large value
	text    []byte
	pages   []draftPage
	size    int64 // of the large value, which CommitDraft compares
	// collection is the large value, or 0 if it is a string in one piece.
	collection  uint64
	unsupported bool // a Draft cannot express what the call does

	// emit, if non-nil, receives completed pieces while the call runs: see Machine.Draft.
	emit   EmitPiece
	failed error  // of emit
	sent   uint64 // the collection whose pages emit takes, or 0
	unsent int64  // bytes of the pages that emit has yet to take
	again  bool   // the call needs a page that was emitted, so it must run again without emit
}

// EmitPiece receives a piece to pass to AddToDraft, along with the value's database.
type EmitPiece func(db int, piece [][]byte) error

// ErrDraftPages means that a call must run again with a nil emit, so that all pages stay in memory.
var ErrDraftPages = errors.New("the call changes what it has made")

// draftRow is the new row of a key. Kind 0 deletes it.
type draftRow struct {
	db       int
	key      []byte
	row      Row
	inPieces bool // the value is the large one
}

type draftEvent struct {
	db    int
	class EventClass
	event string
	key   []byte
}

// draftPage is a page of the large value.
type draftPage struct {
	number uint64
	node   []byte
}

const (
	// draftIndex replaces the log index in a Draft, so that the draft's collections get distinct IDs.
	draftIndex = 1<<(64-collectionCounterBits) - 1
	// draftWatchedMax is how many keys a Draft may look up. All of them are compared in one call of the log.
	draftWatchedMax = 10_000
	// draftCostMax limits a draft's cost, and allows for a union of a hundred million members. Other large calls wait
	// while a draft runs.
	draftCostMax = 10 * unitCostMax
	// draftInlineMax is the size of a string that needs no pieces.
	draftInlineMax = 64 << 10
	// pieceBytes is roughly the size of a piece. Other calls wait while it is logged and applied.
	pieceBytes = 1 << 20
)

// Draft executes the only call of a request without effects. It returns nil if the call has to run in the log,
// because it creates several large values or changes an existing one.
//
// A large value need not fit into memory: emit gets its pieces as soon as they are complete, and Pieces returns the
// others. With a nil emit, Pieces returns all of them. An error of emit ends the call, and is returned. If the machine
// is interrupted, Draft may return while emit is still running.
//
// The caller must either send or drop the result's Reply.
func (m *Machine) Draft(req *Request, emit EmitPiece) (made *Draft, _ error) {
	if err := m.store.Enter(); err != nil {
		return nil, err
	}
	defer m.store.Leave()
	state, err := m.store.Freeze()
	if err != nil {
		return nil, err
	}
	d := &Draft{watched: map[string]bool{}, emit: emit}
	tx := &Txn{
		env:     m.env,
		store:   m.store,
		rows:    m.store.NewSnapshotReader(state),
		ks:      &state.Keyspace,
		changes: changeset.New(),
		clock:   callClock{now: state.Time, logTime: state.Time},
		draft:   d,
		entry:   entryState{index: draftIndex, seed: m.env.localSeed(state.Time), halvings: m.env.halvings},
	}
	defer tx.rows.Close()
	tx.rows.AfterDiskRead = tx.failIfInterrupted
	tx.setRequest(req)
	tx.request.onRead = nil
	tx.request.trace = nil
	x := executor{tx: tx, start: new(savepoint)}
	if err := x.begin(&req.Calls[0], modeDraft); err != nil {
		return nil, err
	}
	req.run(func() { x.execute(req.Calls[0].Args, &d.Reply) })
	m.env.noteBlocked(req, tx.rows.Stats.Blocked)
	defer func() {
		if made == nil {
			d.Reply.Drop()
		}
	}()
	switch {
	case m.env.interrupted.Err() != nil:
		return nil, ErrClosed
	case tx.failed():
		return nil, tx.rows.Err()
	case d.failed != nil:
		return nil, d.failed
	case d.again:
		return nil, ErrDraftPages
	case tx.unit.failure.IsError():
		d.events = nil
	}
	if d.unsupported || !d.collect(tx) {
		return nil, nil
	}
	if d.size == 0 {
		d.pages = nil // the commit deletes the pieces that were sent
	} else if d.sent != 0 && d.sent != d.collection {
		return nil, ErrDraftPages
	}
	tx.lookups.report(&m.env.counters)
	return d, nil
}

// isAbandoned reports whether the call was ended although its unit has not failed.
func (d *Draft) isAbandoned() bool { return d.unsupported || d.again || d.failed != nil }

// send adds a page to the current piece. Once the piece is full, send emits it and releases its pages.
func (d *Draft) send(tx *Txn, collection uint64, page draftPage) {
	if d.sent != 0 && d.sent != collection {
		d.needPages(d.sent)
	}
	d.sent = collection
	d.db = tx.db
	d.pages = append(d.pages, page)
	d.unsent += int64(len(page.node))
	if d.unsent < tx.env.scaled(pieceBytes) {
		return
	}
	for piece := range d.Pieces() {
		d.failed = d.emitPiece(tx.env.interrupted, piece)
		if d.failed != nil {
			panic(cutOff{})
		}
	}
	tx.restartSlice()
	d.pages = nil
	d.unsent = 0
}

// emitPiece calls emit, but stops waiting for it if the machine is interrupted. emit waits for the log, and installing
// a snapshot blocks the log until all drafts have ended, so the two could otherwise deadlock.
func (d *Draft) emitPiece(interrupted context.Context, piece [][]byte) error {
	done := make(chan error, 1)
	go func() { done <- d.emit(d.db, piece) }()
	select {
	case err := <-done:
		return err
	case <-interrupted.Done():
		return ErrClosed
	}
}

// needPages ends the call if it reads or drops pages of a collection that were emitted already.
func (d *Draft) needPages(collection uint64) {
	if d.sent != 0 && d.sent == collection {
		d.again = true
		panic(cutOff{})
	}
}

// PageBytes returns the size of the pages of the values at these keys. Values without pages are cheap to copy.
func (m *Machine) PageBytes(db int, keys iter.Seq[[]byte]) int64 {
	return m.Estimate(db, func(tx *Txn) (size int64) {
		for key := range keys {
			if row := tx.findKey(key); row != nil {
				size += row.PageBytes()
			}
		}
		return size
	})
}

// Estimate returns what a function computes from the published state of a database, to decide whether a call needs a
// Draft. The function holds the read lock, so it must read few rows. Its lookups do not count as uses of keys.
func (m *Machine) Estimate(db int, estimate func(tx *Txn) int64) (size int64) {
	options := store.ReadOptions{NoTouch: true}
	_ = m.readers.with(options, func(tx *Txn) error { // errors are left to the call that reads the keys
		tx.db = db
		size = estimate(tx)
		return nil
	})
	return size
}

// watch records the version of a key that the call looks up. The rows of ACL users are covered by Request.Users.
func (d *Draft) watch(tx *Txn, key []byte, row *Row, seen visibility) {
	id := string(append([]byte{byte(tx.db)}, key...))
	if d.watched[id] || tx.db >= Databases || tx.hasWritten(key) {
		return
	}
	if len(d.Watched) == draftWatchedMax {
		d.unsupported = true
		tx.CutOff(errUnitCost)
	}
	w := Watched{DB: tx.db, Key: slices.Clone(key)}
	if seen == visible {
		w.Space = tx.space()
		w.Version = tx.VersionOf(row)
	}
	d.watched[id] = true
	d.Watched = append(d.Watched, w)
}

// hasWritten reports whether the call of a draft has changed a key.
func (tx *Txn) hasWritten(key []byte) bool {
	c := tx.changes.Find(tx.space(), layout.KeyHash(key), key)
	return c != nil && c.Dirty
}

// collect records the call's changes in d. It returns false if a Draft cannot express them.
func (d *Draft) collect(tx *Txn) bool {
	collection := uint64(0)
	for c := range tx.changes.Dirty {
		if c.Space&layout.PageBit != 0 {
			continue
		}
		db := slices.IndexFunc(tx.ks.DBs[:], func(d keyspace.Database) bool { return d.Space == c.Space })
		row := draftRow{db: db, key: c.Key, row: *c.Row}
		switch id := c.Row.CollectionID(); {
		case id != 0:
			row.inPieces = true
			collection = id
			d.size = c.Row.PageBytes()
		case c.Row.Kind == String && len(c.Row.Value) > draftInlineMax:
			row.inPieces = true
			d.text = c.Row.Value
			d.size = int64(len(c.Row.Value))
			row.row.Value = nil
		}
		if row.inPieces {
			d.db = db
			if slices.ContainsFunc(d.rows, func(r draftRow) bool { return r.inPieces }) {
				return false
			}
		}
		d.rows = append(d.rows, row)
	}
	for c := range tx.changes.Dirty {
		if c.Space&layout.PageBit == 0 {
			continue
		}
		id := binary.BigEndian.Uint64(c.Key)
		number := binary.BigEndian.Uint64(c.Key[8:])
		if !isDraftCollection(id) {
			return false // the call changes an existing collection
		}
		if id == collection && c.Row.Kind != 0 {
			d.pages = append(d.pages, draftPage{number, c.Row.Value})
		}
	}
	d.collection = collection
	return collection == 0 || isDraftCollection(collection)
}

// isDraftCollection reports whether id belongs to a collection created by a Draft.
func isDraftCollection(id uint64) bool { return id>>collectionCounterBits == draftIndex }

// DB returns the database of the large value.
func (d *Draft) DB() int { return d.db }

// Pieces returns the pieces of the large value for AddToDraft, in their order.
func (d *Draft) Pieces() iter.Seq[[][]byte] {
	return func(yield func([][]byte) bool) {
		for part := range slices.Chunk(d.text, pieceBytes) {
			if !yield([][]byte{part}) {
				return
			}
		}
		var piece [][]byte
		size := 0
		for i, page := range d.pages {
			piece = append(piece, binary.BigEndian.AppendUint64(nil, page.number), page.node)
			size += len(page.node)
			if size < pieceBytes && i < len(d.pages)-1 {
				continue
			}
			if !yield(piece) {
				return
			}
			piece, size = nil, 0
		}
	}
}

// watchReplaced makes a draft watch a key that the call depends on but does not look up.
func (tx *Txn) watchReplaced(key []byte) {
	if tx.mode == modeDraft {
		row := tx.findKey(key)
		tx.draft.watch(tx, key, row, tx.visibilityOf(key, row, tx.droppedFor(row)))
	}
}

// A draft's pieces accumulate in a system row in the target database: see layout.PiecesKey. The row has a TTL, so it is
// cleaned up if the drafting node dies.

// draftLease is how long the pieces are kept after the last of them has arrived, in milliseconds.
const draftLease = 60_000

// peekPieces is Peek for the key of the pieces of a draft.
func (tx *Txn) peekPieces(key []byte) *Row { return tx.lookupAs(key, headerOnly|neverTouch|withPieces) }

// AddToDraft adds a piece to the named draft value in the current database. A piece is either part of a string or a
// sequence of pages, each preceded by its page number.
func (tx *Txn) AddToDraft(name []byte, piece [][]byte) {
	key := layout.PiecesKey(name)
	var value, text []byte
	if row := tx.peekPieces(key); row != nil && row.Kind == datatype.System {
		value = row.Value
	}
	if len(piece) == 1 {
		text = piece[0]
	}
	trees := datatype.OpenTrees(StoreOf(tx), stringtype.Append(StoreOf(tx), value, text))
	for ; len(piece) > 1; piece = piece[2:] {
		page := btree.Node(bytes.Clone(piece[1]))
		if len(piece[0]) != 8 || !page.Valid() {
			tx.Fail(btree.ErrDamaged)
			return
		}
		trees.Tree[0].SetPage(binary.BigEndian.Uint64(piece[0]), page)
	}
	tx.swapRow(key, &Row{
		Kind:     datatype.System,
		ExpireAt: tx.clock.now + draftLease,
		Value:    trees.Value(datatype.FormLarge),
	}, new(replacement))
}

// Commit encodes the changes for CommitDraft: the row count, the rows, and then the events. Each row consists of its
// database, kind, expiry time, the large value's size (0 unless this row holds it), key and value.
func (d *Draft) Commit() []byte {
	b := binary.AppendUvarint(nil, uint64(len(d.rows)))
	for _, r := range d.rows {
		size := int64(0)
		if r.inPieces {
			size = d.size
		}
		b = binary.AppendUvarint(b, uint64(r.db))
		b = binary.AppendUvarint(b, uint64(r.row.Kind))
		b = binary.AppendUvarint(b, uint64(r.row.ExpireAt))
		b = binary.AppendUvarint(b, uint64(size))
		b = payload.AppendText(payload.AppendText(b, r.key), r.row.Value)
	}
	for _, e := range d.events {
		b = binary.AppendUvarint(b, uint64(e.db))
		b = binary.AppendUvarint(b, uint64(e.class))
		b = payload.AppendText(payload.AppendText(b, []byte(e.event)), e.key)
	}
	return b
}

// decodeDraft is the reverse of Commit.
func decodeDraft(b []byte) (*Draft, error) {
	d, from := &Draft{}, payload.NewFieldDecoder(b)
	rows, err := from.Number(uint64(len(b)))
	for range rows {
		var n [4]uint64 // database, kind, expiry time, size of the large value
		var key, value []byte
		if err = from.Fields(n[:], &key, &value); err != nil {
			return nil, err
		}
		d.rows = append(d.rows, draftRow{
			int(n[0]), key, Row{Kind: Kind(n[1]), ExpireAt: int64(n[2]), Value: value}, n[3] != 0,
		})
		d.size += int64(n[3])
	}
	for err == nil && from.More() {
		var n [2]uint64 // database, class
		var event, key []byte
		err = from.Fields(n[:], &event, &key)
		d.events = append(d.events, draftEvent{int(n[0]), EventClass(n[1]), string(event), key})
	}
	return d, err
}

// DraftKeys returns the keys that the result of Draft.Commit changes. It is for tools that search a log.
func DraftKeys(changes []byte) (keys [][]byte) {
	if d, err := decodeDraft(changes); err == nil {
		for _, r := range d.rows {
			keys = append(keys, r.key)
		}
	}
	return keys
}

// CommitDraft applies the changes of the Draft whose pieces are stored under name. If there are no changes, it deletes
// the pieces. It does nothing and returns false if pieces are missing: they have expired, or the database was flushed.
func (tx *Txn) CommitDraft(name, changes []byte) bool {
	d, err := decodeDraft(changes)
	if err != nil {
		tx.Fail(err)
		return false
	}
	key := layout.PiecesKey(name)
	pieces := tx.peekPieces(key)
	if d.size != 0 && (pieces == nil || pieces.Kind != datatype.System || !d.adopt(pieces)) {
		return false
	}
	if d.size != 0 {
		tx.swapRow(key, &Row{}, new(replacement)) // the pages get another owner
	} else if pieces != nil {
		tx.deleteRow(key)
	}
	if lock := tx.lockRow(); lock != nil && ownsLock(lock, name) {
		tx.runAs(modeOverride, func() { d.store(tx) })
	} else {
		d.store(tx)
	}
	return true
}

// store makes the changes of the draft, and publishes its events.
func (d *Draft) store(tx *Txn) {
	defer tx.Use(tx.db)
	for _, r := range d.rows {
		tx.Use(r.db)
		if r.row.Kind != 0 {
			tx.Put(r.key, r.row)
		} else {
			tx.Delete(r.key)
		}
	}
	for _, e := range d.events {
		tx.Use(e.db)
		tx.Notify(e.class, e.event, e.key)
	}
}

// adopt points the large value's row at the pages built from its pieces. It returns false if pieces are missing.
func (d *Draft) adopt(pieces *Row) bool {
	i := slices.IndexFunc(d.rows, func(r draftRow) bool { return r.inPieces })
	row, head := &d.rows[i].row, pieces.Value
	if row.Kind == String {
		row.Kind = LongString
		row.Value = head
		return d.size == int64(binary.BigEndian.Uint64(head[datatype.TreesHead:]))
	}
	if len(row.Value) < datatype.TreesHead {
		return false
	}
	row.Value = slices.Concat(row.Value[:1], head[1:datatype.PagesEnd], row.Value[datatype.PagesEnd:])
	return d.size == pieces.PageBytes()
}

// A Draft cannot be committed once another client has written to a key that it has read. If that keeps happening, the
// node locks these keys while it computes the next draft: the log postpones writes to them, and the proposing
// nodes wait. Reads continue. A locked key may still expire or be evicted. That invalidates the draft only once, and so
// cannot starve it.
//
// Only one node at a time can lock keys. The lock is a row of keyspace.SystemDB, and the only system row there, so
// that the counter of such rows tells whether keys are locked. The row expires if the node dies.
//
//	'h' -> name of the owner, ownerBytes bytes | hashes of the spaces and keys, 8 bytes each, in order
var lockKey = []byte{'h'}

const (
	// ownerBytes is the length of an owner's name. An owner is identified by the name of its Draft.
	ownerBytes = 26
	// lockLease is how long keys are locked after the last Hold, in milliseconds.
	lockLease = 15_000
)

// DraftName returns the name for a Draft, under which it may also lock keys. random has at least 25 bytes. The name
// becomes the start of the value of the lock's row, and the first byte of a value is read as its form (see package
// datatype). That byte therefore lacks the bit datatype.FormTree, so that the row is not mistaken for a collection.
func DraftName(random string) []byte {
	return append([]byte{'@' &^ datatype.FormTree}, random[:ownerBytes-1]...)
}

// errLocked is the failure of a unit that has written to a locked key. No client sees it.
var errLocked = resp.NewFailure(resp.CauseKeyLocked, "ERR this key is held")

// Hold sets the locked keys, or releases the lock if keys is empty. It returns false if the lock is held under another
// name.
func (tx *Txn) Hold(name []byte, keys []Watched) bool {
	row := tx.lockRow()
	if row != nil && !ownsLock(row, name) {
		return false
	}
	hashes := make([]uint64, len(keys))
	for i := range keys {
		hashes[i] = lockHash(tx.ks.DBs[keys[i].DB].Space, keys[i].Key)
	}
	slices.Sort(hashes)
	value := slices.Grow(slices.Clone(name), 8*len(hashes))
	for _, h := range hashes {
		value = binary.BigEndian.AppendUint64(value, h)
	}
	defer tx.Use(tx.Use(keyspace.SystemDB))
	if len(keys) > 0 {
		tx.PutShared(lockKey, Row{Kind: datatype.System, ExpireAt: tx.clock.now + lockLease, Value: value})
	} else if row != nil {
		tx.Delete(lockKey)
	}
	return true
}

// lockRow returns the row with the keys that are locked, or nil.
func (tx *Txn) lockRow() *Row {
	if !hasLock(tx.ks) {
		return nil
	}
	row := tx.find(tx.ks.DBs[keyspace.SystemDB].Space, layout.KeyHash(lockKey), lockKey)
	if row == nil || len(row.Value) < ownerBytes || tx.clock.isPast(row.ExpireAt) {
		return nil
	}
	return row
}

// ownsLock reports whether name is the lock's owner.
func ownsLock(lock *Row, name []byte) bool { return bytes.Equal(name, lock.Value[:ownerBytes]) }

func lockHash(space uint32, key []byte) uint64 {
	return layout.Mix(layout.KeyHash(key) + uint64(space)*layout.Golden)
}

// checkKeyLock aborts the unit if it has changed a locked key. Deleting a missing or expired key is no change. The lock
// has only hashes, so a collision makes an unrelated write wait, on all nodes alike.
func (tx *Txn) checkKeyLock(key []byte, before, after *layout.RowInfo) {
	if !hasLock(tx.ks) || tx.mode != modeApply || tx.db >= Databases {
		return
	}
	if !after.Exists && (!before.Exists || tx.clock.hasExpired(before.ExpireAt)) {
		return
	}
	row := tx.lockRow()
	if row == nil {
		return
	}
	hashes, wanted := row.Value[ownerBytes:], lockHash(tx.space(), key)
	hash := func(i int) uint64 { return binary.BigEndian.Uint64(hashes[8*i:]) }
	count := len(hashes) / 8
	if at := sort.Search(count, func(i int) bool { return hash(i) >= wanted }); at < count && hash(at) == wanted {
		tx.CutOff(errLocked)
	}
}

// hasLock reports whether the row of a lock exists. It may have expired.
func hasLock(ks *keyspace.State) bool { return ks.DBs[keyspace.SystemDB].System != 0 }

// Released returns a channel that is closed when no keys are locked.
func (m *Machine) Released() <-chan struct{} {
	m.store.RLock()
	defer m.store.RUnlock()
	return m.lock.wait()
}

// lockSignal tells waiters when locked keys are released. The store's lock guards it.
type lockSignal struct {
	released chan struct{} // nil while no keys are locked
}

func (s *lockSignal) wait() <-chan struct{} {
	if s.released != nil {
		return s.released
	}
	closed := make(chan struct{})
	close(closed)
	return closed
}

func (s *lockSignal) update(locked bool) {
	if locked && s.released == nil {
		s.released = make(chan struct{})
	} else if !locked && s.released != nil {
		close(s.released)
		s.released = nil
	}
}
