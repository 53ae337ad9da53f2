package disk

import (
	"context"
	"errors"
	"math"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

const (
	// reclaimInterval is how often the size of the data is checked.
	reclaimInterval = time.Second
	// retryAfter is the pause after a failed attempt.
	retryAfter = 3 * time.Second
	// RenewInterval is how often to call RenewSnapshot, which reads the size of every file of the snapshot.
	RenewInterval = 10 * time.Second
	// ReclaimMin is the minimum number of deleted bytes worth reclaiming on a large volume. They must also amount to
	// 1/reclaimDivisor of the remaining data.
	ReclaimMin, reclaimDivisor = 64 << 20, 4
	// tightDivisor replaces reclaimDivisor while space is tight.
	tightDivisor = 16
	// Pebble gets up to pollsMax intervals of pollInterval to delete its files.
	pollInterval, pollsMax = 100 * time.Millisecond, 100
	// After compactAfterPolls intervals the whole state is compacted, provided that its size exceeds neither the
	// deleted bytes nor compactMax. If space becomes tight, it is compacted at once.
	compactAfterPolls, compactMax = 10, 512 << 20
)

// Reclaimer frees the disk space of deleted data, even if no further writes arrive.
type Reclaimer struct {
	State interface {
		Memory() fsm.Memory
		PeakDataBytes() int64
		DiskBytes() int64
		Flush() error
		Compact(ctx context.Context) error
	}
	Space         *Monitor
	MinBytes      int64        // ReclaimMin, or less if the volume is small
	SnapshotBytes func() int64 // the size of the latest snapshot
	MakeSnapshot  func() (raftnode.Position, error)
	CompactLog    func(ctx context.Context, minBytes int64) error
	Logger        *zap.Logger

	dataPeak int64 // the largest size of the data since its space was last reclaimed
}

// Run reclaims space until ctx ends.
func (r *Reclaimer) Run(ctx context.Context) {
	// peak is the largest size of the data since space was last reclaimed. It starts with what a crash may have left on
	// disk.
	peak := r.diskBytes()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(reclaimInterval):
		case <-r.Space.awaited:
		}
		recent, size := r.State.PeakDataBytes(), r.State.Memory().DataBytes
		peak = max(peak, recent)
		r.dataPeak = max(r.dataPeak, recent)
		var err error
		if r.Space.Tight() {
			err = r.relieve(ctx, size)
		} else if r.worthReclaiming(peak, size) {
			err = r.reclaim(ctx, size, peak)
			peak = size
			r.dataPeak = size
		}
		if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, raftnode.ErrClosed) {
			r.Logger.Warn("failed to reclaim the disk space of deleted data", zap.Error(err))
			await.Sleep(ctx, retryAfter)
		}
	}
}

// RunFlushes keeps the unflushed rows small compared with the free space, until ctx ends. A smaller write buffer would
// do the same, but would have to be flushed even if it did not fit.
func (r *Reclaimer) RunFlushes(ctx context.Context) {
	for await.Receive(ctx, r.Space.flushDue) {
		var err error
		if r.Space.Level() == raftnode.SpaceOK {
			err = r.State.Flush()
		} else {
			_, err = r.MakeSnapshot() // also truncates the log
		}
		if err != nil { // the next periodic snapshot reports it
			await.Sleep(ctx, retryAfter)
		}
		select {
		case <-r.Space.flushDue: // it was about the same rows
		default:
		}
	}
}

// relieve frees what it can while space is tight. Pebble compacts to keep reads fast, and may leave deleted rows alone
// indefinitely. The whole state is therefore compacted after large deletions and, once writes are being rejected, after
// any deletions or overwrites that might make a difference.
func (r *Reclaimer) relieve(ctx context.Context, size int64) error {
	v, written := r.Space.verdict.Load(), r.Space.uncompacted.Load()
	deleted, step := r.dataPeak-size, r.Space.reserve/stepDivisor
	compact := deleted >= max(step, size/tightDivisor) ||
		v.shortfall() > 0 && max(deleted, written) >= min(step, v.shortfall())
	if !compact {
		return nil
	}
	if err := r.State.Flush(); err != nil {
		return err
	}
	if err := r.State.Compact(ctx); err != nil {
		return err
	}
	r.dataPeak = size
	r.Space.uncompacted.Add(-written)
	return nil
}

// RenewSnapshot replaces a snapshot that is much larger than the state, and therefore pins obsolete sstables. They may
// become obsolete long after Run's snapshot, because Pebble keeps deleted rows while a scan can still read them.
func (r *Reclaimer) RenewSnapshot() {
	if !r.worthReclaiming(r.SnapshotBytes(), r.State.DiskBytes()) {
		return
	}
	_, err := r.MakeSnapshot()
	if err != nil && !errors.Is(err, raftnode.ErrClosed) {
		r.Logger.Warn("failed to replace a snapshot that keeps deleted data", zap.Error(err))
	}
}

// worthReclaiming reports whether a size has fallen far enough to justify a snapshot.
func (r *Reclaimer) worthReclaiming(before, now int64) bool {
	return before-now >= max(r.MinBytes, now/reclaimDivisor)
}

// diskBytes returns the size of the state on disk, or that of the latest snapshot, which shares files with the state.
func (r *Reclaimer) diskBytes() int64 { return max(r.State.DiskBytes(), r.SnapshotBytes()) }

// reclaim frees disk space after the data has shrunk from peak to size. Pebble drops sstables soon after flushing a
// range deletion, but flushes only when its buffers fill, and keeps files that it has not compacted. reclaim therefore
// forces a flush and waits. It then takes a new snapshot, because the old one hard-links the same files.
func (r *Reclaimer) reclaim(ctx context.Context, size, peak int64) error {
	// Half of the expected gain is enough, since files that also hold other rows remain. A compaction of the whole
	// state must precede the snapshot, which would keep the old files.
	target := int64((1 + float64(size)/float64(peak)) / 2 * float64(r.diskBytes()))
	compact := size <= min(peak/2, compactMax)
	if compact {
		target = size + (size+r.MinBytes)/reclaimDivisor
	}
	if err := r.State.Flush(); err != nil {
		return err
	}
	before := int64(math.MaxInt64)
	for poll := range pollsMax {
		now := r.State.DiskBytes()
		if now <= target && now >= before { // small enough, and no longer shrinking
			break
		}
		before = now
		if poll == compactAfterPolls && compact || r.Space.Tight() {
			if err := r.State.Compact(ctx); err != nil {
				return err
			}
			break
		}
		if !await.Sleep(ctx, pollInterval) {
			return nil
		}
	}
	if _, err := r.MakeSnapshot(); err != nil {
		return err
	}
	return r.CompactLog(ctx, r.MinBytes) // the entries that wrote the deleted data are now obsolete
}
