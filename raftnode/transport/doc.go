// Package transport carries frames and snapshots between the nodes of a Raft group over TCP.
//
// Frames are delivered at most once, and in order within each Class. Sending never blocks: frames that cannot be queued
// are dropped, and callers retransmit as needed. Every connection starts with a handshake, in which both sides prove
// that they know the cluster secret, if there is one, and the Handler decides whether to admit the peer.
//
//	handler.go    Handler, Hello and rejection codes
//	tcp.go        the listener, the peer set and snapshot streams
//	link.go       the send queue for one peer and class
//	inflow.go     detecting frozen peers
//	endpoints.go  reaching peers whose DNS records are stale
//	handshake.go  the handshake; protection.go adds TLS and the cluster secret
//	rollover.go   changing the TLS mode or the secret in a running cluster
//	relay.go      client connections relayed to another node
//	guest.go      streams to and from other groups
//	inquiry.go    queries from nodes without a cluster, and connections that arrive before Start
//	stream.go     connections that carry checksummed records (record.go)
package transport
