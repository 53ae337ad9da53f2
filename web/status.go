package web

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/overview"
	"redoubt/server"
)

// statusNeeds is the command that a user must be permitted to call in order to see the status page.
var statusNeeds = []string{"INFO"}

// The maximum numbers of slow log entries and of command statistics that the page shows.
const (
	slowCallsMax = 10
	commandsMax  = 10
)

// status is the content of /status.json, which docs/reference/http.md describes. Times are in milliseconds, sizes in
// bytes.
type status struct {
	Node     nodeStatus     `json:"node"`
	Cluster  clusterStatus  `json:"cluster"`
	Members  []memberStatus `json:"members"`
	Alarms   alarm.List     `json:"alarms"`
	Clients  clientStatus   `json:"clients"`
	Memory   memoryStatus   `json:"memory"`
	Disk     diskStatus     `json:"disk"`
	Snapshot snapshotStatus `json:"snapshot"`
	Keys     []keyStatus    `json:"keys"`

	Overview overview.Overview `json:"overview"` // of all nodes

	Snapshots []snapshotAttempt `json:"snapshots"`      // the newest first
	Commands  []commandStatus   `json:"commands"`       // by their total time, longest first
	Slow      *slowStatus       `json:"slow,omitempty"` // omitted if the user may not call SLOWLOG GET

	Following *followStatus  `json:"following,omitempty"` // omitted unless the cluster follows a Redis
	Archive   *archiveStatus `json:"archive,omitempty"`   // omitted unless the node has an archive
	Sharding  *shardsStatus  `json:"sharding,omitempty"`  // omitted while sharding is off
}

type nodeStatus struct {
	ID          uint64 `json:"id"`
	Version     string `json:"version"`
	Role        string `json:"role"`
	UptimeMS    int64  `json:"uptime_ms"`
	StalenessMS int64  `json:"staleness_ms"` // negative: unknown
	ClockSkewMS int64  `json:"clock_skew_ms"`
	Applied     uint64 `json:"applied"`
	Elections   uint64 `json:"elections_won"`

	NotReady []string `json:"not_ready,omitempty"` // why /readyz fails
}

type clusterStatus struct {
	ID           string `json:"id"`
	Term         uint64 `json:"term"`
	Leader       uint64 `json:"leader"` // 0: none
	LeaderLive   bool   `json:"leader_live"`
	Commit       uint64 `json:"commit"`
	Version      uint32 `json:"version"`
	CheckedIndex uint64 `json:"checked_index"`
	Space        string `json:"space"`
}

// memberStatus describes a member. Match, LagEntries and HeardMS come from the leader, and are omitted if there is
// no leader.
type memberStatus struct {
	ID         uint64  `json:"id"`
	Role       string  `json:"role"` // leader, follower or learner
	Self       bool    `json:"self"`
	State      string  `json:"state"` // up, down, corrupt or unknown
	RaftAddr   string  `json:"raft_addr"`
	ClientAddr string  `json:"client_addr"`
	Version    uint32  `json:"version"`
	Space      string  `json:"space"`
	Match      *uint64 `json:"match,omitempty"`
	LagEntries *uint64 `json:"lag_entries,omitempty"`
	HeardMS    *int64  `json:"heard_ms,omitempty"`
}

type clientStatus struct {
	Connected   int   `json:"connected"`
	Max         int64 `json:"max"`
	Blocked     int64 `json:"blocked"`
	Commands    int64 `json:"commands"`
	CommandRate int64 `json:"commands_per_second"`
	InRate      int64 `json:"in_bytes_per_second"`
	OutRate     int64 `json:"out_bytes_per_second"`

	KeyHits   uint64 `json:"keyspace_hits"`
	KeyMisses uint64 `json:"keyspace_misses"`
}

type memoryStatus struct {
	Data        int64  `json:"data"`
	Max         int64  `json:"max"` // 0: no limit
	Policy      string `json:"policy"`
	Process     int64  `json:"process"`
	CacheHits   uint64 `json:"cache_hits"`
	CacheMisses uint64 `json:"cache_misses"`
}

type diskStatus struct {
	Free    uint64 `json:"free"`
	MinFree uint64 `json:"min_free"`
	State   int64  `json:"state"`
	Log     int64  `json:"log"`
}

type snapshotStatus struct {
	Index      uint64 `json:"index"`
	AtMS       int64  `json:"at_ms"` // Unix time; 0: no snapshot yet
	OK         bool   `json:"ok"`
	InProgress bool   `json:"in_progress"`
}

type snapshotAttempt struct {
	Index  uint64 `json:"index"`
	AtMS   int64  `json:"at_ms"` // Unix time
	TookMS int64  `json:"took_ms"`
	Bytes  int64  `json:"bytes"` // 0: unknown
	OK     bool   `json:"ok"`
}

// commandStatus has the times of a command in microseconds. The percentiles are missing if no latency was
// measured.
type commandStatus struct {
	Name     string `json:"name"`
	Calls    int64  `json:"calls"`
	Failed   int64  `json:"failed"`
	Rejected int64  `json:"rejected"`
	BusyUS   int64  `json:"busy_us"`
	P50US    *int64 `json:"p50_us,omitempty"`
	P99US    *int64 `json:"p99_us,omitempty"`
}

type slowStatus struct {
	AboveUS int64      `json:"above_us"` // negative: SLOWLOG is off
	Calls   []slowCall `json:"calls"`    // the newest first
}

type slowCall struct {
	ID     int64    `json:"id"`
	AtMS   int64    `json:"at_ms"` // Unix time
	TookUS int64    `json:"took_us"`
	Args   []string `json:"args"` // invalid UTF-8 is replaced
	Addr   string   `json:"addr"`
	Name   string   `json:"name"`
}

type keyStatus struct {
	DB      int    `json:"db"`
	Keys    int64  `json:"keys"`
	Expires int64  `json:"expires"`
	Bytes   int64  `json:"bytes"`
	Max     int64  `json:"max"` // 0: no limit of its own
	Policy  string `json:"policy"`
	Hits    uint64 `json:"hits"`
	Misses  uint64 `json:"misses"`
	Evicted uint64 `json:"evicted"`
}

// memberReportMaxAge is the age at which the leader's report on the members is too old to be shown.
const memberReportMaxAge = 2 * time.Second

func (s *Server) statusJSON(w http.ResponseWriter, r *http.Request) {
	c := s.admit(w, r, statusNeeds)
	if c == nil {
		return
	}
	report := s.report.get()
	st := newStatus(&report)
	st.Commands = s.busiest.get()
	st.Overview = s.overview.get()
	if c.Sees(load.DetailsNeed...) {
		st.Slow = newSlow(s.node.SlowCalls(slowCallsMax))
	} else {
		st.Alarms = st.Alarms.Redacted()
		st.Overview = st.Overview.Redacted()
	}
	sendJSON(w, st)
}

func (s *Server) updateOverview(tracker *overview.Tracker) overview.Overview {
	r := s.report.get()
	var others []uint64
	for _, m := range r.Members {
		if !m.Self {
			others = append(others, m.ID)
		}
	}
	return tracker.Update(s.node.Summarize(&r), r.View, others)
}

func sendJSON(w http.ResponseWriter, value any) {
	text, err := json.Marshal(value)
	if err != nil {
		fail(w, http.StatusInternalServerError, "ERR "+err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(text, '\n'))
}

func newStatus(r *server.Report) status {
	st := &r.Status
	out := status{
		Node: nodeStatus{
			ID:          st.NodeID,
			Version:     r.Version,
			Role:        st.Role,
			UptimeMS:    r.Uptime.Milliseconds(),
			StalenessMS: st.StalenessMS,
			ClockSkewMS: st.ClockSkewMS,
			Applied:     st.Applied,
			Elections:   st.Elections,
		},
		Cluster: clusterStatus{
			ID:           fmt.Sprintf("%016x", st.ClusterID),
			Term:         st.Term,
			Leader:       r.View.Leader,
			LeaderLive:   r.View.Live,
			Commit:       st.Commit,
			Version:      st.Version,
			CheckedIndex: st.CheckedIndex,
			Space:        st.Space,
		},
		Clients: clientStatus{
			Connected:   r.Clients,
			Max:         r.MaxClients,
			Blocked:     r.Blocked,
			Commands:    r.Commands,
			CommandRate: r.CommandRate,
			InRate:      r.InRate,
			OutRate:     r.OutRate,
			KeyHits:     st.FSM.KeyHits,
			KeyMisses:   st.FSM.KeyMisses,
		},
		Memory: memoryStatus{
			Data:        r.DataBytes,
			Max:         st.FSM.Memory.MaxMemory,
			Policy:      st.FSM.Memory.Policy.String(),
			Process:     r.ProcessBytes,
			CacheHits:   st.FSM.CacheHits,
			CacheMisses: st.FSM.CacheMisses,
		},
		Disk: diskStatus{Free: st.FreeDisk, MinFree: st.MinFreeDisk, State: st.FSM.DiskBytes, Log: st.LogBytes},
		Snapshot: snapshotStatus{
			Index:      st.SnapshotIndex,
			AtMS:       st.LastSave * 1000,
			OK:         st.LastSnapshotOK,
			InProgress: st.SnapshotInProgress,
		},
		Members:   []memberStatus{},
		Keys:      []keyStatus{},
		Snapshots: []snapshotAttempt{},
		Commands:  []commandStatus{},
	}
	for _, made := range slices.Backward(st.Snapshots) {
		out.Snapshots = append(out.Snapshots, snapshotAttempt{made.Index, made.AtMS, made.TookMS, made.Bytes, made.OK})
	}
	for _, m := range r.Members {
		out.Members = append(out.Members, newMember(&m, r))
	}
	for db, n := range st.FSM.DB {
		if use := st.FSM.Use[db]; n.Keys > 0 || use.InUse {
			out.Keys = append(out.Keys, keyStatus{
				DB:      db,
				Keys:    n.Keys,
				Expires: n.Expires,
				Bytes:   use.Bytes,
				Max:     use.MaxMemory,
				Policy:  use.Policy.String(),
				Hits:    use.Hits,
				Misses:  use.Misses,
				Evicted: use.Evicted,
			})
		}
	}
	for _, p := range readyProbes {
		if reason := p.check(r); reason != "" {
			out.Node.NotReady = append(out.Node.NotReady, reason)
		}
	}
	out.Following = newFollow(r.Following)
	out.Archive = newArchive(&st.Archive)
	out.Sharding = newShards(r.Shards)
	out.Alarms = r.Alarms
	return out
}

// newCommands returns the commands with the greatest total time.
func newCommands(all []server.CommandStat) []commandStatus {
	all = slices.SortedStableFunc(slices.Values(all), func(a, b server.CommandStat) int {
		return cmp.Compare(b.Busy, a.Busy)
	})
	list := []commandStatus{}
	for _, c := range all[:min(commandsMax, len(all))] {
		out := commandStatus{
			Name:     c.Name,
			Calls:    c.Calls,
			Failed:   c.Failed,
			Rejected: c.Rejected,
			BusyUS:   c.Busy.Microseconds(),
		}
		if c.Took.Count > 0 {
			p50 := c.Took.Quantile(.5).Microseconds()
			p99 := c.Took.Quantile(.99).Microseconds()
			out.P50US = &p50
			out.P99US = &p99
		}
		list = append(list, out)
	}
	return list
}

func newSlow(calls []server.SlowCall, above int64) *slowStatus {
	out := &slowStatus{AboveUS: above, Calls: []slowCall{}}
	for _, c := range calls {
		call := slowCall{ID: c.ID, AtMS: c.At.UnixMilli(), TookUS: c.Took.Microseconds(), Addr: c.Addr, Name: c.Name}
		for _, arg := range c.Args {
			call.Args = append(call.Args, string(arg)) // the JSON encoder replaces invalid UTF-8
		}
		out.Calls = append(out.Calls, call)
	}
	return out
}

func newMember(m *server.MemberReport, r *server.Report) memberStatus {
	out := memberStatus{
		ID:         m.ID,
		Role:       "follower",
		Self:       m.Self,
		State:      "unknown",
		RaftAddr:   m.RaftAddr,
		ClientAddr: m.ClientAddr,
		Version:    m.Version,
		Space:      m.Space,
	}
	switch {
	case m.ID == r.View.Leader:
		out.Role = "leader"
	case !m.Voter:
		out.Role = "learner"
	}
	if r.View.Leader != 0 && r.MembersAge >= 0 && r.MembersAge < memberReportMaxAge {
		heard := m.Heard.Milliseconds()
		out.Match = &m.Match
		out.LagEntries = &m.Lag
		out.State = "up"
		if !m.Active && !m.Self && out.Role != "leader" {
			out.State = "down"
			out.HeardMS = &heard
		}
	}
	switch {
	case m.Corrupt:
		out.State = "corrupt"
	case m.Self, out.Role == "leader" && r.View.Live:
		out.State = "up"
	case out.State == "unknown" && slices.Contains(r.Status.Unreached, m.ID):
		// Without a report from the leader, rely on this node's own connections.
		out.State = "down"
	}
	return out
}
