package archiver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/lineage"
	"redoubt/internal/storage/bulk"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

const (
	// StepInterval is how often Tick, Ship, Base and Prune are called. They access the object store only if there is
	// work to do.
	StepInterval = 100 * time.Millisecond
	// reportInterval is how often an unchanged report is repeated.
	reportInterval = time.Second
	// flushTimeout bounds the final upload at shutdown, which may take several requests to a slow object store.
	flushTimeout = 10 * time.Second
	// stopWait bounds the other waits at shutdown. It allows for one deferred WAL sync.
	stopWait = 1500 * time.Millisecond
)

// Config holds an Archiver's settings and dependencies.
type Config struct {
	// Store is nil if the node has no archive. It then only reports its state hash and its cluster's parent.
	Store      objectstore.Store
	Mount      func(objectstore.Store) objectstore.Store // see osenv.Env
	Recipients archive.Recipients
	Keep       time.Duration // the retention period; 0 or less means forever
	// NewLine allows a restored cluster to start a timeline in its parent's archive, and any cluster to start one in an
	// emptied directory.
	NewLine  bool
	LogBytes int64 // how much unarchived log to retain
	// ReplayBytes and BaseInterval are the minimum log size and time between base snapshots, unless there is a gap.
	// Zero selects the default.
	ReplayBytes  int64
	BaseInterval time.Duration
	MaxBytes     int64 // limits the size of the timeline; 0 means unlimited
	SegmentBytes int64 // limits the size of a segment; 0 selects the default
	MergeParts   int   // how many segments are merged into one; 0 selects the default
	// Disk measures the file system of Store. It is nil unless Store is a directory.
	Disk func(context.Context) (Disk, error)

	Installation string
	// Succession lets a restored cluster start a timeline without NewLine once its parent has stopped. It may be nil.
	Succession *lineage.Succession

	// LacksMajority reports whether a restored cluster is still waiting for its initial members. Such a cluster may
	// never serve, so it must not fork the archive yet. It may be nil.
	LacksMajority func() bool
	// Shard returns the number of the node's shard, which selects a part of Store, or 0 without sharding. It may be
	// nil.
	Shard func() (id uint32, known bool)
	// Shards returns the value of archive.Roster.Shards. It may be nil.
	Shards func() []uint32

	Dir   *datadir.Dir
	Group Group
	Log   Log
	State State
	// Verify checks one sstable of a checkpoint.
	Verify func(fs vfs.FS, path string) error
	// Bulk paces the reads of base snapshots. It may be nil.
	Bulk   *bulk.Budget
	Clock  func() time.Duration // monotonic
	Rand   func() uint64
	Logger *zap.Logger
}

// isHalted reports whether the cluster has detected a fork. The archive must then stay untouched until the operator
// chooses a branch.
func (c *Config) isHalted() bool { return c.Group.Halt() != nil }

// Group is the subset of raftnode.Group that an Archiver uses.
type Group interface {
	Status() raftnode.Status
	Durable() uint64
	Timeline() history.Timeline
	ReportArchive(location string, t history.Timeline)
	Record(e history.Event, timeout time.Duration) error
	Halt() *history.Halt
	Incarnations() []uint64
	Gossip(message []byte)
	TimeOfDay() time.Time
}

// Log is the subset of the Raft log that an Archiver uses.
type Log interface {
	Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error)
	BytesAfter(index uint64) int64
}

// State is the subset of the state machine that an Archiver uses.
type State interface {
	Hash(index uint64) (hash uint64, ok bool)
	Checkpoint(dir string) (raftnode.Position, error)
}

// Archiver copies the cluster's history to an object store for point-in-time recovery. A restore loads a base snapshot
// and replays the log segments that follow it.
//
// Archiving must survive the failure of any node and must not block clients, and the object store offers neither locks
// nor conditional writes. Instead of electing an exclusive writer, the design relies on the committed log being
// identical everywhere: any node may upload any part of it, and overlapping segments are harmless. Nodes gossip their
// progress to avoid duplicate uploads. The invariants are:
//
//   - Only entries that are durable on a majority are shipped, so a power failure cannot leave the archive ahead of the
//     cluster.
//   - A cluster writes only to its own timeline, and only while its log continues what is stored there.
//   - A peer's report is trusted only after its token has been found in this node's object store. Nodes configured with
//     different stores therefore each maintain a complete archive.
//   - A state hash is archived only after a majority of voters have confirmed it. Base snapshots wait for the same
//     confirmation, or for confirmWait if no voter disagrees.
//   - A base snapshot is pruned only when a complete successor exists.
//
// Every node goes through these steps:
//
//  1. Open (opener). List the archive, check that the cluster may write to it, register a token, read the stored
//     progress, and compare the end of the archive with the local log.
//  2. Ship (shipper). The leader, or else the first capable member, uploads new writes every segmentInterval. Any other
//     node steps in once a write has waited for takeOverAfter, plus a delay that depends on its node ID.
//  3. Snapshot (baseMaker). When replay becomes too expensive or the last base snapshot too old, one node, preferably a
//     follower, takes a checkpoint. It uploads the checkpoint once the archived log has caught up with it.
//  4. Audit (auditor). The shipping node periodically checks that the newest base snapshot and the log after it still
//     exist, and arranges for lost objects to be replaced.
//  5. Prune (pruner). One node deletes what the retention and size limits exclude, and merges small segments.
//
// While the object store is failing, each step retries with backoff, and KeepLog holds back Raft log truncation by up
// to Config.LogBytes. If no node has the next entry any more, the shipper declares a gap and a new base snapshot
// becomes due. Times between the gap and that snapshot cannot be restored. If the archive holds a different branch of
// history, the node stops writing to it and passes the evidence to the Raft group (see package history), unless that
// branch belongs to a clone (see clone.go).
//
// Run uses four goroutines, so that a slow upload or listing delays nothing else. Ship owns the shipper and the opener,
// and Base owns the baseMaker and the auditor. Prune shares the pruner with PruneNow under pruner.mu. Tick sends
// reports and never accesses the object store. They communicate through the tracker, the backlog and the hashVerifier,
// whose mutexes are never held during an object store request.
//
// A simulation calls Tick, Ship, Base and Prune directly instead of Run. None of the four may run concurrently with
// itself. All other methods are safe for concurrent use.
type Archiver struct {
	cfg     *Config
	tracker *tracker
	backlog *backlog
	shipper *shipper
	bases   *baseMaker
	auditor *auditor
	merger  merger
	pruner  *pruner

	verifier   *hashVerifier
	disowned   bool // distrustOwnBase has been called
	reported   report
	reportedAt time.Duration
	running    atomic.Bool
	stopped    chan struct{}
}

// New returns an Archiver. It does not access the object store.
func New(cfg Config) *Archiver {
	id := cfg.Dir.Identity()
	b := &tracker{
		self:  id.NodeID,
		clock: cfg.Clock,
		peers: map[uint64]*peer{},
		own:   report{Parent: id.Parent, Key: cfg.Recipients.ID()},
	}
	seen := &hashVerifier{self: id.NodeID, state: cfg.State, peers: map[uint64]peerHashes{}}
	pending := &backlog{cfg: &cfg, verifier: seen, started: cfg.Group.Status().Applied}
	placed := &shardStore{
		location: cfg.Store,
		existed:  func(dir string) bool { return id.ArchiveDir == dir && !cfg.NewLine },
	}
	if cfg.Store != nil {
		placed.moveTo(0)
		cfg.Store = objectstore.Timed(meteredStore{cfg.Mount(placed), &cfg, b})
	}
	merges := merger{
		cfg:     &cfg,
		backlog: pending,
	}
	return &Archiver{
		cfg:      &cfg,
		tracker:  b,
		backlog:  pending,
		verifier: seen,
		stopped:  make(chan struct{}),
		shipper: &shipper{
			cfg:     &cfg,
			tracker: b,
			backlog: pending,
			opener:  opener{cfg: &cfg, tracker: b, id: id, placed: placed},
		},
		merger:  merges,
		pruner:  &pruner{cfg: &cfg, tracker: b, merger: merges},
		auditor: &auditor{cfg: &cfg, tracker: b},
		bases:   &baseMaker{cfg: &cfg, tracker: b, verifier: seen},
	}
}

// Run archives until ctx ends, and then makes one brief attempt to ship the rest of the log.
func (a *Archiver) Run(ctx context.Context) {
	a.running.Store(true)
	defer close(a.stopped)
	var workers sync.WaitGroup
	defer workers.Wait()
	if a.cfg.Store != nil {
		workers.Go(func() {
			for range await.Every(ctx, StepInterval) {
				for ctx.Err() == nil && a.Ship(ctx) {
				}
			}
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
			defer cancel()
			a.shipper.flush(last)
			a.report(a.cfg.Group.Status())
		})
		workers.Go(func() {
			for range await.Every(ctx, StepInterval) {
				a.Base(ctx)
			}
		})
		workers.Go(func() {
			for range await.Every(ctx, StepInterval) {
				a.Prune(ctx)
			}
		})
	}
	for range await.Every(ctx, StepInterval) {
		a.Tick()
	}
}

// Wait blocks until Run has returned. It returns immediately if Run has not been called.
func (a *Archiver) Wait() {
	if a.running.Load() {
		<-a.stopped
	}
}

// Tick exchanges reports with the other nodes, and samples the state hash. It never waits for the store.
func (a *Archiver) Tick() {
	own := a.tracker.report()
	if own.Parent != a.reported.Parent {
		if err := a.cfg.Dir.RecordParent(own.Parent); err != nil {
			a.cfg.Logger.Warn("failed to record the parent of the cluster", zap.Error(err))
		}
	}
	if a.cfg.Store == nil && own.Parent == (datadir.Parent{}) && !a.tracker.hearsWriter() {
		return
	}
	s := a.cfg.Group.Status()
	if a.cfg.Store != nil {
		a.backlog.sampleHash(s, own.Index)
		a.backlog.update(s, own.Index)
	}
	if s.Corrupt != "" && own.Index != 0 && !a.disowned {
		a.disowned = true
		a.tracker.distrustOwnBase()
	}
	hash := a.verifier.own(s)
	a.tracker.update(func(own *report, _ *problemSet) { own.State = hash })
	own = a.tracker.observe(s)
	if now := a.cfg.Clock(); own != a.reported || now-a.reportedAt >= reportInterval {
		a.reported = own
		a.reportedAt = now
		a.report(s)
	}
}

// report sends this node's report to the other members.
func (a *Archiver) report(s raftnode.Status) {
	if message, err := json.Marshal(a.tracker.observe(s)); err == nil {
		a.cfg.Group.Gossip(message)
	}
}

// Ship performs one step of log shipping, and reports whether it should be called again immediately.
func (a *Archiver) Ship(ctx context.Context) bool { return a.shipper.step(ctx) }

// Base performs one step of base snapshot creation and auditing.
func (a *Archiver) Base(ctx context.Context) {
	if a.cfg.isHalted() {
		return
	}
	a.bases.step(ctx)
	a.auditor.step(ctx)
}

// Prune measures, prunes and merges, if that is due.
func (a *Archiver) Prune(ctx context.Context) {
	if !a.cfg.isHalted() {
		a.pruner.step(ctx)
	}
}

// AbortBase cancels the base snapshot in progress, releasing the files that its checkpoint pins.
func (a *Archiver) AbortBase() { a.bases.abort() }

// Hear processes another member's report.
func (a *Archiver) Hear(from uint64, message []byte) {
	var r report
	if json.Unmarshal(message, &r) == nil {
		a.tracker.hear(from, r)
		a.verifier.hear(from, r.State)
	}
}

// KeepLog implements raftnode.Config.KeepLog. It also retains the last archived entry, so that the node can compare it
// with the archive after a restart.
func (a *Archiver) KeepLog() (after uint64, limit int64) {
	return max(a.merger.needsAfter(a.tracker.report()), 1) - 1, a.cfg.LogBytes
}

// Status describes the archive. It does not block.
func (a *Archiver) Status() nodeinfo.Archive {
	if a.cfg.Store == nil {
		return nodeinfo.Archive{}
	}
	s := a.cfg.Group.Status()
	status := a.tracker.status(s)
	if status.State == nodeinfo.ArchiveShipping && a.cfg.isHalted() {
		status.State = nodeinfo.ArchiveStandby
	}
	status.Location = a.cfg.Store.String()
	status.MaxBytes, status.Encrypted = a.cfg.MaxBytes, a.cfg.Recipients.Encrypts()
	status.Lag, status.PendingBytes = a.backlog.size(s.Applied, status.Index)
	return status
}

// Forks reports whether only a recovery, which begins a new timeline, can put the archive in order. It does not block.
func (a *Archiver) Forks() bool {
	_, _, problems := a.tracker.state()
	return problems.superseded != "" || problems.refusal.forks
}

// Owner returns the name of the installation that writes the cluster's timeline, if that is another one. It does not
// block.
func (a *Archiver) Owner() string {
	_, _, problems := a.tracker.state()
	return problems.refusal.owner
}

// History lists the cluster's timeline from an entry on. Nodes have no private keys, so they cannot read the entries of
// an encrypted archive.
func (a *Archiver) History(ctx context.Context, from uint64) (*archive.History, error) {
	if a.cfg.Store == nil {
		return nil, archive.ErrNoArchive
	}
	r, err := archive.OpenReader(ctx, a.cfg.Store, archive.Identities{})
	if err != nil {
		return nil, err
	}
	return r.HistoryFor(ctx, archive.ClusterID(a.cfg.Dir.Identity().ClusterID), from)
}

func isMember(s raftnode.Status, id uint64) bool {
	return slices.ContainsFunc(s.Members, func(m raftnode.Member) bool { return m.ID == id })
}

// baseTimeout is how long MakeBase tolerates a failing archive while no node is writing a base snapshot. It exceeds the
// shipper's maximum backoff, so an object store that has just recovered gets another try.
const baseTimeout = 2 * retryMax

// MakeBase requests a base snapshot, waits until some node has uploaded it, and returns its index.
func (a *Archiver) MakeBase(ctx context.Context) (uint64, error) {
	isOpen := func() bool {
		_, writer, _ := a.tracker.state()
		return writer != nil
	}
	if err := a.awaitOpening(ctx, isOpen); err != nil {
		return 0, err
	}
	done := a.RequestBase()
	began := a.cfg.Clock()
	busyAt := began
	for range await.Every(ctx, StepInterval) {
		s := a.Status()
		switch {
		case done():
			return a.tracker.report().Base.Index, nil
		case a.tracker.anyone(a.cfg.Group.Status(), func(r report) bool { return r.WritingBase }):
			busyAt = a.cfg.Clock()
		case s.State == nodeinfo.ArchiveFailing && a.cfg.Clock()-began > baseTimeout,
			a.cfg.Clock()-busyAt > 2*baseRetryMax:
			return 0, errors.New(cmp.Or(s.Error, "no node takes the base snapshot") + "; the nodes keep trying")
		}
	}
	return 0, ctx.Err()
}

// PruneNow prunes the timeline immediately and returns the amount deleted. A non-zero keep overrides Config.Keep.
func (a *Archiver) PruneNow(ctx context.Context, keep time.Duration) (archive.Size, error) {
	if err := a.awaitOpening(ctx, a.pruner.mayPrune); err != nil {
		return archive.Size{}, err
	}
	return a.pruner.command(ctx, cmp.Or(keep, a.cfg.Keep))
}

// awaitOpening returns an error unless isOpen holds. A node serves clients before it has opened the archive, so this
// waits briefly while no failure is known.
func (a *Archiver) awaitOpening(ctx context.Context, isOpen func() bool) error {
	if a.cfg.Store == nil {
		return errors.New("this node has no --archive")
	}
	ctx, cancel := context.WithTimeout(ctx, retryMax)
	defer cancel()
	await.Until(ctx, StepInterval, func() bool { return isOpen() || a.Status().Error != "" })
	if isOpen() {
		return nil
	}
	return errors.New(cmp.Or(a.Status().Error, "this node has not opened the archive yet"))
}
