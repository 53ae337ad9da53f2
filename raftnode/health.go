package raftnode

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"redoubt/internal/cluster/health"
	"redoubt/internal/system/cpu"
	"redoubt/raftnode/transport"
)

// Health returns this node's view of the health of its group. It does not block.
func (g *Group) Health() health.Summary { return g.health.summary() }

// HearsLeader reports whether this node and its leader currently exchange heartbeats. It does not block.
func (g *Group) HearsLeader() bool { return g.health.hearsLeader() }

var probePadding [health.LargeFrame]byte

// healthMonitor exchanges health reports and probes with the other members, and holds the current assessment. Package
// health explains the model, and stepDown acts on the result. The loop drives it; summary and hearsLeader may be called
// from any goroutine.
type healthMonitor struct {
	shared
	state       *raftState
	links       *linkStates
	localHealth *localHealth
	space       *spaceMonitor
	check       *stateCheck
	stepDown    *stepDown
	mayTakeOver func() bool
	syncsLate   func() bool // see health.Facts.SyncsLate
	traffic     func(from uint64) health.Traffic

	health.Assessment
	tracker   health.Tracker
	debouncer health.Debouncer
	due       time.Duration // of the next report

	published      atomic.Value // a health.Summary
	leaderLiveTill atomic.Int64 // on the monotonic clock, in ns
}

func (h *healthMonitor) wire(g *Group) {
	*h = healthMonitor{
		shared:      g.shared(),
		state:       &g.loop.state,
		links:       &g.links.states,
		localHealth: &g.loop.localHealth,
		space:       &g.space,
		check:       &g.check,
		stepDown:    &g.loop.stepDown,
		mayTakeOver: g.loop.elections.mayTakeOver,
		syncsLate:   g.syncer.delaysNobody,
		traffic:     func(uint64) health.Traffic { return health.Traffic{Unknown: !g.life.stepped} },
	}
	if tcp, ok := g.cfg.Transport.(*transport.TCP); ok {
		h.traffic = tcp.Traffic
	}
}

func (h *healthMonitor) summary() health.Summary {
	s, _ := h.published.Load().(health.Summary)
	return s
}

func (h *healthMonitor) hearsLeader() bool { return int64(h.time.now()) < h.leaderLiveTill.Load() }

func (h *healthMonitor) verdict(id uint64) health.Verdict { return h.Verdicts[id] }
func (h *healthMonitor) own() health.Verdict              { return h.Verdicts[h.peers.self] }
func (h *healthMonitor) lacksQuorum() bool                { return h.NoQuorum }
func (h *healthMonitor) awaitsDisks() bool                { return h.AwaitsDisks }
func (h *healthMonitor) distance(id uint64) time.Duration { return h.tracker.Distance(id) }
func (h *healthMonitor) forget(id uint64)                 { h.tracker.Forget(id) }

// isCutOff reports whether this node is stalled while the others can still commit, in which case its clients should
// switch nodes.
func (h *healthMonitor) isCutOff() bool { return h.own().Stall != "" && !h.NoQuorum }

// isDependable reports whether a quorum can count on a member, on the leader.
func (h *healthMonitor) isDependable(id uint64) bool {
	v := h.Verdicts[id]
	return h.state.isActive(id) && (v.Dependable || !v.Alive) // it may have returned since the assessment
}

func (h *healthMonitor) tick() {
	if lead := h.state.lead; h.state.followsLeader() {
		h.leaderLiveTill.Store(int64(h.state.heard[lead] + health.LiveHeartbeats*h.time.heartbeat()))
	}
	if h.time.now() >= h.due {
		h.refresh()
	}
}

// refresh assesses the group, and sends this node's report and probes.
func (h *healthMonitor) refresh() {
	now := h.time.now()
	h.due = now + health.Interval - h.time.tick/2 // ticks jitter
	own := h.localHealth.measure(now)
	own.Space = uint8(h.space.ownSpace())
	own.Corrupt = h.check.isCorrupt()
	own.Reluctant = !h.state.isLeader() && !h.mayTakeOver()
	own.Backoff = h.stepDown.backoff.Delay
	own.Resigned = h.stepDown.resignedTerm
	facts := h.raftFacts()
	report := h.tracker.Complete(now, facts, own).Append([]byte{frameHealth})
	h.Assessment = health.Assess(facts)
	h.published.Store(h.debouncer.Summarize(now, facts, &h.Assessment))

	// A follower sends so little that a congested or lossy link would appear to have recovered. Load-test it while the
	// quorum does not depend on this node.
	onProbation := !h.state.isLeader() && h.own().Fitness == health.Degraded && h.ShouldYield(h.peers.self)
	for _, m := range facts.Members {
		if m.ID == h.peers.self {
			continue
		}
		probe := [][]byte{encodeNumbers(frameProbe, uint64(now))}
		if facts.NeedsPadding(m.ID) || onProbation && h.tracker.BeginLoadTest(now, m.ID) {
			probe = append(probe, probePadding[:])
		}
		h.peers.send(m.ID, report)
		h.peers.sendOn(m.ID, transport.Bulk, probe...)
	}
}

// raftFacts returns what this node knows without reports.
func (h *healthMonitor) raftFacts() *health.Facts {
	f := &health.Facts{Self: h.peers.self, Leader: h.state.lead, Election: h.time.election(), SyncsLate: h.syncsLate()}
	matches := h.state.matches()
	for _, m := range h.peers.members().Members {
		link := h.links.get(m.ID)
		space, _ := h.space.levelOf(m.ID)
		f.Members = append(f.Members, &health.Member{
			ID:      m.ID,
			Voter:   !m.Learner,
			Corrupt: h.check.isCorruptMember(m.ID),
			Space:   uint8(space),
			Heard:   h.state.isActive(m.ID),
			Refuses: link.portClosed,
			HangsUp: link.hangsUp,
			Refusal: link.refusal,
			Match:   matches[m.ID],
		})
	}
	return f
}

func (h *healthMonitor) receiveReport(sender transport.Hello, body []byte) func() {
	r := health.DecodeReport(body)
	if r == nil {
		return nil
	}
	from, run := sender.From, sender.Run
	return func() { h.handleReport(from, run, r) }
}

func (h *healthMonitor) handleReport(from, run uint64, r *health.Report) {
	h.tracker.NoteRun(h.time.now(), from, run)
	h.tracker.NoteReport(h.time.now(), from, h.peers.self, r, h.traffic(from))
	if from == h.state.lead {
		h.stepDown.noteLeader(r)
	}
}

func (h *healthMonitor) handleProbe(from uint64, body []byte) {
	r := reader{b: body}
	h.tracker.NoteProbe(h.time.now(), from, time.Duration(r.uvarint()), len(body))
}

// matches returns the last entry that each member has acknowledged to this node as its leader.
func (s *raftState) matches() map[uint64]uint64 {
	all := map[uint64]uint64{}
	s.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) { all[id] = pr.Match })
	return all
}

// syncProbe verifies that the remaining voters' disks work before the group gives up a member. In an idle group, a
// member with a hung disk looks fully caught up, so the leader has to log a fresh entry to find out. The loop owns it.
type syncProbe struct {
	state *raftState
	time  *timing

	term, index uint64
	expires     time.Duration
}

func (p *syncProbe) wire(g *Group) {
	*p = syncProbe{
		state: &g.loop.state,
		time:  &g.time,
	}
}

// probeIndex returns the index of a recent probe entry, proposing one if necessary. The entry is empty, so members sync
// it regardless of appendfsync. It runs on the leader.
func (p *syncProbe) probeIndex() uint64 {
	if now := p.time.now(); p.term != p.state.term || now >= p.expires {
		if p.state.rn.Propose(nil) != nil { // leadership is being transferred
			return unknownIndex
		}
		p.term = p.state.term
		p.index = p.state.lastIndex + 1
		p.expires = now + health.StallTime(p.time.election())
	}
	return p.index
}

// hasQuorum reports whether a majority of the voters is eligible and has synced a fresh entry.
func (p *syncProbe) hasQuorum(ms membership, eligible func(Member) bool) bool {
	index := p.probeIndex()
	matches := p.state.matches()
	if ms.voters(func(m Member) bool { return eligible(m) && matches[m.ID] >= index }) <= ms.voters(everyMember)/2 {
		return false
	}
	p.expires = 0 // the next decision needs its own proof
	return true
}

const (
	// minWriteRate is the lowest throughput of a working disk that is shared with other programs, in bytes per second.
	minWriteRate = 2 << 20
	// Apply times of at least longApply are reported to peers, so that they can tell an expensive entry from a stall.
	// The maximum is carried over to later long entries for longApplyMemory.
	longApply       = 300 * time.Millisecond
	longApplyMemory = time.Minute
	// The highest CPU usage of the last cpuSamples intervals is reported. That outlasts a burst's samples in the
	// gauges, which would otherwise look like starvation once the burst has ended.
	cpuInterval = 2 * time.Second
	cpuSamples  = 4
)

// localHealth measures this node's disk, applier and CPU. The loop calls its methods.
type localHealth struct {
	shared
	incoming *incomingDir
	machine  StateMachine
	readCPU  func() cpu.Stats

	// The goroutines that do the work update these.
	appending, syncing      pendingWrite
	syncs, applies, wakeups health.Gauge

	last       health.Vitals
	executing  uint64        // see entryReporter
	progressAt time.Duration // when the applier was last idle or began an entry
	readTime   time.Duration // localReadTime at progressAt
	longAt     time.Duration // when it last finished a long entry
	cpuAt      time.Duration
	cpuTime    time.Duration
	cpuUsed    [cpuSamples]float32 // in cores, the newest first
}

func (v *localHealth) wire(g *Group) {
	*v = localHealth{
		shared:   g.shared(),
		incoming: &g.incomingDir,
		machine:  g.cfg.Machine,
		readCPU:  cpu.Read,
	}
	if g.life.stepped { // a simulation must be repeatable
		v.readCPU = func() cpu.Stats { return cpu.Stats{} }
	}
}

// noteWakeup records how late a tick has arrived.
func (v *localHealth) noteWakeup(late time.Duration) { v.wakeups.Add(v.time.now(), late, 1) }

func (v *localHealth) measure(now time.Duration) health.Vitals {
	m := &v.last
	v.measureApplier(now)
	m.Commit = v.index.committed()
	m.Stored = min(m.Commit, lastIndex(v.log))
	m.Snapshot = v.incoming.progress()
	m.Writing = max(v.appending.overdue(now), v.syncing.overdue(now))
	m.Sync = v.syncs.Read(now)
	m.Apply = v.applies.Read(now)
	m.Wakeup = v.wakeups.Read(now)
	if elapsed := now - v.cpuAt; elapsed >= cpuInterval {
		stats := v.readCPU()
		copy(v.cpuUsed[1:], v.cpuUsed[:])
		v.cpuUsed[0] = float32(stats.Time-v.cpuTime) / float32(elapsed)
		m.CPUUsed = slices.Max(v.cpuUsed[:])
		m.CPULimit = float32(stats.Limit)
		v.cpuAt = now
		v.cpuTime = stats.Time
	}
	return *m
}

func (v *localHealth) measureApplier(now time.Duration) {
	m := &v.last
	applied := v.index.applied()
	executing := v.machine.Executing()
	readTime := v.machine.LocalReadTime()
	if applied == m.Applied && executing == v.executing && applied < m.Stored {
		m.Applying = max(0, now-v.progressAt-max(0, readTime-v.readTime)) // a snapshot resets the total
		return
	}
	if m.Applying >= longApply {
		if now-v.longAt > longApplyMemory {
			m.LongApply = 0
		}
		m.LongApply = max(m.LongApply, m.Applying)
		m.LongIndex = max(applied, v.executing)
		v.longAt = now
	}
	m.Applied = applied
	m.Applying = 0
	v.executing = executing
	v.progressAt = now
	v.readTime = readTime
}

// pendingWrite publishes the deadline of the log write in progress, so that the loop can detect a hung disk.
type pendingWrite struct {
	due atomic.Int64 // on the monotonic clock, in ns; 0 between writes
}

func (w *pendingWrite) begin(now time.Duration, bytes int64) {
	w.due.Store(max(1, int64(now+time.Duration(bytes)*time.Second/minWriteRate)))
}

func (w *pendingWrite) suspend() { w.due.Store(math.MaxInt64) }
func (w *pendingWrite) end()     { w.due.Store(0) }

// queue starts timing a queued write, unless an earlier write is already being timed.
func (w *pendingWrite) queue(now time.Duration) { w.due.CompareAndSwap(0, int64(now)) }

func (w *pendingWrite) overdue(now time.Duration) time.Duration {
	if due := w.due.Load(); due != 0 {
		return max(0, now-time.Duration(due))
	}
	return 0
}
