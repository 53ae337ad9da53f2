package raftnode

import (
	"fmt"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/transport"
)

var _ transport.Handler = (*Group)(nil)

// Hello implements transport.Handler.
func (g *Group) Hello(to uint64) transport.Hello {
	last := lastIndex(g.cfg.Log) // read before the term, in which another leader may cut the log
	h := transport.Hello{
		Version:         VersionMax,
		VersionMin:      VersionMin,
		ClusterID:       g.cfg.ClusterID,
		From:            g.cfg.NodeID,
		To:              to,
		Incarnation:     g.cfg.Incarnation,
		Addr:            g.cfg.RaftAddr,
		ClientTLSAddr:   g.cfg.ClientTLSAddr,
		SentinelAddr:    g.cfg.SentinelAddr,
		SentinelTLSAddr: g.cfg.SentinelTLSAddr,
		RollCall:        true,
		Program:         g.cfg.Program.Description,
		Run:             g.peers.process.run,
		Starts:          g.peers.process.starts,
		Last:            last,
		Term:            g.View().Term,
	}
	h.Promise = g.promises.own()
	h.ReadsByRound = !g.cfg.Lease
	h.Monitors = true
	h.History = &g.forks.current().report
	g.incarnations.describe(&h)
	return h
}

// Admit implements transport.Handler. A node must come with the incarnation that the log has for it, or until then with
// that of the first contact. A node with another incarnation has forgotten its votes and the entries that it
// acknowledged. Admitting it could lose committed entries.
func (g *Group) Admit(h transport.Hello) error {
	if err := g.forks.admit(h); err != nil {
		return err
	}
	if err := g.admission.admit(h); err != nil {
		return err
	}
	g.mail.deliverReport(h.History)
	return nil
}

// AdmitRelay implements transport.Handler. It does not check for a copied data directory, because a node that relays a
// client executes and acknowledges nothing.
func (g *Group) AdmitRelay(h transport.Hello) error {
	_, err := g.admission.admitMember(h)
	return err
}

// PeerUp implements transport.Handler.
func (g *Group) PeerUp(id uint64) { g.links.peerUp(id) }

// PeerDown implements transport.Handler.
func (g *Group) PeerDown(id uint64, err error) { g.links.peerDown(id, err) }

// Unreached implements transport.Handler.
func (g *Group) Unreached(id uint64, addr string, err error) { g.links.dialFailed(id, addr, err) }

// Refused implements transport.Handler. This node stops if the refusals show that it was removed, or that its data
// directory is not the original one.
func (g *Group) Refused(id uint64, err *transport.RefusedError) {
	g.mail.deliverReport(err.History)
	g.links.refused(id, err)
}

// ReceiveSnapshot implements transport.Handler. It returns nil only if the snapshot is complete, verified and durable.
// Then it hands the message to raft.
func (g *Group) ReceiveSnapshot(from uint64, next func() ([]byte, error)) error {
	return g.incoming.receive(from, next)
}

// Receive implements transport.Handler. It drops malformed frames, as if the network had lost them, and frames of nodes
// that were removed after the handshake.
func (g *Group) Receive(from transport.Hello, frame []byte) bool {
	s, _, _ := g.incarnations.classify(from) // the next handshake reports an error
	if s == peerRejected || g.forks.isForked(from.Run) {
		return false
	}
	return g.runs.ifCurrent(from, func() {
		if s == peerMember || !isRaftResponse(frame) {
			g.receive(from, frame)
		}
	})
}

// receive passes a frame to its handler: see frameHandlers.
func (g *Group) receive(sender transport.Hello, frame []byte) {
	if len(frame) == 0 || g.mail.isFull() {
		return
	}
	if g.peers.members().removed(sender.From) {
		g.peers.send(sender.From, []byte{frameRemoved})
		return
	}
	kind := int(frame[0])
	if kind >= len(g.handlers) || g.handlers[kind] == nil { // the sender runs a newer release
		return
	}
	if call := g.handlers[kind](sender, frame[1:]); call != nil {
		g.mail.call(call)
	}
}

// receiveRaft puts a raft message into the mailbox.
func (g *Group) receiveRaft(sender transport.Hello, body []byte) func() {
	m, ok := decodeRaft(body, sender.From, g.cfg.NodeID)
	if !ok {
		return nil
	}
	if m.GetType() == pb.MsgHeartbeatResp {
		g.promises.noteAnswer(sender)
	}
	if raft.IsResponseMsg(m.GetType()) {
		g.mail.deliverResponse(m, g.runs.current(sender.From).incarnation)
	} else {
		g.mail.deliver(m)
	}
	return nil
}

func (g *Group) receiveHint(_ uint64, message []byte) {
	if g.onHint != nil {
		g.onHint(message)
	}
}

func (g *Group) handleRemoval(from uint64, _ []byte) {
	g.Fail(markRemoved(g.cfg.Log, g.cfg.NodeID, fmt.Sprintf("as reported by node %d", from)))
}

// matchOf returns a member's match index, or 0 if this node is not the leader. It also returns 0 if the member has seen
// a later term, since another leader may have replaced uncommitted entries. It may be called from any goroutine.
func (l *loop) matchOf(id, term uint64) uint64 {
	var found uint64
	asked := l.life.onLoop(func() {
		if term <= l.state.term {
			found = l.state.rn.Status().Progress[id].Match
		}
	})
	if !asked { // the group is stopping, and the loop may still write to found
		return 0
	}
	return found
}

// peerLost tells raft that the stream to a peer has broken. It may be called from any goroutine.
func (l *loop) peerLost(id uint64) {
	l.mail.call(func() {
		l.outbox.streamLost(id)
		l.state.rn.ReportUnreachable(id)
	})
}
