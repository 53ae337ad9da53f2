package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// A member is slow if it takes slowRatio times as long as its peers, plus slowFloor.
	slowRatio = 3
	slowFloor = 15 * time.Millisecond
	// handoffs approximates how many times a sync or a round trip waits for a CPU within one process.
	handoffs = 6
	// The limits of diagnoseAlone.
	slowSync     = 250 * time.Millisecond
	endlessApply = time.Minute
)

// StallTime is how long a disk or an applier may make no progress.
func StallTime(election time.Duration) time.Duration { return max(4*time.Second, 2*election) }

// diagnoseNode returns the most fundamental fault in a member's progress, or "".
func (f *Facts) diagnoseNode(m *Member) (_ Cause, evidence string) {
	stall := StallTime(f.Election)
	r := m.Report
	if r == nil {
		if m.StoreLag > stall {
			return Behind, fmt.Sprintf("it lacks entries that were committed %v ago", round(m.StoreLag))
		}
		return "", ""
	}
	applyLimit := f.applyLimit(r)
	switch {
	case r.Writing > stall:
		return DiskStalled, fmt.Sprintf("a write to its log has been pending for %v", round(r.Writing))
	case r.Snapshot > 0:
		return Snapshot, fmt.Sprintf("it has received %.1f MiB of a snapshot", float64(r.Snapshot)/(1<<20))
	case r.Applying > applyLimit && m.ApplyLag > stall:
		return ApplierStalled, describeApplier(r)
	}
	if cause, evidence := f.diagnoseSlowness(m); cause != "" {
		return cause, evidence
	}
	if m.ApplyLag > applyLimit {
		return Behind, fmt.Sprintf("it lacks entries that its peers applied %v ago", round(m.ApplyLag))
	}
	return "", ""
}

func describeApplier(r *Report) string {
	return fmt.Sprintf("it has applied nothing for %v, after entry %d", round(r.Applying), r.Applied)
}

// diagnoseAlone applies absolute thresholds, which catch faults on single nodes and faults shared by all members. It
// must not affect verdicts, because members cross a threshold at different times.
func diagnoseAlone(r *Report) (_ Cause, evidence string) {
	switch {
	case r == nil:
	case r.Applying > endlessApply:
		return ApplierStalled, describeApplier(r)
		// Syncs of several seconds would take long to fill the gauge.
	case max(r.Sync.Sustained, min(r.Writing, r.Sync.Mean)) > slowSync+handoffs*r.Wakeup.Mean:
		return DiskSlow, fmt.Sprintf("its syncs take %v", round(r.Sync.Mean))
	}
	return "", ""
}

// applyLimit is how long a member may take for its next entry.
func (f *Facts) applyLimit(r *Report) time.Duration {
	return StallTime(f.Election) + slowRatio*f.applyTimeAfter(r.Applied)
}

// applyTimeAfter bounds the time needed to apply an entry after index. It uses the fastest member that is past index,
// since the others may be stuck too.
func (f *Facts) applyTimeAfter(index uint64) time.Duration {
	var times []time.Duration
	for _, m := range f.Members {
		switch r := m.Report; {
		case r == nil, r.Applied <= index:
		case r.LongIndex > index:
			times = append(times, max(r.Applying, r.LongApply))
		default:
			times = append(times, r.Applying)
		}
	}
	if len(times) == 0 {
		return 0
	}
	return slices.Min(times)
}

func (f *Facts) diagnoseSlowness(m *Member) (_ Cause, evidence string) {
	r := m.Report
	if p := f.outpacedBy(m, starves); p != nil {
		return CPUStarved, fmt.Sprintf("it waits %v for a CPU while it uses %.2f cores; node %d waits %v",
			round(r.Wakeup.Mean), r.CPUUsed, p.ID, round(p.Report.Wakeup.Mean))
	}
	if m.StoreLag > StallTime(f.Election) && r.Writing == 0 {
		return "", "" // it gets no entries, so its samples are older than those of its peers
	}
	if p := f.outpacedBy(m, syncsSlower); p != nil {
		return DiskSlow, fmt.Sprintf("its syncs take %v; those of node %d take %v",
			round(r.Sync.Mean), p.ID, round(p.Report.Sync.Mean))
	}
	if f.trailsOlderFollowers(m) {
		return DiskSlow, fmt.Sprintf("its syncs take %v, and its followers commit sooner", round(r.Sync.Mean))
	}
	// A disk that has begun to hang yields no samples.
	if min(r.Writing, m.StoreLag) > max(f.Election, slowRatio*r.Sync.Mean)+handoffs*r.Wakeup.Mean {
		return DiskSlow, fmt.Sprintf("it is still writing entries that were committed %v ago", round(m.StoreLag))
	}
	if p := f.outpacedBy(m, appliesSlower); p != nil {
		return ApplierSlow, fmt.Sprintf("it takes %v to apply an entry; node %d takes %v",
			round(r.Apply.Mean), p.ID, round(p.Report.Apply.Mean))
	}
	return "", ""
}

// trailsOlderFollowers detects a slow leader disk when the followers send no reports: they have committed an entry in a
// fraction of the leader's usual WAL sync latency.
func (f *Facts) trailsOlderFollowers(m *Member) bool {
	r := m.Report
	return m.ID == f.Leader && r.Commit > r.Stored && r.Writing > 0 &&
		exceeds(r.Sync.Sustained-handoffs*r.Wakeup.Mean, r.Writing) &&
		countVoters(f.Members, func(o *Member) bool { return o.Report != nil }) == 1
}

// outpacedBy returns a faster voter if m is slower than at least half of the other voters that report.
func (f *Facts) outpacedBy(m *Member, slower func(own, peer *Report) bool) (faster *Member) {
	balance := 0
	for _, p := range f.Members {
		switch {
		case p == m, !p.Voter, p.Report == nil:
		case slower(m.Report, p.Report):
			faster = p
			balance++
		default:
			balance--
		}
	}
	if balance < 0 {
		return nil
	}
	return faster
}

func starves(own, peer *Report) bool {
	return peer.Wakeup.Known && exceeds(own.Wakeup.Sustained, peer.Wakeup.Mean) && !isOverloaded(own, peer)
}

func syncsSlower(own, peer *Report) bool {
	return peer.Sync.Known && exceeds(own.Sync.Sustained-extraCPUWait(own, peer), peer.Sync.Mean)
}

// appliesSlower reports whether a member applies entries much more slowly than a peer. It compares against the peer's
// peak, because entries differ in cost and members batch them differently.
func appliesSlower(own, peer *Report) bool {
	return peer.Apply.Known && exceeds(own.Apply.Sustained-extraCPUWait(own, peer), peer.Apply.Peak) &&
		!isOverloaded(own, peer)
}

func exceeds(own, peer time.Duration) bool { return own > slowRatio*peer+slowFloor }

func extraCPUWait(own, peer *Report) time.Duration {
	return handoffs * max(0, own.Wakeup.Mean-peer.Wakeup.Mean)
}

// isOverloaded reports whether a member uses so much CPU time that the peer would do little better with its load. Only
// one core of the peer counts, since others may be busy or absent.
func isOverloaded(own, peer *Report) bool {
	capacity := min(cmp.Or(peer.CPULimit, 1), 1)
	hasLowerQuota := own.CPULimit > 0 && own.CPULimit <= capacity/2
	return own.CPUUsed > capacity/slowRatio && !hasLowerQuota
}

// linkFault returns the worst fault in either direction between two members, or "". a may be nil.
func (f *Facts) linkFault(a, b *Member) Cause {
	switch {
	case a == nil, a == b:
	case isSilent(a, b), isSilent(b, a):
		return LinkDown
	case f.isStalled(a, b), f.isStalled(b, a):
		return LinkStalled
	case a.Report == nil, b.Report == nil:
	case delayBetween(a, b).Sustained > slowFloor+handoffs*(a.Report.Wakeup.Mean+b.Report.Wakeup.Mean):
		return LinkSlow
	}
	return ""
}

// describeLink returns the evidence for a result of linkFault.
func (f *Facts) describeLink(cause Cause, from, to *Member) string {
	if cause == LinkDown && !isSilent(from, to) || cause == LinkStalled && !f.isStalled(from, to) {
		from, to = to, from
	}
	switch cause {
	case LinkDown:
		return fmt.Sprintf("node %d does not hear node %d", to.ID, from.ID)
	case LinkStalled:
		return fmt.Sprintf("only small frames of node %d have reached node %d for %v",
			from.ID, to.ID, round(to.Report.link(from.ID).Stalled))
	}
	return fmt.Sprintf("round trips between nodes %d and %d take over %v longer than usual",
		from.ID, to.ID, round(delayBetween(from, to).Sustained))
}

// delayBetween returns the worse of the measurements at the two ends of a link.
func delayBetween(a, b *Member) Latency {
	atA := a.Report.link(b.ID).Delay
	atB := b.Report.link(a.ID).Delay
	return Latency{
		Known:     atA.Known && atB.Known,
		Sustained: max(atA.Sustained, atB.Sustained),
		Mean:      max(atA.Mean, atB.Mean),
	}
}

// hasFasterLink reports whether some link between voters is much faster than one with the given delay.
func (f *Facts) hasFasterLink(than Latency) bool {
	for i, a := range f.Members {
		for _, b := range f.Members[i+1:] {
			if d := delayBetween(a, b); a.Voter && b.Voter && d.Known && exceeds(than.Sustained, d.Mean) {
				return true
			}
		}
	}
	return false
}

func isSilent(from, to *Member) bool { return to.Report.link(from.ID).Silent }

func (f *Facts) isStalled(from, to *Member) bool {
	return to.Report.link(from.ID).Stalled >= max(2*suspectAfter, 2*f.Election)
}

// blameLinks returns the findings about the network between live members. One link cannot show which of its ends is at
// fault. A node is blamed if all its links fail, while a link between two others works.
func (f *Facts) blameLinks(alive []*Member) (findings []Finding) {
	var faulty []Finding
	for i, a := range alive {
		for _, b := range alive[i+1:] {
			if cause := f.linkFault(a, b); cause != "" {
				faulty = append(faulty, Finding{Fault{cause, a.ID, b.ID}, f.describeLink(cause, a, b)})
			}
		}
	}
	others := len(alive) - 1
	if len(faulty) == len(alive)*others/2 {
		return faulty
	}
	unexplained := slices.Clone(faulty)
	for _, m := range alive {
		own := slices.DeleteFunc(slices.Clone(faulty), func(l Finding) bool { return !l.involves(m.ID) })
		if len(own) == others {
			evidence := "all its links are affected: " + own[0].Evidence
			findings = append(findings, Finding{Fault{Cause: own[0].Cause, Node: m.ID}, evidence})
			unexplained = slices.DeleteFunc(unexplained, func(l Finding) bool { return l.involves(m.ID) })
		}
	}
	return append(findings, unexplained...)
}

func (f Fault) involves(id uint64) bool { return f.Node == id || f.Peer == id }

// round keeps two significant digits.
func round(d time.Duration) time.Duration {
	unit := time.Microsecond
	for d/unit >= 100 {
		unit *= 10
	}
	return d.Round(unit)
}
