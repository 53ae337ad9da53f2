package repair

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

const (
	// watchInterval is how often a node probes unreachable shards.
	watchInterval = 250 * time.Millisecond
	// listenTime is how long a restored home shard waits for other shards to contact it.
	listenTime = lookTimeout + 2*watchInterval
)

// Run probes unreachable shards until ctx ends. A replaced shard's regular connections are rejected, so this is how it
// obtains the map that fences it. The probes also tell a restored home shard about shards that joined after its backup.
func (r *Repairer) Run(ctx context.Context) {
	listening := time.AfterFunc(listenTime, func() { close(r.listened) })
	defer listening.Stop()
	var looks sync.WaitGroup
	defer looks.Wait()
	looks.Go(func() { r.completeRestore(ctx) })
	looks.Go(func() { r.awaitOrphans(ctx) })
	var busy sync.Map // probes in flight; an unresponsive address must not delay the others
	unlessBusy := func(name string, task func()) {
		if _, taken := busy.LoadOrStore(name, true); !taken {
			looks.Go(func() {
				task()
				busy.Delete(name)
			})
		}
	}
	for {
		if !r.awaitSharding(ctx) {
			return
		}
		if stretch, confirmed := r.stalls.beat(); !confirmed {
			unlessBusy("inquiry", func() { r.inquire(ctx, stretch) })
		}
		if r.isSuperseded() {
			unlessBusy("retirement", func() { r.retire(ctx) })
		}
		for _, addr := range missed(r.node.View()) {
			unlessBusy(addr, func() { r.lookFor(ctx, addr) })
		}
		if !await.Sleep(ctx, watchInterval) {
			return
		}
	}
}

// awaitSharding waits for a change if sharding is off. It returns false if ctx has ended meanwhile.
func (r *Repairer) awaitSharding(ctx context.Context) bool {
	changed := r.node.Changed()
	return r.node.View() != nil || await.Receive(ctx, changed)
}

// missedMax limits how many unreachable shards are probed. A replaced shard can reach none, but any one can tell it
// why.
const missedMax = 4

// missed returns the addresses of shards that are out of contact or suspended.
func missed(v *shard.View) (addrs []string) {
	if v == nil || v.Suspended || !v.Listed() {
		return nil
	}
	count := 0
	for i, entry := range v.Map.Shards {
		if entry.ID != v.Self && (!v.Reports[i].Up || v.Reports[i].Suspended) && count < missedMax {
			addrs = append(addrs, entry.Peers...)
			count++
		}
	}
	return addrs
}

// lookFor asks the node at an address for its map, and reports whether it has answered.
func (r *Repairer) lookFor(ctx context.Context, addr string) bool {
	own, err := r.standing()
	if err != nil {
		return false
	}
	other, err := r.call(ctx, addr, request{Op: opLook, From: own.Record.Self, Peers: own.Peers}, lookTimeout)
	if err != nil || other.Record == nil {
		return false
	}
	if own.Record.SupersededBy(&other.Record.Map) {
		r.successor.Store(&other.Record.Map)
	}
	return true
}

// isSuperseded reports whether the node has learned that its shard was replaced, but the log does not reflect it yet.
func (r *Repairer) isSuperseded() bool {
	m := r.successor.Load()
	if m == nil {
		return false
	}
	v := r.node.View()
	return v != nil && v.SupersededBy(m)
}

func (r *Repairer) retire(ctx context.Context) {
	_, err := r.call(ctx, "", request{Op: opSupersede, Group: r.node.Group(), Map: r.successor.Load()}, stepTimeout)
	if err == nil {
		r.logger.Error("SHARD REPAIR has given the slots of this shard to another cluster: this node serves no keys, " +
			"and must be stopped")
	}
}

// A repair only replaces a shard that is down or has been silent for lookTimeout. A node that has just started, or
// whose process stalled for nearly that long, may therefore have been replaced, and checks with the other shards before
// serving. If they do not answer, it serves anyway.

const (
	// stallMax is the longest process stall that does not require such a check.
	stallMax = lookTimeout - 2*watchInterval
	// orphanTime is how long a shard takes to find a node that has started at the address of its home shard.
	orphanTime = 3 * watchInterval
)

// stallDetector tracks whether the process has run without a stall since it last checked with the other shards. A
// stretch is a period without a stall.
type stallDetector struct {
	origin         time.Time
	confirmedUntil atomic.Int64 // a time.Duration since origin

	mu    sync.Mutex
	end   time.Duration // a later beat begins a new stretch
	began time.Duration // the start of the current stretch, which identifies it
	asked bool          // a check has completed within this stretch
}

func (d *stallDetector) isConfirmed() bool {
	return time.Since(d.origin) < time.Duration(d.confirmedUntil.Load())
}

// beat records that the process is running. It returns the current stretch and whether it has been confirmed.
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

// confirm records that a check begun in the given stretch has completed. It is ignored after a stall, which may have
// caused the check to time out.
func (d *stallDetector) confirm(stretch time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if stretch == d.began {
		d.asked = true
		d.confirmedUntil.Store(int64(d.end))
	}
}

// MayBeReplaced reports whether keyspace commands must wait because another cluster may be serving their slots. It is
// called for every request and does not block.
func (r *Repairer) MayBeReplaced() bool {
	v := r.node.View()
	switch {
	case v == nil || v.Solitary():
		return r.awaitsOrphans.Load()
	case v.Suspended: // the state machine refuses the calls
		return false
	}
	return !r.stalls.isConfirmed() || r.isSuperseded()
}

// IsLeaderlessFor reports whether the node's shard is one of several, and has had no leader for at least d.
func (r *Repairer) IsLeaderlessFor(d time.Duration) bool {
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

// askMajority returns once a majority of a shard's nodes have answered, or the rest have failed. A minority may not
// know about the repair.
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

// awaitOrphans ends the wait of a node that may have displaced a home shard.
func (r *Repairer) awaitOrphans(ctx context.Context) {
	if !r.awaitsOrphans.Load() || !await.Sleep(ctx, orphanTime) {
		return
	}
	r.awaitsOrphans.Store(false)
	if what := r.PendingRepair(); what != "" {
		r.logger.Error("this node serves no keys: it waits for " + what)
	}
}
