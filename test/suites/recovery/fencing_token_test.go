//go:build e2e

package recovery_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/ports"
)

// TestTokensGrowAfterLoss: a fencing token that was taken before a cluster was restored or recovered is older than all
// that come after, also if the new cluster has forgotten it.
func TestTokensGrowAfterLoss(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewNode(t, 1)
		p.Start()
		file := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", p.Addr, "--out", file)
		for range 10 {
			takeToken(t, p)
		}
		last := takeToken(t, p)
		p.Kill()
		recoverFrom(t, harness.Nodes{p}, p)
		if next := takeToken(t, p); last == 0 || next <= last {
			t.Errorf("the token after recover is %d, after %d", next, last)
		}
		p.Kill()
		restored := harness.NewNode(t, 1)
		harness.MustRun(t, "restore", "--from", file, "--data-dir", restored.Dir)
		p = restored
		p.Start()
		if next := takeToken(t, p); next <= last {
			t.Errorf("the token after restore is %d, after %d", next, last)
		}
	})
}

// TestTokensGrowAfterEachRestore restores one backup twice. The nodes do that apart from each other, and still agree.
func TestTokensGrowAfterEachRestore(t *testing.T) {
	for _, version := range []string{harness.NewestVersion, "1"} {
		t.Run("version "+version, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) { testTokensGrowAfterEachRestore(t, version) })
		})
	}
}

func testTokensGrowAfterEachRestore(t *testing.T, version string) {
	c, raft := harness.Nodes{}, []string{ports.Cluster.Free(t), ports.Cluster.Free(t), ports.Cluster.Free(t)}
	for id := 1; id <= len(raft); id++ {
		c = append(c, harness.NewNode(t, id))
		c[id-1].Env = harness.CapAt(version)
	}
	c.FoundAt(raft)
	c.Leader(t)
	c.AwaitVersion(t, version)
	file := filepath.Join(t.TempDir(), "backup")
	harness.MustRun(t, "backup", "--addr", c[0].Addr, "--out", file)
	// Writes wait for the cluster version for half of the request timeout, and only then do tokens follow the
	// clock.
	for _, p := range c {
		p.Env = nil
		p.Args = append(p.Args, "--request-timeout", "30s")
	}
	var last int64
	for range 2 {
		c = restoreCluster(t, c, file)
		for _, p := range c {
			p.Launch()
		}
		for _, p := range c {
			p.AwaitAnswer()
		}
		for range 10 {
			next := takeToken(t, c[0])
			if next <= last {
				t.Fatalf("token %d after %d", next, last)
			}
			last = next
		}
		c[1].MustDo("RAFT", "VERIFY")
	}
}

// takeToken takes a lock and returns its fencing token.
func takeToken(t *testing.T, p *harness.Node) (n int64) {
	t.Helper()
	p.MustDo("SET", "lock", "me")
	if _, err := fmt.Sscan(fmt.Sprint(p.MustDo("VERSION", "lock")), &n); err != nil {
		t.Fatal(err)
	}
	return n
}
