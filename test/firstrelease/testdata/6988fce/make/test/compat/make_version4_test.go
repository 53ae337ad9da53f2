package compat

import (
	"fmt"
	"sort"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/command/census"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// recordVersion4 records the gates of cluster version 4 that the inherited logs do not reach.
func recordVersion4(t *testing.T) []recordedLog {
	return append(recordShards(t), recordMessages(t), recordDatabases(t), recordConversion(t))
}

func newAdminRecorder(t *testing.T, name string, version uint32) *recorder {
	r := newRecorder(t, name, 12, version)
	r.log.Admin = true
	return r
}

// refused is do for a call that has to fail with a text.
func (r *recorder) refused(text string, c fsm.Call) {
	r.t.Helper()
	if got := r.do(c).Replies[0]; !got.IsError() || !strings.Contains(got.Text, text) {
		r.t.Errorf("%.100q: got %q, want %q", c.Args, got.Text, text)
	}
}

// spaceOut advances the time before calls whose cost is measured: see inherit.sh.
func (r *recorder) spaceOut(calls []fsm.Call) {
	for _, c := range calls {
		if len(c.Args) > 1 && string(c.Args[1]) == measured {
			r.now += 20
		}
	}
}

// bisectCost records a search for the lowest limit under which a read succeeds, which fixes its exact cost.
func (r *recorder) bisectCost(words ...string) {
	const most = 1 << 18
	needed := sort.Search(most, func(units int) bool {
		limit := command.SetConfigCall(false, "lua-instruction-limit", fmt.Sprint(units+1))
		return !r.do(limit, inScript(once, words...)).Replies[1].IsError()
	})
	if needed == 0 || needed == most {
		r.t.Errorf("%q needs %d units", words, needed)
	}
}

// crowd gives each channel as many subscribers as its name has bytes.
type crowd struct{}

func (crowd) Count(_ census.Kind, name string) int { return len(name) }
func (crowd) Names(census.Kind, string) []string   { return []string{"a", "b"} }
func (crowd) Table(int) (census.Table, bool)       { return census.Table{}, false }
func (crowd) Hold() func()                         { return func() {} }

// recordMessages covers ScriptSubscribers, AcknowledgedMessages, RisingTime, BoundedMessages, Causes and SaturatedCount.
func recordMessages(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "messages", gate.Next)
	r.table.Scripts().Census.SetSource(crowd{})
	for _, line := range []string{"PUBLISH channel text", "SPUBLISH abc text", "PUBSUB NUMSUB a bc", "PUBSUB CHANNELS", "PUBSUB NUMPAT"} {
		req := &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{inScript(measured, strings.Fields(line)...)}}
		req.Calls[0].Script = true
		for len(req.Replies) == 0 {
			req.Postponed = false
			req.Census, _ = r.table.Scripts().TakeCensus(req)
			r.record(req)
		}
	}
	r.must(command.PublishCall(fsm.Message{Channel: []byte("channel"), Text: []byte("text")}), command.TimeCall(false), command.TimeCall(false))
	r.refused("would publish more", inScript(`local long = string.rep('c', 1000000)
redis.call('incr', 'undone') for i = 1, 140 do redis.call('publish', long, 'text') end`))
	r.refused("limit", inScript("redis.call('incr', 'kept') return {err = ARGV[1]}", "ERR script exceeded its limit of 1 MB of memory"))
	r.must(call("SET", "saturated", "HYLL\x00\x00\x00\x00"+strings.Repeat("\xff", 8+12288)), inScript(once, "PFCOUNT", "saturated"))
	return r.log
}

// recordDatabases covers DatabaseRules and DatabaseLimits.
func recordDatabases(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "databases", gate.Next)
	r.must(callOf("ACL SETUSER cache on nopass ~* +@all db=0,1"), callOf("SET key value"))
	r.record(&fsm.Request{Users: r.proposer.Users().Version, Caller: "cache", Calls: []fsm.Call{inScript(once, "SELECT", "2"),
		inScript(once, "COPY", "key", "key", "DB", "1"), inScript(once, "MOVE", "key", "2"), inScript(once, "FLUSHALL")}})
	r.must(inScript("for i = 1, 100 do redis.call('set', i, i) end"), command.SetConfigCall(false, "db0-maxmemory", "500"))
	r.refused("OOM", inScript(once, "SET", "over", "v"))
	r.must(fsm.Call{DB: 1, Args: callOf("SET other v").Args}, command.SetConfigCall(false, "db0-maxmemory-policy", "allkeys-lru"))
	keys, err := r.proposer.EvictionCandidates(new(fsm.EvictionCursor), 1, 1<<20, 20)
	if err != nil || len(keys) == 0 {
		t.Fatalf("%d keys to evict: %v", len(keys), err)
	}
	for _, policy := range []string{"noeviction", "volatile-lru", "allkeys-lru"} {
		r.must(command.SetConfigCall(false, "db0-maxmemory-policy", policy))
		r.must(command.EvictCalls(keys)...)
	}
	return r.log
}

// recordConversion covers IndexStructures and SearchLanguage: it converts an index of version 3, and searches it.
func recordConversion(t *testing.T) recordedLog {
	r := newAdminRecorder(t, "conversion", gate.Documents)
	r.must(callOf("FT.CREATE i PREFIX 1 h: SCHEMA t TEXT g TAG SORTABLE n NUMERIC SORTABLE v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"))
	for from := 1; from < 600; from += 100 {
		r.must(inScript(`for i = ARGV[1] + 0, ARGV[1] + 99 do
redis.call('hset', 'h:' .. i, 't', 'the red roses w' .. i % 9, 'g', i % 7, 'n', i - 9, 'v', struct.pack('<ff', i % 31, i % 37)) end`, fmt.Sprint(from)))
	}
	search := func() {
		r.measure("FT.SEARCH i * SORTBY g NOCONTENT WITHOUTCOUNT", "FT.SEARCH i r* NOCONTENT", "FT.SEARCH i @g:{3} WITHSCORES NOCONTENT",
			"FT.SEARCH i w1 RETURN 1 t HIGHLIGHT SUMMARIZE", "FT.EXPLAIN i red|-w1", "FT.SUGADD words roses 1 INCR", "FT.SUGGET words ra FUZZY",
			"FT.HYBRID i SEARCH w2 VSIM @v $v PARAMS 2 v AAAAAAAA", "HINCRBY h:5 n 100")
		r.must(inScript(measured, "FT.SEARCH", "i", `"the red"`, "NOCONTENT", "DIALECT", "2"),
			inScript(measured, "FT.SEARCH", "i", "*=>[KNN 3 @v $v]", "PARAMS", "2", "v", "AAAAAAAA", "DIALECT", "2"))
	}
	search()
	r.must(command.SetVersionCall(gate.Next))
	r.sweep(search)
	r.must(command.SetConfigCall(false, command.ApproximationName, "yes"))
	search()
	for _, line := range []string{"FT.SEARCH i * SORTBY g WITHOUTCOUNT", "FT.SEARCH i w1 HIGHLIGHT", "FT.SEARCH i @g:{3}",
		"FT.AGGREGATE i * GROUPBY 1 @g", "FT.SUGGET words ra FUZZY", "FT.HYBRID i SEARCH w2 VSIM @v $v PARAMS 2 v AAAAAAAA"} {
		r.bisectCost(strings.Fields(line)...)
	}
	return r.log
}

func (r *recorder) steps(steps ...shard.Step) {
	r.t.Helper()
	for _, s := range steps {
		r.must(shard.Call(s))
	}
}

func (r *recorder) shard() *shard.Record {
	record, err := shard.Decode(r.proposer.Ownership())
	if err != nil {
		r.t.Fatal(err)
	}
	return record
}

// recordShards covers HomeCatalog, Placement, BalancedBytes and NewHome, in the logs of a home, a second shard, and the
// cluster that replaces the home.
func recordShards(t *testing.T) []recordedLog {
	home, target := newAdminRecorder(t, "home", gate.Shards), newAdminRecorder(t, "target", gate.Next)
	home.steps(&shard.Enable{Group: 5}, &shard.Admit{Group: 6}, &shard.Announce{ID: 2, Group: 6, Ready: true})
	home.must(callOf("SESSION OPEN ended"), command.SetVersionCall(gate.Next))
	home.steps(&shard.Unite{}, &shard.Spread{Placement: slots.Placement{Prefixes: [][]byte{[]byte("k")}}, LastID: 2})
	home.must(callOf("SET home{b} v"), callOf("SESSION OPEN session"), callOf("ONCE session 1 0 INCR k{b}"))
	for i := range 40 {
		home.must(callOf(fmt.Sprint("SET k", i, " v EX 1000")))
	}
	target.steps(&shard.Enter{Group: 6, Map: &home.shard().Map})

	move := shard.Begin{Number: 1, From: 1, To: 2, Range: slots.Range{Last: 8191}}
	goal := shard.Goal{Slots: map[shard.ID]slots.Set{1: slots.All.Set().Without(move.Range.Set()), 2: move.Range.Set()}}
	home.steps(&shard.Aim{Epoch: home.shard().Map.Epoch, Goal: &goal}, &shard.Cancel{})
	home.refused("cancelled", shard.Call(&move))
	home.steps(&shard.Balance{On: true}, &move)
	recordMove(home, target, move.Range)
	home.measure("DBSIZE", "KEYS *", "GET home{b}")

	calls := []fsm.Call{callOf("ONCE session 1 0 INCR k{b}"), callOf("ONCE session 2 0 INCR k{b}")}
	claims := home.do(command.ClaimCalls(&fsm.Request{Calls: calls})...)
	target.must(command.WithTickets(calls, target.shard().Moment(), claims.Replies)...)
	library := shard.Library{Name: "l", Text: []byte("#!lua name=l\nredis.register_function('f', function() return 1 end)"), Functions: []string{"f"}}
	target.steps(&shard.Sweep{}, &shard.CopyLibraries{Changes: []shard.Library{library}})
	target.must(callOf("FCALL f 1 k{b}"))

	successor := newAdminRecorder(t, "new home", gate.Next)
	successor.must(callOf("SET key v"))
	successor.steps(&shard.Adopt{Map: &home.shard().Map})
	return []recordedLog{home.log, target.log, successor.log}
}

// recordMove covers ExactTimes, RoomForMoves and UnchargedHiddenRows.
func recordMove(home, target *recorder, moving slots.Range) {
	target.now = home.now + 100
	target.steps(&shard.Learn{Map: &home.shard().Map}, &shard.Open{Move: 1, Token: 9, Range: moving, Version: gate.Next, Shift: new(int64)})
	home.steps(&shard.Fence{Move: 1, Range: moving})
	snapshot, err := home.proposer.SnapshotSlots()
	if err != nil {
		home.t.Fatal(err)
	}
	defer snapshot.Close()
	ready := shard.Ready{Move: 1, Token: 9}
	tally, err := snapshot.Export(fsm.Round{Range: moving, Last: true}, func(piece []byte) error {
		target.steps(&shard.Piece{Move: 1, Token: 9, Number: ready.Pieces, Data: piece})
		ready.Pieces++
		return nil
	})
	if err != nil {
		home.t.Fatal(err)
	}
	ready.Size = tally.Target
	limit := func(bytes int64) { target.must(command.SetConfigCall(false, "maxmemory", fmt.Sprint(bytes))) }
	limit(target.proposer.Memory().DataBytes - 1)
	target.refused("do not fit", shard.Call(&ready))
	limit(target.proposer.Memory().DataBytes + tally.Target.Bytes/2)
	target.steps(&ready)
	limit(0)
	home.steps(&shard.Leave{Move: 1, Range: moving, Size: tally.Source})
	out := home.shard().Out
	target.steps((*shard.Settle)(&out))
	home.steps(&shard.Purge{}, (*shard.End)(&out))
	target.steps(&shard.Learn{Map: &home.shard().Map})
}
