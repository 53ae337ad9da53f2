package cluster_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/shardtest"
)

// These types are those of fixtures.go in later builds.
type recordedArchive struct {
	Identity []byte
	Flush    string
	Calls    []recordedCall
}

type recordedMove struct {
	Step   string
	Shards []recordedShard
	Calls  []recordedCall
}

type recordedShard struct {
	Peer  string
	State recordedState
}

// fillVersion3 makes JSON documents, Bloom filters, indexes, and sorted sets with long members.
func fillVersion3(t *testing.T, addr string) {
	const fill = `local words = {'red', 'roses', 'running', 'boats', 'blue', 'tea', 'cups'}
for i = 1, 60 do
	local text = words[i % 7 + 1] .. ' ' .. words[i % 5 + 1] .. ' w' .. i
	redis.call('hset', 'h:' .. i, 't', text, 'g', words[i % 3 + 1], 'n', i / 4, 'p', i .. ',2', 'v', struct.pack('<ff', i, i % 13))
	redis.call('json.set', 'j:' .. i, '$', '{"t":"' .. text .. '","n":' .. i .. '}')
	redis.call('zadd', 'jobs:zset', i % 5, string.rep(text, 100))
end`
	for _, args := range append(nodetest.ModuleCalls("module:"),
		strings.Fields("FT.CREATE hashes PREFIX 1 h: SCHEMA t TEXT g TAG n NUMERIC SORTABLE p GEO v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"),
		strings.Fields("FT.CREATE documents ON JSON PREFIX 1 j: SCHEMA $.t AS t TEXT $.n AS n NUMERIC"),
		strings.Fields("FT.ALIASADD alias documents"),
		[]string{"EVAL", fill, "0"},
	) {
		if _, err := nodetest.Do(addr, nodetest.Patience, args...); err != nil {
			t.Fatalf("%.200q: %v", args, err)
		}
	}
}

// askVersion3 records reads of what fillVersion3 has made.
func askVersion3(t *testing.T, addr string) []recordedCall {
	calls := [][]string{{"FT._LIST"}, {"JSON.GET", "module:doc"}, {"BF.MEXISTS", "module:grown", "7", "4999", "none"},
		strings.Fields("FT.SEARCH alias rose SORTBY n"),
		{"FT.SEARCH", "hashes", "*=>[KNN 3 @v $v AS d]", "PARAMS", "2", "v", "AAAAAAAA", "SORTBY", "d", "DIALECT", "2"}}
	for _, query := range []string{"run", `"red roses"`, "w1*", "@g:{red}", "@n:[2 5]", "@p:[10 2 300 km]"} {
		calls = append(calls, []string{"FT.SEARCH", "hashes", query, "NOCONTENT", "SORTBY", "n"})
	}
	return recordCalls(&nodetest.Process{T: t, Addr: addr}, calls)
}

func recordCalls(p *nodetest.Process, calls [][]string) (recorded []recordedCall) {
	for _, args := range calls {
		recorded = append(recorded, recordedCall{args, fmt.Sprintf("%#v", p.MustDo(args...))})
	}
	return recorded
}

// TestMakeArchive stores an encrypted archive. Its base has indexes, and its log ends with a FLUSHALL and one more key.
func TestMakeArchive(t *testing.T) {
	dir := t.TempDir()
	recipient, key := newAgeKey(t)
	p := newProcess(t, 1, "--raft-listen", ports.Cluster.Free(t))
	p.Start()
	fillVersion3(t, p.Addr)
	p.MustDo("DEL", "module:long", "module:sparse", "jobs:zset") // encrypted bytes do not compress
	p.MustDo("XGROUP", "CREATE", "deep:stream", "group", "0", "MKSTREAM")
	p.Kill()
	p.Args = append(p.Args, "--archive", dir, "--archive-recipient", recipient)
	p.Start()
	p.awaitArchive()
	fillAll(t, p.Addr)
	fillLater(t, p.Addr)
	identity, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}
	recorded := recordedArchive{Identity: identity, Calls: askNode(t, p.Addr)}
	p.MustDo("FLUSHALL")
	p.MustDo("SET", "last", "value")
	awaitFound(t, dir, "--identity", key, "--command", "SET", "--key", "last")
	recorded.Flush, _ = awaitFound(t, dir, "--identity", key, "--command", "FLUSHALL")
	p.Kill()
	packDir(t, dir, "archive.tar.gz")
	storeState(t, "archive.gob.gz", recorded)
}

// TestMakeMoves stores the directories of two shards that have crashed after a step of the move of slots 3000 to 3999.
func TestMakeMoves(t *testing.T) {
	program := nodetest.Build(t.TempDir(), "failpoints")
	storeState(t, "moves.gob.gz", []recordedMove{
		recordMove(t, program, "piece", 1, 9971), recordMove(t, program, "fence", 0, 9973), recordMove(t, program, "leave", 0, 9975)})
}

// recordMove lets the shard with the index victim crash. The shards find each other by the ports in their map, so later builds
// need the same two. They lie below those of package ports.
func recordMove(t *testing.T, program, step string, victim, port int) recordedMove {
	c := shardtest.NewShards(t, program)
	move := recordedMove{Step: step}
	found := func(flag string) *nodetest.Process {
		s := c.Prepare(1)
		peer := fmt.Sprint("127.0.0.1:", port+len(move.Shards))
		move.Shards = append(move.Shards, recordedShard{Peer: peer})
		s.Nodes[0] = c.NewNode(1, flag, "--raft-listen", peer)
		s.Start()
		return s.Nodes[0]
	}
	home := found("--sharding")
	insist := func(line string) {
		nodetest.Eventually(t, line, func() bool { _, err := home.Do(strings.Fields(line)...); return err == nil })
	}
	insist("SHARD BALANCE OFF")
	reads := fillShard(home)
	nodes := []*nodetest.Process{home, found(c.ShardOf())}
	insist("SHARD MOVE 8192 16383 2")
	c.AwaitBalanced()
	move.Calls = recordCalls(home, reads)
	nodes[victim].MustDo("DEBUG", "FAILPOINT", "move-"+step+"-after", "crash")
	go home.Do("SHARD", "MOVE", "3000", "3999", "2")
	nodes[victim].AwaitExit(nodetest.Patience)
	c.Kill()
	for i, p := range nodes {
		packDir(t, p.Dir, fmt.Sprintf("move-%s-%d.tar.gz", step, i+1))
		replayed(t, p.Dir, &move.Shards[i].State)
	}
	return move
}

// fillShard writes strings to many slots and all types to slot 3300, and returns the calls that read them.
func fillShard(p *nodetest.Process) (reads [][]string) {
	for i := range 100 {
		p.MustDo("SET", fmt.Sprint("k", i), fmt.Sprint(i), "EXAT", "4102444800")
		reads = append(reads, []string{"GET", fmt.Sprint("k", i)})
	}
	for _, args := range nodetest.ModuleCalls("{b}") {
		p.MustDo(args...)
	}
	p.MustDo("EVAL", `for i = 1, 600 do
	redis.call('rpush', '{b}list', i) redis.call('sadd', '{b}set', 'm' .. i) redis.call('zadd', '{b}zset', i, i)
	redis.call('hset', '{b}hash', i, i) redis.call('xadd', '{b}stream', i .. '-1', 'f', i)
end`, "1", "{b}")
	for _, line := range []string{"XGROUP CREATE {b}stream g 0", "XREADGROUP GROUP g c COUNT 9 STREAMS {b}stream >",
		"HEXPIREAT {b}hash 4102444800 FIELDS 1 7", "ACL SETUSER alice on >secret ~app:* +get"} {
		p.MustDo(strings.Fields(line)...)
	}
	for _, line := range []string{"DBSIZE", "ACL USERS", "JSON.GET {b}doc", "JSON.ARRLEN {b}long", "BF.MEXISTS {b}grown 7 4999 none", "BF.EXISTS {b}sparse a",
		"LRANGE {b}list 0 -1", "SORT_RO {b}set ALPHA", "ZRANGE {b}zset 0 -1", "HMGET {b}hash 1 7 600", "XRANGE {b}stream - +", "XPENDING {b}stream g"} {
		reads = append(reads, strings.Fields(line))
	}
	return reads
}
