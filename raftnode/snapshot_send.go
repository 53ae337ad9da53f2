package raftnode

import (
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"redoubt/internal/system/failpoint"
	"redoubt/raftnode/transport"
	"redoubt/snapshot"
)

// A failed transfer is reported to raft, and so retried, after retryFactor times its duration, within these limits.
// A follower without free space for the snapshot then does not keep disks and network busy.
const (
	snapshotRetry, snapshotRetryMax = time.Second, 15 * time.Second
	retryFactor                     = 9
)

// snapshotSender streams snapshots to followers, each on a goroutine of its own. The loop calls start.
type snapshotSender struct {
	peers     *peerSet
	logger    *zap.Logger
	fs        vfs.FS
	machine   StateMachine
	store     *snapshot.Store
	life      *lifecycle
	stats     *Stats
	retention *logRetention // used on the loop only
	timeline  *ownTimeline
	create    func() (Position, error)
	isCorrupt func() bool
}

func (s *snapshotSender) start(m *pb.Message) {
	s.retention.transferStarted(m.GetTo(), snapshotPosition(m).Index)
	s.life.spawn(func() { s.send(m) })
}

// send streams the newest snapshot to the receiver of m, and reports the outcome to raft. The message
// itself is the header of the stream, so that raft there sees it only with the complete state.
func (s *snapshotSender) send(m *pb.Message) {
	to := m.GetTo()
	start := time.Now()
	size, err := s.stream(m)
	s.stats.SnapshotBytesSent.Add(uint64(max(0, size)))
	if err != nil {
		s.stats.SnapshotsUndelivered.Add(1)
		s.logger.Warn("snapshot not delivered", zap.Uint64("to", to), zap.Error(err))
		if !s.life.sleep(min(max(retryFactor*time.Since(start), snapshotRetry), snapshotRetryMax)) {
			return
		}
		s.renewIfSuspect(err)
	} else {
		s.stats.SnapshotsSent.Add(1)
		s.logger.Info("snapshot sent", zap.Uint64("to", to), zap.Int64("bytes", size),
			zap.Uint64("index", snapshotPosition(m).Index), zap.Duration("took", time.Since(start)))
	}
	s.life.onLoop(func() { s.retention.transferEnded(to, snapshotPosition(m).Index, err) })
}

// errUnreadable marks the failure of a transfer whose cause is the snapshot on this node's disk.
var errUnreadable = errors.New("the snapshot cannot be read")

// renewIfSuspect replaces the snapshot if it may be the cause of a failed transfer. A refusal has no type that would
// tell damage from other reasons, and a needless snapshot costs little.
func (s *snapshotSender) renewIfSuspect(failure error) {
	if !errors.Is(failure, errUnreadable) && !errors.As(failure, new(transport.SnapshotRefusal)) {
		return
	}
	if _, err := s.create(); err != nil && !errors.Is(err, ErrClosed) {
		s.logger.Error("snapshot failed", zap.Error(err))
	}
}

func (s *snapshotSender) stream(m *pb.Message) (size int64, err error) {
	if s.isCorrupt() {
		return 0, errors.New("this node is corrupt and sends no snapshots")
	}
	conf, dir, release, err := s.hold(m.GetTo())
	if err != nil {
		return 0, err
	}
	defer release()
	// A newer snapshot than the one in the message will do as well.
	m.Snapshot.Metadata = conf
	m.Snapshot.Data = s.timeline.snapshotData(conf.GetIndex())
	header, err := proto.Marshal(m)
	if err != nil {
		return 0, err
	}
	err = s.peers.sendSnapshot(m.GetTo(), func(emit func([]byte) error) error {
		var emitErr error
		size, err = snapshot.Send(s.fs, dir, header, func(chunk []byte) error {
			emitErr = emit(chunk)
			return emitErr
		})
		if err != nil && emitErr == nil {
			return fmt.Errorf("%w: %w", errUnreadable, err)
		}
		return failpoint.SnapshotSent.After(err)
	})
	return size, err
}

// hold protects the newest snapshot from removal and returns it with the members at its position. A
// snapshot from before the admission of the receiver's incarnation is replaced by a new one.
func (s *snapshotSender) hold(to uint64) (meta *pb.SnapshotMetadata, dir string, release func(), err error) {
	for range 2 {
		id, dir, release, ok := s.store.Hold()
		if !ok {
			return nil, "", nil, errors.New("there is no snapshot")
		}
		_, ms, err := inspectCheckpoint(s.machine, dir, s.peers.clusterID)
		if err != nil {
			release()
			return nil, "", nil, fmt.Errorf("%w: %w", errUnreadable, err)
		}
		if m, member := ms.find(to); member && m.Incarnation == s.peers.members().incarnationOf(to) {
			return &pb.SnapshotMetadata{
				Index:     new(id.Index),
				Term:      new(id.Term),
				ConfState: ms.confState(),
			}, dir, release, nil
		}
		release()
		if _, err := s.create(); err != nil {
			return nil, "", nil, err
		}
	}
	return nil, "", nil, fmt.Errorf("node %d is not a member", to)
}
