package raftnode

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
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
	// idleElections is the number of election timeouts after which a learner without subscribers logs its absence.
	idleElections     = 8
	broadcastHeadSize = 1 + 8 + 8 // kind, run of the sender, number of the first message
)

// BroadcastHandler receives what other members broadcast. One goroutine at a time calls its methods, which
// must not block.
type BroadcastHandler interface {
	// Heard receives messages in order. The handler may retain them.
	Heard(from uint64, messages [][]byte)
	// Lost reports a possible gap after the messages heard from a member so far. If from is 0, there has been no leader
	// for so long that this node may be partitioned.
	Lost(from uint64)
	// HeardNumbered is called after Heard, and also for keepalives. run identifies the sender's process, and first is
	// the number of the first message; no lower-numbered message from that run will follow. This node's own keepalives
	// are reported, but its own messages are not. The numbers are the same on all members.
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
	listens    func() bool        // see Config.Listens

	wake           signal
	ticks          int // since the last keepalive
	idleHeartbeats int // for which senders have waited for this learner in vain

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
		listens:    g.cfg.Listens,
		wake:       newSignal(),
	}
}

// add implements Group.Broadcast.
func (b *broadcaster) add(message []byte) (number uint64) {
	b.mu.Lock()
	switch {
	case b.frame == nil:
		b.frame = make([]byte, broadcastHeadSize, broadcastHeadSize+len(message)+binary.MaxVarintLen64)
		b.first = b.next
	case len(b.frame)+len(message) > broadcastQueueMax:
		// Drop this message and the queued ones. Receivers see the gap in the numbers.
		b.frame = b.frame[:broadcastHeadSize]
		b.first = b.next + 1
	}
	if b.first <= b.next { // the message was not dropped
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
	absences, waits := b.deliveries.heartbeat(b.hasLeader())
	for _, r := range absences {
		b.askLeader(r)
	}
	b.leaveIfIdle()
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

// leaveIfIdle stops the senders from waiting for a learner that has had no subscribers for a while.
func (b *broadcaster) leaveIfIdle() {
	ms := b.peers.members()
	b.idleHeartbeats = countStreak(b.idleHeartbeats, ms.isAttendingLearner(b.peers.self) && !b.listens())
	if b.idleHeartbeats*b.time.heartbeatTicks > idleElections*b.time.electionTicks {
		b.idleHeartbeats = 0
		b.askLeader(request{Attendance: new(ms.nextAttendance(b.peers.self)), Overdue: true})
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
		frame = make([]byte, broadcastHeadSize)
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
	if len(frame) == broadcastHeadSize && !keepalive && !wantsReceipt {
		return
	}
	frame[0] = frameBroadcast
	binary.BigEndian.PutUint64(frame[1:], b.peers.process.run)
	binary.BigEndian.PutUint64(frame[9:], first)
	if b.peers.version() < gate.AcknowledgedMessages {
		b.peers.sendAll(transport.Broadcast, frame)
		return
	}
	header := b.deliveries.headerFor(first, wantsReceipt)
	b.peers.sendAll(transport.Broadcast, header.appendTo([]byte{frameDelivery}), frame[1:])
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
// the leader for a detour, and the leader relays that member's broadcasts for as long as the request is renewed.
// Both routes can be active at once; message numbers identify the duplicates.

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
	awaited atomic.Uint64             // the lowest log index for which a frame is held, or 0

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
	run, previousRun uint64 // 0 if unknown
	next             uint64 // the number of the next message

	heardAt   time.Duration // when the last frame was accepted
	directAt  time.Duration // when the last frame came from the member itself
	relayedAt time.Duration // when the last frame came through the leader, or 0
	silent    bool          // its silence was reported, or needs no report
	departed  processID     // the process whose farewell confirmed that nothing is missing, if any

	// mayIgnoreUs is set if the member's deliveries may succeed without a receipt from this node. That is so for a
	// learner, until a frame shows that the member knows of its promotion or its attendance.
	mayIgnoreUs   bool
	receiptNext   uint64 // next, as of the last receipt
	followUpIndex uint64 // the highest log index at which another receipt is scheduled

	held      []receivedFrame // see order.go
	heldBytes int
}

// receivedFrame is a decoded frameBroadcast or frameDelivery.
type receivedFrame struct {
	// header is nil if the sender's cluster version predates receipts, which can also happen while it replays its log.
	header     *deliveryHeader
	run, first uint64 // first is the number of the first message
	messages   [][]byte
	size       int
	relayed    bool // it came through the leader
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
		s.departed = b.process(from)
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
	silence := b.time.now() - s.heardAt
	broken := s.run != 0 && !b.links.get(id).connected
	return s.silent || silence > downElections*b.time.election() ||
		broken && silence > downHeartbeats*b.time.heartbeat()
}

// membersChanged calls Config.Missed when deliveries stop waiting for this node, because it is absent or was demoted.
func (b *broadcastReceiver) membersChanged(before *membership) {
	b.mu.Lock()
	defer b.mu.Unlock()
	self, now := b.peers.self, b.peers.members()
	absent := now.Attendance[self].absences() != before.Attendance[self].absences()
	demoted := before.hasReceipts(self) && !now.hasReceipts(self)
	was, _ := before.find(self)
	wasIgnored := was.Learner && !before.hasReceipts(self)
	for _, s := range b.sources {
		s.mayIgnoreUs = s.mayIgnoreUs || wasIgnored // even if the source has been silent since
	}
	// A learner's subscribers from before this version have not attended.
	upgraded := was.Learner && before.version() < gate.OrderedMessages && now.version() >= gate.OrderedMessages
	if absent || demoted || upgraded {
		b.missed(self)
	}
}

// reportOwnKeepalive passes this node's own keepalive to the local handler.
func (b *broadcastReceiver) reportOwnKeepalive(first uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.handler.HeardNumbered(b.peers.self, b.peers.process.run, first, nil)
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
		b.leadership = broadcastSource{heardAt: now}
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
		if s.silent { // its next keepalive shows the gap
			s.held = nil
			s.heldBytes = 0
		}
	}
}

// isAwaitedBy reports whether the deliveries of a member have waited for this node since its last frame.
func (b *broadcastReceiver) isAwaitedBy(s *broadcastSource) bool {
	return !s.mayIgnoreUs && b.peers.members().hasReceipts(b.peers.self)
}

// reportLoss reports that messages may be lost. mayBeConfirmed means that some may belong to a successful delivery.
func (b *broadcastReceiver) reportLoss(from uint64, mayBeConfirmed bool) {
	b.handler.Lost(from)
	if mayBeConfirmed {
		b.missed(from)
	}
}

// deliver handles a frame that has just arrived.
func (b *broadcastReceiver) deliver(from uint64, header *deliveryHeader, body []byte, relayed bool) {
	run, first, messages, ok := decodeBroadcast(body)
	if !ok || !b.isEnabled() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.time.now()
	s := b.source(from, now)
	if relayed {
		s.relayedAt = now
	} else {
		s.directAt = now
		b.relay(from, header, body)
	}
	f := receivedFrame{header: header, run: run, first: first, messages: messages, size: len(body), relayed: relayed}
	if len(s.held) > 0 || f.follows() > b.index.applied() {
		b.hold(s, f)
	} else {
		b.accept(from, s, f)
	}
}

// accept passes a frame's new messages to the handler.
//
// Frames may arrive twice and out of order: a detour duplicates them, and those from a broken connection may follow
// those from its replacement.
func (b *broadcastReceiver) accept(from uint64, s *broadcastSource, f receivedFrame) {
	header, now := f.header, b.time.now()
	run, first := f.run, f.first
	messages, relayed := f.messages, f.relayed
	if run == s.previousRun {
		return
	}
	hasDetour := s.relayedAt > 0 && now-s.relayedAt < b.time.election()
	if hasDetour && !relayed && run == s.run && first > s.next {
		return // this frame has overtaken the detour, which will bring both the missing messages and these
	}

	lostPreviousRun := run != s.run && s.beginRun(run, b.process(from))
	if lostPreviousRun || first > s.next {
		// The header tells which messages of this run matter. Any other message is harmless only if the sender's
		// deliveries have waited for this node.
		unexplained := (lostPreviousRun || header == nil) && !b.isAwaitedBy(s)
		b.reportLoss(from, unexplained || header != nil && header.harmlessFrom > s.next)
	}
	if first < s.next { // drop the duplicates
		messages = messages[min(s.next-first, uint64(len(messages))):]
		first = s.next
	}
	s.next = first + uint64(len(messages))
	s.heardAt = now
	s.silent = false
	s.departed = processID{}
	s.mayIgnoreUs = !b.peers.members().hasReceipts(b.peers.self) || s.mayIgnoreUs && !header.hasVoter(b.peers.self)

	if len(messages) > 0 {
		b.handler.Heard(from, messages)
	}
	b.handler.HeardNumbered(from, run, first, messages)
	if header != nil && header.wantsReceipt {
		b.sendReceipt(from, s, header.applied, relayed)
	}
}

// decodeBroadcast decodes the body of a frameBroadcast. first is the number of the first message.
func decodeBroadcast(body []byte) (run, first uint64, messages [][]byte, ok bool) {
	r := reader{b: body}
	run, first = r.uint64(), r.uint64()
	for len(r.b) > 0 && !r.bad {
		messages = append(messages, r.bytes())
	}
	return run, first, messages, !r.bad && run != 0
}

// beginRun switches to another run of the member, whose latest admitted process is current. It reports whether earlier
// messages may be missing, as they may unless the new process directly follows one that said farewell.
func (s *broadcastSource) beginRun(run uint64, current processID) (lost bool) {
	lost = s.run != 0 && (current.run != run || !current.follows(s.departed))
	s.previousRun = s.run
	s.run = run
	s.next = 0
	s.followUpIndex = 0
	return lost
}

// sendReceipt sends a receipt to a member now, and another once index is applied. Receipts are also routed through the
// leader if the request came that way, or if it is a repetition, which suggests that the direct route is broken.
func (b *broadcastReceiver) sendReceipt(to uint64, s *broadcastSource, index uint64, relayed bool) {
	run, next := s.run, s.next // send may run later, without the lock
	viaLeader := relayed || s.receiptNext == next
	s.receiptNext = next
	send := func() {
		frame := encodeNumbers(frameReceipt, b.peers.self, to, run, next, b.index.applied())
		b.peers.send(to, frame)
		if leader := b.leader(); viaLeader && leader != 0 && leader != to && leader != b.peers.self {
			b.peers.send(leader, frame)
		}
	}
	if index > s.followUpIndex && b.index.lag(index) <= receiptLagMax {
		s.followUpIndex = index
		b.index.whenApplied(&appliedWaiter{index: index, then: func(error) { send() }})
	}
	send()
}

// source returns what is known about a member.
func (b *broadcastReceiver) source(id uint64, now time.Duration) *broadcastSource {
	s := b.sources[id]
	if s == nil {
		s = &broadcastSource{heardAt: now, directAt: now}
		b.sources[id] = s
	}
	return s
}

// becameSilent reports whether a source has become silent. It returns true once for each silence.
func (b *broadcastReceiver) becameSilent(s *broadcastSource, now time.Duration) bool {
	if s.silent || now-s.heardAt <= silenceElections*b.time.election() {
		return false
	}
	s.silent = true
	return true
}

// askForDetour asks the leader for the broadcasts of a member that this node does not hear.
func (b *broadcastReceiver) askForDetour(id uint64, s *broadcastSource, now time.Duration) {
	leader := b.leader()
	if now-s.directAt > detourElections*b.time.election() && leader != 0 && leader != id && leader != b.peers.self {
		b.peers.send(leader, encodeNumbers(frameDetour, id))
	}
}

// relay passes on a member's frame to the nodes that have asked for a detour.
func (b *broadcastReceiver) relay(from uint64, header *deliveryHeader, body []byte) {
	for route, until := range b.detours {
		switch {
		case b.time.now() > until:
			delete(b.detours, route)
		case route.from == from:
			head := binary.BigEndian.AppendUint64([]byte{frameRelayedBroadcast}, from)
			if header != nil {
				head[0] = frameRelayedDelivery
				head = header.appendTo(head)
			}
			b.peers.sendOn(route.to, transport.Broadcast, head, body)
		}
	}
}
