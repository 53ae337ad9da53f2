package archiver

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/node/datadir"
	"redoubt/internal/system/await"
)

const (
	// A base snapshot is due when the replay cost of the log exceeds the size of the previous snapshot. These minimums
	// keep a busy node with a small data set from taking snapshots continuously.
	replayBytes, baseInterval = 256 << 20, time.Minute
	// baseAge is the age at which a base snapshot is replaced if there have been writes, so that older log can be
	// pruned on schedule.
	baseAge = 24 * time.Hour
	// agreeAfter is how long a node must remain the chosen snapshot maker before it starts. This gives the other nodes'
	// reports time to arrive.
	agreeAfter = 3 * reportInterval / 2
	// confirmWait bounds how long a checkpoint waits for voters that do not report hashes. The leader's own corruption
	// check runs several times in that period.
	confirmWait = 8 * time.Second
	// repairBackoffMax caps the backoff between replacements of flawed base snapshots. A faulty object store may damage
	// every one of them.
	repairBackoffMax = time.Hour
	// baseRetryMin and baseRetryMax bound the backoff after a failure.
	baseRetryMin, baseRetryMax = time.Second, time.Minute
)

var errDiskLow = errors.New("the base snapshot was aborted: it keeps obsolete files, and disk space is running low")

// baseMaker creates and uploads base snapshots. Only abort is safe for concurrent use.
type baseMaker struct {
	cfg      *Config
	tracker  *tracker
	verifier *hashVerifier

	retry   await.Backoff
	repairs await.Backoff
	madeAt  time.Duration       // when pending was made
	dueAt   time.Duration       // when this node is to start a snapshot, or 0
	pending *archive.Checkpoint // waiting for the archived log to reach its index
	replay  int64               // progress.Replay when pending was made
	aborted atomic.Bool
	cancel  atomic.Pointer[context.CancelCauseFunc]
}

func baseOf(m archive.Manifest) base {
	return base{Index: m.Index, Time: m.Time.UnixMilli(), Node: m.Node, Bytes: m.Bytes(), Key: m.RecipientsID()}
}

func (b *baseMaker) step(ctx context.Context) {
	if b.aborted.Swap(false) && b.pending != nil {
		b.finish(ctx, errDiskLow)
	}
	if b.pending == nil && b.isDue() {
		if err := b.checkpoint(ctx); err != nil {
			b.finish(ctx, err)
		}
	}
	switch own, writer, problems := b.tracker.state(); {
	case b.pending == nil:
	case writer == nil || problems.storeDown(): // do not pin obsolete sstables throughout an outage
		b.finish(ctx, nil)
	case b.cfg.Group.Status().Corrupt != "":
		b.finish(ctx, nil)
	case !b.isConfirmed():
	case b.pending.Index > b.cfg.Group.Durable():
	// Wait for the archived log to catch up, or the snapshot would follow a gap. A full archive is the exception: it
	// accepts no more log until a new snapshot allows pruning.
	case b.pending.Index <= own.Index, b.tracker.isFull(b.cfg.Group.Status()):
		b.finish(ctx, b.write(ctx, writer))
	}
}

// isConfirmed reports whether the pending checkpoint can be trusted to match the other voters' state.
func (b *baseMaker) isConfirmed() bool {
	s := b.cfg.Group.Status()
	confirmed, disputed := b.verifier.confirmed(s)
	return confirmed.Index >= b.pending.Index || !disputed && s.Leader != 0 && b.cfg.Clock()-b.madeAt >= confirmWait
}

// isDue reports whether this node should start a base snapshot now.
func (b *baseMaker) isDue() bool {
	own, writer, problems := b.tracker.state()
	s, now := b.cfg.Group.Status(), b.cfg.Clock()
	needed := own.Urgent && own.Index != 0 || b.isNeeded(own.progress) || own.isOutgrown()
	if !needed && problems.base != "" { // another node has made it
		b.retry = await.Backoff{}
		b.tracker.update(func(_ *report, t *problemSet) { t.base = "" })
	}
	able := writer != nil && !problems.storeDown() && own.gainsFrom(s)
	switch {
	case !needed || !able || !b.tracker.makesBase(s):
		b.dueAt = 0
		return false
	case b.dueAt == 0 && len(s.Members) > 1:
		b.dueAt = now + agreeAfter
	}
	if own.Base.Flaw != "" && !own.Base.Outdated && now < b.repairs.RetryAt {
		return false
	}
	return now >= max(b.dueAt, b.retry.RetryAt)
}

// isNeeded reports whether the archive needs a new base snapshot.
func (b *baseMaker) isNeeded(p progress) bool {
	if p.Base.Index == 0 || p.Base.Index < p.Since {
		return p.Index != 0
	}
	age := b.cfg.Group.TimeOfDay().Sub(time.UnixMilli(p.Base.Time)).Abs()
	oldAt := baseAge
	if b.cfg.Keep > 0 {
		oldAt = min(oldAt, b.cfg.Keep)
	}
	costly := p.Replay >= max(cmp.Or(b.cfg.ReplayBytes, replayBytes), p.Base.Bytes) &&
		age >= cmp.Or(b.cfg.BaseInterval, baseInterval)
	return p.Index > p.Base.Index && (costly || age >= oldAt)
}

// dir returns the checkpoint directory. Leftovers from a crash are removed at startup.
func (b *baseMaker) dir() string {
	return b.cfg.Dir.FS().PathJoin(b.cfg.Dir.Path(datadir.BackupDir), "base")
}

func (b *baseMaker) checkpoint(ctx context.Context) error {
	// Check for space first. Each checkpoint adds an sstable, so repeated failures would eat into the disk reserve.
	if err := b.cfg.disk(ctx).admit(archive.Size{Objects: baseInodesMin}, baseMargin); err != nil {
		return err
	}
	fs := b.cfg.Dir.FS()
	b.tracker.update(func(own *report, _ *problemSet) {
		own.WritingBase = true
		b.replay = own.Replay
	})
	if err := fs.MkdirAll(b.cfg.Dir.Path(datadir.BackupDir), 0o755); err != nil {
		return err
	}
	at, err := b.cfg.State.Checkpoint(b.dir())
	if err != nil {
		return err
	}
	now := b.cfg.Group.TimeOfDay()
	if last := b.tracker.report().Base; last.Index == at.Index && last.Time >= now.UnixMilli() {
		now = time.UnixMilli(last.Time + 1) // snapshots at the same index are ordered by time
	}
	b.pending = &archive.Checkpoint{
		FS:     b.cfg.Bulk.FS(fs),
		Dir:    b.dir(),
		Index:  at.Index,
		Term:   at.Term,
		Node:   b.tracker.self,
		Time:   now,
		Verify: b.verify,
	}
	b.madeAt = b.cfg.Clock()
	return nil
}

// write uploads the pending checkpoint as a base snapshot.
func (b *baseMaker) write(ctx context.Context, writer *archive.Writer) error {
	if b.tracker.report().Base.Index != 0 { // always allow the first one: a restored cluster needs it to serve
		if err := b.cfg.admitBase(b.pending); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	b.cancel.Store(&cancel)
	defer b.cancel.Store(nil)
	m, sent, err := writer.WriteBase(ctx, *b.pending)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if b.tracker.report().Base.Flaw == "" {
		b.repairs = await.Backoff{}
	} else {
		b.repairs.Fail(b.cfg.Clock(), baseRetryMin, repairBackoffMax)
	}
	b.tracker.advance(progress{Base: baseOf(m), Replay: max(b.tracker.report().Replay-b.replay, 0)})
	b.cfg.Logger.Info("archived a base snapshot", zap.Uint64("index", m.Index), zap.Int64("bytes", m.Bytes()),
		zap.Int64("sent_bytes", sent))
	return nil
}

// finish removes the checkpoint, and records the outcome of the attempt.
func (b *baseMaker) finish(ctx context.Context, err error) {
	b.pending = nil
	b.dueAt = 0
	text := ""
	switch err = errors.Join(err, b.cfg.Dir.FS().RemoveAll(b.dir())); {
	case err == nil:
		b.retry = await.Backoff{}
	case errors.Is(err, archive.ErrOvertaken):
		// The competing snapshot may also be withdrawn, so keep retrying until its maker reports it.
		b.retry.Fail(b.cfg.Clock(), baseRetryMin, baseRetryMax)
	case ctx.Err() == nil:
		text = "base snapshot: " + err.Error()
		b.retry.Fail(b.cfg.Clock(), baseRetryMin, baseRetryMax)
		b.cfg.Logger.Warn("failed to archive a base snapshot: retrying", zap.Error(err))
	}
	b.tracker.update(func(own *report, t *problemSet) {
		own.WritingBase = false
		t.base = text
		t.baseFull = errors.Is(err, objectstore.ErrFull)
	})
}

// verify checks a file of the checkpoint. The node may also turn out to be corrupt during a long upload.
func (b *baseMaker) verify(fs vfs.FS, path string) error {
	if why := b.cfg.Group.Status().Corrupt; why != "" {
		return errors.New("the state of this node is corrupt: " + why)
	}
	return b.cfg.Verify(fs, path)
}

func (b *baseMaker) abort() {
	b.aborted.Store(true)
	if cancel := b.cancel.Load(); cancel != nil {
		(*cancel)(errDiskLow)
	}
}
