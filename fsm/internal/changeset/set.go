package changeset

import (
	"cmp"
	"math"
	"unsafe"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/prefetch"
	"redoubt/internal/datatype"
)

// Change is a pending update to one key. If it is not dirty, it only records a read.
type Change struct {
	cache.Name
	changeState
	// A write buffer stores the row and a short key inline, which saves two CPU cache misses. Other sets cannot,
	// because they reuse a Change while commands and observers still reference its row and key.
	ownRow datatype.Row
	ownKey [24]byte

	Number int32          // the index in the set
	prev   int32          // the previous change with the same cache.ID, counted from 1; 0: none
	Stored layout.RowInfo // of the row before the first change in this set
}

// changeState is the part of a Change that a rollback restores.
type changeState struct {
	Row *datatype.Row // Kind 0: deleted, or not loaded because it is about to be replaced
	Sum uint64        // layout.RowSum of Row
	changeMarks
}

// changeMarks is the part of a Change that also changes when its row is changed in place.
type changeMarks struct {
	Client    uint64 // the client of this node that made all changes, or 0
	saved     uint32 // the attempt that saved the change's undo record or created its row
	chargedBy uint32 // the last attempt that has counted the row in Charged

	Dirty  bool
	Unseen bool // no client can tell Row from the previous row, so observers are not told
	// Written means that the key got a value in this set, even if it has been deleted since.
	Written bool

	rewritten bool    // the value is not the one that the key had before the first change in this set
	stale     bool    // Sum may be out of date: see EndEntry
	layered   bool    // the page is in a layer of its collection: see layerOf
	lent      bool    // the page is in one of the leafBuffers
	readers   readers // of the page since it was stored
}

// changeList is a list that grows without copying. A write buffer may hold half a million changes, and reallocating
// them would stall clients.
type changeList struct {
	blocks []*[changesBlock]Change
	count  int32
}

const changesBlock = 256

// at returns change i, counted from 0.
func (l *changeList) at(i int32) *Change {
	return &l.blocks[uint32(i)/changesBlock][uint32(i)%changesBlock]
}

// add appends a zero change.
func (l *changeList) add() *Change {
	if int(l.count) == len(l.blocks)*changesBlock {
		l.blocks = append(l.blocks, new([changesBlock]Change))
	}
	l.count++
	return l.at(l.count - 1)
}

// offer recycles a block from another list, unless l already has a spare block.
func (l *changeList) offer(block *[changesBlock]Change) {
	if len(l.blocks)*changesBlock-int(l.count) < changesBlock {
		clear(block[:])
		l.blocks = append(l.blocks, block)
	}
}

// cut removes all but the first n changes.
func (l *changeList) cut(n int32) {
	for ; l.count > n; l.count-- {
		*l.at(l.count - 1) = Change{}
	}
}

// Set holds the latest row for each modified key. The writer accumulates the effects of log entries in a Set, which
// lets calls see earlier writes before they are published. Write buffers are also Sets.
type Set struct {
	index    cache.IDTable[int32] // from cache.ID to the last change, counted from 1
	list     changeList
	dropped  []rangeDeletion
	expiring expiryIndex
	sums     pageSums
	undo     undoLog
	arena    rowArena
	keys     cache.Arena
	leaves   leafBuffers
	layers   map[uint64]*pageLayer // by the ID of a collection; a rollback drops them
	overlay  *overlay              // nil until the first iteration
	client   uint64                // see SetClient

	bytes   int64  // of all keys and values
	clean   int64  // of the changes that are not dirty
	charged int64  // see Charged
	written int64  // see Written
	resetAt uint32 // the serial number of the last attempt before ResetCharged
}

// changesKeepMax is the largest set whose memory is reused for the next batch. It covers an entry of pipelined calls
// that change ten rows each, and retains about 9 MB.
const changesKeepMax = 1 << 15

// New returns an empty set.
func New() *Set {
	return &Set{
		expiring: expiryIndex{earliest: math.MaxInt64},
		sums:     pageSums{deltas: map[uint64]uint64{}},
	}
}

// Bytes returns the memory of all changes.
func (s *Set) Bytes() int64 { return s.bytes }

// diskOverhead is roughly the disk space that a row takes in addition to its key and value.
const diskOverhead = 64

// DiskBytes estimates the disk space of all changes.
func (s *Set) DiskBytes() int64 {
	return s.bytes - int64(s.list.count)*(cache.EntryOverhead-diskOverhead)
}

// Len returns the number of changes.
func (s *Set) Len() int { return int(s.list.count) }

// CleanBytes returns the memory of the changes that only record a read.
func (s *Set) CleanBytes() int64 { return s.clean }

// Charged returns the bytes of the rows that were changed since ResetCharged. Unlike Bytes, it is the same on all
// nodes.
func (s *Set) Charged() int64 { return s.charged }

// Written is like Charged, but estimates disk space rather than memory, and counts a row once even if several attempts
// change it.
func (s *Set) Written() int64 { return s.written }

// ResetCharged begins a new count for Charged and Written. An attempt must begin next.
func (s *Set) ResetCharged() {
	s.charged = 0
	s.written = 0
	s.resetAt = s.undo.serials
}

// SetClient sets the client of this node to which the following changes are attributed, or 0.
func (s *Set) SetClient(client uint64) { s.client = client }

// At returns the change with a number.
func (s *Set) At(number int32) *Change { return s.list.at(number) }

// Dirty iterates over the changes that write or delete a row, in the order in which they were added.
func (s *Set) Dirty(yield func(*Change) bool) {
	for i := range s.list.count {
		if c := s.list.at(i); c.Dirty && !yield(c) {
			return
		}
	}
}

// ByID returns the last change with a cache.ID, or nil.
func (s *Set) ByID(id uint64) *Change {
	if last := s.index.Get(id); last != 0 {
		return s.list.at(last - 1)
	}
	return nil
}

// adopt merges a dirty change of another set into a write buffer. It overwrites the buffer's row of the key in place.
func (s *Set) adopt(from *Change) {
	c := s.Find(from.Space, from.Hash, from.Key)
	if c == nil {
		c = s.add(from.Name, &noRow, &from.Stored)
		c.Dirty = true
		c.Row = &c.ownRow
		if len(from.Key) <= len(c.ownKey) {
			c.Key = append(c.ownKey[:0], from.Key...)
		} else if len(from.Key) <= layout.KeyBytesMax { // a longer one has an allocation of its own
			c.Key = s.keys.Clone(from.Key)
		}
	}
	s.bytes += int64(len(from.Row.Value) - len(c.Row.Value))
	*c.Row = *from.Row
	c.Sum = from.Sum
	c.rewritten = c.rewritten || from.rewritten
	if from.Row.ExpireAt != from.Stored.ExpireAt {
		s.noteExpiry(c)
	}
}

// RangeDeletions returns how many spaces and collections the set deletes.
func (s *Set) RangeDeletions() int { return len(s.dropped) }

// SetRow replaces c's row. sum is the checksum computed by Describe.
func (s *Set) SetRow(c *Change, row *datatype.Row, sum uint64) {
	rewritten := c.rewritten || !c.hasValueOf(row)
	s.set(c, row, sum)
	c.Written = c.Written || row.Kind != 0 && row.Kind != datatype.System
	c.rewritten = rewritten
	s.noteExpiry(c)
	s.overlay.update(c)
	if !c.stale && isHashedLate(row) {
		c.stale = true
		s.sums.collections = append(s.sums.collections, c.Number)
	}
}

// FreeReplaced recycles replaced rows, which must no longer be referenced by any command.
func (s *Set) FreeReplaced() { s.arena.freeReplaced() }

// Find returns the change of a key, or nil.
func (s *Set) Find(space uint32, hash uint64, key []byte) *Change {
	for i := s.index.Get(cache.ID(space, hash)); i != 0; i = s.list.at(i - 1).prev {
		if c := s.list.at(i - 1); c.Is(space, hash, key) {
			return c
		}
	}
	return nil
}

// noRow is the row of the clean changes that have none.
var noRow datatype.Row

// Add creates a clean Change for a key that is not yet in the set, copying the key. stored describes the published row.
// row is nil if there is no such row, and may be nil if it is about to be replaced.
func (s *Set) Add(space uint32, hash uint64, key []byte, row *datatype.Row, stored *layout.RowInfo) *Change {
	return s.add(cache.Name{Space: space, Hash: hash, Key: s.keys.Clone(key)}, cmp.Or(row, &noRow), stored)
}

func (s *Set) add(name cache.Name, row *datatype.Row, stored *layout.RowInfo) *Change {
	c := s.list.add()
	c.Name = name
	c.Row = row
	c.Sum = stored.Sum
	c.Stored = *stored
	c.Number = s.list.count - 1
	c.prev = s.index.Set(c.ID(), s.list.count)
	s.bytes += cache.EntryBytes(c.Key, row)
	s.clean += cache.EntryBytes(c.Key, row)
	return c
}

// set is the common part of SetRow and SetPage.
func (s *Set) set(c *Change, row *datatype.Row, sum uint64) {
	before := len(c.Row.Value)
	switch {
	case s.undo.attempt.mustRestore(c.Number, c.saved):
		r := extend(&s.undo.records)
		r.number = c.Number
		r.change = c.changeState
	case !c.Dirty:
	case c.Space&layout.PageBit != 0: // commands keep values of pages, never their rows
		s.leaves.reclaim(&c.changeState)
		s.arena.free(c.Row)
	default:
		s.arena.retire(c.Row)
	}
	if !c.Dirty {
		s.clean -= cache.EntryBytes(c.Key, c.Row)
	}
	s.charge(c, before, len(row.Value))
	s.bytes += int64(len(row.Value) - before)
	to := s.arena.alloc()
	to.Kind = row.Kind
	to.ExpireAt = row.ExpireAt
	to.Version = row.Version
	to.Value = row.Value
	c.Row = to
	c.Sum = sum
	c.saved = s.undo.attempt.serial
	s.markChanged(c)
}

// charge updates Charged and Written for the row of c, whose value changes its size from before to after.
func (s *Set) charge(c *Change, before, after int) {
	if c.chargedBy == 0 || int32(c.chargedBy-s.resetAt) <= 0 { // serial numbers wrap around
		s.written += int64(len(c.Key)+before) + diskOverhead
	}
	s.written += int64(after - before)
	if c.chargedBy != s.undo.attempt.serial {
		c.chargedBy = s.undo.attempt.serial
		before = 0
		s.charged += int64(len(c.Key)) + cache.EntryOverhead
	}
	s.charged += int64(after - before)
}

// markChanged marks c as dirty and attributes the change to the current client.
func (s *Set) markChanged(c *Change) {
	if !c.Dirty {
		c.Client = s.client
	} else if c.Client != s.client {
		c.Client = 0
	}
	c.Dirty = true
	c.Unseen = false
	c.layered = false
}

// DropSpace deletes a whole space.
func (s *Set) DropSpace(space uint32) {
	s.dropped = append(s.dropped, rangeDeletion{space: space})
}

// DropPages deletes the pages of a collection.
func (s *Set) DropPages(space uint32, collection uint64) {
	s.dropped = append(s.dropped, rangeDeletion{space, collection})
}

// Dropped iterates over the arguments of DropPages, and those of DropSpace with a collection of 0.
func (s *Set) Dropped(yield func(space uint32, collection uint64) bool) {
	for _, d := range s.dropped {
		if !yield(d.space, d.collection) {
			return
		}
	}
}

// rangeDeletion deletes a whole space, or the pages of a collection.
type rangeDeletion struct {
	space      uint32
	collection uint64 // 0: the whole space
}

// rangeDeletionBytes is roughly the memory of a rangeDeletion while it is written.
const rangeDeletionBytes = 256

// ranges returns the ranges of engine keys that d deletes.
func (d rangeDeletion) ranges() (out []layout.KeyRange) {
	if d.collection != 0 {
		r := layout.KeyRange{
			From: layout.AppendCollection(nil, d.space, d.collection),
			To:   layout.AppendCollection(nil, d.space, d.collection+1),
		}
		return r.WithParts()
	}
	for _, table := range []byte{layout.TableRow, layout.TablePage, layout.TableExpiry} {
		r := layout.KeyRange{
			From: layout.AppendSpace(nil, table, d.space),
			To:   layout.AppendSpace(nil, table, d.space+1),
		}
		out = append(out, r.WithParts()...)
	}
	return out
}

// Drain moves the changes into a write buffer and resets the set, calling moved for each dirty change in insertion
// order. A large set transfers its memory incrementally, so that the keys are never held twice. Pages of dropped
// collections are treated as deleted.
func (s *Set) Drain(heir *Set, moved func(*Change)) {
	heir.dropped = append(heir.dropped, s.dropped...)
	heir.bytes += int64(len(s.dropped)) * rangeDeletionBytes
	dead := s.deadCollections()
	large := s.list.count > changesKeepMax
	if large {
		heir.index.Inherit(&s.index)
		s.overlay = nil
		s.expiring.reset()
	}
	for i := range s.list.count {
		heir.prefetchAfter(&s.list, i)
		c := s.list.at(i)
		if c.Dirty && dead.has(c) {
			c.Row = &noRow
			c.Dirty = c.Stored.Exists
		}
		if c.Dirty {
			moved(c)
			heir.adopt(c)
		}
		if large && (i+1)%changesBlock == 0 {
			heir.list.offer(s.list.blocks[i/changesBlock])
			s.list.blocks[i/changesBlock] = nil
		}
	}
	s.Reset()
}

// prefetchAfter prepares the lookups of the keys that follow change i of another list.
func (s *Set) prefetchAfter(changes *changeList, i int32) {
	if i+2*lookAhead < changes.count {
		s.index.Prefetch(changes.at(i + 2*lookAhead).ID())
	}
	if i+lookAhead < changes.count {
		if c := s.ByID(changes.at(i + lookAhead).ID()); c != nil {
			prefetch.Bytes(c, unsafe.Offsetof(c.Stored))
		}
	}
}

// Reset removes all changes.
func (s *Set) Reset() {
	switch {
	case s.list.count > changesKeepMax:
		s.index = cache.IDTable[int32]{}
		s.list = changeList{}
	case s.index.IsSparse():
		for i := range s.list.count {
			s.index.Remove(s.list.at(i).ID())
		}
	default:
		s.index.Clear()
	}
	s.list.cut(0)
	s.arena.reset()
	s.dropped = s.dropped[:0]
	s.layers = nil
	s.overlay = nil
	s.expiring.reset()
	s.bytes = 0
	s.clean = 0
	s.expiring.earliest = math.MaxInt64
}

// hasValueOf reports whether c's row and r are Strings backed by the same memory, as they are after a TTL update.
func (c *Change) hasValueOf(r *datatype.Row) bool {
	return r.Kind == datatype.String && c.Row.Kind == datatype.String &&
		len(r.Value) == len(c.Row.Value) && len(r.Value) > 0 && &r.Value[0] == &c.Row.Value[0]
}

// Describe fills in before from c's current row, and after from r, which is about to replace it. If isHashedLate is
// true for a row, its sum is 0 until EndEntry.
func (c *Change) Describe(r *datatype.Row, before, after *layout.RowInfo) {
	if c.Dirty {
		before.Describe(c.Space, len(c.Key), c.Row, c.Sum)
	} else {
		*before = c.Stored
	}
	after.Describe(c.Space, len(c.Key), r, 0)
	switch {
	case !after.Exists || isHashedLate(r):
	case c.hasValueOf(r):
		after.Sum = layout.SumWithHeader(c.Hash, r, c.Row, c.Sum)
	default:
		after.Sum = layout.RowSum(c.Hash, r)
	}
}

// Info returns the info of the row after the change.
func (c *Change) Info() layout.RowInfo {
	if !c.Dirty {
		return c.Stored // the row may not be loaded
	}
	return layout.InfoWithSum(c.Space, len(c.Key), c.Row, c.Sum)
}

// Bytes returns Info().Bytes, which is 0 if there is no row.
func (c *Change) Bytes() int64 {
	switch {
	case !c.Dirty:
		return c.Stored.Bytes
	case c.Row.Kind == 0:
		return 0
	}
	return layout.DataBytes(c.Row, c.Space, len(c.Key))
}

// rowArena allocates rows in blocks. A row keeps its address until it is freed.
type rowArena struct {
	block   []datatype.Row
	retired []*datatype.Row // replaced rows that the current command may still use
	spare   []*datatype.Row
}

func (a *rowArena) alloc() *datatype.Row {
	if n := len(a.spare); n > 0 {
		r := a.spare[n-1]
		a.spare[n-1] = nil
		a.spare = a.spare[:n-1]
		return r
	}
	if len(a.block) == cap(a.block) {
		a.block = make([]datatype.Row, 0, min(max(2*cap(a.block), 64), changesKeepMax))
	}
	a.block = a.block[:len(a.block)+1]
	return &a.block[len(a.block)-1]
}

func (a *rowArena) free(r *datatype.Row) {
	*r = datatype.Row{}
	a.spare = append(a.spare, r)
}

func (a *rowArena) retire(r *datatype.Row) { a.retired = append(a.retired, r) }

func (a *rowArena) freeReplaced() {
	for i, r := range a.retired {
		a.free(r)
		a.retired[i] = nil
	}
	a.retired = a.retired[:0]
}

func (a *rowArena) reset() {
	clear(a.block)
	clear(a.retired)
	clear(a.spare) // one row keeps its whole block in memory
	a.block = a.block[:0]
	a.retired = a.retired[:0]
	a.spare = a.spare[:0]
}
