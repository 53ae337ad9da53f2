package raftnode

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/gate"
)

// A delivery is a sequence of broadcasts for which the sender waits for receipts. If it succeeds, every other voter has
// either received the messages or will call Config.Missed, because it sees a gap or was marked absent. A voter
// therefore does not have to assume that it missed confirmed messages merely because a sender falls silent, crashes or
// restarts. See docs/internals/design/pubsub.md.

// BeginDelivery begins a delivery of what the caller broadcasts next. The caller must call finish once, which waits for
// the receipts, and returns nil or ErrUncertain.
//
// Errors: those of ReadBarrier.
func (g *Group) BeginDelivery() (finish func() error, err error) {
	if len(g.peers.members().Members) == 1 && g.View().Leader == g.peers.self {
		return func() error { return nil }, nil
	}
	if err := g.ReadBarrier(); err != nil { // an absent member may have returned
		return nil, err
	}
	// Wait for one round of receipts first. A message sent before the connections are up would appear as a gap on
	// healthy nodes.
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

// OrderDeliveries puts the messages of subsequent deliveries after those of a log entry, on every member. The state
// machine calls it while it applies the entry. See order.go.
func (g *Group) OrderDeliveries(index uint64) { g.deliveries.lastMessage.Store(index) }

// receipt reports a member's progress.
type receipt struct {
	next    uint64 // the number of the next message that it expects of this node
	applied uint64 // its index in the log
}

// delivery waits until the receipts of all members have reached want.
type delivery struct {
	first uint64 // the number of its first message
	want  receipt
	done  chan error

	since                time.Duration // when it began to wait
	heartbeatsWithLeader int           // consecutive heartbeats of that wait during which there was a leader
	heartbeatsCutOff     int           // and during which this node was partitioned
}

// deliveries tracks this node's deliveries in progress. It is safe for concurrent use.
type deliveries struct {
	shared
	lastMessage atomic.Uint64 // see OrderDeliveries

	mu           sync.Mutex
	open         map[*delivery]bool // those that may have sent messages
	waiting      []*delivery        // those that lack receipts, the oldest first
	receipts     map[uint64]receipt // by member
	succeededEnd uint64             // the number after the last message of a delivery that has succeeded
	orderIndex   uint64             // lastMessage, when the latest delivery began
}

func (s *deliveries) wire(g *Group) {
	*s = deliveries{
		shared:   g.shared(),
		open:     map[*delivery]bool{},
		receipts: map[uint64]receipt{},
	}
}

// newProbe returns a delivery without messages.
func (s *deliveries) newProbe() *delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orderIndex = s.lastMessage.Load()
	return &delivery{want: receipt{applied: s.orderIndex}, done: make(chan error, 1)}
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
	d.want.next = next
	d.since = s.time.now()
	if s.trySucceed(d) {
		return false
	}
	s.waiting = append(s.waiting, d)
	return true
}

// headerFor returns the header for the frame that starts with message number first.
func (s *deliveries) headerFor(first uint64, wantsReceipt bool) deliveryHeader {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := deliveryHeader{harmlessFrom: min(s.succeededEnd, first), applied: s.orderIndex, wantsReceipt: wantsReceipt}
	for d := range s.open {
		if d.first < first { // it may yet succeed, so the messages just before this frame matter
			h.harmlessFrom = first
			break
		}
	}
	if s.succeededEnd > first { // a delivery in this frame has already succeeded, possibly with other voters
		return h
	}
	ms := s.peers.members()
	for _, m := range ms.Members {
		if ms.hasReceipts(m.ID) {
			h.voters = append(h.voters, m.ID)
		}
	}
	return h
}

// receiveReceipt records a receipt, or relays it to the node that it is for.
func (s *deliveries) receiveReceipt(sender uint64, body []byte) {
	var from, to, run uint64
	var r receipt
	if !decodeNumbers(body, &from, &to, &run, &r.next, &r.applied) || !s.peers.isMember(from) {
		return
	}
	switch {
	case to != s.peers.self && from == sender: // a receipt is relayed at most once
		s.peers.send(to, append([]byte{frameReceipt}, body...))
	case to == s.peers.self && run == s.peers.process.run:
		s.mu.Lock()
		was := s.receipts[from]
		s.receipts[from] = receipt{next: max(was.next, r.next), applied: max(was.applied, r.applied)}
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

// heartbeat runs every heartbeat interval. It expires old deliveries, and returns requests to mark absent the members
// that are blocking the oldest remaining one. Delays are counted in heartbeats rather than elapsed time, so that a node
// that was itself suspended or partitioned does not blame its peers.
func (s *deliveries) heartbeat(hasLeader bool) (absences []request, waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	cutOff := !hasLeader && !s.hearsMajority()
	for _, d := range s.waiting {
		d.heartbeatsWithLeader = countStreak(d.heartbeatsWithLeader, hasLeader)
		d.heartbeatsCutOff = countStreak(d.heartbeatsCutOff, cutOff)
	}
	s.waiting = slices.DeleteFunc(s.waiting, s.tryExpire)
	if !hasLeader {
		clear(s.receipts) // the streams may have broken, so the next delivery probes them
	}
	if len(s.waiting) == 0 {
		return nil, false
	}
	oldest, ms := s.waiting[0], s.peers.members()
	overdue := oldest.heartbeatsWithLeader*s.time.heartbeatTicks > silenceElections*s.time.electionTicks
	for _, m := range ms.Members {
		if oldest.heartbeatsWithLeader > 1 && s.waitsFor(oldest, ms, m.ID) {
			absences = append(absences, request{Attendance: new(ms.nextAttendance(m.ID)), Overdue: overdue})
		}
	}
	return absences, true
}

// countStreak returns how many times in a row a condition has held, given the previous count.
func countStreak(count int, holds bool) int {
	if holds {
		return count + 1
	}
	return 0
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
	s.succeededEnd = max(s.succeededEnd, d.want.next)
	delete(s.open, d)
	d.done <- nil
	return true
}

// hearsMajority reports whether a majority has sent receipts. Without a leader, only receipts from one heartbeat
// interval count.
func (s *deliveries) hearsMajority() bool {
	ms := s.peers.members()
	heard := ms.voters(func(m Member) bool {
		_, known := s.receipts[m.ID]
		return known || m.ID == s.peers.self
	})
	return heard > ms.voters(everyMember)/2
}

// tryExpire fails a delivery that has waited too long. A partitioned node gives up early, before its connections break
// and the messages are lost. If the delivery were still open when it reconnected, every healthy node would see a gap
// and disconnect its subscribers.
func (s *deliveries) tryExpire(d *delivery) bool {
	partitioned := s.open[d] && d.heartbeatsCutOff*s.time.heartbeatTicks >= s.time.electionTicks
	// Allow enough time for a silent member to be marked absent.
	timeout := max(s.time.requestTimeout, 2*silenceElections*s.time.election())
	if !partitioned && s.time.now()-d.since <= timeout {
		return false
	}
	delete(s.open, d)
	d.done <- ErrUncertain
	return true
}

// deliveryHeader is the header that a frameDelivery adds to the body of a frameBroadcast.
type deliveryHeader struct {
	// The messages from number harmlessFrom up to this frame belong to no delivery that has succeeded or still can, so
	// losing them is harmless.
	harmlessFrom uint64
	applied      uint64 // the log index that precedes the messages, and at which the sender wants another receipt
	wantsReceipt bool
	// voters lists members that deliveries wait for, starting with this frame. A new voter learns from it that the
	// sender is aware of its promotion.
	voters []uint64
}

// hasVoter reports whether id is in h.voters. It returns false if h is nil.
func (h *deliveryHeader) hasVoter(id uint64) bool { return h != nil && slices.Contains(h.voters, id) }

func (h *deliveryHeader) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, h.harmlessFrom)
	b = binary.AppendUvarint(b, h.applied)
	for _, id := range h.voters {
		b = binary.AppendUvarint(b, id)
	}
	b = append(b, 0) // ends the list, since no member has this ID
	return append(b, boolBit(h.wantsReceipt))
}

func readDeliveryHeader(r *reader) *deliveryHeader {
	h := &deliveryHeader{harmlessFrom: r.uvarint(), applied: r.uvarint()}
	for id := r.uvarint(); id != 0 && !r.bad; id = r.uvarint() {
		h.voters = append(h.voters, id)
	}
	h.wantsReceipt = r.byte() != 0
	return h
}

// A delivery waits for every voter, so one dead voter would block all deliveries. The sender therefore asks the leader
// to log that voter as absent, after which nobody waits for it. The same entry tells the voter that it may have missed
// messages. It stays absent until it needs messages again, so a flapping node only delays the others once.
//
// A learner may be far away, so senders only wait for it while it needs messages. It asks for that by logging an
// absence and a return, and logs another absence when its last subscriber has left.

// attendance counts how often a member has become absent or has returned. It is odd while the member is absent.
type attendance uint64

func (a attendance) isAbsent() bool   { return a%2 == 1 }
func (a attendance) absences() uint64 { return uint64(a+1) / 2 }

// attendanceEntry is the body of an entryAttendance. It only takes effect if Count is the member's next attendance
// value, which makes duplicate and delayed requests harmless.
type attendanceEntry struct {
	ID    uint64     `json:"id"`
	Count attendance `json:"count"`
}

// hasReceipts reports whether deliveries wait for a member unless it is absent.
func (ms *membership) hasReceipts(id uint64) bool {
	m, found := ms.find(id)
	if m.Learner {
		return ms.Attendance[id] > 0 && ms.version() >= gate.OrderedMessages
	}
	return found && ms.version() >= gate.AcknowledgedMessages
}

// isAttendingLearner reports whether a member is a learner that deliveries wait for.
func (ms *membership) isAttendingLearner(id uint64) bool {
	m, _ := ms.find(id)
	return m.Learner && ms.hasReceipts(id) && !ms.Attendance[id].isAbsent()
}

// mustAttend reports whether deliveries will only wait for a member once it has logged the attendance after count. A
// learner begins with an absence.
func (ms *membership) mustAttend(id uint64, count attendance) bool {
	isNewLearner := count == 0 && !ms.hasReceipts(id) && ms.version() >= gate.OrderedMessages
	return count.isAbsent() || isNewLearner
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

// logAttendance handles a request for an entryAttendance on the leader. The requester may itself be at fault, so a
// member that the leader can still hear is only marked absent once its receipt is overdue.
func (l *loop) logAttendance(e attendanceEntry, overdue bool) answer {
	if !l.peers.members().acceptsAttendance(e) {
		return answer{Again: "the log has another count"}
	}
	if e.Count.isAbsent() && !overdue && !l.seemsDown(e.ID) {
		return answer{Again: "the member is running"}
	}
	return l.state.proposeControl(encodeJSON(entryAttendance, e))
}

// Attend passes a read barrier and marks this node present, unless senders already wait for it. From then on, for every
// new delivery that succeeds, the node either receives its messages or calls Config.Missed. That callback may fire
// before the caller is ready for it, which the caller can detect with stillAttends.
//
// Errors: see ReadBarrier.
func (g *Group) Attend() (stillAttends func() bool, err error) {
	if err := g.ReadBarrier(); err != nil {
		return nil, err
	}
	current := func() attendance { return g.peers.members().Attendance[g.peers.self] }
	ms := g.peers.members()
	count := ms.Attendance[g.peers.self]
	for err == nil && ms.mustAttend(g.peers.self, count) {
		count++
		r := request{Attendance: &attendanceEntry{g.peers.self, count}, Overdue: true}
		_, err = g.requests.ask(r, g.cfg.RequestTimeout, func() bool { return current() >= count })
	}
	if errors.Is(err, ErrTimeout) {
		err = ErrNoLeader
	}
	return func() bool { return current() == count }, err
}
