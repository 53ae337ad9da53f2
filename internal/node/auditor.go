package node

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/node/audit"
	"redoubt/internal/node/datadir"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

// fullCheckSpacing is the pause after an unpaced check of all files, as a multiple of its duration.
const fullCheckSpacing = 20

// auditor has what a self-healing node needs to check its files. It is zero on other nodes.
type auditor struct {
	files *audit.FS
	// cleared is nil unless the node has resumed after damage. It is closed when all files have passed a check.
	cleared chan struct{}
}

// openAudited opens the data directory, on a file system that watches the files if the node heals itself.
func openAudited(fs vfs.FS, rand func() uint64, cfg Config) (dir *datadir.Dir, a auditor, err error) {
	if !cfg.SelfHeal {
		dir, err = datadir.Open(fs, rand, cfg.dirOptions())
		return dir, a, err
	}
	found, _ := datadir.Inspect(fs, cfg.DataDir) // Open meets the same error
	if found.Condition == datadir.Suspect {
		a.cleared = make(chan struct{})
	}
	a.files = audit.New(fs, func(path string) bool { return datadir.IsVital(cfg.DataDir, path) }, fsm.VerifyTable)
	dir, err = datadir.Open(a.files, rand, cfg.dirOptions())
	if err != nil {
		return nil, a, err
	}
	state, _ := dir.CurrentState() // Load meets the same error
	for _, name := range []string{"", datadir.LogDir, state} {
		a.files.Adopt(dir.Path(name))
	}
	return dir, a, nil
}

// onceCleared delays a task that reads the whole state. A node that has resumed in order to vote would stop at the same
// damage again.
func (a auditor) onceCleared(t task) task {
	return func(ctx context.Context) {
		if a.cleared == nil || await.Receive(ctx, a.cleared) {
			t(ctx)
		}
	}
}

// run checks the files in the background. It reads them all at once if the node has resumed after damage, or if
// snapshots fail: caches can hide a damaged table from its own node, while every snapshot inherits it. The result of
// such a search goes to found.
func (a auditor) run(ctx context.Context, stats *raftnode.Stats, found func(error)) {
	files, cleared := a.files, a.cleared
	if cleared != nil {
		files.CheckAll(ctx)
	}
	var explained uint64
	var restsUntil time.Time
	for awake := true; awake; awake = await.Sleep(ctx, files.Interval()) {
		files.Check(ctx)
		if cleared != nil && files.Finding() == nil {
			close(cleared)
			cleared = nil
		}
		start := time.Now()
		failures := stats.SnapshotsFailed.Load() + stats.SnapshotsUndelivered.Load()
		if failures == explained || start.Before(restsUntil) {
			continue
		}
		explained = failures
		if files.Finding() == nil {
			files.CheckAll(ctx)
			restsUntil = time.Now().Add(fullCheckSpacing * time.Since(start))
		}
		found(files.Finding())
	}
}

// finding returns the damage that the checks have found, or nil.
func (a auditor) finding() error { return a.files.Finding() }
