package raftnode

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/raftnode/transport"
)

// leaderlessStopElections is the number of election timeouts without a leader after which a node stops delaying its
// shutdown.
const leaderlessStopElections = 5

// RequestStop irrevocably announces that this node wants to stop. The returned channel is closed once the node is safe
// to stop, or when further waiting cannot help. The node keeps working normally until it is closed.
func (g *Group) RequestStop() <-chan struct{} {
	g.mail.call(g.shutdownGuard.begin)
	return g.shutdownGuard.cleared
}

// StopAwaits returns what RequestStop waits for, or "".
func (g *Group) StopAwaits() string {
	awaits, _ := g.shutdownGuard.awaits.Load().(string)
	return awaits
}

// shutdownGuard delays a shutdown until the other voters can form a working majority, so that restarting several nodes
// at once does not cause an outage. It gets replication progress from the leader, which all releases support, and
// everything else from a rollCall. The loop drives it; cleared and awaits may be read from any goroutine.
type shutdownGuard struct {
	shared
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

func (s *shutdownGuard) wire(g *Group) {
	*s = shutdownGuard{
		shared:   g.shared(),
		view:     &g.view,
		requests: &g.requests,
		roll:     &g.roll,
		health:   &g.health,
		cleared:  make(chan struct{}),
	}
}

func (s *shutdownGuard) begin() {
	if s.roll.ticket != 0 { // the stop was requested before
		return
	}
	s.waiting = true
	s.since = s.time.now()
	s.commit = s.index.committed()
	s.query = request{Status: true, Proof: s.peers.members().voters(everyMember) > 1}
	s.answers, s.release = s.requests.register(&s.query)
	s.requests.send(s.query)
	s.roll.drawTicket()
}

func (s *shutdownGuard) isCleared() bool { return s.roll.ticket != 0 && !s.waiting }

// isLeaving reports whether a member is known to have begun its shutdown.
func (s *shutdownGuard) isLeaving(id uint64) bool {
	if id == s.peers.self {
		return s.isCleared()
	}
	reply, _ := s.roll.answerOf(id)
	return reply.Leaving
}

func (s *shutdownGuard) tick() {
	if !s.waiting {
		return
	}
	s.followProgress()
	var awaits string
	s.majority, awaits = s.decide()
	s.awaits.Store(awaits)
	if awaits == "" {
		s.waiting = false
		s.release()
		close(s.cleared)
	}
}

func (s *shutdownGuard) followProgress() {
	now := s.time.now()
	if due := s.time.heartbeatDue(&s.ticks); due {
		s.requests.send(s.query)
	}
	select {
	case a := <-s.answers:
		if a.Status != nil {
			s.progress = a.Status.Progress
			s.progressAt = now
			s.goal = cmp.Or(a.Status.Proof, s.commit)
			s.commit = a.Status.Commit
		}
	default:
	}
	if now-s.progressAt > s.time.election() {
		s.progress = nil
	}
}

// decide returns either the voters that can form a majority without this node, or a description of what it is waiting
// for. It returns neither if waiting cannot help.
func (s *shutdownGuard) decide() (majority []uint64, awaits string) {
	ms := s.peers.members()
	var others otherVoters
	for _, m := range ms.Members {
		if m.ID != s.peers.self && (!m.Learner || m.Promote) {
			others = append(others, s.describe(m))
		}
	}
	self, isMember := ms.find(s.peers.self)
	// Silence only shows that a voter is down if the leader confirms it. This node might itself have been suspended.
	knowsWhoRuns := s.progress != nil && s.time.now()-s.since > s.time.election()
	switch {
	case !isMember, self.Learner, len(others) < 2:
		return nil, ""
	case others.allStop(knowsWhoRuns), s.view.leaderless() > leaderlessStopElections*s.time.election():
		return nil, ""
	case knowsWhoRuns && ms.voters(everyMember) == 1 && others.allDown():
		// Members that were added in advance may never start.
		return nil, ""
	case s.progress == nil:
		return nil, "an answer of the leader"
	}
	quorum := ms.voters(everyMember)/2 + 1
	if majority := others.inLinkedSets(quorum); majority != nil {
		return majority, ""
	}
	return nil, fmt.Sprintf("%d other voters that work together: %s", quorum, others.obstacles())
}

func (s *shutdownGuard) describe(m Member) otherVoter {
	reply, answered := s.roll.answerOf(m.ID)
	progress := s.progress[m.ID]
	verdict := s.health.verdict(m.ID)
	v := otherVoter{
		id:          m.ID,
		condition:   voterReady,
		wantsToStop: reply.Ticket != 0 || reply.Leaving,
		unreached:   reply.Unreached,
	}
	switch {
	case !answered && !progress.Active:
		v.condition = voterDown
	case m.Learner:
		v.condition = voterFuture
	case reply.Call.Ticket == 0:
		v.condition = voterSilent
	case s.roll.stopsFirst(m.ID, reply):
		v.condition = voterStopping
	case progress.Corrupt:
		v.condition = voterCorrupt
	case verdict.Stall != "":
		v.condition = voterStalled
	case !progress.Active, progress.Match < s.goal, !verdict.Dependable, answered && !reply.Fit:
		v.condition = voterBehind
	}
	return v
}

// reliability ranks the voters as successors of this leader. All are equal unless a node wants to stop.
func (s *shutdownGuard) reliability(id uint64) int {
	switch reply, _ := s.roll.answerOf(id); {
	case reply.Leaving:
		return -2 // it is stopping
	case reply.Ticket != 0:
		return -1 // it waits to stop
	case slices.Contains(s.majority, id):
		return 1 // this node relies on it to keep running
	}
	return 0
}

// rollCallRequest is the body of a frameRollCall.
type rollCallRequest struct {
	Run    uint64        `json:"run"`
	At     time.Duration `json:"at"`               // on the clock of the caller
	Ticket uint64        `json:"ticket,omitempty"` // 0 if the caller does not want to stop
}

// rollCallReply is the body of a frameRollCallReply.
type rollCallReply struct {
	Call      rollCallRequest `json:"call"` // the call that is answered
	Ticket    uint64          `json:"ticket,omitempty"`
	Leaving   bool            `json:"leaving,omitempty"` // the stop has begun
	Fit       bool            `json:"fit,omitempty"`     // the member would accept leadership
	Unreached []uint64        `json:"unreached,omitempty"`
}

// rollCall discovers which members are running, can reach each other, and want to stop. A node that wants to stop polls
// all members every heartbeat interval, which prompts them to poll each other. Otherwise nothing is sent. The loop
// drives it.
//
// Two nodes must not stop while each relies on the other, so they are ordered by tickets, as in Ricart-Agrawala mutual
// exclusion. A node only relies on members that have seen its ticket and hold either a later one or none. The node with
// the last ticket thus relies only on members that keep running.
type rollCall struct {
	shared
	isFit     func() bool
	isLeaving func() bool

	ticket     uint64 // of this node
	lastTicket uint64 // the highest that this node has seen
	callUntil  time.Duration
	ticks      int
	answers    map[uint64]rollCallReply
}

func (r *rollCall) wire(g *Group) {
	*r = rollCall{
		shared:    g.shared(),
		isFit:     g.loop.elections.mayTakeOver,
		isLeaving: func() bool { return g.shutdownGuard.isCleared() || g.priorities.hasWithdrawn() },
		answers:   map[uint64]rollCallReply{},
	}
}

func (r *rollCall) drawTicket() {
	r.lastTicket++
	r.ticket = r.lastTicket
	r.callAll()
}

func (r *rollCall) isCalling() bool { return r.ticket != 0 || r.time.now() < r.callUntil }

func (r *rollCall) tick() {
	due := r.time.heartbeatDue(&r.ticks)
	if due && r.isCalling() {
		r.callAll()
	}
}

func (r *rollCall) callAll() {
	c := rollCallRequest{Run: r.peers.process.run, At: r.time.now(), Ticket: r.ticket}
	r.peers.sendAll(transport.Control, encodeJSON(frameRollCall, c))
}

func (r *rollCall) handleCall(from uint64, c rollCallRequest) {
	if c.Ticket != 0 {
		if !r.isCalling() {
			r.callAll()
		}
		r.lastTicket = max(r.lastTicket, c.Ticket)
		r.callUntil = r.time.now() + r.time.election()
	}
	reply := rollCallReply{Call: c, Ticket: r.ticket, Leaving: r.isLeaving(), Fit: r.isFit()}
	for _, m := range r.peers.members().Members {
		if _, answered := r.answerOf(m.ID); !answered && m.ID != r.peers.self {
			reply.Unreached = append(reply.Unreached, m.ID)
		}
	}
	r.peers.send(from, encodeJSON(frameRollCallReply, reply))
}

func (r *rollCall) handleReply(from uint64, reply rollCallReply) {
	if reply.Call.Run == r.peers.process.run && reply.Call.At >= r.answers[from].Call.At {
		r.answers[from] = reply
	}
}

// answerOf returns the answer of a member to a recent call.
func (r *rollCall) answerOf(id uint64) (rollCallReply, bool) {
	reply, ok := r.answers[id]
	if !ok || r.time.now()-reply.Call.At > r.time.election() {
		return rollCallReply{}, false
	}
	return reply, true
}

// stopsFirst reports whether the sender of an answer may stop before this node.
func (r *rollCall) stopsFirst(id uint64, reply rollCallReply) bool {
	isEarlier := reply.Ticket < r.ticket || reply.Ticket == r.ticket && id > r.peers.self
	return reply.Leaving || reply.Ticket != 0 && isEarlier
}

// voterCondition describes whether a voter can be relied on after this node stops. The values are used in messages of
// the form "node N ...".
type voterCondition string

const (
	voterReady    voterCondition = "is ready"
	voterDown     voterCondition = "is down"
	voterSilent   voterCondition = "does not answer this node"
	voterBehind   voterCondition = "is catching up"
	voterStalled  voterCondition = "makes no progress"
	voterCorrupt  voterCondition = "is corrupt"
	voterStopping voterCondition = "stops first"
	voterFuture   voterCondition = "does not vote yet"
)

// otherVoter is what a node that wants to stop knows about a present or future voter.
type otherVoter struct {
	id          uint64
	condition   voterCondition
	wantsToStop bool
	unreached   []uint64 // the members with which the voter has no round trip
}

func (v otherVoter) isLinkedWith(o otherVoter) bool {
	return !slices.Contains(v.unreached, o.id) && !slices.Contains(o.unreached, v.id)
}

// otherVoters is the input for deciding whether this node is safe to stop.
type otherVoters []otherVoter

// inLinkedSets returns the voters that belong to some fully connected set of size ready voters. A majority that is only
// connected through its leader would not survive a leadership transfer.
func (vs otherVoters) inLinkedSets(size int) (ids []uint64) {
	for _, v := range vs {
		if vs.completeSet(v, size) {
			ids = append(ids, v.id)
		}
	}
	return ids
}

// completeSet reports whether v and size-1 voters from vs form a fully connected set of ready voters.
func (vs otherVoters) completeSet(v otherVoter, size int) bool {
	if v.condition != voterReady {
		return false
	}
	if size == 1 {
		return true
	}
	linked := slices.DeleteFunc(slices.Clone(vs), func(o otherVoter) bool { return o.id == v.id || !v.isLinkedWith(o) })
	for i, next := range linked {
		if linked[i+1:].completeSet(next, size-1) {
			return true
		}
	}
	return false
}

// allStop reports whether every voter wants to stop. With exceptDown, some may be down instead.
func (vs otherVoters) allStop(exceptDown bool) bool {
	stops := func(v otherVoter) bool { return v.wantsToStop }
	stays := func(v otherVoter) bool { return !v.wantsToStop && (v.condition != voterDown || !exceptDown) }
	return slices.ContainsFunc(vs, stops) && !slices.ContainsFunc(vs, stays)
}

func (vs otherVoters) allDown() bool {
	return !slices.ContainsFunc(vs, func(v otherVoter) bool { return v.condition != voterDown })
}

// obstacles describes the voters that are not ready, and the missing links between the others.
func (vs otherVoters) obstacles() string {
	var all []string
	for i, v := range vs {
		if v.condition != voterReady {
			all = append(all, fmt.Sprintf("node %d %s", v.id, v.condition))
			continue
		}
		for _, o := range vs[i+1:] {
			if o.condition == voterReady && !v.isLinkedWith(o) {
				all = append(all, fmt.Sprintf("nodes %d and %d do not reach each other", v.id, o.id))
			}
		}
	}
	return strings.Join(all, ", ")
}
