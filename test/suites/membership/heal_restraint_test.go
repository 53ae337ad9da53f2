package membership_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt"
	"redoubt/raftnode/raftlog"
	"redoubt/server"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

func requireNoHealing(t *testing.T, dir string) {
	t.Helper()
	for _, name := range []string{"DAMAGE", "set-aside"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			t.Fatalf("%s has %s", dir, name)
		}
	}
}

func TestCorruptNodeVotesUntilItCanHeal(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newClusterToDamage(t)
		corrupt := c[0]
		absent := c[1]
		sound := c[2]
		corrupt.Stop()
		absent.Kill()
		harness.CorruptValue(t, corrupt, "truth", "false")
		corrupt.Launch()
		corrupt.AwaitOutput("keeps voting until it can heal")
		sound.MustDo("SET", "meanwhile", "yes")
		requireNoHealing(t, corrupt.Dir)

		absent.Launch()
		awaitSetAside(corrupt)
		awaitSound(corrupt)
		if got := corrupt.MustDo("GET", "meanwhile"); got != "yes" {
			t.Errorf("GET: %v", got)
		}
	})
}

// TestDamagedDirectoryStaysWithoutAMajority also repairs the file, after which the node resumes with its own data.
func TestDamagedDirectoryStaysWithoutAMajority(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newClusterToDamage(t)
		p, flip := c[0], injury{files: "log/MANIFEST-*", how: "flip"}
		p.Kill()
		c[1].Kill()
		nodetest.Eventually(t, "the last node knows no leader", func() bool { return c[2].RaftField("leader") == "0" })
		flip.inflict(t, p.Dir)
		p.Launch()
		p.AwaitOutput("waiting to start")
		flip.inflict(t, p.Dir)
		awaitSound(p)
		requireNoHealing(t, p.Dir)
	})
}

// TestReplacedDirectoryNeverHeals lets a directory return while its successor is silent. It can still be read.
func TestReplacedDirectoryNeverHeals(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newClusterToDamage(t)
		p, flip := c.Others(c.Leader(t))[0], injury{files: "STATE", how: "flip"}
		flip.inflict(t, p.Dir)
		awaitSetAside(p)
		awaitSound(p)
		p.Kill()
		old := dirsSetAside(p)[0]
		p.Args = append(p.Args, "--data-dir", old)
		for _, condition := range []string{"damaged", "repaired"} {
			if condition == "repaired" {
				flip.inflict(t, old)
			}
			p.Launch()
			code := p.AwaitExit(nodetest.Patience)
			if _, err := os.Stat(filepath.Join(old, "set-aside")); code == 0 || err == nil {
				t.Fatalf("the %s directory was set aside, or the exit code is %d", condition, code)
			}
		}
		survivor := harness.StartRestored(t, "--from", old)
		if got := survivor.MustDo("GET", "key"); got != "truth" {
			t.Errorf("GET after the restore: %v", got)
		}
	})
}

func TestFailingEntryIsNoDamage(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := newClusterToDamage(t)[0]
		p.Kill()
		p.EditLog(t, func(log *raftlog.Log) error {
			last, err := log.LastIndex()
			return errors.Join(err, harness.AppendInvalidEntry(log, last))
		})
		p.Launch()
		if code := p.AwaitExit(nodetest.Patience); code != 1 || !strings.Contains(p.LastOutput(), "redoubt skip") {
			t.Errorf("exit code %d", code)
		}
		requireNoHealing(t, p.Dir)
	})
}

// TestLeaderWithHiddenDamageLetsAnotherHeal: the caches of the leader hide a damaged table, which spoils its snapshots.
func TestLeaderWithHiddenDamageLetsAnotherHeal(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newClusterToDamage(t)
		leader := c.Leader(t)
		leader.MustDo("RAFT", "SNAPSHOT")
		leader.MustDo("RAFT", "VERIFY")
		injury{files: "state-*/*.sst", how: "flip"}.inflict(t, leader.Dir)
		lost := c.Others(leader)[0]
		lost.Kill()
		injury{files: "*", how: "delete"}.inflict(t, lost.Dir)
		lost.Launch()
		awaitSetAside(leader)
		awaitSound(leader)
		awaitSound(lost)
	})
}

// TestEmbeddedNodeHealsOnlyWhenProvenCorrupt lets first one node differ from the others, and then all three.
func TestEmbeddedNodeHealsOnlyWhenProvenCorrupt(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		members := map[uint64]string{1: ports.Cluster.Free(t), 2: ports.Cluster.Free(t), 3: ports.Cluster.Free(t)}
		root := t.TempDir()
		var nodes [4]*redoubt.Node
		open := func(id uint64) {
			pick := redoubt.Command{
				Name:  "PICK",
				Arity: 4,
				Flags: redoubt.Write,
				Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
					return tx.Call("SET", "key", args[id])
				},
			}
			nodes[id] = openAndServe(t, redoubt.Config{
				ID:             id,
				DataDir:        filepath.Join(root, fmt.Sprint(id)),
				Cluster:        members,
				SelfHeal:       true,
				MinFreeDisk:    -1,
				RequestTimeout: nodetest.Patience,
				CacheBytes:     1 << 20,
				Commands:       []redoubt.Command{pick},
			})
		}
		var founding sync.WaitGroup
		for id := range members {
			founding.Go(func() { open(id) })
		}
		founding.Wait()
		if t.Failed() {
			return
		}
		if err := nodes[1].Engine().Do(harness.Request("PICK", "a", "a", "b")); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "the odd node fails", func() bool {
			return errors.Is(nodes[3].Err(), redoubt.ErrDamaged)
		})
		if err := nodes[3].Close(); err != nil {
			t.Fatal(err)
		}
		open(3)
		if t.Failed() {
			return
		}
		nodetest.Eventually(t, "it has healed", func() bool {
			return nodes[3].Engine().Do(harness.Request("GET", "key")) == nil
		})

		if err := nodes[1].Engine().Do(harness.Request("PICK", "a", "b", "c")); err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes[1:] {
			nodetest.Eventually(t, "the comparison is undecided", func() bool { return n.Status().Corrupt != "" })
		}
		time.Sleep(1500 * time.Millisecond) // a node considers healing once a second
		for _, n := range nodes[1:] {
			if err := n.Err(); err != nil {
				t.Errorf("a node whose state may be the right one has failed: %v", err)
			}
		}
	})
}

// openAndServe opens an embedded node with a client port, on which other nodes can ask for admission.
func openAndServe(t *testing.T, cfg redoubt.Config) *redoubt.Node {
	cfg.Env = scenario.Env()
	listener, err := cfg.Env.Network.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Error(err)
		return nil
	}
	cfg.ClientAdvertise = listener.Addr().String()
	n, err := redoubt.Open(cfg)
	if err != nil {
		t.Error(errors.Join(err, listener.Close()))
		return nil
	}
	var serverCfg server.Config
	serverCfg.Env = cfg.Env
	s := server.New(serverCfg, n.Table(), n.Engine())
	go func() { _ = s.Serve(listener) }() // it ends with Close
	t.Cleanup(func() { _ = errors.Join(s.Close(), n.Close()) })
	return n
}
