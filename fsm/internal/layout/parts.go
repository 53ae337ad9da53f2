package layout

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/datatype"
)

// Pebble needs four copies of a row in memory to write it to a table. So the stored form of a long row, or of a page with
// a long value, is cut into parts. The parts have a table of their own, and the row itself stores only their total length:
//
//	part  'l' | key of the row | number 4  -> a part
//
// Everything above the engine sees the row as a whole.
const (
	TablePart = 'l'
	PartBytes = 256 << 10
	// LongRow is the smallest row that is stored in parts, once the cluster version is gate.RowsInParts.
	LongRow = 4 * PartBytes
	// inParts is the first byte of a row whose value is in parts. No Kind has this value.
	inParts = 0x20
)

// PartSize returns the size of the parts of a row. Each part repeats the key, so a long key gets fewer of them.
func PartSize(key []byte) int { return max(PartBytes, len(key)) }

// AppendPartKey appends the key of one part of the row at an engine key.
func AppendPartKey(dst, key []byte, number int) []byte {
	return binary.BigEndian.AppendUint32(append(append(dst, TablePart), key...), uint32(number))
}

// PartsHead returns what the engine stores in place of a row whose parts have the given total size.
func PartsHead(size int) []byte { return binary.BigEndian.AppendUint64([]byte{inParts}, uint64(size)) }

// AppendPart appends one part of the stored form of the row at an engine key, or nothing if the row has no such part.
func AppendPart(dst []byte, r *datatype.Row, key []byte, number int) []byte {
	size := r.EncodedSize()
	from, to, head := number*PartSize(key), (number+1)*PartSize(key), size-len(r.Value)
	if size < LongRow || from >= size {
		return dst
	}
	if number == 0 {
		dst = append(dst, make([]byte, head)...)
		(&datatype.Row{Kind: r.Kind, ExpireAt: r.ExpireAt, Version: r.Version}).Encode(dst[len(dst)-head:])
		from = head
	}
	return append(dst, r.Value[from-head:min(to-head, len(r.Value))]...)
}

// KeyRange is a range of engine keys that includes From and excludes To.
type KeyRange struct{ From, To []byte }

// WithParts returns a range of rows, and the range of their parts.
func (r KeyRange) WithParts() []KeyRange {
	return []KeyRange{r, {append([]byte{TablePart}, r.From...), append([]byte{TablePart}, r.To...)}}
}

// IsInParts reports whether a stored row has only the length of its parts.
func IsInParts(stored []byte) bool { return len(stored) > 0 && stored[0] == inParts }

// PartsSize returns the length of all parts of a row, or -1 if its stored form is damaged.
func PartsSize(stored []byte) int64 {
	if len(stored) != 1+8 || binary.BigEndian.Uint64(stored[1:]) > 1<<32 {
		return -1
	}
	return int64(binary.BigEndian.Uint64(stored[1:]))
}

// getter is a pebble.Reader or an engine.Reader.
type getter interface {
	Get(key []byte) ([]byte, io.Closer, error)
}

// WholeRow returns the stored form of a row in one piece.
func WholeRow(r getter, key, stored []byte) ([]byte, error) {
	if !IsInParts(stored) {
		return stored, nil
	}
	size := PartsSize(stored)
	if size < 0 {
		return nil, datatype.ErrRow
	}
	row := make([]byte, 0, size)
	err := eachPart(r, key, size, func(part []byte) { row = append(row, part...) })
	return row, err
}

// eachPart calls fn with the parts of a row that have this size together.
func eachPart(r getter, key []byte, size int64, fn func(part []byte)) error {
	for i := 0; size > 0; i++ {
		part, closer, err := r.Get(AppendPartKey(nil, key, i))
		if err != nil {
			return fmt.Errorf("part %d: %w", i, WithPath(err))
		}
		fn(part)
		if size -= int64(len(part)); len(part) == 0 {
			err = datatype.ErrRow
		}
		if err := errors.Join(err, closer.Close()); err != nil {
			return err
		}
	}
	return nil
}

// StoredInfo decodes the row that is stored at an engine key, and returns it with its info. nameSize is the size of
// the user key. A value in parts is hashed one part at a time, and the returned row has only the first part.
func StoredInfo(r getter, space uint32, hash uint64, key []byte, nameSize int, stored []byte) (row datatype.Row, info RowInfo, err error) {
	size := PartsSize(stored)
	if !IsInParts(stored) || size < 0 {
		row, err = DecodeRow(stored)
		return row, InfoOf(space, hash, nameSize, &row), err
	}
	value := xxhash.New()
	var damaged error
	err = eachPart(r, key, size, func(part []byte) {
		if row.Kind == 0 && damaged == nil {
			row, damaged = DecodeRow(part)
			part = row.Value
			row.Value = bytes.Clone(part)
		}
		_, _ = value.Write(part) // never fails
	})
	if row.HasTimes() && err == nil { // the first expiry time of its fields can be decoded only from the whole value
		if stored, err = WholeRow(r, key, stored); err == nil {
			return StoredInfo(r, space, hash, key, nameSize, stored)
		}
	}
	info = InfoWithSum(space, nameSize, &row, rowSumOf(hash, &row, value.Sum64()))
	info.Bytes += size - int64(row.EncodedSize())
	return row, info, cmp.Or(damaged, err)
}

// LazyString returns a row that stands for the String at an engine key without its bytes: see Row.IsInParts. size is that
// of the stored form. For a row of another kind, the result has Kind 0.
func LazyString(r getter, key []byte, size int64) (datatype.Row, error) {
	row, err := FirstPart(r, key)
	if err != nil || row.Kind != datatype.String {
		return datatype.Row{}, err
	}
	row.Kind, row.Value = datatype.LongString, binary.BigEndian.AppendUint64(nil, uint64(size)-uint64(row.HeaderSize()))
	return row, nil
}

// FirstPart returns the row at an engine key with as much of its value as the first part has.
func FirstPart(r getter, key []byte) (datatype.Row, error) {
	first, closer, err := r.Get(AppendPartKey(nil, key, 0))
	if err != nil {
		return datatype.Row{}, fmt.Errorf("part 0: %w", WithPath(err))
	}
	defer closer.Close() // can only fail with the error of the search
	return DecodeRow(bytes.Clone(first))
}
