package maxmemory

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// fakeState is a data set of keys with keyBytes each.
type fakeState struct {
	bytes  atomic.Int64
	chosen atomic.Int64 // bytes of the candidates that were handed out and not yet evicted
}

const keyBytes, testLimit = 1000, 1 << 20

func (s *fakeState) Memory() fsm.Memory {
	m := fsm.Memory{
		Limit:     fsm.Limit{MaxMemory: testLimit, Policy: fsm.AllKeysLRU},
		DataBytes: s.bytes.Load(),
		Evictable: true,
	}
	m.Excess = max(m.DataBytes-testLimit, 0)
	return m
}

func (s *fakeState) EvictionCandidates(
	_ *fsm.EvictionCursor, _ uint64, wanted int64, limit int,
) ([]fsm.EvictionCandidate, error) {
	count := min(int((wanted+keyBytes-1)/keyBytes), limit)
	s.chosen.Add(int64(count) * keyBytes)
	return slices.Repeat([]fsm.EvictionCandidate{{Key: []byte("k"), Bytes: keyBytes}}, count), nil
}

func TestOnlyTheLeaderEvicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var state fakeState
		var leading atomic.Bool
		state.bytes.Store(3 * testLimit)
		e := Evictor{
			State:     &state,
			Leading:   leading.Load,
			Rand:      func() uint64 { return 0 },
			TimeCycle: func(time.Duration) {},
			Log: func(...fsm.Call) (resp.Reply, error) {
				time.Sleep(time.Millisecond) // the next batch is chosen meanwhile
				batch := min(state.chosen.Load(), batchMax*keyBytes)
				state.chosen.Add(-batch)
				state.bytes.Add(-batch)
				return resp.OK, nil
			},
		}
		go e.Run(t.Context())
		time.Sleep(time.Second)
		if state.chosen.Load() != 0 || state.bytes.Load() != 3*testLimit {
			t.Fatal("a follower evicts")
		}
		leading.Store(true)
		time.Sleep(time.Second)
		if left := state.bytes.Load(); left > testLimit || left <= testLimit-keyBytes {
			t.Errorf("%d bytes are left, with a limit of %d", left, testLimit)
		}
	})
}
