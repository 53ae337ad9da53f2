package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/storage/engine"
	"redoubt/internal/system/sizes"
)

func TestAllowanceUnderLoad(t *testing.T) {
	p := newCompactionPacer()
	p.backlogMax.Store(1000)
	var m pebble.Metrics
	for _, step := range []struct {
		what                    string
		bytes, reads, compacted int64
		sublevels               int32
		want                    int
	}{
		{"within all limits", 999, 0, 0, lazySublevels - 1, 0},
		{"too large", 1000, 0, 0, 4, 1},
		{"far too large", 1500, 0, 0, 4, 2},
		{"too deep", 1, 0, 0, lazySublevels, 1},
		{"about to stall", 1, 0, 0, l0StopSublevels - 1, 2},
		{"reads have lost less than compactions took", 1, 100, 500, 4, 0},
		{"reads have lost more", 1, 100, 0, 4, 1},
		{"a compaction has made up for that", 1, 0, 1 << 40, 4, 0},
		{"old compactions are forgotten", 1, debtMax / 2, 0, 4, 1},
	} {
		m.Levels[0].TablesSize, m.Levels[0].Sublevels = step.bytes, step.sublevels
		m.Levels[6].TableBytesCompacted += uint64(step.compacted)
		p.reads.Add(step.reads)
		if got := p.allowanceUnderLoad(2, &m); got != step.want {
			t.Errorf("%s: %d compactions may run, want %d", step.what, got, step.want)
		}
	}
}

func TestHoldsTrickle(t *testing.T) {
	for _, test := range []struct {
		what             string
		bytes, tickReads int64
		sublevels        int32
		want             bool
	}{
		{"tiny tables", 1 << 20, 200 * compactedPerLookup, lazySublevels - 1, true},
		{"another level is due", 1 << 20, 0, 1, false},
		{"deep", 1 << 20, 0, lazySublevels, false},
		{"large", baseLevelBytes / trickleShare, 0, 4, false},
		{"read often", 1 << 20, 10_000 * compactedPerLookup, 4, false},
	} {
		p := newCompactionPacer()
		p.baseLevelBytes = baseLevelBytes
		p.tickReads.Store(test.tickReads)
		var m pebble.Metrics
		m.Levels[0].TablesSize = test.bytes
		m.Levels[0].Sublevels = test.sublevels
		m.Levels[0].FillFactor = float64(2*test.sublevels) / l0Tables
		m.Levels[6].TablesSize = baseLevelBytes
		if got := p.holdsTrickle(&m); got != test.want {
			t.Errorf("%s: %v", test.what, got)
		}
	}
}

// TestTrickleIsCompactedRarely flushes single rows on top of a much larger level of a real engine.
func TestTrickleIsCompactedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ample = 1 << 40
		f := newFixture(t, Options{RowInfoBytes: 1 << 20})
		noise := make([]byte, 3<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
		f.write("large", string(noise))
		f.must(f.s.Flush())
		f.must(f.s.Compact(t.Context()))
		depth := func(ticks int) int32 {
			for range ticks {
				f.s.Tick(ample)
			}
			synctest.Wait()
			return f.s.Metrics().Levels[0].Sublevels
		}
		deepest := int32(0)
		for i := range lazySublevels + l0Tables {
			f.write("key", fmt.Sprint(i))
			f.must(f.s.Flush())
			deepest = max(deepest, depth(2*lazyTicks))
		}
		if deepest != lazySublevels-1 || depth(0) < l0Tables/2 || depth(trickleTicks) >= l0Tables/2 {
			t.Errorf("level 0 had up to %d sublevels, and has %d after the trickle", deepest, depth(0))
		}
	})
}

// TestPostponedCompactions piles up level 0 of a real engine, and ends the postponement in each possible way.
func TestPostponedCompactions(t *testing.T) {
	const ample, sublevels = 1 << 40, 10
	for name, end := range map[string]func(*fixture){
		"idle": func(f *fixture) {
			for range trickleTicks {
				f.s.Tick(ample)
			}
		},
		"full disk": func(f *fixture) { f.s.Tick(-1) },
		"manual":    func(f *fixture) { f.must(f.s.Compact(context.Background())) },
		"restart":   (*fixture).reopen,
		"cold read": func(f *fixture) {
			f.check("key")
			f.s.Tick(ample)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, Options{RowInfoBytes: 1 << 20, Sizes: sizes.Overrides{Ingest: 1}})
				depth := func() int32 {
					synctest.Wait()
					return f.s.Metrics().Levels[0].Sublevels
				}
				f.s.Tick(ample)
				f.write("large", strings.Repeat("x", backgroundIngestBytes), "key", "first")
				for i := range sublevels + 1 {
					f.write("key", fmt.Sprint(i))
					f.must(f.s.Flush())
				}
				if got := depth(); got < sublevels {
					t.Fatalf("%d sublevels under load", got)
				}
				end(f)
				if got := depth(); got >= l0Tables/2 {
					t.Errorf("%d sublevels afterwards", got)
				}
				f.checkAll()
			})
		})
	}
}

func TestBaseLevelSize(t *testing.T) {
	const limit = 100
	for sizes, want := range map[[7]int64]int64{
		{0: 500}:               0,
		{6: 90}:                90,
		{6: 110}:               limit,
		{0: 30, 6: 90}:         0,
		{6: 5000}:              0,
		{5: 40, 6: 500}:        40,
		{5: 400, 6: 5000}:      0,
		{4: 20, 5: 40, 6: 500}: 20,
	} {
		var m pebble.Metrics
		for level, size := range sizes {
			m.Levels[level].TablesSize = size
		}
		if got := baseLevelSize(&m, limit); got != want {
			t.Errorf("levels of %v bytes: %d, want %d", sizes, got, want)
		}
	}
}

// TestAbandonedCompaction gives up on a manual compaction that Pebble has picked, but that the pacer has not started.
func TestAbandonedCompaction(t *testing.T) {
	for _, next := range []func(*fixture){func(f *fixture) { f.s.Tick(0) }, (*fixture).reopen} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, Options{})
			f.write("key", "value")
			f.must(f.s.Flush())
			f.s.pacer.compactionEnded(pebble.CompactionInfo{Err: engine.ErrNoRoom})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error)
			go func() { done <- f.s.Compact(ctx) }()
			synctest.Wait()
			cancel()
			if err := <-done; !errors.Is(err, context.Canceled) {
				t.Errorf("a paused compaction ends with %v", err)
			}
			next(f)
			synctest.Wait()
			f.checkAll()
		})
	}
}
