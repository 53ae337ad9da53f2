//go:build e2e

package releases_test

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// TestUpgradeWithoutSecret takes the steps of the changelog, under load, for a cluster whose Raft ports are open.
func TestUpgradeWithoutSecret(t *testing.T) {
	t.Parallel()
	const secret = "what all nodes of the cluster know\n"
	t.Run("by hand", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		file := harness.WriteFile(t, dir, "secret", secret+"none\n")
		upgradeOpenCluster(t, "REDOUBT_CLUSTER_SECRET_FILE="+file, func(c harness.Nodes) {
			harness.WriteFile(t, dir, "secret", secret)
			for _, p := range c {
				harness.AwaitLine(p, "reloaded changed files")
			}
		})
	})
	t.Run("as in Compose", func(t *testing.T) {
		t.Parallel()
		upgradeOpenCluster(t, "REDOUBT_AUTO_SECRET_FILE="+filepath.Join(t.TempDir(), "secret"), func(c harness.Nodes) {
			for _, p := range c {
				harness.AwaitLine(p, "has forgotten the former one")
			}
		}, "--secret-rollover", "--self-heal")
	})
}

// upgradeOpenCluster restarts each node with the new build and a variable. After finish, the secret must be required.
func upgradeOpenCluster(t *testing.T, variable string, finish func(harness.Nodes), args ...string) {
	const closedSince = 7 // the cluster version of the first release that needs a secret
	old := firstrelease.LastBefore(closedSince).Program(t)
	c := harness.NewFounders(t, args...)
	for _, p := range c {
		_, port, _ := net.SplitHostPort(harness.RaftAddr(p.Process))
		p.Args[slices.Index(p.Args, "--raft-listen")+1] = "0.0.0.0:" + port
		p.Program = old
		p.Launch()
	}
	var writers []*harness.Writer
	var progress atomic.Int64
	var writing sync.WaitGroup
	stop := make(chan struct{})
	endWrites := sync.OnceFunc(func() {
		close(stop)
		writing.Wait()
	})
	defer endWrites()
	writing.Go(func() { writers = harness.WriteUntil(c, 1, "k", stop, &progress) })
	harness.AwaitProgress(t, &progress, 20)
	for _, p := range c {
		p.Stop()
		p.Program = harness.Binary
		harness.MustNotStart(t, p, "anyone who reaches the Raft port")
		harness.AwaitProgress(t, &progress, 20) // the other two are a majority, whatever their builds
		p.Env = []string{variable}
		p.Start()
		p.MustWrite("INCR", "upgraded")
	}
	finish(c)
	harness.AwaitProgress(t, &progress, 20)
	endWrites()
	harness.CheckWrites(t, c[0], writers)

	stranger := harness.NewMember(t, 4, c[0].Addr)
	stranger.Launch()
	nodetest.Eventually(t, "a node without the secret is refused", func() bool {
		return strings.Contains(stranger.Output(), "this cluster has a secret")
	})
}
