package raftnode

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"redoubt/internal/cluster/gate"
)

// A delivery is a series of broadcasts whose sender waits for receipts. When it has succeeded, every other voter has
// its messages, or calls Config.Missed because of a gap or of its absence. So a voter has missed nothing that was
// promised to anybody if a sender falls silent, crashes or returns. See docs/adr/0016-pubsub.md.

// BeginDelivery begins a delivery of what the caller broadcasts next. The caller must call finish once, which waits for
// the receipts, and returns nil or ErrUncertain.
//
// Errors: those of ReadBarrier.
func (g *Internal) BeginDelivery() (finish func() error, err error) {
	if len(g.peers.members().Members) == 1 && g.View().Leader == g.peers.self {
		return func() error { return nil }, nil
	}
	if err := g.ReadBarrier(); err != nil { // an absent member may have returned
		return nil, err
	}
	// A message that is sent before the streams are open would be a gap at healthy nodes, so one receipt comes first.
	b := &g.broadcaster
	probe := g.deliveries.newProbe()
	b.requestReceipts(probe, 0)
	if err := b.await(probe); err != nil {
		return nil, ErrNoLeader
	}
	d := g.deliveries.begin(b.nextNumber())
	return func() error {
		b.requestReceipts(d, b.nextNumber())
		return b.await(d)
	}, nil
}

// OrderDeliveries makes later deliveries begin only when their receivers have applied what this node has applied now.
func (g *Internal) OrderDeliveries() { g.deliveries.orderAfter(g.index.applied()) }

// receipt says how far a member has come.
type receipt struct {
	next    uint64 // the number of the next message that it expects of this node
	applied uint64 // its index in the log
}

// delivery waits until the receipts of all members have reached want.
type delivery struct {
	first uint64 // the number of its first message
	want  receipt
	since time.Duration // when it began to wait
	beats int           // for how many heartbeats it has waited while there was a leader
	alone int           // for how many in a row this node has been cut off
	done  chan error
}

// deliveries has the deliveries of this node that are in progress. It is safe for concurrent use.
type deliveries struct {
	peers *peerSet
	time  *timing

	mu        sync.Mutex
	open      map[*delivery]bool // those that may have sent messages
	waiting   []*delivery        // the oldest first
	receipts  map[uint64]receipt // by member
	succeeded uint64             // the number after the last message of a delivery that has succeeded
	after     uint64             // see Internal.OrderDeliveries
}

func newDeliveries(peers *peerSet, t *timing) *deliveries {
	return &deliveries{peers: peers, time: t, open: map[*delivery]bool{}, receipts: map[uint64]receipt{}}
}

func (s *deliveries) orderAfter(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.after = max(s.after, index)
}

// newProbe returns a delivery without messages.
func (s *deliveries) newProbe() *delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &delivery{want: receipt{applied: s.after}, done: make(chan error, 1)}
}

func (s *deliveries) begin(first uint64) *delivery {
	d := &delivery{first: first, done: make(chan error, 1)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[d] = true
	return d
}

// end makes a delivery wait for the messages before next, and reports whether any receipt is missing.
func (s *deliveries) end(d *delivery, next uint64) (waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d.want.next, d.since = next, s.time.now()
	if s.trySucceed(d) {
		return false
	}
	s.waiting = append(s.waiting, d)
	return true
}

// headerFor returns the terms of the frame whose first message has the given number.
func (s *deliveries) headerFor(first uint64, wantsReceipt bool) deliveryHeader {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := deliveryHeader{promised: min(s.succeeded, first), applied: s.after, wantsReceipt: wantsReceipt}
	for d := range s.open {
		if d.first < first {
			t.promised = first
			break
		}
	}
	ms := s.peers.members()
	for _, m := range ms.Members {
		if s.succeeded <= first && ms.hasReceipts(m.ID) { // what has succeeded already may have had other voters
			t.voters = append(t.voters, m.ID)
		}
	}
	return t
}

// handleReceipt takes a frameReceipt, or passes it on to the node that it is for.
func (s *deliveries) handleReceipt(sender uint64, frame []byte) {
	var from, to, run uint64
	var r receipt
	switch {
	case !decodeNumbers(frame[1:], &from, &to, &run, &r.next, &r.applied), !s.peers.isMember(from):
	case to != s.peers.self && from == sender:
		s.peers.send(to, slices.Clone(frame))
	case to == s.peers.self && run == s.peers.process.run:
		s.mu.Lock()
		was := s.receipts[from]
		s.receipts[from] = receipt{max(was.next, r.next), max(was.applied, r.applied)}
		s.mu.Unlock()
		s.settle()
	}
}

// settle finishes the deliveries that have nobody left to wait for.
func (s *deliveries) settle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = slices.DeleteFunc(s.waiting, s.trySucceed)
}

// beat is called with every heartbeat. It fails the deliveries that have waited too long, and returns the requests that
// make the members absent for which the oldest one waits. It counts heartbeats, so that a node which was itself
// suspended or cut off does not blame the others.
func (s *deliveries) beat(hasLeader bool) (absences []request, waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	cutOff := !hasLeader && !s.hearsMajority()
	for _, d := range s.waiting {
		d.beats++
		if !hasLeader {
			d.beats = 0
		}
		d.alone++
		if !cutOff {
			d.alone = 0
		}
	}
	s.waiting = slices.DeleteFunc(s.waiting, s.tryExpire)
	if !hasLeader {
		clear(s.receipts) // the streams may have broken, so the next delivery probes them
	}
	if len(s.waiting) == 0 {
		return nil, false
	}
	oldest, ms := s.waiting[0], s.peers.members()
	overdue := oldest.beats*s.time.heartbeatTicks > silenceElections*s.time.electionTicks
	for _, m := range ms.Members {
		if oldest.beats > 1 && s.waitsFor(oldest, ms, m.ID) {
			absences = append(absences, request{Attendance: new(ms.nextAttendance(m.ID)), Overdue: overdue})
		}
	}
	return absences, true
}

// The remaining methods are called with mu held.

func (s *deliveries) waitsFor(d *delivery, ms *membership, id uint64) bool {
	r, known := s.receipts[id]
	if id == s.peers.self || known && r.next >= d.want.next && r.applied >= d.want.applied {
		return false
	}
	return ms.hasReceipts(id) && !ms.Attendance[id].isAbsent()
}

func (s *deliveries) trySucceed(d *delivery) bool {
	ms := s.peers.members()
	for i := range ms.Members {
		if s.waitsFor(d, ms, ms.Members[i].ID) {
			return false
		}
	}
	s.succeeded = max(s.succeeded, d.want.next)
	delete(s.open, d)
	d.done <- nil
	return true
}

// hearsMajority reports whether a majority has sent receipts. Without a leader, those are the receipts of one
// heartbeat.
func (s *deliveries) hearsMajority() bool {
	ms := s.peers.members()
	heard := ms.voters(func(m Member) bool {
		_, known := s.receipts[m.ID]
		return known || m.ID == s.peers.self
	})
	return heard > ms.voters(everyMember)/2
}

// tryExpire fails a delivery that has waited too long. A node that is cut off gives up its messages before its streams
// break and lose them. If it still promised them at its return, all healthy nodes would disconnect their subscribers.
func (s *deliveries) tryExpire(d *delivery) bool {
	stranded := s.open[d] && d.alone*s.time.heartbeatTicks >= s.time.electionTicks
	if !stranded && s.time.now()-d.since <= max(s.time.requestTimeout, 2*silenceElections*s.time.election()) {
		return false
	}
	delete(s.open, d)
	d.done <- ErrUncertain
	return true
}

// deliveryHeader is what a frameDelivery has before the body of a frameBroadcast.
type deliveryHeader struct {
	// promised is the number from which no message before the frame is part of a delivery that has succeeded or still
	// may.
	promised     uint64
	applied      uint64 // the index at which the sender wants another receipt
	wantsReceipt bool
	// voters are members for which the deliveries from this frame on wait. It tells a new voter that the sender knows
	// it as one.
	voters []uint64
}

// hasVoter returns false if t is nil.
func (t *deliveryHeader) hasVoter(id uint64) bool { return t != nil && slices.Contains(t.voters, id) }

func (t *deliveryHeader) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, t.promised)
	b = binary.AppendUvarint(b, t.applied)
	for _, id := range t.voters {
		b = binary.AppendUvarint(b, id)
	}
	b = append(b, 0) // no member has this id
	if t.wantsReceipt {
		return append(b, 1)
	}
	return append(b, 0)
}

func readDeliveryHeader(r *reader) *deliveryHeader {
	t := &deliveryHeader{promised: r.uvarint(), applied: r.uvarint()}
	for id := r.uvarint(); id != 0 && !r.bad; id = r.uvarint() {
		t.voters = append(t.voters, id)
	}
	t.wantsReceipt = r.byte() != 0
	return t
}

// Deliveries wait for every voter, until the log says that it is absent. The voter learns from the same entry that it
// may have missed messages. It stays absent until it needs messages again, so a node that keeps failing delays the
// others once.

// attendance counts how often a member has become absent or has returned. It is odd while the member is absent.
type attendance uint64

func (a attendance) isAbsent() bool   { return a%2 == 1 }
func (a attendance) absences() uint64 { return uint64(a+1) / 2 }

// attendanceEntry is the body of an entryAttendance. It takes effect only if Count is the next one of the member, so a
// request that is repeated or late does no harm.
type attendanceEntry struct {
	ID    uint64     `json:"id"`
	Count attendance `json:"count"`
}

// hasReceipts reports whether deliveries wait for a member unless it is absent.
func (ms *membership) hasReceipts(id uint64) bool {
	m, found := ms.find(id)
	return found && !m.Learner && ms.version() >= gate.AcknowledgedMessages
}

// nextAttendance returns the entry that makes a member absent, or ends its absence.
func (ms *membership) nextAttendance(id uint64) attendanceEntry {
	return attendanceEntry{id, ms.Attendance[id] + 1}
}

func (ms *membership) acceptsAttendance(e attendanceEntry) bool {
	_, found := ms.find(e.ID)
	return found && e == ms.nextAttendance(e.ID) && ms.version() >= gate.AcknowledgedMessages
}

// withAttendance returns the membership after an entryAttendance, and whether that has changed.
func (ms membership) withAttendance(data []byte) (membership, bool, error) {
	var e attendanceEntry
	if err := json.Unmarshal(data[1:], &e); err != nil {
		return ms, false, fmt.Errorf("%w: attendance: %w", errEntry, err)
	}
	if !ms.acceptsAttendance(e) {
		return ms, false, nil
	}
	all := map[uint64]attendance{}
	maps.Copy(all, ms.Attendance)
	maps.DeleteFunc(all, func(id uint64, _ attendance) bool { return ms.removed(id) })
	all[e.ID] = e.Count
	ms.Attendance = all
	return ms, true, nil
}

// logAttendance serves a request for an entryAttendance, on the leader. The fault may be with the node that asks, so a
// member that the leader still hears becomes absent only when its receipt is overdue.
func (l *loop) logAttendance(e attendanceEntry, overdue bool) answer {
	if !l.peers.members().acceptsAttendance(e) {
		return answer{Again: "the log has another count"}
	}
	if e.Count.isAbsent() && !overdue && !l.seemsDown(e.ID) {
		return answer{Again: "the member is running"}
	}
	return l.state.proposeControl(encodeJSON(entryAttendance, e))
}

// Attend passes a read barrier, and ends this node's absence if there is one. The node then gets the messages of all
// deliveries that begin later and succeed, or Config.Missed is called. That call may come before the caller is prepared
// for it, which stillAttends reveals.
//
// Errors: those of ReadBarrier.
func (g *Internal) Attend() (stillAttends func() bool, err error) {
	if err := g.ReadBarrier(); err != nil {
		return nil, err
	}
	current := func() attendance { return g.peers.members().Attendance[g.peers.self] }
	count := current()
	if count.isAbsent() {
		count++
		r := request{Attendance: &attendanceEntry{g.peers.self, count}}
		_, err = g.requests.ask(r, g.cfg.RequestTimeout, func() bool { return current() >= count })
	}
	if errors.Is(err, ErrTimeout) {
		err = ErrNoLeader
	}
	return func() bool { return current() == count }, err
}
