package node

import (
	"bytes"
	"fmt"
	"slices"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// simPrefixes cover the lasting keys of the slots, the volatile keys and the spare ones.
var simPrefixes = bytes.Fields([]byte("a{ b{ c{ d{ n{ h{ x " + simSpareName))

// simRules are the rules of SHARD SPREAD, which the seeds take in turn.
var simRules = []*slots.Placement{
	nil, slots.NewPlacement(0, simPrefixes), slots.NewPlacement(1, nil), nil, slots.NewPlacement(1, simPrefixes),
}

func (s *simShards) rule() *slots.Placement { return simRules[s.seed%uint64(len(simRules))] }

// enable returns the step that turns sharding on.
func (s *simShards) enable(group uint64) shard.Step {
	enable := &shard.Enable{Group: group}
	if s.rule() == nil {
		return enable
	}
	return &shard.Spread{Placement: *s.rule(), Enable: enable}
}

// addHomeKeys adds keys that hash to the moving slots and must stay: with a spread prefix in another database, and
// without one in the spread database.
func (s *simShards) addHomeKeys() {
	p := s.rule()
	if p == nil {
		return
	}
	for i, tag := range simTags() {
		name := []string{"a", "n", "h"}[i%3]
		s.keys = append(s.keys, &simKey{name: name + tag + "home", db: 1 - p.DB, slot: slots.Home})
		if p.HasHomeKeys(p.DB) {
			s.keys = append(s.keys, &simKey{name: name + "home" + tag, db: p.DB, slot: slots.Home})
		}
	}
}

// drawHomeRequest sometimes begins a request for a home key, and reports whether it has.
func (s *simShards) drawHomeRequest(client int) bool {
	keys := s.keys[simSlots*len(simNames):]
	if len(keys) == 0 || !s.chance(0.15) {
		return false
	}
	switch key := keys[s.rnd.IntN(len(keys))]; {
	case s.chance(0.3):
		s.beginRequest(client, key, "get")
	case key.counts():
		s.beginRequest(client, key, "incr")
	default:
		s.beginRequest(client, key, "set")
	}
	s.seen["requests for home keys"]++
	return true
}

// widen sometimes adds a prefix without keys, so that shards with different rules meet in moves and purges.
func (s *simShards) widen() {
	home := s.shard(shard.Home)
	if !s.ordering || home.newest == nil || !s.rule().HasHomeKeys(s.rule().Database()) || !s.chance(0.1) {
		return
	}
	m := &home.newest.Map
	prefixes := append(slices.Clone(m.Placement.Prefixes), fmt.Appendf(nil, "w%d:", m.Epoch))
	s.inject(home, shard.Call(&shard.Spread{
		Placement: *slots.NewPlacement(m.Placement.DB, prefixes),
		LastID:    m.LastID,
	}))
	s.seen["added prefixes"] = max(s.seen["added prefixes"], len(m.Placement.Prefixes)-len(simPrefixes))
}
