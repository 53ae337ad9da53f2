package server

import (
	"maps"
	"time"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command/following"
	"redoubt/internal/numeric/histogram"
	"redoubt/internal/redis/replication"
	"redoubt/internal/shard"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/monitoring/stats"
)

// Report is an approximate point-in-time view of a node and its cluster.
type Report struct {
	View      nodeinfo.View
	Status    nodeinfo.Status
	Staleness time.Duration // see Engine
	Stopping  bool          // see Server.BeginShutdown
	// Members combines Status.Members with the leader's latest report on them. MembersAge is the age of that report, or
	// negative if there has been none.
	Members           []MemberReport
	MembersAge        time.Duration
	Following         *following.Following // nil before the node has opened its data
	CertificateExpiry map[string]time.Time // see Server.CertificateExpiry
	Shards            *shard.Summary       // nil while sharding is off

	Version      string // of Redoubt
	Uptime       time.Duration
	Clients      int
	MaxClients   int64
	Blocked      int64 // clients that wait in a command
	Commands     int64 // executed since the start, or since CONFIG RESETSTAT
	CommandRate  int64 // commands per second, over the last second
	InRate       int64 // bytes per second
	OutRate      int64
	DataBytes    int64 // of the data set
	ProcessBytes int64 // of memory that the process holds

	Alarms alarm.List
	Load   load.Report
}

// Report returns the current report. It does not wait for other nodes. Before the node has opened its data, the report
// has only the version and the uptime.
func (s *Server) Report() Report {
	if !s.IsOpen() {
		r := Report{Staleness: -1, MembersAge: -1, Version: s.cfg.Version, Uptime: s.clock.now()}
		r.Alarms = s.openingAlarms()
		return r
	}
	r := Report{
		View:         s.engine.View(),
		Status:       s.engine.Status(),
		Staleness:    s.engine.Staleness(),
		Version:      s.cfg.Version,
		Uptime:       s.clock.now(),
		Clients:      s.clients.count(),
		MaxClients:   s.clients.max.Load(),
		Blocked:      s.recorder.Stats.Load(metric.BlockedClients),
		Commands:     s.recorder.Stats.Load(metric.Commands),
		CommandRate:  s.recorder.Stats.CommandRate.Load(),
		InRate:       s.recorder.Stats.InRate.Load(),
		OutRate:      s.recorder.Stats.OutRate.Load(),
		DataBytes:    s.engine.Memory().DataBytes,
		ProcessBytes: stats.ReadMemory().Resident,
	}
	r.Alarms = s.alarms(&r.Status)
	r.Load = s.waits.latest().Load()
	r.Following = s.source.Status()
	r.CertificateExpiry = s.CertificateExpiry()
	r.Shards = s.shardSummary()
	r.Stopping = s.stop.isStopping()
	members, age := s.topology.Report(r.Status.Members)
	r.MembersAge = age
	for _, m := range members {
		r.Members = append(r.Members, MemberReport{m.Member, m.Heard, m.Down})
	}
	return r
}

// shardSummary describes the shards by this node's copy of the map. It returns nil while sharding is off.
func (s *Server) shardSummary() *shard.Summary {
	v := s.shards.View()
	if v == nil {
		return nil
	}
	return v.Summary(&v.Map)
}

// CertificateExpiry returns the earliest expiry time in each file of Config.Certificates.
func (s *Server) CertificateExpiry() map[string]time.Time {
	ends := map[string]time.Time{}
	for _, certs := range s.cfg.Certificates {
		maps.Copy(ends, certs.Expiry())
	}
	return ends
}

// MemberReport is a member of the cluster.
type MemberReport struct {
	nodeinfo.Member
	Heard time.Duration // how long ago the leader heard from it
	Down  bool          // Heard is so long that the member counts as down
}

// Figures holds a server's gauges and counters; see Statistics for per-command ones. Counters start at 0. CONFIG
// RESETSTAT resets those that Redis also reports in INFO. For the fields, run "go doc metric.ServerFigures".
type Figures = metric.ServerFigures

// Figures returns the current metrics. It does not wait for other nodes.
func (s *Server) Figures() Figures {
	f := s.cheapFigures()
	f.Clients = int64(s.clients.count())
	f.MaxClients = s.clients.max.Load()
	p, err := s.requests.CountPrograms(true)
	f.Programs = p
	f.HasPrograms = err == nil
	f.Shards = s.shardSummary()
	if alarms := s.presentAlarms(); len(alarms) > 0 {
		f.Alarms = &alarms
	}
	if s.IsOpen() && s.replicas.State().Target != replication.None {
		f.Replication = s.replicas.Status()
	}
	return f
}

// cheapFigures returns the part of Figures that is cheap enough to read for every INFO.
func (s *Server) cheapFigures() Figures {
	keys, items, _ := s.tracking.Counts()
	f := Figures{
		Version:          s.cfg.Version,
		Uptime:           s.clock.now(),
		Tracking:         s.tracking.Clients(),
		TrackedKeys:      int64(keys),
		TrackedItems:     int64(items),
		Monitor:          s.recorder.Monitors.Count(),
		Channels:         s.broker.Local.Count(pubsub.Channels),
		Patterns:         s.broker.Local.Count(pubsub.Patterns),
		ShardChannels:    s.broker.Local.Count(pubsub.ShardChannels),
		SlowCalls:        s.recorder.SlowLog.Added(),
		RequestBytes:     s.resources.RequestBytes(),
		RequestBytesMax:  s.resources.Limits.Budget.Size(),
		ClientBytes:      s.resources.ClientBytes(),
		WaitingForMemory: int64(s.resources.Limits.Budget.Waiting()),
	}
	s.recorder.Stats.CopyTo(&f)
	return f
}

// SlowCall is an entry of SLOWLOG.
type SlowCall struct {
	ID   int64     // entries are numbered from 0
	At   time.Time // when it was answered, to a second
	Took time.Duration
	// Args are the command's arguments, with passwords redacted. They are truncated to 32 arguments of 128 bytes, with
	// a note about the omission. They may contain arbitrary bytes, and must not be modified.
	Args [][]byte
	Addr string // of the client
	Name string // that the client has given itself, or ""
}

// SlowCalls returns up to count SLOWLOG entries, newest first, and the threshold in microseconds, which is negative if
// SLOWLOG is disabled. The arguments may contain any user's data, so only show them to users who may run SLOWLOG.
func (s *Server) SlowCalls(count int) (calls []SlowCall, above int64) {
	for _, e := range s.recorder.SlowLog.Newest(int64(count)) {
		calls = append(calls, SlowCall{
			ID:   e.ID,
			At:   e.At,
			Took: time.Duration(e.Amount) * time.Microsecond,
			Args: e.Args,
			Addr: e.Addr,
			Name: e.Name,
		})
	}
	return calls, s.recorder.SlowLog.Threshold()
}

type (
	// CommandStat holds a command's or subcommand's counters since startup or the last CONFIG RESETSTAT.
	CommandStat = metric.CommandStat
	// Statistics holds command and error counters since startup or the last CONFIG RESETSTAT.
	Statistics = metric.Statistics
)

// Statistics returns the counters of commands and errors. Any goroutine may call it. It takes a few
// microseconds for each command that was called.
func (s *Server) Statistics() Statistics {
	st := Statistics{Errors: s.recorder.Stats.Errors()}
	for _, r := range s.recorder.Entries.Called() {
		c := r.Stats.Totals()
		st.Commands = append(st.Commands, CommandStat{
			Name:     r.Spec.FullName(),
			Group:    r.Spec.Category,
			Calls:    c.Calls,
			Failed:   c.Failed,
			Rejected: c.Rejected,
			Busy:     c.Busy,
			Took:     r.Stats.Latencies(),
		})
	}
	return st
}

// Distribution is a command's latency histogram.
type Distribution = histogram.Distribution

// Bucket is a part of a Distribution.
type Bucket = histogram.Bucket
