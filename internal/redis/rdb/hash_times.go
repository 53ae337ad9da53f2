package rdb

import (
	"encoding/binary"
	"iter"
	"math"
	"strconv"
)

// HashField is a hash field and its value. ExpireAt is a wall-clock time in milliseconds, or 0 for no expiry.
type HashField struct {
	Name, Value []byte
	ExpireAt    int64
}

// hashTimeMax is an exclusive upper bound on Redis's field expiry times.
const hashTimeMax = 1 << 48

// AppendExpiringHash is AppendHash with field expiry, readable by Redis 7.4 and later. first is the earliest expiry
// time, or 0 if there is none.
func AppendExpiringHash(dst []byte, packed bool, n int, first int64, fields iter.Seq[HashField]) []byte {
	form := byte(typeHashTimes)
	if packed {
		form = typeHashTimesPacked
	}
	dst = binary.LittleEndian.AppendUint64(append(dst, form), uint64(first))
	if packed {
		return appendPacked(dst, func(yield func(entry []byte) bool) {
			for f := range fields {
				if !yield(f.Name) || !yield(f.Value) || !yield(strconv.AppendInt(nil, f.ExpireAt, 10)) {
					return
				}
			}
		})
	}
	dst = appendLength(dst, uint64(n))
	for f := range fields {
		after := uint64(0)
		if f.ExpireAt != 0 {
			after = uint64(f.ExpireAt-first) + 1
		}
		dst = appendString(appendString(appendLength(dst, after), f.Name), f.Value)
	}
	return dst
}

// Expires reports whether fields of the hash may expire.
func (v *Value) Expires() bool {
	switch v.form {
	case typeHashTimesBefore, typeHashTimesPackedBefore, typeHashTimes, typeHashTimesPacked:
		return true
	}
	return false
}

// Expiring returns the fields of a hash, their values and their times.
func (v *Value) Expiring() iter.Seq[HashField] {
	return func(yield func(HashField) bool) {
		v.walk(&reader{b: v.body}, func(p part) bool { return yield(HashField{p.element, p.value, p.expireAt}) })
	}
}

// expiringHash reads a hash with per-field expiry times, and calls yield for each field.
func (r *reader) expiringHash(form byte, yield func(p part) bool) {
	first := uint64(0)
	if form == typeHashTimes || form == typeHashTimesPacked {
		first = r.uint64()
	}
	if form == typeHashTimesPacked || form == typeHashTimesPackedBefore {
		r.packedExpiringHash(yield)
		return
	}
	n := r.length()
	if n > uint64(len(r.b)) {
		r.fail()
	}
	for more := true; n > 0 && more && !r.bad; n-- {
		at := r.length()
		if at != 0 && form == typeHashTimes {
			at += first - 1
		}
		p := part{element: r.string(), value: r.string(), expireAt: r.hashTime(at)}
		more = !r.bad && yield(p)
	}
}

func (r *reader) packedExpiringHash(yield func(p part) bool) {
	var p part
	i := 0
	r.listpack(r.string(), func(entry []byte) bool {
		i++
		switch i % 3 {
		case 1:
			p.element = entry
			return true
		case 2:
			p.value = entry
			return true
		}
		at, err := strconv.ParseUint(string(entry), 10, 64)
		if err != nil {
			at = math.MaxUint64
		}
		p.expireAt = r.hashTime(at)
		return !r.bad && yield(p)
	})
	if i%3 != 0 && !r.bad {
		r.fail()
	}
}

// hashTime validates a field's expiry time.
func (r *reader) hashTime(at uint64) int64 {
	if at >= hashTimeMax {
		r.fail()
		return 0
	}
	return int64(at)
}
