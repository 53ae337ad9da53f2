package raftnode

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/history"
	"redoubt/internal/storage/damage"
	"redoubt/raftnode/transport"
)

// Halt returns why this node waits for the operator, or nil. A halted group fails all proposals with ErrNoLeader. Its
// read barriers pass, so the caller has to reject reads. Halt does not block.
func (g *Group) Halt() *history.Halt { return g.forks.current().halt }

// ExplainHalt adds h.Commands to the result of Halt, for as long as that has the same losses. It does not block.
func (g *Group) ExplainHalt(h history.Halt) { g.forks.explained.Store(&h) }

// BackupBarrier is like ReadBarrier, but a halted node only waits for its own durable entries, since the node that
// holds the lost writes has no leader.
func (g *Group) BackupBarrier() error {
	if g.Halt() != nil {
		return g.WaitApplied(g.OwnReport().Durable)
	}
	return g.ReadBarrier()
}

// OwnReport describes the log of this node as of the last tick. It does not block.
func (g *Group) OwnReport() history.Report { return g.forks.current().report }

// ReportArchive submits the timeline of an archive as possible evidence. It does not block.
func (g *Group) ReportArchive(location string, t history.Timeline) {
	g.mail.deliverReport(&history.Report{Holder: history.Holder{Addr: location}, Timeline: t})
}

// Record logs a Loss or a Foreign fork that was found outside the group, unless the log has it already or the cluster
// version predates gate.Clones. Errors: see Change.
func (g *Group) Record(e history.Event, timeout time.Duration) error {
	isLogged := func() bool { return g.peers.members().History.Reflects(e) }
	if g.peers.version() < gate.Clones || isLogged() {
		return nil
	}
	return g.requests.commit(request{History: &e}, timeout, isLogged)
}

// Claimant returns a process that has lately called from another address than its member's, with acknowledged writes
// that this node lacks, while that member is unreachable. It is either a witness that has moved or a clone.
func (g *Group) Claimant() (_ history.Holder, found bool) {
	holder, found := g.forks.claimant()
	return holder, found && !g.links.isConnected(holder.Node)
}

func (f *forkMonitor) claimant() (_ history.Holder, found bool) {
	c := f.claim.Load()
	if c == nil || f.time.now() > c.at+claimLifetime {
		return history.Holder{}, false
	}
	return c.Holder, true
}

// claimLifetime spans several attempts of a peer to connect.
const claimLifetime = 10 * time.Second

type claim struct {
	history.Holder
	at time.Duration
}

// refusedFork rejects a member of another branch.
const refusedFork transport.RefusedCode = 10

// forkMonitor connects the group to package history, which explains the protocol. It logs epochs, compares the reports
// of other members and of the archive with this node's timeline, and halts the node. The loop drives it; current,
// isHalted, isForked and admit may be called from any goroutine.
type forkMonitor struct {
	shared
	state         *raftState
	timeline      *ownTimeline
	askLeader     func(request) bool
	forgetListing func(id uint64) // drops the incarnation reported by a member on another branch
	conflict      func() string   // see Conflict
	rand          func() uint64
	addr          string
	waived        int64 // for the next history.Beginning

	reports   map[uint64]history.Report // the last of each holder, by Holder.Node
	epochTerm uint64                    // the last term for which this node has proposed an epoch
	stored    history.Evidence
	unsettled bool          // see isUnsettled
	askAt     time.Duration // when to ask the leader again to log a loss
	published atomic.Pointer[forkView]
	claim     atomic.Pointer[claim]        // see Claimant
	explained atomic.Pointer[history.Halt] // see ExplainHalt
}

func (f *forkMonitor) wire(g *Group) {
	*f = forkMonitor{
		shared:        g.shared(),
		state:         &g.loop.state,
		timeline:      &g.timeline,
		askLeader:     g.requests.send,
		forgetListing: g.incarnations.forgetListing,
		conflict:      g.trust.conflictReason,
		rand:          g.cfg.Rand,
		addr:          g.cfg.RaftAddr,
		reports:       map[uint64]history.Report{},
	}
	if g.cfg.Log.AcceptedLoss() {
		f.waived = g.cfg.Wall().UnixMilli()
	}
}

// forkView is the immutable result of forkMonitor.reevaluate.
type forkView struct {
	report history.Report
	halt   *history.Halt
	forked []uint64 // the runs of the peers on other branches
}

func (f *forkMonitor) current() *forkView { return f.published.Load() }
func (f *forkMonitor) isHalted() bool     { return f.current().halt != nil }

func (f *forkMonitor) isForked(run uint64) bool { return slices.Contains(f.current().forked, run) }

// isUnsettled reports whether this leader has evidence of lost writes that its followers cannot act on yet. It serves
// no proposals or reads in the meantime.
func (f *forkMonitor) isUnsettled() bool { return f.unsettled }

func (f *forkMonitor) reportOf(id uint64) history.Report { return f.reports[id] }

// durableElsewhere returns the last entry that another member of this branch has reported as durable.
func (f *forkMonitor) durableElsewhere() (index uint64) {
	for id, r := range f.reports {
		if f.peers.isMember(id) && !r.Halted && !f.isForked(r.Run) {
			index = max(index, r.Durable)
		}
	}
	return index
}

func (f *forkMonitor) start() error {
	stored, err := f.log.Evidence()
	for _, r := range stored.Reports {
		f.reports[r.Holder.Node] = r
	}
	f.stored = stored
	f.published.Store(&forkView{})
	f.reevaluate()
	return err
}

// admit rejects a member of another branch. It precedes all other checks, because the memberships of two branches say
// nothing about each other.
//
// A caller may be a clone, whose writes are no loss. Evidence about a listed member therefore comes only from the
// refusal that this node receives when it dials the listed address (see Group.Refused).
func (f *forkMonitor) admit(h transport.Hello) error {
	own, other := f.current().report, h.History
	if other == nil || h.To != f.peers.self || h.ClusterID != f.peers.clusterID {
		return nil
	}
	c := history.Compare(own.Timeline, other.Timeline)
	if c.Relation != history.Forked {
		return nil
	}
	switch m, isListed := f.peers.members().find(h.From); {
	case !isListed:
		f.mail.deliverReport(other)
	case c.Lacks && h.Addr != m.RaftAddr:
		f.claim.Store(&claim{other.Holder, f.time.now()})
	}
	refusal := f.peers.refuse(refusedFork, h, "the histories of nodes %d and %d differ after entry %d",
		h.From, h.To, c.Index)
	refusal.History = &own
	return refusal
}

// sendReport sends this node's report to a member. With frameHistoryAsk, the member answers with its own.
func (f *forkMonitor) sendReport(to uint64, kind byte) {
	f.peers.send(to, encodeJSON(kind, f.current().report))
}

// receiveReport queues a member's report ahead of raft's messages, which may depend on it.
func (f *forkMonitor) receiveReport(sender transport.Hello, body []byte) func() {
	f.mail.deliverReport(decodeHistory(sender.From, body))
	return nil
}

// receiveRequest is like receiveReport, but also answers with this node's report.
func (f *forkMonitor) receiveRequest(sender transport.Hello, body []byte) func() {
	from := sender.From
	r := decodeHistory(from, body)
	if r == nil {
		return nil
	}
	f.mail.deliverReport(r)
	return func() { f.sendReport(from, frameHistory) }
}

// decodeHistory returns nil unless body is the sender's report about itself.
func decodeHistory(from uint64, body []byte) *history.Report {
	var r history.Report
	if json.Unmarshal(body, &r) != nil || r.Holder.Node != from {
		return nil
	}
	return &r
}

// becameLeader sends the report ahead of the first entries and heartbeats, so that followers need not ask for it.
func (f *forkMonitor) becameLeader() {
	f.reevaluate()
	if own := f.current().report; len(own.Epochs) > 0 {
		frame := encodeJSON(frameHistory, own)
		f.peers.sendAll(transport.Control, frame)
		f.peers.sendAll(transport.Bulk, frame)
	}
}

// beginEpoch proposes the epoch of this leader if that is due. It reports whether writes may follow.
func (f *forkMonitor) beginEpoch() bool {
	// After a restart, an epoch in the log shows the cluster version before the state does.
	if f.epochTerm == f.state.term || f.peers.version() < gate.Epochs && len(f.current().report.Epochs) == 0 {
		return true
	}
	if !f.logEvent(history.Event{Beginning: &history.Beginning{Nonce: f.rand(), Waived: f.waived}}).Wait {
		return false
	}
	f.epochTerm = f.state.term
	f.waived = 0
	return true
}

func (f *forkMonitor) logEvent(e history.Event) answer {
	return f.state.proposeControl(encodeJSON(entryHistory, e))
}

// handleReport processes a new history report. It stops this node if the cluster is serving on another branch and this
// node's branch holds no writes worth preserving.
func (f *forkMonitor) handleReport(r history.Report) {
	if r.Holder.Node == f.peers.self { // in a refusal by this node
		return
	}
	serves := r.Led && !r.Halted
	r.Led = r.Led || f.reports[r.Holder.Node].Led // an election on the other branch does not release a witness
	f.reports[r.Holder.Node] = r
	f.reevaluate()
	c := history.Compare(f.current().report.Timeline, r.Timeline)
	if c.Relation == history.Forked && !c.Holds && serves && f.state.isLeaderlessFor(2) {
		f.life.fail(fmt.Errorf("%w: %v serves without the entries after %d, which have no writes or whose loss was "+
			"accepted", damage.ErrAbandoned, r.Holder, c.Index))
	}
}

func (f *forkMonitor) tick() { f.reevaluate() }

// reevaluate compares all reports with this node's present timeline, and publishes the result.
func (f *forkMonitor) reevaluate() {
	last := lastIndex(f.log)
	t, logged, err := f.timeline.read(last, f.state.term)
	if err != nil { // the next tick tries again, and the applier reports damage
		return
	}
	view := &forkView{report: history.Report{
		Holder:   history.Holder{Node: f.peers.self, Addr: f.addr},
		Timeline: t,
		Run:      f.peers.process.run,
		Term:     f.state.term,
		Last:     last,
		Led:      f.state.hasLeader(),
	}}
	// A member on this branch has nothing more to say once it has been removed.
	maps.DeleteFunc(f.reports, func(id uint64, r history.Report) bool {
		return f.peers.members().removed(id) && history.Compare(t, r.Timeline).Relation == history.Contained
	})
	found := history.Examine(view.report, logged, f.reports, f.timeline.timeAt)
	for _, r := range found.Forked {
		view.forked = append(view.forked, r.Run)
		f.forgetListing(r.Holder.Node)
		r.Led = r.Led && !view.report.Led // a member with a leader of its own is no witness
		f.reports[r.Holder.Node] = r
	}
	if explained := f.explained.Load(); found.Halt != nil && history.SameLosses(found.Halt, explained) {
		found.Halt.Commands = explained.Commands
	}
	view.halt = found.Halt
	view.report.Halted = found.Halt != nil || f.conflict() != ""
	lossIsApplied := len(f.peers.members().History.Losses) > 0 // which halts the followers too
	f.unsettled = found.Suspect || found.Halt != nil && !lossIsApplied
	f.publish(view)
	f.record(found)
}

func (f *forkMonitor) publish(view *forkView) {
	switch before := f.published.Swap(view).halt; {
	case view.halt != nil && (!history.SameLosses(before, view.halt) || view.halt.Commands != before.Commands):
		f.logger.Error("HALTED: " + view.halt.Describe())
	case view.halt == nil && before != nil:
		f.logger.Warn("the halt has ended")
	}
}

// record stores the evidence, and asks the leader to log the losses that the log lacks.
func (f *forkMonitor) record(found history.Findings) {
	if !history.SameLosses(found.Halt, f.stored.Halt) || len(found.Reports) != len(f.stored.Reports) {
		f.stored = found.Evidence
		if err := f.log.SetEvidence(found.Evidence); err != nil {
			f.life.fail(err)
		}
	}
	epochIsDurable := f.current().report.Current().Term == f.state.term
	if now := f.time.now(); now >= f.askAt && f.state.hasLeader() && epochIsDurable {
		for _, loss := range found.Unlogged {
			f.askAt = now + f.time.election()
			f.askLeader(request{History: &history.Event{Loss: &loss}})
		}
	}
}

// Conflict returns why this node rejects its leader without proof of a lost write, or "". It does not block.
func (g *Group) Conflict() string { return g.trust.conflictReason() }

// Unverified reports whether this node has lately followed a leader that no longer lists any of its epochs.
func (g *Group) Unverified() bool { return g.trust.isUnverified() }

// unverifiedNotice is how long Unverified keeps returning true.
const unverifiedNotice = time.Hour

// leadership identifies a leader. The run matters, because a node on an old copy may lead a term a second time.
type leadership struct{ id, term, run uint64 }

// leaderTrust prevents this node from following or electing a leader that lacks durable entries, as can happen when a
// majority restarts from old volumes. Raft assumes that this is impossible, and would let such a leader overwrite or
// outvote the only remaining copy. The loop owns it; conflictReason and isUnverified may be called from any goroutine.
type leaderTrust struct {
	shared
	state *raftState
	forks *forkMonitor

	trusted  leadership
	conflict atomic.Value // a string

	unverifiedUntil atomic.Int64 // on the monotonic clock, in ns
}

func (t *leaderTrust) wire(g *Group) {
	*t = leaderTrust{
		shared: g.shared(),
		state:  &g.loop.state,
		forks:  &g.forks,
	}
}

func (t *leaderTrust) conflictReason() string {
	why, _ := t.conflict.Load().(string)
	return why
}

func (t *leaderTrust) isUnverified() bool { return int64(t.time.now()) < t.unverifiedUntil.Load() }

func (t *leaderTrust) setConflict(why string) {
	t.conflict.Store(why)
	t.logger.Error("this node keeps its data and follows no leader. "+history.PlanAdvice, zap.String("why", why))
}

// follows reports whether the last leader whose log this node has checked is the given member.
func (t *leaderTrust) follows(id uint64) bool {
	return t.trusted.id == id && t.trusted.run == t.forks.reportOf(id).Run
}

// accepts reports whether a message may go to raft.
func (t *leaderTrust) accepts(m *pb.Message) bool {
	kind := m.GetType()
	if kind != pb.MsgApp && kind != pb.MsgHeartbeat && kind != pb.MsgSnap || m.GetTerm() < t.state.term {
		return true
	}
	leader := leadership{m.GetFrom(), m.GetTerm(), t.forks.reportOf(m.GetFrom()).Run}
	if leader != t.trusted && (t.conflictReason() != "" || !t.check(leader)) {
		return false
	}
	if kind == pb.MsgApp && t.state.appliedTerm < leader.term && t.contradicts(m) {
		t.refuse(leader)
		return false
	}
	return true
}

// check compares a new leader's log with this node's durable entries, and keeps requesting reports while the result is
// inconclusive. If the leader lacks entries, the exchange proves the fork as soon as the leader has committed its
// epoch.
func (t *leaderTrust) check(leader leadership) bool {
	t.forks.reevaluate()
	own, theirs := t.forks.current().report, t.forks.reportOf(leader.id)
	relation := history.Compare(theirs.Log(), own.Timeline).Relation // of this node's log to the leader's
	epochTerm := own.Current().Term                                  // 0 without a durable epoch
	reportIsStale := theirs.Term != leader.term
	leaderLacksEntries := relation == history.Ahead || relation == history.Forked
	leaderLacksEpochs := epochTerm != 0 && len(theirs.Epochs) == 0
	switch {
	case len(own.Epochs) == 0: // there is nothing to compare
	case reportIsStale, leaderLacksEntries, leaderLacksEpochs && epochTerm == leader.term:
		t.forks.sendReport(leader.id, frameHistoryAsk)
		return false
	case relation == history.Unrelated, leaderLacksEpochs, history.ReusesTerm(own.Epochs, theirs.Epochs):
		t.refuse(leader)
		return false
	case relation == history.Unknown && epochTerm != 0:
		// Almost certainly this node was just offline for a long time, and the majority may need it.
		t.unverifiedUntil.Store(int64(t.time.now() + unverifiedNotice))
	}
	t.trusted = leader
	return true
}

// contradicts reports whether an append disagrees with the local log about the term at a durable index. Without epochs,
// that is the only sign of a fork.
func (t *leaderTrust) contradicts(m *pb.Message) bool {
	durable := t.forks.current().report.Durable
	if m.GetIndex() > durable || t.state.restored >= firstIndex(t.log) { // a snapshot is about to replace the log
		return false
	}
	at := lastUpTo(m, durable)
	own, err := t.log.Term(at.Index)
	return err == nil && own != at.Term
}

// refuse permanently withdraws this node from Raft. Without epochs in common, it could not verify a later snapshot.
func (t *leaderTrust) refuse(leader leadership) {
	t.trusted = leadership{}
	why := fmt.Sprintf("The log of the leader, node %d, contradicts that of this node, which is durable up to entry "+
		"%d. The others may have started from old copies of their volumes.",
		leader.id, t.forks.current().report.Durable)
	t.setConflict(why)
	if err := t.log.MarkConflict(why); err != nil {
		t.life.fail(err)
	}
	_ = t.state.rn.ForgetLeader() // it fails only on a leader
}

// mayElect reports whether this node may support a candidate whose log ends at last. A candidate that lacks a durable
// entry can only win with votes from rolled-back nodes, so a healthy cluster loses nothing by waiting for a better one.
// The wait is bounded because only a learner may hold the entry.
func (t *leaderTrust) mayElect(last uint64) bool {
	return t.time.now()-t.state.startedAt > tailWaitElections*t.time.election() || last >= t.forks.durableElsewhere()
}
