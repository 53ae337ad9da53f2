//go:build e2e

package security_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

func TestACLFileIsNeededUntilTheClusterHasUsers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "users.acl")
	p := harness.NewNode(t, 1, "--aclfile", file)
	p.Launch()
	p.MustExitWith(t, "users.acl does not exist")

	harness.WriteFile(t, dir, "users.acl", "")
	p.Start()
	p.MustDo("ACL", "SETUSER", "default", ">secret")
	p.Kill() // only the log has the user
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	p.Start()
	awaitLogin(t, p, "default", "secret")
	mustDemandPassword(t, p)
	p.Stop()
	harness.MustRun(t, "check-config", "--data-dir", p.Dir, "--aclfile", file)
}

// A data directory does not prove that the cluster has stored its users.
func TestACLFileThatVanishesBeforeTheFirstElection(t *testing.T) {
	t.Parallel()
	file := harness.WriteFile(t, t.TempDir(), "users.acl", "user default on >secret ~* +@all\n")
	nodes := nodetest.NewCluster(t, harness.Binary, ports.Cluster, 2)
	p := &harness.Node{Process: nodes.Nodes[0]}
	p.Args = append(p.Args, "--aclfile", file)
	p.Start()
	p.Kill()
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	p.Start()
	mustDemandPassword(t, p)
	nodes.Launch()
	p.MustExitWith(t, "users.acl does not exist")
}

func TestCheckConfigReadsTheACLFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	harness.MustRun(t, "check-config", "--aclfile", harness.WriteFile(t, dir, "good.acl", "user app on >secret +get\n"))
	for _, file := range []string{
		filepath.Join(dir, "missing.acl"), harness.WriteFile(t, dir, "bad.acl", "user app +nonsense\n"),
	} {
		if out, err := harness.Run("check-config", "--aclfile", file); err == nil || !strings.Contains(out, file) {
			t.Errorf("%s: %v: %s", file, err, out)
		}
	}
}
