package s3_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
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

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

const location = "s3://" + bucket + "/archive"

// site is a storage whose faults a test controls, with the program that archives to it.
type site struct {
	program
	t              *testing.T
	requests, puts atomic.Int64
	fault          atomic.Pointer[fault]
}

// fault handles a request in place of the storage. node is the id of the node that has sent it, or 0.
type fault func(node int, w http.ResponseWriter, r *http.Request, storage http.Handler)

func newSite(t *testing.T) *site {
	t.Helper()
	t.Parallel()
	s := &site{t: t}
	s.program = build(t, startStorageBehind(t, func(storage http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.requests.Add(1)
			if r.Method == http.MethodPut {
				s.puts.Add(1)
			}
			var node int
			_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
			_, _ = fmt.Sscanf(key, "node%d/", &node)
			if f := s.fault.Load(); f != nil && *f != nil {
				(*f)(node, w, r, storage)
			} else {
				storage.ServeHTTP(w, r)
			}
		})
	}))
	return s
}

func (s *site) set(f fault) { s.fault.Store(&f) }

// deny refuses the requests of one node, or with 0 those of all.
func deny(id int) fault {
	return func(node int, w http.ResponseWriter, r *http.Request, storage http.Handler) {
		if id == 0 || id == node {
			w.WriteHeader(http.StatusForbidden)
		} else {
			storage.ServeHTTP(w, r)
		}
	}
}

// unreliable delays requests, and fails some before and some after they have taken effect.
func unreliable(_ int, w http.ResponseWriter, r *http.Request, storage http.Handler) {
	time.Sleep(rand.N(200 * time.Millisecond))
	switch rand.N(6) {
	case 0:
		storage.ServeHTTP(httptest.NewRecorder(), r)
		fallthrough
	case 1:
		w.WriteHeader(http.StatusInsufficientStorage)
	default:
		storage.ServeHTTP(w, r)
	}
}

// process prepares a node that archives, with an access key of its own.
func (s *site) process(id int, args ...string) *nodetest.Process {
	n := nodetest.NewProcess(s.t, s.path, id, ports.S3.Free(s.t),
		append([]string{"--sentinel-port", "0", "--archive", location}, args...)...)
	n.Env = append(slices.Clone(s.env), fmt.Sprint("AWS_ACCESS_KEY_ID=node", id))
	return n
}

func (s *site) single(args ...string) *nodetest.Process {
	return s.process(1, append(args, "--raft-listen", ports.S3.Free(s.t))...)
}

// cluster prepares three nodes.
func (s *site) cluster(args ...string) (nodes []*nodetest.Process) {
	for id := 1; id <= 3; id++ {
		nodes = append(nodes, s.process(id, args...))
	}
	return nodetest.ClusterOf(s.t, ports.S3, nodes...).Nodes
}

func startAll(nodes []*nodetest.Process) {
	for _, n := range nodes {
		n.Launch()
	}
	for _, n := range nodes {
		n.AwaitAnswer()
	}
}

// restore prepares a node with a state from an archive.
func (s *site) restore(from string, args ...string) *nodetest.Process {
	s.t.Helper()
	n := s.single()
	if out, err := s.run(append([]string{"restore", "--from", from, "--data-dir", n.Dir}, args...)...); err != nil {
		s.t.Fatalf("restore %v: %v\n%s", args, err, out)
	}
	return n
}

// restored returns the value of a key in a state from an archive.
func (s *site) restored(key, from string, args ...string) any {
	s.t.Helper()
	n := s.restore(from, args...)
	n.Args = append(n.Args, "--archive=")
	n.Start()
	defer n.Kill()
	return n.MustDo("GET", key)
}

// archiveOf returns the fields of a node's INFO about the archive, without their prefix.
func archiveOf(n *nodetest.Process) map[string]string {
	fields := map[string]string{}
	reply, _ := n.Do("INFO", "everything")
	text, _ := reply.(string)
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), "archive_"); ok {
			name, value, _ := strings.Cut(rest, ":")
			fields[name] = value
		}
	}
	return fields
}

func awaitField(n *nodetest.Process, name, value string) {
	n.T.Helper()
	nodetest.Eventually(n.T, fmt.Sprintf("archive_%s:%s", name, value), func() bool {
		return archiveOf(n)[name] == value
	})
}

// awaitArchived waits until one of the nodes reports that the archive has a base and all writes that preceded the call.
func awaitArchived(nodes ...*nodetest.Process) {
	t := nodes[0].T
	t.Helper()
	nodetest.Eventually(t, "a complete archive", func() bool {
		return slices.ContainsFunc(nodes, func(n *nodetest.Process) bool {
			_, err := n.Do("DBSIZE") // afterwards the node has applied the writes
			a := archiveOf(n)
			return err == nil && a["state"] == "shipping" && a["lag_ms"] == "0" && a["base_index"] != "0"
		})
	})
}

// mustWrite repeats an idempotent write until it is acknowledged.
func mustWrite(n *nodetest.Process, args ...string) {
	n.T.Helper()
	nodetest.Eventually(n.T, args[0], func() bool {
		_, err := n.Do(args...)
		return err == nil
	})
}

// counter increments a key at random nodes, and remembers what it was told.
type counter struct {
	mu   sync.Mutex
	told []increment
	stop func()
}

type increment struct {
	value int
	at    time.Time // of its log entry
}

func startCounter(t *testing.T, nodes []*nodetest.Process) *counter {
	var stopped atomic.Bool
	var running sync.WaitGroup
	c := &counter{stop: func() {
		stopped.Store(true)
		running.Wait()
	}}
	t.Cleanup(c.stop)
	running.Go(func() {
		for ; !stopped.Load(); time.Sleep(20 * time.Millisecond) {
			reply, err := nodes[rand.N(len(nodes))].Do("EVAL", "local t = redis.call('TIME') "+
				"return redis.call('INCR', KEYS[1]) .. ' ' .. t[1] .. ' ' .. t[2]", "1", "n")
			var value, seconds, micros int64
			if n, _ := fmt.Sscan(fmt.Sprint(reply), &value, &seconds, &micros); err == nil && n == 3 {
				c.mu.Lock()
				c.told = append(c.told, increment{int(value), time.Unix(seconds, 1000*micros)})
				c.mu.Unlock()
			}
		}
	})
	return c
}

func (c *counter) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.told)
}

// await waits for some more increments.
func (c *counter) await(t *testing.T) {
	t.Helper()
	before := c.len()
	nodetest.Eventually(t, "more writes", func() bool { return c.len() > before+20 })
}

// killInUpload kills the next node that uploads a segment before it gets the reply, and starts it again.
func (s *site) killInUpload(nodes []*nodetest.Process, stored bool) {
	var victim atomic.Int64
	killed := make(chan struct{})
	s.set(func(node int, w http.ResponseWriter, r *http.Request, storage http.Handler) {
		if !strings.HasSuffix(r.URL.Path, ".seg") || !victim.CompareAndSwap(0, int64(node)) {
			storage.ServeHTTP(w, r)
			return
		}
		if stored {
			storage.ServeHTTP(httptest.NewRecorder(), r)
		}
		<-killed
		w.WriteHeader(http.StatusForbidden)
	})
	defer close(killed)
	nodetest.Eventually(s.t, "an upload", func() bool { return victim.Load() != 0 })
	nodes[victim.Load()-1].Kill()
	nodes[victim.Load()-1].Start()
}

// TestShipping restores a cluster to moments of a run with kills and a failing storage.
func TestShipping(t *testing.T) {
	s := newSite(t)
	nodes := s.cluster("--appendfsync", "everysec", "--snapshot-log-bytes", "64kb")
	startAll(nodes)
	awaitArchived(nodes...)
	based := time.Now()
	c := startCounter(t, nodes)
	for _, stored := range []bool{false, true} {
		c.await(t)
		s.killInUpload(nodes, stored)
	}
	s.set(unreliable)
	for range 3 {
		c.await(t)
		mustWrite(nodes[0], "SET", "ballast", strings.Repeat("x", 100<<10)) // the nodes would truncate their logs
	}
	c.stop()
	leader := nodetest.Leader(t, nodes, nil)
	s.set(deny(leader.ID))
	mustWrite(leader, "SET", "last", "word")
	awaitArchived(slices.DeleteFunc(slices.Clone(nodes), func(n *nodetest.Process) bool { return n == leader })...)
	s.set(nil)
	nodetest.Eventually(t, "seconds without a request", func() bool {
		before := s.requests.Load()
		time.Sleep(2 * time.Second)
		return s.requests.Load() == before
	})
	for _, n := range nodes {
		n.Kill()
		if strings.Contains(n.Output(), "has a gap") {
			t.Errorf("node %d reports a gap", n.ID)
		}
	}
	if out, err := s.run("archive", "verify", location); err != nil {
		t.Errorf("verify: %v\n%s", err, out)
	}
	if got := s.restored("last", location); got != "word" {
		t.Errorf("the newest state has %v", got)
	}
	moments := c.exactMoments(based)
	for _, i := range rand.Perm(len(moments))[:min(4, len(moments))] {
		at := moments[i].at.Add(time.Millisecond).Format(time.RFC3339Nano)
		if got := s.restored("n", location, "--at", at); got != strconv.Itoa(moments[i].value) {
			t.Errorf("the counter was %d at %s, and is restored as %v", moments[i].value, at, got)
		}
	}
}

// exactMoments returns the increments after a time whose successor is known and has a later time.
func (c *counter) exactMoments(after time.Time) (moments []increment) {
	for i, next := range c.told[1:] {
		if this := c.told[i]; this.at.After(after) {
			after = this.at
			if next.value == this.value+1 && next.at.After(this.at) {
				moments = append(moments, this)
			}
		}
	}
	return moments
}

// TestOutage checks that the log survives an outage of the storage and a restart, and that a longer outage leaves a
// gap.
func TestOutage(t *testing.T) {
	s := newSite(t)
	n := s.single("--archive-log-bytes", "1mb", "--snapshot-log-bytes", "64kb")
	n.Start()
	awaitArchived(n)
	outage := func(bytes int) {
		s.set(deny(0))
		n.MustDo("SET", "key", strings.Repeat("x", bytes))
		n.MustDo("SET", "key", strconv.Itoa(bytes))
		n.MustDo("SAVE")
		awaitField(n, "state", "failing")
	}
	outage(200 << 10)
	n.Kill()
	n.Start()
	n.MustDo("SAVE")
	s.set(nil)
	awaitArchived(n)
	if gaps := archiveOf(n)["gaps"]; gaps != "0" {
		t.Fatalf("%s gaps after a short outage", gaps)
	}
	base := archiveOf(n)["base_index"]
	outage(2 << 20)
	awaitField(n, "gaps", "1")
	s.set(nil)
	nodetest.Eventually(t, "a base after the gap", func() bool {
		a := archiveOf(n)
		return a["state"] == "shipping" && a["base_index"] != base
	})
	if gaps := archiveOf(n)["gaps"]; gaps != "1" || !strings.Contains(n.Output(), "the archive has a gap") {
		t.Errorf("the gap is not logged, or there are %s", gaps)
	}
	if got := s.restored("key", location); got != strconv.Itoa(2<<20) {
		t.Errorf("the newest state has %v", got)
	}
}

// foundWithoutArchive gives a node a cluster of its own, which the node would not found beside an archive with a line.
func foundWithoutArchive(n *nodetest.Process) {
	n.Args = append(n.Args, "--archive=")
	n.Start()
	n.MustDo("SET", "key", "other")
	n.Kill()
	n.Args = n.Args[:len(n.Args)-1]
}

// TestOtherClusters checks that only the cluster of an archive continues it.
func TestOtherClusters(t *testing.T) {
	s := newSite(t)
	n := s.process(1)
	addr := ports.S3.Free(t)
	n.Found(addr, addr)
	n.Start()
	awaitArchived(n)
	n.Signal(syscall.SIGTERM)
	n.AwaitExit(nodetest.Patience)
	old := filepath.Join(t.TempDir(), "old")
	if err := os.CopyFS(old, os.DirFS(n.Dir)); err != nil {
		t.Fatal(err)
	}
	n.Start()
	for i := range 10 {
		n.MustDo("SET", "key", fmt.Sprint("first", i))
	}
	awaitArchived(n)
	n.Kill()

	refused := func(n *nodetest.Process, why string) {
		t.Helper()
		n.Start()
		n.MustDo("SET", "key", "other")
		awaitField(n, "state", "refused")
		if a := archiveOf(n); !strings.Contains(a["error"], why) {
			t.Errorf("the reason is not %q: %v", why, a)
		}
		n.Kill()
	}
	before := s.puts.Load()
	unrelated := s.single()
	foundWithoutArchive(unrelated)
	refused(unrelated, "belongs to the unrelated cluster")
	n.Args = append(n.Args, "--data-dir", filepath.Join(t.TempDir(), "empty"))
	foundWithoutArchive(n)
	refused(n, "bootstrapped with the same addresses")
	if puts := s.puts.Load() - before; puts != 0 {
		t.Errorf("unrelated clusters have made %d changes", puts)
	}
	n.Args = append(n.Args, "--data-dir", old)
	refused(n, "that this cluster lacks")
	if got := s.restored("key", location); got != "first9" {
		t.Errorf("the newest state has %v", got)
	}
}

// TestNewLine checks that a restored cluster waits until one of its nodes is told to ship, even one that has joined
// later.
func TestNewLine(t *testing.T) {
	s := newSite(t)
	parent := s.single()
	parent.Start()
	parent.MustDo("SET", "key", "parent")
	awaitArchived(parent)
	parentID := parent.RaftField("cluster")
	parent.Kill()

	before := s.puts.Load()
	child := s.restore(location)
	child.Start()
	child.MustDo("SET", "key", "child")
	joiner := s.process(2, "--raft-listen", ports.S3.Free(t), "--join", child.Addr)
	joiner.Start()
	awaitField(child, "state", "waiting")
	awaitField(joiner, "state", "waiting")
	if puts := s.puts.Load() - before; puts != 0 {
		t.Errorf("the waiting cluster has made %d changes", puts)
	}
	joiner.Kill()
	joiner.Args = append(joiner.Args, "--archive-new-line")
	joiner.Start()
	nodetest.Eventually(t, "the end of the wait", func() bool { return archiveOf(child)["state"] != "waiting" })
	awaitArchived(child, joiner)
	for line, want := range map[string]string{parentID: "parent", child.RaftField("cluster"): "child"} {
		if got := s.restored("key", location, "--line", line); got != want {
			t.Errorf("the line of the %s has %v", want, got)
		}
	}
}

// TestSeparateDirectories checks that a node does not rely on one that archives elsewhere, nor on one without an
// archive.
func TestSeparateDirectories(t *testing.T) {
	s := newSite(t)
	nodes, dirs := s.cluster(), []string{t.TempDir(), t.TempDir(), ""}
	for i, n := range nodes {
		n.Args = append(n.Args, "--archive="+dirs[i])
	}
	startAll(nodes)
	for _, value := range []string{"first", "second"} {
		mustWrite(nodes[2], "SET", "key", value)
		awaitArchived(nodes[0])
		awaitArchived(nodes[1])
	}
	for i, dir := range dirs[:2] {
		nodes[i].Kill()
		if got := s.restored("key", dir); got != "second" {
			t.Errorf("the archive of node %d has %v", i+1, got)
		}
	}
}

// TestStopShipsTheRest checks that a node that is stopped ships its last write.
func TestStopShipsTheRest(t *testing.T) {
	s := newSite(t)
	n := s.single()
	var value string
	// A node gives up if the machine is too slow for its last attempt, but it must not do so every time.
	nodetest.Eventually(t, "a stop reports no failure to archive", func() bool {
		n.Start()
		awaitArchived(n)
		failures := strings.Count(n.Output(), "before stopping")
		value += "x"
		n.MustDo("SET", "key", value)
		n.Signal(syscall.SIGTERM)
		n.AwaitExit(nodetest.Patience)
		return strings.Count(n.Output(), "before stopping") == failures
	})
	if got := s.restored("key", location); got != value {
		t.Errorf("the newest state has %v", got)
	}
}
