package fsm

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"slices"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/redis/resp"
)

// A command that builds a large value from other keys, such as SUNIONSTORE or COPY, would keep all nodes busy, and
// would do so again at every replay of the log. So only the client's node executes it, as a Draft: on a snapshot and
// without effects. That node logs the value in pieces under a hidden key, and then one small call that commits it.
// The commit takes effect only if the keys that the draft has read are unchanged: see draft_log.go.

// Draft has the reply and the changes of a call that was executed outside of the log.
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

	// While the call runs, emit takes the pieces that are complete: see Machine.Draft. It may be nil.
	emit   EmitPiece
	failed error  // of emit
	sent   uint64 // the collection whose pages emit takes, or 0
	unsent int64  // bytes of the pages that emit has yet to take
	again  bool   // the call needs a page that was emitted, so it must run again without emit
}

// EmitPiece takes a piece for AddToDraft, and the database of the value.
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
	// draftIndex replaces the log index in a Draft, so that the draft's collections get distinct ids.
	draftIndex = 1<<(64-collectionCounterBits) - 1
	// draftWatchedMax is how many keys a Draft may look up. All of them are compared in one call of the log.
	draftWatchedMax = 10_000
	// draftCostMax is what a call may cost: a union of a hundred million members. Other large calls wait meanwhile.
	draftCostMax = 10 * unitCostMax
	// draftInlineMax is the size of a string that needs no pieces.
	draftInlineMax = 64 << 10
	// pieceBytes is about the size of a piece. Other calls wait while it is logged and applied.
	pieceBytes = 1 << 20
)

// Draft executes the only call of a request without effects. It returns nil if the call has to run in the log,
// because it creates several large values or changes an existing one.
//
// A large value need not fit into memory: emit gets its pieces as soon as they are complete, and Pieces returns the
// others. With a nil emit, Pieces returns all of them. An error of emit ends the call, and is returned. If the machine
// is interrupted, Draft may return while emit is still running.
//
// The caller has to send the Reply of the result, or to drop it.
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
	tx.setRequest(req)
	tx.request.onRead = nil
	tx.request.trace = nil
	x := executor{tx: tx, start: new(savepoint)}
	if err := x.begin(&req.Calls[0], modeDraft); err != nil {
		return nil, err
	}
	x.execute(req.Calls[0].Args, &d.Reply)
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

// send takes a page out of memory, and emits a piece when it is complete.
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
	d.pages = nil
	d.unsent = 0
}

// emitPiece waits until emit has taken a piece, or the machine is interrupted. Otherwise it could deadlock with the
// log, which waits for all drafts before it replaces the state.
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
	_ = m.readers.with(func(tx *Txn) error { // errors are left to the call that reads the keys
		tx.db = db
		tx.rows.NoTouch = true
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
		w.Space, w.Version = tx.space(), tx.VersionOf(row)
	}
	d.watched[id] = true
	d.Watched = append(d.Watched, w)
}

// hasWritten reports whether the call of a draft has changed a key.
func (tx *Txn) hasWritten(key []byte) bool {
	c := tx.changes.Find(tx.space(), layout.KeyHash(key), key)
	return c != nil && c.Dirty
}

// collect takes over the changes of the call. It returns false if a Draft cannot express them.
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

// isDraftCollection reports whether a Draft has made the collection with an id.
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

// watchReplaced records for a draft a key whose row matters although the call does not look it up.
func (tx *Txn) watchReplaced(key []byte) {
	if tx.mode == modeDraft {
		row := tx.findKey(key)
		tx.draft.watch(tx, key, row, tx.visibilityOf(key, row, tx.droppedFor(row)))
	}
}
