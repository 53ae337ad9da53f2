package node

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/command"
)

// simSpareName begins the names of the keys that may be evicted. The model knows nothing of them, but they count in the
// sums of their moves, and nodes have to agree on them.
const simSpareName = "e"

// evict lets a leader write spare keys and evict them, in every third run. Their slots may be fenced or leave in
// between.
func (s *simShards) evict() {
	if s.seed%3 != 0 || !s.ordering || !s.chance(0.2) {
		return
	}
	n := s.anyShard().leader()
	if n == nil {
		return
	}
	n.spawn(func() {
		req := &fsm.Request{
			Calls: []fsm.Call{command.SetConfigCall(false, "maxmemory-policy", "allkeys-lru")},
			Users: fsm.Unchecked,
		}
		for _, tag := range simTags() {
			req.Calls = append(req.Calls, inDB(s.rule().Database(), simCall(false, "SET", simSpareName+tag, "v")))
		}
		err := n.node.requests.Do(req)
		if err == nil && n.up() && !n.node.IsClosing() {
			s.evictSpares(n)
		}
	})
}

// evictSpares evicts the spare keys that the real search finds. The limit lasts for one transaction, so it refuses no
// client or move.
func (s *simShards) evictSpares(n *simNode) {
	victims, err := n.node.state.EvictionCandidates(new(fsm.EvictionCursor), s.rnd.Uint64(), 1<<20, 64)
	if err != nil {
		n.w.fail("%v", err)
	}
	victims = slices.DeleteFunc(victims, func(c fsm.EvictionCandidate) bool {
		return string(c.Key[:1]) != simSpareName
	})
	if len(victims) == 0 {
		return
	}
	limit := "maxmemory"
	if own, _ := command.DatabaseLimitNames(victims[0].DB); s.seed%2 == 0 &&
		command.HasSetting(n.node.Settings(), own) {
		limit = own
	}
	req := &fsm.Request{Atomic: true, Users: fsm.Unchecked, Calls: []fsm.Call{
		command.SetConfigCall(false, limit, "1"), command.EvictCalls(victims)[0],
		command.SetConfigCall(false, limit, "0")}}
	before := n.node.state.Memory().Evicted
	err = n.node.requests.Do(req)
	switch {
	case err != nil || !n.up():
	case req.Replies[1].IsError():
		n.w.fail("%q was answered with %s", req.Calls[1].Args, req.Replies[1].Text)
	case len(victims) > 1 && n.node.state.Memory().Evicted > before:
		s.seen["evictions across slots"]++
	}
}
