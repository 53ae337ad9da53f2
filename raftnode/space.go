package raftnode

import (
	"errors"
	"math"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// Space is how much room for data there is, on one node or in the whole group.
type Space uint8

// The levels of Space.
const (
	SpaceOK   Space = iota
	SpaceLow        // nothing that makes the data grow should be proposed
	SpaceNone       // nothing at all should be proposed; a node accepts only small entries
)

func (s Space) String() string {
	switch s {
	case SpaceOK:
		return "ok"
	case SpaceLow:
		return "low"
	}
	return "none"
}

const (
	// smallAppend is how many bytes of entries a node without space still accepts at once. Elections need an
	// entry each.
	smallAppend = 64 << 10
	// lowSnapshotEvery is how often a node that is short of space makes a snapshot. A new snapshot lets the
	// log be truncated, and frees deleted data that the previous one keeps on the disk.
	lowSnapshotEvery = 5 * time.Second
)

// spaceReport is the last report of a node.
type spaceReport struct {
	level Space
	at    time.Duration
}

// spaceState is the part of the loop's state that concerns room for data.
type spaceState struct {
	ticks    int
	reports  map[uint64]spaceReport // as leader: of the followers, in this term
	verdict  spaceReport            // as follower: the group's level, from the leader
	handOver time.Duration          // as leader: when to try again to transfer leadership
	snapshot time.Duration          // when to make the next snapshot to free space
}

// Space returns the level of the whole group, as the leader has reported it. It does not block.
func (g *Group) Space() Space { return Space(g.space.Load()) }

func (g *Group) ownSpace() Space {
	if g.cfg.Space == nil {
		return SpaceOK
	}
	return g.cfg.Space()
}

// room returns how many more bytes this node's disk can take.
func (g *Group) room() int64 {
	if g.cfg.Room == nil {
		return math.MaxInt64
	}
	return g.cfg.Room()
}

// tickSpace reports this node's level to the leader, and as leader the group's level to all nodes. Reports
// are repeated, and expire, so a lost one does no harm.
func (g *Group) tickSpace() {
	l := &g.loop
	s := &l.space
	own := g.ownSpace()
	verdict := SpaceOK
	switch {
	case l.role == raft.StateLeader:
		verdict = g.clusterSpace(own)
	case l.lead != raft.None && g.freshSpace(s.verdict):
		verdict = s.verdict.level
	}
	if was := Space(g.space.Swap(uint32(verdict))); was != verdict {
		g.logger.Warn("cluster space level changed", zap.Stringer("was", was), zap.Stringer("is", verdict))
		s.ticks = g.cfg.HeartbeatTicks // report the change immediately
	}
	if s.ticks++; s.ticks >= g.cfg.HeartbeatTicks {
		s.ticks = 0
		g.sendSpace(own, verdict)
	}
	if now := g.cfg.Clock(); own != SpaceOK && now >= s.snapshot {
		s.snapshot = now + lowSnapshotEvery
		g.snapshotForSpace()
	}
}

func (g *Group) sendSpace(own, verdict Space) {
	l := &g.loop
	if l.role != raft.StateLeader {
		if l.lead != raft.None {
			g.cfg.Transport.Send(l.lead, transport.Control, encodeNumbers(frameSpace, l.term, uint64(own)))
		}
		return
	}
	for _, m := range g.members.Load().Members {
		if m.ID != g.cfg.NodeID {
			g.cfg.Transport.Send(m.ID, transport.Control, encodeNumbers(frameSpace, l.term, uint64(verdict)))
		}
	}
}

// handleSpace records the report of a follower or of the leader.
func (g *Group) handleSpace(from, term, level uint64) {
	l := &g.loop
	if term != l.term || level > uint64(SpaceNone) {
		return
	}
	report := spaceReport{Space(level), g.cfg.Clock()}
	if l.role != raft.StateLeader {
		if from == l.lead {
			l.space.verdict = report
		}
		return
	}
	if l.space.reports == nil {
		l.space.reports = make(map[uint64]spaceReport)
	}
	l.space.reports[from] = report
}

// freshSpace says whether a report still counts.
func (g *Group) freshSpace(r spaceReport) bool {
	return g.cfg.Clock()-r.at <= 2*time.Duration(g.cfg.ElectionTicks)*g.cfg.TickInterval
}

// clusterSpace returns the group's level, as the leader. One full node does not stop the others, since a
// majority suffices to commit. A leader that is short of space itself hands over leadership. If too few nodes
// can store an entry, nothing is proposed: clients would wait in vain.
func (g *Group) clusterSpace(own Space) Space {
	l := &g.loop
	voters, able := 0, [SpaceNone + 1]int{} // by level: how many voters have at least as much room
	best := uint64(0)
	lowest := own
	for _, m := range g.members.Load().Members {
		if m.Learner {
			continue
		}
		voters++
		level, heard := own, true
		if r, known := l.space.reports[m.ID]; m.ID != g.cfg.NodeID {
			level, heard = r.level, !known || g.freshSpace(r)
			if known && heard && level == SpaceOK {
				best = m.ID
			}
		}
		lowest = max(lowest, level)
		for at := level; heard && at <= SpaceNone; at++ {
			able[at]++
		}
	}
	if lowest == SpaceOK {
		return SpaceOK // raft finds out whether enough voters are active
	}
	verdict := own
	for verdict < SpaceNone && able[verdict] <= voters/2 {
		verdict++
	}
	if now := g.cfg.Clock(); own != SpaceOK && best != 0 && able[SpaceOK] > voters/2 && now >= l.space.handOver {
		l.space.handOver = now + g.cfg.RequestTimeout
		g.logger.Warn("short of disk space: transferring leadership", zap.Uint64("to", best))
		if err := g.transfer(best); err != nil {
			g.logger.Warn("leadership not transferred", zap.Error(err))
		}
	}
	return verdict
}

// hasRoomFor says whether a peer's message may go to raft. Entries that this node can't store are dropped, as
// if the network had lost them; the leader repeats them until there is room.
func (g *Group) hasRoomFor(m *pb.Message) bool {
	if m.GetType() != pb.MsgApp || len(m.GetEntries()) == 0 || g.ownSpace() != SpaceNone {
		return true
	}
	size := int64(0)
	for _, e := range m.GetEntries() {
		size += raftlog.EntrySize(e)
	}
	return size <= smallAppend
}

// snapshotForSpace has the log's spare files removed, and requests a snapshot if anything was applied since the last one.
func (g *Group) snapshotForSpace() {
	if id, _ := g.cfg.Snapshots.Latest(); g.applied.Load() > id.Index {
		g.logSinceSnapshot.Add(g.cfg.SnapshotLogBytes)
	}
	g.wakeSnapshotter()
}

// spaceOf returns the level of a member for the status, as the leader.
func (g *Group) spaceOf(id uint64) string {
	if id == g.cfg.NodeID {
		return g.ownSpace().String()
	}
	if r, known := g.loop.space.reports[id]; known && g.freshSpace(r) {
		return r.level.String()
	}
	return ""
}

// stopWithoutSpace aborts the reception of a snapshot when this node runs short of space.
func (g *Group) stopWithoutSpace(next func() ([]byte, error)) func() ([]byte, error) {
	return func() ([]byte, error) {
		if g.ownSpace() != SpaceOK {
			return nil, errors.New("this node is short of disk space")
		}
		return next()
	}
}
