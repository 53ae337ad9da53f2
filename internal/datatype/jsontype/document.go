package jsontype

import (
	"errors"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/jsonpath"
)

var (
	errNotRoot    = errors.New("ERR new objects must be created at the root")
	errNotStatic  = errors.New("ERR wrong static path")
	errIndexRange = errors.New("ERR array index out of range")
)

// HasNoPlace reports whether an error from Set means that the path resolves to no location in the document.
func HasNoPlace(err error) bool { return err == errNotStatic || err == errIndexRange }

// Document is the document at a key. Its changes stay in memory until Save, and a method that fails has changed
// nothing. Each change invalidates the matches that Find has returned.
type Document struct {
	store  datatype.Store
	key    []byte
	row    datatype.Row // without a Value if the key does not exist
	walker *jsonpath.Walker
}

// Open returns the document at a key. row is the row of the key, or nil.
func Open(store datatype.Store, key []byte, row *datatype.Row) *Document {
	d := &Document{store: store, key: key, row: datatype.Row{Kind: Kind}}
	if row != nil {
		d.row = *row
	}
	return d
}

// Exists reports whether there is a document. Only Set and Merge may be called if there is none.
func (d *Document) Exists() bool { return d.row.Value != nil }

// Text returns the compact text.
func (d *Document) Text() []byte { return Text(&d.row) }

// Walker returns the Walker of the current text.
func (d *Document) Walker() *jsonpath.Walker {
	if d.walker == nil {
		d.walker = jsonpath.NewWalker(d.store, d.Text())
	}
	return d.walker
}

// Find returns the matches of a path.
func (d *Document) Find(p *jsonpath.Path) ([]jsonpath.Match, error) { return d.Walker().Find(p) }

// Save stores the document, which keeps its expiry time, or deletes the key if no document is left.
func (d *Document) Save() {
	if d.Exists() {
		d.store.PutShared(d.key, d.row)
	} else {
		d.store.Delete(d.key)
	}
}

// newValue returns a row value that holds only the form byte, with capacity for size bytes of text.
func newValue(size int) []byte { return append(make([]byte, 0, 1+size), datatype.FormPacked) }

func (d *Document) replace(text []byte) {
	d.row.Value = append(newValue(len(text)), text...)
	d.walker = nil
}

// Condition restricts Set.
type Condition uint8

// The conditions: none, NX and XX.
const (
	Always Condition = iota
	IfMissing
	IfPresent
)

// Set replaces all matches of a path by a value. If there is none, it adds the value as a member, provided that the
// path names a member of an existing object. It reports whether it has stored the value.
func (d *Document) Set(p *jsonpath.Path, value []byte, c Condition) (bool, error) {
	if p.IsRoot() && c == Always {
		d.replace(value)
		return true, nil
	}
	return d.put(p, value, c, func(matches []jsonpath.Match) (bool, error) {
		return d.Change(d.Outermost(matches), func(int, []byte) ([]byte, error) { return value, nil })
	})
}

// Merge is Set, except that it applies the value to existing values as a JSON Merge Patch (RFC 7396).
func (d *Document) Merge(p *jsonpath.Path, patch []byte) (bool, error) {
	return d.put(p, patch, Always, func(matches []jsonpath.Match) (bool, error) {
		d.Walker().Grow(len(d.Text()) + len(patch))
		return d.Change(matches, func(_ int, old []byte) ([]byte, error) {
			m := merger{walker: d.Walker(), store: d.store, memory: d.store.Gather()}
			merged := m.merge(nil, old, patch)
			return merged, m.err
		})
	})
}

// put stores a new document or a new member, or calls update if the path has matches.
func (d *Document) put(
	p *jsonpath.Path, value []byte, c Condition, update func([]jsonpath.Match) (bool, error),
) (bool, error) {
	switch {
	case d.Exists():
	case c == IfPresent:
		return false, nil
	case !p.IsRoot():
		return false, errNotRoot
	default:
		d.replace(value)
		return true, nil
	}
	matches, err := d.Find(p)
	switch {
	case err != nil:
		return false, err
	case len(matches) > 0 && c != IfMissing:
		return update(matches)
	case c == IfPresent:
		return false, nil
	case !p.IsStatic():
		return false, errNotStatic
	case len(matches) > 0:
		return false, nil
	}
	return d.addMember(p, value)
}

func (d *Document) addMember(p *jsonpath.Path, value []byte) (bool, error) {
	object, name, ok := p.Member()
	if !ok {
		return false, errIndexRange
	}
	matches, err := d.Find(object)
	if err != nil {
		return false, err
	}
	return d.Change(matches, func(_ int, old []byte) ([]byte, error) {
		if jsonpath.TypeOf(old) != jsonpath.Object {
			return nil, nil
		}
		grown := append(make([]byte, 0, len(old)+len(name)+len(value)+2), old[:len(old)-1]...)
		grown = append(append(separate(grown), name...), ':')
		return append(append(grown, value...), '}'), nil
	})
}
