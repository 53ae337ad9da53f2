//go:build e2e

package recovery_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// grayFault makes a node slow or stalled while its heartbeats still pass.
type grayFault func(sick, peer *nodetest.Process)

func slowSyncs(d time.Duration) grayFault {
	return func(sick, _ *nodetest.Process) { sick.Machine().Disk().Slow(d) }
}

func hungDisk(sick, _ *nodetest.Process)       { sick.Machine().Disk().Hang() }
func slowLinks(sick, peer *nodetest.Process)   { sick.LinkTo(peer).Delay(50 * time.Millisecond) }
func outgoingMTU(sick, peer *nodetest.Process) { sick.LinkTo(peer).DropLarge(1400) }
func incomingMTU(sick, peer *nodetest.Process) { peer.LinkTo(sick).DropLarge(1400) }

// keepWriting returns how long the last write took, on the fake clock.
func keepWriting(p *nodetest.Process, d time.Duration) (took time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		begun := time.Now()
		p.MustDo("SET", "key", strings.Repeat("x", 3000))
		took = time.Since(begun)
	}
	return took
}

func TestSickLeaderStepsDown(t *testing.T) {
	for name, tc := range map[string]struct {
		fault  grayFault
		within time.Duration
		alarm  string
	}{
		"outgoing MTU": {outgoingMTU, 8 * time.Second, "link-stalled"}, // allows for split votes
		"incoming MTU": {incomingMTU, 8 * time.Second, "link-stalled"},
		"hung disk":    {hungDisk, 2 * time.Second, "disk-stalled"},
		"slow disk":    {slowSyncs(50 * time.Millisecond), 10 * time.Second, "disk-slow"},
		"slow links":   {slowLinks, 10 * time.Second, "link-slow"},
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) {
				c := harness.StartCluster(t)
				sick := c.Leader(t)
				sick.MustDo("CONFIG", "SET", "leader-priority", "9")
				healthy := c.Others(sick)[0]
				before := keepWriting(healthy.Process, 2*time.Second)
				for _, peer := range c.Others(sick) {
					tc.fault(sick.Process, peer.Process)
				}
				if after := keepWriting(healthy.Process, tc.within); after > 2*before {
					t.Errorf("a write takes %v instead of %v", after, before)
				}
				term := healthy.RaftField("term")
				keepWriting(healthy.Process, 10*time.Second)
				if term == "" || healthy.RaftField("term") != term {
					t.Error("the sick node leads again because of its priority")
				}
				if info := fmt.Sprint(sick.MustDo("INFO", "everything")); !strings.Contains(info, "name="+tc.alarm) {
					t.Errorf("the sick node does not show %s:\n%s", tc.alarm, info)
				}
			})
		})
	}
}

func TestEquallySlowNodesKeepTheirLeader(t *testing.T) {
	for name, fault := range map[string]grayFault{
		"slow disks":    slowSyncs(300 * time.Millisecond),
		"stalled disks": slowSyncs(6 * time.Second),
		"slow links":    slowLinks,
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) {
				c := harness.StartCluster(t)
				leader := c.Leader(t)
				keepWriting(leader.Process, 2*time.Second)
				term := leader.RaftField("term")
				for _, n := range append(c.Others(leader), leader) {
					for _, peer := range c.Others(n) {
						fault(n.Process, peer.Process)
					}
				}
				keepWriting(leader.Process, 20*time.Second)
				if term == "" || leader.RaftField("term") != term {
					t.Error("the leader has changed")
				}
			})
		})
	}
}

func TestBackgroundSyncsMoveLeadershipOnlyIfWritesWait(t *testing.T) {
	for sync, moves := range map[time.Duration]bool{100 * time.Millisecond: false, 700 * time.Millisecond: true} {
		t.Run(sync.String(), func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) {
				c := harness.StartCluster(t)
				leader := c.Leader(t)
				leader.MustDo("CONFIG", "SET", "appendfsync", "everysec")
				keepWriting(leader.Process, 2*time.Second)
				leader.Machine().Disk().Slow(sync)
				keepWriting(leader.Process, 25*time.Second)
				if moved := c.Leader(t) != leader; moved != moves {
					t.Errorf("leadership has moved: %v", moved)
				}
				leader.AwaitReply("name=disk-slow", "INFO", "alarms")
			})
		})
	}
}

// A node that has restarted far away is the last choice as a leader, but is not faulty.
func TestDistantVoter(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		leader := c.Leader(t)
		far, near := c.Others(leader)[0], c.Others(leader)[1] // the lower ID would win a tie
		keepWriting(leader.Process, 2*time.Second)
		far.Kill()
		for _, peer := range c.Others(far) {
			slowLinks(far.Process, peer.Process)
		}
		far.Launch()
		keepWriting(leader.Process, 25*time.Second)
		if info := fmt.Sprint(leader.MustDo("INFO", "alarms")); strings.Contains(info, "link-slow") {
			t.Errorf("the distance raises an alarm:\n%s", info)
		}
		time.Sleep(time.Second) // until both have the whole log
		leader.MustDo("RAFT", "TRANSFER")
		if c.Leader(t) != near {
			t.Error("the near node does not lead")
		}
		near.MustDo("RAFT", "TRANSFER", fmt.Sprint(far.ID))
		keepWriting(far.Process, 10*time.Second)
		if c.Leader(t) != far {
			t.Error("the distant node has stepped down")
		}
	})
}

func TestElectionWaitsForSlowVoters(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		leader := c.Leader(t)
		others := c.Others(leader)
		for _, n := range others {
			n.Machine().Disk().Slow(3 * time.Second)
		}
		leader.Kill()
		nodetest.Eventually(t, "a write succeeds", func() bool {
			_, err := others[0].Do("SET", "key", "value")
			return err == nil
		})
	})
}

// TestStalledNodeDisconnectsItsClients lets a pool reconnect, so that its calls are relayed.
func TestStalledNodeDisconnectsItsClients(t *testing.T) {
	for _, call := range [][]string{{"GET", "key"}, {"SET", "key", "value"}} {
		t.Run(call[0], func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) {
				c := harness.StartCluster(t, "--request-timeout", "5s")
				sick := c.Leader(t)
				conn := harness.Dial(t, sick.Addr)
				for range 100 { // until an event loop serves the connection
					if _, err := conn.Do(call...); err != nil {
						t.Fatal(err)
					}
				}
				sick.Machine().Disk().Hang()
				c.Others(sick)[0].MustDo("SET", "key", "new")
				begun := time.Now()
				for err := error(nil); !errors.Is(err, io.EOF); {
					_, err = conn.Do(call...)
					if err == nil || time.Since(begun) > 20*time.Second {
						t.Fatalf("after %v: %v", time.Since(begun), err)
					}
				}
				sick.MustDo(call...)
			})
		})
	}
}
