package raftnode

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"redoubt/internal/system/failpoint"
	"redoubt/raftnode/transport"
	"redoubt/snapshot"
)

// incomingDir is the directory for received snapshots. It holds one at a time, from its first chunk until it is
// installed. It is safe for concurrent use.
type incomingDir struct {
	fs  vfs.FS
	dir string

	mu      sync.Mutex
	busy    bool     // a snapshot is being received, or was handed to raft
	ready   Position // the position of the complete snapshot, if there is one
	expires time.Duration
	bytes   uint64 // received so far
	clock   func() time.Duration
}

// errBusy refuses a snapshot. Its text tells the sender that the receiver may soon have another snapshot: see
// logRetention.transferEnded.
var errBusy = errors.New("another snapshot is being received or installed")

// errReceiverBusy is errBusy as the transport gives it to the sender.
var errReceiverBusy = transport.SnapshotRefusal(errBusy.Error())

// offerTime is how long a complete snapshot is kept for raft. Raft silently ignores a snapshot if the log has
// caught up meanwhile.
const offerTime = 10 * time.Second

// clear removes incomplete and unused snapshots.
func (in *incomingDir) clear() error {
	if err := in.fs.RemoveAll(in.dir); err != nil {
		return fmt.Errorf("clear %s: %w", in.dir, err)
	}
	return in.fs.MkdirAll(in.dir, 0o755)
}

func (in *incomingDir) path() string { return in.fs.PathJoin(in.dir, "state") }

func (in *incomingDir) begin() error {
	if !in.reserve() {
		return errBusy
	}
	err := in.clear() // without the lock, for which the loop must not wait if the disk hangs
	if err != nil {
		in.end()
	}
	return err
}

func (in *incomingDir) reserve() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.busy && (in.ready == (Position{}) || in.clock() < in.expires) {
		return false
	}
	in.busy = true
	in.ready = Position{}
	in.bytes = 0
	return true
}

func (in *incomingDir) count(bytes int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.bytes += uint64(bytes)
}

// progress returns the size so far of the snapshot that is being received or installed, or 0.
func (in *incomingDir) progress() uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.busy || in.ready != (Position{}) {
		return 0
	}
	return in.bytes
}

func (in *incomingDir) offer(pos Position) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.ready, in.expires = pos, in.clock()+offerTime
}

// renew keeps the complete snapshot at pos for longer. It returns false if that snapshot is gone.
func (in *incomingDir) renew(pos Position) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.ready != pos {
		return false
	}
	in.expires = in.clock() + offerTime
	return true
}

// accept keeps the complete snapshot at pos until it is claimed, however slow the appender is, because raft has
// accepted it.
func (in *incomingDir) accept(pos Position) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.ready == pos {
		in.expires = math.MaxInt64
	}
}

func (in *incomingDir) end() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.busy = false
	in.ready = Position{}
}

// claim protects the complete snapshot at pos while it is installed.
func (in *incomingDir) claim(pos Position) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.ready != pos {
		return fmt.Errorf("snapshot at index %d was not received", pos.Index)
	}
	in.ready = Position{} // busy stays set, without an expiry
	return nil
}

// snapshotReceiver receives and verifies snapshots, and offers them to raft. The transport's goroutines call
// receive, and the loop calls the other methods. The appender installs what raft accepts.
type snapshotReceiver struct {
	peers    *peerSet
	logger   *zap.Logger
	fs       vfs.FS
	machine  StateMachine
	mail     *mailbox
	stats    *Stats
	ownSpace func() Space
	dir      *incomingDir
	timeline *ownTimeline

	deferred *pb.Message // a snapshot that waits for a leader: see admit
}

// receive implements Group.ReceiveSnapshot.
func (r *snapshotReceiver) receive(from uint64, chunks func() ([]byte, error)) error {
	next := func() ([]byte, error) {
		if r.ownSpace() != SpaceOK {
			return nil, errors.New("this node is short of disk space")
		}
		chunk, err := chunks()
		r.stats.SnapshotBytesHere.Add(uint64(len(chunk)))
		r.dir.count(len(chunk))
		return chunk, err
	}
	if err := r.dir.begin(); err != nil {
		return err
	}
	m := &pb.Message{}
	start := time.Now()
	err := snapshot.Receive(r.fs, r.dir.path(), next, func(header []byte) error {
		if proto.Unmarshal(header, m) != nil || !validSnapshotHeader(m, from, r.peers.self) {
			return fmt.Errorf("%w: header", snapshot.ErrCorrupt)
		}
		r.logger.Info("snapshot arriving", zap.Uint64("from", from), zap.Uint64("index", snapshotPosition(m).Index))
		return nil
	})
	pos := snapshotPosition(m)
	if err == nil {
		err = r.verify(pos, m.GetSnapshot().GetMetadata().GetConfState())
	}
	if err != nil {
		r.stats.SnapshotsRefused.Add(1)
		r.dir.end()
		r.logger.Warn("snapshot refused", zap.Uint64("from", from), zap.Error(err))
		return err
	}
	r.stats.SnapshotsReceived.Add(1)
	r.logger.Info("snapshot received", zap.Uint64("from", from), zap.Uint64("index", pos.Index),
		zap.Duration("took", time.Since(start)))
	r.timeline.noteSnapshot(m.GetSnapshot())
	r.dir.offer(pos)
	r.mail.deliver(m)
	failpoint.SnapshotOffered.Hit()
	return nil
}

// verify checks that the received state is sound, and that it is the announced one.
func (r *snapshotReceiver) verify(want Position, conf *pb.ConfState) error {
	if err := failpoint.SnapshotVerify.Err(); err != nil {
		return err
	}
	err := r.machine.Verify(r.dir.path())
	if err = failpoint.SnapshotVerified.After(err); err != nil {
		return err
	}
	pos, ms, err := inspectCheckpoint(r.machine, r.dir.path(), r.peers.clusterID)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", snapshot.ErrCorrupt, err)
	case pos != want:
		return fmt.Errorf("%w: it holds index %d, not %d", snapshot.ErrCorrupt, pos.Index, want.Index)
	case !proto.Equal(ms.confState(), conf):
		return fmt.Errorf("%w: its members are not those that came with it", snapshot.ErrCorrupt)
	}
	return nil
}

// admit reports whether raft can take a received snapshot now. The sender may have lost its leadership during the
// transfer. The snapshot holds only committed entries all the same, so raft gets it in the name of the current leader,
// and the state need not be sent again. Without a leader the snapshot is deferred.
func (r *snapshotReceiver) admit(m *pb.Message, status raft.BasicStatus) bool {
	if !r.dir.renew(snapshotPosition(m)) {
		return false
	}
	switch {
	case m.GetTerm() >= status.HardState.GetTerm():
		return true
	case status.Lead == raft.None:
		r.deferred = m
		return false
	}
	m.From, m.Term = new(status.Lead), new(status.HardState.GetTerm())
	return status.Lead != r.peers.self // a leader lacks nothing
}

// takeDeferred returns the snapshot for which there was no leader, or nil. The loop offers it to raft again.
func (r *snapshotReceiver) takeDeferred() *pb.Message {
	m := r.deferred
	r.deferred = nil
	return m
}

func (r *snapshotReceiver) accept(pos Position) { r.dir.accept(pos) }
