package node

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/disk"
	"redoubt/internal/node/maintenance"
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
)

// backgroundTasks returns the tasks that run for the lifetime of the node.
func (n *Node) backgroundTasks(sweeper *maintenance.Sweeper, scrub *scrubber, snapshots *snapshot.Store,
	watchdog *replica.Watchdog) []task {
	cfg := &n.cfg
	p := n.platform
	g := n.group
	state := n.state
	proposer := sweeper.Proposer
	evictor := &maxmemory.Evictor{
		State:     state,
		OverLimit: state.OverLimit(),
		Leading:   n.Leading,
		Log:       sweeper.Delete,
		Rand:      p.rand,
		Fail:      g.Fail,
		TimeCycle: n.timings.recorder(nodeinfo.EventEvict),
	}
	reclaimer := &disk.Reclaimer{
		State:        state,
		Space:        n.space,
		MinBytes:     min(disk.ReclaimMin, cfg.diskUnit),
		MakeSnapshot: g.MakeSnapshot,
		CompactLog:   n.log.Compact,
		Logger:       cfg.Logger,
		SnapshotBytes: func() int64 {
			latest, _ := snapshots.Latest()
			return snapshots.Size(latest)
		},
	}
	reconciler := n.newReconciler(proposer)
	reconciled := make(chan struct{}, 1)
	if len(g.Members()) == 1 { // nobody else has to agree, so the first client can already see an edit
		n.catchUp.DelayStart(reconciled)
	}
	return []task{
		n.versions.raise,
		func(ctx context.Context) { reconciler.Run(ctx, func() { await.Notify(reconciled) }) },
		evictor.Run,
		reclaimer.Run,
		reclaimer.RunFlushes,
		n.archiver.Run,
		n.checkPlacement,
		n.auditor.onceCleared(n.warmCache),
		func(context.Context) { n.life.awaitFailure(g.Fail) },
		func(ctx context.Context) { n.catchUp.Run(ctx, g, cfg.HeartbeatInterval) },
		n.auditor.onceCleared(func(ctx context.Context) {
			n.catchUp.AwaitLoaded(ctx) // a snapshot may be about to replace the state
			scrub.runOnce()
		}),
		every(cfg.HeartbeatInterval, n.quarantine.Tick),
		every(recentInterval, n.sampleFaults),
		every(expireInterval, func() { n.expire(sweeper) }),
		every(expireInterval, func() {
			state.SetClock(p.clock().Milliseconds())
			n.offerUnit(proposer)
		}),
		every(readsInterval, n.reportReads),
		every(time.Second, func() { n.versions.logCap(n.Current()) }),
		every(time.Second, func() { watchdog.Check(p.clock()) }),
		every(time.Second, func() {
			if err := state.FlushIfDue(); err != nil && !errors.Is(err, fsm.ErrClosed) {
				// Only log it here. The state machine fails the node itself.
				cfg.Logger.Warn("flushing the state has failed", zap.Error(err))
			}
		}),
		every(disk.RenewInterval, reclaimer.RenewSnapshot),
		every(disk.MeasureInterval, func() { state.Machine().Tick(n.space.Available()) }),
		func(ctx context.Context) { n.space.Run(ctx, n.diskDemand, g.EvictSnapshots, n.releaseCheckpoints) },
	}
}

func (n *Node) diskDemand() disk.Demand {
	applied, _ := n.state.State() // first, so that entries applied meanwhile are not missed
	d := disk.Demand{
		Unapplied: n.log.BytesAfter(applied.Index) * 3 / 2, // tables are larger than the commands that fill them
		Work:      n.state.Work(),
		Peers:     max(len(n.group.Members())-1, 0),
	}
	d.Backlogged = d.Backlogged || n.group.MakingSnapshot()
	return d
}

// releaseCheckpoints aborts backups and base snapshots whose checkpoints pin needed disk space. An operator will want a
// backup before deleting keys to free space, so those that are making progress continue until the disk is full.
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

// expire deletes expired keys if this node is the leader. Errors are left to the next tick or the next leader.
func (n *Node) expire(sweeper *maintenance.Sweeper) {
	start := time.Now()
	sweeper.CatchUp(n.Leading)
	n.timings.record(nodeinfo.EventExpire, time.Since(start))
}

// mayBuildIndexes pauses index builds while writes that add data would be rejected.
func (n *Node) mayBuildIndexes() bool {
	return n.group.Space() == raftnode.SpaceOK && n.space.MayGrow() || n.state.Version() < gate.PausedBuilds
}

// reportReads sends a follower's read samples to the leader, which uses them to choose keys to evict.
func (n *Node) reportReads() {
	if samples := n.state.Machine().TakeReads(!n.Leading()); len(samples) > 0 {
		n.group.HintLeader(samples)
	}
}

func (n *Node) expireDue() bool {
	now, known := n.group.LogTime()
	return known && n.state.ExpireDue(now)
}

func (n *Node) loadExpired(limit int, waitMax time.Duration) (ready int, waited time.Duration) {
	now, _ := n.group.LogTime()
	ready, nanos := n.state.Machine().LoadExpired(now, limit, int64(waitMax))
	return ready, time.Duration(nanos)
}

// warmCache warms the cache whenever a state machine is opened, and keeps its key index complete. It waits until the
// node has caught up, to avoid competing with the log for disk I/O. Close does not wait for the reads, which stop when
// the state machine closes.
func (n *Node) warmCache(ctx context.Context) {
	go every(time.Second, func() {
		if n.catchUp.CaughtUp() {
			n.state.Machine().WarmInfos(n.bulk.Take)
		}
	})(ctx)
	for await.Receive(ctx, n.state.Cold()) && n.catchUp.AwaitLoaded(ctx) {
		go func() { n.state.Machine().WarmCache(n.bulk.Take) }()
	}
}
