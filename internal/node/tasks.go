package node

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/chore"
	"redoubt/internal/node/disk"
	"redoubt/internal/node/maxmemory"
	"redoubt/internal/node/replica"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
	"redoubt/snapshot"
)

const (
	// expireInterval is how often the leader checks for expired keys.
	expireInterval = 100 * time.Millisecond
	// readsInterval is how often a follower reports its reads. It equals the resolution of idle times.
	readsInterval = 100 * time.Millisecond
	// spaceInterval is how often the free disk space is measured. What a fast disk writes in that time fits into the
	// reserve.
	spaceInterval = 200 * time.Millisecond
)

// backgroundTasks returns the work that a node does for as long as it runs.
func (n *Node) backgroundTasks(sweeper *chore.Sweeper, scrub *scrubber, space *disk.Monitor,
	snapshots *snapshot.Store, watchdog *replica.Watchdog) []task {
	cfg := &n.cfg
	p := n.platform
	g := n.group
	state := n.state
	chores := sweeper.Proposer
	evictor := &maxmemory.Evictor{
		State:     state,
		OverLimit: state.OverLimit(),
		Leading:   n.Leading,
		Log:       chores.Log,
		Rand:      p.rand,
		Fail:      g.Fail,
		TimeCycle: n.timings.recorder(nodeinfo.EventEvict),
	}
	reclaimer := &disk.Reclaimer{
		State:        state,
		MakeSnapshot: g.MakeSnapshot,
		CompactLog:   n.log.Compact,
		Logger:       cfg.Logger,
		SnapshotBytes: func() int64 {
			latest, _ := snapshots.Latest()
			return snapshots.Size(latest)
		},
	}
	return []task{
		n.versions.raise,
		n.newReconciler(chores).Run,
		evictor.Run,
		reclaimer.Run,
		n.archiver.Run,
		n.checkPlacement,
		n.auditor.onceCleared(n.warmCache),
		func(context.Context) { n.life.awaitFailure(g.Fail) },
		func(ctx context.Context) { n.catchUp.Run(ctx, g.Internal(), cfg.HeartbeatInterval) },
		n.auditor.onceCleared(func(ctx context.Context) {
			n.catchUp.AwaitLoaded(ctx) // a node that is behind may get another state
			scrub.runOnce()
		}),
		every(cfg.HeartbeatInterval, n.quarantine.Tick),
		every(expireInterval, func() { n.expire(sweeper) }),
		every(expireInterval, func() {
			state.SetClock(p.clock().Milliseconds())
			n.offerUnit(chores)
		}),
		every(readsInterval, n.reportReads),
		every(time.Second, func() { n.versions.logCap(n.Current()) }),
		every(time.Second, func() { watchdog.Check(p.clock()) }),
		every(time.Second, func() {
			if err := state.FlushIfDue(); err != nil && !errors.Is(err, fsm.ErrClosed) {
				// The machine reports the cause as a failure.
				cfg.Logger.Warn("flushing the state has failed", zap.Error(err))
			}
		}),
		every(disk.RenewInterval, reclaimer.RenewSnapshot),
		every(spaceInterval, func() { state.Machine().Internal().Tick(space.Available()) }),
		every(spaceInterval, func() { n.releaseCheckpoints(space.Update(state.BufferedBytes())) }),
	}
}

// releaseCheckpoints ends backups and bases if their files keep needed space. A node that is low on space crosses that
// threshold again and again, and its operator needs a backup before deleting keys. Those that make progress therefore
// continue until the disk becomes full.
func (n *Node) releaseCheckpoints(before, now raftnode.Space) {
	ended := now != raftnode.SpaceOK && n.backups.EndStalled()
	if now == raftnode.SpaceNone && before != now {
		n.archiver.AbortBase()
		ended = n.backups.EndAll() || ended
	}
	if ended {
		n.cfg.Logger.Warn("backups were aborted: they keep obsolete files, and disk space is running low")
	}
}

// expire deletes expired keys if this node leads. After an error the next tick continues, or the next leader.
func (n *Node) expire(sweeper *chore.Sweeper) {
	start := time.Now()
	sweeper.CatchUp(n.Leading)
	n.timings.record(nodeinfo.EventExpire, time.Since(start))
}

// reportReads lets the reads at a follower count in the leader's choice of keys to evict.
func (n *Node) reportReads() {
	if samples := n.state.Machine().Internal().TakeReads(!n.Leading()); len(samples) > 0 {
		n.group.HintLeader(samples)
	}
}

func (n *Node) expireDue() bool {
	now, known := n.group.LogTime()
	return known && n.state.ExpireDue(now)
}

// warmCache fills the cache of each new machine, and keeps the machine's index of keys complete. It waits until the
// node has caught up, because reading would compete with the log for the disk. Close does not wait for the reading,
// which ends when the machine is closed.
func (n *Node) warmCache(ctx context.Context) {
	go every(time.Second, func() {
		if n.catchUp.CaughtUp() {
			n.state.Machine().WarmInfos()
		}
	})(ctx)
	for await.Receive(ctx, n.state.Cold()) && n.catchUp.AwaitLoaded(ctx) {
		go func() { n.state.Machine().WarmCache() }()
	}
}
