package disk

import (
	"context"
	"errors"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/internal/storage/engine"
	"redoubt/raftnode"
)

const reserve = 800

// volume is a monitor whose free space the test sets.
type volume struct {
	*Monitor
	reported int64
}

func newVolume(free int64) *volume {
	v := &volume{reported: free}
	v.Monitor = NewMonitor("data", reserve, func(string) (uint64, error) { return uint64(v.reported), nil }, zap.NewNop())
	return v
}

func (v *volume) set(free int64, d Demand) {
	v.reported = free
	v.update(d, func() {})
}

func TestSpaceLevels(t *testing.T) {
	const ok, low, none = raftnode.SpaceOK, raftnode.SpaceLow, raftnode.SpaceNone
	v := newVolume(1 << 40)
	for _, step := range []struct {
		free int64
		want raftnode.Space
	}{{800, ok}, {799, low}, {899, low}, {900, ok}, {200, low}, {199, none}, {224, none}, {225, low}, {900, ok}} {
		v.set(step.free, Demand{})
		if v.Level() != step.want {
			t.Errorf("with %d free: %v, want %v", step.free, v.Level(), step.want)
		}
	}
	for demand, want := range map[Demand]raftnode.Space{
		{Unapplied: 201}:                                    low,
		{Work: engine.Work{Unflushed: 801}}:                 none,
		{Work: engine.Work{Unflushed: 801, Temporary: 601}}: ok,
		{Work: engine.Work{Compaction: 600}}:                ok,
		{Work: engine.Work{Compaction: 601}}:                low,
	} {
		v := newVolume(1000)
		v.set(1000, demand)
		if v.Level() != want {
			t.Errorf("with %+v: %v, want %v", demand, v.Level(), want)
		}
	}
}

func TestNoReserve(t *testing.T) {
	m := NewMonitor("data", -1, func(string) (uint64, error) { return 0, nil }, zap.NewNop())
	if m.Level() != raftnode.SpaceOK || m.Tight() || !m.Fits(1) || !m.Claim(1) || m.CheckFlush(1) != nil {
		t.Error("a monitor without a reserve restricts the node")
	}
}

func TestHugeVolumeReportsFreeSpace(t *testing.T) {
	if free, _ := newVolume(7 << 60).Bytes(); free < 1<<60 {
		t.Errorf("%d bytes are free", free)
	}
}

func TestSnapshotGoesBeforeWrites(t *testing.T) {
	v := newVolume(2 * reserve)
	v.update(Demand{}, func() { t.Error("the snapshot was evicted needlessly") })
	v.reported = 0
	v.update(Demand{}, func() { v.reported = reserve })
	if v.Level() != raftnode.SpaceOK {
		t.Errorf("the level is %v although the snapshot has made room", v.Level())
	}
}

func TestClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pause, claimWait = 20 * claimRetry, time.Second
		v := newVolume(2 * reserve)
		expect := func(what string, bytes int64, want bool, wait time.Duration) {
			t.Helper()
			start := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), claimWait)
			defer cancel()
			got := v.AwaitClaim(ctx, bytes)
			if waited := time.Since(start); got != want || waited < wait || waited > wait+claimRetry {
				t.Errorf("%s: %v after %v, want %v after %v", what, got, waited, want, wait)
			}
		}
		expect("too large", reserve, false, 0)
		expect("alone", 500, true, 0)
		expect("beside a write that hangs", 500, false, claimWait)
		time.AfterFunc(pause, func() { v.Release(500) })
		expect("beside a write that ends", 500, true, pause)
		v.Release(500)
		v.set(2*reserve, Demand{Peers: 2})
		expect("beside other members", 500, false, 0)
		v.set(reserve+100, Demand{Work: engine.Work{Backlogged: true}})
		time.AfterFunc(pause, func() { v.set(reserve+100, Demand{}) })
		expect("behind a snapshot", 1, true, pause)
		v.set(reserve/3, Demand{})
		expect("on the only full node", 1, true, 0)
	})
}

func TestAllowancesFitTogether(t *testing.T) {
	const free = 1 << 30
	v, sum := newVolume(free), int64(0)
	for v.Claim(callBytes) {
		sum += v.Allowance(callBytes)
	}
	if sum <= v.claimed.Load() || sum > free {
		t.Errorf("claims of %d bytes may change %d", v.claimed.Load(), sum)
	}
}

func TestDeletionsWaitForCompactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const free = 1 << 20
		v := newVolume(free)
		expect := func(what string, want bool) {
			t.Helper()
			if bytes, ok := v.DeletionAllowance(); ok != want || bytes <= 0 || bytes > free/portions {
				t.Errorf("%s: %d bytes, %v", what, bytes, ok)
			}
		}
		expect("with room", true)
		v.set(free, Demand{Work: engine.Work{Compaction: free}})
		expect("before a large compaction", false)
		time.Sleep(settleTime)
		expect("with nothing to wait for", true)
		v.set(reserve, Demand{})
		time.Sleep(settleTime)
		expect("on a full disk", false)
	})
}

func TestGuard(t *testing.T) {
	fs := newVolume(reserve).Guard(vfs.NewMem())
	for _, c := range []struct {
		name     string
		category vfs.DiskWriteCategory
		fits     int
		want     error // for one more byte
	}{
		{"data/state-1/1.sst", compactionCategory, reserve * 13 / 16, engine.ErrNoRoom},
		{"data/incoming/state/1.sst", "", reserve * 14 / 16, engine.ErrNoRoom},
		{"data/state-1/2.sst", "pebble-memtable-flush", reserve, nil},
		{"data/log/1.sst", compactionCategory, reserve, nil},
	} {
		dirErr := fs.MkdirAll(path.Dir(c.name), 0o700)
		f, err := fs.Create(c.name, c.category)
		if err := errors.Join(dirErr, err); err != nil {
			t.Fatal(err)
		}
		_, small := f.Write(make([]byte, c.fits))
		if _, large := f.Write(make([]byte, c.fits+1)); small != nil || !errors.Is(large, c.want) {
			t.Errorf("%s: a small write returns %v, and a large one %v", c.name, small, large)
		}
	}
}

func TestOnlyNodesWithSpaceAwaitAnAllowance(t *testing.T) {
	for free, want := range map[int64]bool{2 * reserve: true, reserve / 2: false} {
		if got := newVolume(free).AwaitAllowance(t.Context()); got != want {
			t.Errorf("with %d bytes free: %v", free, got)
		}
	}
}

func TestBackpressureWhileACompactionIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(2 * reserve)
		expect := func(what string, free, rows int64, wait func(context.Context), want time.Duration) {
			t.Helper()
			v.NoteRows(rows)
			v.logged.Store(0)
			v.set(0, Demand{}) // the space has not settled
			v.set(free, Demand{Work: engine.Work{Compaction: reserve}})
			start := time.Now()
			wait(t.Context())
			if waited := time.Since(start); waited != want {
				t.Errorf("%s waits for %v, want %v", what, waited, want)
			}
		}
		const step = reserve / stepDivisor
		entry := func(ctx context.Context) { v.Throttle(ctx) }
		expect("an entry with room", 2*reserve, step, entry, 0)
		expect("an entry without room", reserve, 0, entry, settleTime)
		expect("the next entry", reserve, step-1, entry, 0)
		expect("an entry on a full disk", 0, step, entry, 0)
		starved := func(ctx context.Context) {
			v.set(reserve, Demand{Work: engine.Work{Compaction: reserve, Starved: true}})
			entry(ctx)
		}
		expect("an entry after a failed compaction", reserve, 0, starved, 0)
		deletion := func(ctx context.Context) { v.ClaimReserve(ctx, 1, false) }
		expect("a deletion", reserve, 0, deletion, settleTime)
		expect("the next deletion", reserve, step-1, deletion, 0)
		for _, wait := range []func(context.Context){entry, deletion} {
			const compaction = 10*claimRetry - 1
			time.AfterFunc(compaction, func() { v.uncompacted.Store(0) })
			expect("a write that a compaction has not helped", reserve, step, wait, compaction+1)
		}
	})
}

func TestFlushLeavesRoomForTableOverhead(t *testing.T) {
	const rows = 10 * reserve
	for free, fits := range map[int64]bool{rows + rows/50: false, rows + rows/10: true} {
		if err := newVolume(free).CheckFlush(rows); (err == nil) != fits {
			t.Errorf("with %d bytes free: %v", free, err)
		}
	}
}

// On a large volume, a compaction may take more than the whole reserve.
func TestLowNodeHasRoomForRewrites(t *testing.T) {
	for _, compaction := range []int64{0, reserve / 2, reserve, 10 * reserve} {
		v, demand := newVolume(20*reserve), Demand{Work: engine.Work{Compaction: compaction}}
		for v.Level() == raftnode.SpaceOK {
			v.set(v.reported-1, demand)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if !v.ClaimReserve(ctx, reserve/64, true) {
			t.Errorf("a rewrite is rejected beside a compaction of %d bytes", compaction)
		}
	}
}
