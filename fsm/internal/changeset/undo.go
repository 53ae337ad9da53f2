package changeset

import "redoubt/internal/datatype/btree"

// Savepoint is the state of a Set before an attempt: the lengths of its lists, its sizes, and the enclosing attempt.
type Savepoint struct {
	list                                         int32
	records, counts, dropped, stale, collections int
	bytes, clean, charged, written               int64
	outer                                        attempt
}

// attempt identifies a running attempt. Changes are numbered in order of creation, and this attempt created those from
// number first on.
type attempt struct {
	serial uint32 // 0: there is none
	first  int32
}

// mustRestore reports whether a change must be recorded for a rollback before it is overwritten. savedBy is the last
// attempt that has recorded it.
func (a attempt) mustRestore(number int32, savedBy uint32) bool {
	return a.serial != 0 && number < a.first && savedBy != a.serial
}

// undoRecord is a change as it was before the attempt changed it.
type undoRecord struct {
	number int32
	change changeState
}

// countsMax limits the recorded in-place changes, so that a call that changes many elements needs little memory.
const countsMax = 256

// countRecord is the undo record for an in-place update to a branch's child entry count.
type countRecord struct {
	number, child int32
	more          uint64
	version       uint64      // of the row before
	marks         changeMarks // of the change before
}

// extend appends an element for the caller to fill in, which is faster than copying a large one.
func extend[T any](list *[]T) *T {
	if n := len(*list); n < cap(*list) {
		*list = (*list)[:n+1]
	} else {
		*list = append(*list, *new(T))
	}
	return &(*list)[len(*list)-1]
}

// Save begins an attempt.
func (s *Set) Save(to *Savepoint) {
	to.list = s.list.count
	to.records = len(s.undo.records)
	to.counts = len(s.undo.counts)
	to.dropped = len(s.dropped)
	to.stale = len(s.sums.stale)
	to.collections = len(s.sums.collections)
	to.bytes = s.bytes
	to.clean = s.clean
	to.charged = s.charged
	to.written = s.written
	to.outer = s.undo.attempt
	s.undo.serials = max(s.undo.serials+1, 1) // it wraps around after some hours of many writes
	s.undo.attempt = attempt{s.undo.serials, s.list.count}
}

// Keep ends an attempt and keeps its changes. The enclosing attempt inherits the undo records that it does not have
// itself.
func (s *Set) Keep(from *Savepoint) {
	outer := from.outer
	s.undo.attempt = outer
	records := s.undo.records[:from.records]
	for i := from.records; i < len(s.undo.records); i++ {
		r := &s.undo.records[i]
		s.list.at(r.number).saved = outer.serial
		if outer.mustRestore(r.number, r.change.saved) {
			records = append(records, *r)
		} else if r.change.Dirty {
			s.leaves.reclaim(&r.change)
			s.arena.retire(r.change.Row)
		}
	}
	clear(s.undo.records[len(records):])
	counts := s.undo.counts[:from.counts]
	for i := from.counts; i < len(s.undo.counts); i++ {
		if r := &s.undo.counts[i]; outer.mustRestore(r.number, r.marks.saved) {
			counts = append(counts, *r)
		}
	}
	s.undo.records = s.undo.records[:len(records)]
	s.undo.counts = s.undo.counts[:len(counts)]
}

// Rollback ends an attempt and undoes its changes.
func (s *Set) Rollback(to *Savepoint) {
	for i := len(s.undo.records) - 1; i >= to.records; i-- {
		c := s.list.at(s.undo.records[i].number)
		c.changeState = s.undo.records[i].change
	}
	for i := len(s.undo.counts) - 1; i >= to.counts; i-- {
		r := &s.undo.counts[i]
		c := s.list.at(r.number)
		btree.Node(c.Row.Value).AddCount(int(r.child), -r.more)
		c.Row.Version = r.version
		c.changeMarks = r.marks
	}
	for i := s.list.count - 1; i >= to.list; i-- { // the index refers to the last change with an id
		c := s.list.at(i)
		c.Dirty = false
		s.overlay.update(c)
		if id := c.ID(); c.prev == 0 {
			s.index.Remove(id)
		} else {
			s.index.Set(id, c.prev)
		}
	}
	s.list.cut(to.list)
	for _, r := range s.undo.records[to.records:] { // the attempt may have built the index of expiring keys anew
		c := s.list.at(r.number)
		s.overlay.update(c)
		if c.Dirty {
			s.noteExpiry(c)
		}
	}
	clear(s.undo.records[to.records:])
	s.undo.records = s.undo.records[:to.records]
	s.undo.counts = s.undo.counts[:to.counts]
	s.dropped = s.dropped[:to.dropped]
	s.sums.stale = s.sums.stale[:to.stale]
	s.sums.collections = s.sums.collections[:to.collections]
	s.bytes = to.bytes
	s.undo.attempt = to.outer
	s.clean = to.clean
	s.charged = to.charged
	s.written = to.written
	s.layers = nil
}

// undoLog records how to restore the changes that the running attempts have overwritten.
type undoLog struct {
	attempt attempt // the innermost one
	serials uint32  // the serial number of the latest attempt
	records []undoRecord
	counts  []countRecord
}
