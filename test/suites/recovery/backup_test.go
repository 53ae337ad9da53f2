//go:build e2e

package recovery_test

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// counter is a client that sets its own key to 1, 2, 3 and so on.
type counter struct {
	key   string
	acked atomic.Int64
}

func (c *counter) run(t *testing.T, p *harness.Node, stop <-chan struct{}) {
	conn, err := nodetest.Dial(p.Addr)
	if err != nil {
		t.Error(err)
		return
	}
	defer conn.Close()
	for {
		select {
		case <-stop:
			return
		case <-time.After(harness.Pace):
		}
		installs := p.Installs()
		switch _, err := conn.Do("SET", c.key, fmt.Sprint(c.acked.Load()+1)); {
		case err == nil:
			c.acked.Add(1)
		case p.SnapshotExplains(err, installs): // the same value is written again
		default:
			t.Error(err)
			return
		}
	}
}

// startCounters starts clients that write through all nodes, and waits until the key of each exists.
func startCounters(t *testing.T, c harness.Nodes) (counters []*counter, stop func()) {
	var running sync.WaitGroup
	end := make(chan struct{})
	for i := range 12 {
		n := &counter{key: fmt.Sprint("counter", i)}
		counters = append(counters, n)
		running.Go(func() { n.run(t, c[i%len(c)], end) })
	}
	stop = sync.OnceFunc(func() {
		close(end)
		running.Wait()
	})
	t.Cleanup(stop)
	nodetest.Eventually(t, "all clients have written", func() bool { return !slices.Contains(mark(counters), 0) })
	return counters, stop
}

func mark(counters []*counter) (marks []int64) {
	for _, c := range counters {
		marks = append(marks, c.acked.Load())
	}
	return marks
}

// checkBetween checks that every counter has a value that it had at some time between two marks.
func checkBetween(t *testing.T, p *harness.Node, counters []*counter, from, to []int64) {
	t.Helper()
	for i, c := range counters {
		var n int64
		if _, err := fmt.Sscan(fmt.Sprint(p.MustDo("GET", c.key)), &n); err != nil || n < from[i] || n > to[i]+1 {
			t.Errorf("node %d: %s is %d, it was between %d and %d", p.ID, c.key, n, from[i], to[i]+1)
		}
	}
}

// restoreCluster kills the nodes and prepares new ones with the same addresses, each with a directory restored from
// the backup.
func restoreCluster(t *testing.T, c harness.Nodes, backup string) harness.Nodes {
	t.Helper()
	var out harness.Nodes
	for _, old := range c {
		old.Kill()
		p := harness.NewNode(t, old.ID)
		p.Addr = old.Addr
		p.Args = append(append([]string{}, old.Args...), "--data-dir", p.Dir)
		harness.MustRun(t, append([]string{"restore", "--from", backup}, p.Args...)...)
		out = append(out, p)
	}
	return out
}

func TestBackupUnderLoad(t *testing.T) { scenario.Run(t, testBackupUnderLoad) }

func TestBackupOfProcessUnderLoad(t *testing.T) {
	t.Parallel()
	testBackupUnderLoad(t)
}

// testBackupUnderLoad takes a backup from a follower while all nodes take writes, and restores it to three nodes.
func testBackupUnderLoad(t *testing.T) {
	c := harness.StartCluster(t, "--snapshot-log-bytes", "1mb")
	leader := c.Leader(t)
	file := filepath.Join(t.TempDir(), "backup")
	counters, stop := startCounters(t, c)
	for i := range 40 {
		leader.MustDo("SET", fmt.Sprint("large", i), strings.Repeat("x", 100<<10))
	}
	before := mark(counters)
	harness.MustRun(t, "backup", "--addr", c.Others(leader)[0].Addr, "--out", file)
	after := mark(counters)
	if nodetest.Simulated() && slices.Equal(before, after) {
		t.Error("no write overlapped the backup")
	}
	stop()
	if out := harness.MustRun(t, "backup", "verify", file); !strings.Contains(out, "is whole") {
		t.Error(out)
	}
	damagedRefused(t, file)
	r := restoreCluster(t, c, file)
	if out, err := harness.Run("restore", "--from", file, "--data-dir", r[0].Dir); err == nil ||
		!strings.Contains(out, "not empty") {
		t.Errorf("a directory that is not empty: %v, %s", err, out)
	}
	for _, p := range r {
		p.Launch()
	}
	for _, p := range r {
		p.AwaitAnswer()
		if got := fmt.Sprint(p.MustDo("GET", "large39")); len(got) != 100<<10 {
			t.Errorf("node %d: a value of %d bytes", p.ID, len(got))
		}
		checkBetween(t, p, counters, before, after)
		p.MustDo("RAFT", "VERIFY")
	}
}

// startBackup starts "redoubt backup", for which the caller must wait.
func startBackup(p *harness.Node, out string, stdout io.Writer) nodetest.Run {
	p.T.Helper()
	run, err := nodetest.Invocation{
		Args:   []string{"backup", "--addr", p.Addr, "--out", out},
		Stdout: stdout,
		Stderr: p.T.Output(),
	}.Start()
	if err != nil {
		p.T.Fatal(err)
	}
	return run
}

// TestBackupOfLaggard takes a backup from a node that lags behind: the backup must contain everything
// acknowledged before it was requested.
func TestBackupOfLaggard(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		leader := c.Leader(t)
		laggard := c.Others(leader)[0]
		if nodetest.Simulated() {
			leader.LinkTo(laggard.Process).Delay(200 * time.Millisecond)
		} else {
			laggard.Freeze()
		}
		for i := range 50 {
			leader.MustDo("SET", "large", fmt.Sprint(i, strings.Repeat("x", 100<<10)))
		}
		leader.MustDo("SET", "last", "1")
		file := filepath.Join(t.TempDir(), "backup")
		backup := startBackup(laggard, file, nil)
		if laggard.Frozen() {
			laggard.Thaw()
		}
		if code := backup.Wait(); code != 0 {
			t.Fatalf("the backup exits with %d", code)
		}
		p := harness.NewNode(t, 1)
		harness.MustRun(t, "restore", "--from", file, "--data-dir", p.Dir)
		p.Start()
		if got := p.MustDo("GET", "last"); got != "1" {
			t.Errorf("the last key is %v", got)
		}
	})
}

// damagedRefused flips bits in a backup and truncates it at random places: verify and restore must refuse it.
func damagedRefused(t *testing.T, file string) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	damaged, target := filepath.Join(dir, "damaged"), filepath.Join(dir, "data")
	for i := range 10 {
		at := rand.IntN(len(data))
		bad := data[:at]
		if i%2 == 0 {
			bad = bytes.Clone(data)
			bad[at] ^= 1 << rand.IntN(8)
		}
		if err := os.WriteFile(damaged, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, args := range [][]string{
			{"backup", "verify", damaged}, {"restore", "--from", damaged, "--data-dir", target},
		} {
			if out, err := harness.Run(args...); err == nil || !strings.Contains(out, "at offset ") {
				t.Errorf("%s with damage at %d of %d: %v, %s", args[0], at, len(data), err, out)
			}
		}
		if _, err := os.Stat(target); err == nil {
			t.Errorf("a refused restore left its directory")
		}
	}
}

// TestBackupInterrupted kills the node, or terminates the command, during a backup: no partial file may be
// left.
func TestBackupInterrupted(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewNode(t, 1)
		p.Start()
		for i := range tier.Pick(8, 8, 24) {
			p.MustDo("SET", fmt.Sprint("large", i), harness.Incompressible(uint64(i), 1<<20))
		}
		dir := t.TempDir()
		if nodetest.Simulated() {
			scenario.Network().SetLatency(100 * time.Millisecond) // only the network makes a backup take time
		}
		for _, interrupt := range []func(backup nodetest.Run){
			func(backup nodetest.Run) { _ = backup.Signal(syscall.SIGTERM) },
			func(nodetest.Run) { p.Kill() },
		} {
			out, stdout := io.Pipe() // nobody drains this pipe, so that this backup never completes
			stalled := startBackup(p, "-", stdout)
			var waiting sync.WaitGroup
			waiting.Go(func() { stdout.CloseWithError(fmt.Errorf("the backup exits with %d", stalled.Wait())) })
			if _, err := out.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			file := startBackup(p, filepath.Join(dir, "backup"), nil)
			nodetest.Eventually(t, "the file is being written", func() bool {
				names, _ := os.ReadDir(dir)
				return len(names) > 0
			})
			interrupt(file)
			code := file.Wait()
			if code == 0 && nodetest.Simulated() {
				t.Error("the backup was not interrupted")
			}
			if _, err := os.Stat(filepath.Join(dir, "backup")); err == nil {
				// The backup completed before the interruption.
				harness.MustRun(t, "backup", "verify", filepath.Join(dir, "backup"))
				_ = os.Remove(filepath.Join(dir, "backup"))
			} else if code == 0 {
				t.Error("the backup succeeded without a file")
			}
			if names, _ := os.ReadDir(dir); len(names) > 0 {
				t.Errorf("%s is left", names[0].Name())
			}
			_ = stalled.Signal(syscall.SIGKILL)
			_ = out.Close()
			waiting.Wait()
		}
	})
}

// recoverFrom empties the other nodes, and waits until the cluster serves the data of the survivor.
func recoverFrom(t *testing.T, c harness.Nodes, survivor *harness.Node) {
	t.Helper()
	all := []*nodetest.Process{survivor.Process}
	for _, p := range c.Others(survivor) {
		p.DropVolume()
		all = append(all, p.Process)
	}
	harness.Recover(harness.Token(t, survivor.Process, "Recommended"), all...)
	harness.AwaitKeyCount(t, survivor.Process, 0, "absent")
}

// TestRecover turns one node of three into a new cluster after the other two are lost.
func TestRecover(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		leader := c.Leader(t)
		id := leader.RaftField("cluster")
		counters, stop := startCounters(t, c)
		nodetest.Eventually(t, "writes are taken", func() bool { return counters[0].acked.Load() > 50 })
		survivor := c.Others(leader)[0]
		out, err := harness.Run("restore", "--from", survivor.Dir, "--data-dir", t.TempDir())
		if err == nil || !strings.Contains(out, "in use") {
			t.Errorf("a running node: %v, %s", err, out)
		}
		stop()
		marks := mark(counters)
		nodetest.Eventually(t, "the survivor has everything", func() bool {
			return survivor.RaftField("applied") == leader.RaftField("applied")
		})
		survivor.Kill()
		harness.Token(t, survivor.Process, "^A  Keep the serving cluster.*Recommended")
		for _, p := range c {
			p.Kill()
		}
		survivor.Start() // one node of three has no majority
		if out, err := harness.Run("status", "--addr", survivor.Addr); err == nil ||
			!strings.Contains(out, "no leader") || strings.Count(out, "│ down") != 2 {
			t.Errorf("status of a cluster without a leader: %v\n%s", err, out)
		}
		survivor.Kill()
		recoverFrom(t, c, survivor)
		checkBetween(t, survivor, counters, marks, marks)
		if survivor.RaftField("cluster") == id {
			t.Errorf("the cluster is still %s", id)
		}
		survivor.MustDo("SET", "after", "1")
		if out := harness.MustRun(t, "status", "--addr", survivor.Addr); !strings.Contains(out, "led by node") {
			t.Error(out)
		}
	})
}

// TestRecoverUnacknowledged checks that a recovery keeps the survivor's entries that were never acknowledged.
func TestRecoverUnacknowledged(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, harness.SteadyLeader...) // the leader has to outlast its followers
		leader := c.Leader(t)
		c.AwaitKnown(t)
		leader.MustDo("SET", "acknowledged", "1")
		for _, p := range c.Others(leader) {
			p.Kill()
		}
		last := leader.RaftField("last")
		conn, err := nodetest.Dial(leader.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := conn.Send("SET", "unacknowledged", "1"); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "the write is in the log", func() bool { // a new cluster also logs entries of its own
			entries, _ := leader.Do("RAFT", "LOG", last, leader.RaftField("last"))
			return strings.Contains(fmt.Sprint(entries), "unacknowledged")
		})
		leader.Kill()
		recoverFrom(t, c, leader)
		if got := leader.MustDo("GET", "unacknowledged"); got != "1" {
			t.Errorf("GET unacknowledged: %v", got)
		}
	})
}
