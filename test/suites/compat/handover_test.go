package compat

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/test/tier"
)

var movedRuns = flag.Uint64("moved.runs", tier.Pick[uint64](1, 2, 2), "how many seeds TestMovedSlots runs")

// TestMovedSlots moves slots back and forth between two state machines whose logs have different times, while random
// calls change the keys. The replies must be those of one machine that has all slots.
func TestMovedSlots(t *testing.T) {
	tier.E2E(t)
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	random := readGrammar(t, "random", "handover")
	for seed := range *movedRuns {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			const day = 24 * 3600 * 1000
			w := &movedWorld{
				t:     t,
				table: table,
				gen:   random.generator(seed, 4),
				now:   1_700_000_000_000,
				keys:  map[string]bool{},
			}
			w.whole, w.shards = w.open(0, slots.All.Set()), [2]*movedShard{
				w.open(3*day, slots.All.Set()), w.open(-40*day, slots.Set{}),
			}
			for range 12 {
				w.traffic(100, nil)
				w.move()
			}
		})
	}
}

// movedTags are the hash tags of all keys.
var movedTags = []string{"{a}", "{b}"}

// farOffset matches the offsets that make a string of megabytes, which would take most of the time of the test.
var farOffset = regexp.MustCompile(`\d{7}`)

// movedWorld has the machines of TestMovedSlots. A call has the same index and seed in each log, and so the same random
// numbers.
type movedWorld struct {
	t      *testing.T
	table  *command.Table
	gen    *generator
	now    int64 // the time of day
	index  uint64
	whole  *movedShard
	shards [2]*movedShard
	keys   map[string]bool // that calls have used
}

type movedShard struct {
	*fsm.Machine
	w     *movedWorld
	ahead int64 // of the time of day
	step  func(tx *fsm.Txn)
}

func (w *movedWorld) open(ahead int64, served slots.Set) *movedShard {
	s := &movedShard{w: w, ahead: ahead}
	m, err := fsm.Open(fsm.Options{FS: vfs.NewMem(), Dir: "state", Logger: quiet{}, Version: gate.Shards, Halvings: 7,
		CacheBytes: int64(w.gen.IntN(2)) << 22, MemTableBytes: 4 << 20,
		Exec: func(tx *fsm.Txn, args [][]byte) resp.Reply {
			if s.step == nil {
				return w.table.Exec(tx, args)
			}
			s.step(tx)
			return resp.OK
		}})
	w.must(err)
	w.t.Cleanup(func() { w.must(m.Close()) })
	s.Machine = m
	s.do(func(tx *fsm.Txn) { tx.SetOwnership(&fsm.Ownership{Served: served}) })
	return s
}

func (w *movedWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// apply logs a call under the current index, and returns its reply.
func (s *movedShard) apply(words []string, read bool) []byte {
	req := &fsm.Request{Users: fsm.Unchecked, Clustered: true, Calls: []fsm.Call{{Args: bytesOf(words), Read: read}}}
	s.w.must(s.Apply([]fsm.Entry{
		{Position: fsm.Position{Index: s.w.index, Term: 1}, Time: s.w.now + s.ahead, Ahead: s.ahead,
			Batches: []fsm.Batch{{Payload: fsm.AppendRequest(nil, req), Local: req}}},
	}))
	return req.Replies[0].Append(nil, 3)
}

// do logs a function.
func (s *movedShard) do(step func(tx *fsm.Txn)) {
	s.w.index++
	s.step = step
	if reply := s.apply([]string{"STEP"}, false); string(reply) != "+OK\r\n" {
		s.w.t.Fatalf("a step has failed: %s", reply)
	}
	s.step = nil
}

func (s *movedShard) check() {
	_, err := s.Check(func() error { return nil })
	s.w.must(err)
}

func (s *movedShard) change(hidden *fsm.Size, change func(o *fsm.Ownership)) {
	s.do(func(tx *fsm.Txn) {
		o := *tx.Ownership()
		change(&o)
		tx.SetOwnership(&o)
		if hidden != nil {
			tx.SetHidden(*hidden)
		}
	})
}

func (w *movedWorld) owner(slot uint16) (owner, other *movedShard) {
	if w.shards[0].Ownership().Served.Has(slot) {
		return w.shards[0], w.shards[1]
	}
	return w.shards[1], w.shards[0]
}

// traffic makes random calls, except in a fenced range, while time passes and sweeps run.
func (w *movedWorld) traffic(calls int, fenced *slots.Range) {
	for range calls {
		w.now += int64(w.gen.IntN(40))
		if w.gen.IntN(25) == 0 {
			w.index++
			for _, s := range []*movedShard{w.whole, w.shards[0], w.shards[1]} {
				s.apply([]string{"SWEEPEXPIRED", "50"}, false)
			}
		}
		words, tag := plain(w.gen.call()), pick(w.gen, movedTags)
		if w.gen.IntN(3) > 0 {
			words = w.gen.expand("moved", pick(w.gen, w.gen.templates["moved"]))
		}
		if fenced == nil || !fenced.Has(fsm.Slot([]byte(tag))) {
			w.call(tag, slices.Clone(words))
		}
	}
}

// call gives the keys of a call a hash tag, and compares the replies. It skips calls that depend on more than their
// keys.
func (w *movedWorld) call(tag string, words []string) {
	spec, bad := w.table.Resolve(bytesOf(words))
	if bad.IsError() || spec.Run == nil ||
		slices.Contains([]string{"MOVE", "MEMORY", "OBJECT", "EVAL", "EVAL_RO"}, strings.ToUpper(words[0])) {
		return
	}
	if slices.Contains([]string{"SETBIT", "SETRANGE", "BITFIELD"}, spec.Name) &&
		slices.ContainsFunc(words, farOffset.MatchString) {
		return
	}
	keys := spec.CallKeys(bytesOf(words))
	for _, key := range keys {
		words[key.Index] = tag + words[key.Index]
		w.keys[words[key.Index]] = true
	}
	if len(keys) == 0 {
		return
	}
	w.index++
	owner, _ := w.owner(fsm.Slot([]byte(tag)))
	read := !spec.Flags.IsWrite()
	if got, want := owner.apply(words, read), w.whole.apply(words, read); !bytes.Equal(got, want) {
		w.t.Fatalf("%.100q:\n got %.600q\nwant %.600q", words[:min(len(words), 12)], got, want)
	}
}

// move copies the slots around a hash tag in some rounds. Most moves end at the target.
func (w *movedWorld) move() {
	slot := fsm.Slot([]byte(pick(w.gen, movedTags)))
	source, target := w.owner(slot)
	round := fsm.Round{Range: slots.Range{First: slot - 100, Last: slot + 100}, Shift: target.ahead - source.ahead}
	set := round.Range.Set()
	var tally fsm.Tally
	for left := w.gen.IntN(4); left >= 0; left-- {
		var fenced *slots.Range
		w.traffic(30, nil)
		if left == 0 {
			source.change(nil, func(o *fsm.Ownership) { o.Fenced = set })
			round.Last, fenced = true, &round.Range
		}
		tally, round.Since = w.copy(source, target, round, fenced)
	}
	round.Since.Close()
	if w.gen.IntN(5) == 0 {
		source.change(nil, func(o *fsm.Ownership) { o.Fenced = slots.Set{} })
		w.purge(target)
		return
	}
	source.change(&tally.Source, func(o *fsm.Ownership) { o.Served, o.Fenced = o.Served.Without(set), slots.Set{} })
	target.change(&fsm.Size{}, func(o *fsm.Ownership) { o.Served = o.Served.Union(set) })
	w.purge(source)
	for _, key := range slices.Sorted(maps.Keys(w.keys)) {
		w.call(key[:3], []string{"DUMP", key[3:]})
		w.call(key[:3], []string{"PTTL", key[3:]})
	}
}

// copy makes one round.
func (w *movedWorld) copy(
	source, target *movedShard, round fsm.Round, fenced *slots.Range,
) (fsm.Tally, *fsm.SlotSnapshot) {
	snapshot, err := source.SnapshotSlots()
	w.must(err)
	tally, err := snapshot.Export(round, func(piece []byte) (err error) {
		target.do(func(tx *fsm.Txn) { err = tx.Import(round.Range, piece) })
		target.check()
		w.traffic(w.gen.IntN(3)/2, fenced)
		return err
	})
	w.must(err)
	if target.Hidden() != tally.Target {
		w.t.Fatalf("the target has %+v, want %+v", target.Hidden(), tally.Target)
	}
	if round.Since != nil {
		round.Since.Close()
	}
	return tally, snapshot
}

// purge deletes the hidden rows, whose size the shard must know exactly.
func (w *movedWorld) purge(s *movedShard) {
	cursor := fsm.PurgeCursorAt(uint16(w.gen.IntN(slots.Count)))
	for calls := 0; ; calls++ {
		snapshot, err := s.SnapshotSlots()
		w.must(err)
		size, err := snapshot.Size(slots.All.Set().Without(s.Ownership().Served))
		snapshot.Close()
		w.must(err)
		if size != s.Hidden() || calls == 1000 {
			w.t.Fatalf("after %d purges the hidden rows have %+v, and are counted as %+v", calls, size, s.Hidden())
		}
		s.check()
		if size.Rows == 0 {
			return
		}
		s.do(func(tx *fsm.Txn) { cursor = tx.PurgeHidden(cursor) })
		w.traffic(1, nil)
	}
}
