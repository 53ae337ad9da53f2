package store

import (
	"encoding/binary"
	"maps"
	"slices"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/layout"
)

// journalNotesMax bounds the memory of a Journal to about 10 MB. A collection takes as much as collectionNotes pages.
const journalNotesMax, collectionNotes = 1 << 18, 8

// A Journal records which pages are written, so that two snapshots of a large collection can be compared without
// reading all of it. Store.mu protects its fields.
type Journal struct {
	store *Store
	// written maps each collection to its written page numbers, or to nil if it was dropped. The map itself is nil once
	// the journal is full or closed.
	written map[uint64]map[uint64]struct{}
	notes   int
}

// OpenJournal returns a journal of what is published from now on. It must be closed.
func (s *Store) OpenJournal() *Journal {
	j := &Journal{store: s, written: map[uint64]map[uint64]struct{}{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.journals = append(s.journals, j)
	return j
}

// Close ends the journal.
func (j *Journal) Close() {
	j.store.mu.Lock()
	defer j.store.mu.Unlock()
	j.written = nil
	j.store.journals = slices.DeleteFunc(j.store.journals, func(other *Journal) bool { return other == j })
}

// Written returns the pages of a collection that were stored or deleted, in order, if the journal knows them all.
func (j *Journal) Written(collection uint64) (numbers []uint64, known bool) {
	j.store.mu.RLock()
	pages, noted := j.written[collection]
	known = j.written != nil && (!noted || pages != nil)
	numbers = slices.Collect(maps.Keys(pages))
	j.store.mu.RUnlock()
	slices.Sort(numbers)
	return numbers, known
}

func (j *Journal) note(changes *changeset.Set) {
	if j.written == nil {
		return
	}
	for _, collection := range changes.Dropped {
		if collection != 0 {
			j.written[collection] = nil
			j.notes++
		}
	}
	for c := range changes.Dirty {
		if c.Space&layout.PageBit != 0 && j.notes <= journalNotesMax {
			key := c.Key
			j.notePage(binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[8:]))
		}
	}
	if j.notes > journalNotesMax {
		j.written = nil
	}
}

func (j *Journal) notePage(collection, number uint64) {
	pages, noted := j.written[collection]
	if !noted {
		pages = map[uint64]struct{}{}
		j.written[collection] = pages
		j.notes += collectionNotes
	}
	if _, has := pages[number]; !has && pages != nil {
		pages[number] = struct{}{}
		j.notes++
	}
}
