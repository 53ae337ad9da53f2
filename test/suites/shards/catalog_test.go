package shards_test

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/shard"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/shardtest"
)

// catalogCluster has two shards with both kinds of ports. The tag {a} is at shard 2, and {b} at the home.
type catalogCluster struct {
	routeCluster
	second string // the plain port of shard 2
}

func startCatalogCluster(t *testing.T, flags ...string) catalogCluster {
	c := catalogCluster{second: ports.Shards.Free(t)}
	c.Shards = shardtest.NewShards(t, "", append(flags, "--cluster-face")...)
	c.plain = ports.Shards.Free(t)
	c.Found(1, "--sharding", "--plain-listen", c.plain)
	c.Add(1, "--plain-listen", c.second)
	c.AwaitBalanced()
	c.Home().MustDo("SHARD", "BALANCE", "OFF")
	c.move(t, "a", 2)
	c.move(t, "b", 1)
	return c
}

// library returns a library with one function of the same name.
func library(name string, result int) string {
	return fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return %d end)", name, result)
}

func digest(script string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(script))) }

// answers is is for words with spaces.
func (c plainClient) answers(want string, args ...string) {
	c.t.Helper()
	if _, err := c.Write(nodetest.Command(args...)); err != nil {
		c.t.Fatal(err)
	}
	c.gets(want)
}

func (c catalogCluster) master(t *testing.T, id shard.ID) plainClient {
	return dialPlain(t, c.Shard(id).Any().Addr)
}

func (c catalogCluster) awaitReport(t *testing.T, at, of shard.ID, up bool) {
	t.Helper()
	nodetest.Eventually(t, "a shard knows the state of the other", func() bool {
		v := c.ViewOf(c.Shard(at).Any())
		return v != nil && v.Report(of).Up == up
	})
}

func TestCatalog(t *testing.T) {
	start := func(t *testing.T) catalogCluster { return startCatalogCluster(t) }
	runCase(t, "sessions", start, catalogCluster.testSessions)
	runCase(t, "libraries", start, catalogCluster.testLibraries)
	runCase(t, "scripts", start, catalogCluster.testScripts)
	runCase(t, "down", start, catalogCluster.testShardsDown)
}

func (c catalogCluster) testSessions(t *testing.T) {
	p, master := dialPlain(t, c.second), c.master(t, 2)
	for round := 1; round <= 3; round++ { // the shards still have the calls of the last session of this name
		want := fmt.Sprint(":", round)
		p.send("SESSION OPEN s", "ONCE s 1 0 INCR {a}n")
		p.gets(":0", want)
		c.move(t, "a", 1+round/2)
		p.send("SESSION OPEN s", "MULTI", "ONCE s 1 0 INCR {a}n", "EXEC", "SESSION CLOSE s", "ONCE s 1 0 INCR {a}n")
		p.gets(":1", "+OK", "+QUEUED", "*1 "+want, ":1", "-NOSESSION...")
	}

	master.send("SESSION OPEN kept", "ONCE kept 2 0 INCR {a}kept", "ONCE kept 3 0 EVAL return(1) 0")
	master.gets(":0", ":1", ":1")
	c.master(t, 1).is("ONCE kept 3 1 EVAL return(2) 0", ":1")
	master.is("ONCE kept 1 0 INCR {a}kept", "-OLDSEQUENCE...")
	master.is("ONCE kept 4 4 INCR {a}kept", "-ERR what is acknowledged...")
	master.is("ONCE kept 4 "+strings.Repeat("T", 50)+" INCR {a}kept", "-ERR what is acknowledged...")
	master.is("ONCE kept x 0 INCR {a}kept", "-ERR sequence numbers...")
	master.is("EVAL return(redis.pcall('SESSION','CLOSE','kept')) 0", "-ERR Only the home...")
	nodetest.Eventually(t, "the copy of the closed session is deleted", func() bool {
		master.send("EVAL return(redis.call('SESSION','COUNT')) 0")
		return master.next() == ":1"
	})
	master.is("ONCE kept 2 0 INCR {a}kept", ":1")

	// The last call moves the window past the others, so it must not overtake them.
	p.send("SESSION OPEN far", "ONCE far 1 0 INCR {a}far", "ONCE far 2 0 INCR {a}far", "ONCE far 999 0 INCR {b}far")
	p.gets(":0", ":1", ":2", ":1")

	p.send("ACL SETUSER u on >p ~{a}* +@all", "AUTH u p", "ONCE kept 2 0 INCR {a}kept")
	p.gets("+OK", "+OK", "-NOSESSION...")
	p.send("SESSION OPEN kept", "ONCE kept 2 0 INCR {a}kept", "ONCE kept 2 0 INCR {a}kept")
	p.gets(":0", ":2", ":2")
}

func (c catalogCluster) testLibraries(t *testing.T) {
	masters := []plainClient{c.master(t, 2), c.master(t, 1)}
	atEach := func(want string, args ...string) {
		t.Helper()
		for _, m := range masters {
			m.answers(want, args...)
		}
		slices.Reverse(masters)
	}
	atEach("$1 f", "FUNCTION", "LOAD", library("f", 1))
	atEach("-ERR Library 'f' already exists", "FUNCTION", "LOAD", library("f", 2))
	dialPlain(t, c.second).answers("-ERR Library 'f' already exists", "FUNCTION", "LOAD", library("f", 1))
	dump := c.Shard(2).MustDo("FUNCTION", "DUMP").(string)
	atEach("+OK", "FUNCTION", "DELETE", "f")
	atEach("-ERR Function not found", "FCALL", "f", "0")
	atEach("+OK", "FUNCTION", "RESTORE", dump)
	atEach("-ERR Wrong restore policy...", "FUNCTION", "RESTORE", dump, "SOMEHOW")
	atEach(":1", "FCALL", "f", "0")

	long := " --" + strings.Repeat("x", 600<<10) // two need more than one entry
	atEach("$1 g", "FUNCTION", "LOAD", library("g", 2)+long)
	atEach("$1 h", "FUNCTION", "LOAD", library("h", 3)+long)
	dump = c.Shard(2).MustDo("FUNCTION", "DUMP").(string)
	atEach("+OK", "FUNCTION", "FLUSH")
	dialPlain(t, c.plain).answers("+OK", "FUNCTION", "RESTORE", dump)
	atEach(":3", "FCALL", "h", "0")
	atEach("+OK", "FUNCTION", "FLUSH")
}

func (c catalogCluster) testScripts(t *testing.T) {
	first, second := dialPlain(t, c.plain), dialPlain(t, c.second)
	for i, keys := range [][2]string{{"a", "b"}, {"b", "a"}} {
		script := fmt.Sprintf("return(%d)", 10+i)
		first.is("EVAL "+script+" 1 "+keys[0], fmt.Sprint(":", 10+i))
		first.is("SCRIPT SHOW "+digest(script), "$10 "+script)
		second.is("SCRIPT SHOW "+digest(script), "$10 "+script)
		second.send("SCRIPT EXISTS "+digest(script), "MULTI", "EVALSHA "+digest(script)+" 1 "+keys[1], "EXEC")
		second.gets("*1 :1", "+OK", "+QUEUED", fmt.Sprint("*1 :", 10+i))
		for n := 100 * (i + 1); n%100 < 10; n++ {
			script = fmt.Sprintf("return(%d)", n)
			first.send("EVAL "+script+" 1 "+keys[0], "EVALSHA "+digest(script)+" 1 "+keys[1])
			first.gets(fmt.Sprint(":", n), fmt.Sprint(":", n))
		}
	}
	first.send("SCRIPT FLUSH", "EVALSHA "+digest("return(10)")+" 1 a")
	first.gets("+OK", "-NOSCRIPT...")
}

func (c catalogCluster) testShardsDown(t *testing.T) {
	p := dialPlain(t, c.plain)
	p.answers("$1 f", "FUNCTION", "LOAD", library("f", 1))
	dialPlain(t, c.second).is("EVAL return(21) 1 a", ":21")
	c.Shard(2).Kill()
	p.send("SCRIPT LOAD return(20)", "SESSION OPEN late", "ONCE late 1 0 INCR {b}late")
	p.gets("$40...", ":0", ":1")
	p.send("MULTI", "INCR {b}late", "EVALSHA "+digest("return(21)")+" 1 b", "EXEC", "GET {b}late")
	p.gets("+OK", "+QUEUED", "+QUEUED", "-...", "$1 1")
	p.answers("-UNCERTAIN the home shard has the change...", "FUNCTION", "LOAD", "REPLACE", library("f", 2))

	c.Shard(2).Start()
	c.awaitReport(t, 2, 1, true)
	p = dialPlain(t, c.second)
	p.send("FCALL f 1 a", "EVALSHA "+digest("return(20)")+" 1 a", "ONCE late 2 0 INCR {a}late")
	p.gets(":2", ":20", ":1")

	c.Home().Kill()
	p.send("SCRIPT LOAD return(22)", "EVALSHA "+digest("return(22)")+" 1 a", "FCALL f 1 a")
	p.gets("$40...", ":22", ":2")
	p.is("ONCE late 3 0 INCR {a}late", "-CLUSTERDOWN The home shard...")

	// Only the units that need the home shard fail, and the writes after a ONCE.
	const once, aborted = "ONCE late 3 0 INCR {a}late", "-EXECABORT Transaction discarded because of: CLUSTERDOWN "
	unknown := "EVALSHA " + digest("return(23)") + " 1 a"
	p.send("MULTI", "INCR {a}late", unknown, "EXEC", "MULTI", "INCR {a}late", "EXEC",
		"MULTI", "INCR {a}late", once, "EXEC", once, "INCR {a}late", "GET {a}late")
	p.gets("+OK", "+QUEUED", "+QUEUED", aborted+"A script...", "+OK", "+QUEUED", "*1 :2",
		"+OK", "+QUEUED", "+QUEUED", aborted+"The home shard...", "-CLUSTERDOWN...", "-CLUSTERDOWN...", "$1 2")
	for _, call := range []string{once, unknown} {
		p.send("WATCH {a}late", "MULTI", "INCR {a}late", call, "EXEC", "GET {a}late")
		p.gets("+OK", "+OK", "+QUEUED", "+QUEUED", aborted+"...", "$1 2")
	}
}

// TestCatalogUpgrade raises the cluster version of one shard after the other.
func TestCatalogUpgrade(t *testing.T) { scenario.Run(t, testCatalogUpgrade) }

func testCatalogUpgrade(t *testing.T) {
	const limit = "--max-cluster-version=3"
	c := startCatalogCluster(t, limit)
	c.master(t, 1).answers("$4 both", "FUNCTION", "LOAD", library("both", 1))
	c.master(t, 2).answers("$4 both", "FUNCTION", "LOAD", library("both", 2))
	c.master(t, 2).answers("$3 own", "FUNCTION", "LOAD", library("own", 3))
	for i, s := range c.All {
		p := dialPlain(t, c.plain)
		p.send(fmt.Sprint("SESSION OPEN ", i), fmt.Sprint("ONCE ", i, " 1 0 INCR a"))
		p.gets(":0", fmt.Sprint(":", i+1))
		node := s.Any()
		s.Kill()
		node.Args = slices.DeleteFunc(node.Args, func(arg string) bool { return arg == limit })
		s.Start()
		c.awaitReport(t, 1, 2, true)
	}
	nodetest.Eventually(t, "the libraries are united", func() bool { return c.Shard(2).Record().CopiedLibraries > 0 })
	p := dialPlain(t, c.plain)
	p.send("FCALL own 1 a", "FCALL own 1 b", "FCALL both 1 a", "ONCE 0 1 0 INCR a", "ONCE 1 1 0 INCR a")
	p.gets(":3", ":3", ":1", "-NOSESSION...", "-NOSESSION...")
	p.send("SESSION OPEN 0", "ONCE 0 1 0 INCR a")
	p.gets(":0", ":3")
}
