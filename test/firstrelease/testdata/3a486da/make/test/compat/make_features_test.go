package compat

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/gate"
	"redoubt/internal/shard"
)

func callOf(line string) fsm.Call { return call(strings.Fields(line)...) }

// measure records the replies and the costs of calls, each in an entry of its own.
func (r *recorder) measure(lines ...string) {
	for _, line := range lines {
		r.do(inScript(measured, strings.Fields(line)...))
	}
}

// sweep does all background work that is due, of which there has to be some. It calls between after each step.
func (r *recorder) sweep(between func()) {
	r.t.Helper()
	r.now += 10
	if !r.proposer.ExpireDue(r.now) {
		r.t.Error("there is nothing to sweep")
	}
	for r.proposer.ExpireDue(r.now) {
		r.must(call("SWEEPEXPIRED", "100"))
		between()
	}
}

// recordScripts records what scripts learn about time, subscribers and blocking, also when several share an entry.
func recordScripts(t *testing.T) recordedLog {
	r := newRecorder(t, "scripts", 7, gate.Next)
	limiter := call("EVAL", `local now = redis.call('time')
redis.call('zadd', KEYS[1], now[1], now[1] .. '.' .. now[2])
return {now, redis.call('time'), redis.call('zcard', KEYS[1])}`, "1", "window")
	notifier := call("EVAL", `redis.call('incr', 'sent') return redis.call('rpush', 'heard', redis.call('publish', KEYS[1], 'text'))`, "1", "channel")
	r.must(call("FUNCTION", "LOAD", "REPLACE", `#!lua name=clock
redis.register_function('stamp', function(keys) return redis.call('rpush', keys[1], redis.call('time')[2], redis.call('publish', 'channel', 'text')) end)`))
	for range 3 {
		r.must(limiter, limiter, notifier, callOf("FCALL stamp 1 stamps"))
		r.now-- // the next entry has the same time
		r.record(&fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{limiter}},
			&fsm.Request{Users: fsm.Unchecked, Atomic: true, Calls: []fsm.Call{limiter, notifier, limiter}})
	}
	r.measure("PUBLISH channel text", "SPUBLISH channel text", "PUBSUB NUMSUB channel", "PUBSUB SHARDNUMSUB channel", "PUBSUB NUMPAT",
		"PUBSUB CHANNELS", "XADD s 1-1 f v", "XADD s 2-1 f v", "XGROUP CREATE s g 0", "XREAD BLOCK 1 STREAMS s 0",
		"XREADGROUP GROUP g c BLOCK 1 STREAMS s >", "BLPOP none 1", "WAIT 0 0", "XGROUP SETID s g 0 ENTRIESREAD 100",
		"XGROUP CREATE s h 0 ENTRIESREAD 100", "XINFO GROUPS s", "XREADGROUP GROUP g c MAXCOUNT 1 STREAMS s >", "XNACK s g FAIL IDS 1 1-1",
		"INCREX n", "LMOVEM heard moved LEFT LEFT", "SUNIONCARD 1 none", "ZUNIONSTORE z 1 window AGGREGATE COUNT", "DEL s")
	return r.log
}

// recordDocuments measures random calls on JSON documents, Bloom filters and indexes.
func recordDocuments(t *testing.T) recordedLog {
	r := newRecorder(t, "documents", 8, gate.Next)
	r.log.Admin = true
	random := readGrammar(t, "random", "replicas")
	gen := random.generator(8, 5)
	for _, family := range []string{"json", "bloom", "search"} {
		for range 400 {
			words := plain(gen.expand(family, pick(gen, random.templates[family])))
			switch {
			case words[0][0] == '@':
			case r.writes(words) && gen.IntN(2) == 0, words[0] == "EVAL":
				r.do(call(words...))
			default:
				r.do(inScript(measured, words...))
			}
		}
	}
	return r.log
}

// recordSearch builds, alters and drops indexes in steps, while their documents change.
func recordSearch(t *testing.T) recordedLog {
	r := newRecorder(t, "search", 9, gate.Next)
	const fill = `local words = {'red', 'roses', 'running', 'boats', 'blue', 'tea', 'cups'}
for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do
	local text = words[i % 7 + 1] .. ' ' .. words[i % 5 + 1] .. ' w' .. i
	redis.call('hset', 'h:' .. i, 't', text, 'g', words[i % 3 + 1], 'n', i / 4, 'p', i % 90 .. ',2', 'v', struct.pack('<ff', i, i % 13))
	redis.call('json.set', 'j:' .. i, '$', '{"t":"' .. text .. '","n":[' .. i .. ',0.5]}')
	redis.call('bf.add', 'filter', text)
end`
	last := 0
	add := func(n int) {
		r.must(call("EVAL", fill, "0", fmt.Sprint(last+1), fmt.Sprint(last+n)))
		last += n
	}
	change := func() {
		add(1)
		r.measure(fmt.Sprint("DEL h:", last/2), fmt.Sprint("JSON.NUMINCRBY j:", last/3, " $.n[0] 1.5"), "FT.SEARCH hashes run WITHSCORES",
			"FT.SEARCH documents rose|w1* WITHSCORES", "FT.AGGREGATE hashes * GROUPBY 1 @g REDUCE SUM 1 @n", "DBSIZE", "SCAN 0")
	}
	for range 40 { // more than FT.CREATE indexes at once
		add(100)
	}
	r.must(callOf("FT.CREATE hashes PREFIX 1 h: SCHEMA t TEXT g TAG n NUMERIC SORTABLE p GEO"),
		callOf("FT.CREATE documents ON JSON PREFIX 1 j: SCHEMA $.t AS t TEXT $.n[*] AS n NUMERIC"))
	r.sweep(change)
	r.must(callOf("FT.ALTER hashes SCHEMA ADD v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"))
	r.sweep(change)
	r.must(inScript(measured, "FT.SEARCH", "hashes", "*=>[KNN 3 @v $v]", "PARAMS", "2", "v", "AAAAAAAA", "DIALECT", "2"))
	r.must(callOf("FT.DROPINDEX hashes DD"), callOf("FT.DROPINDEX documents"))
	r.sweep(change)
	return r.log
}

// recordGarbage records trims whose pages are left to sweeps, and writes that meet maxmemory meanwhile.
func recordGarbage(t *testing.T) recordedLog {
	r := newRecorder(t, "garbage", 10, gate.Next)
	r.log.Admin = true
	r.fill(shape{"deep", 6000, 900})
	r.must(command.SetConfigCall(false, "maxmemory", fmt.Sprint(r.proposer.Memory().DataBytes*3/4)))
	r.must(callOf("LTRIM deeplist 0 9"), callOf("ZREMRANGEBYRANK deepzset 5 -5"), callOf("XTRIM deepstream MAXLEN 10"))
	write := func() { r.do(callOf("INCR count"), callOf("XADD deepstream * f v")) }
	write()
	r.sweep(write)
	return r.log
}

// recordSharded records random calls, sweeps and eviction at the only shard of a cluster.
func recordSharded(t *testing.T) recordedLog {
	r := newRecorder(t, "sharded", 11, gate.Next)
	r.log.Admin = true
	r.must(shard.Call(&shard.Enable{Group: 5, Peers: []string{"a:1"}}))
	gen := readGrammar(t, "random").generator(11, 4)
	for range 400 {
		words := plain(gen.call())
		if words[0][0] == '@' || !r.writes(words) || isHuge(call(words...)) {
			continue
		}
		req := &fsm.Request{Users: fsm.Unchecked, Clustered: gen.IntN(2) == 0, Calls: []fsm.Call{call(words...), inScript(once, words...)}}
		if len(words) > 1 && gen.IntN(4) == 0 {
			req.Atomic = true
			req.Slot, req.HasSlot = fsm.Slot([]byte(words[1])), true
		}
		r.record(req)
	}
	for i := range 40 {
		r.must(callOf(fmt.Sprint("SET kept", i, " v")), callOf(fmt.Sprint("SET short", i, " v PX 1")))
	}
	r.sweep(func() {})
	r.must(command.SetConfigCall(false, "maxmemory", "100", "maxmemory-policy", "allkeys-lru"))
	var cursor fsm.EvictionCursor
	for _, count := range []int{10, 1, 10} {
		keys, err := r.proposer.EvictionCandidates(&cursor, 1, 1<<20, count)
		if err != nil || len(keys) == 0 {
			t.Fatalf("%d keys to evict: %v", len(keys), err)
		}
		r.do(command.EvictCalls(keys)...)
		r.do(callOf("SET over v"))
	}
	return r.log
}
