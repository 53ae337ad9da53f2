//go:build e2e

package releases_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/raftnode"
	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// TestHeldVersion: the version stays for as long as any member holds it, even one that is down or has only just joined.
// Once the version has risen, the flag keeps no node from starting or joining.
func TestHeldVersion(t *testing.T) {
	t.Parallel()
	var c harness.Nodes
	for id := 1; id <= 3; id++ {
		c = append(c, harness.NewNode(t, id))
		c[id-1].Env = harness.CapAt(harness.ReleasedVersion)
	}
	c.Found(t)
	c.AwaitCap(t, harness.ReleasedVersion, "1,2,3")
	c[0].RestartWith(nil)
	c[1].RestartWith(nil)
	c.AwaitCap(t, harness.ReleasedVersion, "3")
	c[0].AwaitOutput(`"nodes": "3"`)
	if info := c[2].MustDo("INFO", "raft").(string); !strings.Contains(info,
		"raft_version_limit:"+harness.ReleasedVersion+"\r\nraft_version_held_by:3\r\n") {
		t.Errorf("INFO: %s", info)
	}

	c[2].Kill()
	join := func(id int) *harness.Node {
		p := harness.NewNode(t, id, "--raft-listen", ports.Cluster.Free(t), "--join", c[0].Addr,
			"--max-cluster-version", harness.ReleasedVersion)
		p.Start()
		return p
	}
	remove := func(id string) {
		nodetest.Eventually(t, "RAFT REMOVE", func() bool {
			_, err := c[0].Do("RAFT", "REMOVE", id)
			return err == nil
		})
	}
	c[2] = join(4)
	c.AwaitCap(t, harness.ReleasedVersion, "3,4")
	remove("3")
	c.AwaitCap(t, harness.ReleasedVersion, "4")
	c[0].MustDo("SET", "key", "value")
	remove("4")
	c[:2].AwaitCap(t, harness.NewestVersion, "")

	c[1].RestartWith(harness.CapAt(harness.ReleasedVersion))
	c[2] = join(5)
	for _, p := range c[1:] {
		p.AwaitOutput("max-cluster-version has no effect")
		if got := p.MustDo("GET", "key"); got != "value" {
			t.Errorf("node %d has %v", p.ID, got)
		}
	}
	c.AwaitCap(t, harness.NewestVersion, "")
}

// TestRecoveryKeepsRisenVersion: the entry that raised the version is only in the log of the survivor. The new cluster
// must not claim the older version, or it would admit older builds to a state that they misread.
func TestRecoveryKeepsRisenVersion(t *testing.T) {
	t.Parallel()
	p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
	p.RestartWith(harness.CapAt(harness.ReleasedVersion))
	harness.Nodes{p}.AwaitCap(t, harness.ReleasedVersion, "1")
	p.RestartWith(nil)
	harness.Nodes{p}.AwaitCap(t, harness.NewestVersion, "")
	p.Kill()
	volume := p.SnapshotVolume()
	p.DropVolume()
	harness.MustRun(t, "restore", "--from", volume, "--data-dir", p.Dir)
	p.RestartWith(harness.CapAt(harness.ReleasedVersion))
	p.MustDo("SET", "key", "value")
	if holders := p.RaftField("version_held_by"); holders != "" {
		t.Errorf("the version is said to be held by %s", holders)
	}
}

func TestUnknownVersionLimit(t *testing.T) {
	t.Parallel()
	out := harness.ExitOutput(harness.NewNode(t, 1, "--max-cluster-version", fmt.Sprint(raftnode.VersionMax+1)))
	if !strings.Contains(out, "must be from "+harness.ReleasedVersion+" to "+harness.NewestVersion) {
		t.Errorf("the node ends with %s", out)
	}
}

// TestOldVersionLimit: an operator who caps the version for an older release keeps a directory that it can open.
func TestOldVersionLimit(t *testing.T) {
	t.Parallel()
	dir, _ := firstrelease.Directory(t)
	p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
	if err := os.Rename(dir, p.Dir); err != nil {
		t.Fatal(err)
	}
	before := describeFiles(t, p.Dir)
	for _, version := range []int{gate.First, gate.Released - 1} {
		p.Env = append(harness.CapAt(fmt.Sprint(version)), nodetest.OldVersionsVariable+"=")
		harness.MustNotStart(t, p, "cannot be rolled back that far")
	}
	if after := describeFiles(t, p.Dir); !slices.Equal(before, after) {
		t.Errorf("the directory was %q, and is %q", before, after)
	}
}

// describeFiles returns the name, mode, size and modification time of everything in a directory.
func describeFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := filepath.Walk(dir, func(name string, info os.FileInfo, err error) error {
		if err == nil {
			files = append(files, fmt.Sprint(name, info.Mode(), info.Size(), info.ModTime()))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// TestRollback returns from this build to the last release.
func TestRollback(t *testing.T) {
	t.Parallel()
	r := firstrelease.Last
	old := r.Program(t)
	t.Run("cluster", func(t *testing.T) { testClusterReturns(t, r, old) })
	t.Run("single", func(t *testing.T) { testSingleNodeReturns(t, r, old) })
}

// testClusterReturns upgrades three nodes under load while they hold the version, and returns each of them to the
// release. This build also writes an archive, which the release continues.
func testClusterReturns(t *testing.T, r firstrelease.Release, old string) {
	version, archive := fmt.Sprint(r.Version), t.TempDir()
	archived := []string{"REDOUBT_ARCHIVE=" + archive}
	var c harness.Nodes
	for id := 1; id <= 3; id++ {
		p := harness.NewNode(t, id, "--snapshot-log-bytes", "256kb")
		p.Program, p.Env = old, append(harness.CapAt(version), archived...)
		c = append(c, p)
	}
	c.Found(t)
	c.AwaitVersion(t, version)
	// TestReleaseUpgrade takes a node back under the two costliest logs.
	load := startUpgradeLoad(t, c,
		slices.DeleteFunc(r.Logs(t), func(l firstrelease.Log) bool { return l.Name == "large" || l.Name == "search" }))
	stop := func(p *harness.Node) {
		load.killing.Store(true) // a release that stops may refuse the last calls of its clients
		p.Signal(syscall.SIGTERM)
	}
	for _, p := range c {
		load.exchange(p, stop, harness.Binary)
	}
	c.AwaitCap(t, version, "1,2,3")
	load.lead(c[0])
	load.miss(c[2]) // so that this build has written all of its state
	load.compare()

	// The release is the only node that can win the election: the other one that runs lacks a write.
	load.kill(c[1])
	load.goOn(50)
	load.kill(c[0])
	load.kill(c[2])
	c[0].Program = old
	c[0].Launch()
	c[1].Launch()
	c[0].AwaitOutput(`"role": "leader"`)
	c[2].Start()
	load.goOn(100)
	load.compare()

	load.exchange(c[2], load.kill, old)
	load.lead(c[1])
	load.exchange(c[1], stop, old)
	load.compare()
	c.AwaitVersion(t, version)

	for _, p := range c {
		p.Env = archived
		load.exchange(p, stop, harness.Binary)
	}
	c.AwaitCap(t, harness.NewestVersion, "")
	load.end()
	for _, p := range c {
		p.MustDo("RAFT", "VERIFY")
		harness.CheckWrites(t, p, load.writers)
	}
	load.compare()
	c[0].AwaitArchive()
	restored := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
	harness.MustRun(t, "restore", "--from", archive, "--data-dir", restored.Dir)
	restored.Start()
	harness.CheckWrites(t, restored, load.writers)
}

// testSingleNodeReturns lets this build found a node that holds the version. The release takes over its directory, its
// backup, and the directories that this build restores and recovers.
func testSingleNodeReturns(t *testing.T, r firstrelease.Release, old string) {
	version := fmt.Sprint(r.Version)
	node := func(program string) *harness.Node {
		p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--snapshot-log-bytes", "256kb")
		p.Program, p.Env = program, harness.CapAt(version)
		return p
	}
	p := node(harness.Binary)
	p.Start()
	load := startUpgradeLoad(t, harness.Nodes{p}, r.Logs(t))
	p.MustDo("RAFT", "SNAPSHOT")
	load.exchange(p, load.kill, old)
	load.exchange(p, load.kill, harness.Binary)
	load.end()
	p.MustDo("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-flushall")
	backup := filepath.Join(t.TempDir(), "backup")
	harness.MustRun(t, "backup", "--addr", p.Addr, "--out", backup)
	p.Kill()

	restoredByOld := node(old)
	restored := node(harness.Binary)
	recovered := node(harness.Binary)
	if out, err := exec.Command(old, "restore", "--from", backup, "--data-dir",
		restoredByOld.Dir).CombinedOutput(); err != nil {
		t.Fatalf("the release restores: %v: %s", err, out)
	}
	harness.MustRun(t, "restore", "--from", backup, "--data-dir", restored.Dir)
	harness.MustRun(t, "restore", "--from", p.Dir, "--data-dir", recovered.Dir)
	for _, p := range []*harness.Node{restored, recovered} {
		p.Start()
		p.MustDo("SET", "key", "value")
		p.Kill()
	}
	for _, p := range []*harness.Node{p, restoredByOld, restored, recovered} {
		p.Program = old
		p.Start()
		p.MustDo("SET", "key", "value")
		p.MustDo("RAFT", "VERIFY")
		harness.CheckWrites(t, p, load.writers)
		if users := p.MustDo("ACL", "USERS").([]any); !slices.Contains(users, any("app")) {
			t.Errorf("the users are %v", users)
		}
		p.Kill()
	}
}
