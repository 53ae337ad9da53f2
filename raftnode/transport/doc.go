// Package transport carries frames and snapshots between the nodes of a Raft group by TCP.
//
// It delivers frames at most once and, within a class, in order. It drops what it cannot send at once, since
// raft repeats what matters. Before any frame, both sides exchange a handshake, by which a Handler decides
// whether they may work together, and which proves the cluster secret if there is one.
//
//   - handler.go: what a node provides: Handler, Hello, the kinds of refusals
//   - tcp.go: the listener, the peers, and the streams of snapshots
//   - link.go: the frames of one class to one peer
//   - handshake.go, protection.go: the handshake, TLS and the cluster secret
//   - rollover.go: changing both while the cluster runs
//   - relay.go: connections of clients that another node serves
//   - guest.go: streams to and from the nodes of other groups
//   - inquiry.go: questions of nodes that have no cluster yet, and streams that arrive before Start
//   - stream.go, record.go: connections that carry records with checksums
package transport
