package compat

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// recordVersion5 records the gates of cluster version 5 that the inherited logs do not reach.
func recordVersion5(t *testing.T) []recordedLog {
	logs := append(recordCacheShard(t), recordValkey(t), recordVictims(t), recordClamping(t), recordThrift(t))
	for _, target := range []string{"redis-7.0", "redis-8+modules", "valkey-9"} {
		logs = append(logs, recordReplicas(t, target))
	}
	return logs
}

func loadLibrary(name, function, result string) fsm.Call {
	const text = "#!lua name=%s\nredis.register_function('%s', function() return %s end)"
	return call("FUNCTION", "LOAD", fmt.Sprintf(text, name, function, result))
}

// recordValkey covers HotKeys, ValkeyNames and ValkeyCommands on both sides of the gate, and what Replicas changes in
// FUNCTION RESTORE and in ACL checks.
func recordValkey(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "valkey", gate.ValkeyNames-1)
	r.must(callOf("SET s foobar"), loadLibrary("a", "f", "server.call('get', 's')"), loadLibrary("b", "g", "2"))
	calls := []fsm.Call{callOf("FCALL f 0"), callOf("ACL SETUSER u +hotkeys"),
		callOf("ACL SETUSER u +client|capa +script|show"),
		inScript("return {redis.SERVER_NAME, redis.VALKEY_VERSION, redis.VALKEY_VERSION_NUM}")}
	lines := []string{"BITCOUNT s 1", "HSETEX h XX FIELDS 1 f v", "HSETEX h NX FIELDS 1 f v", "HSETEX h NX FIELDS 1 g v"}
	r.do(calls...)
	r.measure(lines...)
	r.must(command.SetVersionCall(gate.Next))
	r.must(calls...)
	r.measure(lines...)

	dump := r.read(fsm.Call{Read: true, Args: callOf("FUNCTION DUMP").Args})
	r.must(callOf("FUNCTION FLUSH"), loadLibrary("a", "g", "3"), loadLibrary("b", "f", "4"))
	r.must(call("FUNCTION", "RESTORE", string(dump.Bytes), "REPLACE"), callOf("FCALL f 0"), callOf("FCALL g 0"))

	// This is not recorded below the gate, where this release differs from all others.
	r.must(callOf("ACL SETUSER app on nopass ~* +@all db=0"))
	check := inScript("return redis.call('set', 'k', tostring(redis.acl_check_cmd('psync', '?', '-1')))")
	r.record(&fsm.Request{Users: r.proposer.Users().Version, Caller: "app", Calls: []fsm.Call{check}})
	return r.log
}

// recordReplicas covers Replicas. The offset of the replication stream is part of the state, so each hash fixes the
// length of what a write sends.
func recordReplicas(t *testing.T, target string) recordedLog {
	r := newAdminRecorder(t, "replicas "+target, gate.Next)
	r.must(command.SetConfigCall(false, "replicate-for", target))
	r.must(command.AdmitReplicaCall("?", -1), command.PingReplicasCall())
	r.do(callOf("FT.CREATE i PREFIX 1 h: SCHEMA t TEXT"), callOf("NODE|SENDINDEXES"), callOf("JSON.SET j $ [1]"),
		callOf("BF.ADD filter a"), callOf("HSETEX h:1 PX 50 FIELDS 1 t v"))
	random := readGrammar(t, "random")
	gen := random.generator(0, 3)
	for _, family := range random.families {
		var calls []fsm.Call
		for _, template := range random.templates[family] {
			words := plain(gen.expand(family, template))
			if words[0][0] != '@' && r.writes(words) && !isHuge(call(words...)) {
				calls = append(calls, call(words...))
			}
		}
		r.do(append(calls, command.PingReplicasCall())...)
	}
	r.measure("SET brief v PX 1", "INCRBYFLOAT float 0.5", "PUBLISH channel text")
	r.sweep(func() {})
	r.must(command.SetConfigCall(false, command.FenceName, "99"))
	r.refused("NOREPLICAS", callOf("SET fenced v"))
	r.refused("NOREPLICAS", inScript(once, "SET", "fenced", "v"))
	r.must(command.SetConfigCall(false, command.FenceName, "0", "replicate-for", "none"))
	r.must(callOf("SET fenced v"))
	return r.log
}

// recordVictims covers UnreadVictims, and the eviction of any version that came with SpreadEvictedFirst.
func recordVictims(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "victims", gate.UnreadVictims-1)
	r.must(inScript("for i = 1, 3 do redis.call('set', i, string.rep('x', 50000)) end"))
	r.must(command.SetConfigCall(false, "maxmemory", "1", "maxmemory-policy", "allkeys-lru"))
	r.must(callOf("EVICT 1 0"))
	r.must(command.SetVersionCall(gate.Next))
	r.must(callOf("EVICT 1 0 2 1 none 0"))
	return r.log
}

// recordClamping covers ClampingSources.
func recordClamping(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "clamping", gate.Next)
	state := func() *following.Following { return following.RecordOf(r.proposer.Settings().Following) }
	follow := func(s following.Step) {
		from := state().Latest().Masters[0].Offset
		s.Offset = max(from, 0) + 100
		r.must(following.StepsCall(state().Turn, 0, from, append([][]byte{s.AppendHead(nil)}, s.Args...)))
	}
	r.must(following.BeginCall("source:6379", 1, false))
	r.must(following.LoadCall(state().Turn, []following.Master{{Addr: "source:6379"}}))
	follow(following.ResumeStep(following.Master{ID: "id"}))
	marked := callOf("XGROUP CREATE s marked 1 ENTRIESREAD 8")
	command.MarkClamped(marked.Args)
	for _, c := range []fsm.Call{callOf("XADD s 1 f v"), callOf("XGROUP CREATE s unmarked 1 ENTRIESREAD 8"), marked} {
		follow(following.Step{Kind: following.StepCommand, Args: c.Args})
	}
	r.must(following.EndCall())
	r.must(inScript(once, "XINFO", "CONSUMERS", "s", "marked"), inScript(once, "XINFO", "GROUPS", "s"))
	return r.log
}

// recordThrift covers ThriftySearch and SearchReplies, among expired documents and duplicate vectors.
func recordThrift(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "thrift", gate.Next)
	r.must(callOf("FT.CREATE i PREFIX 1 h: SCHEMA t TEXT g TAG n NUMERIC " +
		"v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC IP"))
	for from := 1; from < 600; from += 100 {
		r.must(inScript(`for i = ARGV[1] + 0, ARGV[1] + 99 do
redis.call('hset', 'h:' .. i, 't', 'red roses w' .. i % 9, 'g', i % 7, 'n', i, 'v', struct.pack('<ff', i % 5, i % 2))
if i % 3 == 0 then redis.call('pexpire', 'h:' .. i, 100) end end`, fmt.Sprint(from)))
	}
	r.now += 1000
	r.must(inScript(once, strings.Fields("FT.SEARCH i @g:{3} RETURN 1 t SUMMARIZE")...),
		inScript(once, strings.Fields("FT.HYBRID i SEARCH w2 VSIM @v $v COMBINE LINEAR 4 ALPHA 0.5 BETA 0.5 "+
			"PARAMS 2 v AAAAAAAA")...))
	for _, query := range []string{"@n:[1 4] @g:{3}", "*=>[KNN 3 @v $v]", "(@g:{3} @n:[100 inf])=>[KNN 3 @v $v]"} {
		r.bisectCost("FT.SEARCH", "i", query, "NOCONTENT", "PARAMS", "2", "v", "AAAAAAAA", "DIALECT", "2")
	}
	return r.log
}

// recordCacheShard covers SplitKeys, CaughtRefusals and HomeChannels.
func recordCacheShard(t *testing.T) []recordedLog {
	home, cache := newAdminRecorder(t, "channels home", gate.Next), newAdminRecorder(t, "channels cache", gate.Next)
	home.steps(&shard.Enable{Group: 5}, &shard.Admit{Group: 6}, &shard.Announce{ID: 2, Group: 6, Ready: true},
		&shard.Unite{}, &shard.Spread{Placement: slots.Placement{Prefixes: [][]byte{[]byte("k")}}, LastID: 2},
		&shard.SplitKeys{On: true}, &shard.Announce{ID: 2, Group: 6, Ready: true, HomeChannels: true})
	home.must(call("EVAL", "redis.call('incr', KEYS[1]) return {pcall(redis.call, 'del', 'home')}", "1", "k{b}"))
	cache.steps(&shard.Enter{Group: 6, Map: &home.shard().Map})
	cache.must(command.PublishCall(fsm.Message{Channel: []byte("channel"), Text: []byte("text")}))
	if cache.proposer.Settings().Internal.LastMessage == 0 {
		t.Error("the index of the message is not stored")
	}
	return []recordedLog{home.log, cache.log}
}
