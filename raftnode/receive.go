package raftnode

import (
	"encoding/json"
	"fmt"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/health"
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
	h.Internal.Promise = g.promises.own()
	h.Internal.ReadsByRound = !g.cfg.Lease
	h.Internal.Monitors = true
	h.Internal.History = &g.forks.current().report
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
	g.roll.noteHello(h)
	g.links.noteHello(h)
	g.mail.deliverReport(h.Internal.History)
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
	g.mail.deliverReport(err.Internal.History)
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

// receive routes a frame to the part that handles it.
func (g *Group) receive(sender transport.Hello, frame []byte) {
	from := sender.From
	if len(frame) == 0 || g.mail.isFull() {
		return
	}
	if g.peers.members().removed(from) {
		g.peers.send(from, []byte{frameRemoved})
		return
	}
	switch kind, body := frame[0], frame[1:]; kind {
	case frameRaft:
		m, ok := decodeRaft(body, from, g.cfg.NodeID)
		if ok && m.GetType() == pb.MsgHeartbeatResp {
			g.promises.noteAnswer(sender)
		}
		if ok && isRaftResponse(frame) {
			g.mail.deliverResponse(m, g.runs.current(from).incarnation)
		} else if ok {
			g.mail.deliver(m)
		}
	case frameBroadcast, frameNotice, framePassedOn, frameDetour, frameFarewell, frameDelivery, frameDeliveryPassedOn:
		g.broadcastReceiver.receive(from, kind, body)
	case frameReceipt:
		g.deliveries.handleReceipt(from, frame)
	case frameWhere:
		g.endpoints.handleRequest(from)
	case frameEndpoints:
		g.endpoints.handleAnswer(body)
	case frameHistory, frameHistoryAsk:
		g.forks.receive(from, kind, body)
	case frameHint:
		if g.onHint != nil {
			g.onHint(body)
		}
	case frameGossip:
		g.cfg.Gossip(from, body)
	default:
		if f := g.decodeCall(sender, kind, body); f != nil {
			g.mail.call(f)
		}
	}
}

// decodeCall returns the function with which the loop handles a frame, or nil if the frame is malformed.
func (g *Group) decodeCall(sender transport.Hello, kind byte, body []byte) func() {
	from := sender.From
	switch kind {
	case frameRequest:
		if r := (request{}); json.Unmarshal(body, &r) == nil {
			return func() { g.requests.handleRequest(from, r) }
		}
	case frameAnswer:
		if a := (answer{}); json.Unmarshal(body, &a) == nil {
			return func() { g.requests.handleAnswer(a) }
		}
	case frameRollCall:
		if c := (rollCallRequest{}); json.Unmarshal(body, &c) == nil {
			return func() { g.roll.handleCall(from, c) }
		}
	case frameRollCallReply:
		if p := (rollCallReply{}); json.Unmarshal(body, &p) == nil {
			return func() { g.roll.handleReply(from, p) }
		}
	case frameRemoved:
		return func() { g.Fail(markRemoved(g.cfg.Log, g.cfg.NodeID, fmt.Sprintf("as reported by node %d", from))) }
	}
	return g.loop.decodeCall(sender, kind, body)
}

// validForward reports whether the state machine can apply all forwarded proposals.
func (g *Group) validForward(from uint64, f forward) bool {
	for _, payload := range f.payloads {
		if g.cfg.Check == nil {
			break
		}
		if err := g.cfg.Check(payload); err != nil {
			g.cfg.Logger.Error("forwarded proposals refused", zap.Uint64("from", from), zap.Error(err))
			return false
		}
	}
	return true
}

// decodeCall is Group.decodeCall for the frames that concern only the parts of the loop. It may be called from any
// goroutine.
func (l *loop) decodeCall(sender transport.Hello, kind byte, body []byte) func() {
	from := sender.From
	var a, b, c uint64
	switch {
	case kind == frameForward:
		if f, ok := decodeForward(body); ok && l.validForward(from, f) {
			return func() { l.proposer.handleForward(from, f) }
		}
	case kind == frameForwardAck && decodeNumbers(body, &a, &b, &c):
		return func() { l.forwarder.handleAck(a, b, c) }
	case kind == frameRead && decodeNumbers(body, &a):
		byRound := sender.Internal.ReadsByRound // capturing sender would move it to the heap for every frame
		return func() { l.reads.handleRequest(from, a, byRound) }
	case kind == frameReadResp && decodeNumbers(body, &a, &b):
		return func() { l.reads.handleResponse(a, b) }
	case kind == frameSpace && decodeNumbers(body, &a, &b):
		return func() { l.space.handleReport(from, a, b) }
	case kind == frameBid && decodeNumbers(body, &a, &b, &c):
		return func() { l.priorities.handleBid(from, a, b, c) }
	case kind == frameChosen && decodeNumbers(body, &a):
		return func() { l.priorities.handleChosen(a) }
	case kind == frameWall && decodeNumbers(body, &a, &b):
		return func() { l.clock.handleWall(from, a, b) }
	case kind == frameTime && decodeNumbers(body, &a, &b, &c):
		return func() { l.clock.handleTime(from, a, time.Duration(b), time.Duration(c)) }
	case kind == frameReceiver && decodeNumbers(body, &a, &b, &c):
		return func() { l.retention.handleReport(from, a, b, c) }
	case kind == frameSynced && decodeNumbers(body, &a, &b):
		return func() { l.durability.handleReport(from, Position{Index: a, Term: b}) }
	case kind == frameCheck && decodeNumbers(body, &a):
		return func() {
			if l.trust.follows(from) { // the state of another branch would count as corrupt
				l.check.handleRequest(from, a)
			}
		}
	case kind == frameCheckResp && decodeNumbers(body, &a, &b, &c):
		return func() { l.check.handleAnswer(from, a, b, c) }
	case kind == frameVerdict && decodeNumbers(body, &a, &b, &c):
		return func() { l.check.handleVerdict(from, a, b, c) }
	case kind == frameAgreed && decodeNumbers(body, &a):
		return func() { l.check.handleAgreement(a) }
	case kind == frameProbe:
		return func() { l.health.handleProbe(from, body) }
	case kind == frameHealth:
		if r := health.DecodeReport(body); r != nil {
			run := sender.Run
			return func() { l.health.handleReport(from, run, r) }
		}
	case kind == frameTail:
		if r, ask, ok := decodeReport(from, body); ok {
			return func() { l.tail.handleReport(r, ask) }
		}
	case kind == frameAnnounce:
		var m Member
		switch {
		case json.Unmarshal(body, &m) != nil:
		case m.ID == from:
			return func() { l.announcer.logMember(m) }
		default:
			return func() { l.announcer.handleMoved(m) }
		}
	}
	return nil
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
