package index

import (
	"bytes"
	"strconv"

	"redoubt/internal/search/schema"
)

// copyBytesMax is the largest field value that is copied into a record. Larger values would slow down every scan.
const copyBytesMax = 256

// A fieldCopy is a record's copy of a field's source value, which lets sorting and grouping avoid opening the document.
// It is encoded as one byte for the form and traits, followed by a length-prefixed payload for literalForm and above.
type fieldCopy struct {
	form    copyForm
	traits  traits
	payload []byte
}

type copyForm uint8

const (
	unknownForm copyForm = iota // only the document has the source
	absentForm                  // the document lacks the field
	impliedForm                 // the source is the usual spelling of the only value in the slot
	literalForm                 // the payload has each match after its length
	longForm                    // only the document has the source, and the payload is its sort value
)

const formBits = 3

func (d *decoder) fieldCopy() (c fieldCopy) {
	if len(*d) == 0 {
		return c
	}
	head := (*d)[0]
	*d = (*d)[1:]
	c.form = copyForm(head & (1<<formBits - 1))
	c.traits = traits(head >> formBits)
	if c.form >= literalForm {
		c.payload = d.bytes()
	}
	return c
}

func (r *record) fieldCopy(field int) fieldCopy {
	d := decoder(r.copies)
	for range field {
		d.fieldCopy()
	}
	return d.fieldCopy()
}

func isCopied(f *schema.Field) bool {
	return f.Sortable || f.Type == schema.Tag || f.Type == schema.Numeric
}

// addCopy adds the next field to the copies of a record. raw is its source, and values are those of its slot.
func (x *Index) addCopy(r *record, f *schema.Field, raw [][]byte, values list) {
	if !r.converted {
		return
	}
	var c fieldCopy
	if isCopied(f) {
		c = x.copyOf(f, raw, values)
	}
	r.copies = append(r.copies, byte(c.form)|byte(c.traits)<<formBits)
	if c.form >= literalForm {
		r.copies = appendBytes(r.copies, c.payload)
	}
}

func (x *Index) copyOf(f *schema.Field, raw [][]byte, values list) fieldCopy {
	value, traits := x.sortValue(f, raw, values)
	c := fieldCopy{traits: traits}
	size := len(raw) - 1
	for _, match := range raw {
		size += len(match)
	}
	var room [64]byte
	switch only := values.only(); {
	case raw == nil:
		c.form = absentForm
	case len(raw) == 1 && only != nil && (f.Type == schema.Tag || f.Type == schema.Numeric) &&
		bytes.Equal(raw[0], x.appendSpelling(room[:0], f, only)):
		c.form = impliedForm
	case size <= copyBytesMax:
		c.form = literalForm
		for _, match := range raw {
			c.payload = appendBytes(c.payload, match)
		}
	case x.usesOrderTree(f):
		c.form = longForm
		c.payload = value
	}
	return c
}

// only returns the element of a list that has exactly one, or nil.
func (l list) only() []byte {
	d := decoder(l)
	if value := d.bytes(); len(d) == 0 && len(value) > 0 {
		return value
	}
	return nil
}

// appendSpelling appends the most likely source of an encoded tag or number.
func (x *Index) appendSpelling(dst []byte, f *schema.Field, value []byte) []byte {
	if f.Type == schema.Numeric {
		return strconv.AppendFloat(dst, decodeNumber(value), 'f', -1, 64)
	}
	tag := value[:len(value)-len(wordEnd)]
	if x.JSON {
		return append(append(append(dst, '"'), tag...), '"')
	}
	return append(dst, tag...)
}

// sourceBuffer is the memory for the source of one field at a time.
type sourceBuffer struct {
	matches  [][]byte
	spelling []byte
}

// restore returns the source that a copy stands for. values are needed only for impliedForm.
func (x *Index) restore(b *sourceBuffer, f *schema.Field, c fieldCopy, values list) (raw [][]byte, ok bool) {
	b.matches = b.matches[:0]
	switch c.form {
	case impliedForm:
		b.spelling = x.appendSpelling(b.spelling[:0], f, values.only())
		b.matches = append(b.matches, b.spelling)
	case literalForm:
		for d := decoder(c.payload); len(d) > 0; {
			b.matches = append(b.matches, d.bytes())
		}
	default:
		return nil, c.form == absentForm
	}
	return b.matches, true
}

// Source is like Document.At, but reads the index's copy of a hit's field. The result is valid until the next call. ok
// is false if there is no copy.
func (s *Search) Source(doc uint64, f *schema.Field) (raw [][]byte, ok bool) {
	if !isCopied(f) {
		return nil, false
	}
	if s.hides(doc, f.Number) {
		return nil, true
	}
	r := s.record(doc)
	s.visit(f.Number / 2)
	c := r.fieldCopy(f.Number)
	var values list
	if c.form == impliedForm {
		values = r.values(f.Number)
	}
	return s.index.restore(&s.source, f, c, values)
}
