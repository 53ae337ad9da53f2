//go:build e2e

package recovery_test

import (
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
)

// TestAdviceOfRestore: restore only explains the settings that it was given.
func TestAdviceOfRestore(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "backup")
	harness.MustRun(t, "backup", "--addr", harness.StartNode(t).Addr, "--out", file)
	restore := func(flags ...string) string {
		dir := filepath.Join(t.TempDir(), "copy")
		return harness.MustRun(t, append([]string{"restore", "--from", file, "--data-dir", dir}, flags...)...)
	}
	if out := restore(); strings.Contains(out, " --") {
		t.Errorf("advice for a copy: %s", out)
	}
	harness.MustContain(t, restore("--archive", t.TempDir()), "--archive-new-line")
	harness.MustContain(t, restore("--id", "1", "--cluster", "1=127.0.0.1:1,2=127.0.0.1:2"), "have to start empty")
}
