package maintenance

import (
	"errors"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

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
			Allowance: unlimited, MayBuild: always,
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
		s := Sweeper{Allowance: func() (int64, bool) { return allowance, true }, MayBuild: always}
		var got []int64
		write := func(req *fsm.Request) error {
			got = append(got, req.Internal.Allowance)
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
