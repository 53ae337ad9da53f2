package cluster_test

import (
	"fmt"
	"math/rand"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// TestKillLeader kills leaders while all nodes take writes.
func TestKillLeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	stop := make(chan struct{})
	done := make(chan []*harness.Writer)
	var progress atomic.Int64
	go func() { done <- harness.WriteUntil(c, 3, "k", stop, &progress) }()
	for range 3 {
		harness.AwaitProgress(t, &progress, 300)
		p := c.Leader(t)
		p.Kill()
		killed := time.Now()
		harness.AwaitProgress(t, &progress, 10)
		t.Logf("writes went on %v after the leader was killed", time.Since(killed).Round(time.Millisecond))
		p.Start()
	}
	harness.AwaitProgress(t, &progress, 300)
	close(stop)
	writers := <-done
	for _, p := range c {
		harness.CheckWrites(t, p, writers)
	}
}

// TestKillAll kills all nodes at once during writes and snapshots.
func TestKillAll(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	for _, fsync := range []string{"always", "everysec"} {
		t.Run(fsync, func(t *testing.T) { killAll(t, fsync) })
	}
}

func killAll(t *testing.T, fsync string) {
	c := harness.StartCluster(t, "--snapshot-log-bytes", "64kb", "--appendfsync", fsync)
	nodetest.Eventually(t, "the setting holds", func() bool {
		return strings.Contains(fmt.Sprint(c[1].MustDo("CONFIG", "GET", "appendfsync")), fsync)
	})
	var all []*harness.Writer
	for round := range 3 {
		stop := make(chan struct{})
		done := make(chan []*harness.Writer)
		var progress atomic.Int64
		go func() { done <- harness.WriteUntil(c, 4, fmt.Sprint("r", round), stop, &progress) }()
		harness.AwaitProgress(t, &progress, 600)
		for _, p := range c {
			_ = p.Cmd.Process.Kill()
		}
		close(stop)
		all = append(all, <-done...)
		for _, p := range c {
			<-p.Exited
			p.Launch()
		}
		for _, p := range c {
			p.AwaitAnswer()
		}
	}
	for _, p := range c {
		harness.CheckWrites(t, p, all)
	}
}

// TestKillSingle kills a node without peers. As in a shell, the next one starts before the system has ended the last.
func TestKillSingle(t *testing.T) {
	t.Parallel()
	p := harness.NewNode(t, 1)
	p.Args = append(p.Args, "--raft-listen", ports.Cluster.Free(t))
	p.Start()
	var all []*harness.Writer
	for round := range 3 {
		stop := make(chan struct{})
		done := make(chan []*harness.Writer)
		var progress atomic.Int64
		go func() { done <- harness.WriteUntil(harness.Nodes{p}, 10, fmt.Sprint("r", round), stop, &progress) }()
		harness.AwaitProgress(t, &progress, 600)
		killed := p.Exited
		p.Signal(syscall.SIGKILL)
		close(stop)
		p.Launch()
		<-killed
		all = append(all, <-done...)
		p.AwaitAnswer()
	}
	harness.CheckWrites(t, p, all)
}

// TestPausedLeader stops the leader with SIGSTOP until the others have elected a new leader and changed a
// value. Then it continues the old leader and reads through an old connection: the reply must not be stale.
func TestPausedLeader(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	for _, mode := range []string{"lease", "linearizable"} {
		t.Run(mode, func(t *testing.T) {
			c := harness.StartCluster(t, "--reads", mode)
			for round := range 4 {
				old := c.Leader(t)
				old.MustDo("SET", "value", fmt.Sprint("old ", round))
				var waiting []*nodetest.Conn
				for range 8 {
					conn, err := nodetest.Dial(old.Addr)
					if err != nil {
						t.Fatal(err)
					}
					defer conn.Close()
					if _, err := conn.Do("GET", "value"); err != nil {
						t.Fatal(err)
					}
					waiting = append(waiting, conn)
				}
				old.Suspend()
				fresh := fmt.Sprint("new ", round)
				c.Others(old)[round%2].MustDo("SET", "value", fresh) // blocks until a new leader is elected
				for _, conn := range waiting {
					if err := conn.Send("GET", "value"); err != nil {
						t.Fatal(err)
					}
				}
				old.Signal(syscall.SIGCONT)
				for _, conn := range waiting {
					if reply, err := conn.Receive(); err == nil && reply != fresh {
						t.Fatalf("round %d: the old leader answered %v after %q was acknowledged", round, reply, fresh)
					}
				}
			}
		})
	}
}

// TestPausesUnderLoad pauses random nodes for random times while clients write and read a register through
// all nodes. Reads must never go back in time.
func TestPausesUnderLoad(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	c.Leader(t).MustDo("SET", "register", "0")
	var acked atomic.Int64
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		writeRegister(c, &acked, stop)
	})
	var reads [3]int
	for i, p := range c {
		wg.Go(func() {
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
				least := acked.Load()
				reply, err := conn.Do("GET", "register")
				if err != nil {
					continue
				}
				if got, _ := strconv.ParseInt(reply.(string), 10, 64); got < least {
					t.Errorf("node %d read %d after %d was acknowledged", p.ID, got, least)
					return
				}
				reads[i]++
			}
		})
	}
	rnd := rand.New(rand.NewSource(1))
	for range 6 {
		harness.AwaitProgress(t, &acked, 50)
		p := c[rnd.Intn(3)]
		p.Signal(syscall.SIGSTOP)
		time.Sleep(time.Duration(rnd.Intn(1500)) * time.Millisecond) // the duration of the pause
		p.Signal(syscall.SIGCONT)
	}
	harness.AwaitProgress(t, &acked, 50)
	close(stop)
	wg.Wait()
	for i, n := range reads {
		if n == 0 {
			t.Errorf("node %d never read", i+1)
		}
	}
}

// writeRegister sets the register to 1, 2, 3 and so on, through one node after the other.
func writeRegister(c harness.Nodes, acked *atomic.Int64, stop <-chan struct{}) {
	for n := int64(1); ; n++ {
		select {
		case <-stop:
			return
		case <-time.After(harness.Pace):
		}
		conn, err := nodetest.Dial(c[n%3].Addr)
		if err != nil {
			continue
		}
		if _, err := conn.Do("SET", "register", fmt.Sprint(n)); err == nil {
			acked.Store(n)
		}
		conn.Close()
	}
}

// TestTerminate stops a leader with SIGTERM: it must transfer its leadership and exit with 0, and nothing may
// be lost.
func TestTerminate(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	p := c.Leader(t)
	p.MustDo("SET", "key", "value")
	p.Signal(syscall.SIGTERM)
	if code := p.AwaitExit(nodetest.Patience); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if out := p.Output(); !strings.Contains(out, "stopped") {
		t.Errorf("no clean shutdown in the log")
	}
	other := c.Others(p)[0]
	if got := other.MustDo("GET", "key"); got != "value" {
		t.Errorf("GET through node %d: %v", other.ID, got)
	}
	p.Start()
	if got := p.MustDo("GET", "key"); got != "value" {
		t.Errorf("GET after the restart: %v", got)
	}
}
