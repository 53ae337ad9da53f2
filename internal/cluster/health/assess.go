package health

import (
	"fmt"
	"slices"
	"time"
)

// Facts are what one member, the observer, knows about its group.
type Facts struct {
	Self, Leader uint64        // Leader is 0 if none is known
	Election     time.Duration // the election timeout
	Members      []*Member     // ordered by ID
	// SyncsLate means that the observer syncs its log in the background, and fast enough that no write waits for it.
	SyncsLate bool
}

// Member is what the observer knows about one member.
type Member struct {
	ID      uint64
	Voter   bool
	Corrupt bool
	Space   uint8 // a raftnode.Space

	Heard   bool          // the observer hears it
	Silence time.Duration // since the observer last did
	Refuses bool          // its host answers, but nothing listens at its address
	HangsUp bool          // it ended the last handshake without a reason, as a node does until it has started
	Refusal string        // why the last handshake failed although it answered, or ""
	Report  *Report       // nil without a recent one

	// Match is the last entry that it has acknowledged to the observer, if the observer leads.
	Match uint64
	// StoreLag is the time since the first entry that it has not stored was committed. ApplyLag is the time since a
	// peer applied the first entry that it has not applied.
	StoreLag, ApplyLag time.Duration
}

// Fitness ranks members as leaders.
type Fitness uint8

// The ranks, from the worst to the best.
const (
	Unable   Fitness = iota // it could not serve writes
	Degraded                // it would delay them
	Fit
)

// LiveHeartbeats is the number of heartbeat intervals for which a message proves its sender alive.
const LiveHeartbeats = 3

// Verdict is the judgement of one member.
type Verdict struct {
	Alive bool
	// Dependable means that a quorum can count on it. A corrupt member is dependable, because its log is intact.
	Dependable bool
	Fitness    Fitness
	// Stall is why it cannot follow the leader at all, although it is alive; otherwise "".
	Stall Cause
}

// Assessment is the judgement of a group.
type Assessment struct {
	Verdicts map[uint64]Verdict
	Findings []Finding
	NoQuorum bool // see Summary
	// KeepsPace is Summary.KeepsPace at this moment.
	KeepsPace bool
	// AwaitsDisks means that every majority of live voters includes a member with a WAL write in progress.
	AwaitsDisks bool

	quorum int
}

// assessor holds the intermediate results of Assess.
type assessor struct {
	*Facts
	quorum int
	leader *Member          // nil unless it is alive
	alive  []*Member        // ordered by ID
	causes map[uint64]Cause // by member: the result of diagnoseNode
}

// Assess judges a group.
func Assess(f *Facts) Assessment {
	a := assessor{
		Facts:  f,
		quorum: countVoters(f.Members, everyMember)/2 + 1,
		causes: map[uint64]Cause{},
	}
	findings := a.findAlive()
	findings = append(findings, f.blameLinks(a.alive)...)
	for _, m := range a.alive {
		findings = append(findings, a.examine(m)...)
	}
	verdicts := make(map[uint64]Verdict, len(a.alive))
	for _, m := range a.alive {
		verdicts[m.ID] = a.judge(m)
	}
	return Assessment{
		Verdicts:    verdicts,
		Findings:    findings,
		NoQuorum:    a.leader != nil && countVoters(a.alive, a.acknowledges) < a.quorum,
		KeepsPace:   slices.ContainsFunc(a.alive, func(m *Member) bool { return m.ID == f.Self && a.keepsPace(m) }),
		AwaitsDisks: countVoters(a.alive, everyMember) >= a.quorum && countVoters(a.alive, hasIdleDisk) < a.quorum,
		quorum:      a.quorum,
	}
}

func everyMember(*Member) bool   { return true }
func hasIdleDisk(m *Member) bool { return m.Report == nil || m.Report.Writing == 0 }

func countVoters(members []*Member, match func(*Member) bool) (n int) {
	for _, m := range members {
		if m.Voter && match(m) {
			n++
		}
	}
	return n
}

// findAlive sets alive and leader, and returns findings about the other members.
func (a *assessor) findAlive() (findings []Finding) {
	anyRefuses := false
	for _, m := range a.Members {
		hears := func(witness *Member) bool {
			l := witness.Report.link(m.ID)
			return l.Peer == m.ID && !l.Silent
		}
		if !m.Heard && !slices.ContainsFunc(a.Members, hears) {
			findings = append(findings, explainSilence(m))
			anyRefuses = anyRefuses || m.Refuses || m.HangsUp || m.Refusal != ""
			continue
		}
		a.alive = append(a.alive, m)
		if m.ID == a.Leader {
			a.leader = m
		}
	}
	if len(a.alive) == 1 && len(findings) > 1 && !anyRefuses { // one fault is likelier than several
		const evidence = "it hears no other member, so it is cut off or they are all down"
		return []Finding{{Fault{Cause: LinkDown, Node: a.Self}, evidence}}
	}
	allRefused := !slices.ContainsFunc(findings, func(f Finding) bool { return f.Cause != Refused })
	if len(a.alive) == 1 && len(findings) > 0 && allRefused { // the fault may be on either side
		return []Finding{{Fault{Cause: Refused}, findings[0].Evidence}}
	}
	return findings
}

func explainSilence(m *Member) Finding {
	if m.Refusal != "" {
		return Finding{Fault{Cause: Refused, Node: m.ID}, m.Refusal}
	}
	evidence := fmt.Sprintf("nothing has arrived from it for %v", round(m.Silence))
	if m.HangsUp {
		evidence = "it hangs up during the handshake, as if it were waiting to start"
	}
	return Finding{Fault{Cause: NodeDown, Node: m.ID}, evidence}
}

// examine records and returns the faults of a live member itself.
func (a *assessor) examine(m *Member) (findings []Finding) {
	add := func(cause Cause, evidence string) {
		findings = append(findings, Finding{Fault{Cause: cause, Node: m.ID}, evidence})
	}
	if m.Corrupt {
		add(Corrupt, "its state has failed a check")
	}
	if m.Space > 0 {
		add(DiskLow, "its free space is below min-free-disk")
	}
	cause, evidence := a.diagnoseNode(m)
	a.causes[m.ID] = cause
	if cause == "" {
		cause, evidence = diagnoseAlone(m.Report)
	}
	explained := cause == Behind && (m.Space > 0 || a.linkFault(a.leader, m) != "")
	if cause != "" && !explained {
		add(cause, evidence)
	}
	return findings
}

// acknowledges reports whether the leader's entries reach a member's disk, and its responses reach the leader.
func (a *assessor) acknowledges(m *Member) bool {
	return a.causes[m.ID] != DiskStalled && a.linkFault(a.leader, m) != LinkDown &&
		(a.leader == nil || !a.isStalled(a.leader, m))
}

func (a *assessor) judge(m *Member) Verdict {
	cause := a.causes[m.ID]
	stalled := cause == DiskStalled || cause == ApplierStalled
	// Low disk space only counts against a member if a majority has more. Otherwise nobody could lead the cluster while
	// keys are being deleted.
	lacksRoom := countVoters(a.alive, func(o *Member) bool { return o.Space < m.Space }) >= a.quorum
	v := Verdict{
		Alive:      true,
		Dependable: a.acknowledges(m) && !stalled && !lacksRoom && m.StoreLag <= StallTime(a.Election),
	}
	if stalled {
		v.Stall = cause
	} else if a.linkFault(a.leader, m) == LinkStalled {
		v.Stall = LinkStalled
	}
	switch {
	case !m.Voter, m.Corrupt, stalled, lacksRoom, !a.reachesQuorum(m, false):
		v.Fitness = Unable
	case cause != "" && !a.isTolerable(m, cause), m.Report != nil && m.Report.Reluctant, !a.reachesQuorum(m, true):
		v.Fitness = Degraded
	default:
		v.Fitness = Fit
	}
	return v
}

// isTolerable reports whether m is the leader and has a fault that a step-down would not help with. Commits wait for
// neither its applier nor its background syncs, and the load that makes it lag would move to its successor.
func (a *assessor) isTolerable(m *Member, cause Cause) bool {
	if m != a.leader || m.Report == nil {
		return false
	}
	return cause == ApplierSlow || cause == Behind || cause == DiskSlow && a.SyncsLate && m.Report.Writing <= a.Election
}

// keepsPace reports whether m is working through committed entries about as fast as a leader that makes progress.
func (a *assessor) keepsPace(m *Member) bool {
	if a.leader == nil || a.leader.Report == nil || m.Report == nil || m.Report.Snapshot > 0 {
		return false
	}
	return m.Report.Applied < a.leader.Report.Commit && a.leader.Report.Applying <= endlessApply &&
		a.acknowledges(m) && a.causes[m.ID] != ApplierStalled &&
		m.ApplyLag-a.leader.ApplyLag <= a.applyLimit(m.Report)
}

// reachesQuorum reports whether m can reach a majority with working disks. A disk stops counting well before it is
// declared stalled, so that no member briefly looks healthier when all disks stall together.
func (a *assessor) reachesQuorum(m *Member, promptly bool) bool {
	return countVoters(a.alive, func(o *Member) bool {
		if o.Report != nil && o.Report.Writing > StallTime(a.Election)/2 {
			return false
		}
		fault := a.linkFault(m, o)
		return fault == "" || fault == LinkSlow && !(promptly && a.hasFasterLink(delayBetween(m, o)))
	}) >= a.quorum
}

// ShouldYield reports whether the group is better off with another leader than this member. A slow member yields only
// to a fit majority, because otherwise every commit would wait for it as a follower too.
func (a *Assessment) ShouldYield(id uint64) bool {
	switch a.Verdicts[id].Fitness {
	case Unable:
		return a.countOthers(id, Degraded) > 0
	case Degraded:
		return a.countOthers(id, Fit) >= a.quorum
	}
	return false
}

// CanElectWithout reports whether a majority of the other members is able to lead, so that they need neither the vote
// nor the log of this one.
func (a *Assessment) CanElectWithout(id uint64) bool { return a.countOthers(id, Degraded) >= a.quorum }

func (a *Assessment) countOthers(id uint64, atLeast Fitness) (n int) {
	for other, v := range a.Verdicts {
		if other != id && v.Fitness >= atLeast {
			n++
		}
	}
	return n
}

// Explain returns the findings that involve a member, as text.
func (a *Assessment) Explain(id uint64) (reasons []string) {
	for _, f := range a.Findings {
		if f.involves(id) {
			reasons = append(reasons, fmt.Sprintf("%s: %s", f.Cause, f.Evidence))
		}
	}
	return reasons
}
