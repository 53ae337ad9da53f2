package shards_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"redoubt/fsm"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

// peer is a connection whose replies are compared as text.
type peer struct {
	*nodetest.Conn
	t *testing.T
}

func connectTo(t *testing.T, addr string) peer {
	t.Helper()
	conn, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return peer{conn, t}
}

// send sends a command whose arguments are separated by spaces.
func (p peer) send(command string) {
	p.t.Helper()
	if err := p.Send(strings.Fields(command)...); err != nil {
		p.t.Fatal(err)
	}
}

// next returns the next reply or message, or "closed".
func (p peer) next() string {
	p.t.Helper()
	reply, err := p.Receive()
	switch refused := nodetest.ReplyError(""); {
	case errors.As(err, &refused):
		return "-" + string(refused)
	case errors.Is(err, os.ErrDeadlineExceeded):
		p.t.Fatal(err)
	case err != nil:
		return "closed"
	}
	return fmt.Sprint(reply)
}

func (p peer) ask(command string) string {
	p.t.Helper()
	p.send(command)
	return p.next()
}

// expect sends a command, unless it is empty, and checks what arrives.
func (p peer) expect(command string, want ...string) {
	p.t.Helper()
	if command != "" {
		p.send(command)
	}
	for _, w := range want {
		if got := p.next(); got != w {
			p.t.Fatalf("%q: got %s, want %s", command, got, w)
		}
	}
}

// slotOfA is the slot of the hash tag {a}.
const slotOfA = "15495"

// whileSlotLeaves returns what the clients of two masters get before and after the slot of {a} moves from one to the
// other.
func whileSlotLeaves(t *testing.T, from, to string, move func()) (transcript []string) {
	names := strings.NewReplacer(from, "SOURCE", to, "TARGET")
	note := func(p peer, commands ...string) {
		for _, command := range commands { // as one pipeline
			if command != "" {
				p.send(command)
			}
		}
		for _, command := range commands {
			transcript = append(transcript, command+": "+names.Replace(p.next()))
		}
	}
	source, target := connectTo(t, from), connectTo(t, to)
	keyed := []string{
		"GET {a}", "DEL {a}", "PING", "MGET {a}1 {a}2", "MGET a b", "EVAL return(1) 1 {a}", "WATCH {a}", "UNWATCH",
		"BLPOP {a} 0.01", "SPUBLISH {a} x", "MULTI", "GET {a}", "EXEC", "ASKING", "GET {a}",
	}
	note(source, keyed...)
	note(target, keyed...)
	note(target, "SSUBSCRIBE {a}", "PING")
	for range 20 { // enough calls for an event loop to take the connection
		note(source, "GET {a}")
	}
	popper := connectTo(t, from)
	second := connectTo(t, from)
	reader := connectTo(t, from)
	popper.send("BLPOP {a}list 0")
	second.send("BLMOVE {a}list {a}other LEFT LEFT 0")
	reader.send("XREAD BLOCK 0 STREAMS {a}stream $")
	subscriber := connectTo(t, from)
	queued := connectTo(t, from)
	watcher := connectTo(t, from)
	note(subscriber, "SSUBSCRIBE {a}")
	note(queued, "MULTI", "SET {a} 1")
	note(watcher, "WATCH {a}")
	nodetest.Eventually(t, "three clients are blocked", func() bool {
		return strings.Contains(source.ask("INFO clients"), "blocked_clients:3\r")
	})
	move()
	note(popper, "")
	note(second, "")
	note(reader, "")
	note(subscriber, "", "GET {a}")
	note(queued, "EXEC", "EXEC")
	note(watcher, "MULTI", "GET {a}", "EXEC")
	note(source, "GET {a}")
	note(source, keyed...)
	note(target, keyed...)
	return transcript
}

// redisTranscript is whileSlotLeaves for a Redis Cluster.
func redisTranscript(t *testing.T) []string {
	program := nodetest.SourcePrograms(t)[0]
	var nodes [2]*nodetest.Source
	var bus string
	for i := range nodes {
		_, bus, _ = net.SplitHostPort(ports.Shards.Free(t))
		nodes[i] = nodetest.StartSource(t, program, ports.Shards.Free(t), "--cluster-enabled", "yes",
			"--cluster-port", bus)
	}
	host, port := nodes[1].HostPort()
	nodes[0].MustDo("CLUSTER", "ADDSLOTSRANGE", "1", "16383")
	nodes[1].MustDo("CLUSTER", "ADDSLOTS", "0")
	nodes[0].MustDo("CLUSTER", "MEET", host, port, bus)
	for _, n := range nodes {
		nodetest.Eventually(t, "Redis has a cluster", func() bool {
			return strings.Contains(n.MustDo("CLUSTER", "INFO").(string), "state:ok")
		})
	}
	return whileSlotLeaves(t, nodes[0].Addr, nodes[1].Addr, func() {
		id := nodes[1].MustDo("CLUSTER", "MYID").(string)
		nodes[1].MustDo("CLUSTER", "SETSLOT", slotOfA, "IMPORTING", nodes[0].MustDo("CLUSTER", "MYID").(string))
		// The source hears of it, and then ends the subscriptions.
		nodes[1].MustDo("CLUSTER", "SETSLOT", slotOfA, "NODE", id)
	})
}

// faceCluster is a cluster of two shards with one node each. The first port of a node is for Cluster clients.
type faceCluster struct {
	*shardtest.Shards
	addrs [2]string
}

// place moves the slot of a key to a shard.
func (c faceCluster) place(key string, id int) {
	slot := strconv.Itoa(int(fsm.Slot([]byte(key))))
	c.Home().MustDo("SHARD", "MOVE", slot, slot, strconv.Itoa(id))
	c.AwaitBalanced()
}

func startFaceCluster(t *testing.T) faceCluster {
	c := faceCluster{Shards: start(t, 2, 1, "--cluster-face")}
	c.addrs = [2]string{c.Home().Nodes[0].Addr, c.Shard(2).Nodes[0].Addr}
	c.AwaitBalanced()
	c.Home().MustDo("SHARD", "BALANCE", "OFF")
	return c
}

func TestClusterClients(t *testing.T) {
	runCase(t, "tracking and WATCH", startFaceCluster, faceCluster.testCaches)
	runCase(t, "redirects", startFaceCluster, faceCluster.testRedirects)
	runCase(t, "CLUSTERSCAN", startFaceCluster, faceCluster.testClusterScan)
	runCase(t, "publish", startFaceCluster, faceCluster.testPublish)
	runCase(t, "plain subscribers", startFaceCluster, faceCluster.testPlainSubscribers)
	runCase(t, "shards come and fail", startFaceCluster, faceCluster.testSubscribersAreDisconnected)
}

func TestClusterRepliesEqualRedis(t *testing.T) {
	tier.E2E(t) // needs Redis
	want := redisTranscript(t)
	scenario.Run(t, func(t *testing.T) {
		c := startFaceCluster(t)
		c.place("a", 1)
		for i, got := range whileSlotLeaves(t, c.addrs[0], c.addrs[1], func() { c.place("a", 2) }) {
			if got != want[i] {
				t.Errorf("reply %d is %q, and that of Redis %q", i, got, want[i])
			}
		}
	})
}

func TestRedisCLI(t *testing.T) {
	tier.E2E(t) // redis-cli needs real sockets
	t.Parallel()
	nodetest.Tool(t, "redis-cli")
	c := startFaceCluster(t)
	c.place("a", 2)
	host, port, _ := net.SplitHostPort(c.addrs[0])
	for command, want := range map[string]string{
		"--cluster check " + c.addrs[0]:                "All 16384 slots covered",
		"--cluster check " + c.addrs[1]:                "All nodes agree about slots configuration",
		"-c -h " + host + " -p " + port + " INCR {a}n": "1\n",
	} {
		if out, err := exec.CommandContext(t.Context(), "redis-cli",
			strings.Fields(command)...).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("redis-cli %s: %v\n%s", command, err, out)
		}
	}
}

func (c faceCluster) testCaches(t *testing.T) {
	c.place("a", 1)
	c.place("b", 1)
	var notices [2]peer
	for i, mode := range []string{"", " BCAST PREFIX {a}cached"} {
		notices[i] = connectTo(t, c.addrs[0])
		reader := connectTo(t, c.addrs[0])
		reader.expect("CLIENT TRACKING ON REDIRECT "+notices[i].ask("CLIENT ID")+mode, "OK")
		notices[i].expect("SUBSCRIBE __redis__:invalidate", "[subscribe __redis__:invalidate 1]")
		reader.expect("GET {a}cached", "<nil>")
		reader.expect("GET {b}cached", "<nil>")
	}
	watcher := connectTo(t, c.addrs[0])
	watcher.expect("WATCH {a}absent", "OK")
	c.place("a", 2)
	notices[0].expect("PING", "[message __redis__:invalidate [{a}cached]]", "[pong ]")
	notices[1].expect("PING", "[message __redis__:invalidate <nil>]", "[pong ]")
	c.MustDo("a", "SET", "{a}absent", "1")
	c.MustDo("a", "DEL", "{a}absent")
	c.place("a", 1)
	watcher.expect("MULTI", "OK")
	watcher.expect("SET {a}absent 2", "QUEUED")
	watcher.expect("EXEC", "<nil>")
}

// A client that starts at either master needs at most two redirects while a slot moves back and forth, and gets no
// other error.
func (c faceCluster) testRedirects(t *testing.T) {
	var done atomic.Bool
	var counted atomic.Int64
	var clients sync.WaitGroup
	for first := range c.addrs {
		conns := []peer{connectTo(t, c.addrs[0]), connectTo(t, c.addrs[1])}
		clients.Go(func() {
			for at, redirects := first, 0; !done.Load(); {
				_, err := conns[at].Do("INCR", "{a}counter")
				if err == nil {
					counted.Add(1)
					at, redirects = first, 0
					continue
				}
				at = slices.Index(c.addrs[:], strings.TrimPrefix(err.Error(), "MOVED "+slotOfA+" "))
				redirects++
				if at < 0 || redirects > 2 {
					t.Errorf("redirect %d: %v", redirects, err)
					return
				}
			}
		})
	}
	stop := func() {
		done.Store(true)
		clients.Wait()
	}
	defer stop()
	for i := range 6 {
		c.place("a", 1+i%2)
	}
	stop()
	if got := c.MustDo("a", "GET", "{a}counter"); got != fmt.Sprint(counted.Load()) {
		t.Errorf("the counter is %v after %d increments", got, counted.Load())
	}
}

// Any node starts a scan, and redirects the following cursors like keys.
func (c faceCluster) testClusterScan(t *testing.T) {
	c.place("a", 1)
	c.place("b", 2)
	c.place("c", 1)
	for _, key := range []string{"{a}scanned", "{b}scanned", "{c}scanned"} {
		c.MustDo(key, "SET", key, "1")
	}
	conns := []peer{connectTo(t, c.addrs[0]), connectTo(t, c.addrs[1])}
	for _, p := range conns {
		p.expect("CLUSTERSCAN 0", "[0-{06S}-0 []]")
	}
	conns[1].expect("CLUSTERSCAN 0-{a}-0", "-MOVED "+slotOfA+" "+c.addrs[0])
	var keys []any
	for cursor, at := "0-{06S}-0", 0; cursor != "0"; {
		reply, err := conns[at].Do("CLUSTERSCAN", cursor, "MATCH", "*scanned", "COUNT", "1000")
		if err != nil {
			at = 1 - at
			if err.Error() != fmt.Sprintf("MOVED %d %s", fsm.Slot([]byte(cursor)), c.addrs[at]) {
				t.Fatal(err)
			}
			continue
		}
		cursor, keys = reply.([]any)[0].(string), append(keys, reply.([]any)[1].([]any)...)
	}
	if got := fmt.Sprint(keys); got != "[{b}scanned {c}scanned {a}scanned]" {
		t.Errorf("got %s", got)
	}
}

func (c faceCluster) testPublish(t *testing.T) {
	c.place("a", 2)
	c.place("b", 1)
	own := connectTo(t, c.addrs[0])
	other := connectTo(t, c.addrs[1])
	subscriber := connectTo(t, c.addrs[0])
	subscriber.expect("SUBSCRIBE news", "[subscribe news 1]")
	subscriber.expect("PSUBSCRIBE *", "[psubscribe * 2]")
	long := strings.Repeat("x", 100_000)
	own.expect("PUBSUB NUMSUB news", "[news 1]")
	own.expect("PUBSUB NUMPAT", "1")
	own.expect("PUBSUB CHANNELS n*", "[news]")
	other.expect("PUBSUB NUMSUB news", "[news 0]")
	other.expect("PUBSUB NUMPAT", "0")
	other.expect("PUBSUB CHANNELS n*", "[]")
	for _, publisher := range []peer{own, other} {
		publisher.expect("PUBLISH news "+long, "2")
		subscriber.expect("", "[message news "+long+"]", "[pmessage * news "+long+"]")
	}
	subscriber.expect("UNSUBSCRIBE", "[unsubscribe news 1]")
	c.notifyKeyspace(t)
	other.expect("SET {a}event 1", "OK")
	other.expect("PUBLISH news last", "1")
	subscriber.expect("", "[pmessage * news last]") // and not the event of the other shard
	own.expect("SET {b}event 1", "OK")
	subscriber.expect("PUNSUBSCRIBE *", "[pmessage * __keyevent@0__:set {b}event]", "[punsubscribe * 0]")
	other.expect("PUBLISH news unheard", "0")
}

// notifyKeyspace turns the events of strings on until the test ends.
func (c faceCluster) notifyKeyspace(t *testing.T) {
	c.Home().MustDo("CONFIG", "SET", "notify-keyspace-events", "E$")
	connectTo(t, c.addrs[1]).expect("CONFIG GET notify-keyspace-events", "[notify-keyspace-events $E]")
	t.Cleanup(func() { c.Home().MustDo("CONFIG", "SET", "notify-keyspace-events", "") })
}

func (c faceCluster) testPlainSubscribers(t *testing.T) {
	c.place("a", 2)
	c.notifyKeyspace(t)
	c.Home().MustDo("CONFIG", "SET", "cluster-face", "no")
	defer c.Home().MustDo("CONFIG", "SET", "cluster-face", "yes")
	other, subscriber := connectTo(t, c.addrs[1]), connectTo(t, c.addrs[0])
	subscriber.expect("SUBSCRIBE __keyevent@0__:set", "[subscribe __keyevent@0__:set 1]")
	subscriber.expect("SSUBSCRIBE a b", "[ssubscribe a 1]", "[ssubscribe b 2]")
	other.expect("SET {a}event 1", "OK")
	subscriber.expect("", "[message __keyevent@0__:set {a}event]")
	for _, id := range []int{1, 2} {
		c.place("a", id)
		for _, addr := range []string{c.addrs[0], c.addrs[id-1]} {
			connectTo(t, addr).expect("SPUBLISH a text", "1")
			subscriber.expect("", "[smessage a text]")
		}
	}
}

func (c faceCluster) testSubscribersAreDisconnected(t *testing.T) {
	c.place("b", 1)
	early, ofSlot := connectTo(t, c.addrs[0]), connectTo(t, c.addrs[0])
	early.expect("SUBSCRIBE news", "[subscribe news 1]")
	ofSlot.expect("SSUBSCRIBE b", "[ssubscribe b 1]")
	third := c.Add(1)
	c.place("a", 3)
	late, client := connectTo(t, c.addrs[0]), connectTo(t, c.addrs[0])
	late.expect("SUBSCRIBE news", "[subscribe news 1]")
	connectTo(t, third.Nodes[0].Addr).expect("PUBLISH news text", "2")
	early.expect("", "[message news text]")
	late.expect("", "[message news text]")
	third.Kill()
	early.expect("", "closed")
	late.expect("", "closed")
	ofSlot.expect("PING", "[pong ]")
	nodetest.Eventually(t, "the third master has failed", func() bool {
		return strings.Contains(client.ask("CLUSTER NODES"), "master,fail")
	})
	client.expect("GET a", "-MOVED "+slotOfA+" "+third.Nodes[0].Addr)
	if got := client.ask("SUBSCRIBE news"); got != "closed" {
		t.Errorf("SUBSCRIBE without the third shard: %s", got)
	}
}

func TestClusterClientsOfReplicas(t *testing.T) { scenario.Run(t, testClusterClientsOfReplicas) }

func testClusterClientsOfReplicas(t *testing.T) {
	c := faceCluster{Shards: start(t, 1, 1, "--cluster-face")}
	c.Home().MustDo("SHARD", "BALANCE", "OFF")
	second := c.Add(3)
	c.place("a", 2)
	home, old := connectTo(t, c.Home().Nodes[0].Addr), second.Leader()
	replica := second.Nodes[slices.IndexFunc(second.Nodes, func(p *nodetest.Process) bool { return p != old })]
	client := connectTo(t, replica.Addr)
	subscriber := connectTo(t, replica.Addr)
	reader := connectTo(t, replica.Addr)
	client.expect("GET b", "-MOVED 3300 "+c.Home().Nodes[0].Addr) // not by way of its own master
	nodetest.Eventually(t, "the home lists both replicas", func() bool {
		return strings.Count(home.ask("CLUSTER REPLICAS "+old.MustDo("CLUSTER", "MYID").(string)), " connected") == 2
	})
	subscriber.expect("SUBSCRIBE news", "[subscribe news 1]")
	subscriber.expect("SSUBSCRIBE a", "[ssubscribe a 1]")
	reader.expect("READONLY", "OK")
	reader.send("XREAD BLOCK 0 STREAMS {a}stream $")
	nodetest.Eventually(t, "the reader is blocked", func() bool {
		return strings.Contains(client.ask("INFO clients"), "blocked_clients:1\r")
	})
	home.expect("PUBLISH news text", "1")
	c.place("a", 1)
	subscriber.expect("", "[message news text]", "[sunsubscribe a 0]")
	reader.expect("", "-MOVED "+slotOfA+" "+c.Home().Nodes[0].Addr)

	c.place("a", 2)
	second.Leader().Kill()
	nodetest.Eventually(t, "the home names the new master", func() bool {
		return home.ask("GET a") == "-MOVED "+slotOfA+" "+second.Leader().Addr
	})
}
