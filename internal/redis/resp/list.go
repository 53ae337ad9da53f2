package resp

import (
	"math"
	"slices"
)

const (
	// listFewBytes is the approximate size up to which a List keeps its elements as ordinary replies.
	listFewBytes = 1 << 20
	// listPieceBytes is about the size of a piece of packed elements.
	listPieceBytes = 64 << 10
	// replyBytes is the size of a Reply without its text.
	replyBytes = 128
)

// List collects the elements of a reply whose length is not known in advance. A Reply takes a hundred bytes besides its
// text, and often pins the much larger value that the text points into. A long list therefore keeps its elements in a
// compact form until the reply is written: encoded if it knows the RESP version, and stored otherwise.
type List struct {
	few    Builder
	packed []pack // the elements before few
	count  int64
	bytes  int    // estimated size of few
	buffer []byte // for pack
}

// pack is a segment of a List. It holds either concatenated stored forms, Builder pieces, or replies that include a
// Stream.
type pack struct {
	stored []byte
	elems  []Reply
}

// NewList returns an empty list: see NewBuilder. The zero List is the one for version 0.
func NewList(kind Kind, proto int) List { return List{few: NewBuilder(kind, proto)} }

// Copies reports whether Add is certain to keep no memory of an element.
func (l *List) Copies(r *Reply) bool { return l.few.Copies(r) }

// Add appends an element. It does not keep the pointer.
func (l *List) Add(r *Reply) {
	l.few.Add(r)
	l.count++
	l.bytes += r.size(sizedDepth)
	if l.count%2 == 0 && (l.bytes >= listFewBytes || l.packed != nil && l.bytes >= listPieceBytes) {
		l.pack()
	}
}

// Expect preallocates for up to n further elements.
func (l *List) Expect(n int) { l.few.Expect(min(n, listFewBytes/replyBytes)) }

// sizedDepth is the depth to which a reply is examined to estimate its size. Scripts may nest replies thousands of
// levels deep.
const sizedDepth = 4

// size estimates a reply's memory use.
func (r *Reply) size(depth int) int {
	size := replyBytes + len(r.Bytes) + len(r.Text)
	if depth > 0 {
		for i := range r.Elems {
			size += r.Elems[i].size(depth - 1)
		}
	}
	return size
}

// pack moves few to packed. A pack does not end between the key and the value of a Map.
func (l *List) pack() {
	if l.few.proto == 0 {
		l.packStored(l.few.Part())
	} else {
		l.packEncoded(l.few.Part())
	}
	l.few.Reset()
	l.bytes = 0
}

// packEncoded also encodes the long elements, so that they pin nothing.
func (l *List) packEncoded(few []Reply) {
	for i := range few {
		few[i].pooled = false // the pool would keep all of a long list
		if r := &few[i]; r.Kind != Encoded && !r.hasStream() {
			*r = NewEncoded(r.append(nil, l.few.proto))
		}
	}
	l.packed = append(l.packed, pack{elems: slices.Clone(few)})
}

func (r *Reply) hasStream() bool {
	return r.Stream != nil || slices.ContainsFunc(r.Elems, func(elem Reply) bool { return elem.hasStream() })
}

func (l *List) packStored(few []Reply) {
	begin := 0
	for i := range few {
		var ok bool
		l.buffer, ok = AppendStored(l.buffer, &few[i], math.MaxInt)
		if !ok {
			l.packed = append(l.packed, pack{elems: slices.Clone(few[begin:])})
			break
		}
		if i%2 == 1 && len(l.buffer) >= listPieceBytes || i == len(few)-1 {
			l.packed = append(l.packed, pack{stored: slices.Clone(l.buffer)})
			l.buffer = l.buffer[:0]
			begin = i + 1
		}
	}
	l.buffer = l.buffer[:0]
}

// Len returns the number of elements.
func (l *List) Len() int64 { return l.count }

// Reply returns the elements as an aggregate, which is a Stream if there are many. The list must not be used again.
func (l *List) Reply(kind Kind) Reply {
	if l.packed == nil {
		return l.few.Reply(kind)
	}
	l.pack()
	l.buffer = nil
	s := &Stream{Kind: kind, Len: l.count, Next: l.next, Close: l.drop}
	for _, p := range l.packed {
		s.Held += int64(len(p.stored)) + (&Reply{Elems: p.elems}).Memory()
	}
	return NewStream(s)
}

// next returns the elements of a pack, and forgets it.
func (l *List) next() (elems []Reply, _ error) {
	if len(l.packed) == 0 {
		return nil, nil
	}
	elems = l.packed[0].elems
	s := storedReader{rest: l.packed[0].stored, deepest: math.MaxInt}
	for len(s.rest) > 0 && !s.damaged {
		elems = append(elems, s.reply(0))
	}
	l.packed[0], l.packed = pack{}, l.packed[1:]
	return elems, nil
}

func (l *List) drop() {
	for _, p := range l.packed {
		for i := range p.elems {
			p.elems[i].Drop()
		}
	}
	l.packed = nil
}

// Sequence replies with n elements. The elements of a long reply are produced by at while the reply is written, so the
// data that at reads must not change.
func Sequence(kind Kind, n int, at func(i int) Reply) Reply {
	const atOnce = 512
	made := 0
	next := func(maximum int) []Reply {
		elems := make([]Reply, min(n-made, maximum))
		for i := range elems {
			elems[i] = at(made + i)
		}
		made += len(elems)
		return elems
	}
	if n <= listFewBytes/replyBytes {
		return Reply{Kind: kind, Elems: next(n)}
	}
	return NewStream(&Stream{
		Kind:  kind,
		Len:   int64(n),
		Next:  func() ([]Reply, error) { return next(atOnce), nil },
		Close: func() {},
	})
}

// Texts answers with an array of strings, which it does not copy.
func Texts(texts []string) Reply {
	r := Sequence(Array, len(texts), func(i int) Reply { return NewBulkString(texts[i]) })
	if r.Stream != nil {
		const stringBytes = 16
		for _, text := range texts {
			r.Stream.Held += stringBytes + int64(len(text))
		}
	}
	return r
}
