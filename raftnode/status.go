package raftnode

import (
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/phase"
	"redoubt/internal/numeric/histogram"
	"redoubt/raftnode/transport"
)

// View is the part of the status that changes only with the node's role.
type View struct {
	Role         string // leader, follower or candidate
	Term, Leader uint64 // Leader is 0 if none is known
}

// Progress is what the leader knows about one member.
type Progress struct {
	Match  uint64 `json:"match"` // highest log index known to be durable there
	Active bool   `json:"active"`
	State  string `json:"state"`
	// Corrupt indicates that the member's state was found to be wrong.
	Corrupt bool `json:"corrupt,omitempty"`
	// Space is the member's level of free disk space, as it last reported; empty if it has not.
	Space string `json:"space,omitempty"`
}

// Status describes a Group.
type Status struct {
	View
	Commit, Applied, FirstIndex, LastIndex uint64
	LogBytes                               int64
	Snapshot                               Position
	// The last attempts since startup, the newest last; read-only.
	Snapshots      []SnapshotResult
	MakingSnapshot bool
	// Checked is the last entry after which this node and a majority had the same state.
	Checked  uint64
	Corrupt  string // why this node's state is corrupt, or ""
	Priority uint32 // see Config.Priority
	Members  []Member
	Stats    *Stats
}

// View returns this node's role and the leader that it knows.
func (g *Group) View() View { return g.view.get() }

// Leaderless returns how long this node has known no leader; 0 if it knows one.
func (g *Group) Leaderless() time.Duration { return g.view.leaderless() }

// Lag returns how many entries this node has yet to apply, up to index or the commit index, whichever is higher.
func (g *Group) Lag(index uint64) uint64 { return g.index.lag(index) }

// Backlog estimates how long this node needs to apply the entries that Lag counts.
func (g *Group) Backlog(index uint64) time.Duration { return g.index.backlog(index) }

// Lacks reports whether this node has yet to apply entries up to an index, or others that it knows to be committed. A
// new member has nothing until it gets a snapshot.
func (g *Group) Lacks(index uint64) bool {
	return g.index.applied() == 0 || g.Lag(index) > 0
}

// Members returns the members, ordered by ID. The caller must not change them.
func (g *Group) Members() []Member { return g.peers.members().Members }

// Incarnations returns the known incarnations of the members, and of the members that were removed or replaced last.
// Unlike the ID of the cluster, they are random, so no other cluster has any of them.
func (g *Group) Incarnations() []uint64 { return g.peers.members().incarnations() }

func (ms *membership) incarnations() []uint64 {
	all := slices.Clone(ms.Gone)
	for _, m := range ms.Members {
		if m.Incarnation != 0 {
			all = append(all, m.Incarnation)
		}
	}
	return all
}

// Membership encodes the members for a node that joins.
func (g *Group) Membership() ([]byte, error) { return json.Marshal(g.peers.members()) }

// Applied returns the index of the last applied entry. It does not block.
func (g *Group) Applied() uint64 { return g.index.applied() }

// Version returns the cluster version, as of the last applied entry.
func (g *Group) Version() uint32 { return g.peers.version() }

// Peers describes the other members, by ID. It does not block.
func (g *Group) Peers() map[uint64]Peer { return g.links.describe() }

// ClientTLSAddr returns the address of a member for clients with TLS, or "" if none is known.
func (g *Group) ClientTLSAddr(id uint64) string { return g.addresses.clientAddrsOf(id).tls }

// SentinelAddrs returns the addresses at which a member answers as a Sentinel, without and with TLS. An unknown address
// is "".
func (g *Group) SentinelAddrs(id uint64) (plain, tls string) {
	addrs := g.addresses.clientAddrsOf(id)
	return addrs.sentinel, addrs.sentinelTLS
}

// Space returns the group's free disk space level, as reported by the leader. It does not block.
func (g *Group) Space() Space {
	level := g.space.groupLevel()
	if own := g.cfg.Space(); own > level && g.view.get().Role == roleLeader {
		return own // a fast client could use up a small reserve before the next tick
	}
	return level
}

// Corrupt returns why this node's state is corrupt, or "".
func (g *Group) Corrupt() string { return g.check.corruptReason() }

// LogTime returns this node's estimate of log time, in milliseconds since the Unix epoch. If known is false, the node
// has just started, and only the log itself can tell what has expired.
func (g *Group) LogTime() (ms int64, known bool) { return g.clock.logTime() }

// LogMicros is LogTime in microseconds, from cluster version 2 on.
func (g *Group) LogMicros() int64 {
	now, _ := g.clock.bothTimes()
	return now.Microseconds()
}

// TimeOfDay returns the time of day that the cluster uses. That is this node's wall clock, which is more precise than
// the estimate, unless the wall clock is wrong.
func (g *Group) TimeOfDay() time.Time { return g.clock.timeOfDay() }

// ClockSkew returns by how much this node's wall clock is ahead of the time of day that the cluster uses.
func (g *Group) ClockSkew() time.Duration { return g.clock.lastSkew() }

// Stats returns the group's counters.
func (g *Group) Stats() *Stats { return &g.stats }

// Pending returns how many proposals of this node are in the log or on their way there, but not applied.
func (g *Group) Pending() int { return g.pending.len() }

// Status returns a description of the group, which may be slightly out of date. It does not block.
func (g *Group) Status() Status {
	log := g.cfg.Log
	first, last := firstIndex(log), lastIndex(log)
	id, _ := g.cfg.Snapshots.Latest()
	return Status{
		View:           g.View(),
		Commit:         g.index.committed(),
		Applied:        g.index.applied(),
		FirstIndex:     first,
		LastIndex:      last,
		LogBytes:       log.Bytes(),
		Snapshot:       Position(id),
		Snapshots:      g.snapshots.recentResults(),
		MakingSnapshot: g.snapshots.isMaking(),
		Checked:        g.check.lastChecked(),
		Corrupt:        g.Corrupt(),
		Priority:       g.priorities.own.Load(),
		Members:        slices.Clone(g.Members()),
		Stats:          &g.stats,
	}
}

// leaderStatus is the part of the status that only the leader knows.
type leaderStatus struct {
	Commit   uint64              `json:"commit"`
	Progress map[uint64]Progress `json:"progress"`
	// Proof is the index of a fresh entry, if it was requested: see syncProbe.
	Proof uint64 `json:"proof,omitempty"`
}

// Progress asks the leader for the progress of all members. Errors: ErrNoLeader if no leader answers within
// timeout; ErrClosed.
func (g *Group) Progress(timeout time.Duration) (commit uint64, members map[uint64]Progress, err error) {
	a, err := g.requests.ask(request{Status: true}, timeout, nil)
	switch {
	case errors.Is(err, ErrTimeout), err == nil && a.Status == nil:
		return 0, nil, ErrNoLeader
	case err != nil:
		return 0, nil, err
	}
	return a.Status.Commit, a.Status.Progress, nil
}

// LoggedEntry describes one log entry, for operators.
type LoggedEntry struct {
	Position
	Kind      string // proposals, member, version, election, or the Op of a membership change
	Time      int64  // of the log, in ms; 0 if the entry has none
	Proposals [][]byte
	Bytes     int
}

// LogEntries returns the entries from index lo to hi, inclusive, as far as the log still has them.
func (g *Group) LogEntries(lo, hi uint64, maxBytes uint64) ([]LoggedEntry, error) {
	lo, hi = max(lo, firstIndex(g.cfg.Log)), min(hi, lastIndex(g.cfg.Log))
	if lo > hi {
		return nil, nil
	}
	entries, err := g.cfg.Log.Entries(lo, hi+1, maxBytes)
	if err != nil {
		return nil, err
	}
	out := make([]LoggedEntry, 0, len(entries))
	for _, e := range entries {
		out = append(out, describe(e))
	}
	return out, nil
}

func describe(e *pb.Entry) LoggedEntry {
	d := LoggedEntry{
		Position: Position{Index: e.GetIndex(), Term: e.GetTerm()},
		Kind:     "election",
		Bytes:    len(e.GetData()),
	}
	if len(e.GetData()) == 0 {
		return d
	}
	if e.GetType() == pb.EntryConfChange {
		c, _, _ := decodeChange(e.GetData())
		d.Kind = string(c.Op)
		return d
	}
	switch e.GetData()[0] {
	case entryMember:
		d.Kind = "member"
	case entryVersion:
		d.Kind = "version"
	case entryAttendance:
		d.Kind = "attendance"
	case entryReadmission:
		d.Kind = "readmission"
	case entryHistory:
		d.Kind = "history"
	case entryBatch, entryAhead:
		d.Kind = "proposals"
		batch, _ := decodeBatch(e.GetData(), func(_, _ uint64, payload []byte) {
			d.Proposals = append(d.Proposals, payload)
		})
		d.Time = batch.Time
	}
	return d
}

// Stalls attributes a wait that has just ended to this node's disk, its applier and elections.
func (g *Group) Stalls(wait time.Duration) (t phase.Times) {
	t[phase.Disk] = g.appender.history.Stalled(wait)
	t[phase.Applier] = g.applier.history.Stalled(wait)
	// The old leader was gone before this node noticed, so attribute everything up to the end of the election to it.
	t[phase.Leader] = max(0, wait-g.view.leaderKnownFor()-t[phase.Disk]-t[phase.Applier])
	return t
}

const (
	roleLeader    = "leader"
	roleFollower  = "follower"
	roleCandidate = "candidate"
)

func roleName(role raft.StateType) string {
	switch role {
	case raft.StateLeader:
		return roleLeader
	case raft.StateFollower:
		return roleFollower
	default: // only raft tells candidates and pre-candidates apart
		return roleCandidate
	}
}

// roleView publishes the role of this node and the leader that it knows, and counts and logs their changes. The
// loop updates it, and any goroutine may read it.
type roleView struct {
	shared
	changed      func()
	onLeaderless func(took time.Duration)

	current          atomic.Pointer[View]
	leaderlessSince  atomic.Int64  // on the monotonic clock, in ns; 0 while a leader is known
	leaderKnownSince atomic.Int64  // likewise; when the last leader became known
	leaderLost       time.Duration // when the last leader was lost; 0 before the first one
}

func (v *roleView) wire(g *Group) {
	*v = roleView{
		shared:       g.shared(),
		changed:      g.cfg.Changed,
		onLeaderless: g.cfg.Timings.Leaderless,
	}
}

func (v *roleView) get() View { return *v.current.Load() }

// start publishes the view of a node that has just started.
func (v *roleView) start(term uint64) {
	v.leaderlessSince.Store(max(1, int64(v.time.now())))
	v.current.Store(&View{Role: roleFollower, Term: term})
}

func (v *roleView) update(view View) {
	was := v.get()
	if view.Role != was.Role && view.Role == roleLeader {
		v.stats.Elections.Add(1)
	}
	if view.Role != was.Role && view.Role == roleCandidate {
		v.stats.Campaigns.Add(1)
	}
	v.current.Store(&view)
	if view != was {
		v.changed()
	}
	switch now := v.time.now(); view.Leader {
	case was.Leader:
	case raft.None:
		v.leaderLost = now
		v.leaderlessSince.Store(max(1, int64(now)))
	default:
		v.stats.LeaderChanges.Add(1)
		v.leaderKnownSince.Store(int64(now))
		v.leaderlessSince.Store(0)
		if was.Leader == raft.None && v.leaderLost > 0 {
			v.onLeaderless(now - v.leaderLost)
		}
	}
	if view.Role != was.Role || view.Leader != was.Leader {
		v.logger.Info("role", zap.String("role", view.Role), zap.Uint64("term", view.Term),
			zap.Uint64("leader", view.Leader))
	}
}

// leaderless returns how long this node has known no leader; 0 if it knows one.
func (v *roleView) leaderless() time.Duration {
	since := v.leaderlessSince.Load()
	if since == 0 {
		return 0
	}
	return max(1, v.time.now()-time.Duration(since))
}

// leaderKnownFor returns how long this node has known its current leader; 0 if it knows none.
func (v *roleView) leaderKnownFor() time.Duration {
	if v.leaderless() > 0 {
		return 0
	}
	return v.time.now() - time.Duration(v.leaderKnownSince.Load())
}

// Stats holds the group's counters since startup.
type Stats struct {
	Campaigns, Elections   atomic.Uint64 // elections that this node has called, and won
	LeaderChanges          atomic.Uint64 // how often this node learned of a new leader
	LeaseReads, RoundReads atomic.Uint64
	ReadsFailed            atomic.Uint64 // no leader confirmed them, or none answered

	// The outcomes of the proposals of this node's clients.
	Committed, Failed, Uncertain atomic.Uint64

	AppendedEntries, AppendedBytes atomic.Uint64       // written to this node's log
	Batches                        histogram.Histogram // proposals per apply

	lastSnapshot atomic.Int64 // ns since the Unix epoch, or 0

	SnapshotsMade, SnapshotsFailed       atomic.Uint64
	SnapshotsSent, SnapshotsUndelivered  atomic.Uint64
	SnapshotsReceived, SnapshotsRefused  atomic.Uint64
	SnapshotBytesSent, SnapshotBytesHere atomic.Uint64 // sent and received, including rejected ones
}

// proposed counts the outcome of a proposal.
func (s *Stats) proposed(err error) {
	switch {
	case err == nil:
		s.Committed.Add(1)
	case errors.Is(err, ErrUncertain):
		s.Uncertain.Add(1)
	default:
		s.Failed.Add(1)
	}
}

// SnapshotTime returns when the last snapshot was made, in seconds since 1970. 0 means that none was.
func (s *Stats) SnapshotTime() float64 { return float64(s.lastSnapshot.Load()) / 1e9 }

// TransportStats is a Transport that reports statistics.
type TransportStats interface {
	// Peers returns the statistics of all peers. It must not block.
	Peers() map[uint64]transport.PeerStats
}

// Peer describes another member as seen by this node.
type Peer struct {
	transport.PeerStats
	// RoundTrip is a histogram of heartbeat round-trip times, in ns, measured while this node is the leader.
	RoundTrip histogram.Counts
	// Unreached is the reason the member is unreachable, or "" if it is reachable.
	Unreached string
}

// roundTrips measures how long peers take to answer heartbeats.
type roundTrips struct {
	mu   sync.Mutex
	sent map[uint64]time.Duration // when the first unanswered heartbeat was sent
	took map[uint64]*histogram.Histogram
}

// begin records that a heartbeat is sent. Without an answer within limit the previous one counts as lost.
func (t *roundTrips) begin(peer uint64, now, limit time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sent == nil {
		t.sent, t.took = map[uint64]time.Duration{}, map[uint64]*histogram.Histogram{}
	}
	if at, ok := t.sent[peer]; !ok || now-at > limit {
		t.sent[peer] = now
	}
}

// end notes an answer.
func (t *roundTrips) end(peer uint64, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.sent[peer]
	if !ok {
		return
	}
	delete(t.sent, peer)
	if t.took[peer] == nil {
		t.took[peer] = new(histogram.Histogram)
	}
	t.took[peer].Note(int64(now - at))
}

func (t *roundTrips) read(peer uint64) histogram.Counts {
	t.mu.Lock()
	h := t.took[peer]
	t.mu.Unlock()
	if h == nil {
		return histogram.Counts{}
	}
	return h.Read()
}
