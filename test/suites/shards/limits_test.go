package shards_test

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// converse sends calls, each followed by the beginning of its reply or error.
func converse(t *testing.T, conn *nodetest.Conn, dialogue ...string) {
	t.Helper()
	for i := 0; i < len(dialogue); i += 2 {
		reply, err := conn.Do(strings.Fields(dialogue[i])...)
		if err != nil {
			reply = err
		}
		if got := fmt.Sprint(reply); !strings.HasPrefix(got, dialogue[i+1]) {
			t.Fatalf("%.80s: got %q, want %q", dialogue[i], got, dialogue[i+1])
		}
	}
}

func TestFullDatabaseRefusesOnlyItsWrites(t *testing.T) {
	scenario.Run(t, testFullDatabaseRefusesOnlyItsWrites)
}

func testFullDatabaseRefusesOnlyItsWrites(t *testing.T) {
	c := shardtest.NewShards(t, "")
	home := operator{t, c, c.Found(1, "--db2-maxmemory=1kb")}
	home.await("CONFIG GET db2-maxmemory", "1024")
	converse(t, dialShard(t, home.s),
		"CONFIG SET db16-maxmemory 1", "ERR Unknown option",
		"CONFIG SET db1-maxmemory-policy lru", "ERR CONFIG SET failed",
		"CONFIG SET db1-maxmemory-policy allkeys-lfu", "OK",
		"SELECT 2", "OK",
		"SETRANGE large 2000 v", "2001",
		"SET k v", "OOM",
		"EVAL return(redis.call('set','k',1)) 0", "OOM",
		"EVAL redis.call('select',0)return(redis.call('set','k',1)) 0", "OK",
		"SESSION OPEN s", "",
		"ONCE s 1 0 SET k v", "OOM",
		"COPY large large DB 3", "1",
		"SELECT 0", "OK",
		"MOVE k 2", "OOM",
		"COPY k k DB 2", "OOM",
		"EVAL redis.call('select',2)return(redis.call('set','k',1)) 0", "OOM",
		"MULTI", "OK", "INCR k", "QUEUED", "SELECT 2", "QUEUED", "INCR k", "OOM", "EXEC", "EXECABORT",
		"INCR k", "2")

	home.s.Kill()
	home.s.Start()
	converse(t, dialShard(t, home.s),
		"OBJECT FREQ k", "ERR An LFU",
		"SELECT 1", "OK",
		"MULTI", "OK", "FLUSHDB", "QUEUED", "SET k v", "QUEUED", "EXEC", "[OK OK]",
		"OBJECT FREQ k", "5",
		"CONFIG RESETSTAT", "OK",
		"EXISTS k k missing", "2",
		"SELECT 2", "OK",
		"SET k v", "OOM",
		"SWAPDB 2 4", "OK",
		"SET k v", "OK")
	home.want("INFO databases", "database_1:used_memory=24,maxmemory=0,maxmemory_policy=allkeys-lfu,hits=2,misses=1,")
}

// TestFullCachesShrinkToOneShard has a queue at the home, and writes to a spread cache all the time.
func TestFullCachesShrinkToOneShard(t *testing.T) { scenario.Run(t, testFullCachesShrinkToOneShard) }

func testFullCachesShrinkToOneShard(t *testing.T) {
	c := shardtest.NewShards(t, "")
	home := operator{t, c, c.Found(1)}
	home.want("CONFIG SET maxmemory 400kb maxmemory-policy allkeys-random db0-maxmemory-policy noeviction", "OK")
	home.want("CONFIG SET db1-maxmemory-policy allkeys-lru", "OK")
	home.want("SHARD SPREAD 1", "OK")
	operator{t, c, c.Add(1)}.want("CONFIG SET db1-maxmemory 300kb", "OK")
	c.Add(1)
	c.AwaitBalanced()

	queue, cache := dialShard(t, home.s), dialShard(t, home.s, []string{"SELECT", "1"})
	jobs := 0
	work := func() {
		jobs++
		converse(t, queue, "RPUSH queue job", fmt.Sprint(jobs))
		converse(t, cache,
			fmt.Sprintf("SET plain%d %s", jobs, strings.Repeat("v", 10_000)), "OK",
			fmt.Sprintf("EVAL return(redis.call('setrange',KEYS[1],9999,1)) 1 scripted%d", jobs), "10000")
	}
	for _, s := range c.All {
		nodetest.Eventually(t, "the shard evicts", func() bool {
			work()
			return !strings.Contains(operator{t, c, s}.try("INFO stats"), "evicted_keys:0")
		})
	}
	for id := 3; id > 1; id-- {
		home.want(fmt.Sprint("SHARD REMOVE ", id), "OK")
		nodetest.Eventually(t, "the shard is gone", func() bool {
			work()
			return len(home.summary().Shards) < id
		})
	}
	home.await("INFO keyspace", "db1:keys=30,")
	home.want("LLEN queue", fmt.Sprint(jobs))
}

func TestCacheSparesHomeKeysOfItsDatabase(t *testing.T) {
	scenario.Run(t, testCacheSparesHomeKeysOfItsDatabase)
}

func testCacheSparesHomeKeysOfItsDatabase(t *testing.T) {
	c := shardtest.NewShards(t, "")
	home := operator{t, c, c.Found(1)}
	home.want("CONFIG SET db0-maxmemory 300kb db0-maxmemory-policy allkeys-lru", "OK")
	home.want("SHARD SPREAD 0 cache:", "OK")
	home.want("RPUSH queue job", "1")
	c.Add(1)
	c.AwaitBalanced()

	conn, written := dialShard(t, home.s), 0
	fill := func(prefix string, keys int) {
		for range keys {
			written++
			converse(t, conn, fmt.Sprintf("SET %s%d %s", prefix, written, strings.Repeat("v", 10_000)), "OK")
		}
	}
	fill("cache:", 200)
	home.want("SHARD REMOVE 2", "OK")
	nodetest.Eventually(t, "the shard is gone", func() bool {
		fill("cache:", 1)
		return len(home.summary().Shards) == 1
	})
	fill("cache:", 100)
	home.want("LLEN queue", "1")

	fill("page:", 100) // a second cache, of home keys, gets no OOM
	converse(t, conn, "KEYS cache:*", "[]")
}
