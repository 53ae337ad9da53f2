package fsm

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
	"redoubt/internal/redis/resp"
)

// benchExec is a command set that takes next to no time itself.
func benchExec(tx *Txn, args [][]byte) resp.Reply {
	switch args[0][0] {
	case 'G':
		if row := tx.Lookup(args[1]); row != nil {
			return resp.NewBulk(row.Value)
		}
		return resp.Nil
	case 'S':
		tx.Put(args[1], Row{Kind: String, Value: args[2]})
		return resp.OK
	}
	tx.Fail(fmt.Errorf("unknown command %q", args[0]))
	return resp.Reply{}
}

const benchValueBytes = 64

func openBench(b *testing.B, cacheBytes int64) *Machine {
	return openMachine(b, Options{FS: vfs.Default, Dir: b.TempDir(), CacheBytes: cacheBytes,
		BlockCacheBytes: 64 << 20, Exec: benchExec, Logger: testLogger{b}})
}

func benchKey(dst []byte, i int) []byte {
	return binary.BigEndian.AppendUint64(append(dst, "key:"...), uint64(i))
}

func benchSet(i int) Call {
	return Call{Args: [][]byte{[]byte("SET"), benchKey(nil, i), make([]byte, benchValueBytes)}}
}

// fill writes the keys 0 to n-1 and flushes them to tables.
func fill(b *testing.B, m *Machine, n int) {
	b.Helper()
	for i := 0; i < n; {
		var list []Call
		for ; i < n && len(list) < 1000; i++ {
			list = append(list, benchSet(i))
		}
		if err := m.Apply([]Entry{remoteEntry(m.Applied().Index+1, 1, list...)}); err != nil {
			b.Fatal(err)
		}
	}
	if err := m.Flush(); err != nil {
		b.Fatal(err)
	}
}

// BenchmarkPayload encodes the calls of a request for the log, and decodes them as the nodes do that check
// and execute them.
func BenchmarkPayload(b *testing.B) {
	for _, size := range []int{1, 32} {
		list := make([]Call, size)
		for i := range list {
			list[i] = benchSet(i)
		}
		data := AppendCalls(nil, list)
		b.Run(fmt.Sprintf("encode-%d", size), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				data = AppendCalls(data[:0], list)
			}
		})
		b.Run(fmt.Sprintf("decode-%d", size), func(b *testing.B) {
			var d payload.Decoder
			b.ReportAllocs()
			for b.Loop() {
				if err := d.Reset(data); err != nil {
					b.Fatal(err)
				}
				for ok := true; ok; {
					var err error
					if _, ok, err = d.Next(); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
		b.Run(fmt.Sprintf("check-%d", size), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := EachCall(data, func(Call) error { return nil }); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkApply writes keys in entries of 1, 32 and 256 calls. An operation is one call. Known keys exist
// and are cached, cold ones exist and are not cached, new ones do not exist.
func BenchmarkApply(b *testing.B) {
	const known = 100_000
	for _, size := range []int{1, 32, 256} {
		for _, kind := range []string{"known", "cold", "new"} {
			b.Run(fmt.Sprintf("%s/%d", kind, size), func(b *testing.B) {
				cache := int64(256 << 20)
				if kind == "cold" {
					cache = 0
				}
				m := openBench(b, cache)
				fill(b, m, known)
				rng := rand.New(rand.NewPCG(1, 2))
				list := make([]Call, size)
				for i := range list {
					list[i] = benchSet(0)
				}
				var data []byte
				next := known
				b.ReportAllocs()
				b.ResetTimer()
				for n := 0; n < b.N; n += size {
					for i := range list {
						key := rng.IntN(known)
						if kind == "new" {
							key, next = next, next+1
						}
						list[i].Args[1] = benchKey(list[i].Args[1][:0], key)
					}
					data = AppendCalls(data[:0], list)
					e := Entry{Position: Position{Index: m.Applied().Index + 1, Term: 1}, Time: 1}
					e.Batches = []Batch{{Payload: data}}
					if err := m.Apply([]Entry{e}); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// BenchmarkRead reads one key at a time: from the cache, from Pebble, and a missing one.
func BenchmarkRead(b *testing.B) {
	const keys = 100_000
	for _, test := range []struct {
		name        string
		cache       int64
		first, span int
	}{
		{"cached", 256 << 20, 0, 1000}, {"cached-lfu", 256 << 20, 0, 1000}, {"pebble", 0, 0, keys},
		{"absent", 0, keys, keys},
	} {
		b.Run(test.name, func(b *testing.B) {
			m := openBench(b, test.cache)
			fill(b, m, keys)
			if test.name == "cached-lfu" {
				ks := m.store.State().Keyspace
				ks.Settings.Limit.Policy = AllKeysLFU
				m.store.Cache().SetPolicies(&ks)
			}
			req := &Request{Calls: []Call{{Args: [][]byte{[]byte("GET"), nil}, Read: true}}}
			rng := rand.New(rand.NewPCG(1, 2))
			b.ReportAllocs()
			for b.Loop() {
				key := test.first + rng.IntN(test.span)
				req.Calls[0].Args[1] = benchKey(req.Calls[0].Args[1][:0], key)
				if _, err := m.Read(req, 1); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkReadCachedParallel(b *testing.B) {
	m := openBench(b, 256<<20)
	fill(b, m, 1000)
	b.ReportAllocs()
	b.RunParallel(func(p *testing.PB) {
		req := &Request{Calls: []Call{{Args: [][]byte{[]byte("GET"), nil}, Read: true}}}
		for i := 0; p.Next(); i++ {
			req.Calls[0].Args[1] = benchKey(req.Calls[0].Args[1][:0], i%1000)
			if _, err := m.Read(req, 1); err != nil {
				b.Error(err)
				return
			}
		}
	})
}

// BenchmarkCatchUp applies, all at once, six seconds of a log in which keys expire: 3,000 writes and ten sweeps a
// second.
func BenchmarkCatchUp(b *testing.B) {
	m := openMem(b)
	index := uint64(0)
	now := int64(1000)
	value := strings.Repeat("v", 500)
	for b.Loop() {
		var log []Entry
		for range 60 {
			index++
			now += 100
			var list []Call
			for i := range uint64(300) {
				list = append(list,
					call(0, fmt.Sprintf("SET k%d %s %d", layout.Mix(index*300+i)%20000, value, now+2000)))
			}
			log = append(log, remoteEntry(index, now, append(list, call(0, "SWEEP 512"))...))
		}
		if err := m.Apply(log); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkSweep deletes 100,000 keys that expire in one millisecond, 512 in an entry, as the leader does.
func BenchmarkSweep(b *testing.B) {
	m := openMem(b)
	index := uint64(0)
	now := int64(1000)
	run := func(list ...Call) {
		index++
		if err := m.Apply([]Entry{remoteEntry(index, now, list...)}); err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		b.StopTimer()
		for i := range 200 {
			var list []Call
			for j := range 500 {
				list = append(list, call(0, fmt.Sprintf("SET k%d v %d", i*500+j, now+100)))
			}
			run(list...)
		}
		now += 100
		b.StartTimer()
		for m.ExpireDue(now) {
			run(call(0, "SWEEP 512"))
		}
	}
}
