package cluster_test

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/raftnode"
	"redoubt/test/firstrelease"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// newestVersion is the cluster version that a cluster of this build comes to.
var newestVersion = fmt.Sprint(raftnode.VersionMax)

// TestFirstReleaseDirectory starts a node on a data directory of the first release, which has ended by kill -9. The node answers as
// the old one did, comes to the newest cluster version by itself, and starts again.
func TestFirstReleaseDirectory(t *testing.T) {
	t.Parallel()
	dir, found := firstrelease.Directory(t)
	p := newProcess(t, 1, "--raft-listen", ports.Cluster.Free(t))
	if err := os.Rename(dir, p.Dir); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		p.Start()
		c := cluster{p}
		c.awaitNewestVersion(t)
		conn, err := nodetest.Dial(p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		for _, call := range found.Calls {
			call.Compare(t, conn)
		}
		conn.Close()
		if !c.undoesEndlessScripts(t) {
			t.Error("a script is still executed as in the first release")
		}
		p.MustDo("RAFT", "VERIFY")
		p.Kill()
	}
}

// awaitNewestVersion waits until all nodes are at the newest cluster version, and have it in their states.
func (c cluster) awaitNewestVersion(t *testing.T) {
	t.Helper()
	c.awaitVersion(t, newestVersion)
	nodetest.Eventually(t, "the states are at that version", func() bool {
		// From version 2 on, a script that writes is refused this.
		_, err := c[0].Do("EVAL", "redis.call('DEL', KEYS[1]) return redis.call('COMMAND', 'DOCS', 'get')", "1", "none")
		var refusal nodetest.ReplyError
		return errors.As(err, &refusal) && strings.Contains(string(refusal), "COMMAND DOCS")
	})
}

// TestLongNoWayBack starts the first release on a directory of this build. It must refuse before it touches the log.
func TestLongNoWayBack(t *testing.T) {
	nodetest.Long(t)
	t.Parallel()
	p, value := newProcess(t, 1, "--raft-listen", ports.Cluster.Free(t)), strings.Repeat("v", 10_000)
	p.Start()
	cluster{p}.awaitNewestVersion(t)
	p.MustDo("SET", "key", value)
	p.Kill()
	p.Program = firstrelease.Program(t)
	p.Launch()
	if code := p.AwaitExit(nodetest.Patience); code == 0 || !strings.Contains(p.Output(), "newer") {
		t.Errorf("the first release ends with %d: %s", code, p.Output())
	}
	p.Program = binary
	p.Start()
	if p.MustDo("GET", "key") != value {
		t.Error("the key has another value")
	}
}

// TestLongFirstReleaseUpgrade exchanges three nodes of the first release one by one, under load. Both builds lead meanwhile, send
// snapshots to each other, and execute the same random calls of all types.
func TestLongFirstReleaseUpgrade(t *testing.T) {
	nodetest.Long(t)
	t.Parallel()
	old := firstrelease.Program(t)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("what all nodes of the cluster know\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var c cluster
	var raft []string
	for id := 1; id <= 3; id++ {
		p := newProcess(t, id, "--cluster-secret-file", secret, "--snapshot-log-bytes", "256kb")
		p.Program = old
		c, raft = append(c, p), append(raft, ports.Cluster.Free(t))
	}
	c.launch(raft)
	load := startUpgradeLoad(t, c)

	load.exchange(c[0], func() { c[0].Signal(syscall.SIGTERM) })
	load.lead(c[0])
	load.miss(c[2]) // an old node gets a snapshot of a new one
	load.lead(c[1])
	load.miss(c[0]) // and the other way round

	load.exchange(c[1], func() { load.kill(c[1]) }) // which leads
	load.calm()
	if c.undoesEndlessScripts(t) {
		t.Error("with a node of the first release, a script is not executed as there")
	}
	load.lead(c[2])
	load.exchange(c[2], func() { c[2].Signal(syscall.SIGTERM) })
	c.awaitNewestVersion(t)
	if !c.undoesEndlessScripts(t) {
		t.Error("after the upgrade, a script is still executed as in the first release")
	}
	load.goOn(200)
	load.end()

	for _, p := range c {
		p.MustDo("RAFT", "VERIFY")
		check(t, p, load.writers)
	}
	nodetest.Eventually(t, "the states of all nodes are equal", func() bool {
		leader := c.leader(t)
		return leader.RaftField("checked") == leader.RaftField("applied")
	})
	for _, p := range c {
		if why := p.RaftField("corrupt"); why != "" {
			t.Errorf("node %d is corrupt: %s", p.ID, why)
		}
	}
}

// undoesEndlessScripts says whether nothing is left of a script that was ended. So it is from cluster version 2 on.
func (c cluster) undoesEndlessScripts(t *testing.T) bool {
	t.Helper()
	const limit = "lua-instruction-limit"
	before := c[0].MustDo("CONFIG", "GET", limit).([]any)[1].(string)
	c[0].MustDo("CONFIG", "SET", limit, "1000000") // which takes no seconds
	defer c[0].MustDo("CONFIG", "SET", limit, before)
	c[0].MustDo("DEL", "endless")
	if _, err := c[0].DoInTime("EVAL", "while true do redis.call('incr', KEYS[1]) end", "1", "endless"); err == nil {
		t.Error("a script without an end was executed")
	}
	return c[0].MustDo("GET", "endless") == nil
}

// upgradeLoad writes through all nodes while they are exchanged: keys that are checked in the end, and the random calls of the
// recorded logs, in other databases.
type upgradeLoad struct {
	t        *testing.T
	nodes    cluster
	stop     chan struct{}
	done     sync.WaitGroup
	progress atomic.Int64 // of the writers
	random   atomic.Int64 // calls
	killing  atomic.Bool  // see kill
	writers  []*writer
}

func startUpgradeLoad(t *testing.T, c cluster) *upgradeLoad {
	l := &upgradeLoad{t: t, nodes: c, stop: make(chan struct{})}
	l.done.Go(func() { l.writers = writeUntil(c, 1, "k", l.stop, &l.progress) })
	logs := firstrelease.Logs(t)
	codes := errorCodes(logs)
	for i, p := range c {
		l.done.Go(func() { l.runRandom(p.Addr, slices.Concat(logs[i*5:], logs[:i*5]), codes) })
	}
	l.goOn(200)
	return l
}

// errorCodes returns the first words of all errors that the recorded calls were answered with.
func errorCodes(logs []firstrelease.Log) map[string]bool {
	codes := map[string]bool{}
	for _, log := range logs {
		for _, e := range log.Entries {
			for _, b := range e.Batches {
				for _, reply := range b.Replies {
					if reply[0] == '-' {
						code, _, _ := strings.Cut(string(reply[1:]), " ")
						codes[code] = true
					}
				}
			}
		}
	}
	return codes
}

// runRandom sends the calls of logs to a node. Their errors must be ones that the calls explain, but while a node is killed there may
// be no leader, and no certainty.
func (l *upgradeLoad) runRandom(addr string, logs []firstrelease.Log, codes map[string]bool) {
	var conn *nodetest.Conn
	defer func() { conn.Close() }()
	for call := range randomCalls(logs) {
		if ended(l.stop) {
			return
		}
		if conn == nil {
			if conn = dialUntil(addr, l.stop); conn == nil { // the node is being exchanged
				return
			}
		}
		killing := l.killing.Load()
		_, err := conn.Do("SELECT", fmt.Sprint(8+call.DB))
		if err == nil {
			_, err = conn.Do(words(call.Args)...)
		}
		l.random.Add(1)
		var reply nodetest.ReplyError
		switch {
		case err == nil:
		case !errors.As(err, &reply):
			conn.Close()
			conn = nil
		default:
			code, _, _ := strings.Cut(string(reply), " ")
			killing = killing || l.killing.Load()
			if !codes[code] && !(killing && (code == "CLUSTERDOWN" || code == "LOADING" || code == "UNCERTAIN")) {
				l.t.Errorf("%s: %s answers %.200q with %s", time.Now().Format(time.StampMilli), addr, call.Args, reply)
			}
		}
	}
}

// randomCalls repeats the calls of logs, without those that empty all databases or exchange them.
func randomCalls(logs []firstrelease.Log) iter.Seq[fsm.Call] {
	return func(yield func(fsm.Call) bool) {
		for {
			for _, log := range logs {
				for _, e := range log.Entries {
					for _, b := range e.Batches {
						calls, _ := fsm.DecodeCalls(b.Payload)
						for _, call := range calls {
							if !slices.ContainsFunc(call.Args, func(arg []byte) bool { return strings.EqualFold(string(arg), "SWAPDB") }) && !yield(call) {
								return
							}
						}
					}
				}
			}
		}
	}
}

func words(args [][]byte) (words []string) {
	for _, arg := range args {
		words = append(words, string(arg))
	}
	if words[0] == "SETCONFIG" { // a client's CONFIG SET is logged like this
		words = append([]string{"CONFIG", "SET"}, words[2:]...)
	}
	return words
}

// goOn waits until there were this many more acknowledged writes.
func (l *upgradeLoad) goOn(n int64) {
	l.t.Helper()
	await(l.t, &l.progress, n)
}

func (l *upgradeLoad) end() {
	close(l.stop)
	l.done.Wait()
	l.t.Logf("%d writes and %d random calls", l.progress.Load(), l.random.Load())
}

// exchange ends a node and starts this build on its data directory.
func (l *upgradeLoad) exchange(p *process, end func()) {
	l.t.Helper()
	end()
	p.AwaitExit(nodetest.Patience)
	p.Program = binary
	p.Start()
	nodetest.Eventually(l.t, "the new build follows", func() bool {
		return p.RaftField("leader") != "0" && p.RaftField("version_max") == newestVersion
	})
	l.goOn(100)
}

// lead makes a node the leader.
func (l *upgradeLoad) lead(p *process) {
	l.t.Helper()
	nodetest.Eventually(l.t, fmt.Sprintf("node %d leads", p.ID), func() bool {
		if p.RaftField("role") == "leader" {
			return true
		}
		_, _ = p.Do("RAFT", "TRANSFER", fmt.Sprint(p.ID))
		return false
	})
	l.goOn(100)
}

// kill kills a node. Until the next call of calm, clients may see what follows from that.
func (l *upgradeLoad) kill(p *process) {
	l.killing.Store(true)
	p.Kill()
}

func (l *upgradeLoad) calm() {
	l.goOn(200)
	l.killing.Store(false)
}

// miss kills a follower until the others have truncated the log that it lacks, so that it needs a snapshot.
func (l *upgradeLoad) miss(p *process) {
	l.t.Helper()
	l.kill(p)
	last, err := strconv.Atoi(l.nodes.leader(l.t).RaftField("last")) // p has at most this
	if err != nil {
		l.t.Fatal(err)
	}
	large := strings.Repeat("x", 64<<10)
	nodetest.Eventually(l.t, "the log is truncated", func() bool {
		leader := l.nodes.leader(l.t)
		_, _ = leader.Do("SET", "large", large) // so that the log grows on a slow disk, too
		first, _ := strconv.Atoi(leader.RaftField("first"))
		return first > last+1
	})
	p.Start()
	nodetest.Eventually(l.t, fmt.Sprintf("node %d gets a snapshot", p.ID), func() bool {
		return strings.Contains(p.LastOutput(), "snapshot installed")
	})
	l.calm()
}
