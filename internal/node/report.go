package node

import (
	"context"
	"fmt"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/healing"
	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/catchup"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/disk"
	"redoubt/internal/node/lane"
	"redoubt/internal/node/replica"
	"redoubt/internal/node/request"
	"redoubt/internal/numeric/histogram"
	"redoubt/internal/system/lastknown"
	"redoubt/raftnode"
)

// reporter describes a node and its cluster.
type reporter struct {
	id    datadir.Identity
	group interface {
		Status() raftnode.Status
		Stats() *raftnode.Stats
		View() raftnode.View
		Members() []raftnode.Member
		Progress(timeout time.Duration) (commit uint64, members map[uint64]raftnode.Progress, err error)
		Peers() map[uint64]raftnode.Peer
		ClientTLSAddr(id uint64) string
		SentinelAddrs(id uint64) (plain, tls string)
		Ledger() healing.Ledger
		TimeOfDay() time.Time
		ClockSkew() time.Duration
		Space() raftnode.Space
		Corrupt() string
		StopAwaits() string
		Health() health.Summary
		HearsLeader() bool
		Halt() *history.Halt
		Conflict() string
		AwaitedVotes() string
		Claimant() (history.Holder, bool)
		Unverified() bool
	}
	state interface {
		Version() uint32
		Stats() fsm.Stats
		State() (raftnode.Position, []byte)
		Durable() fsm.Position
	}
	space     *disk.Monitor
	catchUp   *catchup.Tracker
	versions  *versions
	recent    *recentFaults
	leading   func() bool
	archive   func() nodeinfo.Archive
	heartbeat time.Duration
	machine   string

	refusesWrites func() bool
	awaited       func() string
	stuckEntry    func() uint64
	lane          *lane.Lane

	// Reading these statistics can block on the disk, or on locks that are held during I/O.
	ofLog     lastknown.Value[logFigures]
	ofState   lastknown.Value[stateFigures]
	ofEngines lastknown.Value[engineFigures]
}

type logFigures struct {
	raftnode.Status
	archive nodeinfo.Archive
}

type stateFigures struct {
	stats                fsm.Stats
	appliedTerm, durable uint64
}

type engineFigures struct{ state, log replica.EngineFigures }

// status extends localStatus with the state machine's statistics and, on the leader, the members' progress.
func (r *reporter) status(timeout time.Duration) (s nodeinfo.Status, hasProgress bool) {
	s = r.localStatus()
	state, fresh := r.ofState.Get(func() stateFigures {
		pos, _ := r.state.State()
		return stateFigures{stats: r.state.Stats(), appliedTerm: pos.Term, durable: r.state.Durable().Index}
	})
	s.FSM = state.stats
	s.AppliedTerm = state.appliedTerm
	s.DurableIndex = state.durable
	s.Outdated = !fresh
	return s, r.leading() && r.addProgress(s.Members, timeout) == nil
}

// localStatus returns the status without the state machine's statistics or the leader-only fields.
func (r *reporter) localStatus() nodeinfo.Status {
	g, fresh := r.ofLog.Get(func() logFigures { return logFigures{Status: r.group.Status(), archive: r.archive()} })
	if !fresh {
		g.View = r.group.View()
		g.Corrupt = r.group.Corrupt()
		g.Stats = r.group.Stats()
	}
	s := nodeinfo.Status{
		ClusterID:          r.id.ClusterID,
		NodeID:             r.id.NodeID,
		Incarnation:        r.id.Incarnation,
		Machine:            r.machine,
		Version:            r.state.Version(),
		VersionMax:         raftnode.VersionMax,
		Role:               g.Role,
		Term:               g.Term,
		Leader:             g.Leader,
		Commit:             g.Commit,
		Applied:            g.Applied,
		FirstIndex:         g.FirstIndex,
		LastIndex:          g.LastIndex,
		SnapshotIndex:      g.Snapshot.Index,
		LogBytes:           g.LogBytes,
		SnapshotInProgress: g.MakingSnapshot,
		CheckedIndex:       g.Checked,
		Corrupt:            g.Corrupt,
		LastSave:           int64(g.Stats.SnapshotTime()),
		LastSnapshotOK:     true,
		Elections:          g.Stats.Elections.Load(),
		LeaseReads:         g.Stats.LeaseReads.Load(),
		RoundReads:         g.Stats.RoundReads.Load(),
		SnapshotsSent:      g.Stats.SnapshotsSent.Load(),
	}
	s.VersionLimit, s.VersionHeldBy = r.versions.limit, r.versions.cappedBy()
	for _, made := range g.Snapshots {
		s.LastSnapshotOK = made.Err == nil
		s.Snapshots = append(s.Snapshots, nodeinfo.Snapshot{
			Index:  made.Index,
			AtMS:   made.At.UnixMilli(),
			TookMS: made.Took.Milliseconds(),
			Bytes:  made.Size,
			OK:     s.LastSnapshotOK,
		})
	}
	s.Members = r.members(g.Leader)
	s.Healings = r.healings()
	peers := r.group.Peers()
	for _, m := range s.Members {
		if peers[m.ID].Unreached != "" {
			s.Unreached = append(s.Unreached, m.ID)
		}
		if m.Leader {
			s.LeaderClientAddr = m.ClientAddr
		}
		if m.Self && !m.Voter {
			s.Role = "learner"
		}
	}
	s.LeaderPriority, s.ReadOnly = g.Priority, r.refusesWrites()
	s.StalenessMS = -1
	if age := r.catchUp.Staleness(); age >= 0 {
		s.StalenessMS = age.Milliseconds()
	}
	s.MaxStalenessMS = r.catchUp.MaxStaleness().Milliseconds()
	s.ClockSkewMS = r.group.ClockSkew().Milliseconds()
	s.Space = r.group.Space().String()
	s.NodeSpace = r.space.Level().String()
	s.FreeDisk, s.MinFreeDisk = r.space.Bytes()
	s.Queued, s.Dropped = r.lane.Counts()
	s.StuckEntry = r.stuckEntry()
	s.Archive = g.archive
	s.RestoreAwaits = r.awaited()
	s.StopAwaits = r.group.StopAwaits()
	s.Health = r.group.Health()
	s.Recent = r.recent.count()
	s.Health.KeepsPace = s.Health.KeepsPace && r.catchUp.CaughtUp() // until then it is loading
	s.Halt = r.group.Halt().Describe()
	s.LeaderWait = r.group.AwaitedVotes()
	s.Conflict = r.group.Conflict()
	if claimant, found := r.group.Claimant(); found && s.Halt == "" {
		s.Conflict = fmt.Sprintf("A process connects as %v, which is not the address of that member, with "+
			"acknowledged writes that this cluster lacks. Either the member has moved, or the process is a clone.",
			claimant)
	}
	s.Unverified = r.group.Unverified()
	// A node that gets no entries has nothing to ship, which says nothing about the writes of the others.
	if s.Archive.State == nodeinfo.ArchiveShipping && (s.Leader == 0 || s.Health.CutOff) {
		s.Archive.State = nodeinfo.ArchiveStandby
	}
	return s
}

// members returns the members of the cluster, and marks the leader.
func (r *reporter) members(leader uint64) []nodeinfo.Member {
	self := r.id.NodeID
	var all []nodeinfo.Member
	for _, m := range r.group.Members() {
		if m.Incarnation == 0 {
			m.Version = 0 // the leader may have assumed one, but nonzero implies that the member has announced itself
		}
		sentinel, sentinelTLS := r.group.SentinelAddrs(m.ID)
		all = append(all, nodeinfo.Member{
			ID:              m.ID,
			RaftAddr:        m.RaftAddr,
			ClientAddr:      m.ClientAddr,
			TLSAddr:         r.group.ClientTLSAddr(m.ID),
			SentinelAddr:    sentinel,
			SentinelTLSAddr: sentinelTLS,
			Voter:           !m.Learner,
			Leader:          m.ID == leader,
			Self:            m.ID == self,
			Incarnation:     m.Incarnation,
			Version:         m.Version,
			Corrupt:         m.ID == self && r.group.Corrupt() != "",
		})
	}
	return all
}

func (r *reporter) healings() map[uint64]nodeinfo.Healings {
	ledger := r.group.Ledger()
	now := r.group.TimeOfDay()
	all := make(map[uint64]nodeinfo.Healings, len(ledger.Members))
	for id, history := range ledger.Members {
		all[id] = nodeinfo.Healings{
			History:      history,
			Underway:     ledger.Underway == id,
			LimitReached: now.Before(history.BarredUntil()),
		}
	}
	return all
}

// progressTimeout bounds how long a report waits for the leader.
const progressTimeout = time.Second

// addProgress asks the leader for the progress of each member. Without an answer the members remain marked as
// inactive.
func (r *reporter) addProgress(members []nodeinfo.Member, timeout time.Duration) error {
	commit, progress, err := r.group.Progress(timeout)
	if err != nil {
		return err
	}
	for i := range members {
		m := &members[i]
		p := progress[m.ID]
		m.Active = p.Active
		m.Match = p.Match
		m.Space = p.Space
		m.Corrupt = m.Corrupt || p.Corrupt
		m.Lag = max(commit, p.Match) - p.Match
	}
	return nil
}

func (r *reporter) view() nodeinfo.View {
	v := r.group.View()
	view := nodeinfo.View{Role: v.Role, Term: v.Term, Leader: v.Leader}
	for _, m := range r.group.Members() {
		if m.ID == v.Leader {
			view.LeaderAddr, view.LeaderTLSAddr = m.ClientAddr, r.group.ClientTLSAddr(m.ID)
		}
	}
	age := r.catchUp.Staleness()
	// A node that is slow or catching up is stale through no fault of the leader.
	view.Live = v.Leader == r.id.NodeID || age >= 0 && age < health.LiveHeartbeats*r.heartbeat ||
		r.group.HearsLeader()
	return view
}

// Status returns what INFO, ROLE and RAFT STATUS report. Only the leader knows the progress of the members; on other
// nodes these fields are zero. Before Load, only the ids are set.
func (n *Node) Status() nodeinfo.Status {
	if n.group == nil {
		return nodeinfo.Status{ClusterID: n.id.ClusterID, NodeID: n.id.NodeID, Incarnation: n.id.Incarnation}
	}
	s, _ := n.reporter.status(progressTimeout)
	return s
}

// BriefStatus is like Status, but omits the state machine's statistics and the members' progress. It requires Load.
func (n *Node) BriefStatus() nodeinfo.Status { return n.reporter.localStatus() }

// View returns who leads, as far as this node knows.
func (n *Node) View() nodeinfo.View { return n.reporter.view() }

// Members returns the members of the cluster, without the fields that only the leader knows.
func (n *Node) Members() []nodeinfo.Member { return n.reporter.members(n.group.View().Leader) }

// Progress returns the members of the cluster with all fields. It asks the leader.
func (n *Node) Progress(ctx context.Context) ([]nodeinfo.Member, error) {
	members := n.Members()
	if err := n.reporter.addProgress(members, timeoutOf(ctx, progressTimeout)); err != nil {
		return nil, request.ClientError(err)
	}
	return members, nil
}

// Figures are the counters and measurements of a node since it was opened. Counters never decrease.
type Figures struct {
	Status nodeinfo.Status

	// Progress is set if Status has the fields that only the leader knows.
	Progress bool
	// Leaderless is for how long the node has known no leader, or 0 if it knows one.
	Leaderless time.Duration
	Raft       *raftnode.Stats
	Pending    int // writes of this node's clients in flight
	// Peers are the other members, by id.
	Peers map[uint64]raftnode.Peer

	// Took has the durations of the node's background work in ns.
	Took map[nodeinfo.Event]histogram.Counts
	// State and Log are the two Pebble databases.
	State, Log replica.EngineFigures

	// Panics counts the calls that have panicked on this node. A call counts again when the log is replayed.
	Panics uint64

	BackupsRunning int
	BackupsBegun   uint64
}

// figuresTimeout bounds how long a leader's Figures wait for its raft loop.
const figuresTimeout = 200 * time.Millisecond

// Figures returns the current metrics without contacting other nodes.
func (n *Node) Figures() Figures {
	engines, _ := n.reporter.ofEngines.Get(func() engineFigures {
		log := replica.MetricsOf(n.log.Engine())
		log.DiskBytes += uint64(n.log.KeptBytes())
		return engineFigures{state: n.state.Engine(), log: log}
	})
	f := Figures{
		Leaderless: n.group.Leaderless(),
		Raft:       n.group.Stats(),
		Pending:    n.group.Pending(),
		Peers:      n.group.Peers(),
		Took:       map[nodeinfo.Event]histogram.Counts{},
		State:      engines.state,
		Log:        engines.log,
	}
	f.Status, f.Progress = n.reporter.status(figuresTimeout)
	for event, took := range n.timings.took {
		f.Took[event] = took.Read()
	}
	f.State.Stalls, f.Log.Stalls = f.Took[nodeinfo.EventWriteStall], n.timings.logStalls.Read()
	f.Panics = n.timings.panics.Load()
	f.BackupsRunning, f.BackupsBegun = n.backups.Counts()
	return f
}
