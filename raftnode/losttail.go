package raftnode

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/transport"
)

// With deferred syncs, a power failure can truncate a node's log and lose entries that it has acknowledged. Its vote
// could then elect a leader that also lacks them. Such a node therefore neither votes nor campaigns until a leader has
// refilled its log: see raftlog.Log.Incomplete.
//
// If the other nodes cannot elect a leader without it, the node asks all members where their logs end. It then supports
// the voter with the longest log, provided that no absent node can have more, or that a majority has lost power: see
// ballot.objectTo.
//
// A leaderless node also requests these reports while its log contains a membership change not known to be committed.
// Raft only learns of commits from a leader, yet the change may have made this node a voter, and the only electable
// one.

const (
	// tailWaitElections is how many election timeouts a node waits for the other voters after a majority has lost
	// power, since an absent voter may have the longest log. A voter that has the longest log but fails to be elected
	// is waited for twice as long.
	tailWaitElections = 50
	// explainAfter is the number of election timeouts without a leader after which a node logs what it waits for.
	explainAfter = 5
)

// lostTail exchanges reports about logs with the other members, and decides whom a node with an incomplete log may
// help to elect. The loop owns it.
type lostTail struct {
	shared
	state          *raftState
	bootstrapGuard *bootstrapGuard

	ledTerm   uint64 // the last term in which this process was the leader
	committed uint64 // the commit index when raft started
	ticks     int    // since this node last asked for reports
	reports   map[uint64]heardReport
	explained *atomic.Value // a string: see AwaitedVotes
}

func (t *lostTail) wire(g *Group) {
	*t = lostTail{
		shared:         g.shared(),
		state:          &g.loop.state,
		bootstrapGuard: &g.bootstrapGuard,
		explained:      &g.awaitedVotes,
	}
}

// heardReport is the last report of another member.
type heardReport struct {
	logReport
	at    time.Duration // when this node heard it
	since time.Duration // since when the member has answered without interruption
}

// start is called once, when raft has started.
func (t *lostTail) start() {
	t.committed = t.index.committed()
	t.reports = make(map[uint64]heardReport)
}

func (t *lostTail) warnIfIncomplete() {
	if t.log.Incomplete() != 0 {
		t.logger.Warn("this machine has lost power, and may have lost the last writes: this node does not vote until " +
			"it has them again. If too many others are gone for good, start it once with --accept-loss")
	}
}

func (t *lostTail) noteLed(term uint64) { t.ledTerm = term }

// termAt returns the term of an entry on the disk, or 0. It can ignore a disk error, because the next append fails too.
func (t *lostTail) termAt(index uint64) uint64 {
	term, _ := t.log.Term(index)
	return term
}

// ownEnd returns the end of this node's log. On a leader that includes entries that are yet to be written, because
// followers may have them.
func (t *lostTail) ownEnd() Position { return t.describeLog().end }

// describeLog returns this node's report without the membership fields.
func (t *lostTail) describeLog() logReport {
	last := lastIndex(t.log)
	written := Position{Index: last, Term: t.termAt(last)}
	inMemory := written
	if t.state.appending > 0 {
		inMemory = Position{Index: t.state.lastIndex, Term: t.state.term} // exact for a leader
	}
	r := logReport{id: t.peers.self, incomplete: t.log.Incomplete() != 0}
	r.setEnd(written, inMemory, t.state.isLeader(), t.ledTerm)
	return r
}

// ownReport returns this node's report, and the voters after all entries of its log. A membership change counts as soon
// as it is known to be committed: after startup the node may take a long time to reapply its log.
func (t *lostTail) ownReport() (r logReport, pendingVoters []uint64) {
	applied := t.index.applied() // read first: the membership may be newer, but reapplying a change is a no-op
	ms := *t.peers.members()
	r = t.describeLog()
	r.commit.Index = max(applied, t.committed)
	r.commit.Term = t.termAt(r.commit.Index)
	r.voters = ms.confState().Voters
	for _, index := range t.log.Changes(applied) {
		entries, err := t.log.Entries(index, index+1, replayBytes)
		if err != nil { // a leader has just replaced it, or the applier fails, too
			break
		}
		if c, _, err := decodeChange(entries[0].GetData()); err == nil {
			ms, _ = ms.change(c)
		}
		if index <= r.commit.Index {
			r.voters = ms.confState().Voters
		}
	}
	return r, ms.confState().Voters
}

// ballot returns what this node knows of the logs of all members.
func (t *lostTail) ballot() *ballot {
	now := t.time.now()
	timeout := tailWaitElections * t.time.election()
	b := &ballot{completeAt: t.log.Incomplete(), waited: now-t.state.startedAt > timeout}
	b.own, b.pendingVoters = t.ownReport()
	lastReturn := t.state.startedAt // an election may have been impossible until the last member returned
	for _, heard := range t.reports {
		lastReturn = max(lastReturn, heard.since)
	}
	for _, id := range slices.Sorted(maps.Keys(t.reports)) {
		if heard := t.reports[id]; t.isFresh(heard) {
			heard.unelected = now-lastReturn > 2*timeout
			b.others = append(b.others, heard.logReport)
		}
	}
	return b
}

// isFresh reports whether a report is recent enough to count. The sender of an older one may be gone.
func (t *lostTail) isFresh(r heardReport) bool {
	return r.id != 0 && t.time.now()-r.at <= t.time.election()
}

// mayElect reports whether this node may help to elect a leader whose log ends at the given position.
func (t *lostTail) mayElect(end Position) bool {
	return t.log.Incomplete() == 0 || t.ballot().objectTo(end).none()
}

// tick asks the other members for their reports, while this node needs them.
func (t *lostTail) tick() {
	hasLeader := t.state.hasLeader()
	if hasLeader {
		t.explained.Store("")
	}
	if !t.time.heartbeatDue(&t.ticks) {
		return
	}
	maps.DeleteFunc(t.reports, func(_ uint64, r heardReport) bool { return !t.isFresh(r) })
	if t.state.isLeaderlessFor(explainAfter) {
		t.explainWait()
	}
	if t.log.Incomplete() == 0 && (hasLeader || len(t.log.Changes(t.index.committed())) == 0) {
		return
	}
	for _, m := range t.peers.members().Members {
		if m.ID != t.peers.self {
			t.sendReport(m.ID, true)
		}
	}
}

// explainWait logs why there is no leader, if a bootstrap or a power failure is the reason, and again when the reason
// changes.
func (t *lostTail) explainWait() {
	if why := t.bootstrapGuard.explain(); why != "" {
		t.explain(why)
		return
	}
	b := t.ballot()
	var lost []uint64
	for _, r := range b.others {
		if r.incomplete {
			lost = append(lost, r.id)
		}
	}
	var why string
	nodes := lost
	switch o := b.objectTo(b.own.end); {
	case len(o.silent) > 0 && o.expires:
		why = fmt.Sprintf("most nodes have lost power, and wait for nodes that may have the writes that they have "+
			"lost. The wait ends by itself, %v after this node has started", tailWaitElections*t.time.election())
		nodes = o.silent
	case len(o.silent) > 0:
		why = "this node has lost power, and waits for nodes that may have the writes that it has lost. Start " +
			"them. If they are gone for good, start this node once with --accept-loss"
		nodes = o.silent
	case o.longer != 0:
		why = "this node has lost power, and waits until the node with the longest log is elected"
		nodes = []uint64{o.longer}
	case len(lost) > 0:
		why = "this node waits for the votes of nodes that have lost power. Their logs say what they wait for"
	default:
		return
	}
	t.explain(fmt.Sprintf("%s (nodes %v)", why, nodes))
}

func (t *lostTail) explain(why string) {
	if t.explained.Swap(why) != why {
		t.logger.Warn("no leader: " + why)
	}
}

// AwaitedVotes returns why there is no leader if a bootstrap or a power failure is the reason, or "". It does not
// block.
func (g *Group) AwaitedVotes() string {
	why, _ := g.awaitedVotes.Load().(string)
	return why
}

// sendReport sends this node's report to a member, and asks for the member's report if ask is set.
func (t *lostTail) sendReport(to uint64, ask bool) {
	r, _ := t.ownReport()
	numbers := []uint64{
		uint64(boolBit(ask)), uint64(boolBit(r.incomplete)), r.end.Index, r.end.Term, r.ledTerm,
		r.commit.Index, r.commit.Term,
	}
	t.peers.send(to, encodeNumbers(frameTail, append(numbers, r.voters...)...))
}

// decodeReport decodes the body of a frameTail.
func decodeReport(from uint64, body []byte) (r logReport, ask, ok bool) {
	in := reader{b: body}
	ask = in.uvarint() != 0
	r = logReport{
		id:         from,
		incomplete: in.uvarint() != 0,
		end:        Position{Index: in.uvarint(), Term: in.uvarint()},
		ledTerm:    in.uvarint(),
		commit:     Position{Index: in.uvarint(), Term: in.uvarint()},
		voters:     []uint64{in.uvarint()},
	}
	for len(in.b) > 0 && !in.bad {
		r.voters = append(r.voters, in.uvarint())
	}
	return r, ask, !in.bad
}

func (t *lostTail) receiveReport(sender transport.Hello, body []byte) func() {
	r, ask, ok := decodeReport(sender.From, body)
	if !ok {
		return nil
	}
	return func() { t.handleReport(r, ask) }
}

// handleReport records the report of a member, and answers it if the member asks for that.
func (t *lostTail) handleReport(r logReport, ask bool) {
	now := t.time.now()
	heard := heardReport{logReport: r, at: now, since: now}
	if before := t.reports[r.id]; t.isFresh(before) {
		heard.since = before.since
	}
	t.reports[r.id] = heard
	t.learnChanges(&r)
	if ask {
		t.sendReport(r.id, false)
	}
}

// learnChanges lets a node without a leader commit the membership changes that a report confirms. It commits no later
// entry: a majority has synced a change, but may have lost what came after it.
func (t *lostTail) learnChanges(r *logReport) {
	if t.state.hasLeader() || t.state.appending > 0 || t.state.restored > t.index.applied() || t.state.rn.HasReady() {
		return // raft's log may differ from the on-disk log; the report will be resent
	}
	for _, index := range slices.Backward(t.log.Changes(t.index.committed())) {
		if r.confirms(index, t.termAt) {
			// Raft only accepts a commit index from a leader, so fake a heartbeat from the member and then forget it as
			// leader. The member ignores the response.
			_ = t.state.rn.Step(&pb.Message{
				Type:   pb.MsgHeartbeat.Enum(),
				From:   new(r.id),
				To:     new(t.peers.self),
				Term:   new(t.state.term),
				Commit: new(index),
			})
			_ = t.state.rn.ForgetLeader() // neither fails on a node that does not lead
			return
		}
	}
}

// sharesHistory reports whether this follower's log is known to agree with the leader's. Until then its state may
// contain writes that the cluster has lost.
func (t *lostTail) sharesHistory() bool {
	return !t.log.EverLate() || t.ownEnd().Term == t.state.term
}

// The election rules below are pure functions of the input that lostTail collects. ballot_test.go checks them against
// all histories of small clusters.

// logReport is what a member reports about its log.
type logReport struct {
	id         uint64
	end        Position
	incomplete bool   // a power failure may have cut off the end of the log
	ledTerm    uint64 // a term that the member led and for which it holds every entry, or 0
	// commit is a committed entry, and voters are the voters as of that entry, in ascending order.
	commit Position
	voters []uint64
	// unelected is set by the receiver of the report. It means that this member has had enough time to be elected since
	// the last member returned, and so seems unable to lead.
	unelected bool
}

// setEnd sets end and ledTerm. written and inMemory are the end of the log on disk and in raft's memory, and ledTerm is
// the last term in which this process was the leader.
//
// Followers can acknowledge entries before the leader has written them. A leader therefore reports its in-memory log,
// and a former leader only claims to hold its whole term once its disk has caught up.
func (r *logReport) setEnd(written, inMemory Position, leads bool, ledTerm uint64) {
	switch {
	case leads:
		r.end = inMemory
		r.ledTerm = ledTerm
	case written == inMemory:
		r.end = written
		r.ledTerm = ledTerm
	default:
		r.end = written
		r.ledTerm = 0
	}
}

// confirms reports whether the report proves that the entry with this index in another log is committed. termAt returns
// the terms of that log, and 0 where it has no entry.
func (r *logReport) confirms(index uint64, termAt func(index uint64) uint64) bool {
	return index <= r.commit.Index && r.commit.Term != 0 && termAt(r.commit.Index) == r.commit.Term
}

// ballot holds the inputs to a decision about voting or campaigning.
type ballot struct {
	own           logReport
	completeAt    uint64      // see raftlog.Log.Incomplete: the term that completes this node's log, or 0
	pendingVoters []uint64    // the voters after all entries of this node's log, committed or not
	others        []logReport // of the members that have answered recently
	waited        bool        // absent members have had enough time to return
}

// objection is why a node does not vote. The zero value means no objection.
type objection struct {
	expires bool     // the silent members count only until ballot.waited
	longer  uint64   // the voter with the longest log, if that is longer than the candidate's
	silent  []uint64 // members that may have what this node has lost, and do not answer
}

func (o objection) none() bool { return o.longer == 0 && len(o.silent) == 0 }

// objectTo returns the reason, if any, why this node must not help elect a candidate whose log ends at the given
// position.
//
// Control entries, such as a term's first entry or a membership change, are always synced along with everything before
// them, so only client entries after the last control entry can be lost. Any lost entries therefore belong to the last
// term in this node's log, and were committed either by the committed configuration (own.voters) or by a pending one
// (pendingVoters).
func (b *ballot) objectTo(candidate Position) (o objection) {
	if b.completeAt == 0 || candidate.Term > b.own.end.Term { // a later leader holds every committed entry
		return o
	}
	voters := b.newestVoters()
	if !slices.Equal(voters, b.own.voters) && !slices.Equal(voters, b.pendingVoters) {
		return o // a majority without this node has synced a later membership change, and with it all that came before
	}
	incomplete := 0
	for _, id := range voters {
		if r := b.reportOf(id); r != nil && r.incomplete {
			incomplete++
		}
	}
	majorityLost := incomplete > len(voters)/2
	o.expires = majorityLost
	leaderHasAll := false
	longest := candidate
	for _, id := range voters {
		r := b.reportOf(id)
		if r == nil {
			o.silent = append(o.silent, id)
			continue
		}
		if longest.Before(r.end) && !(majorityLost && r.unelected) {
			o.longer = id
			longest = r.end
		}
		// completeAt is the term after that of the lost entries. Their leader holds them all, and so does a later one.
		leaderHasAll = leaderHasAll || !r.incomplete && r.ledTerm+1 >= b.completeAt
	}
	for _, id := range b.pendingVoters { // a learner may be the only one to know that it was promoted
		if !slices.Contains(voters, id) && b.reportOf(id) == nil {
			o.silent = append(o.silent, id)
		}
	}
	if leaderHasAll || majorityLost && b.waited { // the silent members no longer matter
		o.silent = nil
	}
	return o
}

// newestVoters returns the voters after the last entry that any member knows to be committed.
func (b *ballot) newestVoters() []uint64 {
	newest := &b.own
	for i := range b.others {
		if r := &b.others[i]; newest.commit.Before(r.commit) {
			newest = r
		}
	}
	return newest.voters
}

// reportOf returns the report of a member, or nil.
func (b *ballot) reportOf(id uint64) *logReport {
	if id == b.own.id {
		return &b.own
	}
	for i := range b.others {
		if b.others[i].id == id {
			return &b.others[i]
		}
	}
	return nil
}
