package raftnode

import (
	"encoding/binary"
	"encoding/json"
)

// The first byte of a frame between nodes is its kind.
const (
	frameRaft       = 1 // a raft message: see message.go
	frameForward    = 2 // proposals, from a follower to the leader
	frameForwardAck = 3 // the leader has received them
	frameRead       = 4 // a follower asks the leader for a read index
	frameReadResp   = 5
	frameAnnounce   = 6  // a Member, as JSON: the sender, to be logged, or a member that has moved
	frameRequest    = 7  // a request for the leader, as JSON: see request.go
	frameAnswer     = 8  // an answer, as JSON
	frameRemoved    = 9  // tells a node that it was removed
	frameCheck      = 11 // asks a member for the hash of its state after an entry: see corruption.go
	frameCheckResp  = 12
	frameVerdict    = 13 // tells a member that its state is corrupt
	frameAgreed     = 36 // tells a member that a majority had the same hash
	frameSpace      = 14 // a level of free space: a follower's own, or the group's from the leader
	frameBroadcast  = 15 // messages outside the log: see broadcast.go
	frameWall       = 16 // the wall clock of a follower, for the leader: see logtime.go
	frameTime       = 17 // the time of the log and the time of day, from the leader, or for a new one
	frameReceiver   = 18 // a node to which the leader sends a snapshot: see retention.go
	frameTail       = 19 // a report about a node's log: see losttail.go
	frameDetour     = 20 // asks the leader for the broadcasts of a member: see broadcast_receive.go
	framePassedOn   = 21 // a broadcast that the leader relays on such a detour
	frameFarewell   = 22 // the end of a node's broadcasts: see broadcast.go
	frameNotice     = 23 // a message outside the log that may be lost: see Group.Notify
	frameBid        = 30 // a voter asks for leadership: see priority.go
	frameChosen     = 31 // an operator has chosen the receiver to lead
	frameSynced     = 24 // how far a node has synced its log: see durable.go
	frameGossip     = 25 // see Group.Gossip

	frameDelivery         = 26 // a frameBroadcast with deliveryTerms: see delivery.go
	frameDeliveryPassedOn = 27 // a framePassedOn with them
	frameReceipt          = 28 // the answer to both

	frameWhere     = 32 // asks where the receiver reaches the other members: see endpoints.go
	frameEndpoints = 33 // the answer, as JSON
	frameRollCall  = 34 // a call, as JSON: see rollcall.go
	framePresence  = 35 // the answer, as JSON

	frameHealth = 37 // a health.Report
	frameProbe  = 38 // a timestamp and optional padding, on the bulk stream

	frameHistory    = 39 // a history.Report, as JSON
	frameHistoryAsk = 40 // likewise, and the receiver answers with its own

	frameHint = 41 // see Internal.HintLeader
)

// forward is the body of a frameForward. The leader accepts the proposals of an origin in the order of their
// sequence numbers, and each one once. The origin needs no proposals before base. If any from base on are
// missing before first, the leader waits until the origin repeats them.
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

// decodeNumbers decodes such a frame. It returns false unless body has exactly these numbers.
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
