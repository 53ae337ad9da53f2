package rdb

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"strings"
)

// Types that are not built into Redis are serialised as module values: a type id followed by items, each prefixed with
// an opcode.
const (
	moduleEnd      = 0
	moduleSigned   = 1
	moduleUnsigned = 2
	moduleFloat    = 3
	moduleDouble   = 4
	moduleString   = 5
)

// The names of the types of modules whose data can be read.
const (
	JSONType        = "ReJSON-RL"
	BloomType       = "MBbloom--"
	SuggestionsType = "trietype0"
	IndexType       = "ft_index0" // the definitions of search indexes, which are outside of keys
)

// moduleVersionBits is the number of low bits of an id that hold the version.
const moduleVersionBits = 10

// alphabet is the character set of module type names.
const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

// ModuleID returns the id of a module's type. The name has nine letters, digits, hyphens or underscores, such as
// "ReJSON-RL". The version is that of the type's serialised form, and is below 1024.
func ModuleID(name string, version uint64) (id uint64) {
	for _, c := range name {
		id = id<<6 | uint64(strings.IndexRune(alphabet, c))
	}
	return id<<moduleVersionBits | version
}

// SameModuleType reports whether two ids differ at most in their versions.
func SameModuleType(a, b uint64) bool { return a>>moduleVersionBits == b>>moduleVersionBits }

// moduleName returns the name in the id of a module's type.
func moduleName(id uint64) string {
	var name [9]byte
	for i := range name {
		name[i] = alphabet[id>>(58-6*i)&63]
	}
	return string(name[:])
}

// ModuleType returns the type name of a serialised module value, or "" for any other value.
func ModuleType(value []byte) string {
	if m := ReadModule(value); !m.Failed() {
		return moduleName(m.id)
	}
	return ""
}

// isKnownModule reports whether body, the bytes after typeModule, starts with the id of a restorable type.
func isKnownModule(body []byte) bool {
	name := moduleName((&reader{b: body}).length())
	return name == JSONType || name == BloomType || name == SuggestionsType
}

// moduleAux reads the header of a module's auxiliary (non-key) data. It returns the type name and, for IndexType, a
// reader over a copy of the items.
func (r *reader) moduleAux() (name string, indexes *ModuleReader) {
	id := r.length()
	// The next two numbers say whether the data comes before the keys.
	r.length()
	r.length()
	name = moduleName(id)
	if name != IndexType {
		return name, nil
	}
	return name, &ModuleReader{reader{b: bytes.Clone(r.b)}, id}
}

// moduleHasData reports whether the items of a module are more than counts of zero, which an unused module saves.
func (r *reader) moduleHasData() bool {
	for op := r.length(); op != moduleEnd; op = r.length() {
		if op != moduleUnsigned || r.length() != 0 {
			return true
		}
	}
	return false
}

// ModuleWriter serialises a value of a module's type.
type ModuleWriter struct{ b []byte }

// NewModuleWriter begins a value of the type with a ModuleID.
func NewModuleWriter(id uint64) *ModuleWriter {
	return &ModuleWriter{appendLength([]byte{typeModule}, id)}
}

// Unsigned adds an integer. Modules store signed integers in the same way.
func (w *ModuleWriter) Unsigned(n uint64) { w.b = appendLength(append(w.b, moduleUnsigned), n) }

// Double adds a floating-point number.
func (w *ModuleWriter) Double(f float64) {
	w.b = binary.LittleEndian.AppendUint64(append(w.b, moduleDouble), math.Float64bits(f))
}

// String adds a string.
func (w *ModuleWriter) String(s []byte) { w.b = appendString(append(w.b, moduleString), s) }

// End returns the serialised value.
func (w *ModuleWriter) End() []byte { return append(w.b, moduleEnd) }

// ModuleStream is a ModuleWriter that writes to a file. Close takes the place of End.
type ModuleStream struct {
	*ModuleWriter
	file *Writer
}

// Module begins a value of the type with a ModuleID.
func (w *Writer) Module(key Key, id uint64) ModuleStream {
	w.begin(key, typeModule)
	return ModuleStream{&ModuleWriter{appendLength(nil, id)}, w}
}

// LongString adds a string of the given total size from a sequence of parts.
func (m ModuleStream) LongString(size int64, parts iter.Seq[[]byte]) {
	m.file.raw(append(m.b, moduleString))
	m.b = m.b[:0]
	m.file.parts(size, parts)
}

// Close ends the value.
func (m ModuleStream) Close() { m.file.raw(m.End()) }

// ModuleReader reads the items of a module's value in their order. If an item has another type than the caller asks
// for, that method and all later ones return zero values, and Done returns false.
type ModuleReader struct {
	r  reader
	id uint64
}

// ModuleReader returns a reader for a value of Kind Module.
func (v *Value) ModuleReader() *ModuleReader { return &ModuleReader{reader{b: v.body}, v.Module} }

// ReadModule returns a reader for a serialised value that has not been checked. The reader fails if the value is not
// that of a module.
func ReadModule(value []byte) *ModuleReader {
	m := &ModuleReader{r: reader{b: value}}
	if m.r.byte() != typeModule {
		m.r.fail()
	}
	m.id = m.r.length()
	return m
}

// Version returns the version of the serialised form.
func (m *ModuleReader) Version() uint64 { return m.id & (1<<moduleVersionBits - 1) }

// More reports whether another item follows.
func (m *ModuleReader) More() bool { return len(m.r.b) > 0 && m.r.b[0] != moduleEnd }

// Failed reports whether an item was missing or had another type.
func (m *ModuleReader) Failed() bool { return m.r.bad }

// Done reports whether all items have been read, each with its own type.
func (m *ModuleReader) Done() bool { return len(m.r.b) > 0 && !m.More() }

// next consumes the opcode of an item, which must be one of two.
func (m *ModuleReader) next(op, other uint64) *reader {
	if found := m.r.length(); found != op && found != other {
		m.r.fail()
	}
	return &m.r
}

// Unsigned reads an integer.
func (m *ModuleReader) Unsigned() uint64 { return m.next(moduleUnsigned, moduleSigned).length() }

// Double reads a floating-point number of 64 bits.
func (m *ModuleReader) Double() float64 {
	return math.Float64frombits(m.next(moduleDouble, moduleDouble).uint64())
}

// String reads a string, which may share memory with the payload.
func (m *ModuleReader) String() []byte { return m.next(moduleString, moduleString).string() }

// LongString reads a string of any length, without decompressing it.
func (m *ModuleReader) LongString() LongString {
	return m.next(moduleString, moduleString).longString()
}

// parseModule is Parse for what follows typeModule.
func parseModule(body []byte) (*Value, error) {
	r := &reader{b: body}
	v := &Value{Kind: Module, Module: r.length(), form: typeModule, body: r.b}
	for op := r.length(); op != moduleEnd; op = r.length() {
		v.Len++
		switch op {
		case moduleSigned, moduleUnsigned:
			r.length()
		case moduleFloat:
			r.take(4)
		case moduleDouble:
			r.take(8)
		case moduleString:
			r.longString()
		default:
			r.fail()
		}
	}
	if r.bad {
		return nil, ErrFormat
	}
	return v, nil
}
