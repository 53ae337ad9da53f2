package restorepoint

import (
	"errors"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/internal/history"
	"redoubt/internal/shard/repair"
)

// logOf returns the archive of a shard, which ends with a step of the history. The state after step i has the index
// i+1.
func logOf(h history.History, id shard.ID, start, end, baseEvery int) Log {
	first := 0
	for len(h[first]) < int(id) {
		first++
	}
	end = max(end, first)
	return Log{Start: uint64(min(max(start, first), end) + 1), Later: start < first,
		Replay: func(index uint64, enough func(*shard.Record) bool) (states []State, _ error) {
			step := int(index) - 1
			for i := max(step-step%baseEvery, first); step >= first && i <= end; i++ {
				states = append(states, State{uint64(i + 1), h[i][id-1].Record})
				if i >= step && enough(h[i][id-1].Record) {
					break
				}
			}
			return states, nil
		}}
}

// writesAfterRepair returns how many writes each sample has in the cluster that is restored at a cut.
func writesAfterRepair(t *testing.T, seed uint64, h history.History, found Result) map[uint16]int {
	var all []repair.Standing
	for id, last := range found.Last {
		r := *h[last-1][id-1].Record
		r.Suspended = true
		all = append(all, repair.Standing{Record: &r, Group: r.Group + 100})
	}
	result, err := repair.Reconcile(all, found.Absent)
	if err != nil || !result.Map.Emptied.Empty() {
		t.Fatalf("seed %d: the repair of %v gives %+v, %v", seed, found, result.Map, err)
	}
	writes := map[uint16]int{}
	for _, slot := range history.Samples {
		owner := result.Map.Owner(slot)
		writes[slot] = h[found.Last[owner]-1][owner-1].Writes[slot]
		if writes[slot] == 0 {
			t.Fatalf("seed %d: shard %d lacks the keys of slot %d", seed, owner, slot)
		}
	}
	return writes
}

// TestClocksDiffer chooses every step of a history as the time, by clocks that differ by anything from nothing to many
// moves.
func TestClocksDiffer(t *testing.T) {
	takenOn := 0
	for seed := range uint64(15) {
		rng := rand.New(rand.NewPCG(seed, 0))
		h := history.Generate(rng)
		for at := range h {
			logs := map[shard.ID]Log{}
			latest := 0
			skew := 1 << rng.IntN(7)
			for i := range h[len(h)-1] {
				start := min(at+rng.IntN(skew), len(h)-1)
				logs[shard.ID(i+1)], latest = logOf(h, shard.ID(i+1), start, len(h)-1, 1+rng.IntN(40)),
					max(latest, start)
			}
			found, err := Find(logs)
			if err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, at, err)
			}
			writes := writesAfterRepair(t, seed, h, found)
			for id, last := range found.Last {
				log := logs[id]
				if last < log.Start || int(last) > latest+1 {
					t.Fatalf("seed %d, step %d: shard %d is cut at %d, outside of %d-%d",
						seed, at, id, last, log.Start, latest+1)
				} else if last > log.Start {
					takenOn++
				}
				for i := int(log.Start) - 1; !log.Later && i >= 0 && len(h[i]) >= int(id); i-- {
					for slot, want := range h[i][id-1].Writes {
						if h[i][id-1].Record.Owned.Has(slot) && writes[slot] < want {
							t.Fatalf("seed %d, step %d: slot %d has %d writes, and shard %d had %d before the time",
								seed, at, slot, writes[slot], id, want)
						}
					}
				}
			}
		}
	}
	if takenOn < 100 {
		t.Errorf("only %d shards were taken on", takenOn)
	}
}

// TestArchivesEndEarly restores the newest states of archives that lack their last entries.
func TestArchivesEndEarly(t *testing.T) {
	takenBack := 0
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 1))
		h := history.Generate(rng)
		logs := map[shard.ID]Log{}
		at := rng.IntN(len(h))
		loss := 1 << rng.IntN(7)
		for i := range h[at] {
			logs[shard.ID(i+1)] = logOf(h, shard.ID(i+1), at, at-rng.IntN(loss), 1+rng.IntN(40))
		}
		found, err := Find(logs)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		writesAfterRepair(t, seed, h, found)
		for id, last := range found.Last {
			if int(last) <= at+1-loss {
				t.Fatalf("seed %d: shard %d was taken back to %d, before the end of any archive", seed, id, last)
			} else if last < logs[id].Start {
				takenBack++
			}
		}
	}
	if takenBack < 25 {
		t.Errorf("only %d shards were taken back", takenBack)
	}
}

func TestMissingArchive(t *testing.T) {
	h := history.Generate(rand.New(rand.NewPCG(1, 0)))
	end := len(h) - 1
	_, err := Find(map[shard.ID]Log{shard.Home: logOf(h, shard.Home, end, end, 10)})
	if err == nil || !strings.Contains(err.Error(), "has slots, and its archive is missing") {
		t.Errorf("got %v", err)
	}
}

// A removed shard keeps its archive, which ends with a later epoch and move than those of a new map.
func TestShardRemovedBeforeShardingWasOff(t *testing.T) {
	archiveOf := func(start uint64, states ...State) Log {
		return Log{Start: start, Replay: func(uint64, func(*shard.Record) bool) ([]State, error) { return states, nil }}
	}
	all := slots.All.Set()
	shards := []shard.Shard{{ID: shard.Home, Slots: all}}
	removed := &shard.Record{Self: 2, Map: shard.Map{Cluster: 1, Epoch: 9, LastID: 2, Moves: 2}}
	removed.Map.Shards = append(shards, shard.Shard{ID: 2, Draining: true})
	enabled := &shard.Record{Self: shard.Home, Owned: all}
	enabled.Map = shard.Map{Cluster: 3, Epoch: 1, LastID: shard.Home, Shards: shards}
	findAt := func(index uint64) (Result, error) {
		return Find(map[shard.ID]Log{
			shard.Home: archiveOf(index, State{Index: 1}, State{Index: 5, Record: enabled}),
			2:          archiveOf(1, State{Index: 1, Record: removed}),
		})
	}
	if got, err := findAt(3); !errors.Is(err, ErrNoSharding) {
		t.Errorf("while sharding is off: got %v, %v", got, err)
	}
	if got, err := findAt(7); err != nil || !maps.Equal(got.Last, map[shard.ID]uint64{shard.Home: 7}) {
		t.Errorf("when it is on again: got %v, %v", got, err)
	}
}
