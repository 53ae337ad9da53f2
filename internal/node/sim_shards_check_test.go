package node

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// simHead is the newest state that any node of a shard has applied.
type simHead struct {
	index  uint64
	newest *shard.Record // nil before the shard has one, and while it is unknown what a power failure has left

	lostTerm uint64        // the last term before that power failure; 0 once it is known
	doubted  []*simRequest // that were answered before it
}

// doubt notes that a shard may have lost the end of its log, as appendfsync everysec allows.
func (s *simShards) doubt(h *simShard) {
	h.simHead = simHead{}
	h.lostTerm = h.raft.lastTerm
	for _, r := range s.requests {
		if r.shard == h {
			h.doubted = append(h.doubted, r)
		}
	}
}

// observe checks what must always hold.
func (s *simShards) observe() {
	for _, h := range s.shards {
		if slices.ContainsFunc(h.nodes, func(n *simNode) bool { return n.stepped }) {
			h.observe()
		}
		for i, n := range h.nodes {
			if !n.up() {
				continue
			}
			pos := n.node.state.Machine().Applied()
			if pos.Index <= h.index || pos.Term <= h.lostTerm {
				continue
			}
			if h.lostTerm != 0 {
				s.forget(h, n.firstAfter(h.lostTerm, pos.Index))
			}
			old := h.newest
			h.simHead = (simHead{index: pos.Index, newest: h.agents[i].applied()})
			if h.newest != old {
				s.noteSteps(h, old)
				s.checkOwners()
			}
			s.checkWrites(h, n)
		}
	}
}

// firstAfter returns the index of the first entry of a later term. The entry at index is of a later term.
func (n *simNode) firstAfter(term, index uint64) uint64 {
	for {
		if t, err := n.node.log.Term(index - 1); err != nil || t <= term {
			return index
		}
		index--
	}
}

// noteSteps counts the decisions of a shard. It also allows keys that have arrived to live longer, by the time that
// Open took.
func (s *simShards) noteSteps(h *simShard, old *shard.Record) {
	in, out := &h.newest.In, &h.newest.Out
	if old != nil && !old.Out.Decided(out.Move) && out.Decided(out.Move) && out.Move != 0 {
		s.seen["moves "+string(out.Phase)]++
	}
	if in.Phase == shard.Mine && (old == nil || old.In != *in) {
		s.stills, h.opening = append(s.stills, simSpan{s.now - h.opening, s.now}), 0
	}
}

// checkOwners checks that no slot has two owners, that slots which are gone will arrive, and that an epoch names one
// map.
func (s *simShards) checkOwners() {
	for _, one := range s.shards {
		for _, other := range s.shards {
			a, b := one.newest, other.newest
			if a == nil || b == nil || a == b {
				continue
			}
			if both := a.Owned.Intersect(b.Owned); !both.Empty() {
				s.fail("shards %d and %d both serve the slots %s:%s", a.Self, b.Self, both, s.describeShards())
			}
			arrives := b.In.Move > a.Out.Move ||
				b.In.Move == a.Out.Move && (b.In.Phase == shard.Readied || b.In.Phase == shard.Mine)
			if a.Out.Phase == shard.Gone && a.Out.To == b.Self && !arrives {
				s.fail("the slots %s are gone, and their target has given up the move:%s",
					a.Out.Range, s.describeShards())
			}
			if a.Map.Epoch == b.Map.Epoch && !reflect.DeepEqual(a.Map, b.Map) {
				s.fail("shards %d and %d have different maps of epoch %d:%s",
					a.Self, b.Self, a.Map.Epoch, s.describeShards())
			}
		}
	}
}

// checkWrites checks that the newest state of a shard has every acknowledged write to the slots that it serves.
func (s *simShards) checkWrites(h *simShard, n *simNode) {
	req, keys := &fsm.Request{Users: fsm.Unchecked, NoTouch: true}, []*simKey(nil)
	for _, k := range s.keys {
		if h.newest != nil && h.newest.Serves(k.slot) {
			req.Calls = append(req.Calls, k.read())
			keys = append(keys, k)
		}
	}
	if _, err := n.node.state.Read(req, 0); err != nil {
		h.fail("%v", err)
	}
	for i, k := range keys {
		if reply := &req.Replies[i]; reply.IsError() || !k.mayHave(reply) {
			h.fail("%s is %q, which lacks an acknowledged write or has a void one:%s",
				k.name, text(reply), s.describeShards())
		}
	}
}

// mayHave reports whether the writes to a key explain its value.
func (k *simKey) mayHave(reply *resp.Reply) bool {
	value := text(reply)
	sent := 0
	acknowledged := 0
	newest := int64(0)
	for _, w := range k.writes {
		if !w.void {
			sent++
		}
		if w.answered() {
			acknowledged, newest = acknowledged+1, w.Call
		}
	}
	if k.counts() {
		count, _ := strconv.Atoi(value)
		return acknowledged <= count && count <= sent
	}
	return value == "" && acknowledged == 0 || slices.ContainsFunc(k.writes, func(w *simRequest) bool {
		if w.void || w.Return < newest {
			return false
		}
		in := w.input()
		return in.kind == "del" && value == "" || in.kind == "set" && value == in.value
	})
}

// checkEnd checks a cluster without faults and moves: all slots are served as the maps say, and the replies make sense.
func (s *simShards) checkEnd() {
	for _, k := range s.keys {
		s.mustRequest(k, "get")
	}
	var served slots.Set
	for _, h := range s.shards {
		s.await(h.name+"the last map, the purge and all nodes", func() bool {
			return h.newest.Map.Epoch == s.homeMap().Epoch && !h.newest.In.Pending() &&
				!slices.ContainsFunc(h.nodes, func(n *simNode) bool {
					return n.node.state.Machine().Applied().Index != h.index ||
						n.node.state.Machine().Hidden() != fsm.Size{}
				})
		})
		var listed slots.Set
		if e := s.homeMap().Shard(h.id); e != nil {
			listed = e.Slots
		}
		served = served.Union(listed)
		if listed != h.newest.Owned || h.newest.Out.Phase == shard.Fenced {
			h.fail("it does not serve what the map says:%s", s.describeShards())
		}
		h.checkStates()
	}
	if served != slots.All.Set() {
		s.fail("only the slots %s have an owner", served)
	}
	for _, r := range s.requests {
		if !r.void {
			s.history = append(s.history, r.Operation)
			s.spans = append(s.spans, r.span)
		}
	}
	s.checkHistory()
	s.seen["expired keys"] += s.world.seen.expired
}

// checkStates checks that the nodes have the same state, and that its counts and pages fit its rows.
func (h *simShard) checkStates() {
	var digests []uint64
	for _, n := range h.nodes {
		m := n.node.state.Machine()
		digest, err := m.Digest()
		if err == nil {
			_, err = m.Check(func() error { return nil })
		}
		if why := n.node.group.Corrupt(); err != nil || why != "" {
			h.fail("node %d is corrupt: %v %s", n.id, err, why)
		}
		digests = append(digests, digest)
		if digest != digests[0] {
			h.fail("nodes 1 and %d hold different states at %v", n.id, m.Applied())
		}
	}
}

func (s *simShards) describeShards() (out string) {
	for _, h := range s.shards {
		if r := h.newest; r != nil {
			out += fmt.Sprintf("\nshard %d at %d serves %s\n\tout %+v\n\tin %+v\n\tmap %d: move %+v, order %+v, %s",
				h.id, h.index, r.Owned,
				r.Out, r.In, r.Map.Epoch, r.Map.Move, r.Map.Order, r.Map.Problem.Text)
		}
	}
	return out
}
