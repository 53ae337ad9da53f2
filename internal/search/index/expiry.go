package index

import (
	"encoding/binary"

	"redoubt/internal/datatype/btree"
)

// duesPerRecord is the cost of testing one record, relative to listing one entry of the dues (expiry time) tree.
const duesPerRecord = 4

// expiry hides documents and fields that have expired but have not been swept yet. If there are few, the search lists
// them up front. Otherwise it checks each candidate's record, until that has cost as much as building the list would.
type expiry struct {
	gone     map[uint64]bool // false: only some fields have expired
	expired  map[docField]bool
	unlisted uint64 // the number of past dues, until they are listed
	dueTests uint64
}

type docField struct {
	doc   uint64
	field int
}

// findExpired lists the past dues, or only counts them if they are many.
func (s *Search) findExpired() {
	const listedMax = 32
	if s.thrifty {
		var c btree.Cursor
		s.index.trees[duesTree].Seek(&c, dueKey(s.db.ExpiredUntil()+1, 0))
		past := c.Rank()
		if past == 0 {
			return
		}
		// IsPast makes a read wait until the log has reached that time, which a reply that has begun could not do.
		if past > uint64(s.db.Scaled(listedMax)) && c.Back() && s.isPastDue(&c) {
			s.unlisted = past
			return
		}
	}
	s.listExpired()
}

func (s *Search) isPastDue(c *btree.Cursor) bool {
	return c.Valid() && s.db.IsPast(int64(binary.BigEndian.Uint64(c.Key())))
}

func (s *Search) listExpired() {
	s.unlisted = 0
	var c btree.Cursor
	for s.index.trees[duesTree].SeekRank(&c, 0); s.isPastDue(&c); c.Forward() {
		_, doc := splitEntry(c.Key())
		s.noteExpired(doc, c.Value()[0] != 0)
	}
}

// noteExpired records that a document's key has expired or, if whole is false, that some of its fields have.
func (s *Search) noteExpired(doc uint64, whole bool) {
	if s.gone == nil {
		s.gone, s.expired = map[uint64]bool{}, map[docField]bool{}
	}
	const entryBytes = 32
	s.memory.Add(entryBytes)
	if whole {
		s.gone[doc] = true
		return
	}
	d := s.Document(doc)
	s.gone[doc] = d.Hash.Len() == 0 || s.index.screen(s.Key(doc), d) != nil
	slots := decoder(s.record(doc).fields)
	for _, f := range s.index.Fields {
		if len(slots) > 0 && !slots.slot().missing && d.At(&f.Place) == nil {
			s.memory.Add(entryBytes)
			s.expired[docField{doc, f.Number}] = true
		}
	}
}

// testDue makes gone and expired valid for a document while the dues are unlisted.
func (s *Search) testDue(doc uint64) {
	if _, noted := s.gone[doc]; noted {
		return
	}
	s.dueTests += bitIf(doc != s.lastDoc, 1)
	if s.dueTests*duesPerRecord > s.unlisted {
		s.listExpired()
	} else if r := s.record(doc); r.due != 0 && s.db.IsPast(r.due) {
		s.noteExpired(doc, r.whole)
	}
}

// isGone reports whether a document counts as deleted, although the index still has it.
func (s *Search) isGone(doc uint64) bool {
	if s.unlisted > 0 {
		s.testDue(doc)
	}
	return len(s.gone) > 0 && s.gone[doc] || !s.dropped.isEmpty() && s.dropped.Has(s.Key(doc))
}

// mayHide reports whether any field may have expired.
func (s *Search) mayHide() bool { return len(s.expired) > 0 || s.unlisted > 0 && !s.index.JSON }

// hides reports whether a field of a document has expired.
func (s *Search) hides(doc uint64, field int) bool {
	if !s.mayHide() {
		return false
	}
	if s.unlisted > 0 {
		s.testDue(doc)
	}
	return s.expired[docField{doc, field}]
}
