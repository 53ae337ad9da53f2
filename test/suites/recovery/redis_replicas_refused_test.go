//go:build e2e

package recovery_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// lineageEnds are the events after which a node may lack what it has sent. Each calls write for the data to lose.
var lineageEnds = map[string]func(t *testing.T, p *harness.Node, write func()){
	"empty": func(_ *testing.T, p *harness.Node, write func()) {
		write()
		p.DropVolume()
	},
	"backup": func(t *testing.T, p *harness.Node, write func()) {
		file := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", p.Addr, "--out", file)
		write()
		p.DropVolume()
		harness.MustRun(t, "restore", "--from", file, "--data-dir", p.Dir)
	},
	"archive": func(t *testing.T, p *harness.Node, write func()) {
		addArchive(t, p)
		moment := passMoment()
		write()
		p.AwaitArchive()
		p.DropVolume()
		rewind(t, moment, p.Process)
		p.AwaitAnswer()
	},
	"recover": func(t *testing.T, p *harness.Node, write func()) {
		write()
		p.Kill()
		recoverFrom(t, harness.Nodes{p}, p)
	},
	"accepted damage": func(t *testing.T, p *harness.Node, write func()) {
		p.MustDo("SET", "first", "to be damaged") // damageLog hits the first entry with these words
		write()
		damageLog(t, p)
		p.Args = append(p.Args, "--accept-loss")
	},
	"accepted doubt": func(t *testing.T, p *harness.Node, write func()) {
		addArchive(t, p)
		write()
		p.AwaitArchive()
		p.Stop()
		if err := os.Remove(filepath.Join(p.Dir, "log", "ACKED")); err != nil {
			t.Fatal(err)
		}
		p.Args = append(p.Args, "--accept-loss")
	},
	"accepted rollback": func(t *testing.T, p *harness.Node, write func()) {
		addArchive(t, p)
		volume := p.SnapshotVolume()
		write()
		p.AwaitArchive()
		p.RestoreVolume(volume)
		p.Launch()
		awaitInLog(t, p.Process, "HALTED")
		harness.Recover(harness.Token(t, p.Process, `Gives up .*\(in timeline`), p.Process)
		p.AwaitAnswer()
	},
}

func addArchive(t *testing.T, p *harness.Node) {
	p.Args = append(p.Args, "--archive", filepath.Join(t.TempDir(), "archive"))
	p.Restart()
	harness.SetArchived(t, p.Process, "early")
}

// overtake takes the stream beyond the offset of a replica.
func overtake(r *nodetest.Replica, p *harness.Node) {
	p.AwaitReply("replicate_for:redis-7.0", "INFO", "replicas")
	p.AwaitReply("OK", "SET", "other", strings.Repeat("x", r.Copy().Offset))
}

func TestLossNeverWipesReplica(t *testing.T) {
	for name, lose := range lineageEnds {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) {
				p := harness.StartNode(t, "--config",
					harness.WriteFile(t, t.TempDir(), "redoubt.conf", "replicate-for redis-7.0\n"))
				r := startReplica(p)
				lose(t, p, func() { awaitStream(attach(r, p), p, 1) })
				if !p.Running() {
					p.Start()
				}
				overtake(r, p)
				anonymous := nodetest.NewReplica(t, "?")
				awaitRefusal(anonymous, p, "NOMASTERLINK this cluster is new or restored.*"+keepAdvice)
				promoted := attach(nodetest.NewReplica(t, strings.Repeat("a", 40)), p) // as after REPLICAOF NO ONE

				p.MustDo("CONFIG", "SET", "replicate-for", "redis-7.0")
				p.Restart() // the flags that remain end no further lineage
				awaitRefusal(r, p, "NOMASTERLINK the replica has the data of another cluster")
				p.AwaitReply("replica_refusal:the replica has the data", "INFO", "replicas")
				awaitStream(attach(promoted, p), p, 1)
				awaitStream(attach(anonymous, p), p, 1)
				if name == "accepted doubt" { // the replay must end the lineage too
					p.AwaitArchive()
					harness.MustRun(t, "archive", "verify", p.Args[slices.Index(p.Args, "--archive")+1])
				}
			})
		})
	}
}

const keepAdvice = "last copy of your data, first send it REPLICAOF NO ONE$"

// A node that has lost its volume has lost replicate-for too, and setting that again admits a restarted replica.
func TestEmptyNodeWarnsOfOverwriting(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.StartNode(t)
		awaitRefusal(nodetest.NewReplica(t, "?"), p, "NOMASTERLINK .*may overwrite the replica.*"+keepAdvice)
		p.AwaitReply("replica_refusal:nodes replicate by Raft", "INFO", "replicas")
	})
}

func TestRedis74NeedsVersion6(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		capped := harness.StartNode(t, "--max-cluster-version", "5")
		harness.WantRefusal(t, "upgrade them first")(capped.DoInTime("CONFIG", "SET", "replicate-for", "redis-7.4"))
		p := harness.StartNode(t)
		p.MustDo("CONFIG", "SET", "replicate-for", "redis-7.4")
		p.Restart()
		p.MustAnswer("[replicate-for redis-7.4]", "CONFIG", "GET", "replicate-for")
	})
}

func TestReplicaAheadStaysRefused(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		r := startReplica(c[0])
		c.AwaitKnown(t)
		volumes := []string{c[0].SnapshotVolume(), c[1].SnapshotVolume(), c[2].SnapshotVolume()}
		awaitStream(r, c[0], 1)
		for i, p := range c {
			p.RestoreVolume(volumes[i])
		}
		launch(c[0].Process, c[1].Process, c[2].Process)
		for _, p := range c {
			awaitRefusal(r, p, "NOMASTERLINK the replica has writes that this cluster has lost")
			overtake(r, p)
		}
		awaitRefusal(nodetest.NewReplica(t, "?"), c[0], "NOMASTERLINK .*does not say") // r after a restart
	})
}

func TestReplicaIsSparedDataThatItCannotHold(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.StartNode(t)
		r := startReplica(p)
		for i, call := range []string{"JSON.SET odd $ 1", "BF.ADD odd a", "HSETEX odd EX 9999 FIELDS 1 a 1"} {
			p.MustDo("CONFIG", "SET", "replicate-for", "none")
			awaitRefusal(r, p, "NOMASTERLINK .*unless replicate-for is set")
			p.MustDo(strings.Fields(call)...)
			p.MustDo("CONFIG", "SET", "replicate-for", "redis-7.0")
			awaitRefusal(r, p, `NOMASTERLINK .*cannot hold .*"odd" in database 0`)
			p.MustDo("DEL", "odd")
			awaitStream(attach(r, p), p, i+2)
		}
		p.MustDo("CONFIG", "SET", "replicate-for", "valkey-9")
		awaitRefusal(r, p, "NOMASTERLINK .*another kind of server")
	})
}

func TestReplicaSettingsNeedVersion5AndNoShards(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		capped := harness.StartCluster(t, "--max-cluster-version", "4")[0]
		sharded, plain := harness.StartNode(t), harness.StartNode(t)
		sharded.AwaitReply("OK", "CONFIG", "SET", "sharding", "yes")
		for _, s := range []struct{ name, on, off string }{
			{name: "replicate-for", on: "redis-8", off: "none"},
			{name: "min-replicas-to-write", on: "99", off: "0"},
		} {
			for p, why := range map[*harness.Node]string{capped: "upgrade them first", sharded: "a sharded cluster"} {
				harness.WantRefusal(t, why)(p.DoInTime("CONFIG", "SET", s.name, s.on))
				p.MustAnswer("["+s.name+" "+s.off+"]", "CONFIG", "GET", s.name)
				p.MustDo("CONFIG", "SET", s.name, s.off)
			}
			plain.MustDo("CONFIG", "SET", s.name, s.on)
			harness.WantRefusal(t, "sharding cannot be turned on")(plain.Do("CONFIG", "SET", "sharding", "yes"))
			plain.MustDo("CONFIG", "SET", s.name, s.off)
		}
		plain.MustDo("CONFIG", "SET", "sharding", "yes")
		capped.MustDo("CONFIG", "SET", "min-replicas-to-write", "1")
		capped.MustAnswer("[min-replicas-to-write 1]", "CONFIG", "GET", "min-replicas-to-write")
		capped.MustDo("SET", "key", "1")
	})
}
