package index

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/hashtype"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/datatype/jsontype"
	"redoubt/internal/numeric/geo"
	"redoubt/internal/search/args"
	"redoubt/internal/search/schema"
)

// Document is a hash or a JSON value.
type Document struct {
	Hash *hashtype.Value // nil for JSON
	JSON []byte

	limits limits
	meter  datatype.Store
	until  int64 // the cost of the call at which indexing the document fails
	err    error // of a path
}

// accepts reports whether a row has the type of the index's documents. The row may be nil.
func (d *Definition) accepts(row *datatype.Row) bool {
	return row != nil && (d.JSON && row.Kind == jsontype.Kind || !d.JSON && row.Kind == datatype.Hash)
}

func openDocument(s datatype.Store, key []byte, row *datatype.Row, l limits) *Document {
	d := &Document{
		limits: l,
		meter:  s,
		until:  s.Cost() + min(workMin+workPerByte*(int64(len(row.Value))+row.PageBytes()), int64(l.work)),
	}
	if row.Kind == jsontype.Kind {
		d.JSON = jsontype.Text(row)
	} else {
		d.Hash = hashtype.Open(s, key, row)
	}
	return d
}

// source is At for indexing. It fails if the paths of the schema take too much work.
func (d *Document) source(f *schema.Field) ([][]byte, error) {
	raw := d.At(&f.Place)
	if d.err != nil || d.meter.Cost() > d.until {
		return nil, errWork
	}
	return raw, nil
}

// At returns the value of a hash field, or the text of each match of a path. It returns nil if there is none.
func (d *Document) At(p *schema.Place) (raw [][]byte) {
	if d.Hash == nil {
		matches, err := jsonpath.NewWalker(d.meter, d.JSON).Find(p.Path)
		if err != nil {
			d.err = err
			return nil
		}
		for _, m := range matches {
			raw = append(raw, m.Value(d.JSON))
		}
		return raw
	}
	d.meter.AddCost(1)
	if value, found := d.Hash.Get([]byte(p.Identifier)); found {
		return [][]byte{value}
	}
	return nil
}

// scalars returns the texts of a field that is not a vector. An array stands for its elements, and null for nothing.
func (d *Document) scalars(f *schema.Field, raw [][]byte) (all []string, err error) {
	defer blame(f, &err)
	if d.Hash != nil {
		return []string{string(raw[0])}, nil
	}
	add := func(value []byte) {
		switch t := jsonpath.TypeOf(value); {
		case t == jsonpath.Null:
		case t == jsonpath.String && f.Type != schema.Numeric:
			all = append(all, string(jsonpath.Unquote(value)))
		case t.IsNumber() && f.Type == schema.Numeric, t == jsonpath.Boolean && f.Type == schema.Tag:
			all = append(all, string(value))
		default:
			err = f.TypeError(t)
		}
	}
	for _, value := range raw {
		if jsonpath.TypeOf(value) != jsonpath.Array {
			add(value)
			continue
		}
		for element := range jsonpath.Elements(value) {
			add(element)
			if len(all) > d.limits.entries || err != nil {
				break
			}
		}
	}
	if len(all) > d.limits.entries {
		return nil, d.limits.errEntries()
	}
	return all, err
}

// listOf returns the record list for a field's raw values, and its entry count.
func (d *Document) listOf(f *schema.Field, raw [][]byte) (l list, entries int, err error) {
	defer blame(f, &err)
	if f.Type == schema.Text || f.Type == schema.Vector {
		return appendBytes(nil, checksum(raw)), 0, nil
	}
	scalars, err := d.scalars(f, raw)
	var values [][]byte
	for i := 0; i < len(scalars) && err == nil; i++ {
		values, err = d.appendValues(values, f, scalars[i])
	}
	d.meter.AddCost(2 * int64(len(values)))
	slices.SortFunc(values, bytes.Compare)
	values = slices.CompactFunc(values, bytes.Equal)
	for _, value := range values {
		l = appendBytes(l, value)
	}
	return l, len(values), err
}

func checksum(raw [][]byte) []byte {
	sum := uint64(0)
	for _, value := range raw {
		sum = sum*0x9e3779b97f4a7c15 + xxhash.Sum64(value)
	}
	return binary.BigEndian.AppendUint64(nil, sum)
}

// appendValues appends the encoded tags, number or position of a text.
func (d *Document) appendValues(values [][]byte, f *schema.Field, s string) ([][]byte, error) {
	switch f.Type {
	case schema.Numeric:
		n, ok := args.ParseFloat(s)
		if !ok {
			return nil, args.Errorf("Invalid numeric value: '%s'", s)
		}
		return append(values, appendNumber(nil, n)), nil
	case schema.Geo:
		longitude, latitude, ok := geo.Parse(s)
		if !ok {
			return nil, f.PositionError(s)
		}
		return append(values, encodePosition(longitude, latitude)), nil
	}
	for tag, more := s, true; more; {
		more = false
		if f.Separator != "" {
			tag, s, more = strings.Cut(s, f.Separator)
			tag = strings.Trim(tag, " \t\r\n\v\f")
		}
		tag = f.Tag(tag)
		if tag != "" || f.IndexEmpty {
			values = append(values, encodeWord(tag))
		}
		if len(values) > d.limits.entries {
			return nil, d.limits.errEntries()
		}
	}
	return values, nil
}

// vectors decodes and prepares the vectors in a field's raw values. For a hash, it may reuse spare.
func (d *Document) vectors(f *schema.Field, raw [][]byte, spare []float64) (all [][]float64, err error) {
	defer blame(f, &err)
	space := f.Space
	if len(raw) > VectorsMax {
		return nil, args.Errorf("A field may have up to %d vectors", VectorsMax)
	}
	for _, value := range raw {
		var v []float64
		switch {
		case d.Hash != nil && len(value) == space.BlobBytes():
			v = space.Type.DecodeInto(spare, value)
		case d.Hash != nil:
			return nil, args.Errorf("Could not add vector with blob size %d (expected size %d)",
				len(value), space.BlobBytes())
		case jsonpath.TypeOf(value) == jsonpath.Null:
			continue
		default:
			d.meter.AddCost(int64(len(value)) / 8)
			if v, err = parseVector(f, value); err != nil {
				return nil, err
			}
		}
		d.meter.AddCost(2 + int64(len(v))/8)
		all = append(all, space.Prepare(v))
	}
	return all, nil
}

func parseVector(f *schema.Field, array []byte) ([]float64, error) {
	if jsonpath.TypeOf(array) != jsonpath.Array {
		return nil, args.Errorf("Invalid JSON type: the vector field %s needs an array", f.Name)
	}
	if n := jsonpath.Len(array); n != f.Space.Dimensions {
		return nil, args.Errorf("Invalid vector length. Expected %d, got %d", f.Space.Dimensions, n)
	}
	v := make([]float64, 0, f.Space.Dimensions)
	for element := range jsonpath.Elements(array) {
		n, isNumber := args.ParseFloat(string(element))
		n, fits := f.Space.Type.Round(n)
		if !isNumber || !fits {
			return nil, args.Errorf("Invalid vector element at index %d", len(v))
		}
		v = append(v, n)
	}
	return v, nil
}
