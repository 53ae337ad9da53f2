//go:build e2e

package recovery_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// startReplica turns replication on, and returns a replica that is online at p.
func startReplica(p *harness.Node) *nodetest.Replica {
	p.MustDo("CONFIG", "SET", "replicate-for", "redis-7.0")
	return attach(nodetest.NewReplica(p.T, "?"), p)
}

// attach retries as Redis does, until the replica is online at p.
func attach(r *nodetest.Replica, p *harness.Node) *nodetest.Replica {
	p.T.Helper()
	nodetest.Eventually(p.T, "the replica is accepted", func() bool { return r.Sync(p.Addr, nodetest.Patience) == nil })
	r.Follow()
	p.AwaitReply("port=6380,state=online", "INFO", "replicas")
	return r
}

// awaitStream writes at p, and waits until the replica has that write after a number of full syncs.
func awaitStream(r *nodetest.Replica, p *harness.Node, fullSyncs int) {
	p.T.Helper()
	mark := time.Now().String()
	p.MustWrite("SET", "mark", mark)
	nodetest.Eventually(p.T, "the replica has the whole stream", func() bool {
		return r.Copy().Count("SET", "mark", mark) > 0 && r.Copy().Offset == p.Info("stream_offset")
	})
	if got := r.Copy().FullSyncs; got != fullSyncs {
		p.T.Fatalf("%d full syncs, want %d", got, fullSyncs)
	}
}

func awaitOffline(t *testing.T, r *nodetest.Replica) {
	t.Helper()
	nodetest.Eventually(t, "the replica is disconnected", func() bool { return !r.Copy().Online })
}

// awaitRefusal retries until the answer to PSYNC matches a pattern. No attempt may succeed.
func awaitRefusal(r *nodetest.Replica, p *harness.Node, pattern string) {
	p.T.Helper()
	nodetest.Eventually(p.T, "PSYNC gets "+pattern, func() bool {
		err := r.Sync(p.Addr, nodetest.Patience)
		if err == nil {
			p.T.Fatalf("node %d accepts the replica, want %s", p.ID, pattern)
		}
		return regexp.MustCompile("^PSYNC: " + pattern).MatchString(err.Error())
	})
}

// pushUntilError runs eight writers at each node, and returns once they are busy. wait returns the number of
// acknowledged calls of RPUSH, and the error that has ended each writer.
func pushUntilError(t *testing.T, nodes ...*harness.Node) (wait func() (int, []error)) {
	var acked atomic.Int64
	ended := make(chan error, 8*len(nodes))
	for i := range cap(ended) {
		conn := harness.Dial(t, nodes[i%len(nodes)].Addr)
		go func() {
			for ; ; time.Sleep(harness.Pace * time.Duration(i%5+1) / 3) {
				if _, err := conn.Do("RPUSH", "jobs", "job"); err != nil {
					ended <- err
					return
				}
				acked.Add(1)
			}
		}()
	}
	harness.AwaitProgress(t, &acked, 200)
	return func() (_ int, errs []error) {
		for range cap(ended) {
			errs = append(errs, <-ended)
		}
		return int(acked.Load()), errs
	}
}

func TestReplicaResumesAtAnyNode(t *testing.T) {
	for name, event := range map[string]func(*testing.T, harness.Nodes){
		"no fault": func(*testing.T, harness.Nodes) {},
		"restarts": func(_ *testing.T, c harness.Nodes) {
			for _, p := range c[:2] {
				p.MustDo("RAFT", "SNAPSHOT") // so that it replays nothing
				p.Restart()
			}
		},
		"restart before a sync": func(_ *testing.T, c harness.Nodes) {
			c[0].MustDo("CONFIG", "SET", "appendfsync", "everysec")
			c[0].MustDo("RAFT", "SNAPSHOT")
			c[0].Restart()
			c[0].MustDo("SET", "unsynced", "1")
		},
		"snapshot install": func(t *testing.T, c harness.Nodes) {
			away := c.Others(c.Leader(t))[0]
			c.FillWithout(t, away, "k", 300, 20_000)
			away.Start()
			away.AwaitOutput("snapshot installed")
		},
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				c := harness.StartCluster(t, "--snapshot-log-bytes", "1mb")
				r := startReplica(c[0])
				r.Detach()
				for _, p := range c {
					harness.DoAll(t, harness.Dial(t, p.Addr), []string{"SELECT", fmt.Sprint(p.ID)},
						strings.Fields("SADD set a b c d e f g"), strings.Fields("SPOP set 3"),
						strings.Fields("SET brief 1 PX 1"), strings.Fields("XADD stream * a 1"))
				}
				event(t, c)
				for _, p := range c {
					awaitStream(attach(r.Twin(), p), p, 1) // twins compare their bytes
				}
			})
		})
	}
}

func TestReplicaIgnoresChangeOfLeader(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		p := c.Leader(t)
		r := startReplica(p)
		p.AwaitReply("OK", "RAFT", "TRANSFER")
		awaitStream(r, p, 1)
		if leader := c.Leader(t); leader != p {
			leader.Kill()
		}
		awaitStream(r, p, 1)
	})
}

func TestStopDrainsReplica(t *testing.T) {
	for _, fsync := range []string{"always", "everysec"} {
		t.Run(fsync, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				p := harness.StartNode(t, "--appendfsync", fsync)
				r := startReplica(p)
				wait := pushUntilError(t, p)
				p.Stop()
				awaitOffline(t, r)
				if acked, _ := wait(); r.Copy().Count("RPUSH") != acked {
					t.Errorf("the replica has %d of %d writes", r.Copy().Count("RPUSH"), acked)
				}
				p.Start()
				awaitStream(attach(r, p), p, 1)
				stall(r, p)
				p.MustDo("SET", "never", "acknowledged")
				p.Stop()
			})
		})
	}
}

// Redis overlooks the mark at the end of a file if other bytes follow before its first ACK.
func TestReplicaFileFraming(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.StartNode(t)
		p.MustDo("SET", "key", "saved")
		online := startReplica(p)
		for _, sized := range []bool{false, true} {
			r := nodetest.NewReplica(t, "?")
			r.Sized = sized
			if err := r.Sync(p.Addr, nodetest.Patience); err != nil || !bytes.Contains(r.Copy().File, []byte("saved")) {
				t.Fatalf("sized %v: the file is %q, error %v", sized, r.Copy().File, err)
			}
			awaitStream(online, p, 1)
			if !sized {
				_ = r.Conn.SetReadDeadline(time.Now().Add(2 * time.Second))
			}
			if next, err := r.Conn.In.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) == sized {
				t.Errorf("sized %v: %q follows the file, error %v", sized, next, err)
			}
			r.Follow()
			awaitStream(r, p, 1)
		}
	})
}

func TestStalledReplicaIsDisconnected(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.StartNode(t)
		// A write that waited for the replica would outlast the patience of its client.
		p.MustDo("CONFIG", "SET", "repl-timeout", "86400", "repl-backlog-size", "1mb",
			"client-output-buffer-limit", "replica 2mb 0 0")
		sound := startReplica(p)
		r := stall(sound.Twin(), p)
		nodetest.Eventually(t, "the node drops a replica", func() bool {
			p.MustDo("SET", "key", strings.Repeat("x", 1<<20))
			awaitStream(sound, p, 1)
			return p.Info("attached_replicas") == 1
		})
		p.AwaitOutput("exceeds client-output-buffer-limit")
		awaitStream(attach(r, p), p, 2)

		sound.Detach()
		p.MustDo("CONFIG", "SET", "repl-timeout", "2")
		stall(r, p)
		p.AwaitReply("attached_replicas:0", "INFO", "replicas")
	})
}

// stall brings a replica online, but lets it read nothing.
func stall(r *nodetest.Replica, p *harness.Node) *nodetest.Replica {
	p.T.Helper()
	if err := r.Sync(p.Addr, nodetest.Patience); err != nil {
		p.T.Fatal(err)
	}
	_ = r.Conn.Send("REPLCONF", "ACK", fmt.Sprint(r.Copy().Offset))
	return r
}

func TestIsolatedNodeDropsReplica(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--request-timeout", "5s")
		for _, p := range []*harness.Node{c.Leader(t), c.Others(c.Leader(t))[0]} {
			r := startReplica(p)
			resume := []func(){c.Others(p)[0].Silence(), c.Others(p)[1].Silence()}
			p.AwaitOutput("this node is not up to date")
			awaitOffline(t, r)
			awaitRefusal(r, p, "NOMASTERLINK")
			resume[0]()
			resume[1]()
			awaitStream(attach(r, p), p, 1)
			r.Detach()
		}
	})
}

func TestRelayedReplicaIsRefused(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, "", ports.Cluster, 3)
		p := &harness.Node{Process: c.Nodes[2]}
		filter := c.FilterLog(p.Process)
		c.Start()
		c.AwaitCaughtUp()
		r := startReplica(p)
		p.Stop()
		filter.Withhold()
		c.Leader().MustDo("SET", "missed", "1")
		p.Start()
		awaitRefusal(r, p, "NOMASTERLINK this node is behind")
		filter.Release()
		awaitStream(attach(r, p), p, 1)
	})
}

func TestPowerCutTakesNothingFromReplica(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--appendfsync", "everysec")
		r := startReplica(c[0])
		for round, losses := 0, 0; losses < 4; round++ {
			p := c[round%len(c)]
			attach(r, p)
			for i := range 20 + 7*round {
				p.MustDo("RPUSH", "jobs", fmt.Sprint(round, i))
				time.Sleep(20 * time.Millisecond)
			}
			if round%3 == 1 { // a file must be durable, too
				r.Detach()
				r = stall(nodetest.NewReplica(t, "?"), p)
			}
			applied := p.Info("stream_offset")
			for _, p := range c {
				p.CutPower()
			}
			r.Detach()
			launch(c[0].Process, c[1].Process, c[2].Process)
			p.AwaitCaughtUp()
			p.MustDo("LLEN", "jobs")
			if kept := p.Info("stream_offset"); kept < r.Copy().Offset || round > 50 {
				t.Fatalf("round %d: the replica is at %d, and the cluster at %d", round, r.Copy().Offset, kept)
			} else if kept < applied {
				losses++
			}
		}
	})
}

// A node that outlives the power failure of a majority has bytes in its backlog that the cluster replaces.
func TestReplicaGetsNoLostBytesFromSurvivor(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--appendfsync", "everysec")
		survivor, majority := c[0], c[1:] // a node asks the members in the order of their ids
		r := startReplica(survivor)
		r.Detach()
		for range 100 {
			survivor.MustDo("RPUSH", "jobs", "old")
		}
		survivor.Silence()
		for _, p := range majority {
			p.CutPower()
			p.Launch()
		}
		time.Sleep(time.Minute) // the majority stops waiting for the longest log
		p := majority.Others(majority.Leader(t))[0]
		p.MustDo("SET", "new", strings.Repeat("x", 5000))
		p.MustDo("RAFT", "SNAPSHOT")
		p.Restart()
		leader := majority.Others(p)[0]
		awaitStream(attach(r.Twin(), leader), leader, 1)
		survivor.Machine().Host().Rejoin()
		leader.LinkTo(survivor.Process).Cut() // so it does not learn of the loss
		awaitStream(attach(r, p), p, 1)
	})
}

func TestReplicaHeartbeatsAndAlarms(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		web := ports.Cluster.Free(t)
		c[0].Args = append(c[0].Args, "--http-listen", web)
		c[0].Restart()
		expect := func(alarm, lag string, beats bool) {
			t.Helper()
			time.Sleep(15 * time.Second)
			before := c[1].Info("stream_offset")
			time.Sleep(25 * time.Second)
			if got := c[1].Info("stream_offset") > before; got != beats {
				t.Errorf("heartbeats: %v, want %v", got, beats)
			}
			alarms := fmt.Sprint(c[0].MustDo("INFO", "alarms"), c[1].MustDo("INFO", "alarms"))
			for _, name := range []string{"replica-behind", "replica-missing", "write-fence"} {
				if strings.Contains(alarms, name) != (name == alarm) {
					t.Errorf("want the alarm %q, got %s", alarm, alarms)
				}
			}
			_, metrics := harness.WebRequest(t, "GET", "http://"+web+"/metrics")
			line := regexp.MustCompile(`\nredoubt_replica_lag_seconds.*`).FindString(metrics)
			if !regexp.MustCompile(lag).MatchString(line) {
				t.Errorf("%q does not match %q", line, lag)
			}
		}
		const absent, low, high = `^$`, ` [01]\b`, ` [2-5]\d\b`
		r := startReplica(c[0])
		expect("", low, true)
		r.Detach()
		expect("replica-missing", high, false)
		stall(r, c[0])
		expect("replica-behind", high, true)
		r.Follow()
		c[0].MustDo("CONFIG", "SET", "min-replicas-to-write", "99")
		expect("write-fence", low, true)
		c[0].MustDo("CONFIG", "SET", "min-replicas-to-write", "0", "replicate-for", "none")
		expect("", absent, false)
		if got := r.Copy(); got.Online || got.Count("PING") == 0 {
			t.Errorf("the replica is online: %v, and has received %v", got.Online, got.Commands)
		}
	})
}

func TestReplicaIsAClientAndNoMember(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.StartNode(t)
		r := startReplica(p)
		awaitStream(r, p, 1)
		p.MustAnswer("0", "WAIT", "1", "1500")
		if info := fmt.Sprint(p.MustDo("INFO", "everything")); p.Info("connected_slaves") != 0 ||
			strings.Contains(info, "\nslave0") {
			t.Errorf("a Sentinel would find the replica in:\n%s", info)
		}
		p.MustDo("CLIENT", "KILL", "TYPE", "normal")
		awaitStream(r, p, 1)
		p.MustAnswer("1", "CLIENT", "KILL", "TYPE", "replica")
		awaitOffline(t, r)
		p.AwaitReply("attached_replicas:0", "INFO", "replicas")
		p.AwaitReply("cmdstat_psync", "INFO", "commandstats")
		if slow := fmt.Sprint(p.MustDo("SLOWLOG", "GET")); nodetest.Simulated() && strings.Contains(slow, "PSYNC") {
			t.Errorf("the lifetime of the link counts as a slow call: %s", slow)
		}
	})
}

func TestReplicaPermissions(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		p := c[0]
		r := startReplica(p)
		r.Auth = []string{"copier", "password"}
		allow := func(rules string) {
			p.MustDo(strings.Fields("ACL SETUSER copier reset on >password +replconf +ping " + rules)...)
		}
		for _, rules := range []string{"~*", "+psync ~some:*", "+psync %W~*"} {
			allow(rules)
			awaitRefusal(r, p, "(NOMASTERLINK )?NOPERM")
		}
		allow("+psync %R~*")
		p.MustDo("SET", "in the gap", "1")
		p.MustDo("RAFT", "SNAPSHOT")
		p.Restart()
		awaitStream(attach(r, p), p, 1)
		p.MustDo("CONFIG", "SET", "replicate-for", "redis-8")
		awaitOffline(t, r)
		awaitStream(attach(r, p), p, 2)
		c[1].MustDo("ACL", "DELUSER", "copier")
		awaitOffline(t, r)
	})
}
