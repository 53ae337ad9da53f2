package shards_test

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// startSplitting spreads the keys that begin with a brace. The home has the tags {b} and {c}, and a second shard, which
// joins after SHARD SPLIT-KEYS, has {a} and {d}.
func startSplitting(t *testing.T, nodes int) *shardtest.Shards {
	c := shardtest.NewShards(t, "")
	home := c.Found(nodes)
	wantRefusal(t, home.Leader(), "sharding is off", "SHARD", "SPLIT-KEYS", "ON")
	home.MustDo("SHARD", "SPREAD", "0", "{")
	home.MustDo("SHARD", "SPLIT-KEYS", "ON")
	c.Add(nodes)
	c.AwaitBalanced()
	home.MustDo("SHARD", "BALANCE", "OFF")
	home.MustDo("SHARD", "MOVE", "0", "8191", "1")
	home.MustDo("SHARD", "MOVE", "8192", "16383", "2")
	return c
}

// execs runs a transaction, and compares the reply to EXEC.
func (c plainClient) execs(want string, calls ...string) {
	c.t.Helper()
	c.send(slices.Concat([]string{"MULTI"}, calls, []string{"EXEC"})...)
	c.gets(slices.Concat([]string{"+OK"}, slices.Repeat([]string{"+QUEUED"}, len(calls)), []string{want})...)
}

func TestSplitKeys(t *testing.T) { scenario.Run(t, testSplitKeys) }

func testSplitKeys(t *testing.T) {
	c := startSplitting(t, 1)
	for i, s := range c.All {
		p := dialPlain(t, s.Any().Addr)
		p.is("MSETEX 3 {a} 1 {b} 2 {a}x 3 EX 100", ":1")
		p.is("MSETEX 2 {a} 1 {b} 2 nx", "-CROSSSLOT...")
		p.is("MSETEX 2 {a} 1 {b} 2 EX 0", "-ERR invalid expire...")
		p.is("MSETEX 2 {a} 1 {b}", "-ERR wrong number...")
		p.execs("*6 :2 :1 +PONG *4 $1 2 $-1 $1 3 $1 2 :1 :0",
			"INCR {a}", "PERSIST {b}", "PING", "MGET {b} {c} {a}x {a}", "PERSIST {a}x", "EXISTS {d}")
		p.execs("*2 :3 -WRONGTYPE...", "INCR {a}", "LPOP {b}")
		p.execs("-CROSSSLOT...", "SET home 1", "SET {a} 1")
		p.is("MSET home 1 {a} 1", "+OK")
		for _, whole := range []string{"INCR home", "MGET {b} home", "RENAME {b} {c}", "DBSIZE"} {
			p.execs("-CROSSSLOT...", "INCR {a}", whole)
		}
		p.is("WATCH {a}", "+OK")
		p.execs("-CROSSSLOT...", "INCR {a}", "INCR {b}")

		// A script that is undone takes the other calls on its slot with it.
		p.execs("*3 :3 -ERR Script attempted...", "INCR {b}", "INCR {a}", "EVAL redis.call('get','home') 1 {a}")
		p.is("GET {a}", "$1 1")

		script := fmt.Sprintf("return(1)--%d", i)
		byDigest := fmt.Sprintf("EVALSHA %x 1 ", sha1.Sum([]byte(script)))
		p.execs("*4 :0 :1 :1 :1", "EXISTS {d}", "EVAL "+script+" 1 {a}", byDigest+"{a}", byDigest+"{b}")

		p.is("HELLO 3", "%...")
		p.execs("*3 ,1.5 ,2 :2", "ZINCRBY {c} 1.5 m", "ZINCRBY {d} 2 m", "DEL {c} {d}")

		p.is("ACL SETUSER limited on nopass +@all ~{a}", "+OK")
		p.send("AUTH limited any", "MULTI", "INCR {a}", "INCR {b}", "EXEC", "GET {a}")
		p.gets("+OK", "+OK", "+QUEUED", "-NOPERM...", "-EXECABORT...", "$1 1")
	}
	if list := c.Shard(2).MustDo("SHARD", "LIST", "JSON").(string); !strings.Contains(list, `"split_keys":true`) {
		t.Errorf("SHARD LIST returns %s", list)
	}
	c.Home().MustDo("SHARD", "SPLIT-KEYS", "OFF")
	dialPlain(t, c.Shard(2).Any().Addr).is("MGET {a} {b}", "-CROSSSLOT...")
}

func TestSplitTransactionFailsInPart(t *testing.T) { scenario.Run(t, testSplitTransactionFailsInPart) }

func testSplitTransactionFailsInPart(t *testing.T) {
	c := startSplitting(t, 1)
	home := c.Home().Any()
	p := dialPlain(t, home.Addr)
	c.Shard(2).Kill()
	nodetest.Eventually(t, "the shard is down", func() bool { return !c.ViewOf(home).Report(2).Up })
	p.send("MULTI", "INCR {b}", "INCR {a}", "EXEC", "RPUSH queue job")
	p.gets("+OK", "+QUEUED", "+QUEUED", "*2 :1 -CLUSTERDOWN...", "-CLUSTERDOWN An earlier write...")
	p.execs("*2 -CLUSTERDOWN...", "GET {a}", "GET {d}")
	p.is("SHARD SPLIT-KEYS OFF", "-CLUSTERDOWN...")
}

func TestSplitTransactionSharesEntries(t *testing.T) {
	scenario.Run(t, testSplitTransactionSharesEntries)
}

func testSplitTransactionSharesEntries(t *testing.T) {
	c := startSplitting(t, 1)
	entries := func() (sum int) {
		for _, s := range c.All {
			_, rest, _ := strings.Cut(s.MustDo("INFO", "raft").(string), "applied_index:")
			index, _ := strconv.Atoi(strings.Fields(rest)[0])
			sum += index
		}
		return sum
	}
	var calls []string
	for i := range 1000 {
		calls = append(calls, fmt.Sprintf("INCR {%d}", i))
	}
	before := entries()
	dialPlain(t, c.Home().Any().Addr).execs("*1000"+strings.Repeat(" :1", 1000), calls...)
	if n := entries() - before; n < 2 || n > 50 {
		t.Errorf("1000 slots took %d log entries", n)
	}
	c.Home().MustDo("MGET", "{a}", "{b}", "{c}", "{d}")
	if stats := c.Shard(2).MustDo("INFO", "commandstats").(string); !strings.Contains(stats, "mget:calls=1,") {
		t.Errorf("want one MGET for both slots of the shard:\n%s", stats)
	}
}

// TestSplitTransactionRunsOnce moves a slot that transactions only read, and one that they write, while their other
// slots stay.
func TestSplitTransactionRunsOnce(t *testing.T) { scenario.Run(t, testSplitTransactionRunsOnce) }

func testSplitTransactionRunsOnce(t *testing.T) {
	c := startSplitting(t, 3)
	var clients sync.WaitGroup
	var done atomic.Bool
	defer clients.Wait()
	defer done.Store(true)
	for _, addr := range slices.Concat(c.Home().Addrs(), c.Shard(2).Addrs()) {
		p := dialPlain(t, addr)
		clients.Go(func() {
			for n := 1; !done.Load(); n++ {
				p.execs(fmt.Sprintf("*4 :%d $-1 :%[1]d :%[1]d", n),
					"INCR {b}"+addr, "GET {c}", "INCR {a}"+addr, "INCR {d}"+addr)
				p.is("MGET {b} {c} {d} {a}"+addr, fmt.Sprintf("*4 $-1 $-1 $-1 $%d %d", len(strconv.Itoa(n)), n))
				time.Sleep(time.Millisecond)
			}
		})
	}
	for i := range 2 {
		c.Home().MustDo("SHARD", "MOVE", "7365", "7365", strconv.Itoa(2-i%2))
		c.Home().MustDo("SHARD", "MOVE", "15495", "15495", strconv.Itoa(1+i%2))
	}
}
