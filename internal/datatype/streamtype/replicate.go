package streamtype

import (
	"cmp"
	"math"
	"strconv"

	"redoubt/internal/redis/resp"
)

// This file reports changes to Redis replicas, in commands of Redis 7.0 that depend neither on time nor on blocks.

func (id ID) text() []byte {
	return strconv.AppendUint(append(strconv.AppendUint(make([]byte, 0, 24), id.MS, 10), '-'), id.Seq, 10)
}

// replicateNothing reports a change that replicas do not receive, so that the stream is not sent in full for it.
func (s *Value) replicateNothing() { s.store.Replicas().For(s.key) }

func (s *Value) replicateAdd(id ID, fields [][]byte) {
	if to := s.store.Replicas().For(s.key); to != nil {
		to.Add("XADD", append([][]byte{s.key, id.text()}, fields...)...)
	}
}

func (s *Value) replicateDelete(id ID) {
	if to := s.store.Replicas().For(s.key); to != nil {
		to.Add("XDEL", s.key, id.text())
	}
}

// replicateTrim tells Redis replicas that the first n entries were removed.
func (s *Value) replicateTrim(n int64) {
	if to := s.store.Replicas().For(s.key); to != nil && n > 0 {
		to.Add("XTRIM", s.key, []byte("MAXLEN"), resp.Decimal(s.Len()))
	}
}

// replicateRemoval tells Redis replicas about a trim that may have skipped entries. ids must be ascending.
func (s *Value) replicateRemoval(ids []ID) {
	to := s.store.Replicas().For(s.key)
	if to == nil || len(ids) == 0 {
		return
	}
	defer s.store.WaiveCost()()
	if s.rankOf(ids[len(ids)-1]) == 0 {
		s.replicateTrim(int64(len(ids)))
		return
	}
	for _, id := range ids {
		s.replicateDelete(id)
	}
	// Unlike a trim, XDEL raises the highest deleted id, which would fail a later XSETID. Redis ignores the id 0-0.
	to.Add("XSETID", s.key, s.LastID.text(), []byte("MAXDELETEDID"), cmp.Or(s.MaxDeleted, ID{Seq: 1}).text())
}

// replicate sends a subcommand of XGROUP.
func (g *Group) replicate(subcommand string, args ...[]byte) {
	if to := g.s.store.Replicas().For(g.s.key); to != nil {
		to.Add("XGROUP", append([][]byte{[]byte(subcommand), g.s.key, g.Name}, args...)...)
	}
}

func (g *Group) replicatePosition() {
	if g.s.store.Replicas() != nil {
		g.replicate("SETID", g.LastID.text(), []byte("ENTRIESREAD"), resp.Decimal(max(g.Read, -1)))
	}
}

func (g *Group) replicateAck(id ID) {
	if to := g.s.store.Replicas().For(g.s.key); to != nil {
		to.Add("XACK", g.s.key, g.Name, id.text())
	}
}

func (c *Consumer) replicateDelivery(p Pending) {
	s := c.g.s
	if to := s.store.Replicas().For(s.key); to != nil {
		to.Add("XCLAIM", s.key, c.g.Name, c.Name, []byte("0"), p.ID.text(),
			[]byte("TIME"), resp.Decimal(s.store.ToClock(p.Time)),
			[]byte("RETRYCOUNT"), resp.Decimal(int64(min(p.Count, math.MaxInt64))),
			[]byte("FORCE"), []byte("JUSTID"))
	}
}
