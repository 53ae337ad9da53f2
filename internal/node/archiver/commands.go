package archiver

import (
	"cmp"
	"context"
	"errors"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/system/await"
)

// baseTimeout is how long MakeBase waits while this node fails and no node writes a base. It covers the longest pause
// of the shipper, after which a repaired store is used again.
const baseTimeout = 2 * retryMax

// MakeBase has one of the nodes make a base, waits for that base, and returns its index.
func (a *Archiver) MakeBase(ctx context.Context) (uint64, error) {
	if _, writer, _ := a.tracker.state(); writer == nil {
		return 0, a.whyUnable()
	}
	done := a.RequestBase()
	began := a.cfg.Clock()
	busyAt := began
	for range await.Every(ctx, StepInterval) {
		s := a.Status()
		switch {
		case done():
			return a.tracker.report().Base.Index, nil
		case a.tracker.anyone(a.cfg.Group.Status(), func(r report) bool { return r.WritingBase }):
			busyAt = a.cfg.Clock()
		case s.State == nodeinfo.ArchiveFailing && a.cfg.Clock()-began > baseTimeout,
			a.cfg.Clock()-busyAt > 2*baseRetryMax:
			return 0, errors.New(cmp.Or(s.Error, "no node makes the base") + "; the nodes keep trying")
		}
	}
	return 0, ctx.Err()
}

// PruneNow prunes the line at once, and returns the size of what it has deleted. Unless keep is 0, it replaces
// Config.Keep.
func (a *Archiver) PruneNow(ctx context.Context, keep time.Duration) (archive.Size, error) {
	if !a.pruner.mayPrune() {
		return archive.Size{}, a.whyUnable()
	}
	return a.pruner.command(ctx, cmp.Or(keep, a.cfg.Keep))
}

func (a *Archiver) whyUnable() error {
	if a.cfg.Store == nil {
		return errors.New("this node has no --archive")
	}
	return errors.New(cmp.Or(a.Status().Error, "this node has not opened the archive yet"))
}
