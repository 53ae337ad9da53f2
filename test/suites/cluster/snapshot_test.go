package cluster_test

import (
	"errors"
	mathrand "math/rand"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// TestLongSnapshotAfterAbsence keeps a node down until the others have truncated the log that it lacks. Then
// it kills the node repeatedly while the node receives and installs a snapshot.
func TestLongSnapshotAfterAbsence(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := harness.StartCluster(t, "--snapshot-log-bytes", "1mb")
	away := c.Others(c.Leader(t))[0]
	away.MustDo("SET", "before", "absence")
	writer := c.FillWithout(t, away, "k", 6000, 1000)
	rnd := mathrand.New(mathrand.NewSource(1))
	for range 6 {
		away.Launch()
		time.Sleep(time.Duration(rnd.Intn(700)) * time.Millisecond) // any point of the transfer will do
		away.Kill()
	}
	away.Start()
	harness.CheckFilled(t, away, "k", 6000, 1000)
	nodetest.Eventually(t, "the node takes part again", func() bool {
		return away.RaftField("applied") == writer.RaftField("applied")
	})
	// The later line "snapshot installed" may be missing: kill -9 can interrupt the node before it logs that.
	if !strings.Contains(away.Output(), "snapshot received") {
		t.Error("the node caught up without a snapshot")
	}
	if got := away.MustDo("DBSIZE"); got != 6001 {
		t.Errorf("DBSIZE is %v", got)
	}
	// The node must serve the snapshot's data without the node that sent it.
	sender := c.Leader(t)
	if sender == away {
		sender = writer
	}
	sender.Kill()
	if got := away.MustDo("GET", "before"); got != "absence" {
		t.Errorf("GET before: %v", got)
	}
	harness.CheckFilled(t, away, "k", 200, 1000)
}

// TestLongLargeSnapshot transfers a snapshot that is larger than all buffers on its way.
func TestLongLargeSnapshot(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const n, size = 96, 1 << 20
	c := harness.StartCluster(t, "--snapshot-log-bytes", "8mb", "--cache-bytes", "16mb")
	away := c.Others(c.Leader(t))[0]
	writer := c.FillWithout(t, away, "big", n, size)
	away.Start()
	nodetest.Eventually(t, "the node installs a snapshot", func() bool {
		return strings.Contains(away.Output(), "snapshot installed")
	})
	nodetest.Eventually(t, "the node serves its clients itself", func() bool {
		return away.RaftField("applied") == writer.RaftField("applied")
	})
	harness.CheckFilled(t, away, "big", n, size)
}

// TestSnapshotCommands takes snapshots with RAFT SNAPSHOT, BGSAVE and SAVE.
func TestSnapshotCommands(t *testing.T) {
	t.Parallel()
	p := harness.NewNode(t, 1)
	p.Args = append(p.Args, "--raft-listen", ports.Cluster.Free(t))
	p.Start()
	p.MustDo("SET", "key", "value")
	if n, ok := p.MustDo("RAFT", "SNAPSHOT").(int); !ok || n < 3 {
		t.Errorf("RAFT SNAPSHOT: %v", n)
	}
	if got := p.MustDo("BGSAVE"); got != "Background saving started" {
		t.Errorf("BGSAVE: %v", got)
	}
	nodetest.Eventually(t, "SAVE after BGSAVE has ended", func() bool {
		conn, err := nodetest.Dial(p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		got, err := conn.Do("SAVE")
		if reply := nodetest.ReplyError(""); err != nil && !errors.As(err, &reply) {
			t.Fatal(err)
		}
		return got == "OK"
	})
	if n, ok := p.MustDo("LASTSAVE").(int); !ok || time.Since(time.Unix(int64(n), 0)) > time.Hour {
		t.Errorf("LASTSAVE: %v", n)
	}
	p.Kill()
	p.Start()
	if got := p.MustDo("GET", "key"); got != "value" {
		t.Errorf("GET: %v", got)
	}
}
