package raftnode

import (
	"encoding/binary"
	"sync"
	"time"

	"redoubt/raftnode/transport"
)

// Two followers may both reach the leader but not each other. The leader then relays their broadcasts: a node that does
// not hear a member keeps asking the leader for a detour, until it hears that member directly. Both routes may be open
// for a while, and the numbers in the frames identify duplicates. Builds of the first release ignore these frames.

// detourElections is the number of election timeouts without a frame from a member after which a node asks for a
// detour. A detour lasts for the same time.
const detourElections = 2

// detour is a route through this node for the broadcasts of one member to another.
type detour struct{ from, to uint64 }

// broadcastReceiver delivers the broadcasts of other members, and detects losses. It is safe for concurrent use.
type broadcastReceiver struct {
	peers   *peerSet
	time    *timing
	handler BroadcastHandler // nil if this node ignores broadcasts
	leader  func() uint64
	process func(id uint64) processID // see runs.current

	mu         sync.Mutex // held while the handler is called, and by the callers of all methods below reportSilence
	sources    map[uint64]*broadcastSource
	leadership broadcastSource          // tracks when this node last knew a leader
	detours    map[detour]time.Duration // when each detour ends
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
}

func (b *broadcastReceiver) isEnabled() bool { return b.handler != nil }

// receive handles a frame about broadcasts.
func (b *broadcastReceiver) receive(from uint64, kind byte, body []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := reader{b: body}
	switch {
	case kind == frameDetour:
		var id uint64
		if decodeNumbers(body, &id) && b.peers.isMember(id) && id != from {
			b.detours[detour{id, from}] = b.time.now() + detourElections*b.time.election()
		}
	case !b.isEnabled():
	case kind == frameBroadcast:
		b.deliver(from, body, false)
	case kind == frameNotice:
		b.handler.Heard(from, [][]byte{body})
	case kind == framePassedOn:
		if sender := r.uint64(); b.peers.isMember(sender) && !r.bad && sender != b.peers.self {
			b.deliver(sender, r.b, true)
		}
	case kind == frameFarewell:
		if run, next := r.uint64(), r.uint64(); !r.bad {
			if s := b.source(from, b.time.now()); run == s.run && next == s.next {
				s.left, s.silent = b.process(from), true
			}
		}
	}
}

// reportSilence reports members that have been silent for long. Their messages may not reach this node, and a
// member that has crashed may have lost its last ones.
func (b *broadcastReceiver) reportSilence() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, members := b.time.now(), b.peers.members()
	for id, s := range b.sources {
		if _, ok := members.find(id); !ok {
			delete(b.sources, id)
			if !s.silent { // its frames are dropped from now on, so its last messages may be missing
				b.handler.Lost(id)
			}
		}
	}
	if b.leader() != 0 {
		b.leadership = broadcastSource{heard: now}
	}
	if b.becameSilent(&b.leadership, now) {
		b.handler.Lost(0)
	}
	for _, m := range members.Members {
		if m.ID == b.peers.self {
			continue
		}
		b.askForDetour(m.ID, b.source(m.ID, now), now)
		if b.becameSilent(b.source(m.ID, now), now) {
			b.handler.Lost(m.ID)
		}
	}
}

// deliver passes the new messages of a frame to the handler. passedOn means that the frame came through the leader.
// Frames of a broken stream may arrive after the first frames of its successor.
func (b *broadcastReceiver) deliver(from uint64, body []byte, passedOn bool) {
	r := reader{b: body}
	run, first := r.uint64(), r.uint64()
	var messages [][]byte
	for len(r.b) > 0 && !r.bad {
		messages = append(messages, r.bytes())
	}
	if r.bad || run == 0 {
		return
	}
	now := b.time.now()
	s := b.source(from, now)
	if passedOn {
		s.passedOn = now
	} else {
		s.direct = now
		b.passOn(from, body)
	}
	if run == s.before {
		return
	}
	if !passedOn && run == s.run && first > s.next && s.passedOn > 0 && now-s.passedOn < b.time.election() {
		return // the missing messages and these will still arrive through the leader
	}
	lost := first > s.next
	if run != s.run {
		// Messages from before the first contact, or from the end of the previous run, may be missing.
		current := b.process(from)
		lost = s.run != 0 && (current.run != run || !current.follows(s.left)) || first > 0
		s.run, s.before, s.next = run, s.run, first
	}
	if first < s.next {
		messages = messages[min(s.next-first, uint64(len(messages))):]
		first = s.next
	}
	s.next = first + uint64(len(messages))
	s.heard, s.silent, s.left = now, false, processID{}
	if lost {
		b.handler.Lost(from)
	}
	if len(messages) > 0 {
		b.handler.Heard(from, messages)
	}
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
func (b *broadcastReceiver) passOn(from uint64, body []byte) {
	for way, until := range b.detours {
		switch {
		case b.time.now() > until:
			delete(b.detours, way)
		case way.from == from:
			head := binary.BigEndian.AppendUint64([]byte{framePassedOn}, from)
			b.peers.transport.Send(way.to, transport.Broadcast, head, body)
		}
	}
}
