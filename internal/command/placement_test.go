package command

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// spreadStep returns the step for a rule in a cluster of two shards.
func spreadStep(db int, prefixes string) *shard.Spread {
	return &shard.Spread{Placement: *slots.NewPlacement(db, words(prefixes)), LastID: 2}
}

// wantPart executes a call, and demands a part of the reply.
func (m *machine) wantPart(part string, args [][]byte) {
	m.t.Helper()
	reply, err := m.try(args)
	if got := string(reply.Append(nil, 3)); err != nil || !strings.Contains(got, part) {
		m.t.Fatalf("%.80q: got %q, %v, want %q", args, got, err, part)
	}
}

func (m *machine) logSteps(part string, steps ...shard.Step) {
	m.t.Helper()
	for _, s := range steps {
		m.wantPart(part, shard.Call(s).Args)
	}
}

// newHome returns a home that spreads a prefix of database 0, and has a second shard without slots.
func newHome(t *testing.T) *machine {
	m := newMachineWith(t, fsm.Options{Version: gate.Next, Halvings: 7})
	first := spreadStep(0, "c:")
	first.Enable = &shard.Enable{Group: 1}
	m.logSteps("OK", first, &shard.Admit{Group: 2}, &shard.Announce{ID: 2, Group: 2, Ready: true})
	return m
}

func (m *machine) fenceTag() {
	m.t.Helper()
	m.logSteps("OK", &shard.Begin{Number: 1, From: 1, To: 2, Range: tagSlot}, &shard.Fence{Move: 1, Range: tagSlot})
}

func (m *machine) leaveTag() {
	m.t.Helper()
	m.logSteps("OK", &shard.Leave{Move: 1, Range: tagSlot, Size: m.tagSize()},
		&shard.End{Move: 1, Phase: shard.Gone, Range: tagSlot})
}

func (m *machine) checkRows() {
	m.t.Helper()
	if _, err := m.fsm.Check(func() error { return nil }); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) rule() string { return m.fsm.Ownership().Placement.String() }

func TestPlacementHomeKeysAmongHiddenRows(t *testing.T) {
	m := newHome(t)
	for i := range 40 {
		m.expect(fmt.Sprintf("SET c:{t}%d v PX 10", i), "+OK", fmt.Sprintf("HSET q{t}%d f v", i), ":1")
	}
	m.fenceTag()
	m.logSteps("TRYAGAIN", spreadStep(0, "c: d:"))
	m.expect("SET brief{t} v PX 10", "+OK", "HSET q{t}0 g v", ":1", "HPEXPIRE q{t}0 10 FIELDS 1 g", "*1\r\n:1",
		"COPY q{t}1 q DB 3", ":1", "SWAPDB 3 4", "+OK")
	m.leaveTag()
	m.now += 20
	m.expect("DBSIZE", ":40", "SWEEPEXPIRED 512", ":2", "FT.CREATE i PREFIX 1 q SCHEMA f TAG", "+OK")
	for purges := 0; ; purges++ {
		m.checkRows()
		m.expect("DBSIZE", ":40", "GET c:{t}1", fmt.Sprint("-MOVED ", tagSlot.First))
		m.wantPart("*40\r\n", words("KEYS *"))
		m.wantPart("q{t}", words("RANDOMKEY"))
		if m.fsm.Hidden().Rows == 0 {
			break
		}
		if purges > 80 {
			t.Fatal("the purge does not end")
		}
		m.logSteps("OK", &shard.Purge{})
	}
	for range 80 {
		m.now += 1000
		m.do("SWEEPEXPIRED 512")
	}
	m.wantPart(":40\r\n", words("FT.SEARCH i * LIMIT 0 0"))
}

// TestPlacementRefusals has one shard with all slots, which must reject whatever would fail with more.
func TestPlacementRefusals(t *testing.T) {
	m := newHome(t)
	const script = "EVAL redis.call('incr',KEYS[1]or'n');return(redis.pcall(unpack(ARGV))) "
	for _, c := range [][2]string{
		{"MSET a 1 b 2", "OK"},
		{"MSET {t}a 1 c:{t} 2", "CROSSSLOT"},
		{"MOVE a 1", ":1"},
		{"MOVE c:1 1", "CROSSSLOT"},
		{"COPY c:1 c:1 DB 1", "CROSSSLOT"},
		{"SWAPDB 1 0", "cannot be swapped"},
		{"SORT l BY w* GET # GET h*->f", "*0"},
		{"SORT l BY c*", "denied"},
		{"SORT c:{t} GET c:{t}*", "*0"},
		{"SORT c:{t} GET {t}*", "denied"},
		{"FT.CREATE i SCHEMA f TAG", "spread keys"},
		{"FT.CREATE i PREFIX 2 d c:1 SCHEMA f TAG", "spread keys"},
		{"FT.CREATE i PREFIX 1 doc: SCHEMA f TAG", "OK"},
		{"CLUSTERSCAN 0", "use SCAN"},
		{script + "0 GET c:1", "non local"},
		{script + "0 KEYS *", "CROSSSLOT"},
		{script + "0 SCAN 0 MATCH b* MATCH c*", "CROSSSLOT"},
		{script + "0 DBSIZE", "CROSSSLOT"},
		{script + "0 FLUSHALL", "CROSSSLOT"},
		{script + "1 c:{t} GET c:1", "non local"},
		{script + "1 c:{t} GET {t}", "non local"},
		{script + "1 c:{t} FT._LIST", "non local"},
		{"EVAL_RO return(redis.pcall('randomkey')) 0", "CROSSSLOT"},
		{"DBSIZE", ":1\r"}, // the scripts were undone
		{script + "0 MSET x 1 y 2", "OK"},
		{script + "0 KEYS b*", "*1"},
		{script + "1 c:{t} KEYS c:{t}*", "*1"},
		{"EVAL redis.call('select',1);return(redis.call('dbsize')) 0", ":1"},
	} {
		m.wantPart(c[1], words(c[0]))
	}
	m.logSteps("search index", spreadStep(0, ""), spreadStep(0, "d"), spreadStep(0, "doc:1"))
	m.logSteps("1 to 128 bytes", spreadStep(1, "@"), spreadStep(1, strings.Repeat("p", 129)))
	m.logSteps("out of range", spreadStep(fsm.Databases, ""))
	m.logSteps("has joined", &shard.Spread{Placement: slots.Placement{DB: 1}, LastID: 1})
}

// TestPlacementSearchMissesNoWrite writes a key of a new prefix behind the search for such keys.
func TestPlacementSearchMissesNoWrite(t *testing.T) {
	m := newHome(t)
	for i := range 300 {
		m.expect(fmt.Sprintf("SET q{t}%d v", i), "+OK")
	}
	m.fenceTag()
	m.leaveTag()
	m.logSteps("must stay", spreadStep(0, "d:"), spreadStep(1, "c:"))
	wider := spreadStep(0, "c: d:")
	m.logSteps("OK", wider)
	m.expect("SET d:{b} v", "+OK") // its slot precedes tagSlot
	m.logSteps("has keys", wider)
	m.expect("DEL d:{b}", ":1")
	m.logSteps("OK", wider, wider, wider)
	m.wantPart("MOVED", words("SET d:{t} v"))
	m.checkRows()
}

// TestPlacementChangesBeforePurge lets a shard learn of another rule while it has rows that it has given back.
func TestPlacementChangesBeforePurge(t *testing.T) {
	m := newMachine(t)
	home := shard.Map{
		Cluster:   1,
		Shards:    []shard.Shard{{ID: 1}, {ID: 2, Group: 2}},
		Placement: &slots.Placement{DB: 1},
	}
	m.logSteps("OK", &shard.Enter{Group: 2, Map: &home})
	for _, line := range []string{"GET k", "EVAL return 0", "FT._LIST", "SWAPDB 2 3"} {
		m.expect(line, fmt.Sprint("-MOVED ", slots.Home))
	}
	home.Shards[1].Slots = tagSlot.Set()
	home.Move = &shard.Move{Number: 1, From: 2, To: 1, Range: tagSlot}
	m.logSteps("OK", &shard.Halt{Token: 1}, &shard.Resume{Token: 1, Map: &home})
	m.db = 1
	m.expect("SET t v", "+OK")
	home.Epoch++
	home.Placement = &slots.Placement{DB: 2}
	m.logSteps("OK", &shard.Fence{Move: 1, Range: tagSlot}, &shard.Leave{Move: 1, Range: tagSlot, Size: m.tagSize()},
		&shard.Learn{Map: &home})
	m.checkRows()
	m.logSteps("OK", &shard.Purge{})
	m.expect("DBSIZE", ":0")
	if got := m.rule(); got != "2" {
		t.Fatalf("the rule is %q after the purge", got)
	}
}

// TestPlacementNeedsVersion checks that a shard of an older version stores what the nodes of its release do.
func TestPlacementNeedsVersion(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.Placement - 1})
	m.logSteps("unknown step", spreadStep(0, ""))
	m.logSteps("OK", &shard.Enter{Group: 2, Map: &shard.Map{
		Shards:    []shard.Shard{{ID: 2, Group: 2}},
		Placement: &slots.Placement{DB: 1},
	}})
	if note := string(m.fsm.Ownership().Note); m.rule() != "" || strings.Contains(note, "Placement") {
		t.Fatalf("the shard has stored the rule: %s", note)
	}
	m.expect("EVAL return(redis.call('dbsize')) 0", ":0")
}

func TestTrialWithOneShardRefusesUndeclaredSlots(t *testing.T) {
	const script = "EVAL redis.call('incr',KEYS[1]);return(redis.call('incr',ARGV[1])) 1 a "
	m := newShard(t)
	m.expect(script+"{a}2", ":1")
	m.wantPart("non local", words(script+"b"))
	m.expect("GET a", "$1\r\n1")
	m.own("away")
	m.expect(script+"b", ":1")
}

func TestPlacementRefusalCanBeCaught(t *testing.T) {
	const incr = "EVAL redis.call('incr',KEYS[1]);"
	const catches = incr + "return(pcall(redis.call,'del',ARGV[1])or'caught') 1 c:{t} "
	m := newHome(t)
	m.expect("SET c:1 v", "+OK")
	m.wantPart("caught", words(catches+"c:1"))
	m.wantPart("caught", words(catches+"home"))
	m.wantPart("caught", words("EVAL_RO redis.pcall('get','c:1');return'caught' 0"))
	for _, uncaught := range []string{"redis.call('del','c:1')", "error(select(2,pcall(redis.call,'del','c:1')))"} {
		m.expect(incr+uncaught+" 1 c:{t}", "-"+errScriptPlace.Text)
	}
	m.expect("GET c:{t}", "$1\r\n2", "EXISTS c:1", ":1")
	m.fenceTag()
	m.leaveTag()
	m.wantPart("MOVED", words(catches+"c:1"))

	m = newMachineWith(t, fsm.Options{Version: gate.CaughtRefusals - 1})
	first := spreadStep(0, "c:")
	first.Enable = &shard.Enable{Group: 1}
	m.logSteps("OK", first)
	m.logSteps("unknown step", &shard.SplitKeys{On: true})
	m.expect(catches+"c:1", "-"+errScriptPlace.Text, "EXISTS c:{t}", ":0")
}
