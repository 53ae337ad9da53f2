package raftnode

import (
	"time"

	"redoubt/internal/healing"
)

// replacements keeps the two processes of a replaced member apart. The loop owns it.
//
// If the former process was not stopped, both run under one id for a while. One of them could acknowledge an entry,
// and the other vote for a leader that lacks it. So the leader replaces only members that are silent, and every node
// drops what arrives late from the former process.
type replacements struct {
	state       *raftState
	time        *timing
	isConnected func(Member) bool // whether the member has connected with this incarnation

	// On the leader: the member that is to be replaced, and when that was first requested.
	replacing      Member
	replacingSince time.Duration
	// awaited has the replaced members that have yet to connect, with their new incarnations. Messages that arrive
	// until then are from their former processes.
	awaited map[uint64]uint64
}

// awaitSilence answers a request to replace a member that may still run, on the leader. It refuses the request if the
// member is heard from again.
func (c *replacements) awaitSilence(m Member) answer {
	now := c.time.now()
	if c.replacing != m || now-c.replacingSince > 2*c.time.election() {
		c.replacing, c.replacingSince = m, now
	}
	if c.state.heard[m.ID] > c.replacingSince+c.time.election()/4 { // later than what was in progress
		c.replacing = Member{}
		return refusedBy(healing.Refuse(healing.Running, "node %d still runs with its data: stop it first", m.ID))
	}
	return answer{Again: "the member may still run"}
}

// mayRun reports whether a member may still be running. A new leader has not heard from every member yet.
func (c *replacements) mayRun(id uint64) bool {
	return c.state.isActive(id) || c.time.now()-c.state.leadsSince <= c.time.election()
}

// await records that members were replaced, and have yet to connect with their new incarnations.
//
// A new process applies the whole log, including replacements from before its start. It must not wait for itself,
// because it would drop its own votes and acknowledgements. Nor does it wait for a member that has connected already:
// it has never heard from the former process of that member.
func (c *replacements) await(members ...Member) {
	for _, m := range members {
		if m.ID == c.state.self || c.isConnected(m) {
			delete(c.awaited, m.ID)
		} else {
			c.awaited[m.ID] = m.Incarnation
		}
	}
}

func (c *replacements) isAwaited(id uint64) bool { return c.awaited[id] != 0 }

// connected ends the wait for the new process of a member.
func (c *replacements) connected(id, incarnation uint64) {
	if c.awaited[id] == incarnation {
		delete(c.awaited, id)
	}
}
