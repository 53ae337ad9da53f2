package raftnode

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// hopelessElections is after how many election timeouts without a leader a node no longer delays its stop.
const hopelessElections = 5

// RequestStop tells the other members that this node wants to stop, which cannot be taken back. The channel is closed
// when the group can spare the node, or when waiting cannot help. The node works as before, also afterwards.
func (g *Internal) RequestStop() <-chan struct{} {
	g.mail.call(g.departure.begin)
	return g.departure.cleared
}

// StopAwaits returns what RequestStop waits for, or "".
func (g *Internal) StopAwaits() string {
	awaits, _ := g.departure.awaits.Load().(string)
	return awaits
}

// departure decides when a node that wants to stop may do so. It learns the progress of the voters from the leader,
// which works with all releases, and the rest from a roll call. The loop drives it; cleared and awaits may be read by
// any goroutine.
type departure struct {
	peers    *peerSet
	time     *timing
	index    *logIndexes
	view     *roleView
	requests *requests
	roll     *rollCall
	health   *healthMonitor

	cleared chan struct{}
	awaits  atomic.Value // a string

	waiting  bool
	since    time.Duration
	ticks    int
	majority []uint64 // the voters on which this node has relied

	query      request // for the leader's status
	answers    <-chan answer
	release    func()
	progress   map[uint64]Progress // nil without a recent answer
	progressAt time.Duration
	goal       uint64 // the entry that a voter must have stored
	commit     uint64 // as of the previous answer; the goal if the leader provides no proof
}

func (d *departure) begin() {
	if d.roll.ticket != 0 {
		return
	}
	d.waiting = true
	d.since = d.time.now()
	d.commit = d.index.committed()
	d.query = request{Status: true, Proof: d.peers.members().voters(everyMember) > 1}
	d.answers, d.release = d.requests.register(&d.query)
	d.requests.send(d.query)
	d.roll.drawTicket()
}

func (d *departure) isCleared() bool { return d.roll.ticket != 0 && !d.waiting }

// isLeaving reports whether a member is known to have ended its wait.
func (d *departure) isLeaving(id uint64) bool {
	if id == d.peers.self {
		return d.isCleared()
	}
	p, _ := d.roll.answerOf(id)
	return p.Leaving
}

func (d *departure) tick() {
	d.roll.tick()
	if !d.waiting {
		return
	}
	d.followProgress()
	var awaits string
	d.majority, awaits = d.decide()
	d.awaits.Store(awaits)
	if awaits == "" {
		d.waiting = false
		d.release()
		close(d.cleared)
	}
}

func (d *departure) followProgress() {
	now := d.time.now()
	if due := d.time.heartbeatDue(&d.ticks); due {
		d.requests.send(d.query)
	}
	select {
	case a := <-d.answers:
		if a.Status != nil {
			d.progress = a.Status.Progress
			d.progressAt = now
			d.goal = cmp.Or(a.Status.Proof, d.commit)
			d.commit = a.Status.Commit
		}
	default:
	}
	if now-d.progressAt > d.time.election() {
		d.progress = nil
	}
}

// decide returns the voters of all majorities that work without this node, or what the node waits for, or neither if
// waiting cannot help.
func (d *departure) decide() (majority []uint64, awaits string) {
	ms := d.peers.members()
	var others otherVoters
	for _, m := range ms.Members {
		if m.ID != d.peers.self && (!m.Learner || m.Promote) {
			others = append(others, d.describe(m))
		}
	}
	self, isMember := ms.find(d.peers.self)
	// Only the leader's word shows that a silent voter is down. Without that word, this node may just have been
	// suspended.
	knowsWhoRuns := d.progress != nil && d.time.now()-d.since > d.time.election()
	switch {
	case !isMember, self.Learner, len(others) < 2:
		return nil, ""
	case others.allStop(knowsWhoRuns), d.view.leaderless() > hopelessElections*d.time.election():
		return nil, ""
	case knowsWhoRuns && ms.voters(everyMember) == 1 && others.allDown():
		// members that were added in advance may never come
		return nil, ""
	case d.progress == nil:
		return nil, "an answer of the leader"
	}
	quorum := ms.voters(everyMember)/2 + 1
	if majority := others.inLinkedSets(quorum); majority != nil {
		return majority, ""
	}
	return nil, fmt.Sprintf("%d other voters that work together: %s", quorum, others.obstacles())
}

func (d *departure) describe(m Member) otherVoter {
	p, answered := d.roll.answerOf(m.ID)
	progress := d.progress[m.ID]
	verdict := d.health.verdict(m.ID)
	v := otherVoter{id: m.ID, condition: voterReady, wantsToStop: p.Ticket != 0 || p.Leaving, unreached: p.Unreached}
	switch {
	case !answered && !progress.Active:
		v.condition = voterDown
	case m.Learner:
		v.condition = voterFuture
	case p.Call.Ticket == 0 && !d.roll.isExempt(m.ID):
		v.condition = voterSilent
	case d.roll.stopsFirst(m.ID, p):
		v.condition = voterStopping
	case progress.Corrupt:
		v.condition = voterCorrupt
	case verdict.Stall != "":
		v.condition = voterStalled
	case !progress.Active, progress.Match < d.goal, !verdict.Dependable, answered && !p.Fit:
		v.condition = voterBehind
	}
	return v
}

// reliability ranks the voters as successors of this leader. All are equal unless a node wants to stop.
func (d *departure) reliability(id uint64) int {
	switch p, _ := d.roll.answerOf(id); {
	case p.Leaving:
		return -2
	case p.Ticket != 0:
		return -1
	case slices.Contains(d.majority, id):
		return 1
	}
	return 0
}
