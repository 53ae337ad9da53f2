package layout

import (
	"github.com/cespare/xxhash/v2"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/registry"
)

// RowInfo is what the counters and sums of a database need to know about a row.
type RowInfo struct {
	Exists     bool
	System     bool   // the row has Kind System, which clients do not see
	Collection uint64 // id of the collection; 0: the row has no pages
	ExpireAt   int64  // 0: never
	Version    uint64
	Sum        uint64 // see RowSum
	Bytes      int64  // see DataBytes
	FieldsDue  int64  // see Row.FieldsDue
}

// InfoOf returns the info of a row whose key has the given hash and size.
func InfoOf(space uint32, hash uint64, keySize int, r *datatype.Row) RowInfo {
	if r.Kind == 0 {
		return RowInfo{}
	}
	return InfoWithSum(space, keySize, r, RowSum(hash, r))
}

// InfoWithSum is InfoOf for a row whose RowSum is known.
func InfoWithSum(space uint32, keySize int, r *datatype.Row, sum uint64) (info RowInfo) {
	info.Describe(space, keySize, r, sum)
	return info
}

// Describe is InfoWithSum in place.
func (i *RowInfo) Describe(space uint32, keySize int, r *datatype.Row, sum uint64) {
	*i = RowInfo{}
	if r.Kind == 0 {
		return
	}
	i.Exists = true
	i.System = r.Kind == datatype.System
	i.Collection = r.CollectionID()
	i.ExpireAt = r.ExpireAt
	i.Version = r.Version
	i.Sum = sum
	i.Bytes = DataBytes(r, space, keySize)
	if r.HasTimes() {
		i.FieldsDue = r.FieldsDue()
	}
}

// DataBytes returns how much a row contributes to the size of the data set: the bytes of its keys and values in
// the engine, including its place in the expiry table and the pages of a collection.
func DataBytes(r *datatype.Row, space uint32, keySize int) int64 {
	prefix := RowPrefix
	if space&PageBit != 0 {
		prefix = SpacePrefix
	}
	n := prefix + keySize + r.HeaderSize() + r.ValueSize()
	if r.ExpireAt != 0 {
		n += ExpiryPrefix + keySize
	}
	return int64(n) + r.PageBytes()
}

// DecodeRow decodes a stored row of a known kind. Value shares the memory of b.
func DecodeRow(b []byte) (datatype.Row, error) {
	r, err := datatype.DecodeRow(b)
	if err != nil || !registry.Has(r.Kind) && r.Kind != datatype.System && r.Kind != datatype.Page {
		return datatype.Row{}, datatype.ErrRow
	}
	return r, nil
}

// RowSum returns a row's contribution to its database's checksum. hash is the key's hash.
func RowSum(hash uint64, r *datatype.Row) uint64 { return rowSumOf(hash, r, xxhash.Sum64(r.Value)) }

// rowSumOf is RowSum of a row whose value has this hash.
func rowSumOf(hash uint64, r *datatype.Row, value uint64) uint64 {
	return Mix(headerSum(hash, r) + value)
}

func headerSum(hash uint64, r *datatype.Row) uint64 {
	s := Mix(hash + uint64(r.Kind)*Golden)
	s = Mix(s + uint64(r.ExpireAt))
	return Mix(s + r.Version)
}

// SumWithHeader derives r's RowSum from sumBefore without reading the value. before must have the same key and value.
func SumWithHeader(hash uint64, r, before *datatype.Row, sumBefore uint64) uint64 {
	return rowSumOf(hash, r, unmix(sumBefore)-headerSum(hash, before))
}

// Golden is the step of SplitMix64: 2^64 divided by the golden ratio, rounded to an odd number.
const Golden = 0x9e3779b97f4a7c15

// Mix is the finalizer of SplitMix64: every bit of x changes half of the bits of the result.
func Mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// unmix is the inverse of Mix. It multiplies by the inverses of Mix's multipliers, modulo 2^64.
func unmix(x uint64) uint64 {
	x = (x ^ x>>31 ^ x>>62) * 0x319642b2d24d8ec3
	x = (x ^ x>>27 ^ x>>54) * 0x96de1b173f119089
	return x ^ x>>30 ^ x>>60
}

// Shorten limits the length of keys in error messages.
func Shorten(key []byte) []byte { return key[:min(len(key), 64)] }
