package nodeinfo

import (
	"encoding/binary"

	"redoubt/fsm"
)

// BroadcastHandler receives broadcasts from other nodes, which bypass the log. Its methods are never called
// concurrently, and must not block.
type BroadcastHandler interface {
	// Heard delivers a node's messages in order.
	Heard(from uint64, messages [][]byte)
	// Lost reports that messages from a node may have been lost. Node 0 means any node.
	Lost(from uint64)
	// Missed reports that this node may lack a message that is acknowledged to its publisher. from is 0 if the node may
	// be cut off from the log too.
	Missed(from uint64)
	// HeardNumbered is that of raftnode.BroadcastHandler.
	HeardNumbered(from, run, first uint64, messages [][]byte)
	// HasSubscribers tells a learner whether publishers must keep waiting for it.
	HasSubscribers() bool
}

// Deliveries confirms that published messages reach the other nodes: see docs/internals/design/pubsub.md. Begin and
// Attend return the same errors as a read.
type Deliveries interface {
	// Begin must be called before broadcasting messages, and finish exactly once afterwards. finish waits until every
	// node has either received the messages or is certain to notify its MissHandler. If it cannot confirm that, it
	// returns ErrUncertain. On every node, the messages follow those of all writes acknowledged before Begin.
	Begin() (finish func() error, err error)
	// Attend must be called before subscribing. It blocks until this node has applied all acknowledged writes and
	// publishers are waiting for its receipts. After subscribing, the caller must check stillAttends, and unsubscribe
	// if it returns false.
	Attend() (stillAttends func() bool, err error)
}

// The first byte of a message between nodes is its kind.
const (
	messageToChannel = 1
	messageToShard   = 2
	// MessageAboutQueue is about the queue of blocked clients. Package server defines the rest of its bytes.
	MessageAboutQueue = 3
	// MessageAboutSubscriptions says how many subscribers there are. Package server defines the rest of its bytes.
	MessageAboutSubscriptions = 4
	// MessageAboutSettings has the values that a node was started with. Package settings defines the rest of its bytes.
	MessageAboutSettings = 5
	// MessageAboutWatches orders the clients that watch a contended key. Package contention defines the rest of its
	// bytes.
	MessageAboutWatches = 6
	// MessageAboutClaims says whether a node serves clients as their master. Package topology defines the rest of its
	// bytes.
	MessageAboutClaims = 7
	// MessageAboutOrder is a fence between published messages. Package pubsub defines the rest of its bytes.
	MessageAboutOrder = 8
)

// EncodeMessage encodes a published message for the other nodes.
func EncodeMessage(m fsm.Message) []byte {
	b := make([]byte, 0, 1+binary.MaxVarintLen64+len(m.Channel)+len(m.Text))
	kind := byte(messageToChannel)
	if m.Shard {
		kind = messageToShard
	}
	b = binary.AppendUvarint(append(b, kind), uint64(len(m.Channel)))
	return append(append(b, m.Channel...), m.Text...)
}

// DecodeMessage decodes a message of EncodeMessage, which then shares memory with b. ok is false for other
// kinds of messages, which later versions may send.
func DecodeMessage(b []byte) (m fsm.Message, ok bool) {
	if len(b) == 0 || b[0] != messageToChannel && b[0] != messageToShard {
		return m, false
	}
	size, n := binary.Uvarint(b[1:])
	rest := b[1+max(n, 0):]
	if n <= 0 || size > uint64(len(rest)) {
		return m, false
	}
	return fsm.Message{Channel: rest[:size], Text: rest[size:], Shard: b[0] == messageToShard}, true
}
