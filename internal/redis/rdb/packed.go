package rdb

import (
	"bytes"
	"encoding/binary"
	"strconv"
)

// listpack reads a listpack: the size in 4 bytes, the number of entries in 2, the entries, and 0xff. An entry
// consists of its encoding, which includes its length or a small integer, its bytes, and the size of both,
// which is to be read backwards.
type listpack struct {
	r           *reader
	b           []byte // remaining entries
	want, count int
}

const listpackHead = 4 + 2

// openListpack begins to read a listpack. An error in it fails the reader.
func (r *reader) openListpack(b []byte) *listpack {
	if len(b) <= listpackHead || uint64(binary.LittleEndian.Uint32(b)) != uint64(len(b)) || b[len(b)-1] != 0xff {
		r.fail()
		return &listpack{r: r}
	}
	return &listpack{r: r, b: b[listpackHead : len(b)-1], want: int(binary.LittleEndian.Uint16(b[4:]))}
}

// next returns the next entry, or false at the end.
func (l *listpack) next() ([]byte, bool) {
	if l.r.bad {
		return nil, false
	}
	if len(l.b) == 0 {
		if l.want != l.count && l.want != listpackMany {
			l.r.fail()
		}
		return nil, false
	}
	entry, size := listpackEntry(l.b)
	var space [5]byte
	back := appendBackLength(space[:0], size)
	if size == 0 || !bytes.HasPrefix(l.b[size:], back) {
		l.r.fail()
		return nil, false
	}
	l.b = l.b[size+len(back):]
	l.count++
	return entry, true
}

// listpack calls yield for the entries of a listpack.
func (r *reader) listpack(b []byte, yield func(entry []byte) bool) {
	l := r.openListpack(b)
	for entry, ok := l.next(); ok && yield(entry); entry, ok = l.next() {
	}
}

// listpackMany stands for an unknown number of entries, which does not fit into two bytes.
const listpackMany = 0xffff

// listpackEntry returns the entry at the beginning of b and its size, which is 0 if the entry is invalid.
func listpackEntry(b []byte) (entry []byte, size int) {
	at := func(i int) int {
		if i < len(b) {
			return int(b[i])
		}
		return 0
	}
	switch c := at(0); {
	case c < 0x80:
		return strconv.AppendInt(nil, int64(c), 10), 1
	case c < 0xc0:
		return slice(b, 1, c&0x3f)
	case c < 0xe0:
		v := int64(int16(c&0x1f<<11|at(1)<<3)) >> 3
		return integer(b, 1, 1, v)
	case c < 0xf0:
		return slice(b, 2, c&0xf<<8|at(1))
	case c == 0xf0:
		return slice(b, 5, at(1)|at(2)<<8|at(3)<<16|at(4)<<24)
	case c == 0xf1:
		return integer(b, 1, 2, 0)
	case c == 0xf2:
		return integer(b, 1, 3, 0)
	case c == 0xf3:
		return integer(b, 1, 4, 0)
	case c == 0xf4:
		return integer(b, 1, 8, 0)
	}
	return nil, 0
}

// slice returns an entry of n bytes after its head.
func slice(b []byte, head, n int) (entry []byte, size int) {
	if n < 0 || n > len(b)-head {
		return nil, 0
	}
	return b[head : head+n : head+n], head + n
}

// integer decodes an integer entry from the n bytes after its header. If n is at most 1, the caller supplies the value
// as v.
func integer(b []byte, head, n int, v int64) (entry []byte, size int) {
	if head+n > len(b) {
		return nil, 0
	}
	if n > 1 {
		v = littleEndian(b[head : head+n])
	}
	return strconv.AppendInt(nil, v, 10), head + n
}

// littleEndian decodes a signed integer of up to 8 bytes.
func littleEndian(b []byte) int64 {
	var v uint64
	for i, c := range b {
		v |= uint64(c) << (8 * i)
	}
	shift := 64 - 8*len(b)
	return int64(v<<shift) >> shift
}

// appendListpack appends an entry to a listpack. Like Redis it encodes integers as such.
func appendListpack(dst, entry []byte) []byte {
	from := len(dst)
	if v, ok := canonical(entry); ok {
		dst = appendListpackInt(dst, v)
	} else {
		switch n := len(entry); {
		case n < 1<<6:
			dst = append(dst, 0x80|byte(n))
		case n < 1<<12:
			dst = append(dst, 0xe0|byte(n>>8), byte(n))
		default:
			dst = binary.LittleEndian.AppendUint32(append(dst, 0xf0), uint32(n))
		}
		dst = append(dst, entry...)
	}
	return appendBackLength(dst, len(dst)-from)
}

func appendListpackInt(dst []byte, v int64) []byte {
	switch {
	case 0 <= v && v < 1<<7:
		return append(dst, byte(v))
	case -1<<12 <= v && v < 1<<12:
		return append(dst, 0xc0|byte(v>>8)&0x1f, byte(v))
	case -1<<15 <= v && v < 1<<15:
		return binary.LittleEndian.AppendUint16(append(dst, 0xf1), uint16(v))
	case -1<<23 <= v && v < 1<<23:
		return append(dst, 0xf2, byte(v), byte(v>>8), byte(v>>16))
	case -1<<31 <= v && v < 1<<31:
		return binary.LittleEndian.AppendUint32(append(dst, 0xf3), uint32(v))
	}
	return binary.LittleEndian.AppendUint64(append(dst, 0xf4), uint64(v))
}

// canonical parses an integer that has the form in which Redis prints it.
func canonical(b []byte) (int64, bool) {
	const longest = 20
	if len(b) == 0 || len(b) > longest || b[0] != '-' && (b[0] < '0' || b[0] > '9') {
		return 0, false
	}
	v, err := strconv.ParseInt(string(b), 10, 64)
	if err != nil {
		return 0, false
	}
	var printed [longest]byte
	return v, bytes.Equal(strconv.AppendInt(printed[:0], v, 10), b)
}

// backLength returns the number of bytes for the length at the end of an entry, which has seven bits in each
// byte. Redis uses one more byte than needed for the last number of each size but the first.
func backLength(n int) int {
	switch {
	case n <= 127:
		return 1
	case n < 1<<14-1:
		return 2
	case n < 1<<21-1:
		return 3
	case n < 1<<28-1:
		return 4
	}
	return 5
}

func appendBackLength(dst []byte, n int) []byte {
	for i := backLength(n) - 1; i >= 0; i-- {
		c := byte(n >> (7 * i))
		if i == backLength(n)-1 {
			dst = append(dst, c&0x7f)
		} else {
			dst = append(dst, c|0x80)
		}
	}
	return dst
}

// ziplist calls yield for the entries of a ziplist: the size in 4 bytes, the offset of the last entry in 4,
// the number of entries in 2, the entries, and 0xff. An entry consists of the size of the previous one (1
// byte, or 0xfe and 4 bytes), its encoding, and its bytes.
func (r *reader) ziplist(b []byte, yield func(entry []byte) bool) {
	const head = 10
	if len(b) <= head || uint64(binary.LittleEndian.Uint32(b)) != uint64(len(b)) || b[len(b)-1] != 0xff {
		r.fail()
		return
	}
	want := int(binary.LittleEndian.Uint16(b[8:]))
	count := 0
	for b = b[head : len(b)-1]; len(b) > 0; count++ {
		before := 1
		if b[0] >= 0xfe {
			before = 5
		}
		if before >= len(b) {
			r.fail()
			return
		}
		entry, size := ziplistEntry(b[before:])
		if size == 0 {
			r.fail()
			return
		}
		b = b[before+size:]
		if !yield(entry) {
			return
		}
	}
	if want != count && want != listpackMany {
		r.fail()
	}
}

// ziplistEntry decodes a ziplist entry. b starts after the field that holds the previous entry's size.
func ziplistEntry(b []byte) (entry []byte, size int) {
	switch c := b[0]; {
	case c < 0x40:
		return slice(b, 1, int(c))
	case c < 0x80:
		if len(b) > 1 {
			return slice(b, 2, int(c&0x3f)<<8|int(b[1]))
		}
	case c < 0xc0:
		if len(b) > 4 {
			return slice(b, 5, int(binary.BigEndian.Uint32(b[1:])))
		}
	case c == 0xc0:
		return integer(b, 1, 2, 0)
	case c == 0xd0:
		return integer(b, 1, 4, 0)
	case c == 0xe0:
		return integer(b, 1, 8, 0)
	case c == 0xf0:
		return integer(b, 1, 3, 0)
	case c == 0xfe:
		if len(b) > 1 {
			return integer(b, 1, 1, int64(int8(b[1])))
		}
	case c > 0xf0 && c < 0xfe:
		return strconv.AppendInt(nil, int64(c&0xf)-1, 10), 1
	}
	return nil, 0
}

// zipmap calls yield for the keys and values of a zipmap, the encoding of hashes before Redis 2.6: the number
// of keys in 1 byte, then for each key its length, the key, the length of the value, the number of unused
// bytes after it, and the value; finally 0xff.
func (r *reader) zipmap(b []byte, yield func(entry []byte) bool) {
	if len(b) < 2 || b[len(b)-1] != 0xff {
		r.fail()
		return
	}
	m := reader{b: b[1 : len(b)-1]}
	for value := false; len(m.b) > 0; value = !value {
		n := uint64(m.byte())
		if n == 0xfe {
			if long := m.take(4); long != nil {
				n = uint64(binary.LittleEndian.Uint32(long))
			}
		} else if n == 0xff {
			m.fail()
		}
		var room byte
		if value {
			room = m.byte()
		}
		entry := m.take(n)
		m.take(uint64(room))
		if m.bad || !yield(entry) {
			break
		}
	}
	if m.bad {
		r.fail()
	}
}

// intset calls yield for the integers of an intset: their size in 4 bytes, their number in 4, and the
// integers in order.
func (r *reader) intset(b []byte, yield func(entry []byte) bool) {
	const head = 8
	if len(b) < head {
		r.fail()
		return
	}
	width := binary.LittleEndian.Uint32(b)
	count := binary.LittleEndian.Uint32(b[4:])
	b = b[head:]
	if width != 2 && width != 4 && width != 8 || uint64(width)*uint64(count) != uint64(len(b)) {
		r.fail()
		return
	}
	for i, last := uint32(0), int64(0); i < count; i++ {
		v := littleEndian(b[:width])
		if i > 0 && last >= v {
			r.fail()
			return
		}
		b, last = b[width:], v
		if !yield(strconv.AppendInt(nil, v, 10)) {
			return
		}
	}
}
