package shards_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

func wantRule(t *testing.T, want string, nodes ...*nodetest.Process) {
	t.Helper()
	for _, p := range nodes {
		if got := shardtest.RecordOf(p).Map.Placement.String(); got != want {
			t.Fatalf("%s has the rule %q, want %q", p.Addr, got, want)
		}
	}
}

// TestRuleOfApplicant turns sharding on as containers do, by the flags of the second shard.
func TestRuleOfApplicant(t *testing.T) { scenario.Run(t, testRuleOfApplicant) }

func testRuleOfApplicant(t *testing.T) {
	c := shardtest.NewShards(t, "")
	home := c.Found(1).Nodes[0]
	home.MustDo("FT.CREATE", "i", "PREFIX", "1", "doc:", "SCHEMA", "f", "TAG")
	home.MustDo("RPUSH", "queue", "job")
	second := c.Add(1, "--spread", "0,b:,a:").Nodes[0]
	wantRule(t, "0 a: b:", home, second)
	home.MustDo("SHARD", "BALANCE", "OFF")
	home.MustDo("SHARD", "MOVE", "0", "16383", "2")
	wantRefusal(t, second, "has keys", "SHARD", "SPREAD", "0", "a:", "b:", "q")
	second.MustDo("SHARD", "SPREAD", "0", "a:", "b:", "c:")
	wantRule(t, "0 a: b: c:", home, second)
	home.MustDo("SET", "c:1", "v")

	home.Stop()
	home.Start()
	home.MustDo("SHARD", "REMOVE", "2")
	nodetest.Eventually(t, "the second shard has left", func() bool { return len(c.Map().Shards) == 1 })
	home.MustDo("CONFIG", "SET", "sharding", "no")
	if got := home.MustDo("EXISTS", "queue", "c:1"); got != 2 {
		t.Fatalf("%v of 2 keys are left", got)
	}
}

// TestBusySpreadKeyIsEvicted has the only spread key change between each choice and its entry.
func TestBusySpreadKeyIsEvicted(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		home := shardtest.NewShards(t, "").Found(3).Leader()
		home.MustDo("SHARD", "SPREAD", "0", "cache:")
		home.MustDo("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", "allkeys-lru")
		home.MustDo("SET", "cache:hot", "v")
		for i := range 8 {
			conn := harness.Dial(t, home.Addr)
			go func() {
				for exists := any(1); exists == 1; time.Sleep(time.Duration(i*50) * time.Microsecond) {
					exists, _ = conn.Do("PEXPIRE", "cache:hot", fmt.Sprint(1000000+i))
				}
			}()
		}
		for i := range 50 {
			if _, err := home.Do("SET", fmt.Sprint(i), strings.Repeat("x", 40000)); err != nil {
				t.Fatal(err)
			}
		}
	})
}
