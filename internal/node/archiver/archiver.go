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
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

const (
	// StepInterval is how often Tick, Ship, Base and Prune are called. They make no request unless there is work.
	StepInterval = 100 * time.Millisecond
	// reportInterval is how often an unchanged report is repeated.
	reportInterval = time.Second
	// flushTimeout bounds the last attempt of a node that stops. It covers a deferred sync of the log.
	flushTimeout = 1500 * time.Millisecond
)

// Config is what an Archiver uses of its node.
type Config struct {
	// nil: the node has no archive, and only reports its state hash and the parent of its cluster
	Store      objectstore.Store
	Mount      func(objectstore.Store) objectstore.Store // see osenv.Env
	Recipients archive.Recipients
	Keep       time.Duration // for how long moments stay restorable; 0 or less: forever
	// A restored cluster may begin a line in the archive of its parent, and any cluster in an emptied directory.
	NewLine  bool
	LogBytes int64 // how much of the log is kept while it is not archived
	// ReplayBytes and BaseInterval are the least log and the least time between two bases, unless there is a gap. 0
	// selects the defaults.
	ReplayBytes  int64
	BaseInterval time.Duration
	MaxBytes     int64 // limits the size of the line; 0: no limit
	MergeParts   int   // how many segments are merged into one; 0 selects the default
	// Disk measures the file system of Store. It is nil unless Store is a directory.
	Disk func(context.Context) (Disk, error)

	Installation string
	RestoreTo    time.Time // see archive.Roster
	// Succession lets a restored cluster begin a line without NewLine, once its parent has stopped. It may be nil.
	Succession *lineage.Succession

	// LacksMajority reports that a restored cluster still waits for its founders. Such a cluster may never serve, so
	// its line could fork the history, or spend the moment of a restore in vain. It may be nil.
	LacksMajority func() bool
	// Shard returns the number of the node's shard, which selects a part of Store, or 0 without sharding. It may be
	// nil.
	Shard func() (id uint32, known bool)

	Dir   *datadir.Dir
	Group Group
	Log   Log
	State State
	// Verify checks a table of a checkpoint.
	Verify func(fs vfs.FS, path string) error
	Clock  func() time.Duration // monotonic
	Rand   func() uint64
	Logger *zap.Logger
}

// isHalted reports whether the archive has to stay as it is until the operator has chosen a history.
func (c *Config) isHalted() bool { return c.Group.Halt() != nil }

// Group is what an Archiver uses of raftnode.Group.
type Group interface {
	Status() raftnode.Status
	Durable() uint64
	Timeline() history.Timeline
	ReportArchive(location string, t history.Timeline)
	Halt() *history.Halt
	Incarnations() []uint64
	Gossip(message []byte)
	TimeOfDay() time.Time
}

// Log is what an Archiver uses of the Raft log.
type Log interface {
	Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error)
	BytesAfter(index uint64) int64
}

// State is what an Archiver uses of the state machine.
type State interface {
	Hash(index uint64) (hash uint64, ok bool)
	Checkpoint(dir string) (raftnode.Position, error)
}

// Archiver keeps the archive up to date. Run drives it. A simulation calls Tick, Ship, Base and Prune instead, none of
// which may run concurrently with itself. The other methods are safe for concurrent use.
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
	disowned   bool // the others were told that this node is corrupt
	reported   report
	reportedAt time.Duration
	running    atomic.Bool
	stopped    chan struct{}
}

// New returns an archiver. It makes no request.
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

// Run works until ctx ends, and then makes one short attempt to ship the rest of the log.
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

// Wait waits until Run has returned, if it has begun.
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

// Ship does the next piece of the work on the log, and reports whether more is due at once.
func (a *Archiver) Ship(ctx context.Context) bool { return a.shipper.step(ctx) }

// Base does the next piece of the work on bases.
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

// AbortBase ends the base that is being written, which releases its files.
func (a *Archiver) AbortBase() { a.bases.abort() }

// Hear receives the report of another member.
func (a *Archiver) Hear(from uint64, message []byte) {
	var r report
	if json.Unmarshal(message, &r) == nil {
		a.tracker.hear(from, r)
		a.verifier.hear(from, r.State)
	}
}

// KeepLog is raftnode.Config.KeepLog. The last archived entry stays too, so that a restart can compare it with the
// archive.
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

func isMember(s raftnode.Status, id uint64) bool {
	return slices.ContainsFunc(s.Members, func(m raftnode.Member) bool { return m.ID == id })
}

// baseTimeout is how long MakeBase waits while this node fails and no node writes a base. It covers the longest pause
// of the shipper, after which a repaired store is used again.
const baseTimeout = 2 * retryMax

// MakeBase has one of the nodes make a base, waits for that base, and returns its index.
func (a *Archiver) MakeBase(ctx context.Context) (uint64, error) {
	if _, writer, _ := a.tracker.state(); writer == nil {
		return 0, a.whyUnable()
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
			return 0, errors.New(cmp.Or(s.Error, "no node makes the base") + "; the nodes keep trying")
		}
	}
	return 0, ctx.Err()
}

// PruneNow prunes the line at once, and returns the size of what it has deleted. Unless keep is 0, it replaces
// Config.Keep.
func (a *Archiver) PruneNow(ctx context.Context, keep time.Duration) (archive.Size, error) {
	if !a.pruner.mayPrune() {
		return archive.Size{}, a.whyUnable()
	}
	return a.pruner.command(ctx, cmp.Or(keep, a.cfg.Keep))
}

func (a *Archiver) whyUnable() error {
	if a.cfg.Store == nil {
		return errors.New("this node has no --archive")
	}
	return errors.New(cmp.Or(a.Status().Error, "this node has not opened the archive yet"))
}
