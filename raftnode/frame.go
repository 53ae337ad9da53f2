package raftnode

import (
	"encoding/binary"
	"encoding/json"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/transport"
)

// The first byte of a frame between nodes is its kind. To add a frame:
//
//  1. Give it the next number, and a row in frameHandlers below. Never reuse a number or change a released layout.
//  2. Write the handler as a method of the component that the frame concerns, and send the frame with peerSet.send.
//     Most frames are a few numbers (encodeNumbers) that a component sends on its tick.
//  3. Expect it to be lost: the transport drops frames, and older releases ignore unknown kinds. If the cluster depends
//     on every member handling it, add a gate (docs/internals/design/versions.md).
//
// A component that keeps state per member or per term also implements forget or newTerm: see component in assemble.go.
// spaceMonitor in space.go is a short example of all this. The numbers 10 and 29 are retired.
const (
	frameRaft             = 1  // a raft message: see encodeRaft
	frameForward          = 2  // a follower's proposals: see forward
	frameForwardAck       = 3  // the leader has received them
	frameRead             = 4  // a follower asks the leader for a read index
	frameReadResp         = 5  // the answer
	frameAnnounce         = 6  // a Member: the sender, to be logged, or a member that has moved
	frameRequest          = 7  // a request for the leader
	frameAnswer           = 8  // the answer
	frameRemoved          = 9  // tells a node that it was removed
	frameCheck            = 11 // asks a member for the hash of its state after an entry
	frameCheckResp        = 12 // the answer
	frameVerdict          = 13 // tells a member that its state is corrupt
	frameSpace            = 14 // a level of free space: a follower's own, or the group's from the leader
	frameBroadcast        = 15 // messages that bypass the log
	frameWall             = 16 // a follower's wall clock, for the leader
	frameTime             = 17 // log time and the time of day, from the leader, or for a new one
	frameReceiver         = 18 // names a node to which the leader is sending a snapshot
	frameTail             = 19 // a logReport
	frameDetour           = 20 // asks the leader to relay a member's broadcasts
	frameRelayedBroadcast = 21 // a frameBroadcast that the leader relays
	frameFarewell         = 22 // the end of a node's broadcasts
	frameNotice           = 23 // see Group.Notify
	frameSynced           = 24 // how far a node has synced its log
	frameGossip           = 25 // see Group.Gossip
	frameDelivery         = 26 // a frameBroadcast with a deliveryHeader
	frameRelayedDelivery  = 27 // a frameRelayedBroadcast with a deliveryHeader
	frameReceipt          = 28 // the answer to both
	frameBid              = 30 // a voter asks for leadership
	frameChosen           = 31 // an operator has chosen the receiver to lead
	frameWhere            = 32 // asks where the receiver reaches the other members
	frameEndpoints        = 33 // the answer
	frameRollCall         = 34 // a rollCallRequest
	frameRollCallReply    = 35 // the answer
	frameAgreed           = 36 // tells a member that a majority had the same hash
	frameHealth           = 37 // a health.Report
	frameProbe            = 38 // a timestamp and optional padding, on the bulk stream
	frameHistory          = 39 // a history.Report
	frameHistoryAsk       = 40 // likewise, and the receiver answers with its own
	frameHint             = 41 // see HintLeader
	frameAwaiting         = 42 // whether the sender has an awaited proposal: see logRetention
)

// frameHandlers returns the handlers by kind of frame.
func (g *Group) frameHandlers() []frameHandler {
	l, broadcasts := &g.loop, &g.broadcastReceiver
	return []frameHandler{
		frameRaft:             g.receiveRaft,
		frameForward:          l.proposer.receiveForward,
		frameForwardAck:       threeNumbers(l.forwarder.handleAck),
		frameRead:             l.reads.receiveRequest,
		frameReadResp:         twoNumbers(l.reads.handleResponse),
		frameAnnounce:         jsonBody(l.announcer.handleAnnouncement),
		frameRequest:          jsonBody(g.requests.handleRequest),
		frameAnswer:           jsonBody(g.requests.handleAnswer),
		frameRemoved:          rawBody(g.handleRemoval),
		frameCheck:            oneNumber(g.check.handleRequest),
		frameCheckResp:        threeNumbers(g.check.handleAnswer),
		frameVerdict:          threeNumbers(g.check.handleVerdict),
		frameSpace:            twoNumbers(g.space.handleReport),
		frameBroadcast:        offLoop(broadcasts.receiveBroadcast),
		frameWall:             twoNumbers(g.clock.handleWall),
		frameTime:             threeNumbers(g.clock.handleTime),
		frameReceiver:         threeNumbers(l.retention.handleReport),
		frameTail:             l.tail.receiveReport,
		frameDetour:           offLoop(broadcasts.receiveDetour),
		frameRelayedBroadcast: offLoop(broadcasts.receiveRelayedBroadcast),
		frameFarewell:         offLoop(broadcasts.receiveFarewell),
		frameNotice:           offLoop(broadcasts.receiveNotice),
		frameSynced:           twoNumbers(g.durability.handleReport),
		frameGossip:           offLoop(g.cfg.Gossip),
		frameDelivery:         offLoop(broadcasts.receiveDelivery),
		frameRelayedDelivery:  offLoop(broadcasts.receiveRelayedDelivery),
		frameReceipt:          offLoop(g.deliveries.receiveReceipt),
		frameBid:              threeNumbers(g.priorities.handleBid),
		frameChosen:           oneNumber(g.priorities.handleChosen),
		frameWhere:            offLoop(g.endpoints.receiveRequest),
		frameEndpoints:        offLoop(g.endpoints.receiveAnswer),
		frameRollCall:         jsonBody(g.roll.handleCall),
		frameRollCallReply:    jsonBody(g.roll.handleReply),
		frameAgreed:           oneNumber(g.check.handleAgreement),
		frameHealth:           g.health.receiveReport,
		frameProbe:            rawBody(g.health.handleProbe),
		frameHistory:          g.forks.receiveReport,
		frameHistoryAsk:       g.forks.receiveRequest,
		frameHint:             offLoop(g.receiveHint),
		frameAwaiting:         oneNumber(l.retention.handleAwaiting),
	}
}

// frameHandler decodes the body of a frame on one of the transport's goroutines. It returns what the loop has to do
// about the frame, or nil. A malformed frame is dropped.
//
// By convention, methods named receiveX run on the transport's goroutines, and those named handleX on the loop. The
// functions below turn such methods into frameHandlers.
type frameHandler func(sender transport.Hello, body []byte) (onLoop func())

// offLoop is for a frame that bypasses the loop.
func offLoop(receive func(from uint64, body []byte)) frameHandler {
	return func(sender transport.Hello, body []byte) func() {
		receive(sender.From, body)
		return nil
	}
}

func rawBody(handle func(from uint64, body []byte)) frameHandler {
	return func(sender transport.Hello, body []byte) func() {
		from := sender.From // capturing sender would move it to the heap
		return func() { handle(from, body) }
	}
}

// jsonBody is for a frame from encodeJSON.
func jsonBody[T any](handle func(from uint64, value T)) frameHandler {
	return func(sender transport.Hello, body []byte) func() {
		var value T
		if json.Unmarshal(body, &value) != nil {
			return nil
		}
		from := sender.From
		return func() { handle(from, value) }
	}
}

// oneNumber, twoNumbers and threeNumbers are for a frame from encodeNumbers.
func oneNumber(handle func(from, a uint64)) frameHandler {
	return numbers(1, func(from, a, _, _ uint64) { handle(from, a) })
}

func twoNumbers(handle func(from, a, b uint64)) frameHandler {
	return numbers(2, func(from, a, b, _ uint64) { handle(from, a, b) })
}

func threeNumbers(handle func(from, a, b, c uint64)) frameHandler { return numbers(3, handle) }

func numbers(count int, handle func(from, a, b, c uint64)) frameHandler {
	return func(sender transport.Hello, body []byte) func() {
		var n [3]uint64
		if !decodeNumbers(body, []*uint64{&n[0], &n[1], &n[2]}[:count]...) {
			return nil
		}
		from := sender.From
		return func() { handle(from, n[0], n[1], n[2]) }
	}
}

// forward is the body of a frameForward: see forwarder. first is the sequence number of payloads[0], and base is the
// lowest one that the leader should still wait for.
type forward struct {
	term, origin, base, first uint64
	payloads                  [][]byte
}

// head begins a frame with capacity for size bytes of proposals.
func (f forward) head(size int) []byte {
	b := append(make([]byte, 0, size+64), frameForward)
	b = binary.AppendUvarint(b, f.term)
	b = binary.BigEndian.AppendUint64(b, f.origin)
	b = binary.AppendUvarint(b, f.base)
	return binary.AppendUvarint(b, f.first)
}

func decodeForward(body []byte) (forward, bool) {
	r := reader{b: body}
	f := forward{term: r.uvarint(), origin: r.uint64(), base: r.uvarint(), first: r.uvarint()}
	for len(r.b) > 0 && !r.bad {
		f.payloads = append(f.payloads, r.bytes())
	}
	return f, !r.bad
}

// encodeNumbers encodes a frame that consists of numbers.
func encodeNumbers(kind byte, values ...uint64) []byte {
	b := make([]byte, 1, 1+len(values)*binary.MaxVarintLen64)
	b[0] = kind
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// decodeNumbers decodes the body of an encodeNumbers frame. It returns false unless body holds exactly len(values)
// numbers.
func decodeNumbers(body []byte, values ...*uint64) bool {
	r := reader{b: body}
	for _, v := range values {
		*v = r.uvarint()
	}
	return !r.bad && len(r.b) == 0
}

// encodeJSON encodes frames and log entries that are rare.
func encodeJSON(kind byte, v any) []byte {
	body, err := json.Marshal(v)
	if err != nil {
		panic(err) // impossible for structs of numbers and strings
	}
	return append([]byte{kind}, body...)
}

// Raft messages use a custom encoding. Protobuf would allocate every field and copy all entry data, which costs more
// than sending the message.

// messageHead is the largest size of a message without its context and entries; entryHeadMax is that of an
// entry without its data.
const (
	messageHead  = 2 + 7*binary.MaxVarintLen64
	entryHeadMax = 1 + 3*binary.MaxVarintLen64
)

// encodeRaft encodes a message that decodeRaft accepts. The frame is in two parts: the data of the last
// entry, often the only one, is sent without being copied.
func encodeRaft(m *pb.Message) (frame, data []byte) {
	size := 1 + messageHead + binary.MaxVarintLen64 + len(m.GetContext())
	for _, e := range m.GetEntries() {
		size += entryHeadMax + len(data)
		data = e.GetData()
	}
	b := append(make([]byte, 0, size), frameRaft, byte(m.GetType()), byte(boolBit(m.GetReject())))
	for _, n := range []uint64{
		m.GetFrom(), m.GetTo(), m.GetTerm(), m.GetLogTerm(), m.GetIndex(), m.GetCommit(), m.GetRejectHint(),
	} {
		b = binary.AppendUvarint(b, n)
	}
	b = appendBytes(b, m.GetContext())
	for i, e := range m.GetEntries() {
		if i > 0 {
			b = append(b, m.GetEntries()[i-1].GetData()...)
		}
		b = append(b, byte(e.GetType()))
		b = binary.AppendUvarint(b, e.GetTerm())
		b = binary.AppendUvarint(b, e.GetIndex())
		b = binary.AppendUvarint(b, uint64(len(e.GetData())))
	}
	return b, data
}

func boolBit(b bool) uint8 {
	if b {
		return 1
	}
	return 0
}

// appendBytes appends the length of a value and then the value, whose further parts may be in rest.
func appendBytes(dst, value []byte, rest ...[]byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(value)+sizeOf(rest)))
	dst = append(dst, value...)
	for _, part := range rest {
		dst = append(dst, part...)
	}
	return dst
}

// receivedMessage is a message together with everything that its fields point to, so that it takes one
// allocation.
type receivedMessage struct {
	pb.Message
	kind                                               pb.MessageType
	reject                                             bool
	from, to, term, logTerm, index, commit, rejectHint uint64
}

type receivedEntry struct {
	pb.Entry
	kind        pb.EntryType
	term, index uint64
}

// decodeRaft decodes a raft message from a peer and checks what raft itself does not check. The message
// aliases body.
func decodeRaft(body []byte, from, to uint64) (*pb.Message, bool) {
	r := reader{b: body}
	m := &receivedMessage{kind: pb.MessageType(r.byte())}
	reject := r.byte()
	m.reject = reject == 1
	for _, n := range []*uint64{&m.from, &m.to, &m.term, &m.logTerm, &m.index, &m.commit, &m.rejectHint} {
		*n = r.uvarint()
	}
	context := r.bytes()
	if r.bad || reject > 1 || m.from != from || m.to != to {
		return nil, false
	}
	switch m.kind {
	case pb.MsgApp, pb.MsgAppResp, pb.MsgVote, pb.MsgVoteResp, pb.MsgPreVote, pb.MsgPreVoteResp,
		pb.MsgHeartbeat, pb.MsgTimeoutNow, pb.MsgHeartbeatResp:
	default: // snapshots have a stream of their own; other types are never sent
		return nil, false
	}
	m.Type = &m.kind
	m.From = &m.from
	m.To = &m.to
	m.Term = &m.term
	m.LogTerm = &m.logTerm
	m.Index = &m.index
	m.Commit = &m.commit
	m.Reject = &m.reject
	m.RejectHint = &m.rejectHint
	if len(context) > 0 {
		m.Context = context
	}
	for len(r.b) > 0 && !r.bad {
		e := &receivedEntry{kind: pb.EntryType(r.byte()), term: r.uvarint(), index: r.uvarint()}
		e.Type = &e.kind
		e.Term = &e.term
		e.Index = &e.index
		e.Data = r.bytes()
		m.Entries = append(m.Entries, &e.Entry)
	}
	return &m.Message, !r.bad && wellFormed(&m.Message)
}

// isRaftResponse reports whether a frame carries a raft response, such as a vote or an acknowledgement.
func isRaftResponse(frame []byte) bool {
	return len(frame) > 1 && frame[0] == frameRaft && raft.IsResponseMsg(pb.MessageType(frame[1]))
}
