package transport

import (
	"fmt"
	"time"

	"redoubt/internal/cluster/history"
)

// Class is a traffic class. Each class has its own ordered connection to every peer, so that urgent frames do not queue
// behind large ones.
type Class uint8

const (
	// Control is for heartbeats, votes, acknowledgements and read barriers.
	Control Class = iota
	// Bulk is for log entries and forwarded proposals.
	Bulk
	// Broadcast is for messages outside the log: see raftnode.Group.Broadcast.
	Broadcast
	// Classes is the number of classes.
	Classes
)

// Handler receives frames and events. Its methods may be called concurrently.
type Handler interface {
	// Hello returns the description of this node for the handshake with another one.
	Hello(to uint64) Hello
	// Admit decides whether to accept a node, given its hello. Both sides of a connection call it, before any
	// frame is sent.
	Admit(hello Hello) error
	// AdmitRelay decides whether to serve clients of another node. That node may not have opened its log yet, so its
	// hello has no Run, Starts, Last and Term.
	AdmitRelay(hello Hello) error
	// Receive handles a frame from the process identified by from, and takes ownership of the frame. It returns false,
	// which closes the stream, if another process has replaced the sender.
	Receive(from Hello, frame []byte) bool
	// ReceiveSnapshot handles a snapshot. next returns its chunks, and io.EOF after the last one.
	ReceiveSnapshot(from uint64, next func() ([]byte, error)) error
	// PeerUp and PeerDown report that a peer can be reached, or why it cannot be any more.
	PeerUp(id uint64)
	PeerDown(id uint64, err error)
	// Unreached reports why an attempt to reach a peer at an address has failed. It is called after each attempt.
	Unreached(id uint64, addr string, err error)
	// Refused reports that this node or the peer rejects the other, and why. It is called after each attempt.
	Refused(id uint64, err *RefusedError)
}

// Hello describes a node in the handshake of every stream. It is sent as JSON, with these field names.
type Hello struct {
	Version     uint32 // the newest cluster version that From supports
	VersionMin  uint32 // the version that From requires of the builds of its peers
	ClusterID   uint64
	From, To    uint64
	Incarnation uint64 // of From
	// Addr is the address of From. The receiver's log may have an old one, or may not have From yet.
	Addr string `json:",omitempty"`
	// Listen is the address on which From listens. It helps to find a node that has moved but still advertises its
	// former Addr. The host is empty if From listens on all interfaces; the receiver then fills in the source of the
	// connection.
	Listen string `json:",omitempty"`
	// Program is the description of the program on From: see raftnode.Program.
	Program []byte `json:",omitempty"`
	// ClientTLSAddr is the address of From for clients with TLS, "" if there is none.
	ClientTLSAddr string `json:",omitempty"`
	// SentinelAddr and SentinelTLSAddr are the addresses at which From answers as a Redis Sentinel, "" if there are
	// none.
	SentinelAddr    string `json:",omitempty"`
	SentinelTLSAddr string `json:",omitempty"`
	// Run is the sending process's random ID, and Starts is its data directory's start count. Last is its last log
	// index, and Term its term at that time.
	Run    uint64 `json:",omitempty"`
	Starts uint64 `json:",omitempty"`
	Last   uint64 `json:",omitempty"`
	Term   uint64 `json:",omitempty"`
	// Listed is the sender's applied index, if its membership at that index lists Incarnation. Knows is the receiver's
	// incarnation according to that membership.
	Listed uint64 `json:",omitempty"`
	Knows  uint64 `json:",omitempty"`
	// RollCall is always set. Without it, release 0.11.0 would stop without asking the sender.
	RollCall bool `json:",omitempty"`

	Traits `json:"Internal,omitzero"`
}

// Traits are the part of a Hello that only package raftnode interprets.
type Traits struct {
	// Promise is how long From withholds its vote after it has answered a heartbeat.
	Promise time.Duration `json:",omitempty"`
	// ReadsByRound indicates that the reads of From must not rely on the leader's lease.
	ReadsByRound bool `json:",omitempty"`
	// Monitors indicates that the sender sends health reports, and supports pings on frame streams.
	Monitors bool `json:",omitempty"`
	// History describes the log of From.
	History *history.Report `json:",omitempty"`
}

// RefusedError indicates why a node rejects another one. It is sent between nodes as JSON.
type RefusedError struct {
	Code   RefusedCode
	Node   uint64 // the node that is rejected
	Detail string
	// The evidence for RefusedIncarnation and RefusedRemoved.
	By     uint64 `json:",omitempty"` // the incarnation of the node that refuses
	Index  uint64 `json:",omitempty"` // a committed index at which the member has another incarnation
	Former bool   `json:",omitempty"` // the log lists the refused incarnation as a former member

	Fork `json:"Internal,omitzero"`
}

// Fork is the evidence for a refusal between two nodes whose histories have forked.
type Fork struct {
	History *history.Report `json:",omitempty"` // describes the log of the node that refuses
}

// RefusedCode is the kind of a refusal.
type RefusedCode uint8

// The kinds of refusals. Nodes send these numbers. Package raftnode adds 10, for a forked history.
const (
	RefusedCluster     RefusedCode = 1 // a node of another cluster
	RefusedNode        RefusedCode = 2 // the connection was meant for another node, or comes from an invalid one
	RefusedIncarnation RefusedCode = 3 // the node lost its data directory, or its id is in use twice
	RefusedVersion     RefusedCode = 4 // no common cluster version
	RefusedRemoved     RefusedCode = 5 // the node was removed from the cluster
	RefusedProgram     RefusedCode = 6 // the node's program would apply the log differently
	RefusedSecret      RefusedCode = 7 // no proof of the cluster secret
	// TLS is required but missing, or not supported, or the certificates are not accepted
	RefusedTLS  RefusedCode = 8
	RefusedCopy RefusedCode = 9 // the node runs on a copy of its data directory
)

func (e *RefusedError) Error() string { return e.Detail }

// Refuse returns a RefusedError that rejects a node.
func Refuse(code RefusedCode, node uint64, format string, args ...any) error {
	return &RefusedError{Code: code, Node: node, Detail: fmt.Sprintf(format, args...)}
}
