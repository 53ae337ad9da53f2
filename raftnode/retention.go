package raftnode

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
	"go.uber.org/zap"

	"redoubt/raftnode/transport"
)

const (
	// retainFactor times SnapshotLogBytes is how much log is kept for active followers that are behind, in addition to
	// the log between two snapshots. A follower that needs older entries gets a snapshot.
	retainFactor = 3
	// The log is kept for all followers, even inactive ones, while it is smaller than the state divided by
	// retainDivisor. Sending the state would take longer, and the follower would need free space for a second copy.
	// retainMax is the limit in bytes, since a restart reads the whole log.
	retainDivisor = 4
	retainMax     = 1 << 30
	// receiverAway is how long the leader retains the log for a snapshot receiver that is unreachable, for example
	// during a restart.
	receiverAway = time.Minute
	// receiverExpiry is how many election timeouts a follower keeps the log for a receiver after the leader last
	// reported that receiver. By then the next leader has reported it.
	receiverExpiry = 10
)

// logRetention decides how much of the log to keep for lagging followers and for Config.KeepLog. The loop owns it.
//
// A follower that is receiving a snapshot needs every entry logged during the transfer. If those were truncated it
// would need another snapshot, and on a busy cluster it would never catch up. Snapshot receivers are therefore tracked
// until they have caught up. The leader also reports them to the other nodes, which retain the same entries in case
// leadership changes.
//
// A node computes the results of its proposals when it applies them, so a snapshot would lose the elements that its
// clients have popped. A node therefore tells all others, on each tick, while it has a pending Proposal.Awaited. If it
// falls behind or is cut off meanwhile, the log is kept for it up to retainMax and half of the disk space.
type logRetention struct {
	shared
	state                *raftState
	links                *linkStates
	logBytes, burstBytes int64 // see Config.SnapshotLogBytes
	ownSpace             func() Space
	disk                 diskBudget
	isHalted             func() bool
	freeBytes            func() int64
	keep                 func() (after uint64, limit int64) // see Config.KeepLog

	receivers    map[uint64]receiver
	awaiting     map[uint64]time.Duration // when a member last reported an awaited proposal
	ledFrom      uint64                   // the entry before this node's log when it became the leader
	awayReported time.Duration            // when inactive members were last reported
}

func (r *logRetention) wire(g *Group) {
	*r = logRetention{
		shared:     g.shared(),
		state:      &g.loop.state,
		links:      &g.links.states,
		logBytes:   g.cfg.SnapshotLogBytes,
		burstBytes: g.cfg.SnapshotBurstBytes,
		ownSpace:   g.cfg.Space,
		disk:       &g.disk,
		isHalted:   g.forks.isHalted,
		freeBytes:  g.cfg.Room,
		keep:       g.cfg.KeepLog,
		receivers:  map[uint64]receiver{},
		awaiting:   map[uint64]time.Duration{},
	}
}

// receiver is the receiver of a snapshot.
type receiver struct {
	index uint64        // it needs the entries after this one
	at    time.Duration // when the leader last reported it
}

func (r *logRetention) becameLeader() { r.ledFrom = firstIndex(r.log) - 1 }

func (r *logRetention) forget(id uint64) {
	delete(r.receivers, id)
	delete(r.awaiting, id)
}

// handleAwaiting records whether a member has an awaited proposal.
func (r *logRetention) handleAwaiting(from, awaiting uint64) {
	delete(r.awaiting, from)
	if awaiting != 0 && r.peers.isMember(from) {
		r.awaiting[from] = r.time.now()
	}
}

// isAwaiting reports whether a member had an awaited proposal when it was last heard from. If its port is closed, its
// process has ended, and with it the connections of its clients.
func (r *logRetention) isAwaiting(id uint64) bool {
	at, reported := r.awaiting[id]
	return reported && r.state.heard[id] <= at+r.time.election() && !r.links.get(id).portClosed
}

// transferStarted records that a snapshot is being sent. A former leader's snapshot may still be in flight, so the
// entries that follow it are retained too, unless they are already truncated.
func (r *logRetention) transferStarted(id, index uint64) {
	if known, ok := r.receivers[id]; !ok || index < known.index || known.index+1 < firstIndex(r.log) {
		r.receivers[id] = receiver{index, known.at}
	}
}

// transferEnded records the outcome of a transfer, and reports it to raft.
//
// If the receiver has rejected the snapshot, the next one will be newer, so the log after this one is not needed. A
// node that rejects all snapshots, for example for lack of free space, would otherwise let the log fill the disks of
// the others. The log is kept if the receiver is busy with a snapshot from a former leader, and after other errors,
// when the receiver may have the snapshot after all.
func (r *logRetention) transferEnded(id, index uint64, err error) {
	status := raft.SnapshotFailure
	switch known, ok := r.receivers[id]; {
	case err == nil:
		status = raft.SnapshotFinish
		if ok {
			r.receivers[id] = receiver{index, known.at}
		}
	case errors.As(err, new(transport.SnapshotRefusal)) && !errors.Is(err, errReceiverBusy):
		r.forget(id)
	}
	r.state.rn.ReportSnapshot(id, status)
}

// truncationPoint returns the last index that may be removed from the log. It is at most snapped, which the
// state holds durably in size bytes. Entries that followers need are kept, within limits.
func (r *logRetention) truncationPoint(snapped uint64, size int64) uint64 {
	// A candidate reads the entries that raft does not know to be applied. Raft may know of fewer than the
	// state machine has applied.
	snapped = min(snapped, r.state.rn.BasicStatus().Applied, r.readUpTo())
	upTo, bytes := snapped, r.log.Bytes()
	first := firstIndex(r.log)
	switch {
	case r.isHalted():
		return first - 1
	case !r.state.isLeader() && bytes <= r.freeBytes():
		return r.unneeded(first, snapped)
	case !r.state.isLeader():
		return snapped
	}
	for id, pr := range r.state.rn.Status().Progress {
		needed := r.lastOf(id, pr)
		switch {
		case id == r.peers.self || needed == 0: // a new member will get a newer snapshot
		case needed >= snapped:
		case needed+1 < first: // it needs a snapshot whatever is kept
		case bytes <= r.retained(id, size):
			upTo = min(upTo, needed)
		case r.receivers[id].index != 0:
			delete(r.receivers, id)
			r.logger.Warn(
				"a node needs another snapshot: the log since its last snapshot has exceeded the retention limit",
				zap.Uint64("node", id), zap.Int64("log_bytes", bytes))
		}
	}
	return upTo
}

// readUpTo returns the highest index that Config.KeepLog allows to be truncated. The log may use at most half of the
// disk space available to it.
func (r *logRetention) readUpTo() uint64 {
	if r.keep == nil || r.ownSpace() == SpaceNone {
		return math.MaxUint64
	}
	after, limit := r.keep()
	after = max(after, firstIndex(r.log)-1)
	if bytes := r.log.BytesAfter(after); bytes > min(limit, max(r.freeBytes(), keptWhenLow(r.disk))) {
		r.logger.Warn("truncating log entries that are not archived: they exceed the limit, or the free disk space",
			zap.Uint64("after", after), zap.Int64("log_bytes", bytes), zap.Int64("limit_bytes", limit))
		return math.MaxUint64
	}
	return after
}

// unneeded returns the highest index, at most snapped, that no receiver needs. first is the log's first index.
func (r *logRetention) unneeded(first, snapped uint64) uint64 {
	for _, to := range r.receivers {
		if to.index+1 >= first {
			snapped = min(snapped, to.index)
		}
	}
	return snapped
}

// lastOf returns the last entry that a member has, as far as this leader knows. A member that was away when the term
// began has not reported its position, and may need the whole log that this node had then. The result is 0 for a new
// member without a state.
func (r *logRetention) lastOf(id uint64, pr tracker.Progress) uint64 {
	last := max(pr.Match, r.receivers[id].index)
	if last == 0 && !pr.IsLearner { // new members are learners
		return r.ledFrom
	}
	return last
}

// retained returns how many bytes of log are kept for a follower that is behind. The state has size bytes.
func (r *logRetention) retained(id uint64, size int64) int64 {
	limit := min(size/retainDivisor, retainMax)
	between := r.logBytes
	switch r.ownSpace() {
	case SpaceOK:
		between = max(between, r.burstBytes)
		if r.isAwaiting(id) {
			limit = max(limit, min(r.freeBytes(), retainMax))
		}
	case SpaceNone:
		limit = 0
	}
	if r.state.isActive(id) {
		limit = max(limit, retainFactor*r.logBytes+between)
	}
	if r.receivers[id].index != 0 && r.time.now()-r.state.heard[id] <= receiverAway {
		limit = max(limit, r.freeBytes()) // so the log takes at most half of the disk space that is available to it
	}
	return limit
}

// tick forgets the receivers that have caught up, and on the leader reports the others. If a receiver goes away after
// it has caught up, the log is kept for it as for any other follower.
func (r *logRetention) tick() {
	now := r.time.now()
	if r.state.isLeader() && now-r.awayReported >= r.time.election()/2 {
		r.awayReported = now
		r.reportAway()
	}
	if len(r.receivers) == 0 {
		return
	}
	if !r.state.isLeader() {
		maps.DeleteFunc(r.receivers, func(_ uint64, to receiver) bool {
			return now-to.at > receiverExpiry*r.time.election()
		})
		return
	}
	status := r.state.rn.Status()
	for _, id := range slices.Sorted(maps.Keys(r.receivers)) {
		to := r.receivers[id]
		match := status.Progress[id].Match
		switch {
		case match >= status.Applied:
			delete(r.receivers, id)
			r.report(id, 0)
		case now-to.at >= r.time.election()/2 && r.state.isActive(id):
			to = receiver{max(to.index, match), now}
			r.receivers[id] = to
			r.report(id, to.index)
		}
	}
}

// reportAway reports inactive members as if they were receivers, so that the other nodes keep the same entries for
// them. Otherwise the next leader would have to send the whole state.
func (r *logRetention) reportAway() {
	first := firstIndex(r.log)
	members := r.state.rn.Status().Progress
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if last := r.lastOf(id, members[id]); id != r.peers.self && !r.state.isActive(id) && last != 0 &&
			last+1 >= first {
			r.report(id, last)
		}
	}
}

// report tells the other nodes that a receiver has all entries up to index. Index 0 means that it has caught up.
func (r *logRetention) report(id, index uint64) {
	for _, m := range r.peers.members().Members {
		if m.ID != r.peers.self && m.ID != id {
			r.peers.send(m.ID, encodeNumbers(frameReceiver, r.state.term, id, index))
		}
	}
}

// handleReport records what the leader has reported about a receiver.
func (r *logRetention) handleReport(from, term, id, index uint64) {
	switch {
	case !r.peers.isMember(id) || term != r.state.term || from != r.state.lead:
	case index == 0:
		delete(r.receivers, id)
	default:
		r.receivers[id] = receiver{index, r.time.now()}
	}
}
