package daemon

import (
	"context"
	"io/fs"
	"os"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/operator/dropin"
	"redoubt/internal/system/await"
)

// Together these exceed the bounds of a graceful stop, and stay below stopAllowance.
const (
	// stopUnwatched is how long a stop may take before it has to show progress.
	stopUnwatched = 15 * time.Second
	// stopSilence is how long the data directory may then stay unchanged.
	stopSilence = 10 * time.Second
)

// watchStop ends the process if its stop makes no progress before ctx ends. That is as safe as a crash. asRedis may be
// nil.
func watchStop(ctx context.Context, dir string, asRedis *dropin.Instance, logger *zap.Logger) {
	if !await.Sleep(ctx, stopUnwatched) {
		return
	}
	watchdog := time.AfterFunc(stopSilence, func() { // on its own goroutine, since reading the directory may hang too
		logger.Fatal("exiting without a clean stop: the disk hangs, or a command does not finish",
			zap.String("directory", dir), zap.Duration("unchanged", stopSilence))
	})
	defer watchdog.Stop()
	last := lastChange(dir)
	for range await.Every(ctx, time.Second) {
		changed := lastChange(dir)
		if asRedis != nil && asRedis.Progress().After(changed) {
			changed = asRedis.Progress()
		}
		if !changed.Equal(last) {
			last = changed
			watchdog.Reset(stopSilence)
		}
	}
}

// lastChange returns the latest modification time in the log and the state, which are subdirectories of dir. The
// process log may be in dir itself.
func lastChange(dir string) (latest time.Time) {
	files := os.DirFS(dir)
	names, _ := fs.Glob(files, "*/*") // the pattern is valid
	for _, name := range names {
		if info, err := fs.Stat(files, name); err == nil && info.ModTime().After(latest) {
			latest = info.ModTime()
		}
	}
	return latest
}
