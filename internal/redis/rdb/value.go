package rdb

import (
	"iter"
	"math"
	"slices"
)

// Value is a serialised value that has been checked. Its elements are decoded when they are read, and share
// memory with the payload.
type Value struct {
	Kind   Kind
	Len    int         // number of elements, fields of a hash, or entries of a stream
	Text   int         // bytes of the elements of a list, set or sorted set, or of the fields and values of a hash
	Packed bool        // it is a single listpack, ziplist or zipmap
	Nodes  int         // number of nodes of a quicklist
	Stream *StreamInfo // of a stream
	Module uint64      // the ModuleID of a value of Kind Module

	form byte
	body []byte
}

// kinds maps the types of the format to kinds.
var kinds = [256]Kind{
	typeString:                String,
	typeList:                  List,
	typeListZiplist:           List,
	typeListQuicklist:         List,
	typeListQuicklist2:        List,
	typeSet:                   Set,
	typeSetIntset:             Set,
	typeSetListpack:           Set,
	typeZSet:                  ZSet,
	typeZSet2:                 ZSet,
	typeZSetZiplist:           ZSet,
	typeZSetListpack:          ZSet,
	typeHash:                  Hash,
	typeHashZipmap:            Hash,
	typeHashZiplist:           Hash,
	typeHashListpack:          Hash,
	typeHashTimesBefore:       Hash,
	typeHashTimesPackedBefore: Hash,
	typeHashTimes:             Hash,
	typeHashTimesPacked:       Hash,
	typeStream:                Stream,
	typeStream2:               Stream,
	typeStream3:               Stream,
	typeStream4:               Stream,
	typeStream5:               Stream,
}

// Open checks a payload completely and returns its value. The error is ErrFooter, ErrFormat or ErrEmpty.
func Open(payload []byte) (*Value, error) {
	b, ofValkey, err := unsealAny(payload)
	if err != nil {
		return nil, err
	}
	if ofValkey {
		b = fromValkey(b)
	}
	return Parse(b)
}

// KindOf returns the kind that a serialised value or a payload claims to have, 0 for an unknown one.
func KindOf(b []byte) Kind {
	if len(b) == 0 {
		return 0
	}
	return kinds[b[0]]
}

// AnyString decodes a serialised string, even one too long for Parse. It returns false for other kinds, and for a
// string that is damaged or exceeds Redis's limit.
func AnyString(b []byte) (s []byte, ok bool) {
	if KindOf(b) != String {
		return nil, false
	}
	r := &reader{b: b[1:], anyLength: true}
	s = r.string()
	return s, !r.bad && len(s) <= valueBytesMax
}

// Parse checks a serialised value completely. The error is ErrFormat or ErrEmpty.
func Parse(b []byte) (*Value, error) {
	if len(b) > 0 && b[0] == typeModule {
		return parseModule(b[1:])
	}
	if KindOf(b) == 0 {
		return nil, ErrFormat
	}
	v := &Value{Kind: kinds[b[0]], form: b[0], body: b[1:]}
	if !v.check() {
		return nil, ErrFormat
	}
	if v.Len == 0 && v.Kind != String && v.Kind != Stream {
		return nil, ErrEmpty
	}
	return v, nil
}

// check reads the whole value, and returns false if it is invalid.
func (v *Value) check() bool {
	r := &reader{b: v.body}
	switch v.form {
	case typeListZiplist, typeHashZiplist, typeZSetZiplist, typeHashZipmap, typeHashListpack, typeSetListpack,
		typeZSetListpack,
		typeHashTimesPackedBefore, typeHashTimesPacked:
		v.Packed = true
	}
	switch v.Kind {
	case String:
		return len(r.string()) <= StringBytesMax && !r.bad
	case Stream:
		v.Stream = r.stream(v.form, func(StreamID, [][]byte) bool {
			v.Len++
			return true
		})
		return !r.bad
	}
	hashes := make([]uint64, 0, 64)
	v.walk(r, func(p part) bool {
		v.Len++
		v.Text += len(p.element) + len(p.value)
		if v.Kind != List {
			hashes = append(hashes, hash(p.element))
		}
		if math.IsNaN(p.score) || max(len(p.element), len(p.value)) > StringBytesMax {
			r.fail()
		}
		return !r.bad
	})
	if r.bad {
		return false
	}
	v.Nodes = r.nodes
	slices.Sort(hashes)
	return len(slices.Compact(hashes)) == len(hashes)
}

// hash returns the FNV-1a hash, with which check finds duplicate elements. It must be the same on all nodes,
// so that they accept the same values.
func hash(b []byte) uint64 {
	h := uint64(0xcbf29ce484222325)
	for _, c := range b {
		h = (h ^ uint64(c)) * 0x100000001b3
	}
	return h
}

// String returns the bytes of a string.
func (v *Value) String() []byte { return (&reader{b: v.body}).string() }

// Elements returns the elements of a list, in their order, or of a set.
func (v *Value) Elements() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		v.walk(&reader{b: v.body}, func(p part) bool { return yield(p.element) })
	}
}

// Fields returns the fields of a hash and their values.
func (v *Value) Fields() iter.Seq2[[]byte, []byte] {
	return func(yield func(field, value []byte) bool) {
		v.walk(&reader{b: v.body}, func(p part) bool { return yield(p.element, p.value) })
	}
}

// Members returns the members of a sorted set and their scores, in any order.
func (v *Value) Members() iter.Seq2[[]byte, float64] {
	return func(yield func(member []byte, score float64) bool) {
		v.walk(&reader{b: v.body}, func(p part) bool { return yield(p.element, p.score) })
	}
}

// Entries returns the entries of a stream, with alternating fields and values. The slice is reused for the
// next entry.
func (v *Value) Entries() iter.Seq2[StreamID, [][]byte] {
	return func(yield func(id StreamID, fields [][]byte) bool) {
		(&reader{b: v.body}).entries(yield)
	}
}

// part is an element of a list or a set, a field and its value, or a member and its score.
type part struct {
	element, value []byte
	score          float64
	expireAt       int64 // of a field
}

// walk calls yield for the parts of a value.
func (v *Value) walk(r *reader, yield func(p part) bool) {
	if v.Expires() {
		r.expiringHash(v.form, yield)
		return
	}
	switch v.form {
	case typeZSet, typeZSet2:
		more := true
		for n := r.length(); n > 0 && more && !r.bad; n-- {
			p := part{element: r.string()}
			if v.form == typeZSet {
				p.score = r.textScore()
			} else {
				p.score = math.Float64frombits(r.uint64())
			}
			more = !r.bad && yield(p)
		}
		return
	}
	var p part
	half := false // a field has been read, but not its value
	r.items(v.form, func(item []byte) bool {
		switch {
		case v.Kind != Hash && v.Kind != ZSet:
			return yield(part{element: item})
		case !half:
			p.element = item
			half = true
			return true
		case v.Kind == ZSet:
			p.score = r.score(item)
		default:
			p.value = item
		}
		half = false
		return yield(p)
	})
	if half {
		r.fail()
	}
}

// items calls yield for the strings of a value of this type.
func (r *reader) items(form byte, yield func(item []byte) bool) {
	switch form {
	case typeList, typeSet, typeHash:
		n := r.length()
		if n > uint64(len(r.b)) {
			r.fail()
		}
		if form == typeHash {
			n *= 2
		}
		for more := true; n > 0 && more && !r.bad; n-- {
			item := r.string()
			more = !r.bad && yield(item)
		}
	case typeListQuicklist, typeListQuicklist2:
		more := true
		for n := r.length(); n > 0 && more && !r.bad; n-- {
			r.quicklistNode(form, func(item []byte) bool {
				more = yield(item)
				return more
			})
		}
	case typeHashZipmap:
		r.zipmap(r.string(), yield)
	case typeSetIntset:
		r.intset(r.string(), yield)
	case typeListZiplist, typeHashZiplist, typeZSetZiplist:
		r.ziplist(r.string(), yield)
	default:
		r.listpack(r.string(), yield)
	}
}

// Types of nodes of a quicklist.
const (
	nodePlain  = 1 // a single large element
	nodePacked = 2 // a listpack
)

func (r *reader) quicklistNode(form byte, yield func(item []byte) bool) {
	r.nodes++
	if form == typeListQuicklist {
		r.ziplist(r.string(), yield)
		return
	}
	switch node := r.length(); node {
	case nodePacked:
		r.listpack(r.string(), yield)
	case nodePlain:
		if item := r.string(); len(item) > 0 {
			yield(item)
			return
		}
		r.fail()
	default:
		r.fail()
	}
}
