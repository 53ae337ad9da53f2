package index

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"strings"
)

// An entry's key is an encoded value followed by a document number. The encoding is prefix-free, so a value's entries
// are adjacent and in document order.

const docBytes = 8

// end is greater than the numbers of all documents, which begin with 1.
const end = math.MaxUint64

func appendDoc(dst []byte, doc uint64) []byte { return binary.BigEndian.AppendUint64(dst, doc) }

func entryKey(value []byte, doc uint64) []byte {
	return appendDoc(append(make([]byte, 0, len(value)+docBytes), value...), doc)
}

func splitEntry(key []byte) (value []byte, doc uint64) {
	n := len(key) - docBytes
	return key[:n], binary.BigEndian.Uint64(key[n:])
}

// A tag or a term ends with two zeros. A zero within it is followed by 0xff.
const zero, escapedZero, wordEnd = "\x00", "\x00\xff", "\x00\x00"

func wordStart(word string) []byte {
	return append(make([]byte, 0, len(word)+len(wordEnd)), strings.ReplaceAll(word, zero, escapedZero)...)
}

func encodeWord(word string) []byte { return append(wordStart(word), wordEnd...) }

func decodeWord(value []byte) string {
	return strings.ReplaceAll(string(value[:len(value)-len(wordEnd)]), escapedZero, zero)
}

// appendNumber appends 8 bytes that sort as the numbers do. Both zeros are the same number.
func appendNumber(dst []byte, n float64) []byte {
	bits := math.Float64bits(n)
	if n < 0 {
		return binary.BigEndian.AppendUint64(dst, ^bits)
	}
	return binary.BigEndian.AppendUint64(dst, bits|1<<63)
}

func decodeNumber(value []byte) float64 {
	bits := binary.BigEndian.Uint64(value)
	if bits>>63 == 0 {
		return math.Float64frombits(^bits)
	}
	return math.Float64frombits(bits &^ (1 << 63))
}

// A position is its stripe 2 | longitude 8 | latitude 8. A stripe is a band of latitudes of about 430 m, so a search
// reads one range of longitudes in each stripe that it touches.
const stripesPerDegree = 256

func stripeOf(latitude float64) uint16 {
	return uint16((min(max(latitude, -90), 90) + 90) * stripesPerDegree)
}

func stripeStart(stripe uint16, longitude float64) []byte {
	return appendNumber(binary.BigEndian.AppendUint16(nil, stripe), longitude)
}

func encodePosition(longitude, latitude float64) []byte {
	return appendNumber(stripeStart(stripeOf(latitude), longitude), latitude)
}

func decodePosition(value []byte) (longitude, latitude float64) {
	return decodeNumber(value[2:]), decodeNumber(value[2+8:])
}

// after returns the least key that is greater than all keys with a prefix, or nil if there is none.
func after(prefix []byte) []byte {
	for n := len(prefix); n > 0; n-- {
		if prefix[n-1] != 0xff {
			return append(bytes.Clone(prefix[:n-1]), prefix[n-1]+1)
		}
	}
	return nil
}

func appendBytes[T string | []byte](dst []byte, b T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func appendStrings(dst []byte, all []string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(all)))
	for _, s := range all {
		dst = appendBytes(dst, s)
	}
	return dst
}

func appendFlag(dst []byte, set bool) []byte { return append(dst, byte(bitIf(set, 1))) }

func bitIf(set bool, bit uint64) uint64 {
	if set {
		return bit
	}
	return 0
}

// decoder takes varints and byte strings from the front of stored bytes. At the end it returns zero values.
type decoder []byte

func (d *decoder) number() uint64 {
	if b := *d; len(b) > 0 && b[0] < 0x80 { // the usual length of one byte
		*d = b[1:]
		return uint64(b[0])
	}
	n, size := binary.Uvarint(*d)
	if size <= 0 {
		size = len(*d)
	}
	*d = (*d)[size:]
	return n
}

func (d *decoder) take(n uint64) (b []byte) {
	n = min(n, uint64(len(*d)))
	b, *d = (*d)[:n:n], (*d)[n:]
	return b
}

func (d *decoder) bytes() []byte {
	if b := *d; len(b) > 0 && b[0] < 0x80 && int(b[0]) < len(b) { // the usual length of one byte
		n := 1 + int(b[0])
		*d = b[n:]
		return b[1:n:n]
	}
	return d.take(d.number())
}

func (d *decoder) strings() (all []string) {
	for n := d.number(); n > 0 && len(*d) > 0; n-- {
		all = append(all, string(d.bytes()))
	}
	return all
}

// A list is a sequence of byte strings in ascending order, each after its length.
type list []byte

func (l list) all() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for d := decoder(l); len(d) > 0 && yield(d.bytes()); {
		}
	}
}

// without returns the elements of l that another list lacks.
func (l list) without(other list) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		rest := decoder(other)
		for value := range l.all() {
			order := -1
			for peek := rest; len(peek) > 0 && order < 0; {
				order = bytes.Compare(peek.bytes(), value)
				if order <= 0 {
					rest = peek
				}
			}
			if order != 0 && !yield(value) {
				return
			}
		}
	}
}
