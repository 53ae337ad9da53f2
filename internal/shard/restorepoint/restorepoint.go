// Package restorepoint chooses a mutually consistent restore point for each shard's archive.
//
// Each shard has its own clock, so restoring all of them to the same wall-clock time can catch a slot move halfway: the
// source has given the slots away, but the target has not received them. Moves are sequential, however, so their
// numbers form a logical clock that all shards share. The frontier is the last move that has ended on any shard at the
// chosen time. Every shard is rolled forward until it has completed its part in all moves up to the frontier. If an
// archive ends too early for that, the shards that gave the slots away are rolled back instead.
package restorepoint

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/repair"
)

// State is a shard's record as of log entry Index. Record is nil while sharding is off.
type State struct {
	Index  uint64
	Record *shard.Record
}

// Log is the archive of one shard.
type Log struct {
	// Start is the last entry at the chosen time. If Later is set, the archive begins after that time, with this entry.
	Start uint64
	Later bool
	// Replay replays the archive from the newest base snapshot at or before index. It returns the snapshot's state,
	// followed by one state per change to the record. After reaching index, it stops when enough returns true or the
	// archive ends. It returns nothing if there is no such base snapshot.
	Replay func(index uint64, enough func(*shard.Record) bool) ([]State, error)
}

// timeline holds the replayed part of a Log and its current restore point.
type timeline struct {
	Log
	states []State
	last   uint64
}

// at returns the index in states of the state at the restore point.
func (t *timeline) at() int {
	after := slices.IndexFunc(t.states, func(s State) bool { return s.Index > t.last })
	if after < 0 {
		after = len(t.states)
	}
	return after - 1
}

func (t *timeline) record() *shard.Record { return t.states[t.at()].Record }

// replay reads the log around the restore point.
func (t *timeline) replay(enough func(*shard.Record) bool) (err error) {
	if t.states, err = t.Replay(t.last, enough); err == nil && len(t.states) == 0 {
		err = fmt.Errorf("the archive does not go back to index %d", t.last)
	}
	return err
}

func always(*shard.Record) bool { return true }

// Result is the state at which a cluster is restored.
type Result struct {
	Last map[shard.ID]uint64 // the last entry of each shard
	// Absent are the shards that had joined, but had neither slots nor an archive yet.
	Absent []shard.ID
}

// ErrNoSharding means that the home shard has all keys, and no map, at the chosen time.
var ErrNoSharding = errors.New("sharding was off at that time")

// Find returns restore points from which SHARD REPAIR can give every slot one owner, with its data. logs must include
// the home shard, and may include shards that were not in the cluster at the time.
func Find(logs map[shard.ID]Log) (Result, error) {
	c := finder{logs: logs, lines: map[shard.ID]*timeline{}}
	for _, id := range slices.Sorted(maps.Keys(logs)) {
		if !logs[id].Later {
			if err := c.include(id); err != nil {
				return Result{}, err
			}
		}
	}
	if c.isShardingOff() {
		return Result{}, ErrNoSharding
	}
	c.dropEarlierShards()
	for changed := true; changed; {
		var err error
		if changed, err = c.rollForward(); err != nil {
			return Result{}, err
		}
	}
	for lacking := c.lacking(); !lacking.Empty(); lacking = c.lacking() {
		if err := c.rollBack(lacking); err != nil {
			return Result{}, err
		}
	}
	r := Result{Last: map[shard.ID]uint64{}}
	for _, entry := range c.newestMap().Shards {
		if t := c.lines[entry.ID]; t != nil && t.record() != nil {
			r.Last[entry.ID] = t.last
		} else {
			r.Absent = append(r.Absent, entry.ID)
		}
	}
	return r, nil
}

type finder struct {
	logs  map[shard.ID]Log
	lines map[shard.ID]*timeline // the shards that are restored
}

func (c *finder) include(id shard.ID) error {
	log, ok := c.logs[id]
	if !ok {
		return fmt.Errorf("shard %d has slots, and its archive is missing", id)
	}
	c.lines[id] = &timeline{Log: log, last: log.Start}
	return wrap(id, c.lines[id].replay(always))
}

func wrap(id shard.ID, err error) error {
	if err != nil {
		return fmt.Errorf("shard %d: %w", id, err)
	}
	return nil
}

func (c *finder) ids() []shard.ID { return slices.Sorted(maps.Keys(c.lines)) }

func (c *finder) records() (all []*shard.Record) {
	for _, id := range c.ids() {
		if r := c.lines[id].record(); r != nil {
			all = append(all, r)
		}
	}
	return all
}

// isShardingOff is true before the first map, and after the last. A removed shard keeps its map, but has no slots.
func (c *finder) isShardingOff() bool {
	isInUse := func(r *shard.Record) bool { return r.Self == shard.Home || stored(r) != slots.Set{} }
	return !slices.ContainsFunc(c.records(), isInUse)
}

// dropEarlierShards forgets the shards that left before sharding was turned off and on again. The new map began with
// the first epoch and move, so theirs would seem newer.
func (c *finder) dropEarlierShards() {
	home := c.lines[shard.Home]
	if home == nil || home.record() == nil {
		return
	}
	cluster := home.record().Map.Cluster
	maps.DeleteFunc(c.lines, func(_ shard.ID, t *timeline) bool {
		return t.record() != nil && t.record().Map.Cluster != cluster
	})
}

func (c *finder) newestMap() (m *shard.Map) {
	for _, r := range c.records() {
		if m == nil || r.Map.Epoch > m.Epoch {
			m = &r.Map
		}
	}
	return m
}

// ended returns the last move that a record knows to have ended or committed.
func ended(r *shard.Record) uint64 {
	m := r.Map.Moves
	if r.Map.Move == nil || r.Out.Move == m && r.Out.Phase == shard.Gone || r.In.Move == m && r.In.Phase == shard.Mine {
		return m
	}
	return m - 1
}

// hasDone reports whether a shard's slots are final for all moves up to the frontier.
func hasDone(r *shard.Record, frontier uint64) bool {
	switch {
	case r == nil || r.Map.Moves < frontier:
		return false
	case r.Map.Moves > frontier || r.Map.Move == nil:
		return true
	case r.Map.Move.From == r.Self:
		return r.Out.Decided(frontier)
	}
	return r.Map.Move.To != r.Self || r.In.Move == frontier && r.In.Phase != shard.Opened
}

// stored returns the slots for which a shard holds data.
func stored(r *shard.Record) (set slots.Set) {
	switch {
	case r == nil:
		return set
	case r.In.Phase == shard.Readied: // SHARD REPAIR completes the move
		return r.Owned.Union(r.In.Range.Set())
	}
	return r.Owned
}

// given returns the slots that a shard has given away between two records.
func given(before, after *shard.Record) (set slots.Set) {
	if before == nil || after == nil {
		return set
	}
	return before.Owned.Without(after.Owned)
}

// rollForward advances each shard through its part in the moves up to the frontier. It reports whether the frontier may
// have changed, which happens when an archive begins after it.
func (c *finder) rollForward() (changed bool, _ error) {
	m := c.newestMap()
	var frontier uint64
	for _, r := range c.records() {
		frontier = max(frontier, ended(r))
	}
	for _, entry := range m.Shards {
		receives := m.Move != nil && m.Move.To == entry.ID && m.Move.Number == frontier
		if _, exists := c.logs[entry.ID]; c.lines[entry.ID] == nil && (!entry.Slots.Empty() || receives && exists) {
			return true, c.include(entry.ID)
		}
	}
	for _, id := range c.ids() {
		t := c.lines[id]
		if hasDone(t.record(), frontier) || m.Shard(id) == nil && id <= m.LastID {
			continue
		}
		if err := t.replay(func(r *shard.Record) bool { return hasDone(r, frontier) }); err != nil {
			return false, wrap(id, err)
		}
		for i := t.at() + 1; i < len(t.states); i++ {
			before := t.states[i-1].Record
			after := t.states[i].Record
			if moved := stored(after).Without(stored(before)).Union(given(before, after)); !moved.Empty() &&
				after.Map.Moves <= frontier {
				t.last = t.states[i].Index
				changed = true
			}
		}
	}
	return changed, nil
}

// lacking returns the slots for which no shard in the newest map holds data.
func (c *finder) lacking() slots.Set {
	m := c.newestMap()
	listed := slices.DeleteFunc(c.records(), func(r *shard.Record) bool { return m.Shard(r.Self) == nil })
	return repair.Weigh(listed, func(*shard.Record) bool { return false }).Lacking
}

// rollBack moves a restore point to just before the last move that gave away any of the missing slots.
func (c *finder) rollBack(lacking slots.Set) error {
	for {
		var source *timeline
		var move, index uint64
		for _, id := range c.ids() {
			t := c.lines[id]
			for i := t.at(); i > 0; i-- {
				s := t.states[i]
				if given(t.states[i-1].Record, s.Record).Intersect(lacking) != (slots.Set{}) &&
					s.Record.Map.Moves > move {
					source = t
					move = s.Record.Map.Moves
					index = s.Index
				}
			}
		}
		switch found, err := c.readBackTo(move); {
		case err != nil:
			return err
		case found:
		case source == nil:
			return fmt.Errorf("no archive has the keys of the slots %s", lacking)
		default:
			source.last = index - 1
			return nil
		}
	}
}

// readBackTo extends the timelines that begin after a move by one base snapshot, and reports whether there was any.
func (c *finder) readBackTo(move uint64) (found bool, _ error) {
	for _, id := range c.ids() {
		t := c.lines[id]
		if first := t.states[0]; first.Record != nil && first.Record.Out.Move > move {
			earlier, err := t.Replay(first.Index-1, always)
			if err != nil {
				return false, wrap(id, err)
			}
			t.states = append(earlier, t.states...)
			found = found || len(earlier) > 0
		}
	}
	return found, nil
}
