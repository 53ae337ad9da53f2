package raftnode

import (
	"encoding/binary"
	"sync"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/raftnode/transport"
)

// Broadcasts carry messages that bypass the log, such as pub/sub traffic. Each other member receives a message at most
// once, in the sender's order. Lost messages are not retransmitted, but losses are detected.
//
// The sender numbers its messages. Every frame carries the number of its first message and the sender's run ID, which
// changes on restart, and an empty keepalive frame is sent every heartbeat interval. A receiver can therefore see the
// gap left by a full queue, a broken connection or a restart. It also reports a loss when a member falls silent, since
// it cannot know what that member has sent.
//
// On a clean shutdown, a node sends a farewell frame with its final message count. A receiver that is up to date then
// reports no loss, however long the node stays away, unless it misses the node's entire next run.
//
// Most losses only affect messages that were never confirmed to a client. delivery.go identifies the ones that matter.

const (
	// broadcastQueueMax limits the bytes queued for the next frame. Further messages are dropped.
	broadcastQueueMax = transport.QueueMax
	// silenceElections is the number of election timeouts after which a silent member is reported.
	silenceElections = 4
	broadcastHeader  = 1 + 8 + 8 // kind, run of the sender, number of the first message
)

// BroadcastHandler receives what other members broadcast. One goroutine at a time calls its methods, which
// must not block.
type BroadcastHandler interface {
	// Heard receives messages in order. The handler may retain them.
	Heard(from uint64, messages [][]byte)
	// Lost reports a possible gap after the messages heard from a member so far. If from is 0, there has been no leader
	// for so long that this node may be partitioned.
	Lost(from uint64)
}

// numberedHandler is a BroadcastHandler that also receives message numbers, which are the same on all members.
type numberedHandler interface {
	// HeardNumbered is called after Heard, and also for keepalives. run identifies the sender's process, and first is
	// the number of the first message; no lower-numbered message from that run will follow. This node's own keepalives
	// are reported, but its own messages are not.
	HeardNumbered(from, run, first uint64, messages [][]byte)
}

// broadcaster sends broadcasts. It has its own goroutine, so that messages that arrive while it sends one frame go into
// the next. The loop calls tick; add and notify may be called from any goroutine.
type broadcaster struct {
	shared
	receiver   *broadcastReceiver
	deliveries *deliveries
	askLeader  func(request) bool // on the loop
	hasLeader  func() bool        // likewise

	wake  signal
	ticks int // since the last keepalive

	mu           sync.Mutex
	frame        []byte // space for the header, then messages with their lengths; nil if there are no messages
	next         uint64 // the number of the next message
	first        uint64 // the number of the first message in frame
	keepalive    bool   // send a frame even if there are no messages
	wantsReceipt bool   // like keepalive, but also request a receipt

	// uncertain is set if the group stopped with unresolved proposals, which might have produced messages.
	uncertain bool
}

func (b *broadcaster) wire(g *Group) {
	*b = broadcaster{
		shared:     g.shared(),
		receiver:   &g.broadcastReceiver,
		deliveries: &g.deliveries,
		askLeader:  g.requests.send,
		hasLeader:  g.loop.state.hasLeader,
		wake:       newSignal(),
	}
}

// add implements Group.Broadcast.
func (b *broadcaster) add(message []byte) (number uint64) {
	b.mu.Lock()
	switch {
	case b.frame == nil:
		b.frame = make([]byte, broadcastHeader, broadcastHeader+len(message)+binary.MaxVarintLen64)
		b.first = b.next
	case len(b.frame)+len(message) > broadcastQueueMax:
		b.frame = b.frame[:broadcastHeader]
		b.first = b.next + 1
	}
	if b.first <= b.next {
		b.frame = appendBytes(b.frame, message)
	}
	number = b.next
	b.next++
	b.mu.Unlock()
	b.wake.notify()
	return number
}

func (b *broadcaster) nextNumber() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.next
}

// requestReceipts makes a delivery wait for the messages before next.
func (b *broadcaster) requestReceipts(d *delivery, next uint64) {
	if !b.deliveries.end(d, next) {
		return
	}
	b.mu.Lock()
	b.wantsReceipt = true
	b.mu.Unlock()
	b.wake.notify()
}

// await returns the outcome of a delivery.
func (b *broadcaster) await(d *delivery) error {
	select {
	case err := <-d.done:
		return err
	case <-b.life.ctx.Done():
		return ErrUncertain
	}
}

// membersChanged is called by the applier.
func (b *broadcaster) membersChanged(before *membership) {
	b.deliveries.settle()
	b.receiver.membersChanged(before)
}

func (b *broadcaster) notify(message []byte) {
	b.peers.sendAll(transport.Broadcast, append([]byte{frameNotice}, message...))
}

func (b *broadcaster) run() { b.wake.serve(b.life.ctx, b.flush) }

// tick sends a keepalive every heartbeat interval, and requests missing receipts again.
func (b *broadcaster) tick() {
	if !b.receiver.isEnabled() || !b.time.heartbeatDue(&b.ticks) {
		return
	}
	absences, waits := b.deliveries.beat(b.hasLeader())
	for _, r := range absences {
		b.askLeader(r)
	}
	b.mu.Lock()
	b.keepalive = true
	b.wantsReceipt = b.wantsReceipt || waits
	b.mu.Unlock()
	if b.life.stepped {
		b.flush()
	} else {
		b.wake.notify()
	}
}

// flush sends all waiting messages to all members.
func (b *broadcaster) flush() {
	b.mu.Lock()
	frame := b.frame
	first := b.first
	keepalive := b.keepalive
	wantsReceipt := b.wantsReceipt
	if frame == nil {
		frame = make([]byte, broadcastHeader)
		first = b.next
	}
	b.frame = nil
	b.keepalive = false
	b.wantsReceipt = false
	b.mu.Unlock()
	if keepalive {
		b.receiver.reportOwnKeepalive(first)
		b.receiver.reportSilence()
	}
	if len(frame) == broadcastHeader && !keepalive && !wantsReceipt {
		return
	}
	frame[0] = frameBroadcast
	binary.BigEndian.PutUint64(frame[1:], b.peers.process.run)
	binary.BigEndian.PutUint64(frame[9:], first)
	if b.peers.version() < gate.AcknowledgedMessages {
		b.peers.sendAll(transport.Broadcast, frame)
		return
	}
	terms := b.deliveries.headerFor(first, wantsReceipt)
	b.peers.sendAll(transport.Broadcast, terms.appendTo([]byte{frameDelivery}), frame[1:])
}

// withholdFarewell is called if the outcome of a proposal is unknown when the group ends.
func (b *broadcaster) withholdFarewell() { b.uncertain = true }

// sendFarewell announces the final message count. The group's other goroutines must have stopped.
func (b *broadcaster) sendFarewell() {
	if !b.receiver.isEnabled() || !b.peers.supportsFarewell() || b.life.err() != nil || b.uncertain {
		return
	}
	b.flush() // what is left
	frame := binary.BigEndian.AppendUint64([]byte{frameFarewell}, b.peers.process.run)
	b.mu.Lock()
	frame = binary.BigEndian.AppendUint64(frame, b.next) // a message that was added since the flush counts as lost
	b.mu.Unlock()
	b.peers.sendAll(transport.Broadcast, frame)
}

// Two followers may both reach the leader but not each other. A node that stops hearing from a member therefore asks
// the leader for a detour, and the leader passes on that member's broadcasts for as long as the request is renewed.
// Both routes can be active at once; message numbers identify the duplicates. The first release ignores these frames.

// detourElections is the number of election timeouts without a frame from a member after which a node asks for a
// detour. A detour lasts for the same time.
const detourElections = 2

// The leader considers a member down after it has been silent for downElections election timeouts, or for
// downHeartbeats if its connection has broken too.
const downElections, downHeartbeats = 2, 2

// receiptLagMax bounds the receipts that wait for an entry to be applied. A node that lags by more entries is asked
// again with the next heartbeat.
const receiptLagMax = 1024

// detour is a route through this node for the broadcasts of one member to another.
type detour struct{ from, to uint64 }

// broadcastReceiver delivers the broadcasts of other members, and detects losses. It is safe for concurrent use.
type broadcastReceiver struct {
	shared
	handler BroadcastHandler  // nil if this node ignores broadcasts
	missed  func(from uint64) // see Config.Missed
	links   *linkStates
	leader  func() uint64
	process func(id uint64) processID // see runs.current

	mu         sync.Mutex // guards the following, and is held while the handler is called
	sources    map[uint64]*broadcastSource
	leadership broadcastSource          // tracks when this node last knew a leader
	detours    map[detour]time.Duration // when each detour ends
}

func (b *broadcastReceiver) wire(g *Group) {
	*b = broadcastReceiver{
		shared:  g.shared(),
		handler: g.cfg.Broadcasts,
		missed:  g.cfg.Missed,
		links:   &g.links.states,
		leader:  func() uint64 { return g.view.get().Leader },
		process: g.runs.current,
		sources: map[uint64]*broadcastSource{},
		detours: map[detour]time.Duration{},
	}
}

// broadcastSource is what this node knows about the messages of another member.
type broadcastSource struct {
	run, before uint64 // the member's current and previous run; 0 if unknown
	next        uint64 // number of the next message
	heard       time.Duration
	direct      time.Duration // when the last frame came from the member itself
	passedOn    time.Duration // when the last frame came through the leader, or 0
	silent      bool          // its silence was reported, or needs no report
	left        processID     // the process whose farewell confirmed that nothing is missing, if any

	unawaited bool   // this node was a learner, and no frame since has shown that its deliveries wait for this node
	confirmed uint64 // next, as of the last receipt
	awaited   uint64 // the highest index for which a follow-up receipt is scheduled
}

func (b *broadcastReceiver) isEnabled() bool { return b.handler != nil }

func (b *broadcastReceiver) receiveBroadcast(from uint64, body []byte) {
	b.deliver(from, nil, body, false)
}

func (b *broadcastReceiver) receiveDelivery(from uint64, body []byte) {
	r := reader{b: body}
	if header := readDeliveryHeader(&r); !r.bad {
		b.deliver(from, header, r.b, false)
	}
}

func (b *broadcastReceiver) receiveRelayedBroadcast(_ uint64, body []byte) {
	r := reader{b: body}
	if origin := r.uint64(); !r.bad && b.isPeer(origin) {
		b.deliver(origin, nil, r.b, true)
	}
}

func (b *broadcastReceiver) receiveRelayedDelivery(_ uint64, body []byte) {
	r := reader{b: body}
	if origin, header := r.uint64(), readDeliveryHeader(&r); !r.bad && b.isPeer(origin) {
		b.deliver(origin, header, r.b, true)
	}
}

func (b *broadcastReceiver) isPeer(id uint64) bool { return id != b.peers.self && b.peers.isMember(id) }

func (b *broadcastReceiver) receiveNotice(from uint64, message []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isEnabled() {
		b.handler.Heard(from, [][]byte{message})
	}
}

func (b *broadcastReceiver) receiveDetour(from uint64, body []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var id uint64
	if decodeNumbers(body, &id) && b.peers.isMember(id) && id != from {
		b.detours[detour{id, from}] = b.time.now() + detourElections*b.time.election()
	}
}

func (b *broadcastReceiver) receiveFarewell(from uint64, body []byte) {
	r := reader{b: body}
	run, next := r.uint64(), r.uint64()
	if r.bad || !b.isEnabled() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.source(from, b.time.now()); run == s.run && next == s.next {
		s.left = b.process(from)
		s.silent = true
	}
}

// seemsDown reports whether another member has stopped, as far as this node can tell.
func (b *broadcastReceiver) seemsDown(id uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.sources[id]
	if s == nil {
		return false
	}
	silence := b.time.now() - s.heard
	broken := s.run != 0 && !b.links.get(id).connected
	return s.silent || silence > downElections*b.time.election() ||
		broken && silence > downHeartbeats*b.time.heartbeat()
}

// membersChanged calls Config.Missed if this node has been marked absent. It also does so if this node was demoted
// while a member was silent, because that member's deliveries no longer wait for it.
func (b *broadcastReceiver) membersChanged(before *membership) {
	b.mu.Lock()
	defer b.mu.Unlock()
	self, now := b.peers.self, b.peers.members()
	missed := now.Attendance[self].absences() != before.Attendance[self].absences()
	was, _ := before.find(self)
	demoted := before.hasReceipts(self) && !now.hasReceipts(self)
	for _, s := range b.sources {
		missed = missed || demoted && s.silent
		s.unawaited = s.unawaited || was.Learner // even if the source has been silent since
	}
	if missed {
		b.missed(self)
	}
}

// reportOwnKeepalive passes this node's own keepalive to the local handler.
func (b *broadcastReceiver) reportOwnKeepalive(first uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if h, ok := b.handler.(numberedHandler); ok {
		h.HeardNumbered(b.peers.self, b.peers.process.run, first, nil)
	}
}

// reportSilence reports members that have been silent for too long. Their messages may not reach this node, and a
// member that has crashed may have lost its last ones.
func (b *broadcastReceiver) reportSilence() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, members := b.time.now(), b.peers.members()
	for id, s := range b.sources {
		if _, ok := members.find(id); !ok {
			delete(b.sources, id)
			if !s.silent { // its frames are dropped from now on, so its last messages may be missing
				b.reportLoss(id, !b.isAwaitedBy(s))
			}
		}
	}
	if b.leader() != 0 {
		b.leadership = broadcastSource{heard: now}
	}
	if b.becameSilent(&b.leadership, now) {
		b.reportLoss(0, true)
	}
	for _, m := range members.Members {
		if m.ID == b.peers.self {
			continue
		}
		s := b.source(m.ID, now)
		b.askForDetour(m.ID, s, now)
		if b.becameSilent(s, now) {
			b.reportLoss(m.ID, !b.isAwaitedBy(s))
		}
	}
}

// isAwaitedBy reports whether the deliveries of a member have waited for this node since its last frame.
func (b *broadcastReceiver) isAwaitedBy(s *broadcastSource) bool {
	return !s.unawaited && b.peers.members().hasReceipts(b.peers.self)
}

// reportLoss reports that messages may be lost. promised means that some may be part of a delivery that succeeds.
func (b *broadcastReceiver) reportLoss(from uint64, promised bool) {
	b.handler.Lost(from)
	if promised {
		b.missed(from)
	}
}

// deliver passes a frame's new messages to the handler. passedOn is set if the frame came through the leader. Frames
// from a broken connection may arrive after those from its replacement. terms is nil if the sender's cluster version
// predates receipts, which can also happen while it replays its log.
func (b *broadcastReceiver) deliver(from uint64, terms *deliveryHeader, body []byte, passedOn bool) {
	r := reader{b: body}
	run, first := r.uint64(), r.uint64()
	var messages [][]byte
	for len(r.b) > 0 && !r.bad {
		messages = append(messages, r.bytes())
	}
	if r.bad || run == 0 || !b.isEnabled() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.time.now()
	s := b.source(from, now)
	if passedOn {
		s.passedOn = now
	} else {
		s.direct = now
		b.passOn(from, terms, body)
	}
	if run == s.before {
		return
	}
	if !passedOn && run == s.run && first > s.next && s.passedOn > 0 && now-s.passedOn < b.time.election() {
		return // the missing messages and these will still arrive through the leader
	}
	lostEnd := false // of the previous run
	if run != s.run {
		current := b.process(from)
		lostEnd = s.run != 0 && (current.run != run || !current.follows(s.left))
		s.before = s.run
		s.run = run
		s.next = 0
		s.awaited = 0
	}
	if lostEnd || first > s.next {
		unknown := lostEnd || terms == nil
		b.reportLoss(from, unknown && !b.isAwaitedBy(s) || terms != nil && terms.promised > s.next)
	}
	if first < s.next {
		messages = messages[min(s.next-first, uint64(len(messages))):]
		first = s.next
	}
	s.next = first + uint64(len(messages))
	s.heard = now
	s.silent = false
	s.left = processID{}
	s.unawaited = !b.peers.members().hasReceipts(b.peers.self) || s.unawaited && !terms.hasVoter(b.peers.self)
	if len(messages) > 0 {
		b.handler.Heard(from, messages)
	}
	if h, ok := b.handler.(numberedHandler); ok {
		h.HeardNumbered(from, run, first, messages)
	}
	if terms != nil && terms.wantsReceipt {
		b.sendReceipt(from, s, terms.applied, passedOn)
	}
}

// sendReceipt sends a receipt to a member now, and another once index is applied. Receipts are also routed through the
// leader if the request came that way, or if the same messages were already confirmed.
func (b *broadcastReceiver) sendReceipt(to uint64, s *broadcastSource, index uint64, passedOn bool) {
	run := s.run
	next := s.next
	indirect := passedOn || s.confirmed == s.next
	s.confirmed = next
	send := func() {
		frame := encodeNumbers(frameReceipt, b.peers.self, to, run, next, b.index.applied())
		b.peers.send(to, frame)
		if leader := b.leader(); indirect && leader != 0 && leader != to && leader != b.peers.self {
			b.peers.send(leader, frame)
		}
	}
	if index > s.awaited && b.index.lag(index) <= receiptLagMax {
		s.awaited = index
		b.index.whenApplied(&appliedWaiter{index: index, then: func(error) { send() }})
	}
	send()
}

// source returns what is known about a member.
func (b *broadcastReceiver) source(id uint64, now time.Duration) *broadcastSource {
	s := b.sources[id]
	if s == nil {
		s = &broadcastSource{heard: now, direct: now}
		b.sources[id] = s
	}
	return s
}

// becameSilent reports whether a source has become silent. It returns true once for each silence.
func (b *broadcastReceiver) becameSilent(s *broadcastSource, now time.Duration) bool {
	if s.silent || now-s.heard <= silenceElections*b.time.election() {
		return false
	}
	s.silent = true
	return true
}

// askForDetour asks the leader for the broadcasts of a member that this node does not hear.
func (b *broadcastReceiver) askForDetour(id uint64, s *broadcastSource, now time.Duration) {
	leader := b.leader()
	if now-s.direct > detourElections*b.time.election() && leader != 0 && leader != id && leader != b.peers.self {
		b.peers.send(leader, encodeNumbers(frameDetour, id))
	}
}

// passOn relays a member's frame to the nodes that have asked for a detour.
func (b *broadcastReceiver) passOn(from uint64, terms *deliveryHeader, body []byte) {
	for way, until := range b.detours {
		switch {
		case b.time.now() > until:
			delete(b.detours, way)
		case way.from == from:
			head := binary.BigEndian.AppendUint64([]byte{framePassedOn}, from)
			if terms != nil {
				head[0] = frameDeliveryPassedOn
				head = terms.appendTo(head)
			}
			b.peers.sendOn(way.to, transport.Broadcast, head, body)
		}
	}
}
