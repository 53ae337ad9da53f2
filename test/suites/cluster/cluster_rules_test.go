package cluster_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

const (
	// pcallScript calls the command in its arguments, and twoKeysScript reads or writes the keys in its arguments.
	pcallScript   = "return redis.pcall(unpack(ARGV))"
	twoKeysScript = "redis.call('EXISTS', ARGV[1]) return redis.pcall(ARGV[2], ARGV[3])"

	crossSlot   = "CROSSSLOT Keys in request don't hash to the same slot"
	scriptSlots = "ERR Script attempted to access keys that do not hash to the same slot"
	noCluster   = "ERR Can not run script on cluster, 'no-cluster' flag is set."
	sortDenied  = " option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots."
)

// clusterStep is a call with bars between its words, and the reply of a Redis Cluster.
type clusterStep struct{ call, want string }

// clusterSteps returns calls that a Redis Cluster refuses, and similar ones that it executes. Scripts that only read
// run on one node, and the others on all.
func clusterSteps() []clusterStep {
	steps := []clusterStep{{"RPUSH|{t}list|1|2", "2"}, {"MSET|{t}w1|9|{t}w2|8", "OK"}}
	for _, step := range []clusterStep{
		{"SWAPDB|0|5", "ERR SWAPDB is not allowed in cluster mode"},
		{"MOVE|{t}w1|1", "ERR MOVE is not allowed in cluster mode"},
		{"COPY|{t}w1|{t}c|DB|1", "ERR DB index is out of range"},
		{"COPY|{t}w1|{t}c|DB|0|REPLACE", "1"},
		{"SELECT|0", "OK"},
		{"SELECT|99", "ERR SELECT is not allowed in cluster mode"},
		{"SORT|{t}list|BY|w*", "ERR BY" + sortDenied},
		{"SORT_RO|{t}list|BY|{u}w*", "ERR BY" + sortDenied},
		{"SORT|{t}list|BY|*{t}|STORE|{t}out", "ERR BY" + sortDenied},
		{"SORT|{t}list|BY|{}{t}*", "ERR BY" + sortDenied},
		{"SORT|{t}list|GET|w*|STORE|{t}out", "ERR GET" + sortDenied},
		{"SORT|{t}list|GET|constant", "ERR GET" + sortDenied},
		{"SORT|{t}list|BY|nosort", "[1 2]"},
		{"SORT|{t}list|BY|{t}w*|GET|#|GET|{t}w*", "[2 8 1 9]"},
		{"CLUSTER|KEYSLOT|a", "15495"},
	} {
		steps = append(steps, step, clusterStep{"EVAL|" + pcallScript + "|0|" + step.call, step.want},
			clusterStep{
				"EVAL|redis.call('SET', '{t}none', 1) redis.call('DEL', '{t}none') " + pcallScript + "|0|" + step.call,
				step.want,
			})
	}
	library := "#!lua name=l\nlocal function two(_, ARGV) " + twoKeysScript +
		" end redis.register_function('plain', two)"
	for _, flag := range []string{"no-cluster", "allow-cross-slot-keys"} {
		library += fmt.Sprintf(" redis.register_function{function_name='%s', callback=two, flags={'%s'}}",
			strings.ReplaceAll(flag, "-", "_"), flag)
	}
	steps = append(steps, clusterStep{"FUNCTION|LOAD|" + library, "l"})
	for _, use := range []string{"EXISTS", "DEL"} {
		two := func(first, second string) string { return "|" + first + "|" + use + "|" + second }
		steps = append(steps, []clusterStep{
			{"EVAL|" + pcallScript + "|0|" + use + "|a|b",
				"ERR Command '" + strings.ToLower(use) +
					"' in script attempted to access keys that don't hash to the same slot"},
			{"EVAL|" + twoKeysScript + "|1|a" + two("a", "b"), "0"},
			{"EVAL|#!lua\n" + twoKeysScript + "|0" + two("a", "b"), scriptSlots},
			{"EVAL|#!lua\n" + twoKeysScript + "|0" + two("a", "{a}b"), "0"},
			{"EVAL|#!lua\n" + pcallScript + "|1|a|" + use + "|b", scriptSlots},
			{"EVAL|#!lua flags=allow-cross-slot-keys\n" + twoKeysScript + "|1|a" + two("a", "b"), "0"},
			{"EVAL|#!lua flags=no-cluster\n" + twoKeysScript + "|0" + two("a", "a"), noCluster},
			{"FCALL|plain|1|a" + two("a", "b"), scriptSlots},
			{"FCALL|allow_cross_slot_keys|1|a" + two("a", "b"), "0"},
			{"FCALL|no_cluster|0" + two("a", "a"), noCluster},
		}...)
	}
	return append(steps, []clusterStep{
		{"EVAL|#!lua\n" + pcallScript + "|1|a|SPUBLISH|b|text", scriptSlots},
		{"MULTI", "OK"}, {"SET|a|1", "QUEUED"}, {"SPUBLISH|b|text", "QUEUED"}, {"EXEC", crossSlot},
		{"MULTI", "OK"}, {"SWAPDB|0|5", "QUEUED"}, {"DISCARD", "OK"},
		{"WATCH|a|b", crossSlot},
		{"SSUBSCRIBE|a|b", crossSlot},
		{"SUNSUBSCRIBE|a|b", crossSlot},
		{"DBSIZE", "4"},
		{"SSUBSCRIBE|a", "[ssubscribe a 1]"},
		{"SSUBSCRIBE|b|c", crossSlot},
	}...)
}

func checkClusterSteps(t *testing.T, addr string, steps []clusterStep) {
	t.Helper()
	conn := harness.Dial(t, addr)
	for _, step := range steps {
		got, err := conn.Do(strings.Split(step.call, "|")...)
		if err != nil {
			got = err
		}
		if fmt.Sprint(got) != step.want {
			t.Errorf("%q: got %v, want %s", step.call, got, step.want)
		}
	}
}

// TestRestrictionsOfRedisCluster: only one node has cluster-face, and the others refuse what that one refuses.
func TestRestrictionsOfRedisCluster(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.SteadyLeader...)
	c.AwaitNewestVersion(t)
	leader := c.Leader(t)
	leader.MustDo("CONFIG", "SET", "cluster-face", "yes")
	checkClusterSteps(t, leader.Addr, clusterSteps())
	checkClusterSteps(t, leader.Addr, []clusterStep{
		{"SESSION|OPEN|s", "0"},
		{"ONCE|s|1|0|SWAPDB|0|5", "ERR SWAPDB is not allowed in cluster mode"},
		{"ONCE|s|2|0|EVAL|" + pcallScript + "|0|MOVE|{t}w1|5", "ERR MOVE is not allowed in cluster mode"},
		{"ONCE|s|3|0|SORT|{t}list|BY|w*|STORE|{t}out", "ERR BY" + sortDenied},
		{"ONCE|s|4|0|DEL|a|b", crossSlot},
	})
	checkClusterSteps(t, c.Others(leader)[0].Addr, []clusterStep{
		{"DBSIZE", "4"}, {"EVAL|" + pcallScript + "|0|MOVE|{t}w1|5", "1"},
	})
	leader.MustDo("RAFT", "VERIFY")
}

// TestRestrictionsAreThoseOfRedis makes the same calls to a Redis Cluster of one node.
func TestRestrictionsAreThoseOfRedis(t *testing.T) {
	t.Parallel()
	_, busPort, _ := net.SplitHostPort(ports.Cluster.Free(t))
	redis := nodetest.Redis(t, "8.0", "--cluster-enabled", "yes", "--cluster-port", busPort)
	redis.MustDo("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
	nodetest.Eventually(t, "Redis serves its slots", func() bool {
		return strings.Contains(fmt.Sprint(redis.MustDo("CLUSTER", "INFO")), "cluster_state:ok")
	})
	checkClusterSteps(t, redis.Addr, clusterSteps())
}
