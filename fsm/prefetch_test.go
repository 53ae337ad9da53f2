package fsm

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/store"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/resp"
)

// TestReadAhead applies entries whose calls need rows from the disk. They must be read at the same time.
func TestReadAhead(t *testing.T) {
	const keys, together = 2000, 40
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes = 16 << 20
	var now, reading atomic.Int64
	o.Clock = now.Load
	met := make(chan struct{})
	o.Prefetcher = func(args [][]byte) []Prefetch {
		key := args[1]
		// A lookup runs again if the applier changes its row meanwhile, but only counts once.
		count := sync.OnceFunc(func() {
			if reading.Add(1) == together { // all others wait for this one
				close(met)
			}
		})
		return []Prefetch{func(tx *Txn) {
			count()
			<-met
			now.Add(int64(time.Millisecond))
			tx.Peek(key)
		}}
	}
	var ahead atomic.Bool
	execute := o.Exec
	o.Exec = func(tx *Txn, args [][]byte) resp.Reply {
		if ahead.Load() {
			<-met // once the writer publishes, no more readers begin
		}
		return execute(tx, args)
	}
	m := openMachine(t, o)
	for i := range keys {
		apply(t, m, 1, call(0, fmt.Sprintf("SET key%d %d 0", i, i)))
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	o.MustExist = true
	m = openMachine(t, o)
	next := 0
	increase := func(count int) {
		t.Helper()
		var entries []Entry
		var requests []*Request
		for range count {
			e, req := localEntry(m.Applied().Index+uint64(len(entries))+1, 1, call(0, fmt.Sprintf("INCR key%d", next)))
			if next%2 == 0 {
				e.Batches[0].Local = nil // as on a node that did not propose it
			}
			entries = append(entries, e)
			requests = append(requests, req)
			next++
		}
		if err := m.Apply(entries); err != nil {
			t.Fatal(err)
		}
		for i, req := range requests {
			if got, want := show(req.Replies...), fmt.Sprintf(":%d ",
				next-count+i+1); entries[i].Batches[0].Local != nil && got != want {
				t.Fatalf("reply %q, want %q", got, want)
			}
		}
	}

	increase(together)
	if reading.Load() != 0 {
		t.Fatal("rows were read ahead though the disk was fast")
	}
	// As on a node that has started: many keys are new, and few of the others are in the page cache.
	m.ahead.prefetcher.writes.note(together, together/3*store.SlowRead)
	ahead.Store(true)
	increase(together) // returns only if all are read at the same time
	if reading.Load() != together {
		t.Fatalf("%d looks ahead for %d calls", reading.Load(), together)
	}
}

// TestExpiredKeysAreReadTogether applies a sweep of cold keys, as a follower does.
func TestExpiredKeysAreReadTogether(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		c.m.ahead.prefetcher.writes.note(0, int64(time.Second))
		var swept string
		took, reads := c.measure(func() { swept = show(apply(t, c.m, 2000, call(0, "SWEEP 1000"))...) })
		if swept != fmt.Sprintf(":%d ", coldKeys) || took > time.Duration(reads)*readTime/8 {
			t.Errorf("swept %s with %d reads in %v", swept, reads, took)
		}
	})
}

// TestReadAheadOfDamage reads a damaged page ahead. The call that needs it must fail, too.
func TestReadAheadOfDamage(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.Clock = func() int64 { return 0 }
	look := func(tx *Txn) { StoreOf(tx).Page(1, 1) }
	o.Prefetcher = func([][]byte) []Prefetch { return []Prefetch{look, look} }
	o.Exec = func(tx *Txn, args [][]byte) resp.Reply {
		if string(args[0]) == "DAMAGE" {
			typeStore{tx}.setPage(1, 1, btree.Node("damaged"))
			tx.Put(args[0], Row{Kind: String}) // a machine without keys makes no lookups
		} else {
			look(tx)
		}
		return resp.OK
	}
	m := openMachine(t, o)
	apply(t, m, 1, call(0, "DAMAGE"))
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	o.MustExist = true
	m = openMachine(t, o)
	m.ahead.prefetcher.writes.note(0, int64(time.Second))
	e := remoteEntry(m.Applied().Index+1, 1, call(0, "LOOK"))
	if err := m.Apply([]Entry{e}); !errors.Is(err, btree.ErrDamaged) {
		t.Fatalf("a damaged page was used: %v", err)
	}
	if err := m.Close(); !errors.Is(err, btree.ErrDamaged) {
		t.Fatalf("closed with %v", err)
	}
}

func TestNewKeysArePrefetchedOnlyOnASlowDisk(t *testing.T) {
	const batch = 40 // calls per false positive
	for read, want := range map[time.Duration]int{100 * time.Microsecond: 0, time.Millisecond: 9} {
		var s missSampler
		prefetched := 0
		for range 10_000 {
			if s.prefetches() {
				prefetched++
				s.note(batch, 0)
			} else {
				s.note(batch, int64(read))
			}
		}
		if prefetched/1000 != want {
			t.Errorf("reads of %v: %d of 10,000 batches were prefetched", read, prefetched)
		}
	}
}
