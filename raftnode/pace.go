package raftnode

import (
	"slices"
	"time"
)

// An entry waits for the commit of the previous one if commits can take less than paceMax, and for commitWaitMax at most.
const paceMax, commitWaitMax = 2 * time.Millisecond, 4 * time.Millisecond

// pace measures how long a leader's commits take. It times one entry after the other, however many are under way.
type pace struct {
	index uint64 // of the entry that is being timed; 0: none
	since time.Duration
	took  [32]time.Duration // the latest first
}

// appended notes that the log has grown to index.
func (p *pace) appended(index uint64, now time.Duration) {
	if p.index == 0 {
		p.index, p.since = index, now
	}
}

// committed notes that the log is committed up to index.
func (p *pace) committed(index uint64, now time.Duration) {
	if p.index != 0 && p.index <= index {
		copy(p.took[1:], p.took[:])
		p.index, p.took[0] = 0, now-p.since
	}
}

// quick says whether the nodes are close together. The quickest of the last commits tells: large entries and busy processors
// make only some of them slow. Overlapping entries keep the processors busier, so a few slow ones must not be enough.
func (p *pace) quick() bool { return slices.Min(p.took[:]) < paceMax }

// waitsForMore says whether the next entry should wait, first for the commit of the previous entry, then
// for more proposals. Waiting makes entries larger where commits are fast. Where they take long, since the
// nodes are far apart, the next entry follows as soon as this node has written the previous one.
func (g *Group) waitsForMore() bool {
	l := &g.loop
	switch {
	case !l.batching.pace.quick():
		return false
	case l.lastIndex > g.commit.Load():
		left := l.proposedAt + commitWaitMax - g.cfg.Clock()
		if left > 0 && l.batching.timer != nil {
			l.batching.timer.Reset(left)
		}
		return left > 0
	}
	return l.batching.waits(len(l.queue), g.cfg.Clock())
}
