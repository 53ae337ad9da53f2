package shards_test

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/shard"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

// plainClient is a client that knows nothing of shards. It sees replies as bytes.
type plainClient struct {
	*nodetest.Conn
	t *testing.T
}

func dialPlain(t *testing.T, addr string) plainClient {
	t.Helper()
	conn, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return plainClient{conn, t}
}

func (c plainClient) send(lines ...string) {
	var all []byte
	for _, line := range lines {
		all = append(all, nodetest.Command(strings.Fields(line)...)...)
	}
	if _, err := c.Write(all); err != nil {
		c.t.Fatal(err)
	}
}

// appendValue appends one value of RESP, with a space for each line end.
func appendValue(dst []byte, in *bufio.Reader) ([]byte, error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return dst, err
	}
	line = strings.TrimSuffix(line, "\r\n")
	dst = append(append(dst, line...), ' ')
	n, _ := strconv.Atoi(line[1:])
	switch {
	case line[0] == '$' && n >= 0:
		text := make([]byte, n+2)
		_, err = io.ReadFull(in, text)
		return append(append(dst, text[:n]...), ' '), err
	case line[0] == '%':
		n *= 2
	case !strings.Contains("*~>", line[:1]):
		n = 0
	}
	for ; n > 0 && err == nil; n-- {
		dst, err = appendValue(dst, in)
	}
	return dst, err
}

func (c plainClient) next() string {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(nodetest.Patience))
	value, err := appendValue(nil, c.In)
	if err != nil {
		c.t.Fatalf("after %.200q: %v", value, err)
	}
	return strings.TrimSuffix(string(value), " ")
}

// gets reads a reply for each of want. A trailing "..." stands for any rest.
func (c plainClient) gets(want ...string) {
	c.t.Helper()
	for _, w := range want {
		got := c.next()
		if prefix, open := strings.CutSuffix(w, "..."); got != w && !(open && strings.HasPrefix(got, prefix)) {
			c.t.Fatalf("got %.300q, want %.300q", got, w)
		}
	}
}

func (c plainClient) is(line, want string) {
	c.t.Helper()
	c.send(line)
	c.gets(want)
}

// routeCluster has three shards. The slot of the tag {a} is 15495, that of {b} 3300, and that of {c} 7365.
type routeCluster struct {
	*shardtest.Shards
	plain, web string // addresses of the home's node
}

func (c routeCluster) move(t *testing.T, key string, to int) {
	t.Helper()
	slot := strconv.Itoa(int(fsm.Slot([]byte(key))))
	nodetest.Eventually(t, "the slot moves", func() bool { // no move begins soon after FLUSHALL
		_, err := c.Home().Any().Do("SHARD", "MOVE", slot, slot, strconv.Itoa(to))
		return err == nil
	})
}

func (c routeCluster) awaitBlocked(t *testing.T, id, n int) {
	t.Helper()
	nodetest.Eventually(t, "the number of blocked clients", func() bool {
		return strings.Contains(c.Shard(shard.ID(id)).MustDo("INFO", "clients").(string),
			fmt.Sprintf("\nblocked_clients:%d\r", n))
	})
}

func startRouteCluster(t *testing.T) routeCluster {
	c := routeCluster{shardtest.NewShards(t, "", "--cluster-face"), ports.Shards.Free(t), ports.Shards.Free(t)}
	c.Found(1, "--sharding", "--plain-listen", c.plain, "--http-listen", c.web, "--request-timeout", "3s")
	c.Add(1)
	c.Add(1)
	c.AwaitBalanced()
	c.Home().MustDo("SHARD", "BALANCE", "OFF")
	c.move(t, "a", 2)
	c.move(t, "b", 1)
	c.move(t, "c", 3)
	return c
}

func TestRouting(t *testing.T) {
	runCase(t, "calls", startRouteCluster, routeCluster.testCalls)
	runCase(t, "later calls", startRouteCluster, routeCluster.testLaterCalls)
	runCase(t, "split", startRouteCluster, routeCluster.testSplit)
	runCase(t, "transactions", startRouteCluster, routeCluster.testTransactions)
	runCase(t, "blocking", startRouteCluster, routeCluster.testBlocking)
	runCase(t, "tracking", startRouteCluster, routeCluster.testTracking)
	runCase(t, "programs", startRouteCluster, routeCluster.testPrograms)
	runCase(t, "http", startRouteCluster, routeCluster.testHTTP)
	runCase(t, "keyspace", startRouteCluster, routeCluster.testKeyspace)
	runCase(t, "failure", startRouteCluster, routeCluster.testFailure)
}

func (c routeCluster) testCalls(t *testing.T) {
	p := dialPlain(t, c.plain)
	p.send("SET a 1", "SET b 2", "INCR a", "SET c 3", "GET a", "LPUSH c x", "PING", "GET b", "ZADD {a}z 1.5 m",
		"ZSCORE {a}z m")
	p.gets("+OK", "+OK", ":2", "+OK", "$1 2", "-WRONGTYPE...", "+PONG", "$1 2", ":1", "$3 1.5")
	p.is("HELLO 3", "%7...")
	p.is("ZRANGE {a}z 0 -1 WITHSCORES", "*1 *2 $1 m ,1.5")
	p.send("CLIENT REPLY SKIP", "INCR a", "GET a", "RESET", "GET {a}none", "SELECT 1")
	p.gets("$1 3", "+RESET", "$-1", "-ERR SELECT is not allowed in cluster mode")
	p.send("WAIT 0 0", "SPUBLISH a hello")
	p.gets(":0", ":0")
	long := strings.Repeat("x", 3<<20)
	p.send("SET {a}long "+long, "GET {a}long", "MULTI", "GET {a}long", "GET {a}long", "GET a", "EXEC", "DEL {a}long")
	p.gets("+OK", "$3145728 "+long, "+OK", "+QUEUED", "+QUEUED", "+QUEUED",
		"*3 $3145728 "+long+" $3145728 "+long+" $1 3", ":1")
}

// testLaterCalls has commands that TestRoutedRepliesEqualRedis can't compare with Redis 7.0.
func (c routeCluster) testLaterCalls(t *testing.T) {
	p, other := dialPlain(t, c.plain), dialPlain(t, c.plain)
	p.send("INCREX {c}n BYINT 7 UBOUND 5 SATURATE EX 1000", "PERSIST {c}n", "INCREX {a}n BYFLOAT 1.5")
	p.gets("*2 :5 :5", ":1", "*2 $3 1.5 $3 1.5")
	p.send("SADD {a}s x y z", "SADD {a}t z w", "SUNIONCARD 2 {a}s {a}t", "SUNIONCARD 2 {a}s {a}t APPROX LIMIT 3",
		"SDIFFCARD 2 {a}s {a}t LIMIT 9")
	p.gets(":3", ":2", ":4", ":3", ":2")
	p.send("RPUSH {a}from 1 2 3", "LMOVEM {a}from {a}to LEFT LEFT COUNT 2 BULK",
		"BLMOVEM {a}from {a}to LEFT LEFT 0.01 EXACTLY 2 BULK")
	p.gets(":3", "*2 $1 1 $1 2", "*-1")
	for _, call := range []string{
		"SUNIONCARD 2 {a}s b", "SDIFFCARD 2 {a}s b", "LMOVEM {a}from b LEFT LEFT", "BLMOVEM {a}from b LEFT LEFT 0",
	} {
		p.is(call, "-CROSSSLOT...")
	}

	p.send("BLMOVEM {a}from {a}to LEFT RIGHT 0 EXACTLY 3 BULK")
	c.awaitBlocked(t, 2, 1)
	other.is("RPUSH {a}from 4", ":2")
	c.move(t, "a", 3)
	other.is("RPUSH {a}from 5", ":3")
	p.gets("*3 $1 3 $1 4 $1 5")
	p.send("LRANGE {a}to 0 -1", "DEL {a}from {a}to {a}s {a}t {a}n", "DEL {c}n")
	p.gets("*5 $1 1 $1 2 $1 3 $1 4 $1 5", ":4", ":1")
}

func (c routeCluster) testSplit(t *testing.T) {
	p := dialPlain(t, c.plain)
	p.send("MGET a b", "MULTI", "SET a 1", "SET b 1", "EXEC", "CONFIG SET split-keys yes")
	p.gets("-CROSSSLOT...", "+OK", "+QUEUED", "+QUEUED", "-CROSSSLOT...", "+OK")
	p.send("MSET c 3 a 1 b 2 {a}x 4", "MGET {a}x none c b a", "EXISTS a b a none", "RENAME a b", "DEL a b c {a}x")
	p.gets("+OK", "*5 $1 4 $-1 $1 3 $1 2 $1 1", ":3", "-CROSSSLOT...", ":4")
	p.send("MULTI", "MSET a 1 b 2", "EXPIRE a 100", "EXPIRE b 100", "EXEC", "MULTI", "INCR a", "INCR b", "EXEC",
		"CONFIG SET split-keys no")
	p.gets("+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3 +OK :1 :1", "+OK", "+QUEUED", "+QUEUED", "-CROSSSLOT...", "+OK")
}

func (c routeCluster) testTransactions(t *testing.T) {
	p := dialPlain(t, c.plain)
	exec := func(want string) {
		t.Helper()
		p.send("MULTI", "SET a mine", "PING", "GET a", "EXEC")
		p.gets("+OK", "+QUEUED", "+QUEUED", "+QUEUED", want)
	}
	const done = "*3 +OK +PONG $4 mine"
	for _, to := range []int{3, 1, 2} {
		p.is("WATCH a", "+OK")
		c.move(t, "a", to)
		exec("*-1")
		exec(done)
	}
	p.is("WATCH b", "+OK")
	exec("-CROSSSLOT...")
	p.send("MULTI", "DBSIZE", "EXEC")
	p.gets("+OK", "+QUEUED", "-CROSSSLOT 'dbsize' concerns all shards...")
}

func (c routeCluster) testBlocking(t *testing.T) {
	p := dialPlain(t, c.plain)
	reader := dialPlain(t, c.plain)
	other := dialPlain(t, c.plain)
	p.is("BLPOP {a}list 0.01", "*-1")
	p.send("CLIENT ID", "BLPOP {a}list 0")
	id := p.next()[1:]
	c.awaitBlocked(t, 1, 1)
	other.is("CLIENT UNBLOCK "+id+" ERROR", ":1")
	p.gets("-UNBLOCKED...")

	p.send("BLPOP {a}list 0")
	reader.send("XREAD BLOCK 0 STREAMS {a}stream $")
	c.awaitBlocked(t, 2, 2)
	for _, to := range []int{3, 1, 2} {
		c.move(t, "a", to)
	}
	other.send("RPUSH {a}list x", "XADD {a}stream 1-1 f v")
	other.gets(":1", "$3 1-1")
	p.gets("*2 $7 {a}list $1 x")
	reader.gets("*1 *2 $9 {a}stream *1 *2 $3 1-1 *2 $1 f $1 v")

	p.send("BLPOP {a}list 0")
	reader.send("BLPOP {a}list 0")
	c.awaitBlocked(t, 2, 2)
	reader.Close()
	other.is("CLIENT KILL ID "+id, ":1")
	c.awaitBlocked(t, 2, 0)
}

func (c routeCluster) testTracking(t *testing.T) {
	listener, other := dialPlain(t, c.plain), dialPlain(t, c.plain)
	other.is("SET a 2", "+OK")
	listener.send("CLIENT ID", "SUBSCRIBE __redis__:invalidate")
	other.send("CLIENT TRACKING ON REDIRECT "+listener.next()[1:], "GET a")
	listener.gets("*3...")
	other.gets("+OK", "$1 2")
	c.move(t, "a", 3)
	listener.gets("*3 $7 message $20 __redis__:invalidate *1 $1 a")
}

func (c routeCluster) testPrograms(t *testing.T) {
	p := dialPlain(t, c.plain)
	for _, key := range []string{"{a}forged", "{b}forged"} {
		moved := fmt.Sprint("MOVED ", fsm.Slot([]byte(key)))
		if _, err := p.Do("EVAL", "redis.call('incr', KEYS[1]) return {err=ARGV[1]}", "1", key,
			moved); !strings.HasSuffix(fmt.Sprint(err), moved) {
			t.Errorf("a script returns %q, and the client gets %v", moved, err)
		}
		p.is("GET "+key, "$1 1")
	}

	c.Shard(3).MustDo("SESSION", "OPEN", "s") // by a Cluster client
	p.send("ONCE s 1 0 INCR {a}once", "ONCE s 2 0 INCR {b}once")
	p.gets(":1", ":1")
	c.move(t, "a", 3)
	p.send("ONCE s 1 0 INCR {a}once", "SESSION OPEN s", "SESSION CLOSE s", "ONCE s 3 0 INCR {a}once")
	p.gets(":1", ":2", ":1", "-NOSESSION...")
}

func (c routeCluster) testHTTP(t *testing.T) {
	do := func(method, path, ifMatch string, want int) (body, version string) {
		t.Helper()
		req, _ := http.NewRequest(method, "http://"+c.web+"/db/"+path, strings.NewReader("value"))
		if ifMatch != "" {
			req.Header.Set("If-Match", ifMatch)
		}
		res, err := nodetest.HTTPClient().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		text, _ := io.ReadAll(res.Body)
		if res.StatusCode != want {
			t.Fatalf("%s %s: %d %s, want %d", method, path, res.StatusCode, text, want)
		}
		return string(text), res.Header.Get("ETag")
	}
	const key = "web%7Ba%7D"
	_, version := do("PUT", key, "", 201)
	for _, to := range []int{3, 1, 2} {
		c.move(t, "a", to)
		_, next := do("PUT", key, version, 204)
		do("PUT", key, version, 412)
		if body, got := do("GET", key, "", 200); body != "value" || got != next {
			t.Fatalf("GET: %q with version %s, want version %s", body, got, next)
		}
		version = next
	}
	if body, _ := do("GET", "?prefix=web", "", 200); body != key+"\n" {
		t.Errorf("the listing is %q", body)
	}
	do("GET", key+"?db=1", "", 400)
	do("DELETE", key, version, 204)
}

// keepMoving moves the slots of the three tags from shard to shard until stop is called, and counts the moves.
func (c routeCluster) keepMoving(t *testing.T) (moves *atomic.Int64, stop func()) {
	moves = new(atomic.Int64)
	var stopped atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; !stopped.Load(); i++ {
			slot := strconv.Itoa(int(fsm.Slot([]byte{"abc"[i%3]})))
			if _, err := c.Home().Nodes[0].Do("SHARD", "MOVE", slot, slot, strconv.Itoa(1+(i/3+i)%3)); err != nil {
				t.Errorf("SHARD MOVE: %v", err)
				return
			}
			moves.Add(1)
		}
	}()
	return moves, func() {
		stopped.Store(true)
		<-done
	}
}

// randomCalls returns a call, or a transaction, on keys of one tag.
func randomCalls(rng *rand.Rand) []string {
	forms := []string{"APPEND Ks N", "GETDEL Ks", "INCRBY Kn N", "MGET Ks Kn", "RPUSH Kl N N", "LMOVE Kl Km LEFT RIGHT",
		"LPOP Km 2",
		"LRANGE Kl 0 -1", "ZINCRBY Kz N mN", "ZPOPMIN Kz", "ZRANGE Kz 0 -1 WITHSCORES", "HINCRBY Kh f N",
		"HGETALL Kh", "SADD Ks N",
		"EVAL return(redis.call('incr',KEYS[1])) 1 Kn", "PING", "RPUSH Kb N;BLPOP Kb 0",
		"MULTI;INCR Kn;LLEN Kl;RPOP Kl;EXEC"}
	fill := strings.NewReplacer(" K", " random{"+string("abc"[rng.IntN(3)])+"}", " N", fmt.Sprint(" ", rng.IntN(9)),
		"mN", fmt.Sprint("m", rng.IntN(9)))
	return strings.Split(fill.Replace(forms[rng.IntN(len(forms))]), ";")
}

// exchange is a pipeline with its replies.
type exchange struct{ calls, replies []string }

// TestRoutedRepliesEqualRedis sends random pipelines while their slots move, and then replays them on Redis.
func TestRoutedRepliesEqualRedis(t *testing.T) {
	tier.E2E(t) // needs Redis
	redis := nodetest.StartSource(t, nodetest.SourcePrograms(t)[0], ports.Shards.Free(t))
	var history []exchange
	scenario.Run(t, func(t *testing.T) { history = startRouteCluster(t).sendRandomPipelines(t) })
	oracle := dialPlain(t, redis.Addr)
	for round, e := range history {
		oracle.send(e.calls...)
		for i, call := range e.calls {
			got, want := e.replies[i], oracle.next()
			if got != want && !strings.HasPrefix(call, "HELLO") && !strings.HasPrefix(want, "-WRONGTYPE") {
				t.Fatalf("round %d, %s: got %.200q, want %.200q", round, call, got, want)
			}
		}
	}
}

func (c routeCluster) sendRandomPipelines(t *testing.T) (history []exchange) {
	p := dialPlain(t, c.plain)
	rng := rand.New(rand.NewPCG(1, 2))
	moves, stop := c.keepMoving(t)
	defer stop()
	for round := 0; moves.Load() < 18 && !t.Failed(); round++ {
		e := exchange{calls: []string{fmt.Sprint("HELLO ", 2+round%2)}}
		for range 1 + rng.IntN(30) {
			e.calls = append(e.calls, randomCalls(rng)...)
		}
		p.send(e.calls...)
		for range e.calls {
			e.replies = append(e.replies, p.next())
		}
		history = append(history, e)
	}
	return history
}

func (c routeCluster) testKeyspace(t *testing.T) {
	p := dialPlain(t, c.plain)
	for i := range 60 {
		p.is(fmt.Sprintf("SET {%c}%d 1", "abcdef"[i%6], i), "+OK")
	}
	sorted := func(reply any) (keys []string) {
		for _, key := range reply.([]any) {
			keys = append(keys, key.(string))
		}
		slices.Sort(keys)
		return keys
	}
	do := func(args ...string) any {
		reply, err := p.Do(args...)
		if err != nil {
			t.Fatalf("%s: %v", args, err)
		}
		return reply
	}
	var stored []any
	for _, s := range c.All {
		stored = append(stored, s.MustDo("KEYS", "*").([]any)...)
	}
	want := sorted(stored)
	moves, stop := c.keepMoving(t)
	defer stop()
	for moves.Load() < 9 && !t.Failed() {
		for _, scan := range []string{"SCAN", "CLUSTERSCAN"} {
			var scanned []any
			for cursor := ""; cursor != "0"; {
				step := do(scan, cmp.Or(cursor, "0"), "COUNT", "7").([]any)
				cursor, scanned = step[0].(string), append(scanned, step[1].([]any)...)
			}
			if !slices.Equal(sorted(scanned), want) {
				t.Fatalf("%s has %q, want %q", scan, sorted(scanned), want)
			}
		}
		if !slices.Equal(sorted(do("KEYS", "*")), want) || do("DBSIZE") != len(want) ||
			!slices.Contains(want, do("RANDOMKEY").(string)) {
			t.Fatalf("KEYS, DBSIZE or RANDOMKEY disagree with %q", want)
		}
	}
	stop()
	p.send("FLUSHALL", "DBSIZE", "RANDOMKEY", "SCAN 0")
	p.gets("+OK", ":0", "$-1", "*2 $1 0 *0")
}

func (c routeCluster) testFailure(t *testing.T) {
	p := dialPlain(t, c.plain)
	watcher := dialPlain(t, c.plain)
	waiter := dialPlain(t, c.plain)
	cache := dialPlain(t, c.plain)
	p.is("SET a 1", "+OK")
	watcher.is("WATCH a", "+OK")
	cache.send("HELLO 3", "CLIENT TRACKING ON", "GET a")
	cache.gets("%7...", "+OK", "$1 1")
	waiter.send("BLPOP {a}list 0")
	c.awaitBlocked(t, 2, 1)
	c.Shard(2).Kill()
	cache.gets(">2 $10 invalidate _")
	// A write is uncertain until the node has seen the connection end.
	p.is("GET a", "-CLUSTERDOWN...")
	p.send("GET a", "SET c 1", "INCR a", "SET c 2", "DBSIZE", "SET c 3", "GET c")
	p.gets("-CLUSTERDOWN...", "+OK", "-CLUSTERDOWN...", "-CLUSTERDOWN An earlier write...",
		"-CLUSTERDOWN Shard 2 is unreachable; nothing was executed", "-CLUSTERDOWN An earlier write...", "$1 1")
	p.is("SET c 4", "+OK")
	c.Shard(2).Start()
	if reply, err := p.DoInTime("GET", "a"); reply != "1" {
		t.Fatalf("after the restart: %v, %v", reply, err)
	}
	p.is("RPUSH {a}list job", ":1")
	waiter.gets("*2 $7 {a}list $3 job")
	watcher.send("MULTI", "INCR a", "EXEC")
	watcher.gets("+OK", "+QUEUED", "*-1")
}

// TestRemovalFailsNoWrite has a node learn of a removal while the removed shard's redirects are on their way to it.
func TestRemovalFailsNoWrite(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := withCache(1)(t)
		third := c.Add(1).Nodes[0]
		c.cache.Nodes[0].LinkTo(third).Delay(300 * time.Millisecond)
		c.home.MustDo("SHARD", "REMOVE", "2")
		var writers sync.WaitGroup
		for n := 0; c.ViewOf(third).Map.Shard(2) != nil; n++ {
			writers.Go(func() { // a new connection knows no redirect
				if _, err := third.Do("INCR", fmt.Sprint("c:", n)); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(20 * time.Millisecond)
		}
		writers.Wait()
	})
}
