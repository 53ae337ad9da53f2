package shards_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

func countListed(p *nodetest.Process, text string, filter ...string) int {
	return strings.Count(p.MustDo(append([]string{"CLIENT", "LIST"}, filter...)...).(string), text)
}

func TestClientsOfAllShards(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startCacheAndQueue(t, 3)
		nodes := slices.Concat(c.Home().Nodes, c.Shard(2).Nodes)
		var workers []plainClient
		var ids []string
		tags := map[int]bool{}
		for _, p := range nodes {
			w := dialPlain(t, p.Addr)
			id, _ := w.Do("CLIENT", "ID")
			tags[id.(int)%8192] = true
			w.is("CLIENT SETNAME worker", "+OK")
			w.send("BLPOP queue 0")
			workers = append(workers, w)
			ids = append(ids, fmt.Sprint(id))
		}
		if len(tags) != len(nodes) {
			t.Fatalf("the IDs %v differ only in their times", ids)
		}
		for _, p := range nodes {
			nodetest.Eventually(t, "each worker is listed once", func() bool {
				return countListed(p, "flags=b") == len(nodes) && countListed(p, "name=worker") == len(nodes)
			})
		}
		for i, w := range workers {
			far := nodes[(i+3)%len(nodes)]
			operator := dialPlain(t, far.Addr)
			operator.is("CLIENT UNBLOCK "+ids[i], ":1")
			w.gets("*-1")
			if i%3 == 0 {
				operator.is("CLIENT KILL ID "+ids[i], ":1")
			}
			if n := countListed(far, "\n", "ID", ids[i]); n != min(i%3, 1) {
				t.Errorf("worker %d is listed %d times", i, n)
			}
		}
		dialPlain(t, nodes[0].Addr).is("CLIENT KILL NAME worker", ":4")
	})
}

// TestAmbiguousClientID has node IDs so large that two shards issue the same client IDs, as those of release 0.9.0 do.
func TestAmbiguousClientID(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := startCacheAndQueue(t, 1)
		third := c.NewNode(4097, "--id=4097", "--raft-listen="+shardtest.FreeAddr(t), c.ShardOf())
		third.Start()
		nodetest.Eventually(t, "the home reaches the third shard", func() bool {
			return len(c.ViewOf(c.Home().Any()).OthersUp()) == 2
		})
		time.Sleep(10 * time.Second) // IDs run ahead of the clock after a burst of connections
		dialed := make(chan plainClient)
		go func() { dialed <- dialPlain(t, third.Addr) }()
		a, b := dialPlain(t, c.Shard(2).Any().Addr), <-dialed
		a.send("CLIENT ID")
		id := a.next()[1:]
		b.is("CLIENT ID", ":"+id)
		if n := countListed(c.Home().Any(), "\n", "ID", id); n != 2 {
			t.Errorf("%d of 2 clients are listed", n)
		}
		wantRefusal(t, c.Home().Any(), "several shards", "CLIENT", "KILL", "ID", id)
		wantRefusal(t, c.Home().Any(), "several shards", "CLIENT", "UNBLOCK", id)
		a.is("PING", "+PONG")
		b.is("PING", "+PONG")
	})
}

// shows reads lines of MONITOR, given without time, address and quotes.
func (c plainClient) shows(want ...string) {
	c.t.Helper()
	for _, line := range want {
		if got := strings.ReplaceAll(monitorHead.ReplaceAllString(c.next(), "$1"), `"`, ""); got != line {
			c.t.Fatalf("the monitor shows %q, want %q", got, line)
		}
	}
}

func dialMonitor(t *testing.T, addr string) plainClient {
	m := dialPlain(t, addr)
	m.is("MONITOR", "+OK")
	return m
}

func TestMonitorOfAllShards(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startCacheAndQueue(t, 3)
		c.Home().MustDo("SHARD", "SPLIT-KEYS", "ON")
		nodes := slices.Concat(c.Home().Nodes, c.Shard(2).Nodes)
		one, two := c.KeyOf(c.Home(), "k"), c.KeyOf(c.Shard(2), "k")
		sha := c.Home().MustDo("SCRIPT", "LOAD", "return redis.call('SET', KEYS[1], 1)").(string)
		var monitors []plainClient
		for _, p := range nodes {
			monitors = append(monitors, dialMonitor(t, p.Addr))
		}
		expect := func(lines ...string) {
			for _, m := range monitors {
				m.shows(lines...)
			}
		}
		for _, p := range nodes {
			client := dialPlain(t, p.Addr)
			client.is("SELECT 1", "+OK")
			expect("[1 ] SELECT 1")
			a, b := "EVALSHA "+sha+" 1 "+one, "EVALSHA "+sha+" 1 "+two
			for range 40 { // the later rounds are served by an event loop
				client.send(a, b, a)
				client.gets("+OK", "+OK", "+OK")
				expect("[1 ] "+a, "[1 lua] SET "+one+" 1", "[1 ] "+b, "[1 lua] SET "+two+" 1",
					"[1 ] "+a, "[1 lua] SET "+one+" 1")
			}
			client.send("MULTI", a, b, "EXEC")
			expect("[1 ] MULTI", "[1 ] "+a, "[1 lua] SET "+one+" 1", "[1 ] "+b, "[1 lua] SET "+two+" 1", "[1 ] EXEC")
			client.send("DEL "+one+" "+two, "BLPOP "+two+" 0")
			expect("[1 ] DEL "+one+" "+two, "[1 ] BLPOP "+two+" 0")
			client.Close()
		}
	})
}

func TestInspectionWithoutCacheShard(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startCacheAndQueue(t, 1)
		home, cache := c.Home().Any(), c.Shard(2).Any()
		operator := dialPlain(t, home.Addr)
		for _, fail := range []func(){func() { cache.Silence() }, cache.Kill} {
			fail()
			operator.is("CLIENT LIST", "$...")
			operator.is("CLIENT KILL ID 1", ":0")
			operator.is("SCRIPT KILL", "-NOTBUSY...")
			operator.is("FUNCTION STATS", "*4...")
			monitor := dialMonitor(t, home.Addr)
			operator.is("GET key", "$-1")
			monitor.shows("[0 ] GET key")
		}
	})
}

// TestClusterClientsSeeOneShard also shows them the calls that other shards have routed there.
func TestClusterClientsSeeOneShard(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := start(t, 1, 1, "--cluster-face")
		plain := shardtest.FreeAddr(t)
		c.Add(1, "--plain-listen="+plain)
		c.AwaitBalanced()
		home := c.Home().Any()
		one, two := c.KeyOf(c.Home(), "k"), c.KeyOf(c.Shard(2), "k")
		monitor, client := dialMonitor(t, home.Addr), dialPlain(t, plain)
		client.is("CLIENT SETNAME far", "+OK")
		client.is("GET "+two, "$-1")
		client.is("GET "+one, "$-1")
		monitor.shows("[0 ] GET " + one)
		if countListed(home, "name=far") != 0 || home.MustDo("CLIENT", "KILL", "NAME", "far") != 0 {
			t.Error("a Cluster client reaches a client of another shard")
		}
	})
}

// TestRoutedScriptEnds needs processes, because the fake clock stands still while a script loops.
func TestRoutedScriptEnds(t *testing.T) {
	tier.E2E(t)
	c := startCacheAndQueue(t, 1)
	node := c.Shard(2).Any()
	client := dialPlain(t, node.Addr)
	harness.DoAll(t, client.Conn,
		[]string{"FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('spin', function() while 1 do end end)"})
	spins := func() bool { return strings.Contains(fmt.Sprint(node.MustDo("FUNCTION", "STATS")), "spin") }

	client.send("EVAL repeat(type)(1)until(nil) 0")
	nodetest.Eventually(t, "the script is killed", func() bool {
		_, err := node.Do("SCRIPT", "KILL")
		return err == nil
	})
	client.gets("-ERR Script killed...")

	client.send("FCALL spin 0")
	nodetest.Eventually(t, "the function runs", spins)
	wantRefusal(t, node, "FUNCTION KILL", "SCRIPT", "KILL")
	node.MustDo("FUNCTION", "KILL")
	client.gets("-ERR Script killed...")

	client.send("FCALL spin 0")
	nodetest.Eventually(t, "the function runs again", spins)
	client.Close()
	nodetest.Eventually(t, "the function ends with its client", func() bool { return !spins() })
}
