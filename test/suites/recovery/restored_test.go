//go:build e2e

package recovery_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

const awaitsFounders = "waits for a majority of its initial members"

// idleFounders prepares three founders without starting them, and returns their --cluster.
func idleFounders(t *testing.T, args ...string) (c harness.Nodes, list string) {
	prepared := nodetest.NewCluster(t, "", ports.Cluster, 3, args...)
	for _, p := range prepared.Nodes {
		c = append(c, &harness.Node{Process: p})
	}
	return c, fmt.Sprintf("1=%s,2=%s,3=%s", prepared.Peers[0], prepared.Peers[1], prepared.Peers[2])
}

// backupOfKey returns the backup of a single node on which "key" is "saved".
func backupOfKey(t *testing.T, args ...string) string {
	p := harness.NewNode(t, 1, args...)
	p.Start()
	defer p.Kill()
	p.MustDo("SET", "key", "saved")
	file := filepath.Join(t.TempDir(), "backup")
	harness.MustRun(t, "backup", "--addr", p.Addr, "--out", file)
	return file
}

// expectHeld waits until a node follows a leader and names the reason, and checks that the node neither reads nor
// writes.
func expectHeld(p *harness.Node, reason string) {
	p.T.Helper()
	nodetest.Eventually(p.T, "the node "+reason, func() bool {
		reply, err := p.Do("GET", "key")
		if err == nil {
			p.T.Fatalf("node %d has served %v", p.ID, reply)
		}
		return strings.Contains(err.Error(), reason) && p.RaftField("leader") != "0"
	})
	p.AwaitCaughtUp()
	for _, call := range [][]string{
		{"GET", "key"}, {"SET", "key", "early"}, {"KEYS", "*"}, {"LPOP", "list"}, {"FLUSHALL"},
		{"EVAL", "return redis.call('GET', 'key')", "0"},
	} {
		reply, err := p.Do(call...)
		if err == nil || !strings.HasPrefix(err.Error(), "CLUSTERDOWN The restored cluster") {
			p.T.Errorf("%v on node %d: %v, %v", call, p.ID, reply, err)
		}
	}
}

// expectRestored waits until the nodes vote under their own ids, and checks the value of "key".
func expectRestored(t *testing.T, c harness.Nodes, want string) {
	t.Helper()
	for _, p := range c {
		nodetest.Eventually(t, fmt.Sprintf("node %d votes and serves", p.ID), func() bool {
			status := p.RaftStatus()
			return status["id"] == fmt.Sprint(p.ID) && status["role"] != "learner" && status["restore_awaits"] == ""
		})
		if got := p.MustDo("GET", "key"); got != want {
			t.Errorf("node %d has %v, not %s", p.ID, got, want)
		}
	}
}

func TestRestoredNodeServesOnlyWithMajority(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c, _ := idleFounders(t, "--self-heal")
		restored, web := c[1], ports.Cluster.Free(t)
		// Only its address says that the node is founder 2. Its directory says 1.
		raft := restored.Args[slices.Index(restored.Args, "--raft-listen")+1]
		restored.Args = append(restored.Args, "--http-listen", web, "--id=0", "--raft-advertise", raft)
		harness.MustRun(t, "restore", "--from", backupOfKey(t), "--data-dir", restored.Dir)
		for range 2 {
			restored.Kill()
			restored.Start()
			expectHeld(restored, awaitsFounders)
		}
		site := "http://" + web
		if status, text := harness.WebRequest(t, http.MethodGet, site+"/readyz"); status == http.StatusOK ||
			!strings.Contains(text, awaitsFounders) {
			t.Errorf("/readyz: %d %s", status, text)
		}
		if status, text := harness.WebRequest(t, http.MethodGet, site+"/healthz"); status != http.StatusOK {
			t.Errorf("/healthz: %d %s", status, text)
		}
		if out, err := harness.Run("status", "--addr", restored.Addr); err == nil ||
			!strings.Contains(out, awaitsFounders) {
			t.Errorf("status: %v, %s", err, out)
		}
		nodetest.Eventually(t, "the log has the reason", func() bool {
			return strings.Contains(restored.Output(), awaitsFounders)
		})

		c[2].Launch()
		expectRestored(t, c[1:], "saved")
		restored.MustDo("SET", "key", "later")
		c[0].Launch()
		expectRestored(t, c, "later")

		// The hold has ended for good, even if the node is the only voter again.
		restored.MustDo("RAFT", "DEMOTE", "1")
		restored.MustDo("RAFT", "DEMOTE", "3")
		for _, p := range c {
			p.Kill()
		}
		restored.Start()
		expectRestored(t, harness.Nodes{restored}, "later")
	})
}

func TestFoundersKeepTheirIDsAfterRestore(t *testing.T) {
	for name, tc := range map[string]struct {
		args     []string
		withList bool
	}{
		"alone":                 {},
		"at the first version":  {args: []string{"--max-cluster-version=1"}},
		"with the list, strict": {args: []string{"--self-heal"}, withList: true},
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) { testFoundersKeepTheirIDsAfterRestore(t, tc.args, tc.withList) })
		})
	}
}

func testFoundersKeepTheirIDsAfterRestore(t *testing.T, args []string, withList bool) {
	c, list := idleFounders(t, args...)
	restore := []string{"restore", "--from", backupOfKey(t, args...), "--data-dir", c[2].Dir, "--id=3"}
	if withList {
		restore = append(restore, "--cluster", list)
	}
	harness.MustRun(t, restore...)
	c[2].Launch()
	if !withList { // founders without --self-heal do not wait for an absent node
		c[2].AwaitAnswer()
	}
	c[0].Launch()
	c[1].Launch()
	expectRestored(t, c, "saved")
	c[0].Kill()
	c[0].Launch()
	expectRestored(t, c, "saved")
}

// The directory has served alone before it is copied, so the copies also have a log.
func TestOnlyOneOfTwoRestoredDirectoriesServes(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c, _ := idleFounders(t, "--self-heal")
		alone := harness.NewNode(t, 1)
		harness.MustRun(t, "restore", "--from", backupOfKey(t), "--data-dir", alone.Dir)
		alone.Start()
		alone.MustDo("APPEND", "key", " and seen")
		alone.Kill()
		archive := t.TempDir()
		c[1].Args = append(c[1].Args, "--archive", archive)
		for _, p := range c[:2] {
			if err := os.CopyFS(p.Dir, os.DirFS(alone.Dir)); err != nil {
				t.Fatal(err)
			}
		}
		c[0].Start()
		c[2].Launch()
		expectRestored(t, c.Others(c[1]), "saved and seen")
		c[2].Kill()
		c[0].Kill()
		c[1].Start()
		expectHeld(c[1], awaitsFounders)
		c[0].Launch()
		c[2].Launch()
		// Otherwise a founder that loses its volume could join the second copy.
		if c[1].AwaitExit(nodetest.Patience) == 0 || !strings.Contains(c[1].LastOutput(), "has gone into service") {
			t.Fatalf("the second copy: %s", c[1].LastOutput())
		}
		if files, err := os.ReadDir(archive); err != nil || len(files) > 0 {
			t.Errorf("the copy without a majority has archived %v, %v", files, err)
		}
	})
}

func TestRestoredClusterAwaitsItsBase(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		obstacle := filepath.Join(t.TempDir(), "volume")
		if err := os.WriteFile(obstacle, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		c, _ := idleFounders(t, "--self-heal", "--archive", filepath.Join(obstacle, "archive"))
		harness.MustRun(t, "restore", "--from", backupOfKey(t), "--data-dir", c[0].Dir)
		c[0].Args = append(c[0].Args, "--archive-new-line")
		for _, p := range c {
			p.Launch()
		}
		for _, p := range c {
			expectHeld(p, "waits for its first base")
		}
		if err := os.Remove(obstacle); err != nil {
			t.Fatal(err)
		}
		expectRestored(t, c, "saved")
	})
}

func TestFoundersJoinRecoveredGuest(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c, list := idleFounders(t, "--self-heal")
		raft := ports.Cluster.Free(t)
		guest := harness.NewNode(t, 4, "--self-heal", "--cluster", list,
			"--raft-listen", raft, "--raft-advertise", raft)
		all := append(harness.Nodes{guest}, c...)
		for _, p := range all {
			p.Args = append(p.Args, "--join", c[0].Addr+","+guest.Addr)
			p.Launch()
		}
		c[0].AwaitAnswer()
		c[0].MustDo("SET", "key", "saved")
		expectRestored(t, all, "saved")
		for _, p := range all {
			p.Kill()
		}
		harness.Recover(harness.Token(t, guest.Process, "Recommended"), guest.Process)
		guest.AwaitAnswer()
		expectHeld(guest, awaitsFounders)
		for _, p := range c[:2] {
			p.DropVolume()
			p.Launch()
		}
		expectRestored(t, all.Others(c[2]), "saved")
		guest.MustDo("SET", "key", "later")
	})
}

func TestDirectoryWithoutEntriesIsRestoredButNotRecovered(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c, _ := idleFounders(t)
		p := c[0]
		p.Start()
		nodetest.Eventually(t, "the founder has opened its data", func() bool { return p.RaftField("last") == "1" })
		p.Kill()
		harness.MustContain(t, harness.Plan(p.Process), "there is nothing to choose from")
		out, err := harness.Run("restore", "--from", p.Dir, "--data-dir", t.TempDir())
		if err == nil || !strings.Contains(out, "has never held an acknowledged entry") {
			t.Fatalf("restore: %v, %s", err, out)
		}
		harness.MustRun(t, "restore", "--from", backupOfKey(t), "--data-dir", p.Dir)
		p.Start()
		expectHeld(p, awaitsFounders)
		p.MustDo("RAFT", "REMOVE", "2")
		p.MustDo("RAFT", "REMOVE", "3")
		expectRestored(t, harness.Nodes{p}, "saved")
	})
}

func TestPlanComparesStoppedNodeWithArchive(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive, behind := t.TempDir(), t.TempDir()
		p := harness.NewNode(t, 1, "--archive", archive, "--raft-listen", ports.Cluster.Free(t))
		p.Start()
		p.MustDo("SET", "key", "early")
		file := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", p.Addr, "--out", file)
		p.Kill()
		if out, err := harness.Run("restore", "--from", file, "--data-dir", p.Dir); err == nil ||
			!strings.Contains(out, "is not empty") {
			t.Fatalf("restore over data: %v, %s", err, out)
		}
		if err := os.CopyFS(behind, os.DirFS(p.Dir)); err != nil {
			t.Fatal(err)
		}
		p.Start()
		p.MustDo("SET", "key", "late")
		p.AwaitArchive()
		p.Kill()
		for _, tc := range []struct{ dir, archive, want string }{
			{behind, archive, "(in timeline"},
			{p.Dir, archive, "A  Keep " + harness.RaftAddr(p.Process)},
			{p.Dir, t.TempDir(), "Not seen: the archive"},
		} {
			harness.MustContain(t, harness.Plan(p.Process, "--data-dir", tc.dir, "--archive", tc.archive), tc.want)
		}
	})
}
