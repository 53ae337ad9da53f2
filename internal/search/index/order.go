package index

import (
	"bytes"
	"encoding/binary"

	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/search/args"
	"redoubt/internal/search/schema"
	"redoubt/internal/search/text"
)

// A field's sort value is an encoded number or word that orders documents as SORTBY does. The field's own tree already
// provides that order if each document's only entry is its sort value. For SORTABLE fields where this is not
// guaranteed, sort values are stored in the order tree.

// sortBytesMax is the length at which the text in a sort value is cut.
const sortBytesMax = 128

// traits are flags describing one field of one document. The index counts documents with each of the first
// talliedTraits flags, so it can tell when a trait holds for all of them. A record with no copy of the field has no
// traits.
type traits uint8

const (
	singleTrait   traits = 1 << iota // the tree of the field has at most one entry
	placedTrait                      // the tree that orders the field has the sort value, if any, and no other entry
	verbatimTrait                    // what LOAD yields has the same place in the order
	nullTrait                        // there is no sort value

	talliedTraits = 3
)

func (x *Index) usesOrderTree(f *schema.Field) bool {
	return f.Sortable && f.Type != schema.Geo && (f.Type != schema.Numeric || x.JSON || f.NoIndex)
}

// SortsFolded reports whether sorting and grouping ignore the case of a field.
func (x *Index) SortsFolded(f *schema.Field) bool {
	return f.Sortable && !f.Unnormalised && !f.CaseSensitive && !x.JSON
}

// FirstElement returns the first element of a JSON array, null for an empty one, and any other value itself.
func FirstElement(value []byte) []byte {
	if jsonpath.TypeOf(value) != jsonpath.Array {
		return value
	}
	for element := range jsonpath.Elements(value) {
		return element
	}
	return []byte("null")
}

// sortValue returns the sort value of a field, or nil, and its traits. values are those of its slot.
func (x *Index) sortValue(f *schema.Field, raw [][]byte, values list) (value []byte, t traits) {
	only := values.only()
	switch {
	case raw == nil:
		t = placedTrait | verbatimTrait | nullTrait
	case f.Type == schema.Numeric && only != nil:
		value, t = only, placedTrait|verbatimTrait
	case x.JSON:
		value, t = x.sortValueOfJSON(f, raw[0])
	default:
		value, t = x.sortValueOfText(f, raw[0])
	}
	if only != nil || len(values) == 0 {
		t |= singleTrait
	}
	if !x.usesOrderTree(f) && (t&singleTrait == 0 || !bytes.Equal(value, only)) {
		t &^= placedTrait
	}
	return value, t
}

func (x *Index) sortValueOfJSON(f *schema.Field, match []byte) (value []byte, t traits) {
	first := FirstElement(match)
	x.db.AddByteCost(int64(len(first)))
	switch kind := jsonpath.TypeOf(first); {
	case kind == jsonpath.Null:
		t = placedTrait | verbatimTrait | nullTrait
	case kind == jsonpath.String:
		value, t = x.sortValueOfText(f, jsonpath.Unquote(first))
	case kind == jsonpath.Boolean:
		value, t = x.sortValueOfText(f, []byte{'0' + byte(bitIf(first[0] == 't', 1))})
	case kind.IsNumber() && f.Type == schema.Numeric:
		value, t = x.sortValueOfText(f, first)
	}
	if jsonpath.TypeOf(match) == jsonpath.Array { // before dialect 3, it is loaded as its text
		t &^= verbatimTrait
		if !f.Sortable {
			t &^= placedTrait
		}
	}
	return value, t
}

func (x *Index) sortValueOfText(f *schema.Field, source []byte) (value []byte, t traits) {
	// Folding leaves at least a third of the bytes.
	start := source[:min(len(source), 4*sortBytesMax)]
	x.db.AddCost(1 + int64(len(start))/16)
	t = placedTrait | verbatimTrait
	if f.Type == schema.Numeric {
		if n, ok := args.ParseFloat(string(start)); ok && len(start) == len(source) {
			return appendNumber(nil, n), t
		}
		return nil, 0 // NOINDEX lets any value in
	}
	if x.SortsFolded(f) {
		var room [64]byte
		if folded := text.AppendFolded(room[:0], start); !bytes.Equal(folded, start) {
			start, t = folded, placedTrait
		}
	}
	return encodeWord(string(start[:min(len(start), sortBytesMax)])), t
}

// orderKey returns the entry of a document in the order tree, or nil.
func (x *Index) orderKey(f *schema.Field, c fieldCopy, values list, doc uint64) []byte {
	value := c.payload
	if raw, ok := x.restore(new(sourceBuffer), f, c, values); ok {
		value, _ = x.sortValue(f, raw, values)
	}
	if len(value) == 0 {
		return nil
	}
	return appendDoc(append(fieldPrefix(f.Number), value...), doc)
}

// reorder applies a revision to the order tree and the tallies.
func (x *Index) reorder(u *revision) {
	oldCopies, newCopies := decoder(u.before.copies), decoder(u.after.copies)
	oldSlots, newSlots := decoder(u.before.fields), decoder(u.after.fields)
	newTraits := false
	for _, f := range x.Fields {
		before, after := oldCopies.fieldCopy(), newCopies.fieldCopy()
		oldValues, newValues := oldSlots.slot().values, newSlots.slot().values
		newTraits = newTraits || before.traits != after.traits
		if !x.usesOrderTree(f) || before.form == after.form &&
			bytes.Equal(before.payload, after.payload) && bytes.Equal(oldValues, newValues) {
			continue
		}
		oldKey, newKey := x.orderKey(f, before, oldValues, u.doc), x.orderKey(f, after, newValues, u.doc)
		if bytes.Equal(oldKey, newKey) {
			continue
		}
		if oldKey != nil {
			drop(&x.added[orderTree], oldKey)
		}
		if newKey != nil {
			x.added[orderTree].Put(newKey, nil)
		}
	}
	if newTraits {
		x.tally(u.before.copies, u.after.copies)
	}
}

// tally updates the trait counts when a document's field copies change.
func (x *Index) tally(before, after decoder) {
	old := decoder(x.tallies)
	x.tallies = make([]byte, 0, len(old)+talliedTraits)
	for range x.Fields {
		lost, gained := before.fieldCopy().traits, after.fieldCopy().traits
		for bit := range talliedTraits {
			x.tallies = binary.AppendUvarint(x.tallies, old.number()+uint64(gained>>bit&1)-uint64(lost>>bit&1))
		}
	}
}

// allHave reports whether a field has some traits in every document.
func (x *Index) allHave(f *schema.Field, wanted traits) bool {
	if !x.isConverted() {
		return false
	}
	x.db.AddCost(int64(f.Number) / 8)
	d := decoder(x.tallies)
	for range f.Number * talliedTraits {
		d.number()
	}
	for bit := range talliedTraits {
		if d.number() != x.documents().Count && wanted>>bit&1 != 0 {
			return false
		}
	}
	return true
}
