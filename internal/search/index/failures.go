package index

import (
	"encoding/binary"
	"errors"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/schema"
)

// fieldError is an indexing error caused by a specific field.
type fieldError struct {
	error
	field int
}

// blame attributes an error, which may be nil, to a field.
func blame(f *schema.Field, err *error) {
	if *err != nil {
		*err = fieldError{*err, f.Number}
	}
}

// Failures describes the writes whose documents have stayed out of an index.
type Failures struct {
	Count              uint64
	LastError, LastKey string
}

// noteFailure records why a document stays out of the index, and reports whether that has changed the index.
func (x *Index) noteFailure(key []byte, err error) bool {
	if errors.Is(err, errFiltered) {
		return false
	}
	const keyMax = 128 // the row of the index is stored with every change
	x.failures++
	x.lastError = []byte(err.Error())
	x.lastErrorKey = key[:min(len(key), keyMax)]
	if cause, ok := errors.AsType[fieldError](err); ok && x.hasSecondFormat() {
		count := binary.AppendUvarint(nil, x.FailuresOf(cause.field).Count+1)
		value := appendBytes(appendBytes(count, x.lastError), x.lastErrorKey)
		x.added[failuresTree].Put(fieldPrefix(cause.field), value)
	}
	return true
}

// FailuresOf returns the failures that a field has caused.
func (x *Index) FailuresOf(field int) Failures {
	var c btree.Cursor
	if t := &x.added[failuresTree]; t.Count == 0 || !t.Seek(&c, fieldPrefix(field)) {
		return Failures{}
	}
	d := decoder(c.Value())
	return Failures{Count: d.number(), LastError: string(d.bytes()), LastKey: string(d.bytes())}
}
