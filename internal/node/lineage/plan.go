package lineage

import (
	"context"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/node/recovery"
	"redoubt/internal/shard"
)

// Plan describes what a restore to Config.RestoreTo would do once the cluster has stopped.
type Plan struct {
	At        time.Time // see Facts.At
	Over      bool      // At may replace data
	Spent     bool      // nothing would be restored
	Shards    int       // the number of shards whose archives began before At
	LastWrite time.Time
}

// Preflight checks that every shard's archive covers the restore time and can be decrypted. It may run while the
// cluster is up. It replays nothing, and only uses the fields of cfg that describe the archive and the restore time.
// Plan.At and Plan.Over are valid even after an error.
func Preflight(ctx context.Context, cfg Config) (Plan, error) {
	plan := Plan{At: cfg.RestoreTo, Over: cfg.Over}
	all := NewWatch(cfg)
	parts, err := all.readParts(ctx)
	if err != nil {
		return plan, fmt.Errorf("the archive %s cannot be read: %w", cfg.Location, err)
	}
	if !slices.ContainsFunc(parts, func(p part) bool { return p.shard == shard.Home }) {
		return plan, fmt.Errorf("the archive %s has no history", cfg.Location)
	}
	all.others = parts
	lines := all.allLines()
	isSpent := func() bool { return all.cfg.hasSpent(lines, all.cfg.RestoreTo) || all.isSpent(all.cfg.RestoreTo) }
	all.fallBack(isSpent())
	cfg = all.cfg
	plan = Plan{At: cfg.RestoreTo, Over: cfg.Over, Spent: isSpent(), LastWrite: lines.Newest()}
	if plan.Spent {
		return plan, nil
	}
	for _, p := range parts {
		if p.shard != shard.Home && p.lines[0].Created.After(cfg.RestoreTo) {
			continue
		}
		w := Watch{cfg: cfg, own: p}
		if err := w.checkArchive(ctx); err != nil {
			return plan, fmt.Errorf("%s: %w", p.store, err)
		}
		plan.Shards++
	}
	return plan, nil
}

func (w *Watch) checkArchive(ctx context.Context) error {
	_, served, err := w.chain()
	if err != nil {
		return err
	}
	target, err := w.findTarget(ctx, served)
	if err != nil {
		return inTimes(err)
	}
	_, err = w.sample(ctx, target)
	return err
}

// sample implements archive.History.Sample for a target.
func (w *Watch) sample(ctx context.Context, target recovery.Target) (bytes int64, _ error) {
	h, err := w.history(ctx, target.Line, target.Before-1)
	if err != nil {
		return 0, err
	}
	return h.Sample(ctx, target.Before-1)
}
