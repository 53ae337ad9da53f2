package membership_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
)

func TestStopEndsWhenTheDiskIsSilent(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		leader := c.Leader(t)
		p := c.Others(leader)[0]
		p.Machine().Disk().Hang()
		leader.MustDo("SET", "k", "v")
		time.Sleep(time.Second)
		p.Signal(syscall.SIGTERM)
		progress := harness.WriteFile(t, filepath.Join(p.Dir, "log"), "progress", "")
		for range 8 {
			time.Sleep(5 * time.Second)
			if err := os.Chtimes(progress, time.Time{}, time.Now().AddDate(100, 0, 0)); err != nil || !p.Running() {
				t.Fatalf("a stop that makes progress has ended: %v", err)
			}
		}
		if code := p.AwaitExit(15 * time.Second); code != 1 {
			t.Errorf("the exit status is %d", code)
		}
		harness.MustContain(t, p.Output(), "exiting without a clean stop")
		p.Machine().Disk().Repair()
		p.Start()
		p.AwaitValue("k", "v")
	})
}
