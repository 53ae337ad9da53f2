package resp

import (
	"encoding/binary"
	"errors"
	"math"
)

// storedKinds maps each Kind to its tag in the stored form. Replies are not stored as RESP, because the client may
// later use a different protocol version. The tag is followed by a varint, a length-prefixed string or a count-prefixed
// list of elements.
var storedKinds = [...]byte{
	None:      '0',
	Null:      '_',
	NullArray: 'n',
	Simple:    '+',
	Error:     '-',
	Integer:   ':',
	Bulk:      '$',
	Array:     '*',
	Map:       '%',
	Set:       '~',
	Push:      '>',
	Pairs:     'p',
	PairMap:   'm',
	Double:    ',',
	Boolean:   '#',
	BigNumber: '(',
	Verbatim:  '=',
	Either:    'e',
}

// kindsStored maps the letters of storedKinds to kinds.
var kindsStored = func() (kinds [256]struct {
	kind Kind
	ok   bool
}) {
	for kind, letter := range storedKinds {
		kinds[letter].kind = Kind(kind)
		kinds[letter].ok = true
	}
	return kinds
}()

var errStored = errors.New("damaged stored reply")

// AppendStored appends the stored form of a reply to dst. ok is false if the result would be longer than limit, or if
// the reply cannot be stored.
func AppendStored(dst []byte, r *Reply, limit int) (out []byte, ok bool) {
	if len(dst)+len(r.Text)+len(r.Bytes)+len(r.Elems) > limit || r.Stream != nil || int(r.Kind) >= len(storedKinds) {
		return dst, false
	}
	dst = append(dst, storedKinds[r.Kind])
	switch r.Kind {
	case None, Null, NullArray:
	case Integer, Boolean:
		dst = binary.AppendVarint(dst, r.Int)
	case Array, Map, Set, Push, Pairs, PairMap, Either:
		dst = binary.AppendUvarint(dst, uint64(len(r.Elems)))
		for i := range r.Elems {
			var ok bool
			dst, ok = AppendStored(dst, &r.Elems[i], limit)
			if !ok {
				return dst, false
			}
		}
	default:
		if r.Kind == Double {
			dst = binary.BigEndian.AppendUint64(dst, math.Float64bits(r.Float))
		}
		dst = binary.AppendUvarint(dst, uint64(len(r.Text)+len(r.Bytes)))
		dst = append(append(dst, r.Text...), r.Bytes...)
	}
	return dst, len(dst) <= limit
}

// ParseStored decodes a reply that AppendStored has encoded.
func ParseStored(b []byte) (Reply, error) {
	s := storedReader{rest: b, deepest: storedDepthMax}
	r := s.reply(0)
	if s.damaged || len(s.rest) > 0 {
		return Reply{}, errStored
	}
	return r, nil
}

// storedReader decodes stored replies.
type storedReader struct {
	rest    []byte
	deepest int // how deeply replies may be nested
	damaged bool
}

// storedDepthMax bounds the nesting of stored replies.
const storedDepthMax = 64

func (s *storedReader) take(n uint64) []byte {
	if s.damaged || n > uint64(len(s.rest)) {
		s.damaged = true
		return nil
	}
	b := s.rest[:n:n]
	s.rest = s.rest[n:]
	return b
}

func (s *storedReader) number() uint64 {
	n, size := binary.Uvarint(s.rest)
	if size <= 0 {
		s.damaged = true
		return 0
	}
	s.take(uint64(size))
	return n
}

func (s *storedReader) reply(depth int) (r Reply) {
	letter := s.take(1)
	if s.damaged || depth > s.deepest || !kindsStored[letter[0]].ok {
		s.damaged = true
		return r
	}
	r.Kind = kindsStored[letter[0]].kind
	switch r.Kind {
	case None, Null, NullArray:
	case Integer, Boolean:
		n := s.number()
		r.Int = int64(n>>1) ^ -int64(n&1)
	case Array, Map, Set, Push, Pairs, PairMap, Either:
		count := s.number()
		if count > uint64(len(s.rest)) || r.Kind == Either && count != 2 { // each element takes at least a byte
			s.damaged = true
			return r
		}
		r.Elems = make([]Reply, 0, count)
		for i := uint64(0); i < count && !s.damaged; i++ {
			r.Elems = append(r.Elems, s.reply(depth+1))
		}
	case Bulk:
		r.Bytes = s.take(s.number())
	case Double:
		if bits := s.take(8); !s.damaged {
			r.Float = math.Float64frombits(binary.BigEndian.Uint64(bits))
		}
		r.Text = string(s.take(s.number()))
	default:
		r.Text = string(s.take(s.number()))
	}
	return r
}
