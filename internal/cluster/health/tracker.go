package health

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// Interval is how often a member sends its report and its probes.
	Interval = 200 * time.Millisecond
	// LargeFrame is a size that does not fit into one packet, not even into a jumbo frame.
	LargeFrame = 10 << 10
	// suspectAfter is the stall duration after which only a large frame proves a link healthy. It is shorter than the
	// transport's reconnect timeout, because small frames get through on any new connection.
	suspectAfter = time.Second
	// busyRate is the throughput, in bytes per second, above which a long round trip is attributed to queueing.
	busyRate = 512 << 10
	// baselineExpiry is how long the best round-trip time remains the baseline, since routes change.
	baselineExpiry = 24 * time.Hour
)

// Traffic counts the bytes that have arrived from a peer, even if their frame is incomplete.
type Traffic struct {
	Bytes uint64
	// Large counts only the bytes that follow the first LargeFrame of a frame.
	Large uint64
	// Unknown means that the transport counts nothing. A large frame then looks like a fault, so the link is trusted.
	Unknown bool
}

// Tracker turns the reports and probes that a member receives into Facts. It has no clock, and is not safe for
// concurrent use. Its zero value is ready for use.
type Tracker struct {
	peers            map[uint64]*peer
	commits, applies timeline
}

// peer is the state of the link from one member.
type peer struct {
	run     uint64        // see NoteRun
	since   time.Duration // when the tracking began
	heardAt time.Duration // initially equal to since
	report  *Report
	// reportAt is when the report arrived.
	reportAt time.Duration

	stalled            time.Duration // see Link.Stalled
	traffic            Traffic
	probeSent, probeAt time.Duration // on the peer's clock and on ours; probeSent is 0 once it is echoed

	delay                Gauge
	probedAt             time.Duration // when the first probe since the last echo was sent, or 0
	echo                 time.Duration // the last valid Link.Echo
	testedAt             time.Duration // see BeginLoadTest
	baseline, baselineAt time.Duration
	sampledAt            time.Duration // when the last round trip ended
	sampledBytes         uint64        // the traffic in both directions until then
}

func (t *Tracker) peer(id uint64, now time.Duration) *peer {
	if t.peers == nil {
		t.peers = map[uint64]*peer{}
	}
	if t.peers[id] == nil {
		t.peers[id] = &peer{since: now, heardAt: now}
	}
	return t.peers[id]
}

// Forget drops what is known about a member that was replaced.
func (t *Tracker) Forget(id uint64) { delete(t.peers, id) }

// NoteRun records which process of a member is reporting. A new one starts afresh, since it may run at another site.
func (t *Tracker) NoteRun(now time.Duration, id, run uint64) {
	if last := t.peer(id, now).run; last != 0 && last != run {
		t.Forget(id)
	}
	t.peer(id, now).run = run
}

// Distance returns the best recent round-trip time to a member, or the longest duration if none is known.
func (t *Tracker) Distance(id uint64) time.Duration {
	if p := t.peers[id]; p != nil && p.baselineAt != 0 {
		return p.baseline
	}
	return math.MaxInt64
}

// NoteProbe records the arrival of a probe with the sender's timestamp.
func (t *Tracker) NoteProbe(now time.Duration, from uint64, sent time.Duration, size int) {
	p := t.peer(from, now)
	if p.probeSent == 0 { // the first of a burst has waited longest
		p.probeSent = sent
		p.probeAt = now
	}
	if p.stalled < suspectAfter || size >= LargeFrame {
		p.stalled = 0
	}
}

// NoteReport records the arrival of a report, and the traffic from its sender so far.
func (t *Tracker) NoteReport(now time.Duration, from, self uint64, r *Report, traffic Traffic) {
	p := t.peer(from, now)
	// A gap between reports is a pause of either process or of the whole link, not a stall of the bulk stream.
	p.stalled += min(now-p.reportAt, 2*Interval)
	if traffic.Large != p.traffic.Large {
		p.stalled = 0
	}
	p.traffic = traffic
	p.report = r
	p.reportAt = now
	p.heardAt = now
	l := r.link(self)
	switch {
	case l.Echo > p.since && l.Echo <= now: // any other echo is meant for an earlier process
		p.noteBaseline(now, now-l.Echo)
		p.noteRoundTrip(now, now-l.Echo, traffic.Bytes+l.Received)
		p.probedAt = 0
		p.echo = l.Echo
	case l.Silent:
		p.probedAt = 0
	case p.probedAt != 0 && p.baselineAt != 0: // a lossy link completes too few round trips to fill the gauge
		p.noteRoundTrip(now, now-p.probedAt, traffic.Bytes+l.Received)
	}
}

func (p *peer) noteBaseline(now, roundTrip time.Duration) {
	if p.baselineAt == 0 || roundTrip < p.baseline || now-p.baselineAt > baselineExpiry {
		p.baseline = roundTrip
		p.baselineAt = now
	}
}

func (p *peer) noteRoundTrip(now, took time.Duration, bytes uint64) {
	delay := max(0, took-2*p.baseline)
	if float64(bytes-p.sampledBytes) > busyRate*max(now-p.sampledAt, Interval).Seconds() {
		delay = 0
	}
	p.delay.Add(now, delay, 1)
	p.sampledAt = now
	p.sampledBytes = bytes
}

// Complete adds what the tracker knows to the facts that Raft provides, and returns the observer's report. The caller
// sends that to all members, together with a probe.
func (t *Tracker) Complete(now time.Duration, f *Facts, own Vitals) *Report {
	maps.DeleteFunc(t.peers, func(id uint64, _ *peer) bool {
		return !slices.ContainsFunc(f.Members, func(m *Member) bool { return m.ID == id })
	})
	report := &Report{Vitals: own}
	var commit, applied uint64
	for _, m := range f.Members {
		if m.ID == f.Self {
			m.Report = report
		} else if l, known := t.peer(m.ID, now).observe(now, m, max(f.Election, 5*Interval)); known {
			report.Links = append(report.Links, l)
		}
		if r := m.Report; r != nil {
			m.Heard = true
			m.Corrupt = m.Corrupt || r.Corrupt
			m.Space = r.Space
			commit = max(commit, r.Commit)
			applied = max(applied, r.Applied)
		}
	}
	t.commits.advance(now, commit)
	t.applies.advance(now, applied)
	for _, m := range f.Members {
		if r := m.Report; r != nil {
			m.StoreLag = t.commits.age(now, max(r.Stored, m.Match))
			m.ApplyLag = t.applies.age(now, r.Applied)
		} else if f.Leader == f.Self {
			m.StoreLag = t.commits.age(now, m.Match)
		}
	}
	return report
}

// observe sets the report and the silence of a member. The link is unknown while the member may still be connecting.
func (p *peer) observe(now time.Duration, m *Member, silenceMax time.Duration) (_ Link, known bool) {
	if m.Heard {
		p.heardAt = now
	}
	m.Silence = now - p.heardAt
	l := Link{Peer: m.ID, Silent: m.Silence > silenceMax, Received: p.traffic.Bytes}
	if now-p.reportAt <= silenceMax {
		m.Report = p.report
	}
	if m.Report != nil && !p.traffic.Unknown {
		l.Stalled = p.stalled
		l.Delay = p.delay.Read(now)
	}
	p.probedAt = cmp.Or(p.probedAt, now)
	if p.probeSent != 0 {
		l.Echo = p.probeSent + now - p.probeAt
		p.probeSent = 0
	}
	return l, l.Silent || p.heardAt > p.since
}

// BeginLoadTest reports whether the next probe to a member may be padded in order to measure a slow link. Only one such
// probe is in flight, so that the test cannot congest the link.
func (t *Tracker) BeginLoadTest(now time.Duration, to uint64) bool {
	p := t.peer(to, now)
	if p.echo < p.testedAt {
		return false
	}
	p.testedAt = now
	return true
}

// NeedsPadding reports whether probes to a member must be padded, because a link from the observer or to that member is
// suspect.
func (f *Facts) NeedsPadding(to uint64) bool {
	return slices.ContainsFunc(f.Members, func(m *Member) bool {
		return m.Report != nil && slices.ContainsFunc(m.Report.Links, func(l Link) bool {
			return l.Stalled >= suspectAfter && (m.ID == to || l.Peer == f.Self)
		})
	})
}

// timeline records when an index reached its values, the oldest first.
type timeline []milestone

type milestone struct {
	index uint64
	at    time.Duration
}

// timelineMax covers ten minutes of constant progress. Longer lags are reported as that.
const timelineMax = int(10 * time.Minute / Interval)

// advance records that index was reached at now. The index may decrease, for example after losing the member that was
// furthest ahead.
func (t *timeline) advance(now time.Duration, index uint64) {
	kept := (*t)[:t.firstAfter(index)]
	if len(kept) == 0 || kept[len(kept)-1].index < index {
		kept = append(kept, milestone{index, now})
	}
	*t = kept[max(0, len(kept)-timelineMax):]
}

// age returns how long ago the index was exceeded, or 0.
func (t timeline) age(now time.Duration, index uint64) time.Duration {
	if i := t.firstAfter(index); i < len(t) {
		return now - t[i].at
	}
	return 0
}

func (t timeline) firstAfter(index uint64) int {
	i := len(t)
	for i > 0 && t[i-1].index > index {
		i--
	}
	return i
}
