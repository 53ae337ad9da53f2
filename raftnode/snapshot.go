package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"redoubt/internal/failpoint"
	"redoubt/snapshot"
)

const (
	// snapshotPause is the time after a snapshot in which SnapshotBurstBytes counts. Each snapshot writes all rows that have
	// changed, so several in a second write the same ones again. Replaying what was logged in so short a time is quick.
	snapshotPause = time.Second
	// retainFactor times SnapshotLogBytes is how much log is kept for active followers that are behind, besides that between
	// two snapshots. A follower that needs older entries gets a snapshot.
	retainFactor = 3
	// retainPart: the log is kept for all followers, even inactive ones, while it is smaller than this part
	// of the state. Sending the state would take longer, and the follower would need room for a second copy.
	// retainMost is the limit in bytes, since a restart reads the whole log.
	retainPart = 4
	retainMost = 1 << 30
	// A failed transfer is reported to raft, and so retried, after retryFactor times its duration, within
	// these limits. A follower without room for the snapshot then does not keep disks and network busy.
	snapshotRetry, snapshotRetryMax = time.Second, 15 * time.Second
	retryFactor                     = 9
)

// resultsMax is how many attempts to make a snapshot are remembered.
const resultsMax = 8

// SnapshotResult is the outcome of an attempt to make a snapshot. Size is the size of its files in bytes; 0
// means unknown.
type SnapshotResult struct {
	Position
	At   time.Time // when it ended
	Took time.Duration
	Size int64
	Err  error
}

// addResult records the outcome of an attempt. Attempts do not overlap.
func (g *Group) addResult(r SnapshotResult) {
	before := g.snapshotResults()
	list := append(slices.Clone(before[max(0, len(before)-resultsMax+1):]), r)
	g.results.Store(&list)
}

// runSnapshotter makes a snapshot whenever the log has grown enough.
func (g *Group) runSnapshotter() {
	defer g.stopped.Done()
	var pause <-chan time.Time // nil: it is over
	for {
		pauseEnded := false
		select {
		case <-g.stop:
			return
		case <-pause:
			pause, pauseEnded = nil, true
		case <-g.snapshotDue:
		}
		short := g.ownSpace() != SpaceOK
		if pause != nil && g.logSinceSnapshot.Load() < g.cfg.SnapshotBurstBytes && !short {
			continue
		}
		made := g.makeDueSnapshot()
		if made {
			pause = time.After(snapshotPause)
		}
		if short || pauseEnded && !made {
			if err := g.cfg.Log.DropSpares(short); err != nil {
				g.logger.Error("spare files of the log were not removed", zap.Error(err))
			}
		}
	}
}

// makeDueSnapshot returns whether one was due.
func (g *Group) makeDueSnapshot() bool {
	if g.logSinceSnapshot.Load() < g.cfg.SnapshotLogBytes {
		return false
	}
	if _, err := g.MakeSnapshot(); err != nil {
		g.logger.Error("snapshot failed", zap.Error(err))
	}
	return true
}

// MakeSnapshot makes a snapshot of the applied state, and truncates the log as far as the snapshot and the
// followers allow. Entries are applied meanwhile.
func (g *Group) MakeSnapshot() (Position, error) {
	g.snapshotMu.Lock()
	defer g.snapshotMu.Unlock()
	select {
	case <-g.stop:
		return Position{}, ErrClosed
	default:
	}
	if g.applied.Load() == 0 {
		return Position{}, errors.New("this node has not received its first state yet")
	}
	g.makingSnapshot.Store(true)
	defer g.makingSnapshot.Store(false)
	start := time.Now()
	grown := g.logSinceSnapshot.Load()
	id, err := g.cfg.Snapshots.Create(func(dir string) (snapshot.ID, error) {
		pos, err := g.cfg.Machine.Checkpoint(dir)
		return snapshot.ID(pos), err
	})
	pos := Position(id)
	took, size := time.Since(start), g.cfg.Snapshots.Size(id)
	g.cfg.Timings.Snapshot(took)
	g.addResult(SnapshotResult{Position: pos, At: time.Now(), Took: took, Size: size, Err: err})
	if err != nil {
		g.stats.SnapshotsFailed.Add(1)
		return pos, err
	}
	g.stats.SnapshotsMade.Add(1)
	g.stats.lastSnapshot.Store(time.Now().UnixNano())
	g.logSinceSnapshot.Add(-grown)
	g.logger.Info("snapshot made", zap.Uint64("index", pos.Index), zap.Duration("took", took))
	upTo := pos.Index
	if !g.call(func() { upTo = g.truncationPoint(pos.Index, size) }) {
		return pos, ErrClosed // the log may be closed by now
	}
	if err := g.cfg.Log.Truncate(upTo); err != nil && !errors.Is(err, raft.ErrCompacted) {
		return pos, err
	}
	return pos, g.compactLog()
}

// compactLog frees the disk space of truncated entries, until the group stops.
func (g *Group) compactLog() error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-g.stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	return g.cfg.Log.Compact(ctx, math.MaxInt64)
}

// truncationPoint returns the last index that may be removed from the log. It is at most snapped, which the
// state holds durably in size bytes. Entries that followers need are kept, within limits.
func (g *Group) truncationPoint(snapped uint64, size int64) uint64 {
	l := &g.loop
	// A candidate reads the entries that raft does not know to be applied. Raft may know of fewer than the
	// state machine has applied.
	snapped = min(snapped, l.rn.BasicStatus().Applied)
	upTo, bytes := snapped, g.cfg.Log.Bytes()
	first, _ := g.cfg.Log.FirstIndex() // it never fails
	switch {
	case l.role != raft.StateLeader && bytes <= g.room():
		return l.receivers.unneeded(first, snapped)
	case l.role != raft.StateLeader:
		return snapped
	}
	for id, pr := range l.rn.Status().Progress {
		needed := l.lastOf(id, pr)
		switch {
		case id == g.cfg.NodeID || needed == 0: // a new member will get a newer snapshot
		case needed >= snapped:
		case needed+1 < first: // it needs a snapshot whatever is kept
		case bytes <= g.retained(id, size):
			upTo = min(upTo, needed)
		case l.receivers[id].index != 0:
			delete(l.receivers, id)
			g.logger.Warn("a node needs another snapshot: the log after its last one has become too long to be kept",
				zap.Uint64("node", id), zap.Int64("log_bytes", bytes))
		}
	}
	return upTo
}

// lastOf returns the last entry that a member has, as far as this leader knows. One that was away when the term began
// has not said so yet. It may need the whole log that this node had then. 0 stands for a new member without a state.
func (l *loopState) lastOf(id uint64, pr tracker.Progress) uint64 {
	last := max(pr.Match, l.receivers[id].index)
	if last == 0 && !pr.IsLearner { // new members are learners
		return l.ledFrom
	}
	return last
}

// retained returns how many bytes of log are kept for a follower that is behind. The state has size bytes.
func (g *Group) retained(id uint64, size int64) int64 {
	l := &g.loop
	limit := min(size/retainPart, retainMost)
	between := g.cfg.SnapshotLogBytes
	switch g.ownSpace() {
	case SpaceOK:
		between = max(between, g.cfg.SnapshotBurstBytes)
	case SpaceNone:
		limit = 0
	}
	if g.isActive(id) {
		limit = max(limit, retainFactor*g.cfg.SnapshotLogBytes+between)
	}
	if l.receivers[id].index != 0 && g.cfg.Clock()-l.change.heard[id] <= receiverAway {
		limit = max(limit, g.room()) // so the log takes at most half of the disk space that there is for it
	}
	return limit
}

// latestSnapshot returns the newest snapshot for raft, which offers it to followers whose next entry is
// truncated.
func (g *Group) latestSnapshot() (*pb.Snapshot, error) {
	id, ok := g.cfg.Snapshots.Latest()
	first, err := g.cfg.Log.FirstIndex()
	if !ok || err != nil || id.Index+1 < first {
		g.logSinceSnapshot.Add(g.cfg.SnapshotLogBytes)
		g.countLog(0)
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(id.Index), Term: new(id.Term),
		ConfState: g.members.Load().confState()}}, nil
}

// sendSnapshot streams the newest snapshot to the receiver of m, and reports the outcome to raft. The message
// itself is the header of the stream, so that raft there sees it only with the complete state.
func (g *Group) sendSnapshot(m *pb.Message) {
	to := m.GetTo()
	start := time.Now()
	size, err := g.streamSnapshot(m)
	status := raft.SnapshotFinish
	g.stats.SnapshotBytesSent.Add(uint64(max(0, size)))
	if err != nil {
		status = raft.SnapshotFailure
		g.stats.SnapshotsUndelivered.Add(1)
		g.logger.Warn("snapshot not delivered", zap.Uint64("to", to), zap.Error(err))
		if !g.sleep(min(max(retryFactor*time.Since(start), snapshotRetry), snapshotRetryMax)) {
			return
		}
	} else {
		g.stats.SnapshotsSent.Add(1)
		g.logger.Info("snapshot sent", zap.Uint64("to", to), zap.Int64("bytes", size),
			zap.Uint64("index", m.GetSnapshot().GetMetadata().GetIndex()), zap.Duration("took", time.Since(start)))
	}
	g.call(func() {
		if err == nil {
			g.loop.receivers.sent(to, m.GetSnapshot().GetMetadata().GetIndex())
		} else {
			g.loop.receivers.failed(to, err)
		}
		g.loop.rn.ReportSnapshot(to, status)
	})
}

// sleep returns false if the group is closed meanwhile.
func (g *Group) sleep(d time.Duration) bool {
	if g.steps != nil {
		return true // simulated time passes only between steps
	}
	select {
	case <-time.After(d):
		return true
	case <-g.stop:
		return false
	}
}

func (g *Group) streamSnapshot(m *pb.Message) (size int64, err error) {
	if g.Corrupt() != "" {
		return 0, errors.New("this node is corrupt and sends no snapshots")
	}
	conf, dir, release, err := g.holdSnapshot(m.GetTo())
	if err != nil {
		return 0, err
	}
	defer release()
	// A newer snapshot than the one in the message will do as well.
	m.Snapshot.Metadata = conf
	header, err := proto.Marshal(m)
	if err != nil {
		return 0, err
	}
	err = g.cfg.Transport.SendSnapshot(m.GetTo(), func(emit func([]byte) error) error {
		size, err = snapshot.Send(g.cfg.FS, dir, header, emit)
		return failpoint.SnapshotSent.After(err)
	})
	return size, err
}

// holdSnapshot protects the newest snapshot from removal and returns it with the members at its position. A
// snapshot from before the receiver was a member is replaced by a new one.
func (g *Group) holdSnapshot(to uint64) (meta *pb.SnapshotMetadata, dir string, release func(), err error) {
	for range 2 {
		id, dir, release, ok := g.cfg.Snapshots.Hold()
		if !ok {
			return nil, "", nil, errors.New("there is no snapshot")
		}
		_, ms, err := g.inspect(dir)
		if err != nil {
			release()
			return nil, "", nil, err
		}
		if _, member := ms.find(to); member {
			return &pb.SnapshotMetadata{Index: new(id.Index), Term: new(id.Term), ConfState: ms.confState()}, dir, release, nil
		}
		release()
		if _, err := g.MakeSnapshot(); err != nil {
			return nil, "", nil, err
		}
	}
	return nil, "", nil, fmt.Errorf("node %d is not a member", to)
}

// inspect returns the position of a checkpoint and the members in it.
func (g *Group) inspect(dir string) (Position, membership, error) {
	pos, meta, err := g.cfg.Machine.Inspect(dir)
	if err != nil {
		return pos, membership{}, err
	}
	ms, err := decodeMembership(meta)
	if err == nil && ms.ClusterID != g.cfg.ClusterID {
		err = fmt.Errorf("it is of cluster %016x, not %016x", ms.ClusterID, g.cfg.ClusterID)
	}
	return pos, ms, err
}
