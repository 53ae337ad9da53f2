package disk

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/raftnode"
)

// fakeState is a state whose files shrink only by a compaction. It records what the reclaimer does.
type fakeState struct {
	data, peak, disk int64
	steps            []string
}

func (s *fakeState) Memory() fsm.Memory { return fsm.Memory{DataBytes: s.data} }
func (s *fakeState) DiskBytes() int64   { return s.disk }
func (s *fakeState) Flush() error       { return s.step("flush") }

func (s *fakeState) PeakDataBytes() (peak int64) {
	peak, s.peak = s.peak, s.data
	return peak
}

func (s *fakeState) Compact(context.Context) error {
	s.disk = s.data
	return s.step("compact")
}

func (s *fakeState) step(name string) error {
	s.steps = append(s.steps, name)
	return nil
}

func TestReclaimer(t *testing.T) {
	for name, c := range map[string]struct {
		state fakeState
		want  string
	}{
		"little was deleted": {fakeState{data: 1, peak: ReclaimMin, disk: ReclaimMin}, ""},
		"a small fraction was deleted": {fakeState{
			data: 10 * ReclaimMin,
			peak: 12 * ReclaimMin,
			disk: 12 * ReclaimMin,
		}, ""},
		"most was deleted": {fakeState{data: 1, peak: 2 * ReclaimMin, disk: 2 * ReclaimMin},
			"flush compact snapshot log"},
		"most was deleted before a restart": {fakeState{data: 1, disk: 2 * ReclaimMin}, "flush compact snapshot log"},
		"too much remains for a compaction": {fakeState{
			data: 2 * compactMax,
			peak: 8 * compactMax,
			disk: 8 * compactMax,
		}, "flush snapshot log"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &c.state
			r := Reclaimer{State: s, Space: newVolume(1 << 40).Monitor, MinBytes: ReclaimMin,
				SnapshotBytes: func() int64 { return 0 }, Logger: zap.NewNop(),
				MakeSnapshot: func() (raftnode.Position, error) { return raftnode.Position{}, s.step("snapshot") },
				CompactLog:   func(context.Context, int64) error { return s.step("log") }}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			r.Run(ctx)
			if got := strings.Join(s.steps, " "); got != c.want {
				t.Errorf("%s: %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestReclaimStopsPollingWhenSpaceIsTight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, start := &fakeState{data: 2 * compactMax, disk: 8 * compactMax}, time.Now()
		r := Reclaimer{State: s, Space: newVolume(reserve).Monitor, MinBytes: ReclaimMin,
			SnapshotBytes: func() int64 { return 0 },
			MakeSnapshot:  func() (raftnode.Position, error) { return raftnode.Position{}, nil },
			CompactLog:    func(context.Context, int64) error { return nil }}
		if err := r.reclaim(t.Context(), s.data, s.disk); err != nil || s.disk != s.data || time.Since(start) > 0 {
			t.Errorf("%v after %v: %v", s.steps, time.Since(start), err)
		}
	})
}

func TestReclaimerWhileShort(t *testing.T) {
	const size = 100 * reserve
	s, v := &fakeState{data: size, disk: size}, newVolume(reserve/2)
	r := Reclaimer{State: s, Space: v.Monitor}
	for _, step := range []struct {
		what                       string
		free, deleted, overwritten int64
		want                       string
	}{
		{"a restart", reserve / 2, 0, 0, "flush compact"},
		{"nothing has changed", reserve / 2, 0, 0, ""},
		{"a few deletions", reserve / 2, reserve / 32, 0, ""},
		{"a few more", reserve / 2, reserve / 32, 0, "flush compact"},
		{"overwrites", reserve / 2, 0, reserve, "flush compact"},
		{"deletions while writes succeed", reserve * 3 / 2, reserve, 0, ""},
		{"many more", reserve * 3 / 2, size / 10, 0, "flush compact"},
	} {
		v.set(step.free, Demand{})
		s.steps = nil
		s.data -= step.deleted
		v.NoteRows(step.overwritten)
		err := r.relieve(t.Context(), s.data)
		if got := strings.Join(s.steps, " "); err != nil || got != step.want {
			t.Errorf("%s: %q, %v; want %q", step.what, got, err, step.want)
		}
	}
}

func TestRenewSnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		snapshot, state int64
		want            bool
	}{
		"there is no snapshot":         {0, ReclaimMin, false},
		"the state has grown":          {ReclaimMin, 4 * ReclaimMin, false},
		"little was dropped":           {ReclaimMin, 1, false},
		"a small fraction was dropped": {12 * ReclaimMin, 10 * ReclaimMin, false},
		"a fifth was dropped":          {10 * ReclaimMin, 8 * ReclaimMin, true},
	} {
		renewed := false
		r := Reclaimer{
			State:         &fakeState{disk: c.state},
			MinBytes:      ReclaimMin,
			SnapshotBytes: func() int64 { return c.snapshot },
			MakeSnapshot: func() (raftnode.Position, error) {
				renewed = true
				return raftnode.Position{}, nil
			},
		}
		r.RenewSnapshot()
		if renewed != c.want {
			t.Errorf("%s: renewed %v, want %v", name, renewed, c.want)
		}
	}
}
