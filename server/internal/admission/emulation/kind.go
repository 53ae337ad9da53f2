package emulation

import (
	"redoubt/server/internal/commands"
	"redoubt/server/internal/messaging/pubsub"
)

// Sentinel commands are served on dedicated ports, which behave like a real Sentinel, and also on the data ports.
// There, a client looking for a database must not find a Sentinel: some tools probe with SENTINEL MASTERS, and would
// misclassify the node. The server therefore infers the kind of client from a connection's first calls.

// Kind is the kind of server that a client expects.
type Kind uint8

// The values are part of the handback wire format.
const (
	unknown      Kind = iota // the calls so far are made by both kinds of clients
	unknownInfo              // likewise, and one of the calls was INFO
	Data                     // a database
	Sentinel                 // a Sentinel, on a data port
	SentinelPort             // a Sentinel, on a Sentinel port
)

// InitialKind returns the kind of a client that has just connected.
func InitialKind(sentinelPort bool, modes *Modes) Kind {
	switch {
	case sentinelPort:
		return SentinelPort
	case modes.Sentinel.Load():
		return unknown
	}
	return Data
}

// Observe updates the kind with a call, and reports whether the command exists for this kind of client. The first
// call that only one kind of client makes decides. SENTINEL MASTERS after INFO comes from tools that inspect a
// database, whereas Sentinel libraries that begin with INFO then ask for the address of their master.
func (k *Kind) Observe(r *commands.Entry, subscriber *pubsub.Subscriber) bool {
	switch {
	case *k == SentinelPort:
		return r.Audience != commands.ForData
	case r.Audience == commands.ForSentinel && (*k == Data || *k == unknownInfo && r.Spec.Name == "SENTINEL MASTERS"):
		*k = Data
		return false
	case r.Audience == commands.ForSentinel:
		*k = Sentinel
		subscriber.TakeEvents()
	case *k == Sentinel:
	case r.Audience == commands.ForData:
		*k = Data
	case r.Audience == commands.ForInfo:
		*k = unknownInfo
	}
	return true
}

// Mode returns the mode that HELLO and INFO report.
func (k Kind) Mode(speaksCluster bool) string {
	switch {
	case k == SentinelPort:
		return "sentinel"
	case speaksCluster:
		return "cluster"
	}
	return "standalone"
}

// AsksForLeader reports whether clients use this call for leader discovery.
func (k *Kind) AsksForLeader(r *commands.Entry, args [][]byte) bool {
	switch r.Spec.Name {
	case "INFO", "ROLE":
		return true
	case "SUBSCRIBE":
		return *k == SentinelPort || pubsub.AreSentinelEvents(pubsub.Channels, args[1:])
	case "PSUBSCRIBE":
		return *k == SentinelPort || pubsub.AreSentinelEvents(pubsub.Patterns, args[1:])
	}
	return r.Audience == commands.ForSentinel && !r.Slow
}
