package maintenance

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

func allCached(limit int, _ time.Duration) (int, time.Duration) { return limit, 0 }

func unlimited() (bytes int64, ok bool) { return 0, true }
func always() bool                      { return true }

// TestSweepsFollowTheWriters: the backlog stays within some rounds of writes, and a backlog alone does not make clients
// wait for more sweeps.
func TestSweepsFollowTheWriters(t *testing.T) {
	t.Parallel()
	const backlog, rounds = 100_000, 100
	for _, written := range []int64{0, 100, 3000, 100_000} {
		state := fsm.Memory{DataBytes: backlog} // each key has expired, and takes one byte
		round, largest := 0, int64(0)
		write := func(req *fsm.Request) error {
			round++
			state.DataBytes += written
			largest = max(largest, int64(len(req.Calls))*SweepMax)
			for range req.Calls {
				found := min(state.DataBytes, SweepMax)
				state.DataBytes -= found
				state.Swept += found
				req.Replies = append(req.Replies, resp.NewInt(found))
			}
			return nil
		}
		s := Sweeper{Proposer: NewProposer(write, func() time.Duration { return 0 }, zap.NewNop()),
			Allowance: unlimited, MayBuild: always, Load: allCached,
			Memory: func() fsm.Memory { return state }, Due: func() bool { return state.DataBytes > 0 }}
		s.CatchUp(func() bool { return round < rounds })
		if state.DataBytes >= backlog || largest > max(SweepMax, 2*written) {
			t.Errorf("%d keys a round: %d are left, and one round has asked for %d", written, state.DataBytes, largest)
		}
	}
}

func TestConcurrentSweepsShareTheAllowance(t *testing.T) {
	t.Parallel()
	for allowance, want := range map[int64][]int64{60: {60, 30, 20, 60}, 1: {1, 1, 1, 1}, 0: {0, 0, 0, 0}} {
		s := Sweeper{Allowance: func() (int64, bool) { return allowance, true }, MayBuild: always, Load: allCached}
		var got []int64
		write := func(req *fsm.Request) error {
			got = append(got, req.Allowance)
			if len(got) < 3 {
				return s.AdvanceTime() // while this sweep is in flight
			}
			return nil
		}
		s.Proposer = NewProposer(write, func() time.Duration { return 0 }, zap.NewNop())
		if err := errors.Join(s.AdvanceTime(), s.AdvanceTime()); err != nil || !slices.Equal(got, want) {
			t.Errorf("allowances %v, want %v: %v", got, want, err)
		}
	}
}

// TestColdSweepsYield sweeps a backlog whose keys take 0.25 ms each to load. Sweeps stay short unless writers outrun
// them, and only hold up the applier when the disk cannot keep up for long.
func TestColdSweepsYield(t *testing.T) {
	t.Parallel()
	const backlog, perKey = 50_000, 250 * time.Microsecond
	for _, test := range []struct {
		writesPerSecond int64
		largest         int64 // sweep that was loaded
		unloaded        bool
	}{
		{0, int64(loadTimeMin / perKey), false},
		{2500, SweepMax, false},
		{10_000, SweepMax, true},
	} {
		var now, slept time.Duration
		var state fsm.Memory
		var loaded, largest int64
		unloadedAt := time.Duration(0)
		left := func() int64 { return backlog + test.writesPerSecond*int64(now)/int64(time.Second) - state.Swept }
		write := func(req *fsm.Request) error {
			now += time.Millisecond
			for _, c := range req.Calls {
				limit, _ := strconv.ParseInt(string(c.Args[1]), 10, 64)
				found := min(limit, left())
				if found > loaded {
					unloadedAt = cmp.Or(unloadedAt, now)
				}
				largest = max(largest, loaded)
				loaded = 0
				state.Swept += found
				req.Replies = append(req.Replies, resp.NewInt(found))
			}
			return nil
		}
		s := Sweeper{
			Proposer:  NewProposer(write, func() time.Duration { return now }, zap.NewNop()),
			Allowance: unlimited,
			MayBuild:  always,
			Due:       func() bool { return left() > 0 },
			Memory: func() fsm.Memory {
				state.DataBytes = left()
				state.Expiring = left()
				return state
			},
			Load: func(limit int, waitMax time.Duration) (int, time.Duration) {
				loaded = min(int64(limit), int64(waitMax/perKey))
				now += time.Duration(loaded) * perKey
				return int(loaded), time.Duration(loaded) * perKey
			},
			Sleep: func(d time.Duration) {
				now += d
				slept += d
			},
		}
		s.CatchUp(func() bool { return now < 2*coldPatience })
		if largest > test.largest || (unloadedAt != 0) != test.unloaded || unloadedAt != 0 && unloadedAt < coldPatience {
			t.Errorf("%+v: the largest sweep had %d keys; the first unloaded one came at %v", test, largest, unloadedAt)
		}
		if !test.unloaded && left() > backlog+SweepMax || test.writesPerSecond == 0 && (left() > 0 || slept < now/5) {
			t.Errorf("%+v: %d keys are left after %v, with pauses of %v", test, left(), now, slept)
		}
	}
}
