package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/storage/damage"
	"redoubt/internal/system/fault"
)

// termMax is a bound that no real term will reach. Raft increments terms and panics on overflow.
const termMax = 1 << 56

// wellFormed reports whether a peer's raft message is valid in itself.
func wellFormed(m *pb.Message) bool {
	if m.GetTerm() == 0 || m.GetTerm() > termMax {
		return false
	}
	last := m.GetLogTerm()
	for i, e := range m.GetEntries() {
		if e.GetIndex() != m.GetIndex()+1+uint64(i) || e.GetIndex() == 0 || !validEntry(e) ||
			e.GetTerm() == 0 || e.GetTerm() < last || e.GetTerm() > m.GetTerm() {
			return false
		}
		last = e.GetTerm()
	}
	if n := len(m.GetContext()); m.GetType() == pb.MsgHeartbeatResp && n != 0 && n != 8 {
		return false // raft reads 8 bytes if the context is not empty
	}
	return true
}

// validEntry reports whether an entry has a type that nodes log. A membership change must also be one that raft can
// apply.
func validEntry(e *pb.Entry) bool {
	if e.GetType() == pb.EntryConfChange {
		_, _, err := decodeChange(e.GetData())
		return err == nil
	}
	return e.GetType() == pb.EntryNormal
}

// validConfState reports whether raft can adopt the members that come with a snapshot. It panics on invalid ones.
func validConfState(cs *pb.ConfState, self uint64) bool {
	if len(cs.GetVotersOutgoing()) > 0 || len(cs.GetLearnersNext()) > 0 || cs.GetAutoLeave() ||
		len(cs.GetVoters()) == 0 {
		return false // this package uses no joint changes
	}
	all := slices.Concat(cs.GetVoters(), cs.GetLearners())
	slices.Sort(all)
	return len(slices.Compact(slices.Clone(all))) == len(all) && all[0] != 0 && slices.Contains(all, self)
}

// validSnapshotHeader reports whether m can be the header of a snapshot from a peer. It removes unknown fields
// from the members in it, since raft panics on those.
func validSnapshotHeader(m *pb.Message, from, self uint64) bool {
	meta := m.GetSnapshot().GetMetadata()
	if cs := meta.GetConfState(); len(cs.GetVotersOutgoing())+len(cs.GetLearnersNext()) == 0 && cs != nil {
		meta.ConfState = &pb.ConfState{Voters: cs.GetVoters(), Learners: cs.GetLearners()}
	}
	return m.GetType() == pb.MsgSnap && m.GetFrom() == from && m.GetTo() == self && wellFormed(m) &&
		meta.GetIndex() != 0 && meta.GetTerm() != 0 && meta.GetTerm() <= m.GetTerm() && len(m.GetEntries()) == 0 &&
		validConfState(meta.GetConfState(), self)
}

// dialable reports whether an announced address has the form host:port. An invalid address would stay in every node's
// log.
func dialable(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	return err == nil && port != ""
}

// validator checks the messages of peers against the state of this node. Raft trusts its peers, and panics or waits
// forever if a message contradicts its state. The loop owns it.
type validator struct {
	shared
	state       *raftState
	roundsBegun func() uint64 // the number of ReadIndex rounds in this term

	// The leader has been sending commit indexes beyond this node's log since contradictedSince.
	contradicted      bool
	contradictedSince time.Duration
}

func (v *validator) wire(g *Group) {
	*v = validator{
		shared:      g.shared(),
		state:       &g.loop.state,
		roundsBegun: g.loop.reads.roundsBegun,
	}
}

// plausible reports whether a message may go to raft.
func (v *validator) plausible(m *pb.Message) bool {
	switch m.GetType() {
	case pb.MsgHeartbeat:
		return v.plausibleHeartbeat(m)
	case pb.MsgApp:
		return v.plausibleAppend(m)
	case pb.MsgSnap:
		return v.plausibleSnapshot(m)
	case pb.MsgAppResp: // it acknowledges entries that this node has sent, and so has in its log
		return !v.state.isLeader() || m.GetTerm() != v.state.term || m.GetReject() ||
			m.GetIndex() <= max(v.state.lastIndex, lastIndex(v.log))
	case pb.MsgHeartbeatResp: // its context is the number of a ReadIndex round
		return len(m.GetContext()) == 0 || m.GetTerm() != v.state.term ||
			binary.LittleEndian.Uint64(m.GetContext()) <= v.roundsBegun()
	}
	return true
}

// plausibleHeartbeat rejects a commit index beyond this node's log. A leader sends only indexes that this
// node has acknowledged in this term and so has on disk. If the leader insists, this node has lost
// acknowledged entries, and stops.
func (v *validator) plausibleHeartbeat(m *pb.Message) bool {
	last := lastIndex(v.log)
	if m.GetCommit() <= last || m.GetTerm() < v.state.rn.BasicStatus().HardState.GetTerm() {
		v.contradicted = false
		return true
	}
	now := v.time.now()
	if !v.contradicted {
		v.contradicted = true
		v.contradictedSince = now
		v.logger.Error("heartbeat refused: its commit index is beyond this node's log", zap.Uint64("from", m.GetFrom()),
			zap.Uint64("commit", m.GetCommit()), zap.Uint64("last", last))
	}
	if now-v.contradictedSince > v.time.requestTimeout {
		v.life.fail(fmt.Errorf(
			"leader %d expects log index %d on this node, which must have acknowledged it, but the log ends at %d: %w",
			m.GetFrom(), m.GetCommit(), last, damage.ErrForgotten))
	}
	return false
}

// plausibleAppend rejects the entries of a leader that lacks an entry that this node knows to be committed. A majority
// has lost that entry in a power failure while this node was away. Raft considers this impossible, and would
// acknowledge entries that differ from its own.
func (v *validator) plausibleAppend(m *pb.Message) bool {
	commit := v.index.committed()
	if m.GetIndex() >= commit || m.GetTerm() < v.state.term || !v.log.EverLate() {
		return true
	}
	if v.state.appending > 0 { // the log may still hold entries that raft has replaced; the leader will resend
		return false
	}
	at := lastUpTo(m, commit)
	if !v.agrees(at, m.GetFrom()) {
		return false
	}
	if at.Index == commit {
		return true
	}
	// Raft would acknowledge everything up to the commit index, including entries that were not compared. This response
	// bypasses the appender, so its term must already be durable.
	stored, _, _ := v.log.InitialState()
	if m.GetTerm() == v.state.term && m.GetTerm() == stored.GetTerm() {
		v.peers.sendRaft(&pb.Message{
			Type:  pb.MsgAppResp.Enum(),
			From:  new(v.peers.self),
			To:    new(m.GetFrom()),
			Term:  new(v.state.term),
			Index: new(at.Index),
		})
	}
	return false
}

// lastUpTo returns the last position in an append that is at or before index. The append must not begin after index.
func lastUpTo(m *pb.Message, index uint64) Position {
	if n := min(uint64(len(m.GetEntries())), index-m.GetIndex()); n > 0 {
		e := m.GetEntries()[n-1]
		return Position{Index: e.GetIndex(), Term: e.GetTerm()}
	}
	return Position{Index: m.GetIndex(), Term: m.GetLogTerm()}
}

// plausibleSnapshot is plausibleAppend for a snapshot. Raft would acknowledge one that this node has applied already.
func (v *validator) plausibleSnapshot(m *pb.Message) bool {
	pos := snapshotPosition(m)
	return pos.Index > v.index.committed() || m.GetTerm() < v.state.term || !v.log.EverLate() ||
		v.agrees(pos, m.GetFrom())
}

// agrees reports whether this node has the same committed entry as the leader. If not, the node stops.
func (v *validator) agrees(at Position, leader uint64) bool {
	own, err := v.log.Term(at.Index)
	if errors.Is(err, raft.ErrCompacted) { // terms never fall along a log
		own, err = v.log.Term(firstIndex(v.log) - 1)
		own = min(own, at.Term)
	}
	if err != nil { // the next append fails, too
		return false
	}
	if own != at.Term {
		v.life.fail(fault.Remedyf("log entry %d is of term %d here, and of term %d on leader %d: a majority of the "+
			"nodes has lost power, and with it entries that this node has executed. Start this node again. If it "+
			"says the same, move its data directory aside and restart it: it says how to replace its old self",
			at.Index, own, at.Term, leader))
	}
	return own == at.Term
}
