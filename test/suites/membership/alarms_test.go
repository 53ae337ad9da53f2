package membership_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

func TestAlarmIsRaisedAndCleared(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].AwaitReply("alarms:0", "INFO")
		c[0].MustDo("SET", "key", strings.Repeat("x", 2000))
		c[0].MustDo("CONFIG", "SET", "db0-maxmemory", "1000")
		c[1].AwaitReply("alarm0:name=database-full,level=warning,node=0,peer=0,shard=0,", "INFO", "alarms")
		c[1].AwaitOutput("Database 0 exceeds its limit")
		if out := harness.MustRun(t, "status", "--addr", c[2].Addr); strings.Count(out, "database-full") != 1 {
			t.Errorf("status does not show the alarm once:\n%s", out)
		}
		c[0].MustDo("DEL", "key")
		c[1].AwaitOutput("alarm cleared")
	})
}

func TestSupportReportWithoutMajority(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].MustDo("CONFIG", "SET", "slowlog-log-slower-than", "0", "masterauth", "hunter2")
		harness.WantRefusal(t, "Unknown option")(c[0].Do("CONFIG", "SET", "masterauht", "hunter2"))
		harness.WantRefusal(t, "WRONGPASS")(c[0].Do("AUTH", "hunter2", "default"))
		c[0].MustDo("SET", "private-key", "private-value")
		c[1].Kill()
		c[2].Kill()
		c[0].AwaitReply("no-leader", "INFO", "alarms")
		file := filepath.Join(t.TempDir(), "report")
		for flag, shown := range map[string]bool{"--json": false, "--report-arguments": true} {
			if out, err := harness.Run("status", "--addr", c[0].Addr, "--report", file, flag); err == nil {
				t.Errorf("status succeeds without a leader:\n%s", out)
			}
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			report := string(text)
			harness.MustContain(t, report, "critical no-leader, node 1", "raft_node_id:1", `masterauth "(redacted)"`,
				`["SET"`, "node 3, "+c[2].Addr+"\nno answer")
			if strings.Contains(report, "hunter2") || strings.Contains(report, "private-") != shown {
				t.Errorf("with %s, the report is:\n%s", flag, report)
			}
		}
	})
}

func TestHungDisksFailProbesOnlyWithoutQuorum(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.NewFounders(t)
		web := map[*harness.Node]string{}
		for _, n := range c {
			web[n] = ports.Cluster.Free(t)
			n.Args = append(n.Args, "--http-listen", web[n])
			n.Launch()
		}
		c.AwaitNewestVersion(t)
		leader := c.Leader(t)
		for hung, n := range c.Others(leader) {
			n.Machine().Disk().Hang()
			defer n.Machine().Disk().Repair()
			_, _ = nodetest.Do(leader.Addr, time.Second, "INCR", "n") // the second one cannot commit
			leader.AwaitReply(fmt.Sprintf("name=disk-stalled,level=warning,node=%d,", n.ID), "INFO", "alarms")
			leader.AwaitReply([]string{"no-redundancy", "no-quorum"}[hung], "INFO", "alarms")
			time.Sleep(time.Second) // probes are cached
			out, err := harness.Run("status", "--addr", n.Addr)
			harness.MustContain(t, out, fmt.Sprintf("warning disk-stalled, node %d", n.ID))
			ready, _ := harness.WebRequest(t, "GET", "http://"+web[leader]+"/readyz")
			live, _ := harness.WebRequest(t, "GET", "http://"+web[n]+"/healthz")
			if commits := hung == 0; (err == nil) != commits || (ready == 200) != commits || live != 200 {
				t.Errorf("%d hung disks: status %v, /readyz %d, /healthz %d", hung+1, err, ready, live)
			}
			_, metrics := harness.WebRequest(t, "GET", "http://"+web[leader]+"/metrics")
			harness.MustContain(t, metrics, fmt.Sprintf(`name="disk-stalled",node_id="%d",peer="0",shard="0"} 1`, n.ID))
		}
	})
}

// Only node 2 has an HTTP listener, and only node 1 knows that it is full.
func TestStatusPageShowsOtherNodes(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.NewFounders(t)
		web := ports.Cluster.Free(t)
		c[1].Args = append(c[1].Args, "--http-listen", web)
		for _, n := range c {
			n.Launch()
		}
		c.AwaitNewestVersion(t)
		await := func(text string, count int) {
			t.Helper()
			nodetest.Eventually(t, text, func() bool {
				_, page := harness.WebRequest(t, "GET", "http://"+web+"/status.json")
				return strings.Count(page, text) >= count
			})
		}
		await(`"silent":[]`, 1)
		c[0].MustDo("CONFIG", "SET", "maxclients", "2")
		for range 2 {
			conn, err := nodetest.Dial(c[0].Addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
		await("Node 1 has reached its limit of 2 clients.", 1)
		c[0].Kill()
		await(`"silent":[1]`, 1)
		c[0].Launch()
		await(`"kind":"started","node":1`, 2)
		await(`"kind":"cleared","alarm":{"name":"clients-full"`, 1)
	})
}

func TestStartOnHungDiskRaisesAlarm(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		for _, n := range c {
			n.Kill()
		}
		n, web := c[0], ports.Cluster.Free(t)
		n.Args = append(n.Args, "--http-listen", web)
		n.Machine().Disk().Hang()
		defer n.Machine().Disk().Repair()
		n.Launch()
		n.AwaitOutput("cannot open its data")
		n.AwaitReply("name=disk-stalled,level=warning,node=1,", "INFO", "alarms")
		_, page := harness.WebRequest(t, "GET", "http://"+web+"/status.json")
		harness.MustContain(t, page, "alarm disk-stalled")
		n.Machine().Disk().Repair()
		n.AwaitOutput("alarm cleared")
	})
}

func TestStatusAnswersWhileClientsArePaused(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c.AwaitNewestVersion(t)
		c[0].MustDo("CLIENT", "PAUSE", "600000", "ALL")
		file := filepath.Join(t.TempDir(), "report")
		out := harness.MustRun(t, "status", "--addr", c[0].Addr, "--report", file)
		report, err := os.ReadFile(file)
		if err != nil || strings.Contains(out, "asked") || !strings.Contains(string(report), "raft_node_id:1") {
			t.Errorf("%v: status prints:\n%s\nand reports:\n%s", err, out, report)
		}
		if _, err := nodetest.Do(c[0].Addr, time.Second, "INFO"); err == nil {
			t.Error("INFO alone passes the pause")
		}
	})
}

// Every node may crash in turn, so the count has to survive restarts.
func TestLeaderCrashesRaiseAlarm(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		for range 7 {
			leader := c.Leader(t)
			leader.Kill()
			c.Others(leader).Leader(t)
			leader.Start()
			time.Sleep(3 * time.Second)
		}
		for _, n := range c {
			n.AwaitReply("name=leader-unstable", "INFO", "alarms")
		}
	})
}

func TestLeaderlessNodeDoesNotClaimToShip(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--archive", t.TempDir())
		leader := c.Leader(t)
		leader.AwaitReply("archive_state:shipping", "INFO", "archive")
		for _, n := range c.Others(leader) {
			n.Kill()
		}
		leader.AwaitReply("archive_state:standby", "INFO", "archive")
	})
}
