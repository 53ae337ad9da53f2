//go:build e2e

// Package examples_test runs each example as a three-process cluster and kills its leader.
package examples_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	_ "redoubt"
	_ "redoubt/examples/program"
	_ "redoubt/server"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// process is a node of an example's cluster.
type process struct{ *nodetest.Process }

// start builds an example and starts three nodes of it.
func start(t *testing.T, name string) []process {
	t.Helper()
	nodetest.ReadSources(t, name)
	return startNodes(t, nodetest.BuildCommand(t.TempDir(), "examples/"+name, ""))
}

// startNodes starts three nodes of a program.
func startNodes(t *testing.T, binary string) []process {
	t.Helper()
	var nodes []process
	var peers []string
	for id := 1; id <= 3; id++ {
		nodes = append(nodes, process{nodetest.NewProcess(t, binary, id, ports.Examples.Free(t))})
		peers = append(peers, ports.Examples.Free(t))
	}
	for i, p := range nodes {
		p.Found(peers[i], peers...)
		p.Env = append(p.Env, "REDOUBT_SENTINEL_PORT=0")
		p.Launch()
	}
	for _, p := range nodes {
		nodetest.Eventually(t, "it serves", func() bool { return p.do("GET", "k") == "<nil>" })
	}
	return nodes
}

// dial connects to a node; the test fails if it can't.
func (p process) dial() *nodetest.Conn {
	p.T.Helper()
	conn, err := nodetest.Dial(p.Addr)
	if err != nil {
		p.T.Fatal(err)
	}
	p.T.Cleanup(conn.Close)
	return conn
}

// do executes a command on a connection of its own, and returns the reply as text.
func (p process) do(words ...string) string { return show(p.Do(words...)) }

func show(reply any, err error) string {
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply)
}

// leader returns the node that leads.
func leader(t *testing.T, nodes []process) (found int) {
	t.Helper()
	nodetest.Eventually(t, "one leads", func() bool {
		for i, p := range nodes {
			if p.Running() && strings.HasPrefix(p.do("ROLE"), "[master") {
				found = i
				return true
			}
		}
		return false
	})
	return found
}

func TestTree(t *testing.T) {
	nodes := start(t, "tree")
	a := nodes[0]
	b := nodes[1]
	c := nodes[2]
	for _, step := range []struct {
		node process
		line string
		want string
	}{
		{a, "TREE.CREATE /a/b x", "NOPARENT the parent does not exist"},
		{a, "TREE.CREATE /a one", "/a"},
		{b, "TREE.CREATE /a two", "NODEEXISTS the node exists"},
		{b, "TREE.CREATE /a/b deep", "/a/b"},
		{c, "TREE.GET /a", "[one 1 <nil> 1]"},
		{c, "TREE.CREATE a x", "BADPATH a path is / or has names after slashes: /a/b"},
		{c, "TREE.CREATE /a/ x", "BADPATH a path is / or has names after slashes: /a/b"},
		{a, "TREE.DELETE /a", "NOTEMPTY the node has children"},
		{a, "TREE.DELETE /", "BADPATH the root can't be created or deleted"},
		{a, "TREE.SET /a two VERSION 2", "BADVERSION the node has another version"},
		{a, "TREE.SET /a two VERSION 1", "2"},
		{b, "TREE.DELETE /a/b VERSION 7", "BADVERSION the node has another version"},
		{b, "TREE.SET /none x", "NONODE there is no such node"},
		{b, "TREE.CREATE /a/n x SEQ", "/a/n0000000001"},
		{c, "TREE.CREATE /a/n x SEQ", "/a/n0000000002"},
		{c, "TREE.CREATE /a/n x SEQ SESSION 99", "NOSESSION there is no such session, or it has ended"},
		{a, "TREE.CHILDREN /a", "[b n0000000001 n0000000002]"},
		{a, "TREE.CHILDREN /", "[a]"},
		{a, "TREE.CREATE /a/x y NONSENSE", "ERR syntax error"},
		{a, "COMMAND GETKEYS TREE.SET /a x", "[/a]"},
		{b, "TREE.DELETE /a/b", "OK"},
		{b, "TREE.GET /a/b", "NONODE there is no such node"},
		{b, "TREE.SESSION 1", "ERR a lease is 500 to 600000 milliseconds"},
	} {
		if got := step.node.do(strings.Fields(step.line)...); got != step.want {
			t.Errorf("%s: %s, want %s", step.line, got, step.want)
		}
	}
	if got := a.do("EVAL",
		"return redis.pcall('TREE.CREATE', '/a/s', 'script').err or redis.call('TREE.GET', '/a/s')[1]",
		"0"); !strings.Contains(got, "script") {
		t.Errorf("from a script: %s", got)
	}
	ephemeral(t, nodes)
}

// ephemeral checks the three ways in which a session ends. For the last one it kills the leader, which the
// client is connected to.
func ephemeral(t *testing.T, nodes []process) {
	first := leader(t, nodes)
	lead, other := nodes[first], nodes[(first+1)%3]
	nodetest.Eventually(t, "changes are told", func() bool {
		return strings.Contains(lead.do("CONFIG", "GET", "notify-keyspace-events"), "K")
	})
	watch := other.dial()
	if _, err := watch.Do("PSUBSCRIBE", "__keyspace@0__:/a/*"); err != nil {
		t.Fatal(err)
	}
	told := func(want string) {
		t.Helper()
		got := "/a/s created" // the notification of an earlier write may arrive late
		for got == "/a/s created" {
			reply, err := watch.Receive()
			message, _ := reply.([]any) // pmessage, pattern, channel, data
			if len(message) != 4 {
				t.Fatalf("told %v, %v", reply, err)
			}
			got = strings.TrimPrefix(message[2].(string), "__keyspace@0__:") + " " + message[3].(string)
		}
		if got != want {
			t.Errorf("told %s, want %s", got, want)
		}
	}
	open := func(p process, path string, lease string) (conn *nodetest.Conn, id string) {
		t.Helper()
		conn = p.dial()
		id = show(conn.Do("TREE.SESSION", lease))
		if got := show(conn.Do("TREE.CREATE", path, "me", "SESSION", id)); got != path {
			t.Fatalf("%s in session %s", got, id)
		}
		told(path + " created")
		return conn, id
	}
	conn, _ := open(lead, "/a/closing", "600000")
	if got := other.do("TREE.CREATE", "/a/closing/x", "y"); !strings.HasPrefix(got, "EPHEMERAL ") {
		t.Error(got)
	}
	conn.Close() // at once, not after ten minutes
	told("/a/closing deleted")
	if got := other.do("TREE.CHILDREN", "/a"); strings.Contains(got, "closing") {
		t.Error(got)
	}
	_, id := open(lead, "/a/ended", "600000")
	if got := other.do("TREE.BEAT", id); got != "OK" {
		t.Error(got)
	}
	if got := other.do("TREE.CLOSE", id); got != "OK" {
		t.Error(got)
	}
	told("/a/ended deleted")

	// The client's node dies with the connection, so the session lasts until the end of its lease.
	// On a busy machine the short lease may even run out before the node is created.
	conn = lead.dial()
	id = show(conn.Do("TREE.SESSION", "1000"))
	if got := show(conn.Do("TREE.CREATE", "/a/dying", "me", "SESSION", id)); got != "/a/dying" &&
		!strings.HasPrefix(got, "NOSESSION ") {
		t.Error(got)
	}
	lead.Kill()
	nodetest.Eventually(t, "its session ends", func() bool {
		return other.do("TREE.GET", "/a/dying") == "NONODE there is no such node"
	})
	nodetest.Eventually(t, "it can't be renewed", func() bool {
		return strings.HasPrefix(other.do("TREE.BEAT", id), "NOSESSION ")
	})
	lead.Launch()
	nodetest.Eventually(t, "the node is back with the same tree", func() bool {
		return lead.do("TREE.CHILDREN", "/a") == other.do("TREE.CHILDREN", "/a") &&
			strings.HasPrefix(lead.do("TREE.GET", "/a"), "[two 2 ")
	})
}

// site is a server that the nodes check. It records which node sent each request.
type site struct {
	mu      sync.Mutex
	highest int64 // fence
	checks  map[int64]int
	wrong   []string
}

func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fence, err := strconv.ParseInt(r.Header.Get("X-Fence"), 10, 64)
	if err != nil || fence < s.highest {
		s.wrong = append(s.wrong, fmt.Sprintf("fence %d after %d: %v", fence, s.highest, err))
	}
	s.highest = max(s.highest, fence)
	s.checks[fence]++
}

func (s *site) count() (fences, latest int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.checks), s.checks[s.highest]
}

func TestURLCheck(t *testing.T) {
	s := &site{checks: map[int64]int{}}
	web := httptest.NewServer(s)
	defer web.Close()
	nodes := start(t, "urlcheck")
	for i := range 3 {
		if got := nodes[i].do("SADD", "urls", fmt.Sprint(web.URL, "/", i)); got != "1" {
			t.Fatal(got)
		}
	}
	result := func(p process) string { return p.do("HMGET", "urlcheck:"+web.URL+"/0", "status", "node") }
	nodetest.Eventually(t, "URLs are checked", func() bool {
		_, n := s.count()
		return n > 6 && strings.HasPrefix(result(nodes[0]), "[200 OK ")
	})
	for range 2 {
		dying := leader(t, nodes)
		fences, _ := s.count()
		nodes[dying].Kill()
		other := nodes[(dying+1)%3]
		nodetest.Eventually(t, "another node checks", func() bool {
			f, n := s.count()
			return f > fences && n > 6
		})
		want := fmt.Sprintf("[200 OK %d]", dying+1)
		nodetest.Eventually(t, "and stores results", func() bool {
			got := result(other)
			return got != want && strings.HasPrefix(got, "[200 OK ")
		})
		nodes[dying].Launch()
		nodetest.Eventually(t, "it is back", func() bool { return strings.HasPrefix(result(nodes[dying]), "[200 OK ") })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.wrong) > 0 {
		t.Errorf("two at a time: %q", s.wrong)
	}
}
