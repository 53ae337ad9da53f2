package server

import (
	"slices"
	"time"

	"redoubt/internal/command"
)

// Report describes a node and its cluster. All of it is of about the same moment.
type Report struct {
	View      command.View
	Status    command.Status
	Staleness time.Duration // see Engine
	// Members are those of Status with the leader's last report about them, which is MembersAge old. That is
	// negative if there was none yet.
	Members    []MemberReport
	MembersAge time.Duration
	Following  *command.Following // nil before the node has opened its data

	Version      string // of Redoubt
	Uptime       time.Duration
	Clients      int
	MaxClients   int64
	Blocked      int64 // clients that wait in a command
	Commands     int64 // executed since the start, or since CONFIG RESETSTAT
	CommandRate  int64 // a second, over the last one
	InRate       int64 // bytes a second
	OutRate      int64
	DataBytes    int64 // of the data set
	ProcessBytes int64 // of memory that the process holds
}

// MemberReport is a member of the cluster.
type MemberReport struct {
	command.Member
	Heard time.Duration // how long ago the leader heard from it
	Down  bool          // that is too long
}

// Report returns the present report. It does not wait for other nodes. Before the node has opened its data, there is
// little to say.
func (s *Server) Report() Report {
	if !s.IsOpen() {
		return Report{Staleness: -1, MembersAge: -1, Version: s.cfg.Version, Uptime: s.clock()}
	}
	r := Report{View: s.engine.View(), Status: s.engine.Status(), Staleness: s.engine.Staleness(),
		Version: s.cfg.Version, Uptime: s.clock(), Clients: s.count(), MaxClients: s.maxClients.Load(), Blocked: s.stats.blocked.Load(),
		Commands: s.stats.commands.Load(), CommandRate: s.stats.commandRate.Load(), InRate: s.stats.inRate.Load(),
		OutRate: s.stats.outRate.Load(), DataBytes: s.engine.Memory().DataBytes, ProcessBytes: memoryHeld()}
	r.Following = s.following()
	r.Members, r.MembersAge = s.topology.report(r.Status.Members, s.clock())
	return r
}

// report returns the members with the leader's last report about them.
func (t *topology) report(members []command.Member, now time.Duration) (all []MemberReport, age time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	age = -1
	if t.progress != nil {
		age = now - t.progressAt
	}
	for _, m := range members {
		r := MemberReport{Member: m}
		if i := slices.IndexFunc(t.progress, func(p command.Member) bool { return p.ID == m.ID }); i >= 0 {
			p := t.progress[i]
			r.Match, r.Lag, r.Active, r.Corrupt, r.Version, r.Space = p.Match, p.Lag, p.Active, m.Corrupt || p.Corrupt, p.Version, p.Space
			r.Leader = p.Leader
		}
		if at := t.seen[m.ID]; at != nil {
			r.Heard, r.Down = now-at.heard, at.down
		}
		all = append(all, r)
	}
	return all, age
}
