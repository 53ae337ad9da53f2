package archiver

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
)

const (
	// Unlimited is a size that no archive reaches, and that does not overflow in sums.
	Unlimited = 1 << 60
	// shares is the granularity at which a size-limited archive drops history. A base snapshot is due when the log
	// since the last one fills a share, and pruning keeps one share free.
	shares = 8
	// freeShareMax limits the bytes of that free share, which only has to last until the next prune.
	freeShareMax = 256 << 20
	// On a disk shared with the data, segments leave the data's reserve plus 1/logMargin of it free, and base snapshots
	// the reserve plus 1/baseMargin. The difference makes room for the snapshot that lets a full archive be pruned.
	logMargin, baseMargin = 2, 4
	// baseInodesMin is the number of inodes needed by the smallest base snapshot and its checkpoint.
	baseInodesMin = 20
)

// Disk describes the file system of an archive in a directory. Objects are inodes.
type Disk struct {
	Free    archive.Size
	Reserve archive.Size // reserved for the node's data; zero if that is on another file system
}

// room returns the space still available to the archive.
func (d Disk) room(margin int64) archive.Size {
	return d.Free.Minus(d.Reserve).Minus(d.Reserve.Over(margin))
}

// disk measures the archive's file system. If that is not possible, it reports unlimited space.
func (c *Config) disk(ctx context.Context) Disk {
	if c.Disk != nil {
		if d, err := c.Disk(ctx); err == nil {
			return d
		}
	}
	return Disk{Free: archive.Size{Bytes: Unlimited, Objects: Unlimited}}
}

// deletes reports whether the node may delete from the archive.
func (c *Config) deletes() bool { return c.Keep > 0 || c.MaxBytes > 0 }

// segmentLimit returns the maximum segment size, reduced so that one segment cannot fill a small archive.
func (c *Config) segmentLimit() int64 {
	return min(cmp.Or(c.SegmentBytes, segmentBytes), cmp.Or(c.MaxBytes, Unlimited)/shares)
}

// admitBase returns an error if a checkpoint would leave no room for the log, even with all else pruned.
func (c *Config) admitBase(checkpoint *archive.Checkpoint) error {
	if c.MaxBytes == 0 {
		return nil
	}
	fs := checkpoint.FS
	names, err := fs.List(checkpoint.Dir)
	if err != nil {
		return err
	}
	var bytes int64
	for _, name := range names {
		info, err := fs.Stat(fs.PathJoin(checkpoint.Dir, name))
		if err != nil {
			return err
		}
		bytes += info.Size()
	}
	if bytes > c.MaxBytes-c.MaxBytes/shares {
		return fmt.Errorf("a base snapshot of %s and its log do not fit into %s: raise --archive-max-bytes",
			inBytes(bytes), inBytes(c.MaxBytes))
	}
	return nil
}

func inBytes(n int64) string { return humanize.IBytes(uint64(n)) }

// putError wraps the error of an upload.
type putError struct{ error }

func (e putError) Unwrap() error { return e.error }

// meteredStore counts this node's uploads and rejects those that would exceed a space limit.
type meteredStore struct {
	objectstore.Store
	cfg     *Config
	tracker *tracker
}

func (s meteredStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if err := s.admit(ctx, name, archive.Size{Bytes: size, Objects: 1}); err != nil {
		return putError{err}
	}
	counted := &io.LimitedReader{R: r, N: Unlimited}
	if err := s.Store.Put(ctx, name, counted, size); err != nil {
		return putError{err}
	}
	s.tracker.wrote(archive.Size{Bytes: Unlimited - counted.N, Objects: 1})
	return nil
}

func (s meteredStore) admit(ctx context.Context, name string, size archive.Size) error {
	margin := int64(baseMargin)
	if archive.IsSegment(name) {
		margin = logMargin
		own := s.tracker.report()
		// The last segment cannot be pruned until it has a successor, yet may be what fills the archive. Let that
		// successor through.
		resumes := own.Index < own.Base.Index && own.Usage.Oldest == own.Base.Time
		if limit := s.cfg.MaxBytes; limit > 0 && own.Usage.Bytes >= limit && !resumes && !own.Usage.CatchingUp {
			return fmt.Errorf("%w: the archive has reached --archive-max-bytes (%s)",
				objectstore.ErrFull, inBytes(limit))
		}
	}
	return s.cfg.disk(ctx).admit(size, margin)
}

// admit returns an error if the archive would come too close to the data's reserve.
func (d Disk) admit(size archive.Size, margin int64) error {
	if d.Reserve != (archive.Size{}) && size.Exceeds(d.room(margin)) {
		return fmt.Errorf("%w: the remaining bytes or inodes of its disk are reserved for the data (--min-free-disk)",
			objectstore.ErrFull)
	}
	return nil
}

const (
	// fullAfter is how long uploads must fail for lack of space before history is dropped.
	fullAfter = 3 * time.Second
	// quotaLife is the minimum lifetime of a quota estimate. An object store may take minutes to account for deletions.
	quotaLife = 10 * time.Minute
	// retriedAfter is the time that nodes need to retry a rejected segment and report the outcome.
	retriedAfter = retryMax + 2*time.Second
)

// reductionDelays lists how long the object store must stay full after a deletion before each further share is dropped.
// A quota far below the current size looks the same as delayed accounting, so the newer half of the history is dropped
// slowly and the last share never.
var reductionDelays = [shares - 1]time.Duration{
	retriedAfter, retriedAfter, retriedAfter, quotaLife, quotaLife, quotaLife, time.Hour,
}

// quota estimates how many bytes the object store allows the timeline. The estimate starts at the size at which the
// store became full, and drops one share at a time while it stays full.
type quota struct {
	bytes      int64 // 0: the store was never full
	reductions int
	reached    bool
	size       int64         // the last observed size of the timeline
	roomAt     time.Duration // when the store last had room, or was first observed
	changedAt  time.Duration // when the estimate was set or reduced, or the full timeline shrank
}

func (q *quota) observe(now time.Duration, bytes int64, full bool) {
	if !full || q.roomAt == 0 {
		q.roomAt = now
	}
	reached := now-q.roomAt >= fullAfter
	switch {
	case reached && !q.reached && (q.bytes == 0 || now-q.changedAt >= quotaLife):
		q.bytes = bytes
		q.reductions = 0
		q.changedAt = now
	case !reached && q.bytes != 0 && bytes > q.bytes:
		q.bytes = bytes
		q.reductions = 0
	case reached && bytes < q.size:
		q.changedAt = now
	case q.reductions < len(reductionDelays) && now-max(q.roomAt, q.changedAt) >= reductionDelays[q.reductions]:
		q.bytes -= q.bytes / int64(shares-q.reductions)
		q.reductions++
		q.changedAt = now
	}
	q.reached = reached
	q.size = bytes
}
