package index

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/schema"
)

// The value of a posting has two varints for each occurrence of the term: the field, and the distance from the previous
// position. Positions count the terms without stop words: in the first format those of all text fields, and in the
// second those of one field, so that a field can grow without moving the next. A term that differs from its stem has a
// second posting, whose term is stemMark and the stem.
const stemMark = "\x01"

// valueGap separates the positions of the texts in one JSON array, so that no phrase spans two of them. It is Redis's
// distance.
const valueGap = 100

// termSet collects the terms of one document.
type termSet struct {
	schema            *schema.Schema
	meter             datatype.Meter
	terms             map[string]*occurrences
	termsMax          int
	byField           bool // for the second format
	position          uint64
	length, frequency uint64 // see record
}

// occurrences are the places of one term.
type occurrences struct {
	encoded         []byte
	field           int // of the last one
	last, frequency uint64
	stem            *occurrences // nil: not computed yet. It is the term itself if the stem does not differ
}

func newTermSet(s *schema.Schema, m datatype.Meter, termsMax int) *termSet {
	return &termSet{schema: s, meter: m, termsMax: termsMax, terms: map[string]*occurrences{}}
}

func (t *termSet) addDocument(d *Document) error {
	for _, f := range t.schema.Fields {
		if !hasTerms(f) {
			continue
		}
		raw, err := d.source(f)
		var texts []string
		if raw != nil {
			texts, err = d.scalars(f, raw)
		}
		if err != nil {
			return err
		}
		for i, s := range texts {
			if i > 0 {
				t.position += valueGap - 1
			}
			t.addText(f, s)
			if len(t.terms) > t.termsMax {
				return d.limits.errEntries()
			}
		}
	}
	return nil
}

func (t *termSet) addText(f *schema.Field, s string) {
	t.meter.AddCost(1 + int64(len(s))/4)
	if s == "" && f.IndexEmpty {
		t.of("").add(f.Number, t.position, t.byField)
	}
	weight := wholeWeight(f)
	for term := range t.schema.Terms(s) {
		if len(t.terms) > t.termsMax {
			return
		}
		if t.schema.IsStopWord(term) {
			continue
		}
		t.position++
		o := t.of(term)
		o.add(f.Number, t.position, t.byField)
		o.frequency += weight
		t.length += weight
		t.frequency = max(t.frequency, o.frequency)
		if !f.NoStem && t.stemOf(term, o) != o {
			o.stem.add(f.Number, t.position, t.byField)
		}
	}
}

func (t *termSet) of(term string) *occurrences {
	o := t.terms[term]
	if o == nil {
		o = &occurrences{}
		t.terms[term] = o
	}
	return o
}

func (t *termSet) stemOf(term string, o *occurrences) *occurrences {
	const stemCost = 20
	if o.stem == nil {
		t.meter.AddCost(stemCost)
		if stem := t.schema.Stemmer.Stem(term); stem != term {
			o.stem = t.of(stemMark + stem)
		} else {
			o.stem = o
		}
	}
	return o.stem
}

// wholeWeight returns what a term in a field adds to the length of a document.
func wholeWeight(f *schema.Field) uint64 { return max(1, uint64(f.Weight)) }

func (o *occurrences) add(field int, position uint64, byField bool) {
	if byField && field != o.field {
		o.last = 0
	}
	o.encoded = binary.AppendUvarint(binary.AppendUvarint(o.encoded, uint64(field)), position-o.last)
	o.field = field
	o.last = position
}

// A placeReader reads the occurrences in a posting.
type placeReader struct {
	rest  decoder
	field int
	// position is the per-field position (second format), and running the document-wide one (first format).
	position, running uint64
}

// next moves to the next occurrence, and reports whether there is one.
func (r *placeReader) next() bool {
	if len(r.rest) == 0 {
		return false
	}
	if field := int(r.rest.number()); field != r.field {
		r.field = field
		r.position = 0
	}
	distance := r.rest.number()
	r.position += distance
	r.running += distance
	return true
}

// replaceTerms replaces the postings of a first-format document. set may be nil.
func (x *Index) replaceTerms(doc uint64, set *termSet) {
	var terms []string
	var before, after list
	if set != nil {
		terms = slices.Sorted(maps.Keys(set.terms)) // the order of their encodings, too
	}
	for _, term := range terms {
		after = appendBytes(after, encodeWord(term))
	}
	var c btree.Cursor
	switch found := x.trees[termsTree].Seek(&c, appendDoc(nil, doc)); {
	case found && after == nil:
		before = c.Value()
		c.Remove()
	case found:
		before = c.Value()
		c.Set(after)
	case after != nil:
		c.Insert(appendDoc(nil, doc), after)
	}
	for term := range before.without(after) {
		x.dropPosting(term, doc)
	}
	for _, term := range terms {
		x.putPosting(encodeWord(term), doc, set.terms[term].encoded)
	}
}

func (x *Index) dropPosting(term []byte, doc uint64) {
	var c btree.Cursor
	if !seek(&x.trees[postingsTree], &c, entryKey(term, doc)) {
		return
	}
	next := c
	next.Forward()
	if !hasPrefix(&next, term) && !followsPrefix(c, term) {
		x.termCount--
	}
	c.Remove()
}

func (x *Index) putPosting(term []byte, doc uint64, value []byte) {
	var c btree.Cursor
	key := entryKey(term, doc)
	if x.trees[postingsTree].Seek(&c, key) {
		if !bytes.Equal(c.Value(), value) {
			c.Set(value)
		}
		return
	}
	if !hasPrefix(&c, term) && !followsPrefix(c, term) {
		x.termCount++
	}
	c.Insert(key, value)
}

// hasPrefix reports whether c is at a key that starts with prefix.
func hasPrefix(c *btree.Cursor, prefix []byte) bool {
	return c.Valid() && bytes.HasPrefix(c.Key(), prefix)
}

// followsPrefix is hasPrefix for the previous entry.
func followsPrefix(c btree.Cursor, prefix []byte) bool { return c.Back() && hasPrefix(&c, prefix) }
