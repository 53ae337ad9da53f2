// Package partition creates network partitions between real processes. Each node runs in its own network namespace, and
// a bridge connects them. The whole setup lives in namespaces that the test creates, so it does not affect the host and
// disappears when the test ends.
package partition

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"redoubt/test/tier"
)

// Environment variables of the tests. insideVariable is set for the process inside the namespaces. With
// RequiredVariable set, a test fails instead of being skipped if the machine can't create namespaces.
const (
	insideVariable   = "REDOUBT_TEST_NAMESPACE"
	RequiredVariable = "REDOUBT_TEST_NAMESPACE_REQUIRED"
)

// Inside reports whether the test runs in its own namespaces. If not, it runs the test again inside new
// namespaces, as a process with the given additional arguments, and reports the result; the caller then just
// returns. If the machine can't create namespaces, the test is skipped with the reason, or fails if
// RequiredVariable is set. The first tier always skips it.
func Inside(t *testing.T, args ...string) bool {
	t.Helper()
	if os.Getenv(insideVariable) != "" {
		return true
	}
	tier.E2E(t)
	for _, tool := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(tool); err != nil {
			skipOrFail(t, "%v: install iproute2 and nftables", err)
		}
	}
	words := append([]string{"-test.run=^" + t.Name() + "$", "-test.v"}, args...)
	if end, ok := t.Deadline(); ok {
		words = append(words, "-test.timeout="+(time.Until(end)-5*time.Second).String())
	}
	cmd := exec.Command(os.Args[0], words...)
	cmd.Env = append(os.Environ(), insideVariable+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{ // as PID 1 in there it takes all other processes with it when it ends
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
	}
	if os.Getuid() != 0 { // some systems let every user be root in a user namespace
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	var out bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &out
	runtime.LockOSThread() // Pdeathsig is sent when this thread ends, not the process
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		skipOrFail(t, "no namespaces: %v", err)
	}
	err := cmd.Wait()
	t.Logf("within namespaces:\n%s", out.String())
	switch {
	case err != nil:
		t.Error(err)
	case !strings.Contains(out.String(), "--- PASS: "+t.Name()+" "):
		skipOrFail(t, "it did not run within namespaces, see above")
	}
	return false
}

// skipOrFail skips a test that the machine can't run, or fails it if RequiredVariable is set.
func skipOrFail(t *testing.T, format string, args ...any) {
	t.Helper()
	reason := fmt.Sprintf(format, args...)
	if os.Getenv(RequiredVariable) != "" {
		t.Fatalf("this machine can't cut networks: %s", reason)
	}
	t.Skipf("this machine can't cut networks: %s", reason)
}

// prepare makes the mounts private to the namespace and mounts an empty /run, where ip keeps the names of
// network namespaces.
func prepare() error {
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	if err := syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("mount /run: %w", err)
	}
	return nil
}
