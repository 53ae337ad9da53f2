package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/internal/system/failpoint"
	"redoubt/raftnode/transport"
	"redoubt/snapshot"
)

// snapshotCooldown is the period after a snapshot during which SnapshotBurstBytes applies. Each snapshot flushes all
// changed rows, so back-to-back snapshots would rewrite the same hot rows, while such a short stretch of log is quick
// to replay.
const snapshotCooldown = time.Second

// resultsMax is the number of snapshot results to keep.
const resultsMax = 8

// SnapshotResult is the outcome of a snapshot attempt. Size is the total file size in bytes, or 0 if unknown.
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
	shared
	machine              StateMachine
	store                *snapshot.Store
	logBytes, burstBytes int64 // see Config.SnapshotLogBytes
	ownSpace             func() Space
	disk                 diskBudget
	freeBytes            func() int64
	onSnapshot           func(took time.Duration)
	truncationPoint      func(snapped uint64, size int64) uint64 // must run on the loop

	due              signal
	logSinceSnapshot atomic.Int64 // bytes of log applied since the last snapshot
	mu               await.Mutex  // held while a snapshot is made
	making           atomic.Bool
	senders          atomic.Int32                     // transfers that need the snapshot
	results          atomic.Pointer[[]SnapshotResult] // the newest is the last
}

func (s *snapshotter) wire(g *Group) {
	*s = snapshotter{
		shared:          g.shared(),
		machine:         g.cfg.Machine,
		store:           g.cfg.Snapshots,
		logBytes:        g.cfg.SnapshotLogBytes,
		burstBytes:      g.cfg.SnapshotBurstBytes,
		ownSpace:        g.cfg.Space,
		disk:            &g.disk,
		freeBytes:       g.cfg.Room,
		onSnapshot:      g.cfg.Timings.Snapshot,
		truncationPoint: g.loop.retention.truncationPoint,
		due:             newSignal(),
	}
}

// countLog counts applied log bytes towards the next snapshot.
func (s *snapshotter) countLog(bytes int64) {
	if s.logSinceSnapshot.Add(bytes) >= s.logBytes {
		s.due.notify()
	}
}

func (s *snapshotter) resetLogCount() { s.logSinceSnapshot.Store(0) }
func (s *snapshotter) isMaking() bool { return s.making.Load() }

// reclaim frees disk space. It triggers the removal of spare log files, and requests a snapshot if entries were applied
// since the last one or a large log was retained.
func (s *snapshotter) reclaim() {
	id, _ := s.store.Latest()
	if s.index.applied() > id.Index || s.log.Bytes() > max(s.logBytes, keptWhenLow(s.disk)) {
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
			pause = nil
			pauseEnded = true
		case <-s.due:
		}
		lowOnSpace := s.ownSpace() != SpaceOK
		if pause != nil && s.logSinceSnapshot.Load() < min(s.burstBytes, s.freeBytes()) && !lowOnSpace {
			continue
		}
		made := s.makeIfDue()
		if made {
			pause = time.After(snapshotCooldown)
		}
		if lowOnSpace || pauseEnded && !made {
			if err := s.log.DropSpares(lowOnSpace); err != nil {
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
	if _, err := s.create(); err != nil && !errors.Is(err, ErrClosed) {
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
	var durable Position
	id, err := s.store.Create(func(dir string) (_ snapshot.ID, err error) {
		durable, err = s.machine.Checkpoint(dir)
		return snapshot.ID(durable), err
	})
	pos := Position(id)
	took, size := time.Since(start), s.store.Size(id)
	s.onSnapshot(took)
	s.addResult(SnapshotResult{Position: pos, At: time.Now(), Took: took, Size: size, Err: err})
	if err != nil {
		s.stats.SnapshotsFailed.Add(1)
		if errors.Is(err, engine.ErrNoRoom) { // the state is durable, but there is no room to copy it
			s.logSinceSnapshot.Add(-grown)
		}
		if engine.IsFull(err) && durable.Index > 0 { // truncating may make room for the next attempt
			err = errors.Join(err, s.truncate(durable.Index, 0))
		}
		return pos, err
	}
	s.stats.SnapshotsMade.Add(1)
	s.stats.lastSnapshot.Store(time.Now().UnixNano())
	s.logSinceSnapshot.Add(-grown)
	s.logger.Info("snapshot made", zap.Uint64("index", pos.Index), zap.Duration("took", took))
	return pos, s.truncate(pos.Index, size)
}

// truncate removes the unneeded entries up to an index, which a state of the given size holds durably.
func (s *snapshotter) truncate(upTo uint64, size int64) error {
	if !s.life.onLoop(func() { upTo = s.truncationPoint(upTo, size) }) {
		return ErrClosed // the log may be closed by now
	}
	if err := s.log.Truncate(upTo); err != nil && !errors.Is(err, raft.ErrCompacted) {
		return err
	}
	return s.log.Compact(s.life.ctx, math.MaxInt64) // frees the disk space of the truncated entries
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

// latest describes the newest snapshot to raft, which offers it to followers whose next entry is truncated. If there is
// a gap between that snapshot and the log, it requests a new snapshot.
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

// A failed transfer is retried after a backoff of retryFactor times its duration, within these limits. This keeps a
// follower with a full disk from saturating the disks and the network.
const (
	snapshotRetry, snapshotRetryMax = time.Second, 15 * time.Second
	retryFactor                     = 9
)

// snapshotSender streams snapshots to followers, each on its own goroutine. The loop calls start.
type snapshotSender struct {
	shared
	fs        vfs.FS
	machine   StateMachine
	store     *snapshot.Store
	retention *logRetention // used on the loop only
	timeline  *ownTimeline
	create    func() (Position, error)
	running   *atomic.Int32
	isCorrupt func() bool
}

func (s *snapshotSender) wire(g *Group) {
	*s = snapshotSender{
		shared:    g.shared(),
		fs:        cmp.Or(g.cfg.TransferFS, g.cfg.FS),
		machine:   g.cfg.Machine,
		store:     g.cfg.Snapshots,
		retention: &g.loop.retention,
		timeline:  &g.timeline,
		create:    g.snapshots.create,
		running:   &g.snapshots.senders,
		isCorrupt: g.check.isCorrupt,
	}
}

func (s *snapshotSender) start(m *pb.Message) {
	s.retention.transferStarted(m.GetTo(), snapshotPosition(m).Index)
	s.life.spawn(func() { s.send(m) })
}

// send streams the newest snapshot to the receiver of m, and reports the outcome to raft. The message is sent as the
// stream's header, so the receiver's raft only sees it once the whole state has arrived.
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

// errUnreadable marks a transfer that failed because the local snapshot could not be read.
var errUnreadable = errors.New("the snapshot cannot be read")

// renewIfSuspect creates a new snapshot if the current one may have caused the failure. Rejections do not distinguish
// damage from other causes, and an unnecessary snapshot is cheap.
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
	s.running.Add(1)
	defer s.running.Add(-1)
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
	if errors.As(err, new(transport.SnapshotRefusal)) {
		total := s.store.Size(snapshot.ID(snapshotPosition(m)))
		return size, fmt.Errorf("%w (snapshot size: %d MiB)", err, total>>20+1)
	}
	return size, err
}

// hold pins the newest snapshot and returns it with its membership. If the snapshot was evicted, or predates the
// admission of the receiver's incarnation, hold creates a new one.
func (s *snapshotSender) hold(to uint64) (meta *pb.SnapshotMetadata, dir string, release func(), err error) {
	for range 2 {
		id, dir, release, ok := s.store.Hold()
		if !ok {
			if _, err := s.create(); err != nil {
				return nil, "", nil, err
			}
			continue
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

func (in *incomingDir) wire(g *Group) {
	*in = incomingDir{
		fs:    g.cfg.FS,
		dir:   g.cfg.IncomingDir,
		clock: g.cfg.Clock,
	}
}

// errBusy rejects a snapshot. Its text tells the sender that the receiver may soon have another snapshot: see
// logRetention.transferEnded.
var errBusy = errors.New("another snapshot is being received or installed")

// errReceiverBusy is errBusy as seen by the sender.
var errReceiverBusy = transport.SnapshotRefusal(errBusy.Error())

// offerTTL is how long a complete snapshot is kept for raft. Raft silently ignores a snapshot if the log has
// caught up meanwhile.
const offerTTL = 10 * time.Second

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

// hasExpired reports whether the directory holds a snapshot that raft has ignored.
func (in *incomingDir) hasExpired() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.ready != (Position{}) && in.clock() >= in.expires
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
	in.ready = pos
	in.expires = in.clock() + offerTTL
}

// renew extends the expiry of the complete snapshot at pos. It returns false if that snapshot is gone.
func (in *incomingDir) renew(pos Position) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.ready != pos {
		return false
	}
	in.expires = in.clock() + offerTTL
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
	shared
	fs       vfs.FS
	machine  StateMachine
	ownSpace func() Space
	dir      *incomingDir
	timeline *ownTimeline

	deferred *pb.Message // a snapshot that waits for a leader: see admit
}

func (r *snapshotReceiver) wire(g *Group) {
	*r = snapshotReceiver{
		shared:   g.shared(),
		fs:       cmp.Or(g.cfg.TransferFS, g.cfg.FS),
		machine:  g.cfg.Machine,
		ownSpace: g.cfg.Space,
		dir:      &g.incomingDir,
		timeline: &g.timeline,
	}
}

// receive implements Group.ReceiveSnapshot.
func (r *snapshotReceiver) receive(from uint64, chunks func() ([]byte, error)) error {
	next := func() ([]byte, error) {
		// A snapshot may use the reserve, since installing it frees the old state.
		if r.ownSpace() == SpaceNone && r.dir.progress() > smallSnapshot {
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

// admit reports whether a received snapshot can be passed to raft now. The sender may have lost leadership during the
// transfer. The snapshot still contains only committed state, so it is relabelled as coming from the current leader to
// avoid a second transfer. If there is no leader, it is deferred.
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
	m.From = new(status.Lead)
	m.Term = new(status.HardState.GetTerm())
	return status.Lead != r.peers.self // a leader lacks nothing
}

// takeDeferred returns the snapshot for which there was no leader, or nil. The loop offers it to raft again.
func (r *snapshotReceiver) takeDeferred() *pb.Message {
	m := r.deferred
	r.deferred = nil
	return m
}

func (r *snapshotReceiver) accept(pos Position) { r.dir.accept(pos) }
