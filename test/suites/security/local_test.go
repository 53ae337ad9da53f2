//go:build e2e

package security_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
)

// The node's directory holds a file of the operator, so it keeps its mode, like a volume that belongs to root.
func TestFilesAreOwnerOnly(t *testing.T) {
	t.Parallel()
	p, restored := harness.NewNode(t, 1), harness.NewNode(t, 1)
	if err := os.MkdirAll(filepath.Join(p.Dir, "notes"), 0o700); err != nil {
		t.Fatal(err)
	}
	p.Start()
	p.MustDo("SET", "key", "value")
	p.MustDo("SAVE")
	backup := filepath.Join(t.TempDir(), "backup")
	harness.MustRun(t, "backup", "--addr", p.Addr, "--out", backup)
	harness.MustRun(t, "restore", "--from", backup, "--data-dir", restored.Dir)
	p.Kill()
	for _, dir := range []string{p.Dir, restored.Dir} {
		err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if err == nil && path != dir && info.Mode()&0o077 != 0 {
				t.Errorf("%s has the mode %v", path, info.Mode())
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestProcessListHasNoPassword(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has /proc")
	}
	p := harness.StartNode(t, "--masterauth=hunter2", "--requirepass", "hunter2")
	shown, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.Cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(shown), "hunter2") || !strings.Contains(string(shown), p.Addr) {
		t.Errorf("the process list shows %q", shown)
	}
	got := harness.MustRun(t, "call", "--addr", p.Addr, "--password", "hunter2", "CONFIG", "GET", "masterauth")
	harness.MustContain(t, got, "hunter2")
}
