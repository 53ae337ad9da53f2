package raftnode

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/system/failpoint"
	"redoubt/internal/system/scheduling"
)

// applyTask is a unit of work for the applier: either committed entries, or a function to run between batches.
type applyTask struct {
	message *pb.Message
	run     func()
}

// wakeLoopBytes is the apply batch size above which the loop is woken immediately.
const wakeLoopBytes = 64 << 10

// The applied index only advances between batches, and reads time out if it stands still. Batches are therefore sized
// to take about batchTime. batchEntriesMax limits the overshoot when expensive entries follow cheap ones.
const (
	batchTime       = 100 * time.Millisecond
	batchEntriesMax = 32
)

// applier applies committed entries to the state machine and to the membership, in order. It is raft's apply
// thread, and has its own goroutine. The loop calls submit, and the appender calls restoreInOrder.
type applier struct {
	shared
	machine         StateMachine
	disk            diskBudget
	latency         *health.Gauge
	pending         *pendingSet
	clock           *logClock
	snapshots       *snapshotter
	addresses       *addressBook
	hasReader       bool // see Config.KeepLog
	changed         func()
	broadcaster     *broadcaster
	applyChange     func(appliedChange) // must run on the loop
	reevaluateForks func()              // likewise
	timeline        *ownTimeline

	queue     fifo[applyTask]
	batch     applyBatch
	term      uint64        // of the last applied entry
	entryTime time.Duration // the mean of the last batch

	history phase.History
}

func (a *applier) wire(g *Group) {
	*a = applier{
		shared:          g.shared(),
		machine:         g.cfg.Machine,
		disk:            &g.disk,
		latency:         &g.loop.localHealth.applies,
		pending:         &g.pending,
		clock:           &g.clock,
		snapshots:       &g.snapshots,
		addresses:       &g.addresses,
		hasReader:       g.cfg.KeepLog != nil,
		changed:         g.cfg.Changed,
		broadcaster:     &g.broadcaster,
		applyChange:     g.loop.applyChange,
		reevaluateForks: g.forks.reevaluate,
		timeline:        &g.timeline,
		batch:           applyBatch{origin: g.peers.process.run, pending: &g.pending},
	}
	a.queue.init()
}

func (a *applier) submit(m *pb.Message) { a.queue.put(applyTask{message: m}) }

// run executes the queued tasks until the queue is closed or the group fails.
func (a *applier) run() {
	var tasks []applyTask
	var turn scheduling.Turn // evictions, sweeps and long pipelines can keep the queue non-empty
	for ok := true; ok; turn.Pass() {
		tasks, ok = a.queue.take(tasks)
		if ok {
			a.history.Begin()
			ok = a.applyAll(tasks)
			a.history.End()
		}
	}
}

// step runs the queued tasks and reports whether there were any.
func (a *applier) step() bool {
	tasks := a.queue.tryTake()
	a.applyAll(tasks)
	return len(tasks) > 0
}

// applyAll executes the tasks. It returns false when the group has failed.
func (a *applier) applyAll(tasks []applyTask) bool {
	for len(tasks) > 0 {
		if run := tasks[0].run; run != nil {
			run()
			tasks = tasks[1:]
			continue
		}
		n, entries, responses := mergeApplies(tasks)
		if err := a.apply(entries, responses); errors.Is(err, errStopping) {
			return false
		} else if err != nil {
			a.batch.finish(ErrUncertain)
			a.life.fail(err)
			return false
		}
		tasks = tasks[n:]
	}
	return true
}

// mergeApplies combines the leading tasks that carry entries, and returns their number, entries and responses. Entries
// that queued up while the applier was busy can then be prefetched and published together. Raft bounds their total
// size.
func mergeApplies(tasks []applyTask) (n int, entries []*pb.Entry, responses []*pb.Message) {
	first := tasks[0].message
	// One message is the common case.
	entries, responses = slices.Clip(first.GetEntries()), slices.Clip(first.GetResponses())
	for n = 1; n < len(tasks) && tasks[n].run == nil; n++ {
		entries = append(entries, tasks[n].message.GetEntries()...)
		responses = append(responses, tasks[n].message.GetResponses()...)
	}
	return n, entries, responses
}

// apply applies entries in batches. Raft gets the responses after the last one.
func (a *applier) apply(entries []*pb.Entry, responses []*pb.Message) error {
	term, size := a.term, entriesSize(entries)
	for len(entries) > 0 {
		limit := min(len(entries), batchEntriesMax, 1+int(batchTime/(a.entryTime+1)))
		if tight := a.disk.Throttle(a.life.ctx); tight {
			limit = 1 // a few short entries may write more than is free
		}
		limit = a.broadcaster.receiver.limitBatch(entries[:limit])
		ms, changed, err := a.batch.decode(entries[:limit], *a.peers.members())
		if errors.Is(err, errRolledBack) {
			return markCopy(a.log, a.peers.self, err.Error())
		}
		if err != nil {
			return err
		}
		n := len(a.batch.entries)
		if err := a.applyDecoded(entries[:n], ms, changed); err != nil {
			return err
		}
		entries = entries[n:]
	}
	put, appliedTerm := a.mail.putNoWake, a.term
	if appliedTerm != term || size > wakeLoopBytes {
		put = a.mail.put // the loop resolves proposals of earlier terms, and raft limits what is being applied
	}
	put(func(in *mail) {
		in.messages = append(in.messages, responses...)
		in.appliedTerm = appliedTerm
	})
	return nil
}

// applyDecoded applies the current batch, which was decoded from entries. ms is the resulting membership.
func (a *applier) applyDecoded(entries []*pb.Entry, ms membership, changed bool) error {
	b := &a.batch
	last, size := b.entries[len(b.entries)-1], entriesSize(entries)
	if err := failpoint.ApplyBefore.Err(); err != nil {
		return err
	}
	start := a.time.now()
	readBefore := a.machine.LocalReadTime()
	if err := failpoint.ApplyAfter.After(a.machine.Apply(b.entries)); err != nil {
		return fmt.Errorf("apply log entries up to %d: %w", last.Index, err)
	}
	now := a.time.now()
	a.entryTime = (now - start) / time.Duration(len(entries))
	local := a.machine.LastDiskWait() + a.machine.LocalReadTime() - readBefore
	a.latency.Add(now, max(now-start-local, 0), len(entries))
	a.index.noteApplyTime(len(entries), now-start)
	a.clock.noteApplied(a.machine.Time())
	if err := a.applyChanges(b.changes, last.Index); err != nil {
		b.finish(nil)
		return err
	}
	if changed {
		ms.index = last.Index
		a.setMembers(ms) // from here on the responses of a replaced member count
	}
	if len(ms.Members) == 1 && !a.hasReader { // nobody will ask for the entries
		a.log.Release(last.Index)
	}
	if size > wakeLoopBytes {
		a.log.Applied(last.Index)
	}
	a.timeline.noteWrite(a.timeline.lastWriteOf(b.entries...))
	// This releases waiting reads, so it comes after the state and the membership have been updated.
	a.index.setApplied(last.Index)
	a.broadcaster.receiver.noteApplied(last.Index)
	if a.index.lag(0)+uint64(len(entries)) > roundEntries {
		a.mail.wake.notify() // the next round may have waited for these entries
	}
	// The durable index is derived from the last barrier, so publish that first.
	a.index.setLastBarrier(b.mark)
	a.timeline.noteDurable()
	b.finish(nil)
	a.stats.Batches.Note(int64(len(b.proposals)))
	a.term = last.Term
	a.snapshots.countLog(size)
	clear(b.entries)
	clear(b.proposals)
	if ms.removed(a.peers.self) {
		return markRemoved(a.log, a.peers.self, "according to the log")
	}
	return nil
}

// applyChanges passes the batch's membership changes to raft.
//
// It first persists the fact that they are committed. A node that forgot this in a crash would seek votes from the old
// configuration, in which a demoted member might neither grant a vote nor campaign.
func (a *applier) applyChanges(changes []appliedChange, last uint64) error {
	if len(changes) == 0 {
		return nil
	}
	if err := a.log.NoteCommit(last); err != nil {
		return err
	}
	for _, c := range changes {
		if !a.life.onLoop(func() { a.applyChange(c) }) {
			return errStopping
		}
	}
	return nil
}

// setMembers publishes a new membership, and tells removed members of their removal.
func (a *applier) setMembers(ms membership) {
	before := a.peers.setMembers(ms)
	applyVersion(a.log, ms)
	own := a.peers.process
	if m, _ := ms.find(a.peers.self); m.Incarnation == own.incarnation && m.outdates(own.run, own.starts) {
		a.life.fail(markCopy(a.log, a.peers.self, "another process has become this node, according to the log"))
	}
	if len(ms.History.Losses) != len(before.History.Losses) { // before a read can pass the entry
		a.life.onLoop(a.reevaluateForks)
	}
	a.addresses.membersChanged(before)
	a.broadcaster.membersChanged(before)
	a.changed()
	for _, m := range before.Members {
		if ms.removed(m.ID) && m.ID != a.peers.self {
			a.peers.send(m.ID, []byte{frameRemoved})
		}
	}
}

// restoreInOrder replaces the state by the snapshot in dir, after everything that was committed before is applied.
// It waits for the result.
func (a *applier) restoreInOrder(dir string, pos Position) error {
	done := make(chan error, 1)
	a.queue.put(applyTask{run: func() { done <- a.restore(dir, pos) }})
	if a.life.stepped {
		a.step()
	}
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("install snapshot at index %d: %w", pos.Index, err)
		}
		return nil
	case <-a.life.ctx.Done():
		return errStopping
	}
}

// restore runs on the applier.
func (a *applier) restore(dir string, pos Position) error {
	if err := a.machine.Restore(dir); err != nil {
		return err
	}
	got, meta := a.machine.State()
	if got != pos {
		return fmt.Errorf("the state is at index %d after it was restored", got.Index)
	}
	ms, err := decodeMembership(meta)
	if err != nil {
		return err
	}
	for _, m := range ms.replacedSince(a.peers.members()) { // in the entries that the snapshot skips
		a.mail.fence(m.ID, m.Incarnation)
	}
	ms.index = pos.Index
	a.setMembers(ms)
	a.pending.abort() // the skipped entries may contain proposals of this node
	a.snapshots.resetLogCount()
	a.clock.noteApplied(a.machine.Time())
	a.index.setApplied(pos.Index)
	return nil
}

// applyBatch decodes the entries that are applied together. Its slices are reused for the next batch.
type applyBatch struct {
	origin  uint64 // of this node's proposals
	pending *pendingSet

	entries   []Entry
	proposals []Committed
	local     []*Proposal // the subset proposed by this node
	calls     int         // total calls in local
	changes   []appliedChange
	mark      uint64 // index of the latest entry that is empty or carries a history.Event
}

// appliedChange is a membership change that has taken effect, in the forms for the group and for raft.
type appliedChange struct {
	Change
	index uint64
	conf  *pb.ConfChange
}

// largeResultsMax limits the entries per batch that contain a Proposal.LargeResult. The state machine bounds each
// entry's results, but all of them stay in memory until the batch ends.
const largeResultsMax = 4

func hasLargeResult(c Committed) bool { return c.Local != nil && c.Local.LargeResult }

// decode starts a new batch from a prefix of entries. It stops once the batch contains enough local calls, so that
// their replies can be written while the next batch is applied. It returns the resulting membership and whether that
// changed.
func (b *applyBatch) decode(entries []*pb.Entry, ms membership) (_ membership, changed bool, _ error) {
	b.entries = b.entries[:0]
	b.proposals = b.proposals[:0]
	b.local = b.local[:0]
	b.changes = b.changes[:0]
	b.calls = 0
	large := 0
	for _, e := range entries {
		var endsEpoch bool
		ms.History, endsEpoch = ms.History.Advance(e.GetIndex(), e.GetTerm())
		next, differs, err := b.add(e, ms)
		differs = differs || endsEpoch
		if err != nil {
			return ms, false, fmt.Errorf("log entry %d: %w", e.GetIndex(), err)
		}
		if differs { // the state machine may store its state between any two entries
			if b.entries[len(b.entries)-1].Meta, err = json.Marshal(next); err != nil {
				return ms, false, err
			}
		}
		ms, changed = next, changed || differs
		if slices.ContainsFunc(b.entries[len(b.entries)-1].Proposals, hasLargeResult) {
			large++
		}
		if large == largeResultsMax || b.calls >= entryCalls {
			break
		}
	}
	return ms, changed, nil
}

// add decodes one entry. It returns the membership after the entry, and whether that has changed.
func (b *applyBatch) add(e *pb.Entry, ms membership) (membership, bool, error) {
	out := Entry{Index: e.GetIndex(), Term: e.GetTerm()}
	data := e.GetData()
	changed := false
	var err error
	switch {
	case e.GetType() == pb.EntryConfChange:
		c, cc, err := decodeChange(data)
		if err = failpoint.MemberApply.After(err); err != nil {
			return ms, false, err
		}
		ms, changed = ms.change(c)
		if changed {
			b.changes = append(b.changes, appliedChange{c, e.GetIndex(), cc})
		}
	case e.GetType() != pb.EntryNormal:
		return ms, false, newerEntry(fmt.Sprint("type ", e.GetType()))
	case len(data) == 0: // a new leader's first entry, or a SyncAll barrier
		b.mark = e.GetIndex()
	case isBatch(data):
		first := len(b.proposals)
		forgotten := false
		batch, err := decodeBatch(data, func(origin, seq uint64, payload []byte) {
			c := Committed{Payload: payload}
			if origin == b.origin {
				local, ok := b.pending.take(seq, out.Term, payload)
				forgotten = forgotten || !ok
				c.Local = local
				if c.Local != nil {
					b.local = append(b.local, c.Local)
					b.calls += c.Local.calls()
				}
			}
			b.proposals = append(b.proposals, c)
		})
		if err != nil {
			return ms, false, err
		}
		if forgotten {
			return ms, false, errRolledBack
		}
		out.Time = batch.Time
		out.Ahead = batch.Ahead
		out.Seed = batch.Seed
		out.Proposals = b.proposals[first:len(b.proposals):len(b.proposals)]
	case data[0] == entryHistory:
		var event history.Event
		event, err = decodeEvent(e)
		ms.History = ms.History.Apply(out.Index, out.Term, event)
		out.AcceptsLoss = event.AcceptsLoss()
		changed = true
		b.mark = out.Index
	case data[0] == entryMember:
		m, err := decodeMember(data)
		if err = failpoint.MemberApply.After(err); err != nil {
			return ms, false, err
		}
		ms, changed = ms.with(m)
	case data[0] == entryVersion:
		ms, changed, err = ms.withVersion(data)
	case data[0] == entryAttendance:
		ms, changed, err = ms.withAttendance(data)
	case data[0] == entryReadmission:
		ms, changed, err = ms.withReadmission(data)
	default:
		err = newerEntry(fmt.Sprint("kind ", data[0]))
	}
	if err != nil {
		return ms, false, err
	}
	b.entries = append(b.entries, out)
	return ms, changed, nil
}

// finish completes the proposals of this node among the entries.
func (b *applyBatch) finish(err error) {
	for _, p := range b.local {
		p.finish(err)
	}
	clear(b.local)
	b.local = b.local[:0]
}
