package behaviour

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// spreadPrefix begins the keys of database 0 that the home shape spreads.
const spreadPrefix = "spread:"

var homeCases = []featureCase{
	{"databases", homeHasDatabases}, {"waits", movesSpareHomeKeys}, {"search", homeHasIndexes},
	{"walks", walksCoverHomeAndSlots},
}

// TestHomeKeys checks the features that spread keys lack. One node is the oracle.
func TestHomeKeys(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		for _, c := range homeCases {
			d.run(t, c.name, c.run)
		}
	}, only("it needs what shards have only at the home", shapeSingle, shapeHome))
}

func callsOf(lines ...string) (calls [][]string) {
	for _, line := range lines {
		calls = append(calls, strings.Fields(line))
	}
	return calls
}

func homeHasDatabases(t *testing.T, d *deployment) {
	c := d.dial(t, 0)
	c.mustAll(callsOf("SELECT 9", "MSET a 1 b 2", "MOVE a 10", "COPY b c DB 10", "SWAPDB 10 11")...)
	c.wantExec("[1 OK [1 2] OK OK 3 OK]",
		callsOf("DBSIZE", "SELECT 11", "MGET a c", "SELECT 3", "SELECT 9", "INCR b", "SELECT 11")...)
	c.want(2, "EVAL", "return #redis.call('KEYS', '*')", "0")
	nodetest.Eventually(t, "INFO has the database", func() bool {
		return strings.HasPrefix(infoField(c.must("INFO", "keyspace"), "db11"), "keys=2,")
	})
	c.mustAll(callsOf("WATCH a c", "FLUSHDB", "SELECT 9")...)
	c.wantExec(nil, callsOf("INCR b")...)
	c.want("[0 [b]]", "SCAN", "0")
}

func movesSpareHomeKeys(t *testing.T, d *deployment) {
	first, second, c := d.trio(t)
	high, low := d.keyInSlot(0, "high"), d.keyInSlot(1, "low")
	for i, worker := range []*client{first, second} {
		worker.post("BRPOP", high, low, "0")
		nodetest.Eventually(t, "the worker waits", func() bool {
			return d.infoNumbers(t, "clients", "blocked_clients")[0] == i+1
		})
	}
	nodetest.Eventually(t, "the node of the workers counts their keys", func() bool {
		return infoField(c.must("INFO", "clients"), "total_blocking_keys") == "2"
	})
	c.must("WATCH", high, low)
	d.awaitMove(t)
	d.awaitMove(t) // there and back
	c.wantExec("[2 0]", []string{"LPUSH", low, "1", "2"}, []string{"PUBLISH", "jobs", "2"})
	first.wantNext([]string{low, "1"})
	second.wantNext([]string{low, "2"})
}

func homeHasIndexes(t *testing.T, d *deployment) {
	c := d.dial(t, 0)
	if modules := fmt.Sprint(c.must("MODULE", "LIST")); !strings.Contains(modules, "search") {
		t.Errorf("MODULE LIST: %s", modules)
	}
	c.mustAll(callsOf("FT.CREATE i PREFIX 1 doc: SCHEMA n NUMERIC", "HSET doc:1 n 1", "HSET doc:2 n 2")...)
	c.want("[1 doc:2]", "FT.SEARCH", "i", "@n:[2 2]", "NOCONTENT")
	page := c.must(strings.Fields("FT.AGGREGATE i * LOAD 1 @n SORTBY 1 @n WITHCURSOR COUNT 1")...).([]any)
	cursor := fmt.Sprint(page[1])
	d.dial(t, 1).want("[[2 [n 2]] "+cursor+"]", "FT.CURSOR", "READ", "i", cursor)
	c.want("OK", "FT.CURSOR", "DEL", "i", cursor)
	c.want("OK", "FT.DROPINDEX", "i")
}

func walksCoverHomeAndSlots(t *testing.T, d *deployment) {
	d.deleteKeys(t)
	c := d.dial(t, 0)
	var keys []string
	for i := range 20 {
		for _, key := range []string{fmt.Sprint(i), d.keyInSlot(i, "")} {
			keys = append(keys, key, spreadPrefix+key)
			c.mustAll([]string{"SET", key, "1"}, []string{"SET", spreadPrefix + key, "1"})
		}
	}
	d.acrossMove(t, func(*testing.T, *deployment) { c.wantKeys(keys...) })
}

// wantKeys checks that DBSIZE, KEYS and SCAN find each of these keys once, and no others.
func (c *client) wantKeys(want ...string) {
	c.t.Helper()
	slices.Sort(want)
	check := func(call string, found []any) {
		slices.SortFunc(found, func(a, b any) int { return strings.Compare(a.(string), b.(string)) })
		if fmt.Sprint(found) != fmt.Sprint(want) {
			c.t.Fatalf("%s: got %v, want %v", call, found, want)
		}
	}
	c.want(len(want), "DBSIZE")
	check("KEYS", c.must("KEYS", "*").([]any))
	for _, count := range []string{"1", "7", "1000"} {
		var found []any
		for cursor, more := "0", true; more; more = cursor != "0" {
			page := c.must("SCAN", cursor, "COUNT", count).([]any)
			cursor = page[0].(string)
			found = append(found, page[1].([]any)...)
		}
		check("SCAN COUNT "+count, found)
	}
}

// TestHomeWithoutSlots has each kind of client at the shard that has all slots.
func TestHomeWithoutSlots(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		plain, web := shardtest.FreeAddr(t), shardtest.FreeAddr(t)
		home := d.dial(t, 0)
		home.mustAll(callsOf("SHARD BALANCE OFF", "SHARD SPREAD 0 spread:")...)
		other := d.shards.Add(1, "--cluster-face", "--plain-listen="+plain, "--http-listen="+web).Any()
		home.must("SHARD", "MOVE", "0", "16383", "2")
		c, cluster := dialAddr(t, plain), dialAddr(t, other.Addr)
		c.mustAll(callsOf("SELECT 2", "SET job two", "SELECT 0", "SET job 1")...)
		c.want("job", "RANDOMKEY")
		cluster.must("SET", "spread:a", "1")
		c.wantKeys("job", "spread:a")
		home.wantKeys("job", "spread:a")
		c.wantExec("[[job] 1]", callsOf("KEYS j*", "GET job")...)
		c.wantError("CROSSSLOT", "RENAME", "job", "spread:a")
		c.must("REPLCONF", "capa", "eof", "rdb-only", "1")
		c.wantError("ERR an RDB file", "SYNC")

		for _, call := range callsOf("GET job", "BLPOP job 0", "WATCH job", "SCAN 0", "FLUSHALL", "FT._LIST") {
			cluster.wantError("ERR Cluster clients can use only", call...)
		}
		cluster.must("SSUBSCRIBE", "news")
		home.want(1, "SPUBLISH", "news", "text")
		cluster.wantNext("[smessage news text]")

		response, err := nodetest.HTTPClient().Get("http://" + web + "/db/job?db=2")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if body, err := io.ReadAll(response.Body); err != nil || string(body) != "two" {
			t.Errorf("HTTP: got %q, %v", body, err)
		}

		c.must("FLUSHDB")
		c.wantKeys()
		c.must("SELECT", "2")
		c.wantKeys("job")
		c.must("FLUSHALL")
		c.wantKeys()
	}, only("it adds the second shard", shapeSharded))
}
