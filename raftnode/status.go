package raftnode

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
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
	// Corrupt says that the member's state was found to be wrong.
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
	// The last attempts since the start, the newest last; read-only.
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

// Leaderless returns for how long this node has known no leader; 0 if it knows one.
func (g *Group) Leaderless() time.Duration { return g.view.leaderless() }

// Lag returns how many entries this node has yet to apply, up to index or the commit index, whichever is higher.
func (g *Group) Lag(index uint64) uint64 { return g.index.lag(index) }

// Backlog estimates how long this node needs to apply the entries that Lag counts.
func (g *Internal) Backlog(index uint64) time.Duration { return g.index.backlog(index) }

// Lacks reports whether this node has yet to apply entries up to an index, or others that it knows to be committed. A
// new member has nothing until it gets a snapshot.
func (g *Group) Lacks(index uint64) bool {
	return g.index.applied() == 0 || g.Lag(index) > 0
}

// Members returns the members, ordered by id. The caller must not change them.
func (g *Group) Members() []Member { return g.peers.members().Members }

// Incarnations returns the known incarnations of the members, and of the members that were removed or replaced last.
// Unlike the id of the cluster, they are random, so no other cluster has any of them.
func (g *Group) Incarnations() []uint64 {
	ms := g.peers.members()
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
func (g *Internal) Applied() uint64 { return g.index.applied() }

// Version returns the cluster version, as of the last applied entry.
func (g *Group) Version() uint32 { return g.peers.version() }

// Peers describes the other members, by id. It does not block.
func (g *Group) Peers() map[uint64]Peer { return g.links.describe() }

// ClientTLSAddr returns the address of a member for clients with TLS, or "" if none is known.
func (g *Group) ClientTLSAddr(id uint64) string { return g.addresses.clientAddrsOf(id).tls }

// SentinelAddrs returns the addresses at which a member answers as a Sentinel, without and with TLS. An unknown address
// is "".
func (g *Group) SentinelAddrs(id uint64) (plain, tls string) {
	addrs := g.addresses.clientAddrsOf(id)
	return addrs.sentinel, addrs.sentinelTLS
}

// Space returns the level of free disk space of the whole group, on the leader has reported it. It does not block.
func (g *Group) Space() Space { return g.space.groupLevel() }

// Corrupt returns why this node's state is corrupt, or "".
func (g *Group) Corrupt() string { return g.check.corruptReason() }

// LogTime returns this node's estimate of the time of the log, in milliseconds since the Unix epoch. If known is false,
// the node has just started, and only the log itself can tell what has expired.
func (g *Group) LogTime() (ms int64, known bool) { return g.clock.logTime() }

// LogMicros is LogTime in microseconds, from cluster version 2 on.
func (g *Internal) LogMicros() int64 {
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
	// Proof is the index of a fresh entry, if it was requested: see syncProof. Releases up to 0.9.0 send none.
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
	Kind      string // proposals, member, version, election, or the Op of a change of members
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
