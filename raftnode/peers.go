package raftnode

import (
	"fmt"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/system/failpoint"
	"redoubt/raftnode/transport"
)

// peerSet holds this node's identity and the membership, and sends frames to peers. It is safe for concurrent use. The
// applier sets the members.
type peerSet struct {
	self, clusterID uint64
	// process identifies this process to its peers. Its run is also the origin of this node's proposals.
	process   processID
	transport Transport

	current atomic.Pointer[membership]
}

func (p *peerSet) wire(g *Group) {
	*p = peerSet{
		self:      g.cfg.NodeID,
		clusterID: g.cfg.ClusterID,
		process:   processID{incarnation: g.cfg.Incarnation, run: g.cfg.Rand()},
		transport: g.cfg.Transport,
	}
}

// members returns the membership as of the last applied entry. The caller must not modify it.
func (p *peerSet) members() *membership { return p.current.Load() }

// membersAsOf returns the membership, and the latest index at which it is known to hold. The applier publishes a
// membership before the applied index, so the result may be later than applied.
func (p *peerSet) membersAsOf(applied uint64) (*membership, uint64) {
	ms := p.members()
	return ms, max(applied, ms.index)
}

func (p *peerSet) setMembers(ms membership) (before *membership) { return p.current.Swap(&ms) }

func (p *peerSet) version() uint32 { return p.members().version() }

func (p *peerSet) isMember(id uint64) bool {
	_, ok := p.members().find(id)
	return ok
}

// isOnlyVoter reports whether there is no other voter to wait for.
func (p *peerSet) isOnlyVoter() bool {
	ms := p.members()
	self, _ := ms.find(p.self)
	return !self.Learner && ms.voters(everyMember) == 1
}

// refuse builds a handshake rejection that the peer can verify as coming from its own cluster.
func (p *peerSet) refuse(
	code transport.RefusedCode, h transport.Hello, format string, args ...any,
) *transport.RefusedError {
	return &transport.RefusedError{
		Code:   code,
		Node:   h.From,
		Detail: fmt.Sprintf(format, args...),
		By:     p.process.incarnation,
		Former: slices.Contains(p.members().Gone, h.Incarnation),
	}
}

// send sends a control frame to one node.
func (p *peerSet) send(to uint64, frame []byte) { p.transport.Send(to, transport.Control, frame) }

// sendOn sends a frame of any class to one node.
func (p *peerSet) sendOn(to uint64, class transport.Class, frame ...[]byte) {
	p.transport.Send(to, class, frame...)
}

// sendAll sends a frame to all other members.
func (p *peerSet) sendAll(class transport.Class, frame ...[]byte) {
	for _, m := range p.members().Members {
		if m.ID != p.self {
			p.transport.Send(m.ID, class, frame...)
		}
	}
}

// sendRaft sends any raft message but a snapshot.
func (p *peerSet) sendRaft(m *pb.Message) {
	class := transport.Control
	if m.GetType() == pb.MsgApp { // if a commit notice overtook entries, the follower would consider them lost
		class = transport.Bulk
	}
	if failpoint.SendBefore.Err() != nil {
		return
	}
	frame, data := encodeRaft(m)
	p.transport.Send(m.GetTo(), class, frame, data)
	failpoint.SendAfter.Hit()
}

func (p *peerSet) sendSnapshot(to uint64, write func(emit func(chunk []byte) error) error) error {
	return p.transport.SendSnapshot(to, write)
}

func (p *peerSet) setAddresses(addrs map[uint64]string) { p.transport.SetPeers(addrs) }

// asker returns the transport as an asker, if it implements that interface.
func (p *peerSet) asker() (asker, bool) {
	a, ok := p.transport.(asker)
	return a, ok
}

// stats returns the statistics of the peers, or nil if the transport keeps none.
func (p *peerSet) stats() map[uint64]transport.PeerStats {
	if t, ok := p.transport.(TransportStats); ok {
		return t.Peers()
	}
	return nil
}

func (p *peerSet) close() error { return p.transport.Close() }
