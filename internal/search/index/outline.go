package index

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// An outline summarises a document's text in the second storage format, so that an update such as an append does not
// have to tokenise all of it again.
//
// The prefix of a long field is "settled": an update only verifies that it is unchanged. The remaining text is "loose"
// and is reindexed on every change. Loose text comprises short fields and the last word of each long field, which an
// append may extend. The terms tree stores:
//
//	number      -> length | frequency | terms | list of loose terms | one extent per text field
//	number | n  -> a list of settled terms that brought the total to n
type outline struct {
	length, frequency, terms uint64   // of the settled text: see record
	loose                    list     // the terms that occur in loose text
	extents                  []extent // by field
}

// An extent is one field's part of an outline: positions | flags | optional mark.
type extent struct {
	positions uint64 // that the field takes
	rewritten bool   // its settled text has changed once, and so may change again
	settled   mark
}

const rewrittenFlag, markFlag = 1, 2

// A mark is a place between two words in the texts of a field. The zero value is the beginning.
type mark struct {
	texts, offset uint64 // the index of a text, and a byte offset within it
	position, sum uint64 // the last position and the checksum of what precedes it
}

// lastMark returns the last mark before which an append cannot change any word. It leaves position unset.
func lastMark(texts []string) mark {
	last := texts[len(texts)-1]
	n := len(last)
	for n > 0 && (text.IsWordByte(last[n-1]) || last[n-1] == '\\' || n > 1 && last[n-2] == '\\') {
		n--
	}
	m := mark{texts: uint64(len(texts) - 1), offset: uint64(n)}
	m.sum = m.sumOf(texts)
	return m
}

func (m mark) sumOf(texts []string) uint64 {
	sum := xxhash.Sum64String(texts[m.texts][:m.offset])
	for _, s := range texts[:m.texts] {
		sum = (sum^sum>>32)*0x9e3779b97f4a7c15 + xxhash.Sum64String(s)
	}
	return sum
}

// holds reports whether texts are unchanged up to the mark.
func (m mark) holds(texts []string) bool {
	return m == mark{} ||
		m.texts < uint64(len(texts)) && m.offset <= uint64(len(texts[m.texts])) && m.sum == m.sumOf(texts)
}

// isSettled reports whether an occurrence of a term precedes the mark of its field. An empty text takes no position, so
// the one that follows the mark has the position of the mark.
func (o *outline) isSettled(term string, at *placeReader) bool {
	last := o.extents[at.field].settled.position
	return at.position < last || at.position == last && term != ""
}

func (x *Index) encodeOutline(o *outline) (b []byte) {
	add := func(numbers ...uint64) {
		for _, n := range numbers {
			b = binary.AppendUvarint(b, n)
		}
	}
	add(o.length, o.frequency, o.terms)
	b = appendBytes(b, []byte(o.loose))
	for i, e := range o.extents {
		if hasTerms(x.Fields[i]) {
			add(e.positions, bitIf(e.rewritten, rewrittenFlag)|bitIf(e.settled != mark{}, markFlag))
		}
		if m := e.settled; m != (mark{}) {
			add(m.texts, m.offset, m.position, m.sum)
		}
	}
	return b
}

// outlineOf returns the outline of a document, which is empty if the index has no text of it.
func (x *Index) outlineOf(doc uint64) outline {
	var c btree.Cursor
	var d decoder
	if doc <= x.lastDoc && x.trees[termsTree].Seek(&c, appendDoc(nil, doc)) {
		d = c.Value()
	}
	return x.decodeOutline(d)
}

func (x *Index) decodeOutline(d decoder) outline {
	x.db.AddCost(1 + int64(len(x.Fields))/4)
	o := outline{length: d.number(), frequency: d.number(), terms: d.number(), loose: d.bytes()}
	o.extents = make([]extent, len(x.Fields))
	for i, f := range x.Fields {
		if !hasTerms(f) {
			continue
		}
		e := &o.extents[i]
		e.positions = d.number()
		flags := d.number()
		e.rewritten = flags&rewrittenFlag != 0
		if flags&markFlag != 0 {
			e.settled = mark{texts: d.number(), offset: d.number(), position: d.number(), sum: d.number()}
		}
	}
	return o
}

func hasTerms(f *schema.Field) bool { return f.Type == schema.Text && !f.NoIndex }

func settledKey(doc, terms uint64) []byte { return appendDoc(appendDoc(nil, doc), terms) }

// settledTerms returns the encoded settled terms of a document, and the ranks of the entries that list them.
func (x *Index) settledTerms(doc uint64) (terms [][]byte, from, to uint64) {
	var c btree.Cursor
	key := settledKey(doc, 0)
	x.trees[termsTree].Seek(&c, key)
	from = c.Rank()
	for to = from; hasPrefix(&c, key[:docBytes]); c.Forward() {
		to++
		for term := range list(c.Value()).all() {
			terms = append(terms, term)
		}
	}
	x.db.AddCost(int64(len(terms)))
	return terms, from, to
}
