package raftnode

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/failpoint"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// appender makes log entries, votes and received snapshots durable, and then sends the messages that depend on them.
// It is raft's append thread, and has its own goroutine. The loop calls submit.
type appender struct {
	shared
	view     *roleView
	onSync   func(took time.Duration)
	writing  *pendingWrite
	syncs    *health.Gauge
	incoming *incomingDir
	syncer   *syncer
	disk     diskBudget
	restore  func(dir string, pos Position) error // replaces the state, on the applier

	queue            fifo[*pb.Message]
	hard             *pb.HardState // the last hard state that raft has provided
	lastControlEntry uint64        // index of the last non-client entry: see loop.proposeBarrier
	history          phase.History
}

func (a *appender) wire(g *Group) {
	*a = appender{
		shared:   g.shared(),
		view:     &g.view,
		onSync:   g.cfg.Timings.LogSync,
		writing:  &g.loop.localHealth.appending,
		syncs:    &g.loop.localHealth.syncs,
		incoming: &g.incomingDir,
		syncer:   &g.syncer,
		disk:     &g.disk,
		restore:  g.applier.restoreInOrder,
	}
	a.queue.init()
}

func (a *appender) submit(m *pb.Message) {
	if len(m.GetEntries()) > 0 {
		a.writing.queue(a.time.now())
		a.disk.NoteAppend(entriesSize(m.GetEntries()))
	}
	a.queue.put(m)
}

// run executes the queued messages until the queue is closed or the group fails.
func (a *appender) run() {
	defer func() {
		if p := recover(); p != nil { // Pebble panics when it cannot create a log file
			a.life.fail(fmt.Errorf("log: %w", engine.Recovered(p)))
		}
	}()
	var batch []*pb.Message
	for ok := true; ok; {
		batch, ok = a.queue.take(batch)
		if ok {
			a.yieldToSenders()
			a.history.Begin()
			ok = a.appendAll(batch)
			a.history.End()
		}
	}
}

// yieldToSenders lets the leader send new entries before it syncs them. The Go scheduler runs the most recently woken
// goroutine first, which is the appender, and a goroutine initially keeps its P during a sync. Without an idle P, the
// followers would sync after the leader rather than in parallel with it.
func (a *appender) yieldToSenders() {
	if len(a.peers.members().Members) > 1 {
		runtime.Gosched()
	}
}

// step processes the queued messages and reports whether there were any.
func (a *appender) step() bool {
	messages := a.queue.tryTake()
	a.appendAll(messages)
	return len(messages) > 0
}

// appendAll executes the storage messages in order, with as few syncs as possible. It returns false when the
// group has failed.
func (a *appender) appendAll(messages []*pb.Message) bool {
	for rest := messages; len(rest) > 0; {
		n, err := 1, error(nil)
		if rest[0].GetSnapshot() != nil {
			err = a.install(rest[0])
		} else {
			var entries []*pb.Entry
			n, entries = mergeAppends(rest)
			err = a.append(rest[:n], entries)
		}
		if errors.Is(err, errStopping) {
			return false
		}
		if err != nil {
			a.life.fail(err)
			return false
		}
		for _, m := range rest[:n] {
			a.deliver(m.GetResponses(), len(m.GetEntries()) > 0)
		}
		rest = rest[n:]
	}
	return true
}

// mergeAppends returns the number of leading messages that can share one write and sync, and their combined entries.
func mergeAppends(messages []*pb.Message) (n int, entries []*pb.Entry) {
	for i, m := range messages {
		if m.GetSnapshot() != nil {
			return i, entries
		}
		es := m.GetEntries()
		switch last := len(entries) - 1; {
		case len(es) == 0:
		case last < 0:
			entries = es[:len(es):len(es)] // one message with entries is the common case
		case es[0].GetIndex() != entries[last].GetIndex()+1:
			return i, entries
		default:
			entries = append(entries, es...)
		}
	}
	return len(messages), entries
}

// append writes entries and the hard state.
//
// A change to the commit index alone is not persisted: the leader resends it, and after a restart it is at least the
// applied index. A membership change, however, is written with a commit index that covers the previous change. A node
// that restarts from an older state then knows that it must apply that change before campaigning. Otherwise a
// configuration that is two changes old could elect a leader that lacks committed entries.
//
// With deferred syncs, only terms, votes and control entries are synced immediately. A power failure may then lose
// committed entries, so the stored commit index only advances with a membership change.
func (a *appender) append(messages []*pb.Message, entries []*pb.Entry) error {
	var hard *pb.HardState
	for _, m := range messages {
		if m.GetTerm() != 0 {
			hard = &pb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit} // these fields are never modified
			a.hard = hard
		}
	}
	if hard == nil && slices.ContainsFunc(entries, isChange) {
		hard = a.hard
	}
	stored, _, _ := a.log.InitialState()
	promise := !raft.IsEmptyHardState(hard) &&
		(hard.GetTerm() != stored.GetTerm() || hard.GetVote() != stored.GetVote())
	if len(entries) == 0 && !promise {
		return nil
	}
	a.stats.AppendedEntries.Add(uint64(len(entries)))
	size := entriesSize(entries)
	a.stats.AppendedBytes.Add(uint64(size))
	for _, e := range entries {
		if isControlEntry(e) {
			a.lastControlEntry = e.GetIndex()
		}
	}
	late := a.log.SyncsLate()
	deferSync := late && !promise && a.syncer.unsyncedFor() < unsyncedMax && a.index.applied() >= a.lastControlEntry
	start := a.time.now()
	a.writing.begin(start, size)
	defer a.noteWritten(start, size, !deferSync)
	if deferSync {
		err := a.log.Append(nil, entries, false)
		a.syncer.noteUnsynced(size)
		return err
	}
	if late && hard != nil && !slices.ContainsFunc(entries, isChange) {
		hard = &pb.HardState{Term: hard.Term, Vote: hard.Vote, Commit: new(stored.GetCommit())}
	}
	if !promise {
		return a.log.Append(hard, entries, true)
	}
	if err := failpoint.HardStateBefore.Err(); err != nil {
		return err
	}
	return failpoint.HardStateAfter.After(a.log.Append(hard, entries, true))
}

func (a *appender) noteWritten(start time.Duration, size int64, synced bool) {
	now := a.time.now()
	a.writing.end()
	a.onSync(now - start)
	if synced {
		a.syncs.Add(now, now-start, roundsIn(size))
	}
}

// roundsIn returns the weight of a write in the sync latency average, so that a large merged write is not mistaken for
// a slow disk.
func roundsIn(size int64) int { return 1 + int(size/entryMax) }

func entriesSize(entries []*pb.Entry) (size int64) {
	for _, e := range entries {
		size += raftlog.EntrySize(e)
	}
	return size
}

func isChange(e *pb.Entry) bool { return e.GetType() == pb.EntryConfChange }

// isControlEntry reports whether an entry was generated by the group itself rather than from client proposals.
func isControlEntry(e *pb.Entry) bool {
	return isChange(e) || len(e.GetData()) == 0 || !isBatch(e.GetData())
}

// deliver sends the messages that were waiting for a completed write, both to the local raft node and to peers. A
// follower does not wake its loop for the local ones, since only the leader is waiting for the result.
func (a *appender) deliver(responses []*pb.Message, appended bool) {
	put := a.mail.put
	if appended && a.view.get().Role == roleFollower {
		put = a.mail.putNoWake
	}
	put(func(in *mail) {
		if appended {
			in.appended++
		}
		for _, m := range responses {
			if m.GetTo() == a.peers.self {
				in.messages = append(in.messages, m)
			}
		}
	})
	for _, m := range responses {
		if m.GetTo() != a.peers.self {
			a.peers.sendRaft(m)
		}
	}
}

// install replaces the state with the snapshot that raft has accepted. A crash before the state machine's atomic switch
// leaves the old state and log intact. After a later crash, Log.Recover finds the BeginInstall marker and completes the
// installation.
func (a *appender) install(m *pb.Message) (err error) {
	a.writing.suspend() // the installation also waits for the applier
	defer a.writing.end()
	pos := snapshotPosition(m)
	if err := a.incoming.claim(pos); err != nil {
		return err
	}
	defer func() {
		if !errors.Is(err, errStopping) { // the applier may still be using the directory
			a.incoming.end()
		}
	}()
	hard := &pb.HardState{}
	if m.GetTerm() != 0 {
		hard = &pb.HardState{Term: new(m.GetTerm()), Vote: new(m.GetVote()), Commit: new(m.GetCommit())}
		a.hard = hard
	}
	if err := failpoint.InstallBefore.Err(); err != nil {
		return err
	}
	if err := failpoint.InstallNoted.After(a.log.BeginInstall(hard, pos)); err != nil {
		return err
	}
	if err := a.restore(a.incoming.path(), pos); err != nil {
		return err
	}
	if err := failpoint.InstallRestored.Err(); err != nil {
		return err
	}
	if err := failpoint.InstallReset.After(a.log.Reset(pos)); err != nil {
		return err
	}
	if entries := m.GetEntries(); len(entries) > 0 {
		if err := a.log.Append(nil, entries, true); err != nil {
			return err
		}
	}
	a.logger.Info("snapshot installed", zap.Uint64("index", pos.Index), zap.Uint64("term", pos.Term))
	return nil
}

const (
	// syncAfter is how long an entry waits for the background sync to begin.
	syncAfter = 500 * time.Millisecond
	// unsyncedMax bounds the age of unsynced entries. Beyond it the disk is falling behind, and appends become
	// synchronous.
	unsyncedMax = time.Second
	// The durable index is normally stored with the next append. If the log stays idle for idleMin plus idleSyncs times
	// the mean sync latency, it is synced separately. That sync delays any append that arrives during it, so it must be
	// rare on a slow disk.
	idleMin   = 100 * time.Millisecond
	idleSyncs = 10
)

// syncer performs the deferred syncs of the log (raftlog.Log.SyncLate) within a second of each append. It has its own
// goroutine, which the loop wakes. The appender reports the appends.
type syncer struct {
	shared
	state   *raftState // only tick uses it
	writing *pendingWrite
	syncs   *health.Gauge

	due   signal
	bytes atomic.Int64 // appended since the last background sync began
	// When the oldest unsynced entry was written, on the monotonic clock, in ns; 0 if there is none.
	unsynced atomic.Int64
	// Only the loop uses these.
	durable     uint64
	busyAt      time.Duration // when the durable index last advanced, or an append was under way
	behindUntil time.Duration // shortly after the log last had entries older than unsyncedMax
}

func (s *syncer) wire(g *Group) {
	*s = syncer{
		shared:  g.shared(),
		state:   &g.loop.state,
		writing: &g.loop.localHealth.syncing,
		syncs:   &g.loop.localHealth.syncs,
		due:     newSignal(),
	}
}

// noteUnsynced records that the log has entries that are not synced.
func (s *syncer) noteUnsynced(size int64) {
	s.bytes.Add(size)
	s.unsynced.CompareAndSwap(0, max(1, int64(s.time.now())))
}

// unsyncedFor returns how long the log has had entries that are not synced.
func (s *syncer) unsyncedFor() time.Duration {
	if since := s.unsynced.Load(); since != 0 {
		return s.time.now() - time.Duration(since)
	}
	return 0
}

// delaysNobody reports whether syncs are deferred, and have recently been fast enough for appends not to wait.
func (s *syncer) delaysNobody() bool { return s.log.SyncsLate() && s.time.now() >= s.behindUntil }

func (s *syncer) tick() {
	now := s.time.now()
	if s.unsyncedFor() >= unsyncedMax {
		s.behindUntil = now + health.StallTime(s.time.election())
	}
	if t, _ := s.log.Durable(); s.state.appending > 0 || t.Durable != s.durable {
		s.durable = t.Durable
		s.busyAt = now
	}
	idle := now-s.busyAt >= idleMin+idleSyncs*s.syncs.Read(now).Mean
	if s.unsyncedFor() >= syncAfter || idle && s.lacksDurable() {
		s.due.notify()
	}
}

// lacksDurable reports whether the durable index still needs to be stored. It only serves as evidence for peers, so a
// single node skips it.
func (s *syncer) lacksDurable() bool {
	_, dirty := s.log.Durable()
	return dirty && len(s.peers.members().Members) > 1
}

func (s *syncer) run() {
	s.due.serve(s.life.ctx, s.sync)
	if s.life.err() == nil && s.lacksDurable() {
		s.sync()
	}
}

func (s *syncer) sync() {
	began := s.time.now()
	size := s.bytes.Swap(0)
	s.writing.begin(began, size)
	defer s.writing.end()
	if err := errors.Join(s.log.StoreDurable(), s.log.Sync()); err != nil {
		s.life.fail(fmt.Errorf("sync log: %w", err))
		return
	}
	if now := s.time.now(); size > 0 {
		s.syncs.Add(now, now-began, roundsIn(size))
	}
	s.unsynced.Store(0)
	if s.log.Unsynced() {
		s.unsynced.CompareAndSwap(0, max(1, int64(began)))
	}
}

// SyncAll waits until a majority has synced everything that this node had applied before the call. Any member whose
// match index has reached the returned index has synced it. Errors: see Transfer.
func (g *Group) SyncAll(timeout time.Duration) (index uint64, err error) {
	before := g.index.applied()
	_, err = g.requests.ask(request{Sync: true}, timeout, func() bool { return g.index.lastBarrier() > before })
	return g.index.lastBarrier(), err
}

// syncRequestAfter is how long applied entries may wait for reports before a node asks the leader for a sync. By then
// the nodes have synced the entries on their own, but a report was lost, or comes from a build that sends none.
const syncRequestAfter = 3 * unsyncedMax / 2

// durability tracks which committed entries a majority has synced. With deferred syncs, a power failure can undo the
// rest. The loop drives it; last may be called from any goroutine.
//
// It mirrors raft's commit rule: an entry is durable once a majority of voters report having synced it, or a later one,
// in the current term. An applied barrier entry proves the same for everything before it: see loop.proposeBarrier.
type durability struct {
	shared
	state       *raftState
	requestSync func() // nil if nobody on this node waits for durable entries

	confirmed atomic.Uint64       // the last entry that a majority has reported
	synced    map[uint64]Position // by member, including this node: the last report
	awaited   uint64              // an applied entry that was not durable at awaitedAt
	awaitedAt time.Duration
}

func (d *durability) wire(g *Group) {
	*d = durability{
		shared: g.shared(),
		state:  &g.loop.state,
		synced: map[uint64]Position{},
	}
	if g.cfg.KeepLog != nil {
		d.requestSync = func() { g.requests.send(request{Sync: true}) }
	}
}

// last implements Group.Durable.
func (d *durability) last() uint64 {
	applied := d.index.applied() // first: the log learns of deferred syncs before the setting counts as applied
	if !d.log.EverLate() {
		return applied
	}
	return min(applied, max(d.confirmed.Load(), d.index.lastBarrier()))
}

func (d *durability) tick() {
	if !d.log.EverLate() {
		return
	}
	d.report()
	d.confirm()
	switch now := d.time.now(); {
	case d.requestSync == nil:
	case d.last() >= d.awaited:
		d.awaited = d.index.applied()
		d.awaitedAt = now
	case now-d.awaitedAt >= syncRequestAfter:
		d.awaitedAt = now
		d.requestSync()
	}
}

// report tells all members when this node has synced more entries of the current term.
func (d *durability) report() {
	own := Position{Index: d.log.Synced(), Term: d.state.term}
	if own == d.synced[d.peers.self] {
		return
	}
	if term, err := d.log.Term(own.Index); err == nil && term == own.Term {
		d.synced[d.peers.self] = own
		d.peers.sendAll(transport.Control, encodeNumbers(frameSynced, own.Index, own.Term))
	}
}

func (d *durability) handleReport(from, index, term uint64) {
	d.synced[from] = Position{Index: index, Term: term}
}

func (d *durability) forget(id uint64) { delete(d.synced, id) }

// confirm counts the reports. They are about this node's entries only if it has applied one of the current term.
func (d *durability) confirm() {
	if !d.state.ownTermApplied() {
		return
	}
	ms := d.peers.members()
	var indexes []uint64
	for _, m := range ms.Members {
		if r := d.synced[m.ID]; !m.Learner && r.Term == d.state.term {
			indexes = append(indexes, r.Index)
		}
	}
	slices.Sort(indexes)
	if majority := ms.voters(everyMember)/2 + 1; len(indexes) >= majority {
		d.confirmed.Store(max(d.confirmed.Load(), min(d.index.applied(), indexes[len(indexes)-majority])))
	}
}

// Durable returns the index of the last applied entry that a majority has synced, so that no power failure can take it
// back. It does not block.
func (g *Group) Durable() uint64 { return g.durability.last() }
