// Package history generates the records of a cluster that grows and moves slots, for the tests of restores.
package history

import (
	"maps"
	"math/rand/v2"
	"slices"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// Slots move in blocks, which are few, so that the same slots move often and also back.
const blocks, blockLen = 4, slots.Count / 4

// Samples has one slot of each block.
var Samples = []uint16{0, blockLen, 2 * blockLen, 3 * blockLen}

// Shard is the state of a shard.
type Shard struct {
	Record *shard.Record
	Writes map[uint16]int // writes stored per sample slot; at least 1 if the shard holds its keys
}

// History holds every shard's state after each step, in shard ID order. Each step changes one record and writes once to
// every writable slot.
type History [][]Shard

type generator struct {
	History
	rng *rand.Rand
}

// Generate returns a history with up to four shards. Its moves succeed, or fail in any phase.
func Generate(rng *rand.Rand) History {
	all := slots.All.Set()
	home := Shard{Writes: map[uint16]int{}, Record: &shard.Record{
		Self:  shard.Home,
		Group: 1,
		Owned: all,
		Map: shard.Map{
			Cluster: 1,
			Epoch:   1,
			LastID:  1,
			Shards:  []shard.Shard{{ID: shard.Home, Group: 1, Slots: all}},
		},
	}}
	for _, slot := range Samples {
		home.Writes[slot] = 1
	}
	g := generator{History{{home}}, rng}
	for range 8 {
		if n := len(g.now()); n == 1 || n < 4 && rng.IntN(3) == 0 {
			g.join()
		}
		g.move()
	}
	return g.History
}

func (g *generator) now() []Shard { return g.History[len(g.History)-1] }

func (g *generator) home() shard.Map { return g.now()[0].Record.Map }

func (g *generator) step(id shard.ID, change func(r *shard.Record, writes map[uint16]int)) {
	next := slices.Clone(g.now())
	for i := range next {
		r := *next[i].Record
		next[i] = Shard{&r, maps.Clone(next[i].Writes)}
		for _, slot := range Samples {
			if r.Owned.Has(slot) && (r.Out.Phase != shard.Fenced || !r.Out.Range.Has(slot)) {
				next[i].Writes[slot]++
			}
		}
	}
	change(next[id-1].Record, next[id-1].Writes)
	g.History = append(g.History, next)
}

func (g *generator) changeMap(change func(m *shard.Map)) {
	g.step(shard.Home, func(r *shard.Record, _ map[uint16]int) {
		r.Map.Shards = slices.Clone(r.Map.Shards)
		r.Map.Epoch++
		change(&r.Map)
	})
	for id := shard.ID(2); int(id) <= len(g.now()); id++ {
		if g.rng.IntN(2) == 0 {
			g.learn(id)
		}
	}
}

func (g *generator) learn(id shard.ID) {
	g.step(id, func(r *shard.Record, _ map[uint16]int) {
		r.Map = g.home()
		if r.In.Pending() && (r.Map.Move == nil || r.Map.Move.Number != r.In.Move) {
			r.In.Phase = shard.Dropped
		}
	})
}

// join admits a shard, which exists from the same step on.
func (g *generator) join() {
	id := g.home().LastID + 1
	g.step(shard.Home, func(r *shard.Record, _ map[uint16]int) {
		r.Map.LastID = id
		r.Map.Epoch++
		r.Map.Shards = append(slices.Clone(r.Map.Shards), shard.Shard{ID: id, Group: uint64(id)})
	})
	g.History[len(g.History)-1] = append(g.now(), Shard{
		&shard.Record{Self: id, Group: uint64(id), Map: g.home()}, map[uint16]int{},
	})
}

func (g *generator) move() {
	m := g.home()
	first := Samples[g.rng.IntN(blocks)]
	n := len(g.now())
	move := shard.Move{
		Number: m.Moves + 1,
		From:   m.Owner(first),
		Range:  slots.Range{First: first, Last: first + blockLen - 1},
	}
	move.To = shard.ID((int(move.From)+g.rng.IntN(n-1))%n + 1)
	g.changeMap(func(m *shard.Map) {
		m.Move = &move
		m.Moves = move.Number
	})
	g.learn(move.From)
	g.learn(move.To)
	set := move.Range.Set()
	out := shard.Outgoing{Move: move.Number, Phase: shard.Fenced, To: move.To, Range: move.Range}
	steps := []struct {
		id     shard.ID
		change func(r *shard.Record, writes map[uint16]int)
	}{
		{move.To, func(r *shard.Record, _ map[uint16]int) {
			r.In = shard.Incoming{Move: move.Number, Phase: shard.Opened, From: move.From, Range: move.Range}
		}},
		{move.From, func(r *shard.Record, _ map[uint16]int) { r.Out = out }},
		{move.To, func(r *shard.Record, writes map[uint16]int) {
			r.In.Phase = shard.Readied
			writes[first] = g.now()[move.From-1].Writes[first]
		}},
		{move.From, func(r *shard.Record, writes map[uint16]int) {
			r.Out.Phase = shard.Gone
			r.Owned = r.Owned.Without(set)
			writes[first] = 0
		}},
		{move.To, func(r *shard.Record, _ map[uint16]int) { r.In.Phase, r.Owned = shard.Mine, r.Owned.Union(set) }},
	}
	fails := g.rng.IntN(3) == 0
	if fails {
		steps = steps[:g.rng.IntN(4)]
	}
	for _, s := range steps {
		g.step(s.id, s.change)
	}
	out.Phase = shard.Kept
	if fails {
		g.step(move.From, func(r *shard.Record, _ map[uint16]int) { r.Out = out })
	}
	g.changeMap(func(m *shard.Map) {
		if from, to := m.Shard(move.From), m.Shard(move.To); !fails {
			from.Slots = from.Slots.Without(set)
			to.Slots = to.Slots.Union(set)
		}
		m.Move = nil
	})
	if move.To == shard.Home {
		g.learn(shard.Home)
	}
}
