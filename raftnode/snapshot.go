package raftnode

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/system/await"
	"redoubt/raftnode/raftlog"
	"redoubt/snapshot"
)

// snapshotPause is the time after a snapshot in which SnapshotBurstBytes applies. Each snapshot writes all rows that
// have changed, so several snapshots in one second would write the same rows again. The log of so short a time is
// quick to replay.
const snapshotPause = time.Second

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

// snapshotter makes snapshots of the state and truncates the log behind them. It has its own goroutine, and is safe
// for concurrent use.
type snapshotter struct {
	logger               *zap.Logger
	log                  *raftlog.Log
	machine              StateMachine
	store                *snapshot.Store
	life                 *lifecycle
	index                *logIndexes
	stats                *Stats
	logBytes, burstBytes int64 // see Config.SnapshotLogBytes
	ownSpace             func() Space
	onSnapshot           func(took time.Duration)
	truncationPoint      func(snapped uint64, size int64) uint64 // must run on the loop

	due              signal
	logSinceSnapshot atomic.Int64 // bytes of log applied since the last snapshot
	mu               await.Mutex  // held while a snapshot is made
	making           atomic.Bool
	results          atomic.Pointer[[]SnapshotResult] // the newest is the last
}

// countLog counts applied log bytes towards the next snapshot.
func (s *snapshotter) countLog(bytes int64) {
	if s.logSinceSnapshot.Add(bytes) >= s.logBytes {
		s.due.notify()
	}
}

func (s *snapshotter) resetLogCount() { s.logSinceSnapshot.Store(0) }
func (s *snapshotter) isMaking() bool { return s.making.Load() }

// reclaim frees disk space: it has the spare files of the log removed, and requests a snapshot if anything was
// applied since the last one, or if much of the log was kept then.
func (s *snapshotter) reclaim() {
	if id, _ := s.store.Latest(); s.index.applied() > id.Index || s.log.Bytes() > max(s.logBytes, keptWhenLow) {
		s.logSinceSnapshot.Add(s.logBytes)
	}
	s.due.notify()
}

// run makes a snapshot whenever the log has grown enough.
func (s *snapshotter) run() {
	var pause <-chan time.Time // nil when there is no pause
	for {
		pauseEnded := false
		select {
		case <-s.life.ctx.Done():
			return
		case <-pause:
			pause, pauseEnded = nil, true
		case <-s.due:
		}
		short := s.ownSpace() != SpaceOK
		if pause != nil && s.logSinceSnapshot.Load() < s.burstBytes && !short {
			continue
		}
		made := s.makeIfDue()
		if made {
			pause = time.After(snapshotPause)
		}
		if short || pauseEnded && !made {
			if err := s.log.DropSpares(short); err != nil {
				s.logger.Error("failed to remove spare log files", zap.Error(err))
			}
		}
	}
}

// makeIfDue makes a snapshot if the log has grown enough, and reports whether it had.
func (s *snapshotter) makeIfDue() bool {
	if s.logSinceSnapshot.Load() < s.logBytes {
		return false
	}
	if _, err := s.create(); err != nil {
		s.logger.Error("snapshot failed", zap.Error(err))
	}
	return true
}

// create implements Group.MakeSnapshot.
func (s *snapshotter) create() (Position, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.ctx.Err() != nil {
		return Position{}, ErrClosed
	}
	if s.index.applied() == 0 {
		return Position{}, errors.New("this node has not received its first state yet")
	}
	s.making.Store(true)
	defer s.making.Store(false)
	start := time.Now()
	grown := s.logSinceSnapshot.Load()
	id, err := s.store.Create(func(dir string) (snapshot.ID, error) {
		pos, err := s.machine.Checkpoint(dir)
		return snapshot.ID(pos), err
	})
	pos := Position(id)
	took, size := time.Since(start), s.store.Size(id)
	s.onSnapshot(took)
	s.addResult(SnapshotResult{Position: pos, At: time.Now(), Took: took, Size: size, Err: err})
	if err != nil {
		s.stats.SnapshotsFailed.Add(1)
		return pos, err
	}
	s.stats.SnapshotsMade.Add(1)
	s.stats.lastSnapshot.Store(time.Now().UnixNano())
	s.logSinceSnapshot.Add(-grown)
	s.logger.Info("snapshot made", zap.Uint64("index", pos.Index), zap.Duration("took", took))
	upTo := pos.Index
	if !s.life.onLoop(func() { upTo = s.truncationPoint(pos.Index, size) }) {
		return pos, ErrClosed // the log may be closed by now
	}
	if err := s.log.Truncate(upTo); err != nil && !errors.Is(err, raft.ErrCompacted) {
		return pos, err
	}
	return pos, s.log.Compact(s.life.ctx, math.MaxInt64) // frees the disk space of the truncated entries
}

// wait returns when no snapshot is being made.
func (s *snapshotter) wait() {
	s.mu.Lock()
	defer s.mu.Unlock()
}

// addResult records the outcome of an attempt. Attempts do not overlap.
func (s *snapshotter) addResult(r SnapshotResult) {
	before := s.recentResults()
	list := append(slices.Clone(before[max(0, len(before)-resultsMax+1):]), r)
	s.results.Store(&list)
}

func (s *snapshotter) recentResults() []SnapshotResult {
	if list := s.results.Load(); list != nil {
		return *list
	}
	return nil
}

// latest describes the newest snapshot to raft, which offers it to followers whose next entry is truncated. If the
// log does not continue that snapshot, it requests a new one.
func (s *snapshotter) latest(ms *membership) (*pb.Snapshot, error) {
	id, ok := s.store.Latest()
	if !ok || id.Index+1 < firstIndex(s.log) {
		s.countLog(s.logBytes)
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{
		Index:     new(id.Index),
		Term:      new(id.Term),
		ConfState: ms.confState(),
	}}, nil
}

// inspectCheckpoint returns the position of a checkpoint and the members in it.
func inspectCheckpoint(machine StateMachine, dir string, clusterID uint64) (Position, membership, error) {
	pos, meta, err := machine.Inspect(dir)
	if err != nil {
		return pos, membership{}, err
	}
	ms, err := decodeMembership(meta)
	if err == nil && ms.ClusterID != clusterID {
		err = fmt.Errorf("it is of cluster %016x, not %016x", ms.ClusterID, clusterID)
	}
	return pos, ms, err
}

func snapshotPosition(m *pb.Message) Position {
	meta := m.GetSnapshot().GetMetadata()
	return Position{Index: meta.GetIndex(), Term: meta.GetTerm()}
}
