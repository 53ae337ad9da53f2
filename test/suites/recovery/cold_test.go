//go:build e2e

package recovery_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/internal/system/sizes"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

const (
	coldKeys = 1500
	// A disk read takes up to coldReadTime. A request that waits for none takes no time on the fake clock.
	coldReadTime = 20 * time.Millisecond
)

func coldKey(i int) string { return fmt.Sprint("cold:", i%coldKeys) }

// startColdCluster returns a cluster whose keys, except for "hot", are only on slow disks. They expire in an hour.
func startColdCluster(t *testing.T) harness.Nodes {
	c := harness.NewFounders(t)
	for _, n := range c {
		scenario.Resize(n.Process, sizes.Overrides{
			RowCache:      2 << 20,
			CachedRow:     1 << 20,
			RowInfos:      1,
			BlockCache:    2 << 20,
			WriteBuffer:   64 << 10,
			StateMemTable: 128 << 10,
		})
	}
	c.Found(t)
	c.AwaitNewestVersion(t)
	leader := c.Leader(t)
	conn := harness.Dial(t, leader.Addr)
	for first := 0; first < coldKeys; first += 100 {
		pipeline(t, conn, 100, func(i int) []string {
			return []string{"SET", coldKey(first + i), harness.Incompressible(uint64(first+i), 5000), "EX", "3600"}
		})
	}
	leader.MustDo("SET", "hot", "1")
	for _, n := range c {
		n.MustDo("RAFT", "SNAPSHOT")
		for range 20 {
			n.MustDo("GET", "hot")
		}
		scenario.DiskOf(n.Process).SlowReads(coldReadTime)
	}
	return c
}

// pipeline sends calls in one write, and reads their replies.
func pipeline(t *testing.T, conn *nodetest.Conn, count int, call func(i int) []string) {
	t.Helper()
	var calls []byte
	for i := range count {
		calls = append(calls, nodetest.Command(call(i)...)...)
	}
	if _, err := conn.Write(calls); err != nil {
		t.Fatal(err)
	}
	for range count {
		if _, err := conn.Receive(); err != nil {
			t.Fatal(err)
		}
	}
}

// slowestHotRead returns the longest wait for a cached key during some work.
func slowestHotRead(t *testing.T, n *harness.Node, work func()) (slowest time.Duration) {
	conn, stop := harness.Dial(t, n.Addr), make(chan struct{})
	var reader sync.WaitGroup
	reader.Go(func() {
		for ; !harness.Ended(stop); time.Sleep(time.Millisecond) {
			start := time.Now()
			if _, err := conn.Do("GET", "hot"); err != nil {
				t.Error(err)
			}
			slowest = max(slowest, time.Since(start))
		}
	})
	work()
	close(stop)
	reader.Wait()
	return slowest
}

func TestHotKeysDoNotWaitForColdOnes(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		leader := startColdCluster(t).Leader(t)
		conn := harness.Dial(t, leader.Addr)
		idle := slowestHotRead(t, leader, func() { leader.MustDo("SET", "beat", "1") })
		for i, test := range []struct {
			name string
			call func(key string) []string
		}{
			{"reads", func(key string) []string { return []string{"GET", key} }},
			{"writes", func(key string) []string { return []string{"APPEND", key, "x"} }},
			{"deletions", func(key string) []string { return []string{"DEL", key} }},
		} {
			const count = 300
			before, start := leader.Info("state_disk_reads"), time.Now()
			slowest := slowestHotRead(t, leader, func() {
				pipeline(t, conn, count, func(j int) []string { return test.call(coldKey(i*count + j)) })
			})
			took, reads := time.Since(start), leader.Info("state_disk_reads")-before
			if slowest > idle || reads < count/2 || took > time.Duration(reads)*coldReadTime/4 {
				t.Errorf("%s: %d disk reads took %v, and a hot GET up to %v", test.name, reads, took, slowest)
			}
		}
		harness.MustContain(t, fmt.Sprint(leader.MustDo("COMMANDLOG", "GET", "1", "slow-wait")), "disk-read")
		harness.MustContain(t, fmt.Sprint(leader.MustDo("LATENCY", "DOCTOR")), "- disk-read: ")
	})
}

// TestColdWritesKeepTheLeader proposes writes at a follower, which loads their rows and then applies them much faster
// than the leader can.
func TestColdWritesKeepTheLeader(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := startColdCluster(t)
		leader := c.Leader(t)
		term := leader.RaftField("term")
		conn := harness.Dial(t, c.Others(leader)[0].Addr)
		for next, end := 0, time.Now().Add(10*time.Second); time.Now().Before(end); next += 100 {
			pipeline(t, conn, 100, func(i int) []string { return []string{"EXPIRE", coldKey(next + i), "3600"} })
			time.Sleep(200 * time.Millisecond)
		}
		for _, n := range c {
			if info := fmt.Sprint(n.MustDo("INFO", "everything")); n.RaftField("term") != term ||
				strings.Contains(info, "name=applier-slow") {
				t.Errorf("node %d:\n%s", n.ID, info)
			}
		}
	})
}
