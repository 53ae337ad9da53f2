// Package catchup tracks how far a node lags behind its cluster. The lag determines whether the node may serve local
// reads, and whether it relays its clients to another node.
package catchup

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

const (
	// startGrace is how long a node may take to catch up after startup before its clients are relayed.
	startGrace = time.Second
	// startPoll and loadingPoll are the intervals at which awaitStart and AwaitLoaded check the progress.
	startPoll, loadingPoll = 5 * time.Millisecond, 100 * time.Millisecond
	// openEnded is the value of Tracker.graceEnd until the node is found to lack entries.
	openEnded = math.MaxInt64
)

// Group is the part of raftnode.Group that a Tracker uses.
type Group interface {
	ReadIndex() (uint64, error)
	WaitApplied(index uint64) error
	Lacks(index uint64) bool
	Backlog(index uint64) time.Duration
	Peers() map[uint64]raftnode.Peer
}

// Tracker maintains an upper bound on the staleness of a node's state. It is safe for concurrent use.
type Tracker struct {
	clock   func() time.Duration
	timeout time.Duration // how long a request may wait
	group   Group         // nil until Run
	started chan struct{}
	ready   <-chan struct{} // see DelayStart

	commit atomic.Uint64 // the commit index last reported by the leader
	// catchingUp is set when the node is found behind that index, and cleared when the leader stops answering.
	catchingUp atomic.Bool
	// graceEnd is the time until which the node does not count as behind. A node that starts without a leader is
	// missing nothing, but falls one entry behind right after the election. Its startGrace therefore only begins when
	// confirm first finds it lagging.
	graceEnd atomic.Int64
	// The state includes all writes acknowledged before freshAt. It is 0 until the first confirmation.
	freshAt      atomic.Int64
	caughtUp     atomic.Bool  // the node has been up to date at least once
	maxStaleness atomic.Int64 // in nanoseconds; 0: no limit
}

// NewTracker returns the tracker of a node that has yet to start. clock must be monotonic.
func NewTracker(clock func() time.Duration, requestTimeout time.Duration) *Tracker {
	t := &Tracker{clock: clock, timeout: requestTimeout, started: make(chan struct{})}
	t.graceEnd.Store(openEnded)
	return t
}

// DelayStart makes Started also wait for a signal, within startGrace. It must be called before Run.
func (t *Tracker) DelayStart(ready <-chan struct{}) { t.ready = ready }

// Run issues a read barrier every interval until ctx ends. It must be called exactly once.
func (t *Tracker) Run(ctx context.Context, g Group, interval time.Duration) {
	t.group = g
	var starting sync.WaitGroup
	defer starting.Wait()
	starting.Go(func() {
		grace, cancel := context.WithTimeout(ctx, startGrace)
		defer cancel()
		t.awaitStart(ctx)
		if t.group.Lacks(t.commit.Load()) {
			t.graceEnd.Store(0)
		}
		if t.ready != nil {
			await.Receive(grace, t.ready)
		}
		close(t.started)
	})
	t.confirm()
	for range await.Every(ctx, interval) {
		t.confirm()
	}
}

// confirm asks the leader for its commit index, and waits until the node has applied it. The state then has every write
// that was acknowledged before the call.
func (t *Tracker) confirm() {
	asked := t.clock()
	index, err := t.group.ReadIndex()
	if err != nil {
		t.catchingUp.Store(false)
		t.limitGrace(t.commit.Load())
		return
	}
	if t.group.Lacks(index) {
		t.catchingUp.Store(true)
	}
	t.commit.Store(index)
	answered := t.clock()
	t.limitGrace(index)
	if t.group.WaitApplied(index) != nil {
		return
	}
	t.freshAt.Store(max(1, int64(asked)))
	if t.clock()-answered < startGrace {
		t.caughtUp.Store(true)
	}
}

// limitGrace starts the grace period if the node is missing entries, and ends it if the backlog is too long for it.
func (t *Tracker) limitGrace(index uint64) {
	switch {
	case t.group.Backlog(index) > startGrace:
		t.graceEnd.Store(0)
	case t.group.Lacks(index):
		t.graceEnd.CompareAndSwap(openEnded, int64(t.clock()+startGrace))
	}
}

// awaitStart waits until the condition of Started holds, or ctx ends.
func (t *Tracker) awaitStart(ctx context.Context) {
	begun := t.clock()
	for range await.Every(ctx, startPoll) {
		elapsed := t.clock() - begun
		if t.caughtUp.Load() || elapsed > startGrace {
			return
		}
		commit := t.commit.Load()
		lacks := t.group.Lacks(commit)
		switch reached, known := reachesAny(t.group.Peers()); {
		case !known:
		case !reached && !lacks: // there is nobody to catch up with
			return
		case reached && t.group.Backlog(commit) > startGrace && elapsed > startGrace/4:
			// Other nodes can serve the clients.
			return
		}
	}
}

// reachesAny reports whether any of the peers is reachable, and whether that is known yet.
func reachesAny(peers map[uint64]raftnode.Peer) (reached, known bool) {
	known = true
	for _, p := range peers {
		reached = reached || p.Up
		known = known && (p.Up || p.Unreached != "")
	}
	return reached, known || reached
}

// Started returns a channel that is closed once the node has caught up or knows that it will not do so quickly. That
// takes at most startGrace.
func (t *Tracker) Started() <-chan struct{} { return t.started }

// Behind reports whether another node should serve the clients. That is the case if this node lacks acknowledged writes
// and either has never caught up, or has been stale for longer than a request may wait. It is false until Started,
// and until graceEnd unless the node has caught up before.
func (t *Tracker) Behind() bool {
	if !await.IsClosed(t.started) {
		return false
	}
	lacks := t.group.Lacks(t.commit.Load())
	if t.caughtUp.Load() {
		return lacks && t.Staleness() > t.timeout
	}
	if int64(t.clock()) < t.graceEnd.Load() {
		return false
	}
	// After applying a long backlog, a node looks current until it hears about the writes made in the meantime. A
	// client accepted in that window would get LOADING.
	return lacks || t.catchingUp.Load()
}

// Loading reports whether the node is behind and has not caught up since startup.
func (t *Tracker) Loading() bool { return !t.caughtUp.Load() && t.Behind() }

// CaughtUp reports whether the node has been up to date at least once since startup.
func (t *Tracker) CaughtUp() bool { return t.caughtUp.Load() }

// Current reports whether the node has caught up and its staleness is within the request timeout.
func (t *Tracker) Current() bool { return t.caughtUp.Load() && t.Staleness() <= t.timeout }

// AwaitLoaded waits until the node has started and is not Loading. It returns false if ctx has ended.
func (t *Tracker) AwaitLoaded(ctx context.Context) bool {
	await.Receive(ctx, t.started)
	for range await.Every(ctx, loadingPoll) {
		if !t.Loading() {
			break
		}
	}
	return ctx.Err() == nil
}

// Staleness returns an upper bound of the age of the state. It is negative before the first confirmation by the leader.
func (t *Tracker) Staleness() time.Duration { return t.age(t.FreshAt()) }

func (t *Tracker) age(freshAt time.Duration) time.Duration {
	if freshAt == 0 {
		return -1
	}
	return t.clock() - freshAt
}

// FreshAt returns the time of the latest confirmation, for TooStale.
func (t *Tracker) FreshAt() time.Duration { return time.Duration(t.freshAt.Load()) }

// TooStale reports whether a state that was read after FreshAt returned freshAt may by now be older than MaxStaleness.
func (t *Tracker) TooStale(freshAt time.Duration) bool {
	age, limit := t.age(freshAt), t.MaxStaleness()
	return limit > 0 && (age < 0 || age > limit)
}

// MaxStaleness returns the limit for local reads, or 0 if there is none.
func (t *Tracker) MaxStaleness() time.Duration { return time.Duration(t.maxStaleness.Load()) }

// SetMaxStaleness sets the limit for local reads. Zero and negative values remove it.
func (t *Tracker) SetMaxStaleness(limit time.Duration) { t.maxStaleness.Store(int64(max(limit, 0))) }
