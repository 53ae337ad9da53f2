package shards_test

import (
	"fmt"
	"testing"
	"time"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// TestMovesKeepUsage moves keys to a shard that is younger than their idle time.
func TestMovesKeepUsage(t *testing.T) { scenario.Run(t, testMovesKeepUsage) }

func testMovesKeepUsage(t *testing.T) {
	c := shardtest.StartShards(t, "", 1, 1)
	home := c.Home()
	home.MustDo("SHARD", "BALANCE", "OFF")
	home.MustDo("SET", "cold", "1")
	idle := func(key string) int { return home.MustDo("OBJECT", "IDLETIME", key).(int) }
	nodetest.Eventually(t, "the key is idle", func() bool { return idle("cold") >= 3 })
	c.Add(1)
	home.MustDo("SET", "hot", "1")
	before := idle("cold")
	home.MustDo("SHARD", "MOVE", "0", "16383", "2")
	if hot, cold := idle("hot"), idle("cold"); cold < before || hot >= cold {
		t.Errorf("the idle times are %d and %d after the move, and the latter was %d", hot, cold, before)
	}

	for _, s := range c.All {
		s.MustDo("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", "0", "lfu-decay-time", "0")
	}
	for range 20 {
		home.MustDo("GET", "hot")
	}
	want := home.MustDo("OBJECT", "FREQ", "hot").(int)
	home.MustDo("SHARD", "MOVE", "0", "16383", "1")
	if got := home.MustDo("OBJECT", "FREQ", "hot"); got != want || want < 20 {
		t.Errorf("the counter is %v after the move, and was %d", got, want)
	}
}

// TestMovesBetweenDifferentClocks checks that a key then keeps its time to live instead of its time of day.
func TestMovesBetweenDifferentClocks(t *testing.T) { scenario.Run(t, testMovesBetweenDifferentClocks) }

func testMovesBetweenDifferentClocks(t *testing.T) {
	const life = 30 * time.Minute
	c := startSkewed(t, time.Hour)
	begun := time.Now()
	c.MustDo("b", "SET", "b", "1", "PX", fmt.Sprint(life.Milliseconds()))
	for _, to := range []string{"2", "1"} {
		c.Home().MustDo("SHARD", "MOVE", "0", "8191", to)
		left := time.Duration(c.MustDo("b", "PTTL", "b").(int)) * time.Millisecond
		if left < life-time.Since(begun)-time.Second || left > 2*life {
			t.Fatalf("at shard %s the key has %v of %v left", to, left, life)
		}
	}
}
