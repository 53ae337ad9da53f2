package layout

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// Pebble holds four copies of a row in memory while writing it to an sstable. Long rows, and pages with long values,
// are therefore split into parts, which are stored in a separate table:
//
//	part  'l' | row key | number 4  -> a part
//
// The row itself is replaced by a head, which records the total length:
//
//	inParts 1 | total row size 8 | Strings only, see below: value hash 8 | header
//
// As of gate.CheapScans, Strings are split at a much smaller size. Their head also holds the header and the value's
// hash, and the parts hold only the value. Looking up a key's type, expiry time or info then reads no parts, and
// changing its expiry time rewrites none.
//
// Layers above the engine always see whole rows. The stored form depends on when a node wrote the row and can differ
// between replicas, so it must never affect a reply or a cost.
const (
	TablePart = 'l'
	PartBytes = 256 << 10
	// LongRow is the smallest row that is stored in parts, once the cluster version is gate.RowsInParts.
	LongRow = 4 * PartBytes
	// LongStringRow is the smallest String that is stored in parts, once the cluster version is gate.CheapScans.
	LongStringRow = 16 << 10
	// inParts is the first byte of a row whose value is in parts. No Kind has this value.
	inParts = 0x20

	valueHashAt, headerAt = 1 + 8, 1 + 8 + 8 // in a head
)

// SplitThreshold returns the size from which a row of a kind is stored in parts at a cluster version.
func SplitThreshold(kind datatype.Kind, version uint32) int {
	switch {
	case keepsHeader(kind, version):
		return LongStringRow
	case version >= gate.RowsInParts:
		return LongRow
	}
	return math.MaxInt
}

// keepsHeader reports whether a split row stores its header in the head rather than in the first part.
func keepsHeader(kind datatype.Kind, version uint32) bool {
	return kind == datatype.String && version >= gate.CheapScans
}

// ShouldSplit reports whether a row is stored in parts at a cluster version.
func ShouldSplit(r *datatype.Row, version uint32) bool {
	return r.EncodedSize() >= SplitThreshold(r.Kind, version)
}

// BytesInParts returns the total size of a row's parts. The row must satisfy ShouldSplit.
func BytesInParts(r *datatype.Row, version uint32) int {
	if keepsHeader(r.Kind, version) {
		return len(r.Value)
	}
	return r.EncodedSize()
}

// PartSize returns the size of the parts of a row. Each part repeats the key, so a long key gets fewer of them.
func PartSize(key []byte) int { return max(PartBytes, len(key)) }

// AppendPartKey appends the key of one part of the row at an engine key.
func AppendPartKey(dst, key []byte, number int) []byte {
	return binary.BigEndian.AppendUint32(append(append(dst, TablePart), key...), uint32(number))
}

// AppendHead appends what the engine stores in place of a split row.
func AppendHead(dst []byte, r *datatype.Row, version uint32) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, inParts), uint64(r.EncodedSize()))
	if !keepsHeader(r.Kind, version) {
		return dst
	}
	return appendHeader(binary.BigEndian.AppendUint64(dst, xxhash.Sum64(r.Value)), r)
}

func appendHeader(dst []byte, r *datatype.Row) []byte {
	dst = append(dst, make([]byte, r.HeaderSize())...)
	(&datatype.Row{Kind: r.Kind, ExpireAt: r.ExpireAt, Version: r.Version}).Encode(dst[len(dst)-r.HeaderSize():])
	return dst
}

// Part returns one part of the row at an engine key, in two pieces. Both are empty if the row has no such part.
func Part(r *datatype.Row, key []byte, number int, version uint32) (header, value []byte) {
	if !ShouldSplit(r, version) {
		return nil, nil
	}
	from := number * PartSize(key)
	to := (number + 1) * PartSize(key)
	if !keepsHeader(r.Kind, version) {
		from = max(from-r.HeaderSize(), 0)
		to = to - r.HeaderSize()
		if number == 0 {
			header = appendHeader(nil, r)
		}
	}
	return header, r.Value[min(from, len(r.Value)):min(to, len(r.Value))]
}

// KeyRange is a range of engine keys that includes From and excludes To.
type KeyRange struct{ From, To []byte }

// IterOptions returns the options of an iterator over the range.
func (r KeyRange) IterOptions() *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: r.From, UpperBound: r.To}
}

// WithParts returns a range of rows, and the range of their parts.
func (r KeyRange) WithParts() []KeyRange {
	return []KeyRange{r, {append([]byte{TablePart}, r.From...), append([]byte{TablePart}, r.To...)}}
}

// IsInParts reports whether a stored row is only a head.
func IsInParts(stored []byte) bool { return len(stored) > 0 && stored[0] == inParts }

// HasHeader reports whether a stored row is a head that includes the row header.
func HasHeader(stored []byte) bool { return IsInParts(stored) && len(stored) > headerAt }

// headerIn returns the row header stored in head. The result is empty if the header is in the first part.
func headerIn(head []byte) []byte { return head[min(headerAt, len(head)):] }

// WholeSize returns the length of a stored row in one piece, or -1 if its head is damaged.
func WholeSize(stored []byte) int64 {
	if !IsInParts(stored) {
		return int64(len(stored))
	}
	if len(stored) != valueHashAt && !HasHeader(stored) || binary.BigEndian.Uint64(stored[1:]) > 1<<32 {
		return -1
	}
	return int64(binary.BigEndian.Uint64(stored[1:]))
}

// Getter is a pebble.Reader or an engine.Reader.
type Getter interface {
	Get(key []byte) ([]byte, io.Closer, error)
}

// WholeRow returns the stored form of a row in one piece.
func WholeRow(r Getter, key, stored []byte) ([]byte, error) {
	if !IsInParts(stored) {
		return stored, nil
	}
	size := WholeSize(stored)
	if size < 0 {
		return nil, datatype.ErrRow
	}
	row := append(make([]byte, 0, size), headerIn(stored)...)
	err := eachPart(r, key, size-int64(len(row)), func(part []byte) { row = append(row, part...) })
	return row, err
}

// HasValue reports whether the parts stored for an engine key hold exactly the given String value. It only compares the
// size and hash, so the caller must know that the value has not changed.
func HasValue(r Getter, key, value []byte) (bool, error) {
	stored, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return false, nil
	} else if err != nil {
		return false, engine.Classify(err)
	}
	has := HasHeader(stored) && WholeSize(stored) == int64(len(headerIn(stored))+len(value)) &&
		binary.BigEndian.Uint64(stored[valueHashAt:]) == xxhash.Sum64(value)
	return has, closer.Close()
}

// ReadPart reads a String that is stored in parts, from the given offset to the end of the part that contains it. The
// result is valid until closer is closed.
func ReadPart(r Getter, key []byte, row *datatype.Row, from int64) (part []byte, closer io.Closer, err error) {
	head, closer, err := r.Get(key)
	if err != nil {
		return nil, nil, engine.Classify(err)
	}
	if !HasHeader(head) {
		from += int64(row.HeaderSize())
	}
	closer.Close() // can only fail with the error of the search
	size := int64(PartSize(key))
	if part, closer, err = r.Get(AppendPartKey(nil, key, int(from/size))); err == nil && from%size >= int64(len(part)) {
		closer.Close()
		err = datatype.ErrRow
	}
	if err != nil {
		return nil, nil, fmt.Errorf("part %d: %w", from/size, engine.Classify(err))
	}
	return part[from%size:], closer, nil
}

// eachPart calls fn for each of a row's parts. size is their total size.
func eachPart(r Getter, key []byte, size int64, fn func(part []byte)) error {
	for i := 0; size > 0; i++ {
		part, closer, err := r.Get(AppendPartKey(nil, key, i))
		if err != nil {
			return fmt.Errorf("part %d: %w", i, engine.Classify(err))
		}
		fn(part)
		size -= int64(len(part))
		if len(part) == 0 {
			err = datatype.ErrRow
		}
		if err := errors.Join(err, closer.Close()); err != nil {
			return err
		}
	}
	return nil
}

// HeadInfo derives a row's info from its head, which must satisfy HasHeader. nameSize is the user key's length.
func HeadInfo(space uint32, hash uint64, nameSize int, head []byte) (RowInfo, error) {
	row, err := LazyString(nil, nil, head)
	if err != nil || row.Kind == 0 {
		return RowInfo{}, datatype.ErrRow
	}
	sum := rowSumOf(hash, &datatype.Row{Kind: datatype.String, ExpireAt: row.ExpireAt, Version: row.Version},
		binary.BigEndian.Uint64(head[valueHashAt:]))
	size := DataBytes(&row, space, nameSize)
	return RowInfo{Exists: true, ExpireAt: row.ExpireAt, Version: row.Version, Sum: sum, Bytes: size}, nil
}

// StoredInfo decodes the row that is stored at an engine key, and returns it with its info. nameSize is the size of
// the user key. A value in parts is hashed one part at a time, and the returned row has at most the first part.
func StoredInfo(
	r Getter, space uint32, hash uint64, key []byte, nameSize int, stored []byte,
) (row datatype.Row, info RowInfo, err error) {
	size := WholeSize(stored)
	if !IsInParts(stored) || size < 0 {
		row, err = DecodeRow(stored)
		return row, InfoOf(space, hash, nameSize, &row), err
	}
	value := xxhash.New()
	var damaged error
	if HasHeader(stored) {
		row, damaged = DecodeRow(headerIn(stored))
	}
	err = eachPart(r, key, size-int64(len(headerIn(stored))), func(part []byte) {
		if row.Kind == 0 && damaged == nil {
			row, damaged = DecodeRow(part)
			part = row.Value
			row.Value = bytes.Clone(part)
		}
		_, _ = value.Write(part) // never fails
	})
	if HasHeader(stored) && err == nil && binary.BigEndian.Uint64(stored[valueHashAt:]) != value.Sum64() {
		damaged = datatype.ErrRow
	}
	if row.HasTimes() && err == nil { // the first expiry time of its fields can be decoded only from the whole value
		if stored, err = WholeRow(r, key, stored); err == nil {
			return StoredInfo(r, space, hash, key, nameSize, stored)
		}
	}
	info = InfoWithSum(space, nameSize, &row, rowSumOf(hash, &row, value.Sum64()))
	info.Bytes += size - int64(row.EncodedSize())
	return row, info, cmp.Or(damaged, err)
}

// LazyString returns a placeholder row for the String with the given engine key and head, without loading its value:
// see Row.IsInParts. If the row is not a String, the result has Kind 0.
func LazyString(r Getter, key, head []byte) (datatype.Row, error) {
	row, err := Beginning(r, key, head)
	if err != nil || row.Kind != datatype.String {
		return datatype.Row{}, err
	}
	row.Kind, row.Value = datatype.LongString,
		binary.BigEndian.AppendUint64(nil, uint64(WholeSize(head))-uint64(row.HeaderSize()))
	return row, nil
}

// Beginning returns the row with the given engine key and head, loading at most the first part of its value.
func Beginning(r Getter, key, head []byte) (datatype.Row, error) {
	if WholeSize(head) < LongStringRow {
		return datatype.Row{}, datatype.ErrRow
	}
	if HasHeader(head) {
		return DecodeRow(headerIn(head))
	}
	first, closer, err := r.Get(AppendPartKey(nil, key, 0))
	if err != nil {
		return datatype.Row{}, fmt.Errorf("part 0: %w", engine.Classify(err))
	}
	defer closer.Close() // can only fail with the error of the search
	return DecodeRow(bytes.Clone(first))
}
