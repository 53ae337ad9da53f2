package datatype

import (
	"encoding/binary"
	"errors"
)

// Kind is the type of a value. The numbers are part of the stored format.
type Kind uint8

// The kinds of Redis's own types, and two kinds that clients never see. A new data type declares its Kind in its own
// package, from 9 up to KindMax.
const (
	String Kind = 1
	Hash   Kind = 2
	List   Kind = 3
	Set    Kind = 4
	ZSet   Kind = 5
	Stream Kind = 6
	// LongString is a string that is stored in chunks. Clients see no difference to a String.
	LongString Kind = 7
	// System marks rows of the state machine itself, such as search indexes and the pieces of a large value.
	System Kind = 8
	// KindMax is the highest Kind of a data type. The higher bits of the first stored byte are flags.
	KindMax Kind = 0x1f
	// Page is a node of a collection's B+tree. It belongs to no key of a client.
	Page Kind = 0x40
)

// Row is the value stored at a key. It is immutable once stored or returned, because Value may be shared with replies
// and the cache.
type Row struct {
	Kind     Kind
	ExpireAt int64  // in milliseconds since 1970; 0: never
	Version  uint64 // grows with every change of the key. The version of a page is the log index
	Value    []byte
}

// OrNil returns nil for a Row of Kind 0, which stands for a missing row.
func (r *Row) OrNil() *Row {
	if r.Kind == 0 {
		return nil
	}
	return r
}

// IsInParts reports whether the row is a placeholder for a String that the lookup left on disk. Value then holds the
// string's length.
func (r *Row) IsInParts() bool { return r.Kind == LongString && len(r.Value) == 8 }

// ValueSize returns the length of the value, even if the value was left on disk.
func (r *Row) ValueSize() int {
	if r.IsInParts() {
		return int(binary.BigEndian.Uint64(r.Value))
	}
	return len(r.Value)
}

// A stored row is a header and the value:
//
//	kind 1 | version 8 | if kind has expiryFlag: expire-at 8 | value
const (
	expiryFlag    = 0x80
	headerSize    = 9
	headerSizeMax = 17
)

// ErrRow is the error for stored bytes that are not a row.
var ErrRow = errors.New("damaged row")

// EncodedSize returns the number of bytes that Encode writes.
func (r *Row) EncodedSize() int { return r.HeaderSize() + len(r.Value) }

// HeaderSize returns the number of stored bytes that precede the value.
func (r *Row) HeaderSize() int {
	if r.ExpireAt != 0 {
		return headerSizeMax
	}
	return headerSize
}

// Encode writes the stored form of the row to dst, which must have EncodedSize bytes.
func (r *Row) Encode(dst []byte) {
	dst[0] = byte(r.Kind)
	binary.BigEndian.PutUint64(dst[1:], r.Version)
	n := headerSize
	if r.ExpireAt != 0 {
		dst[0] |= expiryFlag
		binary.BigEndian.PutUint64(dst[n:], uint64(r.ExpireAt))
		n = headerSizeMax
	}
	copy(dst[n:], r.Value)
}

// DecodeRow decodes a stored row. Value shares the memory of b. The caller has to check that it knows the Kind.
func DecodeRow(b []byte) (Row, error) {
	if len(b) < headerSize {
		return Row{}, ErrRow
	}
	r := Row{Kind: Kind(b[0] &^ expiryFlag), Version: binary.BigEndian.Uint64(b[1:]), Value: b[headerSize:]}
	if b[0]&expiryFlag == 0 {
		return r, nil
	}
	if len(b) < headerSizeMax {
		return Row{}, ErrRow
	}
	r.ExpireAt, r.Value = int64(binary.BigEndian.Uint64(b[headerSize:])), b[headerSizeMax:]
	if r.ExpireAt <= 0 {
		return Row{}, ErrRow
	}
	return r, nil
}
