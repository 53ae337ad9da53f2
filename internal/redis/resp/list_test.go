package resp

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"redoubt/test/tier"
)

// listOf returns a List as a reply, and the same reply in memory.
func listOf(kind Kind, n int, at func(i int) Reply) (list, whole Reply) {
	var l List
	for i := range n {
		l.Add(new(at(i)))
		whole.Elems = append(whole.Elems, at(i))
	}
	whole.Kind = kind
	return l.Reply(kind), whole
}

// parts counts what a Sink gets.
type parts struct {
	all     []byte
	longest int
	failAt  int // after so many parts; 0: never
	count   int
}

var errGone = errors.New("gone")

func (p *parts) TakePart(part []byte, _ bool) ([]byte, error) {
	p.all = append(p.all, part...)
	p.longest = max(p.longest, len(part))
	p.count++
	if p.count == p.failAt {
		return nil, errGone
	}
	return part[:0], nil
}

// TestLongLists has replies of a List and of Sequence that are too long for memory.
func TestLongLists(t *testing.T) {
	tier.E2E(t)
	text := func(i int) Reply { return NewBulk(fmt.Appendf(nil, "element %090d", i)) }
	nested := func(i int) Reply { return ArrayOf(NewInt(int64(i)), ArrayOf(text(i), Nil, NewDouble(0.5))) }
	for _, kind := range []Kind{Array, Set, Map, Pairs, PairMap} {
		for _, at := range []func(int) Reply{text, nested} {
			for _, n := range []int{0, 2, 20_000} {
				for proto := 2; proto <= 3; proto++ {
					list, whole := listOf(kind, n, at)
					want := whole.Append(nil, proto)
					if n > 10_000 && list.Stream == nil {
						t.Fatal("a long list is an ordinary reply")
					}
					for name, reply := range map[string]Reply{"List": list, "Sequence": Sequence(kind, n, at)} {
						var p parts
						rest, err := reply.AppendTo(nil, proto, &p)
						if err != nil || !bytes.Equal(append(p.all, rest...), want) {
							t.Errorf("%s of %d elements of kind %d: another reply, %v", name, n, kind, err)
						}
						if p.longest > 2*PartBytes {
							t.Errorf("a part has %d bytes", p.longest)
						}
					}
				}
			}
		}
	}
}

// TestStreamsInReplies has long replies inside others. After an error all of them have to be closed.
func TestStreamsInReplies(t *testing.T) {
	open := 0
	long := func(int) Reply {
		open++
		left, closed := 10, false
		return NewStream(&Stream{Kind: Array, Len: 10, Next: func() ([]Reply, error) {
			if left == 0 {
				return nil, nil
			}
			left -= 5
			return make([]Reply, 5), nil
		}, Close: func() {
			if !closed {
				open--
			}
			closed = true
		}})
	}
	want := append([]byte("*10\r\n"), bytes.Repeat([]byte("$-1\r\n"), 10)...)
	want = append([]byte("*20000\r\n"), bytes.Repeat(want, 20_000)...)
	list, _ := listOf(Array, 20_000, long)
	var p parts
	if rest, err := list.AppendTo(nil, 2, &p); err != nil || !bytes.Equal(append(p.all, rest...), want) {
		t.Errorf("another reply: %v", err)
	}
	open = 0
	for _, failAt := range []int{1, 7} {
		list := ArrayOf(OK, long(0), NewMap([]Reply{OK, long(0)}))
		for range 20_000 {
			list.Elems = append(list.Elems, long(0))
		}
		if _, err := list.AppendTo(nil, 2, &parts{failAt: failAt}); (err != nil) != (failAt == 1) {
			t.Errorf("failed after %d parts: %v", failAt, err)
		}
		if open != 0 {
			t.Errorf("%d streams are still open", open)
		}
	}
}

// TestSharedReplies is for the race detector: callers get the same reply at the same time.
func TestSharedReplies(t *testing.T) {
	shared := ArrayOf(OK, ArrayOf(OK))
	var callers sync.WaitGroup
	for range 2 {
		callers.Go(func() {
			if whole, err := shared.Whole(); err != nil || len(whole.Elems) != 2 {
				t.Errorf("got %d elements, %v", len(whole.Elems), err)
			}
		})
	}
	callers.Wait()
}

// TestStreamedString writes a string that is made while it is written, alone and as an element.
func TestStreamedString(t *testing.T) {
	text := strings.Repeat("0123456789", PartBytes/4)
	open := 0
	streamed := func() Reply {
		rest, part := text, make([]byte, 1000)
		closeOnce := sync.OnceFunc(func() { open-- })
		open++
		return NewStream(&Stream{Kind: Bulk, Len: int64(len(text)), Next: func() ([]Reply, error) {
			part = part[:copy(part, rest)]
			rest = rest[len(part):]
			if len(part) == 0 {
				return nil, nil
			}
			return []Reply{NewBulk(part)}, nil
		}, Close: closeOnce})
	}
	for proto := 2; proto <= 3; proto++ {
		want := ArrayOf(NewBulkString(text), OK, NewBulkString(text)).Append(nil, proto)
		if got := ArrayOf(streamed(), OK, streamed()).Append(nil, proto); !bytes.Equal(got, want) {
			t.Errorf("%d bytes, want %d, or others", len(got), len(want))
		}
	}
	whole, err := ArrayOf(streamed(), OK).Whole()
	if err != nil || string(whole.Elems[0].Bytes) != text || whole.Elems[0].Stream != nil {
		t.Error("the string is not whole", err)
	}
	if open != 0 {
		t.Errorf("%d streams are not closed", open)
	}
}
