package disk

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

type slowFile struct{ vfs.File }

func (slowFile) Sync() error {
	time.Sleep(3 * time.Second)
	return nil
}

func TestWatchdogCountsFromTheLastProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := new(Watchdog)
		f := watchedFile{File: slowFile{}, watchdog: w}
		go func() {
			for range 30 {
				_ = f.Sync()
			}
		}()
		for _, want := range []time.Duration{2 * time.Second, 0} {
			time.Sleep(62 * time.Second)
			if got := w.Stalled(); got != want {
				t.Errorf("stalled for %v, want %v", got, want)
			}
		}
	})
}
