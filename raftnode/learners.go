package raftnode

import (
	"time"

	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// learners measures on the leader whether each learner keeps up with the log. On a learner it makes sure that the node
// finds out about its own removal. The loop owns it.
type learners struct {
	state *raftState
	peers *peerSet
	time  *timing
	log   *raftlog.Log

	rounds   map[uint64]*catchUp
	probedAt time.Duration
}

// catchUp is one measurement. A learner keeps up if, within an election timeout, it reaches the index at which the log
// ended when the measurement began. A majority that has to wait for it is then delayed no longer than by an election.
type catchUp struct {
	goal  uint64
	since time.Duration
	done  bool
}

func (ls *learners) reset()                    { clear(ls.rounds) }
func (ls *learners) forget(id uint64)          { delete(ls.rounds, id) }
func (ls *learners) isMeasured(id uint64) bool { return ls.rounds[id] != nil }

// caughtUp reports whether a learner keeps up with the log, on the leader.
func (ls *learners) caughtUp(id uint64) bool {
	r := ls.rounds[id]
	return r != nil && r.done && ls.state.isActive(id)
}

// measure continues the measurement of a learner whose log reaches match.
func (ls *learners) measure(id, match uint64) {
	now, last := ls.time.now(), lastIndex(ls.log)
	r := ls.rounds[id]
	if r == nil {
		r = &catchUp{goal: last, since: now}
		ls.rounds[id] = r
	}
	inTime := now-r.since <= ls.time.election()
	switch {
	case match >= r.goal:
		*r = catchUp{goal: last, since: now, done: inTime}
	case !inTime:
		r.done = false
	}
}

// probeMembers contacts all members if this learner hears from no leader. A learner never campaigns, so otherwise no
// node would notice it and tell it that it was removed.
func (ls *learners) probeMembers() {
	if now := ls.time.now(); !ls.state.hasLeader() && now-ls.probedAt > ls.time.election() {
		ls.probedAt = now
		ls.peers.sendAll(transport.Control, encodeJSON(frameRequest, request{Status: true}))
	}
}
