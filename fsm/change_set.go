package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"runtime"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// change is the change of one key since the last publish. If it is not dirty, it only records what was read.
type change struct {
	entry  *entry  // has the previous row
	row    *Row    // Kind 0: deleted
	sum    uint64  // of row
	stored rowInfo // the row in the engine
	dirty  bool
	stale  bool   // a page whose sum is out of date: see updatePageSums
	client uint64 // see Changed
	number int32  // its place in the list
	prev   int32  // the previous change with the same cacheID, counted from 1; 0: none
	saved  uint32 // the attempt that has noted how to restore the change, or has made its row
	heldBy uint32 // the last attempt that has counted the row in held
}

// changeList is a list that grows without copying. A write buffer may have half a million changes, and
// clients wait while it grows.
type changeList struct {
	blocks []*[changesBlock]change
	count  int32
}

const changesBlock = 256

// at returns change i, counted from 0.
func (l *changeList) at(i int32) *change {
	return &l.blocks[uint32(i)/changesBlock][uint32(i)%changesBlock]
}

func (l *changeList) add(c change) *change {
	if int(l.count) == len(l.blocks)*changesBlock {
		l.blocks = append(l.blocks, new([changesBlock]change))
	}
	l.count++
	last := l.at(l.count - 1)
	*last = c
	return last
}

// cut removes all but the first n changes.
func (l *changeList) cut(n int32) {
	for ; l.count > n; l.count-- {
		*l.at(l.count - 1) = change{}
	}
}

// changeSet collects the changes of the entries that are being applied. Calls see each other's changes
// through it. The engine gets the result as one batch, with one row for a key that was written a thousand
// times.
type changeSet struct {
	index     idTable[int32] // cacheID -> last change, counted from 1
	list      changeList
	dropped   []rangeDeletion
	bytes     int64 // of keys and values
	clean     int64 // of those that are not dirty
	minExpire int64 // not greater than any expiry time in list
	expiring  expiryIndex

	// Of the entry that is being applied: see updatePageSums.
	stale       []int32           // changed pages
	collections []int32           // changed rows of collections with pages
	pageSums    map[uint64]uint64 // by the id of a collection: what to add to the sum over its pages

	client uint64 // see Request.Client

	// See savepoint.go.
	attempt attempt
	serials uint32 // the last attempt's
	undoLog []undoRecord
	counts  []countRecord
	held    int64 // bytes of the rows that the attempt has changed, the same on all nodes
	letGo   int64 // see letGoBytes

	rows     []Row         // new rows, in memory that is reused
	replaced []*Row        // rows that the command may still use, but nobody after it
	free     []*Row        // rows to use again
	indexed  *pebble.Batch // see overlay; nil: must be created again
}

// changesKeepMax is the size up to which memory is reused for the next batch.
const changesKeepMax = 1 << 12

// cleanMax is how much of what was only read is kept. A call may read a whole collection.
const cleanMax = 16 << 20

// letGoBytes is how much an attempt changes before it lets go of the previous pages. Until then their entries are used again.
const letGoBytes = 16 << 20

func newChangeSet() *changeSet {
	return &changeSet{letGo: letGoBytes, minExpire: math.MaxInt64, pageSums: make(map[uint64]uint64)}
}

// find returns the change of a key, or nil. It is valid until the next add.
func (s *changeSet) find(space uint32, hash uint64, key []byte) *change {
	for i := s.index.get(cacheID(space, hash)); i != 0; i = s.list.at(i - 1).prev {
		if c := s.list.at(i - 1); c.entry.is(space, hash, key) {
			return c
		}
	}
	return nil
}

// add adds an entry whose key has no change yet. The result is valid until the next add.
func (s *changeSet) add(e *entry, stored rowInfo) *change {
	id := cacheID(e.space, e.hash)
	c := s.list.add(change{entry: e, row: &e.row, sum: stored.sum, stored: stored,
		number: s.list.count, prev: s.index.get(id)})
	s.index.set(id, s.list.count)
	s.bytes += e.cost()
	s.clean += e.cost()
	return c
}

// set gives the key of c another row, with this sum.
func (s *changeSet) set(c *change, row Row, sum uint64) {
	before := len(c.row.Value)
	if !c.dirty {
		s.clean -= c.entry.cost()
	}
	switch {
	case s.attempt.mustRestore(c.number, c.saved):
		s.undoLog = append(s.undoLog, undoRecord{c.number, *c})
	case !c.dirty:
		if s.held > s.letGo && c.entry.space&pageBit != 0 {
			c.entry = newEntry(c.entry.space, c.entry.hash, c.entry.key) // a rollback would remove the change
		}
	case c.entry.space&pageBit != 0: // commands keep values of pages, never their rows
		*c.row = Row{}
		s.free = append(s.free, c.row)
	default:
		s.replaced = append(s.replaced, c.row)
	}
	s.hold(c, before, len(row.Value))
	s.bytes += int64(len(row.Value) - before)
	c.row, c.sum, c.saved = s.newRow(row), sum, s.attempt.serial
	s.markChanged(c)
}

// hold counts the row of c, whose value gets another size, among those that the attempt keeps in memory.
func (s *changeSet) hold(c *change, before, after int) {
	if c.heldBy != s.attempt.serial {
		c.heldBy, before = s.attempt.serial, 0
		s.held += int64(len(c.entry.key)) + entryOverhead
	}
	s.held += int64(after - before)
}

// newRow returns a row that stays where it is until reset.
func (s *changeSet) newRow(row Row) *Row {
	if n := len(s.free); n > 0 {
		r := s.free[n-1]
		s.free = s.free[:n-1]
		*r = row
		return r
	}
	if len(s.rows) == cap(s.rows) {
		s.rows = make([]Row, 0, min(max(2*cap(s.rows), 64), changesKeepMax)) // changes point to rows, so they must not move
	}
	s.rows = append(s.rows, row)
	return &s.rows[len(s.rows)-1]
}

// freeReplaced lets go of the rows that were replaced. No command may be using them.
func (s *changeSet) freeReplaced() {
	for _, r := range s.replaced {
		*r = Row{}
	}
	s.free = append(s.free, s.replaced...)
	s.replaced = s.replaced[:0]
}

// markStale records that the sum of a changed page is out of date.
func (s *changeSet) markStale(c *change) {
	if !c.stale {
		c.stale = true
		s.stale = append(s.stale, c.number)
	}
}

// markChanged records that the key of c has another row.
func (s *changeSet) markChanged(c *change) {
	if !c.dirty {
		c.client = s.client
	} else if c.client != s.client {
		c.client = 0
	}
	c.dirty = true
	s.noteExpiry(c.entry, c.row)
	s.closeOverlay()
}

// dropSpace deletes a whole space.
func (s *changeSet) dropSpace(space uint32) {
	s.dropped = append(s.dropped, rangeDeletion{space: space})
	s.closeOverlay()
}

// dropPages deletes the pages of a collection.
func (s *changeSet) dropPages(space uint32, collection uint64) {
	s.dropped = append(s.dropped, rangeDeletion{space, collection})
	s.closeOverlay()
}

// rangeDeletion deletes a whole space, or the pages of a collection.
type rangeDeletion struct {
	space      uint32
	collection uint64 // 0: the whole space
}

// ranges returns the rows that it deletes.
func (d rangeDeletion) ranges() (out []keyRange) {
	if d.collection != 0 {
		r := keyRange{appendCollection(nil, d.space, d.collection), appendCollection(nil, d.space, d.collection+1)}
		return r.withParts()
	}
	for _, table := range []byte{tableRow, tablePage, tableExpiry} {
		r := keyRange{appendSpace(nil, table, d.space), appendSpace(nil, table, d.space+1)}
		out = append(out, r.withParts()...)
	}
	return out
}

// writeTo adds the changes to a batch. With parts, long rows are cut into parts.
func (s *changeSet) writeTo(b *pebble.Batch, parts bool) error {
	for places := range slices.Chunk(s.sorted(func() {}), callBatch) {
		s.preload(places)
		for _, at := range places {
			c := s.list.at(at.number)
			if err := c.writeTo(b, parts); err != nil {
				return err
			}
			if !parts {
				continue
			}
			if err := c.writeParts(b); err != nil {
				return err
			}
		}
	}
	// Range deletions come last, because they also apply to rows that were written before in the same batch.
	for _, d := range s.dropped {
		for _, r := range d.ranges() {
			if err := b.DeleteRange(r.from, r.to, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// preload reads the beginning of these rows, so that the processor loads them at the same time. They are
// scattered over the memory.
func (s *changeSet) preload(places []engineOrder) {
	read := byte(0)
	for _, at := range places {
		c := s.list.at(at.number)
		if v := c.row.Value; len(v) > 0 {
			read |= v[0]
		}
		read |= byte(c.entry.space)
	}
	runtime.KeepAlive(read)
}

// engineOrder is the place of a change in the engine.
type engineOrder struct {
	space    uint32 // with pageBit inverted, because pages come first
	number   int32  // of the change, so that the changes of one key keep their order
	position uint64 // of a row; of a page, the id of its collection
}

// sorted returns the dirty changes in the engine's order. Pebble sorts large batches, too, but
// it would compare whole keys that are scattered over the memory. It calls step for each short step of its work.
func (s *changeSet) sorted(step func()) []engineOrder {
	places := make([]engineOrder, 0, s.list.count)
	for i := range s.list.count {
		step()
		c := s.list.at(i)
		if !c.dirty {
			continue
		}
		at := engineOrder{c.entry.space ^ pageBit, i, 0}
		if c.entry.space&pageBit != 0 {
			at.position = binary.BigEndian.Uint64(c.entry.key)
		} else {
			at.position = keyPosition(c.entry.key, c.entry.hash)
		}
		places = append(places, at)
	}
	slices.SortFunc(places, func(a, b engineOrder) int {
		step()
		return cmp.Or(s.compareKeys(a, b), int(a.number-b.number))
	})
	return places
}

// compareKeys compares the keys that two changes have in the engine.
func (s *changeSet) compareKeys(a, b engineOrder) int {
	switch {
	case a.space != b.space:
		return cmp.Compare(a.space, b.space)
	case a.position != b.position:
		return cmp.Compare(a.position, b.position)
	}
	return bytes.Compare(s.list.at(a.number).entry.key, s.list.at(b.number).entry.key)
}

// engineKey returns the key of the row in the engine.
func (c *change) engineKey() []byte {
	return appendEntryKey(nil, c.entry.space, c.entry.hash, c.entry.key)
}

// writeTo adds the row to a batch, but not its parts.
func (c *change) writeTo(b *pebble.Batch, parts bool) error {
	if err := c.writeRow(b, parts); err != nil {
		return err
	}
	return c.writeExpiry(b)
}

// writesRow says whether writeRow adds something.
func (c *change) writesRow() bool { return c.row.Kind != 0 || c.stored.exists }

// writeRow is writeTo without the expiry table.
func (c *change) writeRow(b *pebble.Batch, parts bool) error {
	e := c.entry
	rowSize := rowPrefix + len(e.key)
	if e.space&pageBit != 0 {
		rowSize = spacePrefix + len(e.key)
	}
	switch {
	case parts && c.row.encodedSize() >= longRow:
		return b.Set(c.engineKey(), partsHead(c.row.encodedSize()), nil)
	case c.row.Kind != 0:
		op := b.SetDeferred(rowSize, c.row.encodedSize())
		appendEntryKey(op.Key[:0], e.space, e.hash, e.key)
		c.row.encode(op.Value)
		return op.Finish()
	case c.stored.exists:
		op := b.DeleteDeferred(rowSize)
		appendEntryKey(op.Key[:0], e.space, e.hash, e.key)
		return op.Finish()
	}
	return nil
}

// writeExpiry adds to a batch what changes in the expiry table.
func (c *change) writeExpiry(b *pebble.Batch) error {
	e, now := c.entry, c.info()
	if now.expireAt == c.stored.expireAt {
		return nil
	}
	position, expirySize := keyPosition(e.key, e.hash), expiryPrefix+len(e.key)
	if c.stored.expireAt != 0 {
		op := b.DeleteDeferred(expirySize)
		appendExpiryKey(op.Key[:0], e.space, c.stored.expireAt, position, e.key)
		if err := op.Finish(); err != nil {
			return err
		}
	}
	if now.expireAt == 0 {
		return nil
	}
	op := b.SetDeferred(expirySize, 0)
	appendExpiryKey(op.Key[:0], e.space, now.expireAt, position, e.key)
	return op.Finish()
}

// overlay returns the engine as it will be after the pending changes, for commands that iterate over keys in
// the middle of a batch. That takes time in proportion to the batch, but such commands are rare there.
func (s *changeSet) overlay(db *pebble.DB) (pebble.Reader, error) {
	if s.indexed == nil {
		b := db.NewIndexedBatch()
		if err := s.writeTo(b, false); err != nil {
			return nil, err
		}
		s.indexed = b
	}
	return s.indexed, nil
}

func (s *changeSet) closeOverlay() {
	if s.indexed != nil {
		s.indexed.Close() // closing an uncommitted batch cannot fail
		s.indexed = nil
	}
}

// reset removes all changes.
func (s *changeSet) reset() {
	s.closeOverlay()
	if s.list.count > changesKeepMax {
		s.index, s.list = idTable[int32]{}, changeList{}
	} else {
		for i := range s.list.count { // takes time for the changes, not for the whole table
			e := s.list.at(i).entry
			s.index.remove(cacheID(e.space, e.hash))
		}
		s.list.cut(0)
	}
	clear(s.rows)
	s.rows, s.replaced, s.free = s.rows[:0], s.replaced[:0], s.free[:0]
	s.dropped = s.dropped[:0]
	s.expiring.reset()
	s.bytes, s.clean, s.minExpire = 0, 0, math.MaxInt64
}
