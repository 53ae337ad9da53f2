package rdb

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
)

// Format is a version of the format of files.
type Format int

// The formats that a Writer writes, named after the first server that loads them. Each can hold everything that the
// earlier ones can, except for the last, which is Redis72 plus the expiry of hash fields.
const (
	Redis70 Format = 10
	Redis72 Format = version          // adds consumers' active times
	Redis74 Format = versionTimes     // adds hash field expiry
	Redis86 Format = versionProducers // adds stream producers
	Valkey9 Format = 80
)

// filePart is the approximate number of bytes that a Writer flushes at a time. Longer strings are not compressed.
const filePart = 128 << 10

// Writer writes an RDB file in little memory, whatever the size of its values. It uses the plain types, which begin
// with the number of their elements: a server packs small values by its own settings when it loads them.
type Writer struct {
	format     Format
	out        func(part []byte)
	b          []byte // unflushed output
	sum        uint64 // checksum of the flushed output
	bare       bool   // values have no keys: see Payload
	hasModules bool
}

// Key is a key of a file.
type Key struct {
	Name     []byte
	ExpireAt int64 // milliseconds since 1970; 0: never
}

// Counted is a sequence whose length is known in advance.
type Counted[T any] struct {
	Len int64
	All iter.Seq[T]
}

// Scored is a member of a sorted set.
type Scored struct {
	Member []byte
	Score  float64
}

// NewWriter starts a file with creation time now, in Unix milliseconds. out receives the file in chunks, and must not
// retain them.
func NewWriter(out func(part []byte), format Format, now int64) *Writer {
	w := &Writer{format: format, out: out, b: fmt.Appendf(nil, "REDIS%04d", format)}
	if format == Valkey9 {
		w.b = fmt.Appendf(nil, "VALKEY%03d", format)
	}
	w.Aux("ctime", strconv.AppendInt(nil, now/1000, 10))
	return w
}

// Payload returns the argument of RESTORE for the one key that write adds, which must have no expiry time.
func Payload(format Format, write func(w *Writer)) (payload []byte) {
	w := &Writer{format: format, bare: true, out: func(part []byte) { payload = append(payload, part...) }}
	write(w)
	w.b = binary.LittleEndian.AppendUint16(w.b, uint16(format))
	w.uint64(w.sumWith(w.b))
	return append(payload, w.b...)
}

// Aux writes an auxiliary field.
func (w *Writer) Aux(name string, value []byte) {
	w.b = appendString(appendString(append(w.b, opAux), []byte(name)), value)
}

// Format returns the format of the file.
func (w *Writer) Format() Format { return w.format }

// HasModules reports whether a key so far has a type that only a module loads.
func (w *Writer) HasModules() bool { return w.hasModules }

// Library writes the source of a function library.
func (w *Writer) Library(text []byte) {
	w.b = append(w.b, opFunction)
	w.string(text)
}

// Database begins a database. The numbers of keys and of expiring keys are size hints.
func (w *Writer) Database(db int, keys, expiring int64) {
	w.b = appendLength(append(w.b, opSelect), uint64(db))
	w.b = appendLength(appendLength(append(w.b, opResize), uint64(keys)), uint64(expiring))
}

// String writes a string.
func (w *Writer) String(key Key, value []byte) {
	w.begin(key, typeString)
	w.string(value)
}

// LongString writes a string of the given total size from a sequence of parts.
func (w *Writer) LongString(key Key, size int64, parts iter.Seq[[]byte]) {
	w.begin(key, typeString)
	w.parts(size, parts)
}

func (w *Writer) parts(size int64, parts iter.Seq[[]byte]) {
	w.b = appendLength(w.b, uint64(size))
	for part := range parts {
		w.raw(part)
		size -= int64(len(part))
	}
	mustBeUsedUp(size)
}

// List writes a list.
func (w *Writer) List(key Key, elements Counted[[]byte]) {
	w.begin(key, typeList)
	writeAll(w, elements, w.string)
}

// Set writes a set.
func (w *Writer) Set(key Key, members Counted[[]byte]) {
	w.begin(key, typeSet)
	writeAll(w, members, w.string)
}

// ZSet writes a sorted set. Redis loads it fastest from the highest score down.
func (w *Writer) ZSet(key Key, members Counted[Scored]) {
	w.begin(key, typeZSet2)
	writeAll(w, members, func(m Scored) {
		w.string(m.Member)
		w.uint64(math.Float64bits(m.Score))
	})
}

// Hash writes a hash. first is the earliest field expiry time, or 0 if no field has a TTL. A non-zero value requires a
// format that supports field expiry.
func (w *Writer) Hash(key Key, first int64, fields Counted[HashField]) {
	pair := func(f HashField) {
		w.string(f.Name)
		w.string(f.Value)
	}
	switch {
	case first == 0:
		w.begin(key, typeHash)
		writeAll(w, fields, pair)
	case w.format == Valkey9:
		w.begin(key, valkeyHashTimes-valkey)
		writeAll(w, fields, func(f HashField) {
			pair(f)
			if f.ExpireAt == 0 {
				f.ExpireAt = -1
			}
			w.uint64(uint64(f.ExpireAt))
		})
	default:
		w.begin(key, typeHashTimes)
		w.uint64(uint64(first))
		writeAll(w, fields, func(f HashField) {
			w.b = appendLength(w.b, uint64(max(0, f.ExpireAt-first+1)))
			pair(f)
		})
	}
}

// Serialised writes a key whose value is serialised already, as one of the Append functions returns it.
func (w *Writer) Serialised(key Key, value []byte) {
	w.begin(key, value[0])
	w.raw(value[1:])
}

// End ends the file.
func (w *Writer) End() {
	w.b = append(w.b, opEnd)
	w.uint64(w.sumWith(w.b))
	w.out(w.b)
}

// begin writes the header that precedes a value.
func (w *Writer) begin(key Key, form byte) {
	w.expiry(key.ExpireAt)
	w.b = append(w.b, form)
	w.hasModules = w.hasModules || form == typeModule
	if !w.bare {
		w.string(key.Name)
	}
}

// expiry writes the expiry time of the next key, unless the time is 0.
func (w *Writer) expiry(at int64) {
	if at != 0 {
		w.b = append(w.b, opExpireMillis)
		w.uint64(uint64(at))
	}
}

// writeAll writes the number of elements, and each of them.
func writeAll[T any](w *Writer, elements Counted[T], write func(T)) {
	left := elements.Len
	w.b = appendLength(w.b, uint64(left))
	for e := range elements.All {
		write(e)
		w.flushIfFull()
		left--
	}
	mustBeUsedUp(left)
}

// mustBeUsedUp panics if a value's length differs from the length in its header.
func mustBeUsedUp(left int64) {
	if left != 0 {
		panic(fmt.Sprintf("rdb: the length of a value is off by %d", left))
	}
}

func (w *Writer) uint64(n uint64) { w.b = binary.LittleEndian.AppendUint64(w.b, n) }

func (w *Writer) string(s []byte) {
	if len(s) > filePart {
		w.b = appendLength(w.b, uint64(len(s)))
		w.raw(s)
		return
	}
	w.b = appendString(w.b, s)
	w.flushIfFull()
}

// raw writes bytes as they are.
func (w *Writer) raw(b []byte) {
	for part := range slices.Chunk(b, filePart) {
		w.b = append(w.b, part...)
		w.flushIfFull()
	}
}

func (w *Writer) flushIfFull() {
	if len(w.b) >= filePart {
		w.sum = w.sumWith(w.b)
		w.out(w.b)
		w.b = w.b[:0]
	}
}

// sumWith returns the checksum of all flushed output followed by b.
func (w *Writer) sumWith(b []byte) uint64 { return updateCRC(w.sum, b) }
