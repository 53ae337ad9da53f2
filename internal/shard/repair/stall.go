package repair

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// A repair replaces only a shard that has been silent for lookTimeout, or is not running. So a node that has started,
// or was frozen for nearly that long, asks the other shards before it serves. If they do not answer, it serves.

const (
	// stallMax is the longest time for which a process may stand still without asking.
	stallMax = lookTimeout - 2*watchInterval
	// orphanTime is how long a shard takes to find a node that has started at the address of its home.
	orphanTime = 3 * watchInterval
)

// stallDetector tells whether the process has run without a lapse since it has last asked the other shards.
type stallDetector struct {
	origin         time.Time
	confirmedUntil atomic.Int64 // a time.Duration since origin

	mu    sync.Mutex
	end   time.Duration // a later beat begins a new stretch
	began time.Duration // identifies the stretch without a lapse
	asked bool          // within this stretch
}

func (d *stallDetector) isConfirmed() bool {
	return time.Since(d.origin) < time.Duration(d.confirmedUntil.Load())
}

// beat notes that the process runs. It returns the current stretch, and whether that has been confirmed.
func (d *stallDetector) beat() (stretch time.Duration, confirmed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Since(d.origin)
	if now >= d.end {
		d.began = now
		d.asked = false
	}
	d.end = now + stallMax
	if d.asked {
		d.confirmedUntil.Store(int64(d.end))
	}
	return d.began, d.asked
}

// confirm notes the end of questions that began in a stretch. After a lapse, their timeouts have proved nothing.
func (d *stallDetector) confirm(stretch time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if stretch == d.began {
		d.asked = true
		d.confirmedUntil.Store(int64(d.end))
	}
}

// Doubts reports whether calls on keys must wait, because another cluster may serve their slots. It is called for each
// request, and does not block.
func (r *Repairer) Doubts() bool {
	v := r.node.View()
	switch {
	case v == nil || v.Solitary():
		return r.awaitsOrphans.Load()
	case v.Suspended: // the state machine refuses the calls
		return false
	}
	return !r.stalls.isConfirmed() || r.isSuperseded()
}

// IsDownFor reports whether the node's shard is one of several, and has had no leader for at least d.
func (r *Repairer) IsDownFor(d time.Duration) bool {
	v := r.node.View()
	return v != nil && !v.Solitary() && r.node.IsDownFor(v.Self, d)
}

// inquire asks all other shards whether this one was replaced, and confirms a stretch.
func (r *Repairer) inquire(ctx context.Context, stretch time.Duration) {
	if r.node.Barrier() != nil { // after a start, the latest map may still be in the log
		return
	}
	v := r.node.View()
	if v == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	var questions sync.WaitGroup
	for _, entry := range v.Map.Shards {
		if entry.ID != v.Self {
			questions.Go(func() { r.askMajority(ctx, &entry) })
		}
	}
	questions.Wait()
	r.stalls.confirm(stretch)
}

// askMajority returns when most nodes of a shard have answered, or the others have failed. A minority may have missed
// the repair.
func (r *Repairer) askMajority(ctx context.Context, s *shard.Shard) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var looks sync.WaitGroup
	var answers atomic.Int64
	for _, addr := range s.Peers {
		looks.Go(func() {
			if r.lookFor(ctx, addr) && int(answers.Add(1)) > len(s.Peers)/2 {
				cancel()
			}
		})
	}
	looks.Wait()
}

// awaitOrphans ends the wait of a node that may have displaced a home.
func (r *Repairer) awaitOrphans(ctx context.Context) {
	if !r.awaitsOrphans.Load() || !await.Sleep(ctx, orphanTime) {
		return
	}
	r.awaitsOrphans.Store(false)
	if what := r.Awaited(); what != "" {
		r.logger.Error("this node serves no keys: it waits for " + what)
	}
}
