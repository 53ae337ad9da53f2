package alarm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command/following"
	"redoubt/internal/shard"
)

// The thresholds of alarms. The manual states them too.
const (
	clockSkewMax      = 2 * time.Second
	certificateNotice = 7 * 24 * time.Hour
	archiveLagMax     = time.Minute
	replicaLagMax     = 10 * time.Second
	healingMax        = 15 * time.Minute
	scriptMax         = time.Minute
	openingStallMax   = 10 * time.Second
	throttledMax      = 25 // percent
	leaderChangesMax  = 5  // within nodeinfo.RecentWindow
	outagesMax        = 3  // likewise
)

// Facts are the inputs to Find. Collecting them must not involve disk or network I/O.
type Facts struct {
	Now          time.Time
	Status       *nodeinfo.Status
	Memory       fsm.Memory
	Following    *following.Following
	Replication  *nodeinfo.Replication
	Shards       *shard.Summary       // nil while sharding is off
	Stalled      map[shard.ID]string  // see link.Cluster.Stalled
	Certificates map[string]time.Time // their expiry, by file

	Waits       Waits
	MaxClients  int64
	ClientsFull bool
	Script      time.Duration // the age of the oldest script that runs outside the log
	Throttled   int64         // the percentage of recent scheduler periods in which the cgroup hit its limit
}

// Find returns the alarms that follow from the facts.
func Find(facts Facts) List {
	f := finder{Facts: facts}
	if facts.Shards != nil {
		f.shard = facts.Shards.Self
	}
	f.checkNode()
	f.checkCertificates()
	f.checkQuorum()
	f.checkMembers()
	f.checkRoom()
	f.checkFollowing()
	f.checkReplicas()
	f.checkArchive()
	blamed := f.checkRequests()
	ofHealth := slices.DeleteFunc(f.ofHealth(), func(a Alarm) bool { // more CPU time is not the remedy then
		return a.Name == Name(health.CPUStarved) && blamed != nil && (blamed.Logged || a.Node == f.Status.NodeID)
	})
	return Union(f.found, ofHealth, f.ofOutages(), OfShards(facts.Shards))
}

// OfShards returns the alarms about whole shards. s may be nil.
func OfShards(s *shard.Summary) (list List) {
	if s == nil {
		return nil
	}
	for _, p := range s.Problems() {
		a := New(ID{Name: Name(p.Fault), Shard: p.Shard}, p.Text)
		if !p.Impairs {
			a.Level = Warning
		}
		list = append(list, a)
	}
	return list
}

// OfWaiting returns the alarm of a node that waits to start. Such a node may not know its id.
func OfWaiting(reason string) Alarm {
	name := waiting
	if strings.Contains(reason, history.Conflict) {
		name = historyConflict
	}
	return New(ID{Name: name}, "This node waits to start: "+reason)
}

// OfOpening returns the alarms of a node that is opening its data. Such a node does not know its shard.
func OfOpening(node uint64, stalled time.Duration) List {
	var f finder
	f.add(stalled >= openingStallMax, Name(health.DiskStalled), node,
		"This node cannot open its data: a write has been pending for %v.", stalled.Round(time.Second))
	return f.found
}

type finder struct {
	Facts
	shard shard.ID
	found List
}

// add raises an alarm if a condition holds. Consecutive alarms with the same ID become one.
func (f *finder) add(when bool, name Name, node uint64, format string, args ...any) {
	if !when {
		return
	}
	a := New(ID{Name: name, Shard: f.shard, Node: node}, fmt.Sprintf(format, args...))
	if last := len(f.found) - 1; last >= 0 && f.found[last].ID == a.ID {
		f.found[last].Evidence += " " + a.Evidence
		return
	}
	f.found = append(f.found, a)
}

func (f *finder) ofHealth() (list List) {
	for _, h := range f.Status.Health.Findings {
		subject := nameLocation(h.Node, h.Peer)
		switch {
		case h.Cause == health.Refused && h.Node == 0:
			subject = fmt.Sprintf("Node %d cannot connect to any other member", f.Status.NodeID)
		case h.Cause == health.Refused:
			subject = fmt.Sprintf("Node %d cannot connect to node %d", f.Status.NodeID, h.Node)
		case h.Cause == health.NodeDown:
			subject += " is down"
		}
		id := ID{Name: Name(h.Cause), Shard: f.shard, Node: h.Node, Peer: h.Peer}
		list = append(list, New(id, subject+": "+strings.TrimSuffix(h.Evidence, ".")+"."))
	}
	return list
}

func (f *finder) ofOutages() (list List) {
	for _, o := range f.Status.Recent.Outages {
		if o.Count >= outagesMax {
			evidence := fmt.Sprintf("%s has failed %d times in the last %.0f minutes.",
				nameLocation(o.Node, o.Peer), o.Count, nodeinfo.RecentWindow.Minutes())
			list = append(list, New(ID{Name: flapping, Shard: f.shard, Node: o.Node, Peer: o.Peer}, evidence))
		}
	}
	return list
}

func nameLocation(node, peer uint64) string {
	if peer != 0 {
		return fmt.Sprintf("The link between nodes %d and %d", node, peer)
	}
	return fmt.Sprintf("Node %d", node)
}

func (f *finder) checkNode() {
	s := f.Status
	self := s.NodeID
	f.add(s.Corrupt != "", Name(health.Corrupt), self, "This node's state is corrupt: %s", s.Corrupt)
	f.add(s.StuckEntry != 0, entryStuck, self, "Entry %d does not finish.", s.StuckEntry)
	f.add(f.Script >= scriptMax, scriptStuck, self, "A script has been running for %v.", f.Script.Round(time.Second))
	f.add(f.Throttled >= throttledMax, cpuThrottled, self, "This node was throttled in %d%% of recent periods.",
		f.Throttled)
	f.add(f.ClientsFull, clientsFull, self, "This node has reached its limit of %d clients.", f.MaxClients)
	skew := time.Duration(s.ClockSkewMS) * time.Millisecond
	f.add(skew.Abs() >= clockSkewMax, clockSkew, self, "This node's clock is off by %v.", skew.Round(time.Second))
	f.add(!s.LastSnapshotOK, snapshotFailing, self, "The last snapshot of this node failed.")
	for _, id := range slices.Sorted(maps.Keys(f.Stalled)) {
		f.add(true, shardLinkStalled, self, "Shard %d does not answer this node at %s.", id, f.Stalled[id])
	}
}

func (f *finder) checkCertificates() {
	for _, file := range slices.Sorted(maps.Keys(f.Certificates)) {
		left := f.Certificates[file].Sub(f.Now)
		end := f.Certificates[file].UTC().Format(time.RFC3339)
		if left < 0 {
			f.add(true, certificateExpiring, f.Status.NodeID, "A certificate in %s expired at %s.", file, end)
			f.found[len(f.found)-1].Level = Critical
		} else {
			f.add(left < certificateNotice, certificateExpiring, f.Status.NodeID,
				"A certificate in %s is valid only until %s.", file, end)
		}
	}
}

func (f *finder) checkQuorum() {
	s := f.Status
	h := &s.Health
	voters := 0
	for _, m := range s.Members {
		if m.Voter {
			voters++
		}
	}
	f.add(s.Halt != "", Halted, 0, "%s", s.Halt)
	f.add(s.Conflict != "", historyConflict, s.NodeID, "%s", s.Conflict)
	f.add(s.Unverified, historyUnverified, s.NodeID, "This node follows a leader that it could not check.")
	f.add(s.Leader == 0, NoLeader, s.NodeID, "This node has no leader. Reads and writes fail.")
	f.add(s.Leader == 0 && s.LeaderWait != "", NoLeader, s.NodeID, "Reason: %s.", s.LeaderWait)
	f.add(h.NoQuorum, NoQuorum, 0, "No majority of the %d voters can store the entries of node %d.", voters, s.Leader)
	f.add(h.CutOff, cutOff, s.NodeID, "Writes through this node do not complete.")
	f.add(s.Leader != 0 && !h.NoQuorum && voters > 1 && len(h.Dependable) == voters/2+1, noRedundancy, 0,
		"The cluster can count on %d of %d voters. One more failure makes it unavailable.", len(h.Dependable), voters)
	f.add(s.Recent.LeaderChanges >= leaderChangesMax, leaderUnstable, 0,
		"The leader has changed %d times in the last %.0f minutes.", s.Recent.LeaderChanges,
		nodeinfo.RecentWindow.Minutes())
	f.add(s.RestoreAwaits != "", restoreWaiting, 0, "The restored cluster serves no keys yet. It waits for %s.",
		s.RestoreAwaits)
}

func (f *finder) checkMembers() {
	var versions []uint32
	for _, m := range f.Status.Members {
		h := f.Status.Healings[m.ID]
		age := f.Now.Sub(time.UnixMilli(h.Last.At))
		f.add(h.Underway && age >= healingMax, healingStalled, m.ID,
			"Node %d began to heal %v ago. No other node can heal until it votes.", m.ID, age.Round(time.Minute))
		f.add(h.LimitReached, healingLimit, m.ID,
			"Node %d has healed %d times and may not heal again.", m.ID, h.Total())
		if m.Version != 0 {
			versions = append(versions, m.Version)
		}
	}
	slices.Sort(versions)
	versions = slices.Compact(versions)
	f.add(len(versions) > 1, versionsDiffer, 0, "The nodes support different cluster versions: %v.", versions)
}

func (f *finder) checkRoom() {
	f.add(f.Status.Space == "low", diskFull, 0,
		"Too many nodes are low on disk space. Writes that grow the data set are rejected.")
	f.add(f.Status.Space == "none", diskFull, 0,
		"Too many nodes have no disk space left. All writes but FLUSHALL and FLUSHDB are rejected.")
	f.add(isFull(f.Memory), memoryFull, 0, "The data set exceeds maxmemory with %d of %d bytes.",
		f.Memory.DataBytes, f.Memory.MaxMemory)
	for db := range fsm.Databases {
		m := f.Memory.Database(db)
		f.add(isFull(m), databaseFull, 0, "Database %d exceeds its limit with %d of %d bytes and refuses writes.",
			db, m.DataBytes, m.MaxMemory)
	}
}

// IsAnyFull reports whether the data set, or one of the databases, refuses writes because of its limit.
func IsAnyFull(m fsm.Memory) bool {
	full := isFull(m)
	for db := range fsm.Databases {
		full = full || isFull(m.Database(db))
	}
	return full
}

// isFull is false for a cache, which normally exceeds its limit between evictions.
func isFull(m fsm.Memory) bool { return m.Over() && !m.Evictable }

func (f *finder) checkFollowing() {
	s := f.Following
	if s == nil || !s.Active {
		return
	}
	f.add(true, followsSource, 0, "The cluster follows %s and rejects writes until you send REPLICAOF NO ONE.", s.Addr)
	f.add(s.Link.Problem != "", followStalled, 0, "Replication from %s is not making progress: %s",
		s.Addr, s.Link.Problem)
	lost := s.Latest().Lost
	f.add(lost > 0, followSkipped, 0, "%d keys or commands of the source were skipped.", lost)
}

func (f *finder) checkReplicas() {
	r := f.Replication
	if r == nil {
		return
	}
	f.add(r.IsFenced(), writeFence, 0, "min-replicas-to-write is %d.", r.MinReplicas)
	// Heartbeats go through the log, so a node without a leader cannot tell.
	f.add(r.Missing > 0 && f.Status.Leader != 0, replicaMissing, 0, "No replica has been online for %v.",
		r.Missing.Round(time.Second))
	for _, replica := range r.Replicas {
		f.add(replica.Offset > 0 && replica.Lag >= replicaLagMax, replicaBehind, f.Status.NodeID,
			"The replica at %s, port %d, is %v behind.", replica.Host, replica.Port, replica.Lag.Round(time.Second))
	}
}

func (f *finder) checkArchive() {
	a := &f.Status.Archive
	switch a.State {
	case nodeinfo.ArchiveRefused, nodeinfo.ArchiveWaiting:
		f.add(true, archiveFailing, f.Status.NodeID, "Nothing is archived: %s", a.Error)
	case nodeinfo.ArchiveIncomplete:
		f.add(a.Error != "", archiveIncomplete, 0, "The archive needs a new base snapshot: %s", a.Error)
	default:
		f.add(a.Error != "", archiveFailing, f.Status.NodeID, "Writing to the archive fails: %s", a.Error)
	}
	f.add(a.Lag >= archiveLagMax, archiveBehind, 0, "The writes of the last %v are not archived.",
		a.Lag.Round(time.Second))
	f.add(a.Superseded != "", Superseded, 0, "%s", a.Superseded)
	f.add(a.Shortened, archiveShort, 0, "The archive lacks room and gives up its oldest history early.")
	f.add(a.Gaps > 0, archiveGap, 0, "The archive has a gap. Some points in time cannot be restored.")
}
