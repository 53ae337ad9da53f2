package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

func openHash(tx *Txn, key string) *HashValue { return tx.Hash([]byte(key), tx.Lookup([]byte(key))) }

// TestReadsInTheLogAreNotKept reads a large set in a call that may write.
func TestReadsInTheLogAreNotKept(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	tm := newTxnMachine(t, 1<<20)
	const members, size = 20_000, 2 << 10
	tm.do(func(tx *Txn) {
		s := tx.Set([]byte("large"), nil)
		s.Fill(func(yield func([]byte) bool) {
			for i := range members {
				if !yield(fmt.Appendf(nil, "%0*d", size, i)) {
					return
				}
			}
		})
		s.Save()
	})
	tm.do(func(tx *Txn) {
		read := 0
		tx.Set([]byte("large"), tx.Lookup([]byte("large"))).All(func([]byte) bool {
			read++
			return true
		})
		if read != members || tx.changes.Bytes() > cleanMax+1<<20 {
			t.Errorf("read %d members, and kept %d bytes", read, tx.changes.Bytes())
		}
	})
}

// TestPagesWithoutOwner checks that pages which belong to no collection are no damage. The first release could
// leave them behind.
func TestPagesWithoutOwner(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.Exec = func(tx *Txn, _ [][]byte) resp.Reply {
		for _, save := range []bool{true, false} {
			s := tx.LongString([]byte("s"), nil)
			s.Write(0, bytes.Repeat([]byte("x"), 10<<10))
			if save {
				s.Save()
			}
		}
		return resp.OK
	}
	m := openMachine(t, o)
	apply(t, m, 1, calls(0, "STEP")...)
	if _, err := m.Check(func() error { return nil }); err != nil {
		t.Error(err)
	}
}

// BenchmarkFill stores a hash with many fields as a whole, and field by field. An operation is one field.
func BenchmarkFill(b *testing.B) {
	const n = 400_000
	fields := make([][]byte, n)
	for i := range fields {
		fields[i] = fmt.Appendf(nil, "field:%d", i)
	}
	value := bytes.Repeat([]byte("v"), 50)
	each := func(yield func(name, value []byte) bool) {
		for _, f := range fields {
			if !yield(f, value) {
				return
			}
		}
	}
	ways := map[string]func(h *HashValue){
		"fill": func(h *HashValue) { h.Fill(each) },
		"set": func(h *HashValue) {
			for f, v := range each {
				h.Set(f, v)
			}
		},
	}
	for name, way := range ways {
		b.Run(name, func(b *testing.B) {
			m := openMachine(b, Options{
				FS:              vfs.Default,
				Dir:             b.TempDir(),
				CacheBytes:      256 << 20,
				BlockCacheBytes: 64 << 20,
				Logger:          testLogger{b},
				Exec: func(tx *Txn, args [][]byte) resp.Reply {
					h := tx.Hash(args[0], nil)
					way(h)
					h.Save()
					return resp.OK
				},
			})
			for i := 0; i < b.N; i += n {
				apply(b, m, 1, Call{Args: [][]byte{fmt.Appendf(nil, "key %d", i)}})
			}
		})
	}
}

// BenchmarkList measures calls on lists of about n elements, in entries of 32 calls.
func BenchmarkList(b *testing.B) {
	value := []byte("an element of a list")
	ops := map[string]func(l *ListValue){
		"push": func(l *ListValue) { l.Push(true, value) },
		"pop":  func(l *ListValue) { l.Pop(true) },
		"at":   func(l *ListValue) { l.At(l.Len() / 2) },
		"set":  func(l *ListValue) { l.Set(l.Len()/2, value) },
	}
	for _, n := range []int{10, 80, 1000, 1_000_000} {
		for name, op := range ops {
			b.Run(fmt.Sprintf("%s/%d", name, n), func(b *testing.B) { benchList(b, n, value, op) })
		}
	}
}

func benchList(b *testing.B, n int, value []byte, op func(l *ListValue)) {
	o := testOptions(b, vfs.NewMem())
	o.CacheBytes = 256 << 20
	o.Exec = func(tx *Txn, _ [][]byte) resp.Reply {
		l := tx.List([]byte("k"), tx.Lookup([]byte("k")))
		switch missing := n - int(l.Len()); {
		case missing > n/2: // at the beginning, and when many were popped
			l.Push(false, slices.Repeat([][]byte{value}, missing)...)
		case missing < -n/2:
			l.Trim(0, int64(n))
		default:
			op(l)
		}
		l.Save()
		return resp.OK
	}
	m := openMachine(b, o)
	call := slices.Repeat([]Call{{Args: [][]byte{[]byte("OP")}}}, 32)
	apply(b, m, 1, call...)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N/len(call) + 1 {
		apply(b, m, 1, call...)
	}
}
