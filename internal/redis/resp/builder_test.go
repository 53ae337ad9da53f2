package resp

import (
	"bytes"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
)

// mixedElement returns the same element for the same i, with a new Stream if it has one.
func mixedElement(i int) Reply {
	text := func(n int) Reply { return NewBulk(bytes.Repeat([]byte{byte(i)}, n)) }
	switch {
	case i%101 == 0:
		return text(shortText + 1 + i%joinedText)
	case i%1003 == 1:
		return ArrayOf(NewStream(new(text(9)).Parts()))
	case i%2003 == 5:
		return Sequence(Map, shortElems, func(int) Reply { return text(shortText) })
	case i%7 == 0:
		return []Reply{Nil, NewDouble(float64(i) / 8), NewInt(int64(i)), NewPairs([]Reply{OK, Nil})}[i%4]
	}
	return text(i % 120)
}

// TestEncodedElements writes each aggregate after the next one was built, which must not have reused its buffers.
func TestEncodedElements(t *testing.T) {
	writePrevious := func() {}
	for _, kind := range []Kind{Array, Set, Map, Pairs, PairMap} {
		for _, n := range []int{0, 2, 900, 3000, 8000} {
			for variant := range 4 {
				proto := 2 + variant%2
				list := NewList(kind, proto)
				for i := range n {
					list.Add(new(mixedElement(i)))
				}
				reply := list.Reply(kind)
				if variant >= 2 && n > 0 {
					reply = NewStream(reply.AsStream())
				}
				if reply.Len() != int64(n) {
					t.Errorf("%d elements of kind %d, variant %d: Len is %d", n, kind, variant, reply.Len())
				}
				writePrevious()
				writePrevious = func() {
					got, err := reply.AppendTo(nil, proto, noSink{})
					if err != nil || !bytes.Equal(got, Sequence(kind, n, mixedElement).Append(nil, proto)) {
						t.Errorf("%d elements of kind %d, variant %d: another reply, %v", n, kind, variant, err)
					}
				}
			}
		}
	}
	writePrevious()
}

func TestMemoryOfEncodedElements(t *testing.T) {
	const count, size = 1000, 1000 * int64(len("$4\r\ntext\r\n"))
	b := NewBuilder(Array, 2)
	for range count {
		b.Add(new(NewBulkString("text")))
	}
	if got := new(b.Reply(Array)).Memory(); got < size || got > size+size/10 {
		t.Errorf("%d bytes count as %d", size, got)
	}
}

func TestDoublesWithFewDecimals(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		f := float64(random.Int64N(1e15)>>random.IntN(50)-100) / math.Pow10(random.IntN(7))
		if got, want := string(AppendDouble(nil, f)), strconv.FormatFloat(f, 'f', -1, 64); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
}
