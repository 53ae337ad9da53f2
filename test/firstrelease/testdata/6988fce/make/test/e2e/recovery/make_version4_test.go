package recovery_test

import (
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

func callsOf(lines ...string) (calls [][]string) {
	for _, line := range lines {
		calls = append(calls, strings.Fields(line))
	}
	return calls
}

// fillVersion4 makes limits and users of databases, suggestions, synonyms and a filtered index. It also logs a script
// with counts of subscribers, and a transaction with a message and a time.
func fillVersion4(t *testing.T, addr string) {
	harness.DoAll(t, harness.Dial(t, addr), callsOf("SUBSCRIBE channel")...)
	harness.DoAll(t, harness.Dial(t, addr), callsOf(
		"CONFIG SET db1-maxmemory 900000000 db1-maxmemory-policy allkeys-lru",
		"ACL SETUSER cache on >secret ~* +@all db=1,2",
		"FT.SUGADD suggestions roses 2 PAYLOAD red", "FT.SUGADD suggestions rowing 1",
		"FT.CREATE filtered PREFIX 1 h: FILTER @n>10 SCHEMA t TEXT g TAG SORTABLE n NUMERIC SORTABLE",
		"FT.SYNUPDATE filtered drinks tea coffee",
		"EVAL return(redis.call('set',KEYS[1],redis.call('publish','channel','text'))) 1 heard",
		"MULTI", "INCR sent", "PUBLISH channel text", "TIME", "EXEC")...)
}

// askVersion4 records reads of what fillVersion4 has made.
func askVersion4(t *testing.T, addr string) []recordedCall {
	return recordCalls(&nodetest.Process{T: t, Addr: addr}, callsOf("CONFIG GET db1-maxmemory", "CONFIG GET db1-maxmemory-policy",
		"CONFIG GET search-approximate-vectors", "ACL GETUSER cache", "FT.SUGGET suggestions ro WITHPAYLOADS",
		"FT.SEARCH filtered coffee NOCONTENT SORTBY n", "GET heard"))
}

// heal logs the absence of the third node, which a message has to wait for, and then its healing.
func heal(c harness.Nodes) {
	c[2].DropVolume()
	c[0].AwaitReply("0", "PUBLISH", "unheard", "text")
	c[2].Start()
	c[2].AwaitCaughtUp()
	c[2].AwaitVoters(1, 2, 3)
}

// fillHome gives the home a library and a session, and in one of the moves a rule of placement with a home key.
func fillHome(home *nodetest.Process, step string) (reads [][]string) {
	if step == "fence" {
		home.MustDo("SHARD", "SPREAD", "0", "k", "{b}")
	}
	home.MustDo("SET", "home{b}", "value")
	home.MustDo("FUNCTION", "LOAD", "#!lua name=library\nredis.register_function('get', function(keys) return redis.call('get', keys[1]) end)")
	home.MustDo("SESSION", "OPEN", "session", "TTL", "2592000000")
	home.MustDo("ONCE", "session", "1", "0", "INCR", "{b}counter")
	return callsOf("GET home{b}", "FCALL get 1 {b}counter")
}
