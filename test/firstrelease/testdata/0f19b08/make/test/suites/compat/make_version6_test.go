package compat

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/unit"
)

// recordVersion6 records the gates of cluster version 6, except Clones: see TestMakeRecoveries.
func recordVersion6(t *testing.T) []recordedLog {
	return []recordedLog{recordAllowances(t), recordPausedBuilds(t), recordUnits(t), recordAwaited(t),
		recordEffects(t), recordReplicas(t, "redis-7.4"), recordReplicas(t, "redis-7.4+modules")}
}

// within is do with an allowance.
func (r *recorder) within(allowance int, calls ...fsm.Call) *fsm.Request {
	req := &fsm.Request{Calls: calls, Users: fsm.Unchecked}
	req.Internal.Allowance = int64(allowance)
	r.record(req)
	return req
}

// marked makes calls one transaction among the other units of a request.
func marked(calls ...fsm.Call) []fsm.Call {
	for i := range calls {
		calls[i].Internal.Unit = unit.At(i)
	}
	return calls
}

// recordAllowances covers Allowances. The search for the lowest allowance that suffices fixes each byte that the calls
// count for.
func recordAllowances(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "allowances", gate.Allowances)
	s := shape{"deep", 300, 60}
	r.fill(s)
	r.must(callOf("FT.CREATE i PREFIX 1 h: SCHEMA g TAG t TEXT"))
	for _, line := range []string{"list LTRIM KEY %10 -%10", "zset ZPOPMAX KEY %60", "hash HGETDEL KEY FIELDS%60",
		"stream XREADGROUP GROUP ahead c STREAMS KEY >", "set SETRANGE long 9999 x", "set HSET h:0 g red t roses"} {
		kind, template, _ := strings.Cut(line, " ")
		const most = 1 << 18
		needed := sort.Search(most, func(bytes int) bool {
			r.must(copyOf(s, kind), callOf("DEL long h:0"))
			return !r.within(bytes+1, callOf("SET before v"), call(s.expand(template, "work")...)).Postponed
		})
		if needed == 0 || needed == most {
			t.Errorf("%s needs %d bytes", line, needed)
		}
	}

	// Maintenance stops at the allowance instead of being rolled back.
	r.must(inScript(`for i = 1, 400 do
redis.call('hset', 'h:' .. i, 'g', string.rep('0', 300) .. i)
if i % 2 == 0 then redis.call('pexpire', 'h:' .. i, 500) end end`))
	r.now += 1000
	sweeps := 0
	for ; r.proposer.ExpireDue(r.now); sweeps++ {
		r.within(20_000, callOf("SWEEPEXPIRED 500"), callOf("SWEEPEXPIRED 500"))
	}
	evict := "EVICT"
	for i := 1; i < 400; i += 2 {
		evict += fmt.Sprint(" h:", i, " 0")
	}
	r.must(command.SetConfigCall(false, "maxmemory", "1", "maxmemory-policy", "allkeys-random"))
	r.within(20_000, callOf(evict))
	if left := r.do(inScript(once, "EXISTS", "h:1", "h:399")).Replies[0].Int; sweeps < 3 || left != 1 {
		t.Errorf("%d sweeps, and %d of the first and the last victim are left", sweeps, left)
	}
	return r.log
}

// recordPausedBuilds covers PausedBuilds on both sides of the gate.
func recordPausedBuilds(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "paused builds", gate.PausedBuilds-1)
	r.must(inScript(`for i = 1, 4000 do redis.call('hset', 'h:' .. i, 'g', i % 7, 'n', i, 't', 'red roses w' .. i) end`))
	r.must(callOf("FT.CREATE i PREFIX 1 h: SCHEMA g TAG n NUMERIC SORTABLE t TEXT"), callOf("SET brief v PX 1"))
	r.refused("wrong number", callOf("SWEEPEXPIRED 100 NOBUILD"))
	r.must(command.SetVersionCall(gate.PausedBuilds))
	r.must(callOf("SWEEPEXPIRED 100 NOBUILD"))
	r.must(callOf("SWEEPEXPIRED 100 NOBUILD"))
	r.now += 60_000
	r.sweep(func() {})
	r.measure("FT.SEARCH i @g:{3} LIMIT 0 0")
	return r.log
}

// recordUnits covers Units: transactions that succeed, are rolled back or are postponed among other calls.
func recordUnits(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "units", gate.Units)
	r.must(command.SetConfigCall(false, "lua-instruction-limit", "5000"))
	calls := slices.Concat(
		[]fsm.Call{callOf("INCR single")},
		marked(callOf("INCR first"), callOf("LPUSH first wrong"), callOf("INCR first")),
		marked(callOf("INCR undone"), inScript("while true do redis.call('incr', 'endless') end")),
		marked(callOf("INCR bound"), callOf("SETRANGE bound 2999 x")),
		[]fsm.Call{command.PublishCall(fsm.Message{Channel: []byte("channel"), Text: []byte("text")}),
			callOf("INCR single")})
	calls[6].Internal.Unit = unit.BeginsIn(7)
	for allowance, want := range []int{len(calls), 6} {
		r.must(callOf("DEL bound"))
		if req := r.within(allowance*2000, slices.Clone(calls)...); len(req.Replies) != want {
			t.Errorf("%d replies, want %d: %v", len(req.Replies), want, req.Replies)
		}
	}
	r.measure("MGET single first undone endless bound")
	return r.log
}

// recordAwaited covers AwaitedKeys: the calls with which a script yields to blocked clients, and those that pass.
func recordAwaited(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "awaited", gate.AwaitedKeys)
	var hashes []uint64
	for _, key := range []string{"l", "z", "s", "missing"} {
		hashes = append(hashes, command.AwaitedHash(0, []byte(key)))
	}
	yields := []string{"LPOP l", "ZPOPMIN z", "DEL other l", "LTRIM l 0 2", "LTRIM l -3 -1", "XTRIM s MAXLEN ~ 2",
		"XADD s MINID 1 * f v", "PEXPIRE l 999", "EXPIRE l 0", "FLUSHDB"}
	passes := []string{"LLEN l", "LPUSH l v", "RPUSH l v", "LPUSHX l v", "RPUSHX l v", "LINSERT l BEFORE a v",
		"ZADD z 2 v", "ZINCRBY z 1 v", "XACK s g 1", "LTRIM l 0 3", "LTRIM l -4 -1", "XADD s MAXLEN 3 * f v",
		"PEXPIRE l 1000", "EXPIRE l 1", "LPOP missing", "LPOP other"}
	r.must(callOf("RPUSH l a b"), callOf("RPUSH other a"), callOf("ZADD z 1 a"), callOf("XADD s 1 f v"))
	for _, line := range slices.Concat(yields, passes) {
		script := inScript("redis.call('incr', 'undone') "+once, strings.Fields(line)...)
		req := &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{callOf("INCR before"), script, callOf("INCR after")}}
		req.Internal.Awaited = command.EncodeAwaited(3, hashes)
		r.record(req)
		if req.Internal.Yielded != slices.Contains(yields, line) {
			t.Errorf("%s: yielded is %v", line, req.Internal.Yielded)
		}
	}
	return r.log
}

// recordEffects covers FaithfulEffects on both sides of the gate: see recordReplicas.
func recordEffects(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "effects", gate.FaithfulEffects-1)
	r.must(command.SetConfigCall(false, "replicate-for", "redis-8+modules"))
	r.must(callOf("FT.CREATE i SKIPINITIALSCAN PREFIX 1 skipinitialscan SCHEMA SKIPINITIALSCAN TEXT"))
	for range 2 {
		for _, line := range []string{"DEL b f copy", "RPUSH l a b c d", "ZADD z 1 a 2 b 3 c 4 d",
			"BLPOP none l 0", "BRPOP l 0", "LMPOP 2 none l LEFT", "BLMPOP 0 1 l RIGHT COUNT 9",
			"BZPOPMIN none z 0", "BZPOPMAX z 0", "ZMPOP 1 z MAX", "BZMPOP 0 1 z MIN COUNT 2",
			"BITFIELD b OVERFLOW FAIL SET u8 8 256", "BF.RESERVE f 0.001 2 NONSCALING", "BF.MADD f a a",
			"BF.INSERT f NOCREATE ITEMS b c d", "COPY f copy",
			"NODE|PSYNC ? -1", "SET k 1", "SET k 2", "NODE|SENDINDEXES", "SET k 3", "SET k 4",
			"NODE|PSYNC ? -1", "NODE|PING", "SET k 5", "SET k 6"} {
			r.must(callOf(line))
		}
		r.must(command.SetVersionCall(gate.FaithfulEffects))
	}
	return r.log
}
