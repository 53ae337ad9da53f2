package health

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// A fault is reported once it has lasted for raiseAfter, so that restarts and elections raise no alarm. Slowness
	// must last longer, to rule out a compaction or a load spike.
	raiseAfter     = 2 * time.Second
	raiseSlowAfter = 10 * time.Second
	// A fault that recurs within these gaps, such as after a few lost reports, counts as the same episode.
	briefGap = time.Second
	longGap  = 4 * time.Second
	// paceGap bridges the pauses in a backlog, and the time from its end until the node has confirmed its freshness.
	paceGap = 2 * time.Second
)

// noQuorum tracks Assessment.NoQuorum like a finding.
var noQuorum = Fault{}

// Debouncer turns a series of assessments into summaries. Its zero value is ready for use.
type Debouncer struct {
	episodes   map[Fault]episode
	pacedUntil time.Duration
}

type episode struct {
	first, last time.Duration
	evidence    string
}

// Summarize returns what operators should see.
func (d *Debouncer) Summarize(now time.Duration, f *Facts, a *Assessment) (s Summary) {
	maps.DeleteFunc(d.episodes, func(fault Fault, e episode) bool {
		return now-e.last > max(fault.Cause.clearAfter(), f.Election)
	})
	for _, finding := range a.Findings {
		d.note(now, finding)
	}
	if a.NoQuorum {
		d.note(now, Finding{Fault: noQuorum})
	}
	if a.KeepsPace && !a.NoQuorum {
		d.pacedUntil = now + paceGap
	}
	s.KeepsPace = now < d.pacedUntil
	for fault, e := range d.episodes {
		switch {
		case e.last-e.first < fault.Cause.raiseAfter():
		case fault == noQuorum:
			s.NoQuorum = a.NoQuorum
		default:
			s.Findings = append(s.Findings, Finding{fault, e.evidence})
		}
	}
	slices.SortFunc(s.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Peer, b.Peer), cmp.Compare(a.Cause, b.Cause))
	})
	for _, m := range f.Members {
		explained := slices.ContainsFunc(s.Findings, func(f Finding) bool { return f.involves(m.ID) })
		if m.Voter && (a.Verdicts[m.ID].Dependable || !explained && !s.NoQuorum) {
			s.Dependable = append(s.Dependable, m.ID)
		}
		if m.ID == f.Self {
			s.CutOff = explained && !s.NoQuorum && a.Verdicts[m.ID].Stall != ""
		}
	}
	return s
}

func (d *Debouncer) note(now time.Duration, f Finding) {
	if d.episodes == nil {
		d.episodes = map[Fault]episode{}
	}
	first := now
	if e, ok := d.episodes[f.Fault]; ok {
		first = e.first
	}
	d.episodes[f.Fault] = episode{first, now, f.Evidence}
}

func (c Cause) raiseAfter() time.Duration {
	switch c {
	case Corrupt, DiskLow:
		return 0
	case DiskSlow, ApplierSlow, CPUStarved, LinkSlow, Behind:
		return raiseSlowAfter
	}
	return raiseAfter
}

func (c Cause) clearAfter() time.Duration {
	switch c {
	case NodeDown, LinkDown, Snapshot, Corrupt, DiskLow: // their end is unambiguous
		return briefGap
	}
	return longGap
}
