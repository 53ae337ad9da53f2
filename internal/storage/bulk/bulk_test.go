package bulk

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/system/await"
)

const mb = 1 << 20

// volume is a FIFO queue with a bandwidth and a latency. Unused bandwidth is saved up for a second.
type volume struct {
	bytesPerSecond float64

	mu      sync.Mutex
	free    time.Time
	latency time.Duration
}

func (v *volume) transfer(bytes int64) time.Duration {
	v.mu.Lock()
	now := time.Now()
	if saved := now.Add(-time.Second); v.free.Before(saved) {
		v.free = saved
	}
	v.free = v.free.Add(time.Duration(float64(bytes) / v.bytesPerSecond * float64(time.Second)))
	took := max(v.free.Sub(now), 0) + v.latency
	v.mu.Unlock()
	time.Sleep(took)
	return took
}

// share runs two bulk jobs beside a log for a minute. It returns their bytes per second, and the share of slow syncs.
// Clients raise the latency to busyLatency after the first second.
func share(t *testing.T, bytesPerSecond float64, busyLatency time.Duration) (rate, slow float64) {
	const duration, piece = time.Minute, mb
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	b, v := NewBudget(ctx), &volume{bytesPerSecond: bytesPerSecond, latency: time.Millisecond}
	var moved [2]float64
	var jobs sync.WaitGroup
	for i := range moved {
		jobs.Go(func() {
			for ; ctx.Err() == nil; moved[i] += piece {
				v.transfer(piece)
				b.Take(piece)
			}
		})
	}
	jobs.Go(func() {
		time.Sleep(time.Second)
		v.mu.Lock()
		defer v.mu.Unlock()
		v.latency = busyLatency
	})
	syncs := 0.0
	for ; await.Sleep(ctx, 3*time.Millisecond); syncs++ {
		took := v.transfer(4 << 10)
		b.NoteSync(took)
		if took > 2*busyLatency {
			slow++
		}
	}
	jobs.Wait()
	return (moved[0] + moved[1]) / duration.Seconds(), slow / syncs
}

func TestBulkWorkYieldsToTheLog(t *testing.T) {
	for _, bandwidth := range []float64{2 * rateMin, 125 * mb, 1000 * mb} {
		for _, latency := range []time.Duration{time.Millisecond, 6 * time.Millisecond} {
			synctest.Test(t, func(t *testing.T) {
				rate, slow := share(t, bandwidth, latency)
				unpaced := min(bandwidth, 2*mb/latency.Seconds())
				if rate < unpaced/2 || slow > 0.03 {
					t.Errorf("%.0f MB/s and %v: bulk work gets %.0f MB/s, and %.1f%% of the syncs are slow",
						bandwidth/mb, latency, rate/mb, 100*slow)
				}
			})
		}
	}
}

func TestFewSlowSyncsCount(t *testing.T) {
	for _, c := range []struct{ sync, pause time.Duration }{
		{300 * time.Millisecond, 0}, {5 * time.Millisecond, 250 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			b := NewBudget(ctx)
			for range 300 {
				time.Sleep(time.Millisecond)
				b.NoteSync(time.Millisecond)
			}
			var job sync.WaitGroup
			job.Go(func() {
				for ctx.Err() == nil {
					b.Take(mb)
				}
			})
			for range 6 {
				time.Sleep(c.sync + c.pause)
				b.NoteSync(c.sync)
			}
			cancel()
			job.Wait()
			if b.rate >= rateInitial {
				t.Errorf("%+v: the rate is %.0f MB/s", c, b.rate/mb)
			}
		})
	}
}

func TestFilesShareTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(t.Context())
		fs, data := b.FS(vfs.NewMem()), make([]byte, rateInitial/4)
		limited := func(_ int, err error) {
			t.Helper()
			if err != nil || !b.now.limited && b.rate == rateInitial || time.Until(b.paid) > burst {
				t.Fatalf("the access was not paced: %v", err)
			}
			b.rate = rateInitial
			b.now = sample{start: time.Now()}
		}
		f, _ := fs.Create("f", vfs.WriteCategoryUnspecified)
		limited(f.Write(data))
		f, _ = fs.Open("f")
		limited(f.Read(data))
		limited(f.ReadAt(data, 0))
	})
}
