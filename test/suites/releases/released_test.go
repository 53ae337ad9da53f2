//go:build e2e

package releases_test

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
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

	"redoubt/internal/cluster/gate"
	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// TestReleasedDirectory starts a node on a data directory of each release, which has ended by kill -9. The node answers
// as the old one did, comes to the newest cluster version by itself, and starts again.
//
// It is not parallel: the node dials the recorded ports of its former peers, which stops a founder that listens there.
func TestReleasedDirectory(t *testing.T) {
	firstrelease.Each(t, testReleasedDirectory)
}

func testReleasedDirectory(t *testing.T, r firstrelease.Release) {
	dir, found := r.Directory(t)
	p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
	if err := os.Rename(dir, p.Dir); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		p.Start()
		c := harness.Nodes{p}
		c.AwaitNewestVersion(t)
		compareCalls(p, found.Calls)
		if !undoesEndlessScripts(t, c) {
			t.Error("a script is still executed as in the first release")
		}
		p.MustDo("RAFT", "VERIFY")
		p.Kill()
	}
}

// compareCalls compares the replies of a node with those of a release.
func compareCalls(p *harness.Node, calls []firstrelease.Call) {
	p.T.Helper()
	conn, err := nodetest.Dial(p.Addr)
	if err != nil {
		p.T.Fatal(err)
	}
	defer conn.Close()
	for _, call := range calls {
		call.Compare(p.T, conn)
	}
}

// TestReleasedArchive verifies and searches the archive of each release, and restores it to two moments.
func TestReleasedArchive(t *testing.T) {
	t.Parallel()
	firstrelease.EachSince(t, gate.Shards, func(t *testing.T, r firstrelease.Release) {
		dir, found := r.Archive(t)
		key := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(key, found.Identity, 0o600); err != nil {
			t.Fatal(err)
		}
		if out := harness.MustRun(t, "archive", "verify", dir, "--identity", key); strings.Contains(out,
			" 0 state hashes") {
			t.Error(out)
		}
		if flush, _ := harness.AwaitFound(t, dir, "--identity", key, "--command", "FLUSHALL"); flush != found.Flush {
			t.Errorf("FLUSHALL is found at %s, by the release at %s", flush, found.Flush)
		}
		before := harness.StartRestored(t, "--from", dir, "--identity", key, "--before", found.Flush)
		harness.Nodes{before}.AwaitNewestVersion(t)
		compareCalls(before, found.Calls)
		before.MustDo("RAFT", "VERIFY")
		if got := fmt.Sprint(harness.StartRestored(t, "--from", dir, "--identity", key).MustDo("KEYS",
			"*")); got != "[last]" {
			t.Errorf("the archive ends with the keys %s", got)
		}
	})
}

// TestReleasedRecoveries starts the nodes that a release has recovered, and restores their archives. Each node goes on
// writing to the archive that it had.
//
// It is not parallel, for the same reason as TestReleasedDirectory.
func TestReleasedRecoveries(t *testing.T) {
	firstrelease.EachRecovery(t, func(t *testing.T, r firstrelease.Recovery) {
		if r.Archive != "" {
			harness.MustRun(t, "archive", "verify", r.Archive, "--line", r.Line)
			compareCalls(harness.StartRestored(t, "--from", r.Archive, "--line", r.Line), r.Archived)
		}
		archive := cmp.Or(r.Archive, t.TempDir())
		p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--archive", archive)
		if err := os.Rename(r.Dir, p.Dir); err != nil {
			t.Fatal(err)
		}
		p.Start()
		harness.Nodes{p}.AwaitNewestVersion(t)
		compareCalls(p, r.State.Calls)
		p.MustDo("RAFT", "VERIFY")
		harness.SetArchived(t, p.Process, "upgraded")
		restored := harness.StartRestored(t, "--from", archive, "--line", p.RaftField("cluster"))
		restored.AwaitValue("upgraded", "1")
		restored.MustDo("DEL", "upgraded")
		compareCalls(restored, r.State.Calls)
	})
}

// TestNoRollback starts the last release on a directory of this build. It must refuse before it touches the log.
func TestNoRollback(t *testing.T) {
	t.Parallel()
	old := firstrelease.Last.Program(t)
	p, value := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t)), strings.Repeat("v", 10_000)
	p.Start()
	harness.Nodes{p}.AwaitNewestVersion(t)
	p.MustDo("SET", "key", value)
	p.Kill()
	p.Program = old
	p.Launch()
	if code := p.AwaitExit(nodetest.Patience); code == 0 || !strings.Contains(p.Output(), "newer") {
		t.Errorf("the release ends with %d: %s", code, p.Output())
	}
	p.Program = harness.Binary
	p.Start()
	if p.MustDo("GET", "key") != value {
		t.Error("the key has another value")
	}
}

// TestReleaseUpgrade exchanges three nodes of the last release one by one, under load. Both builds lead meanwhile, send
// snapshots to each other, and execute the calls that the release has recorded: random ones of all types, and trims,
// pops and scripts on large collections.
func TestReleaseUpgrade(t *testing.T) {
	t.Parallel()
	r := firstrelease.Last
	old := r.Program(t)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("what all nodes of the cluster know\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var c harness.Nodes
	for id := 1; id <= 3; id++ {
		p := harness.NewNode(t, id, "--cluster-secret-file", secret, "--snapshot-log-bytes", "256kb")
		p.Program = old
		c = append(c, p)
	}
	c.Found(t)
	c.AwaitVersion(t, fmt.Sprint(r.Version))
	load := startUpgradeLoad(t, c, r.Logs(t))
	stop := func(p *harness.Node) { p.Signal(syscall.SIGTERM) }

	load.exchange(c[0], stop, harness.Binary)
	load.lead(c[0])
	load.compare()
	load.exchange(c[0], stop, old) // the way back is open until the last node is upgraded
	load.exchange(c[0], stop, harness.Binary)
	load.lead(c[0])
	load.miss(c[2]) // an old node gets a snapshot of a new one
	load.lead(c[1])
	load.miss(c[0]) // and the other way round

	load.exchange(c[1], load.kill, harness.Binary) // which leads
	load.calm()
	if got := c[0].RaftField("version"); got != fmt.Sprint(r.Version) {
		t.Errorf("with a node of the release, the cluster is at version %s", got)
	}
	load.lead(c[2])
	load.compare()
	load.exchange(c[2], stop, harness.Binary)
	c.AwaitNewestVersion(t)
	load.goOn(200)
	load.end()

	for _, p := range c {
		p.MustDo("RAFT", "VERIFY")
		harness.CheckWrites(t, p, load.writers)
	}
	load.compare()
}

// undoesEndlessScripts reports whether nothing is left of a script that was ended. So it is from cluster version 2 on.
func undoesEndlessScripts(t *testing.T, c harness.Nodes) bool {
	t.Helper()
	const limit = "lua-instruction-limit"
	before := c[0].MustDo("CONFIG", "GET", limit).([]any)[1].(string)
	c[0].MustWrite("CONFIG", "SET", limit, "1000000") // which takes no seconds
	defer c[0].MustWrite("CONFIG", "SET", limit, before)
	c[0].MustWrite("DEL", "endless")
	if _, err := c[0].DoInTime("EVAL", "while true do redis.call('incr', KEYS[1]) end", "1", "endless"); err == nil {
		t.Error("a script without an end was executed")
	}
	return c[0].MustDo("GET", "endless") == nil
}

// upgradeLoad writes through all nodes while they are exchanged: keys that are checked in the end, and the calls of
// recorded logs, in other databases.
type upgradeLoad struct {
	t        *testing.T
	nodes    harness.Nodes
	stop     chan struct{}
	done     sync.WaitGroup
	progress atomic.Int64 // of the writers
	repeated atomic.Int64 // requests of the logs
	killing  atomic.Bool  // see kill
	writers  []*harness.Writer
}

func startUpgradeLoad(t *testing.T, c harness.Nodes, logs []firstrelease.Log) *upgradeLoad {
	l := &upgradeLoad{t: t, nodes: c, stop: make(chan struct{})}
	t.Cleanup(l.end)
	l.done.Go(func() { l.writers = harness.WriteUntil(c, 1, "k", l.stop, &l.progress) })
	codes := errorCodes(logs)
	byName := map[string][]firstrelease.Log{}
	for _, log := range logs {
		if !log.Admin {
			byName[log.Name] = append(byName[log.Name], log)
		}
	}
	// Each kind of log has up to one client at each node, and each client a database of its own.
	clients := 0
	for kind, name := range slices.Sorted(maps.Keys(byName)) {
		all := byName[name]
		for i := range min(len(c), len(all)) {
			p, from := c[(kind+i)%len(c)], i*len(all)/len(c)
			db := 3 + clients
			clients++
			if name == "search" {
				db = 0 // the only one that has indexes
			}
			l.done.Go(func() { l.repeat(p, db, slices.Concat(all[from:], all[:from]), codes) })
		}
	}
	l.goOn(200)
	return l
}

// errorCodes returns the first words of all errors that the recorded calls were answered with. It adds those for calls
// that come while a script or a start takes long, and for calls that follow one that a stopping node has not executed:
// the opening of a session, or the deletion of a HyperLogLog that SETBIT has damaged.
func errorCodes(logs []firstrelease.Log) map[string]bool {
	codes := map[string]bool{"BUSY": true, "LOADING": true, "EXECABORT": true, "NOSESSION": true, "INVALIDOBJ": true}
	codes["No"] = true // after FT.DROPINDEX, scripts return "No such index" inside an array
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

// repeat sends the requests of logs to a node. Their errors must be ones that the calls explain, but while a node is
// killed there may be no leader, and no certainty. Neither is there certainty at a node that catches up by a snapshot.
func (l *upgradeLoad) repeat(p *harness.Node, db int, logs []firstrelease.Log, codes map[string]bool) {
	var conn *nodetest.Conn
	defer func() { conn.Close() }()
	for calls := range requests(logs) {
		if harness.Ended(l.stop) {
			return
		}
		if conn == nil {
			conn = harness.DialUntil(p.Addr, l.stop)
			if conn == nil { // the node is being exchanged
				return
			}
		}
		time.Sleep(5 * harness.Pace) // so that the nodes keep up with the log
		killing, installs := l.killing.Load(), p.Installs()
		_, err := conn.Do("SELECT", fmt.Sprint(db))
		if err == nil && len(calls) > 1 {
			_, err = conn.Transaction(calls...)
		} else if err == nil {
			_, err = conn.Do(calls[0]...)
		}
		l.repeated.Add(1)
		var reply nodetest.ReplyError
		switch {
		case err == nil:
		case !errors.As(err, &reply):
			conn.Close()
			conn = nil
		default:
			code, _, _ := strings.Cut(string(reply), " ")
			killing = killing || l.killing.Load()
			at := time.Now()
			if !codes[code] && !(killing && (code == "CLUSTERDOWN" || code == "UNCERTAIN")) &&
				!p.SnapshotExplains(err, installs) {
				l.t.Errorf("%s: node %d answers %.200q with %s", at.Format(time.StampMilli), p.ID, calls, reply)
			}
		}
	}
}

// requests repeats the transactions and the other calls of logs, without those that exchange databases.
func requests(logs []firstrelease.Log) iter.Seq[[][]string] {
	return func(yield func([][]string) bool) {
		for round := 0; ; round++ {
			for _, calls := range requestsOfRound(logs, round) {
				if !yield(calls) {
					return
				}
			}
		}
	}
}

func requestsOfRound(logs []firstrelease.Log, round int) (all [][][]string) {
	for _, log := range logs {
		for _, e := range log.Entries {
			for _, b := range e.Batches {
				var calls [][]string
				req, _ := b.Request()
				for _, call := range req.Calls {
					args := words(call.Args)
					if i := slices.Index(args, "session"); i >= 0 { // whose sequence numbers begin again
						args[i] += strconv.Itoa(round)
					}
					if !slices.ContainsFunc(args, func(arg string) bool { return strings.EqualFold(arg, "SWAPDB") }) {
						calls = append(calls, args)
					}
				}
				if b.Atomic {
					all = append(all, calls)
				} else {
					all = slices.AppendSeq(all, slices.Chunk(calls, 1))
				}
			}
		}
	}
	return all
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
	harness.AwaitProgress(l.t, &l.progress, n)
}

func (l *upgradeLoad) end() {
	if harness.Ended(l.stop) {
		return
	}
	close(l.stop)
	l.done.Wait()
	l.t.Logf("%d writes and %d requests of logs", l.progress.Load(), l.repeated.Load())
}

// compare waits until the leader has compared the hashes of the nodes twice. A majority ends a round, so the last node
// may learn of a difference only while the next one begins.
func (l *upgradeLoad) compare() {
	l.t.Helper()
	l.compareNodes(l.nodes)
}

// compareNodes is compare for the nodes of one shard.
func (l *upgradeLoad) compareNodes(nodes harness.Nodes) {
	l.t.Helper()
	number := func(field string) int {
		n, _ := strconv.Atoi(nodes.Leader(l.t).RaftField(field))
		return n
	}
	for range 2 {
		nodes[0].MustWrite("SET", "compared", "")
		applied := number("applied")
		nodetest.Eventually(l.t, "the states of all nodes are compared", func() bool {
			for _, p := range nodes {
				if why := p.RaftField("corrupt"); why != "" {
					l.t.Fatalf("node %d is corrupt: %s", p.ID, why)
				}
			}
			return number("checked") >= applied
		})
	}
}

// exchange ends a node, starts a program on its data directory, and waits until that has caught up. A node that is
// stopped while it is behind cannot finish the writes of its clients.
func (l *upgradeLoad) exchange(p *harness.Node, end func(*harness.Node), program string) {
	l.t.Helper()
	end(p)
	p.AwaitExit(nodetest.Patience)
	p.Program = program
	p.Start()
	nodetest.Eventually(l.t, "the other build follows", func() bool { return p.RaftField("leader") != "0" })
	p.MustWrite("SET", "exchanged", "")
	l.goOn(100)
}

// lead makes a node the leader.
func (l *upgradeLoad) lead(p *harness.Node) {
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
func (l *upgradeLoad) kill(p *harness.Node) {
	l.killing.Store(true)
	p.Kill()
}

func (l *upgradeLoad) calm() {
	l.goOn(200)
	l.killing.Store(false)
}

// miss kills a follower until the others have truncated the log that it lacks, so that it needs a snapshot.
func (l *upgradeLoad) miss(p *harness.Node) {
	l.t.Helper()
	l.kill(p)
	last, err := strconv.Atoi(l.nodes.Leader(l.t).RaftField("last")) // p has at most this
	if err != nil {
		l.t.Fatal(err)
	}
	large := strings.Repeat("x", 64<<10)
	nodetest.Eventually(l.t, "the log is truncated", func() bool {
		leader := l.nodes.Leader(l.t)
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
