package raftnode

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/raftnode/transport"
)

// Space is the level of free disk space, on one node or in the whole group.
type Space uint8

// The levels of Space.
const (
	SpaceOK   Space = iota
	SpaceLow        // nothing that makes the data grow should be proposed
	SpaceNone       // not even deletions should be proposed; a node accepts only small entries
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
	// smallAppend is the largest append, in bytes, that a node with a full disk still accepts. Every election needs to
	// append an entry.
	smallAppend = 64 << 10
	// smallSnapshot is the largest snapshot that it accepts, which lets it catch up after a FLUSHALL.
	smallSnapshot = 16 << 20
	// lowSnapshotEvery is how often a node that is short of space makes a snapshot, so that it can truncate its log.
	lowSnapshotEvery = 5 * time.Second
)

// diskBudget accounts for the disk space of log entries. Only Throttle may block.
type diskBudget interface {
	Fits(bytes int64) bool
	NoteAppend(bytes int64)
	Throttle(ctx context.Context) (tight bool)
	Bytes() (free, reserve uint64)
}

// unlimitedDisk is the budget of a group without SetDisk.
type unlimitedDisk struct{}

func (unlimitedDisk) Fits(int64) bool               { return true }
func (unlimitedDisk) NoteAppend(int64)              {}
func (unlimitedDisk) Throttle(context.Context) bool { return false }
func (unlimitedDisk) Bytes() (free, reserve uint64) { return 0, 0 }

// keptWhenLow returns how many bytes of log are kept for Config.KeepLog even when disk space is low. A reader that
// keeps up is always a little behind.
func keptWhenLow(disk diskBudget) int64 {
	const keptMax, reserveDivisor = 16 << 20, 8
	_, reserve := disk.Bytes()
	return int64(min(cmp.Or(reserve, math.MaxUint64)/reserveDivisor, keptMax))
}

// SetDisk keeps the log within a budget. It must be called from Config.Begin.
func (g *Group) SetDisk(disk diskBudget) { g.disk.diskBudget = disk }

// MakingSnapshot reports whether a snapshot is being made, after which the log will be truncated.
func (g *Group) MakingSnapshot() bool { return g.snapshots.isMaking() }

// EvictSnapshots frees the disk space of the snapshots that are not being sent or installed.
func (g *Group) EvictSnapshots() {
	if g.snapshots.senders.Load() == 0 {
		g.cfg.Snapshots.Evict()
	}
	if g.incomingDir.hasExpired() && g.incomingDir.begin() == nil {
		g.incomingDir.end()
	}
}

// spaceReport is the last report of a node.
type spaceReport struct {
	level Space
	at    time.Duration
}

// spaceMonitor exchanges levels of free space with the other nodes, and derives the level of the group. The loop
// owns it; groupLevel may be called from any goroutine.
type spaceMonitor struct {
	shared
	state      *raftState
	ownSpace   func() Space
	disk       diskBudget
	lastStored func() (index uint64, _ error)
	reclaim    func() // frees disk space in the background

	level     atomic.Uint32 // the Space of the group
	ticks     int
	unwritten int64                  // at least the bytes of accepted entries that the appender has yet to store
	reports   map[uint64]spaceReport // on the leader: the levels of the followers, in this term
	verdict   spaceReport            // on a follower: the level of the group, from the leader
	reclaimAt time.Duration          // when to call reclaim again
}

func (s *spaceMonitor) wire(g *Group) {
	*s = spaceMonitor{
		shared:     g.shared(),
		state:      &g.loop.state,
		ownSpace:   g.cfg.Space,
		disk:       &g.disk,
		lastStored: g.cfg.Log.LastIndex,
		reclaim:    g.snapshots.reclaim,
		reports:    map[uint64]spaceReport{},
	}
}

func (s *spaceMonitor) groupLevel() Space { return Space(s.level.Load()) }
func (s *spaceMonitor) forget(id uint64)  { delete(s.reports, id) }
func (s *spaceMonitor) newTerm() {
	s.reports = map[uint64]spaceReport{}
	s.verdict = spaceReport{}
}

// tick reports this node's level to the leader, and as leader the group's level to all nodes. Reports
// are repeated, and expire, so a lost one does no harm.
func (s *spaceMonitor) tick() {
	own := s.ownSpace()
	verdict := SpaceOK
	switch {
	case s.state.isLeader():
		verdict = s.decideLevel(own)
	case s.state.lead != raft.None && s.isFresh(s.verdict):
		verdict = s.verdict.level
	}
	if was := Space(s.level.Swap(uint32(verdict))); was != verdict {
		s.logger.Warn("cluster space level changed", zap.Stringer("was", was), zap.Stringer("is", verdict))
		s.ticks = s.time.heartbeatTicks // report the change immediately
	}
	if s.time.heartbeatDue(&s.ticks) {
		s.report(own, verdict)
	}
	if now := s.time.now(); own == SpaceOK {
		s.reclaimAt = 0
	} else if now >= s.reclaimAt {
		s.reclaimAt = now + lowSnapshotEvery
		s.reclaim()
	}
}

func (s *spaceMonitor) report(own, verdict Space) {
	switch {
	case s.state.isLeader():
		s.peers.sendAll(transport.Control, encodeNumbers(frameSpace, s.state.term, uint64(verdict)))
	case s.state.lead != raft.None:
		s.peers.send(s.state.lead, encodeNumbers(frameSpace, s.state.term, uint64(own)))
	}
}

// handleReport records the report of a follower or of the leader.
func (s *spaceMonitor) handleReport(from, term, level uint64) {
	if term != s.state.term || level > uint64(SpaceNone) {
		return
	}
	report := spaceReport{Space(level), s.time.now()}
	if !s.state.isLeader() {
		if from == s.state.lead {
			s.verdict = report
		}
		return
	}
	s.reports[from] = report
}

// isFresh reports whether a report is recent enough to count.
func (s *spaceMonitor) isFresh(r spaceReport) bool { return s.time.now()-r.at <= 2*s.time.election() }

// decideLevel returns the level of the group, on the leader. One full node does not stop the others, since a
// majority suffices to commit. A leader that is short of space itself steps down. If too few nodes
// can store an entry, nothing is proposed, because clients would only wait until their requests time out.
func (s *spaceMonitor) decideLevel(own Space) Space {
	voters := 0
	var atLevel [SpaceNone + 1]int // how many responsive voters are at this level or a better one
	worst := own
	for _, m := range s.peers.members().Members {
		if m.Learner {
			continue
		}
		voters++
		level, heard := own, true
		if r, known := s.reports[m.ID]; m.ID != s.peers.self {
			level, heard = r.level, !known || s.isFresh(r)
		}
		worst = max(worst, level)
		for at := level; heard && at <= SpaceNone; at++ {
			atLevel[at]++
		}
	}
	if worst == SpaceOK {
		return SpaceOK // raft finds out whether enough voters are active
	}
	verdict := own // the best level that both the leader and a majority have
	for verdict < SpaceNone && atLevel[verdict] <= voters/2 {
		verdict++
	}
	return verdict
}

// canStore reports whether a peer's message may go to raft. Entries that this node cannot store are dropped, as
// if the network had lost them. The leader's retries grow with the backlog and may never fit as a whole, so canStore
// truncates the message to a prefix that does, unless the node is at SpaceNone.
func (s *spaceMonitor) canStore(m *pb.Message) bool {
	if m.GetType() != pb.MsgApp || len(m.GetEntries()) == 0 {
		return true
	}
	size := entriesSize(m.GetEntries())
	if stored, _ := s.lastStored(); stored >= m.GetIndex() {
		s.unwritten = 0
	}
	if size > smallAppend && s.ownSpace() == SpaceNone {
		return false
	}
	for prefix := m.GetEntries(); len(prefix) > 0; prefix = prefix[:len(prefix)/2] {
		if bytes := s.unwritten + entriesSize(prefix); s.disk.Fits(bytes) {
			s.unwritten = min(bytes, inflightMax)
			m.Entries = prefix
			return true
		}
	}
	s.unwritten = 0 // raft rejects the messages that follow
	// Elections must go on. So must expiry and FLUSHALL, which are all that a group without space still logs.
	return s.groupLevel() == SpaceNone && size <= smallAppend ||
		!slices.ContainsFunc(m.GetEntries(), func(e *pb.Entry) bool { return !isControlEntry(e) })
}

// levelOf returns the level of a member, on the leader.
func (s *spaceMonitor) levelOf(id uint64) (_ Space, known bool) {
	if id == s.peers.self {
		return s.ownSpace(), true
	}
	if r, known := s.reports[id]; known && s.isFresh(r) {
		return r.level, true
	}
	return SpaceOK, false
}
