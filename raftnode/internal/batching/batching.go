// Package batching decides when the leader proposes its next commit round: a group of proposals that share one message
// to each follower and one sync on each node.
//
// Starting a round after every sync would produce many small rounds, whose fixed cost takes CPU time away from
// commands. A round therefore waits until a share of the concurrent writers has joined it, but no longer than WaitMax
// after the previous round.
//
// That share is normally a third, which keeps the network, the disks and the applier busy at the same time. With only a
// few closed-loop writers, which send nothing until they get their replies, pipelining gains little and a round waits
// for all of them.
package batching

import "time"

const (
	// WaitMax is the time after a round at which the next one stops waiting.
	WaitMax = 2 * time.Millisecond
	// groups is the number of rounds among which the writers are divided.
	groups = 3
	// peakRounds is roughly the number of rounds for which a peak of writers is remembered. A writer is invisible
	// between its reply and its next request.
	peakRounds = 8
	// steadyRounds is the number of rounds in close succession after which another one is expected.
	steadyRounds = 16
)

// Policy observes rounds and commits. All times are on one monotonic clock. The zero value is ready to use. It is not
// safe for concurrent use.
type Policy struct {
	rounds     []round       // those that are not committed, the oldest first
	inFlight   int           // the proposals in these rounds
	writers    int           // the recent peak of the proposals that were queued or in flight
	proposedAt time.Duration // when the last round was proposed
	streak     int           // how many rounds in a row were proposed before the deadline
	loop       closedLoop
	heldAt     time.Duration // when the round was first held for that loop since the last commit, or 0
}

type round struct {
	last      uint64 // the index of its last entry
	proposals int
}

// Deadline returns the time at which all waiting ends, unless a round is proposed before.
func (p *Policy) Deadline() time.Duration { return p.proposedAt + WaitMax }

// ShouldWait reports whether the queued proposals should wait for more.
func (p *Policy) ShouldWait(queued int, now time.Duration) bool {
	p.writers = max(p.writers, queued+p.inFlight)
	p.loop.noteWriters(queued + p.inFlight)
	switch {
	case queued >= p.writers || now >= p.Deadline():
		return false
	case !p.loop.isRecognized(now):
		return queued < p.writers/groups
	case p.heldAt == 0:
		p.heldAt = now
	}
	return true
}

// Proposed records a round. Its entries follow the given index and all earlier rounds.
func (p *Policy) Proposed(after uint64, entries, proposals int, now time.Duration) {
	if n := len(p.rounds); n > 0 {
		after = max(after, p.rounds[n-1].last)
	}
	if waited := now - p.heldAt; p.heldAt > 0 && (now >= p.Deadline() || waited > p.heldAt-p.proposedAt) {
		p.loop.backOff(waited, now) // another round would have taken less time
	}
	p.heldAt = 0
	p.rounds = append(p.rounds, round{last: after + uint64(entries), proposals: proposals})
	p.inFlight += proposals
	p.streak++
	if now >= p.Deadline() {
		p.streak = 0
		p.writers = 0
	}
	p.writers = max(p.writers*(peakRounds-1)/peakRounds, p.inFlight)
	p.proposedAt = now
}

// Committed records that the log is committed up to index, while some proposals are queued.
func (p *Policy) Committed(index uint64, queued int) {
	if len(p.rounds) > 0 && p.rounds[0].last <= index {
		p.loop.noteCommit(queued + p.inFlight)
		p.heldAt = 0
	}
	for len(p.rounds) > 0 && p.rounds[0].last <= index {
		p.inFlight -= p.rounds[0].proposals
		p.rounds = p.rounds[1:]
	}
}

// ExpectsRound reports whether another round is likely before the deadline.
func (p *Policy) ExpectsRound(now time.Duration) bool {
	return p.streak >= steadyRounds && now < p.Deadline()
}

const (
	// closedCommits is the number of commits after which a constant number of writers counts as a closed loop.
	closedCommits = 16
	// closedWritersMax is the largest closed loop worth waiting for. Beyond it, a third of the writers is enough to
	// justify a round.
	closedWritersMax = 16
	// backoffFactor is the ratio of the backoff to the wait that has caused it.
	backoffFactor = 32
)

// closedLoop detects a small, fixed set of writers that each send the next write as soon as they get a reply. Their
// number stays close to its peak. With open-loop arrivals it varies more, and waiting for every writer only makes it
// grow.
type closedLoop struct {
	peak         int
	commits      int           // since the writers were last above the peak, or below half of it
	backoffUntil time.Duration // the end of the backoff after a wait that took too long
}

func (c *closedLoop) isRecognized(now time.Duration) bool {
	return c.commits >= closedCommits && c.peak <= closedWritersMax && now >= c.backoffUntil
}

func (c *closedLoop) noteWriters(writers int) {
	if writers > c.peak {
		c.restart(writers)
	}
}

func (c *closedLoop) noteCommit(writers int) {
	c.commits++
	if writers > c.peak || 2*writers < c.peak {
		c.restart(writers)
	}
}

func (c *closedLoop) restart(writers int) {
	c.peak = writers
	c.commits = 0
}

// backOff bounds the share of time that is lost to writers that pause, or that depend on the queued proposals.
func (c *closedLoop) backOff(waited, now time.Duration) {
	c.backoffUntil = now + backoffFactor*min(waited, WaitMax)
}
