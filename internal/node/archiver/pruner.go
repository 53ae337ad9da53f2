package archiver

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

const (
	// roundInterval is the longest time between two rounds while there are writes.
	roundInterval = time.Minute
	// idleRoundDelay is the minimum delay after a round that deleted nothing, unless a new base snapshot appears.
	idleRoundDelay = 2 * time.Second
	// recountInterval is how often the whole timeline is relisted to pick up external changes.
	recountInterval = 24 * time.Hour
)

// pruner enforces the timeline's retention and size limits. It works in rounds, each of which measures, deletes and
// merges. It is safe for concurrent use.
type pruner struct {
	cfg     *Config
	tracker *tracker
	merger  merger

	mu        await.Mutex
	inventory *archive.Inventory
	countedAt time.Duration // when the inventory was created
	swept     bool          // Sweep has succeeded since then
	sweepErr  error
	quota     quota
	retry     await.Backoff
	last      round
}

// round is the outcome of a pruning round.
type round struct {
	at        time.Duration
	began     report
	size      archive.Size
	unsettled bool // segments were merged, and are not listed yet
	deleted   bool
	failed    bool
	blocked   bool // a base snapshot was kept because its successor is incomplete
}

// mayPrune reports whether the timeline is known to belong to this cluster. A full object store can keep the node from
// opening the archive, without saying why. A failed upload therefore also counts, since only an admitted node uploads.
func (p *pruner) mayPrune() bool {
	_, writer, problems := p.tracker.state()
	return problems.refusal.state == "" && (problems.putFailed || writer != nil && problems.ship == "")
}

// step tells the other nodes whether this one can prune. If it is the chosen pruner, it runs a round when one is due.
func (p *pruner) step(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, able := p.cfg.Group.Status(), p.mayPrune()
	p.tracker.update(func(own *report, t *problemSet) {
		own.CanPrune = able && !t.storeDown() && p.cfg.deletes() && s.Corrupt == "" && p.retry.Delay < baseRetryMax
	})
	if !p.tracker.prunes(s, p.cfg.deletes()) {
		p.tracker.update(func(own *report, t *problemSet) {
			own.Pruning = false
			t.prune = ""
		})
		return
	}
	if !able {
		return
	}
	if p.isDue(ctx) {
		_, _ = p.run(ctx, p.cfg.Keep) // the status shows the error
	}
	if p.inventory != nil && p.cfg.deletes() && !p.last.failed {
		p.watchRoom(ctx, s)
	}
}

// command prunes immediately, even if this node is not the pruner, and returns the amount deleted.
func (p *pruner) command(ctx context.Context, keep time.Duration) (archive.Size, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inventory = nil
	removed, err := p.run(ctx, keep)
	p.tracker.update(func(own *report, _ *problemSet) { own.Commands++ })
	return removed, cmp.Or(err, p.sweepErr)
}

// isOutdated reports whether the inventory must be rebuilt. It is kept after a failure, so that the next round retries
// the failed request and failing nodes do not take turns listing the whole timeline.
func (p *pruner) isOutdated(own report) bool {
	return p.inventory == nil || !own.Pruning && !p.last.failed || own.Token != p.last.began.Token
}

// isDue reports whether a round should run now. Each round costs requests to the store, so one runs only if it has
// something to measure, merge or delete.
func (p *pruner) isDue(ctx context.Context) bool {
	own, now := p.tracker.report(), p.cfg.Clock()
	written := own.Index != p.last.began.Index
	overdue := now-p.last.at >= roundInterval
	switch {
	case now < p.retry.RetryAt:
		return false
	case p.isOutdated(own), p.last.failed, p.last.unsettled:
		return true
	case own.Base != p.last.began.Base, written && overdue: // the measured size is stale
		return true
	case written && p.last.began.Index < own.Base.Index: // the previous last segment may now be prunable
		return true
	case !p.cfg.deletes(), !p.last.deleted && now-p.last.at < idleRoundDelay:
		return false
	}
	since, covered := p.inventory.CoveredSince()
	switch {
	case covered && now-since >= p.merger.grace(): // the parts of a merged segment can go
		return true
	case written && p.canMerge(own), p.quota.reached && overdue:
		return true
	case p.last.blocked && !overdue: // the last round could not delete the surplus either
		return false
	}
	return p.hasSurplus(ctx)
}

// canMerge reports whether enough segments have been shipped since the last merge, by number or by size.
func (p *pruner) canMerge(own report) bool {
	unmerged := len(p.inventory.Recent()) + int(own.Usage.Objects-p.last.size.Objects)
	return unmerged >= p.merger.parts() ||
		unmerged >= mergePartsMin && p.cfg.Log.BytesAfter(own.Usage.Merged) > segmentBytes
}

// hasSurplus reports whether anything has expired or must be deleted to free space.
func (p *pruner) hasSurplus(ctx context.Context) bool {
	size := p.tracker.report().Usage.Size
	_, covered := p.inventory.CoveredSince()
	return p.expired(p.cfg.Keep) > 0 || (covered || p.droppable() > 0) && size.Exceeds(p.target(ctx, size))
}

// run performs one round, publishes its outcome and returns the amount deleted.
func (p *pruner) run(ctx context.Context, keep time.Duration) (archive.Size, error) {
	own, now := p.tracker.report(), p.cfg.Clock()
	if p.isOutdated(own) || now-p.countedAt >= recountInterval {
		p.inventory = archive.NewInventory(p.cfg.Store, archive.ClusterID(p.cfg.Dir.Identity().ClusterID))
		p.countedAt = now
		p.swept = false
	}
	p.tracker.update(func(own *report, _ *problemSet) { own.Pruning = true })
	p.last = round{at: now, began: own}
	before := p.inventory.Removed()
	err := p.work(ctx, keep)
	removed := p.inventory.Removed().Minus(before)
	p.last.deleted = removed.Objects > 0
	p.last.failed = err != nil
	if p.last.deleted {
		p.cfg.Logger.Info("archive pruned", zap.Int64("objects", removed.Objects), zap.Int64("bytes", removed.Bytes))
	}
	switch _, _, problems := p.tracker.state(); {
	case err == nil:
		p.retry = await.Backoff{}
	case problems.storeDown(): // the shipper reports the outage; an error recorded here would linger after it
		p.retry.Fail(p.cfg.Clock(), baseRetryMin, retryMax)
		return removed, err
	default:
		p.retry.Fail(p.cfg.Clock(), baseRetryMin, baseRetryMax)
	}
	if ctx.Err() == nil {
		p.noteOutcome(cmp.Or(err, p.sweepErr))
	}
	return removed, err
}

func (p *pruner) noteOutcome(err error) {
	text := ""
	if err != nil {
		text = "prune: " + err.Error()
	}
	if _, _, problems := p.tracker.state(); err != nil && problems.prune == "" {
		p.cfg.Logger.Warn("failed to prune the archive", zap.Error(err))
	}
	p.tracker.update(func(_ *report, t *problemSet) { t.prune = text })
}

// work is the body of a round. It measures even if deletion fails, and prunes files even if the log cannot be listed.
// It merges only if deletion works, since merging would otherwise grow the archive.
func (p *pruner) work(ctx context.Context, keep time.Duration) error {
	if err := p.inventory.ListBases(ctx); err != nil {
		return err
	}
	removed := p.inventory.Removed()
	deletes := keep > 0 || p.cfg.deletes()
	var err error
	if deletes {
		err = p.expire(ctx, keep)
	}
	err = cmp.Or(err, p.measure(ctx))
	if err != nil || !deletes {
		return err
	}
	p.noteCatchingUp(p.countedAt == p.last.at)
	err = p.shrink(ctx)
	p.publish(p.last.size)
	p.noteCatchingUp(false)
	if err != nil {
		return err
	}
	p.skipGivenUp()
	if !p.swept || p.inventory.Removed() != removed {
		p.sweepErr = p.inventory.Sweep(ctx)
		p.swept = p.sweepErr == nil || errors.Is(p.sweepErr, objectstore.ErrRetained)
	}
	return p.merge(ctx)
}

func (p *pruner) noteCatchingUp(is bool) {
	p.tracker.update(func(own *report, _ *problemSet) { own.Usage.CatchingUp = is })
}

// skipGivenUp lets the shipper skip entries that precede the oldest base snapshot. This happens when a full archive
// receives a snapshot ahead of its log.
func (p *pruner) skipGivenUp() {
	bases := p.inventory.Bases()
	own := p.tracker.report()
	if len(bases) > 0 && own.Index != 0 && bases[0].Index <= own.Base.Index && p.tracker.isFull(p.cfg.Group.Status()) {
		p.tracker.advance(progress{Index: bases[0].Index - 1})
	}
}

// droppable returns the number of base snapshots with a sound successor. A snapshot that its maker has not yet reported
// does not count as one, because it may be withdrawn.
func (p *pruner) droppable() int {
	bases := p.inventory.Bases()
	reported := p.tracker.report().Base
	isSound := func(b archive.Base) bool {
		order := base{Index: b.Index, Time: b.Time.UnixMilli()}.compare(reported)
		return order < 0 || order == 0 && reported.Flaw == ""
	}
	n := len(bases) - 1
	for n > 0 && reported.Index != 0 && !isSound(bases[n]) {
		n--
	}
	return n
}

// expired returns the number of base snapshots that are older than the retention period needs, and can be dropped.
func (p *pruner) expired(keep time.Duration) int {
	if keep <= 0 {
		return 0
	}
	return min(p.inventory.Expired(p.cfg.Group.TimeOfDay().Add(-keep)), p.droppable())
}

// expire deletes the base snapshots that are not needed to restore any time within the retention period.
func (p *pruner) expire(ctx context.Context, keep time.Duration) error {
	for n := p.expired(keep); n > 0; n-- {
		dropped, err := p.inventory.DropBases(ctx, n)
		if err != nil {
			return err
		}
		if dropped {
			break
		}
		p.last.blocked = true
	}
	return p.inventory.PruneFiles(ctx)
}

// measure lists the new segments and publishes the size of the timeline.
func (p *pruner) measure(ctx context.Context) error {
	own := p.tracker.report()
	settled := max(own.Usage.Merged+1, p.cfg.Group.Status().FirstIndex) - 1
	if !p.cfg.deletes() {
		settled = own.Index
	}
	if err := p.inventory.ListLog(ctx, settled, p.cfg.Clock()); err != nil {
		return err
	}
	p.publish(own.Usage.Size)
	return nil
}

// publish replaces the earlier size estimate with the inventory's size, preserving uploads counted in the meantime.
func (p *pruner) publish(earlier archive.Size) {
	p.last.size = p.inventory.Size()
	var oldest int64
	if bases := p.inventory.Bases(); len(bases) > 0 {
		oldest = bases[0].Time.UnixMilli()
	}
	young := p.cfg.Group.TimeOfDay().Sub(time.UnixMilli(oldest)) < p.cfg.Keep
	p.tracker.update(func(own *report, _ *problemSet) {
		own.Usage.Size = own.Usage.Minus(earlier).Plus(p.last.size)
		own.Usage.Oldest = oldest
		own.Usage.Quota = p.quota.bytes
		own.Usage.Shortened = own.Usage.Shortened && young
	})
}

// shrink deletes unneeded segments, and then drops the oldest history until the timeline has room to grow.
func (p *pruner) shrink(ctx context.Context) error {
	v := p.inventory
	target := p.target(ctx, v.Size())
	if err := v.PruneLog(ctx); err != nil {
		return err
	}
	since := p.cfg.Clock()
	if !v.Size().Exceeds(target) {
		since -= p.merger.grace()
	}
	if err := v.PruneCovered(ctx, since); err != nil {
		return err
	}
	if v.Size().Exceeds(target) {
		if err := p.pruneOrphans(ctx, p.last.began.Base.Index); err != nil {
			return err
		}
	}
	for v.Size().Exceeds(target) {
		dropped, err := p.dropOldest(ctx)
		switch {
		case err != nil, !dropped && !p.quota.reached:
			return err
		case !dropped:
			// A retry could reuse the files of a failed snapshot, but leftovers from several nodes may leave no space
			// for any snapshot to complete.
			return p.pruneOrphans(ctx, Unlimited)
		}
		if err := cmp.Or(v.PruneFiles(ctx), v.PruneLog(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// pruneOrphans deletes the files of failed base snapshots before the given index.
func (p *pruner) pruneOrphans(ctx context.Context, before uint64) error {
	return p.inventory.PruneOrphans(ctx, before, func() bool {
		return p.tracker.isIdleAt(p.cfg.Group.Status(), p.last.began.Base)
	})
}

// dropOldest drops the history before the next complete base snapshot, if there is one.
func (p *pruner) dropOldest(ctx context.Context) (dropped bool, err error) {
	for n := 1; n <= p.droppable() && !dropped && err == nil; n++ {
		dropped, err = p.inventory.DropBases(ctx, n)
	}
	if !dropped {
		p.last.blocked = p.droppable() > 0
		return false, err
	}
	if p.cfg.Keep > 0 && !p.tracker.report().Usage.Shortened {
		p.cfg.Logger.Warn("the archive lacks the room for --archive-keep: giving up its oldest history")
	}
	p.tracker.update(func(own *report, _ *problemSet) { own.Usage.Shortened = true })
	return true, err
}

func (p *pruner) merge(ctx context.Context) error {
	own, writer, problems := p.tracker.state()
	if writer == nil || problems.ship != "" || !p.cfg.deletes() {
		return nil
	}
	done, err := p.merger.merge(ctx, writer, p.inventory.Recent())
	p.last.unsettled = done > own.Usage.Merged
	p.tracker.update(func(own *report, _ *problemSet) { own.Usage.Merged = max(own.Usage.Merged, done) })
	return err
}

// capacity returns the size at which the timeline will reject further segments, given its current size.
func (p *pruner) capacity(ctx context.Context, size archive.Size) archive.Size {
	capacity := size.Plus(p.cfg.disk(ctx).room(logMargin))
	capacity.Bytes = min(capacity.Bytes, cmp.Or(p.cfg.MaxBytes, Unlimited))
	if p.quota.reached { // at other times, the quota may have been raised
		capacity.Bytes = min(capacity.Bytes, p.quota.bytes)
	}
	return capacity
}

// target returns the size that leaves room for more log and for the next base snapshot.
func (p *pruner) target(ctx context.Context, size archive.Size) archive.Size {
	capacity := p.capacity(ctx, size)
	free := capacity.Over(shares)
	free.Bytes = min(free.Bytes, freeShareMax) + p.tracker.report().Base.Bytes
	return capacity.Minus(free)
}

// watchRoom updates the quota estimate and requests a base snapshot before space runs out, since log can only be pruned
// up to a snapshot.
func (p *pruner) watchRoom(ctx context.Context, s raftnode.Status) {
	own := p.tracker.report()
	full := p.tracker.isFull(s) && !errors.Is(p.sweepErr, objectstore.ErrRetained)
	p.quota.observe(p.cfg.Clock(), own.Usage.Bytes, full)
	if own.Base != p.last.began.Base || own.Index <= own.Base.Index && !full {
		return
	}
	capacity := p.capacity(ctx, own.Usage.Size)
	capacity.Bytes = min(capacity.Bytes, cmp.Or(p.quota.bytes, Unlimited))
	tail := p.inventory.Tail().Plus(own.Usage.Minus(p.last.size))
	tailIsLong := own.Index > own.Base.Index && tail.Exceeds(capacity.Over(shares))
	// If two base snapshots do not fit, a new one displaces all earlier history, so it is a last resort.
	twoFit := 2*own.Base.Bytes <= capacity.Bytes
	isStuck := full && p.droppable() == 0
	baseIsOld := p.cfg.Group.TimeOfDay().Sub(time.UnixMilli(own.Base.Time)) >= baseInterval
	if tailIsLong && twoFit || isStuck && (tailIsLong || baseIsOld) {
		p.tracker.update(func(r *report, _ *problemSet) { r.Usage.Outgrown = own.Base.Index })
	}
}
