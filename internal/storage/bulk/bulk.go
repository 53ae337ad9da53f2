// Package bulk paces the work that reads or writes a whole state: verification, snapshots, backups and cache warming.
package bulk

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/system/await"
)

const (
	// The rate is in bytes per second.
	rateMin, rateInitial = 32 << 20, 64 << 20
	// window is the interval at which the rate is adjusted. While the log is in use, a window lasts until it has
	// slowMin syncs, or for windowMax. Slow syncs are few, so a fixed window would miss the worst congestion.
	window, windowMax = 100 * time.Millisecond, time.Second
	// The rate grows by one of these factors per window.
	slowGrowth, fastGrowth = 1.03, 1.25
	// A sync is slow if it takes half as long again as usual, and at least slowMargin longer.
	slowMargin = 500 * time.Microsecond
	// The log is congested if more than 1/slowShare of a window's syncs are slow, and at least slowMin.
	slowShare, slowMin = 3, 2
	// usualWindows is the number of windows over which the usual sync time is averaged.
	usualWindows = 8
	// burst is how far work may get ahead of the rate. Shorter sleeps would cost more than they smooth.
	burst = 2 * time.Millisecond
)

// A Budget limits the bytes per second of all bulk I/O of a node, so that the log's syncs do not queue behind it.
//
// A volume's bandwidth is unknown, and cloud volumes allow bursts far above it. The rate therefore follows the latency
// of the log's syncs, much as TCP follows packet loss:
//
//   - It halves after each window in which the syncs were slower than usual, and otherwise grows slowly.
//   - It grows fast while the log is idle, and up to half of the rate at which the last congestion began. A compaction
//     causes several bad windows in a row, and should not slow bulk work down for long afterwards.
//   - The usual latency is only learnt while bulk I/O cannot be to blame: when there is none, or at the lowest rate.
//     If clients saturate the disk, slow syncs thus become usual and the rate recovers. Bulk work always finishes, and
//     a snapshot outruns the log.
//
// A Budget is safe for concurrent use. A nil Budget imposes no limit.
type Budget struct {
	closing context.Context

	mu    sync.Mutex
	rate  float64
	safe  float64       // half of the rate at which the last congestion began
	paid  time.Time     // when the bytes taken so far are within the rate
	usual time.Duration // of a sync; 0: unknown
	now   sample
}

// sample describes one window.
type sample struct {
	start       time.Time
	bytes       int64
	limited     bool // some work had to wait
	syncs, slow int
	syncTime    time.Duration

	afterSyncs, afterCongestion bool // of the previous window
}

// NewBudget returns a budget that stops limiting when closing ends.
func NewBudget(closing context.Context) *Budget {
	return &Budget{closing: closing, rate: rateInitial, now: sample{start: time.Now()}}
}

// NoteSync records how long a sync of the log has taken.
func (b *Budget) NoteSync(took time.Duration) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.now.syncs++
	b.now.syncTime += took
	if b.usual > 0 && took > b.usual+max(b.usual/2, slowMargin) {
		b.now.slow++
	}
	b.adjust(time.Now())
}

// Take accounts for bytes that were read or written, and waits until they are within the rate.
func (b *Budget) Take(bytes int64) {
	if b == nil {
		return
	}
	if wait := b.reserve(bytes); wait > 0 {
		await.Sleep(b.closing, wait)
	}
}

func (b *Budget) reserve(bytes int64) (wait time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.adjust(now)
	b.now.bytes += bytes
	if earliest := now.Add(-window); b.paid.Before(earliest) { // the I/O itself counts as waiting, within a limit
		b.paid = earliest
	}
	b.paid = b.paid.Add(time.Duration(float64(bytes) / b.rate * float64(time.Second)))
	wait = b.paid.Sub(now)
	if wait < burst {
		return 0
	}
	b.now.limited = true
	return wait
}

// adjust begins a new window if the current one is over.
func (b *Budget) adjust(now time.Time) {
	last := b.now
	elapsed := now.Sub(last.start)
	inUse := last.syncs > 0 || last.afterSyncs
	if elapsed < window || elapsed < windowMax && inUse && last.syncs < slowMin {
		return
	}
	b.now = sample{start: now, afterSyncs: last.syncs > 0}
	blameless := last.bytes == 0 || b.rate == rateMin
	switch {
	case last.bytes > 0 && last.slow >= slowMin && last.slow*slowShare > last.syncs:
		b.rate = max(min(b.rate, float64(last.bytes)/elapsed.Seconds())/2, rateMin)
		if !last.afterCongestion {
			b.safe = b.rate
		}
		b.now.afterCongestion = true
	case last.limited && (last.syncs == 0 || b.rate < b.safe):
		b.rate *= fastGrowth
	case last.limited:
		b.rate *= math.Pow(slowGrowth, float64(min(elapsed, windowMax))/float64(window))
	}
	if last.syncs == 0 {
		return
	}
	if mean := last.syncTime / time.Duration(last.syncs); b.usual == 0 {
		b.usual = mean
	} else if blameless || mean < b.usual {
		b.usual += (mean - b.usual) / usualWindows
	}
}

// FS returns a file system whose reads and writes are taken from the budget.
func (b *Budget) FS(fs vfs.FS) vfs.FS { return pacedFS{FS: fs, budget: b} }

type pacedFS struct {
	vfs.FS
	budget *Budget
}

// Unwrap implements vfs.FS.
func (fs pacedFS) Unwrap() vfs.FS { return fs.FS }

// Open implements vfs.FS.
func (fs pacedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.pace(fs.FS.Open(name, options...))
}

// Create implements vfs.FS.
func (fs pacedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.pace(fs.FS.Create(name, category))
}

func (fs pacedFS) pace(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return pacedFile{File: f, budget: fs.budget}, nil
}

type pacedFile struct {
	vfs.File
	budget *Budget
}

func (f pacedFile) Read(p []byte) (int, error)             { return f.take(f.File.Read(p)) }
func (f pacedFile) ReadAt(p []byte, at int64) (int, error) { return f.take(f.File.ReadAt(p, at)) }
func (f pacedFile) Write(p []byte) (int, error)            { return f.take(f.File.Write(p)) }

func (f pacedFile) take(n int, err error) (int, error) {
	f.budget.Take(int64(n))
	return n, err
}
