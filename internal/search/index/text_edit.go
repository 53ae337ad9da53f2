package index

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/schema"
)

// A field's text is settled once it reaches settledBytesMin bytes. Changing settled text forces the whole document to
// be tokenised again, so after that happens the field must also make up a minimum share of the document's text.
const settledBytesMin, rewrittenShare = 512, 4

// A textEdit is the change of the text of a document of the second format.
type textEdit struct {
	before, after outline
	continues     bool      // there was settled text, and it is still there
	postings      []posting // that may have changed, in the order of their terms
	settled       list      // the terms that were not settled before
}

// A posting has an encoded term and its occurrences in a document.
type posting struct{ term, value []byte }

// find returns the place of an encoded term in the postings.
func (e *textEdit) find(term []byte) (int, bool) {
	return slices.BinarySearchFunc(e.postings, term, func(p posting, t []byte) int { return bytes.Compare(p.term, t) })
}

// reviseText handles changed text for revise. sources holds the text fields' raw values, by field number.
func (x *Index) reviseText(u *revision, d *Document, sources map[int][][]byte, termsMax int) (err error) {
	e := &textEdit{before: x.outlineOf(u.doc)}
	e.after.extents = make([]extent, len(x.Fields))
	e.continues = e.before.terms > 0
	texts := make([][]string, len(x.Fields))
	size := 0
	for i, f := range x.Fields {
		if sources[i] != nil {
			if texts[i], err = d.scalars(f, sources[i]); err != nil {
				return err
			}
		}
		size += bytesOf(texts[i])
		x.db.AddCost(int64(len(texts[i])))
		holds := e.before.extents[i].settled.holds(texts[i])
		e.after.extents[i].rewritten = e.before.extents[i].rewritten || !holds
		e.continues = e.continues && holds
	}
	x.db.AddCost(int64(size) / 64)
	set := newTermSet(x.Schema, x.db, termsMax)
	set.byField = true
	if e.continues {
		e.after.length = e.before.length
		e.after.frequency = e.before.frequency
		e.after.terms = e.before.terms
		set.length = e.before.length
	}
	for i, f := range x.Fields {
		if len(texts[i]) > 0 {
			e.split(set, f, texts[i], size)
		}
	}
	if len(set.terms) > termsMax || x.revisePostings(u, e, set) > uint64(termsMax) {
		return d.limits.errEntries()
	}
	u.after.length = set.length
	u.text = e
	return nil
}

func bytesOf(texts []string) (n int) {
	for _, s := range texts {
		n += len(s) + 1
	}
	return n
}

// split tokenises a field's unsettled text into set, and advances the field's mark. size is the total text size of all
// fields.
func (e *textEdit) split(set *termSet, f *schema.Field, texts []string, size int) {
	var from mark
	if e.continues {
		from = e.before.extents[f.Number].settled
	}
	set.position = from.position
	after := &e.after.extents[f.Number]
	if n := bytesOf(texts); from != (mark{}) || n >= settledBytesMin && (!after.rewritten || n*rewrittenShare >= size) {
		length := set.length
		after.settled = lastMark(texts)
		set.addBetween(f, texts, from, after.settled)
		after.settled.position = set.position
		e.after.length += set.length - length
		from = after.settled
	}
	set.addBetween(f, texts, from, mark{texts: uint64(len(texts))})
	after.positions = set.position
}

// addBetween adds the terms in a field's texts between two marks.
func (t *termSet) addBetween(f *schema.Field, texts []string, from, to mark) {
	for i, offset := from.texts, from.offset; i <= to.texts && i < uint64(len(texts)); i, offset = i+1, 0 {
		if i > from.texts {
			t.position += valueGap - 1
		}
		part := texts[i][offset:]
		if i == to.texts {
			part = texts[i][offset:max(offset, to.offset)]
		}
		if part != "" || texts[i] == "" && i < to.texts {
			t.addText(f, part)
		}
	}
}

// revisePostings computes postings for the terms that are in set or were loose, and updates the outline and record to
// match. It returns the number of distinct terms in the document.
func (x *Index) revisePostings(u *revision, e *textEdit, set *termSet) (terms uint64) {
	if e.continues {
		for term := range e.before.loose.all() {
			set.of(decodeWord(term))
		}
	}
	u.after.frequency = e.after.frequency
	e.postings = make([]posting, 0, len(set.terms)+1) // updateImpacts adds one
	var c btree.Cursor
	for _, term := range slices.Sorted(maps.Keys(set.terms)) {
		p := posting{encodeWord(term), set.terms[term].encoded}
		settled, loose := x.weigh(&e.after, term, p.value)
		kept := uint64(0)
		if e.continues && x.trees[postingsTree].Seek(&c, entryKey(p.term, u.doc)) {
			p.value, kept = x.merge(&e.before, term, c.Value(), p.value)
		}
		if len(p.value) == 0 {
			continue
		}
		e.postings = append(e.postings, p)
		if loose > 0 {
			e.after.loose = appendBytes(e.after.loose, p.term)
		}
		if kept == 0 && settled > 0 {
			e.settled = appendBytes(e.settled, p.term)
			e.after.terms++
		} else if kept == 0 {
			terms++
		}
		if term != "" && !strings.HasPrefix(term, stemMark) {
			e.after.frequency = max(e.after.frequency, kept+settled)
			u.after.frequency = max(u.after.frequency, kept+settled+loose)
		}
	}
	return terms + e.after.terms
}

// weigh returns what the settled and the loose occurrences in a posting add to the length of a document.
func (x *Index) weigh(o *outline, term string, value []byte) (settled, loose uint64) {
	for at := (placeReader{rest: value}); at.next(); {
		if o.isSettled(term, &at) {
			settled += wholeWeight(x.Fields[at.field])
		} else {
			loose += wholeWeight(x.Fields[at.field])
		}
	}
	return settled, loose
}

// merge joins the settled occurrences of a posting with added ones. kept is the weight of the former.
func (x *Index) merge(o *outline, term string, value, added []byte) (merged []byte, kept uint64) {
	x.db.AddCost(1 + int64(len(value))/16)
	all := occurrences{encoded: make([]byte, 0, len(value)+len(added))}
	a, b := placeReader{rest: value}, placeReader{rest: added}
	for hasA, hasB := a.next(), b.next(); hasA || hasB; {
		if !hasA || hasB && b.field < a.field {
			all.add(b.field, b.position, true)
			hasB = b.next()
			continue
		}
		if o.isSettled(term, &a) {
			all.add(a.field, a.position, true)
			kept += wholeWeight(x.Fields[a.field])
		}
		hasA = a.next()
	}
	return all.encoded, kept
}

// applyText handles changed text for apply.
func (x *Index) applyText(u *revision) {
	e, tree := u.text, &x.trees[termsTree]
	if e == nil {
		e = &textEdit{before: x.outlineOf(u.doc)}
	}
	old := slices.Collect(e.before.loose.all())
	if !e.continues && e.before.terms > 0 {
		settled, from, to := x.settledTerms(u.doc)
		tree.RemoveRange(from, to, nil)
		old = append(old, settled...)
		slices.SortFunc(old, bytes.Compare)
		old = slices.CompactFunc(old, bytes.Equal)
	}
	for _, term := range old {
		if _, stays := e.find(term); !stays {
			x.dropPosting(term, u.doc)
		}
	}
	for _, p := range e.postings {
		x.putPosting(p.term, u.doc, p.value)
	}
	if e.after.terms > 0 || e.after.loose != nil {
		tree.Put(appendDoc(nil, u.doc), x.encodeOutline(&e.after))
	} else if c := new(btree.Cursor); tree.Seek(c, appendDoc(nil, u.doc)) {
		c.Remove()
	}
	if e.settled != nil {
		tree.Put(settledKey(u.doc, e.after.terms), e.settled)
	}
	if u.after.length != u.before.length {
		x.setLength(u.doc, u.after.length)
	}
	x.updateImpacts(u, len(old)+len(e.postings))
}
