package command

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

func (m *machine) replication() replication.State { return m.fsm.Settings().Replication }

func (m *machine) replicateFor(target string) {
	m.expect("SETCONFIG ALWAYS replicate-for "+target, "+OK")
}

// takeEffects returns the commands that replicas have got since its last call.
func (m *machine) takeEffects() string {
	var calls []string
	in := resp.NewReader(bytes.NewReader(m.observed.stream), 1<<30)
	for call, err := in.Read(); err == nil; call, err = in.Read() {
		var words []string
		for _, word := range call.Elems {
			words = append(words, string(word.Bytes))
		}
		calls = append(calls, strings.Join(words, " "))
	}
	m.observed.stream = nil
	return strings.Join(calls, "; ")
}

func TestEffectsNameWrites(t *testing.T) {
	m := newMachine(t)
	for name := range builtinEffects {
		if spec := m.table.Find(words(name)); spec == nil || spec.Flags&Write == 0 {
			t.Errorf("%s is no command that writes", name)
		}
	}
}

// The nodes of a mixed cluster must produce the same bytes, so a change of this list needs a version gate.
func TestEffectsOfVersion5(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.Replicas})
	m.replicateFor("redis-8")
	for _, step := range [][2]string{
		{"SET k 1 PX 100", "SET k 1 PXAT 1700000000100"},
		{"SET k 2 NX", ""},
		{"INCRBYFLOAT k 0.5", "SET k 1.5 PXAT 1700000000100"},
		{"PEXPIRE k 1", "PEXPIREAT k 1700000000004"},
		{"RPUSH k a b", "MULTI; UNLINK k; RPUSH k a b; EXEC"},
		{"TRY 1 1 BLPOP none k 0", "LMPOP 2 none k LEFT"},
		{"HSETEX h PX 50 FIELDS 1 f v", "MULTI; HSET h f v; HPEXPIREAT h 1700000000056 FIELDS 1 f; EXEC"},
		{"HPERSIST h FIELDS 1 f", "HSET h f v"},
		{"ZADD z CH 0x10 0x10", "ZADD z CH 16 0x10"},
		{"ZREMRANGEBYLEX z - +", "MULTI; ZREMRANGEBYRANK z 0 0; UNLINK z; EXEC"},
		{"XADD s * f v", "XADD s 1700000000010-0 f v"},
		{"BITFIELD b SET u8\x00 0 1", "BITFIELD b SET u8 0 1"},
		{"EVAL redis.call('select',3)redis.call('incr','n') 0", "SELECT 3; SET n 1"},
		{"NODE|PING", "PING"},
		{"SORT k ALPHA STORE l", "SELECT 0; RESTORE l 0 \x01\x01\x01b\n\x00\\j\x05\x99\xa4\x15\x8bU REPLACE ABSTTL"},
		{"LREM l -9223372036854775808 b", "LREM l 0 b"},
	} {
		m.do(step[0])
		m.now++
		if got := m.takeEffects(); got != step[1] {
			t.Errorf("%s: replicas get %q, want %q", step[0], got, step[1])
		}
	}
}

// Version 5 sends the second of each row, and version 6 the third.
func TestFaithfulEffects(t *testing.T) {
	const overflow = "BITFIELD b OVERFLOW FAIL SET u8 8 256 GET u8 80"
	steps := [][3]string{
		{"TRY 1 1 BLPOP none l 0", "LMPOP 2 none l LEFT", "LPOP l"},
		{"BRPOP l 0", "LMPOP 1 l RIGHT", "RPOP l"},
		{"LMPOP 2 none l left", "LMPOP 2 none l left", "LPOP l 1"},
		{"BLMPOP 0 1 l RIGHT COUNT 9", "LMPOP 1 l RIGHT COUNT 9", "RPOP l 9"},
		{"BZPOPMIN none z 0", "ZMPOP 2 none z MIN", "ZPOPMIN z"},
		{"BZPOPMAX z 0", "ZMPOP 1 z MAX", "ZPOPMAX z"},
		{"ZMPOP 1 z MAX", "ZMPOP 1 z MAX", "ZPOPMAX z 1"},
		{"BZMPOP 0 1 z MIN COUNT 2", "ZMPOP 1 z MIN COUNT 2", "ZPOPMIN z 2"},
		{overflow, overflow, "SETBIT b 15 0"},
		{overflow, "", ""},
		{overflow + " SET u8\x00 0 1", overflow + " SET u8 0 1", overflow + " SET u8 0 1"},
		{"BF.MADD f a a", "BF.MADD f a a", "BF.MADD f a"},
		{"BF.INSERT f NOCREATE ITEMS b c d", "BF.INSERT f NOCREATE ITEMS b c d", "BF.INSERT f NOCREATE ITEMS b"},
		{"BF.ADD f e", "", ""},
		{"COPY b c", "COPY b c", "COPY b c"},
		{"NODE|PSYNC ? -1", "", ""},
		{"SET k 1", "SET k 1", "SELECT 0; SET k 1"}, // the file of the full sync may be read before or after this
		{"SET k 2", "SET k 2", "SELECT 0; SET k 2"},
		{"NODE|SENDINDEXES", "", ""},
		{"SET k 3", "SET k 3", "SELECT 0; SET k 3"},
		{"SET k 4", "SET k 4", "SET k 4"},
		{"NODE|PSYNC ? -1", "", ""},
		{"NODE|PING", "PING", "PING"},
		{"SET k 5", "SET k 5", "SELECT 0; SET k 5"},
		{"SET k 6", "SET k 6", "SET k 6"},
	}
	for i, version := range []uint32{gate.Replicas, gate.FaithfulEffects} {
		m := newMachineWith(t, fsm.Options{Version: version})
		m.replicateFor("redis-8+modules")
		m.expect("RPUSH l a b c d", ":4", "ZADD z 1 a 2 b 3 c 4 d", ":4", "BF.RESERVE f 0.001 2 NONSCALING", "+OK")
		m.takeEffects()
		for _, step := range steps {
			m.do(step[0])
			if got := m.takeEffects(); got != step[1+i] {
				t.Errorf("version %d, %s: replicas get %q, want %q", version, step[0], got, step[1+i])
			}
		}
	}
}

func TestCopiedModuleTypeIsSentInFull(t *testing.T) {
	for version, want := range map[uint32]string{gate.Replicas: "COPY f copy", gate.FaithfulEffects: "RESTORE copy "} {
		m := newMachineWith(t, fsm.Options{Version: version})
		m.replicateFor("redis-8+modules")
		m.expect("BF.RESERVE f 0.01 100000", "+OK")
		m.takeEffects()
		m.expect("COPY f copy", ":1")
		inLog := m.takeEffects()

		call := fsm.Call{Args: words("COPY f copy REPLACE")}
		d, err := m.fsm.Draft(&fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked}, nil)
		if err != nil || d == nil {
			t.Fatalf("no draft: %v", err)
		}
		name := []byte("name")
		m.calls(slices.Collect(DraftCalls(name, d)))
		m.calls([]fsm.Call{CommitDraftCall(name, d, m.table.OriginOf(call, d, m.fsm.Settings())...)})
		if drafted := m.takeEffects(); !strings.HasPrefix(inLog, want) || !strings.HasPrefix(drafted, want) {
			t.Errorf("version %d: replicas get %.30q, and %.30q for a draft, want %q", version, inLog, drafted, want)
		}
	}
}

// An empty filter takes almost no space here, but encoding all its bits would stall the log.
func TestCopyOfHugeFilterBeginsAGeneration(t *testing.T) {
	m := newMachine(t)
	m.replicateFor("redis-8+modules")
	m.expect("BF.RESERVE f 0.01 200000000", "+OK")
	before := m.replication().ID
	m.expect("COPY f copy", ":1")
	if m.replication().ID == before {
		t.Error("the filter is sent in the stream")
	}
}

func TestRedis74NeedsItsVersion(t *testing.T) {
	for _, target := range []string{"redis-7.4", "redis-7.4+modules"} {
		newMachineWith(t, fsm.Options{Version: gate.Replicas}).
			expect("SETCONFIG ALWAYS replicate-for "+target, "-ERR syntax error")
		m := newMachine(t)
		m.replicateFor(target)
		m.expect("HSETEX h EX 9 FIELDS 1 f v", ":1")
		if format := m.replication().Target.Format(true); format != rdb.Redis74 {
			t.Errorf("%s gets files of the format %v", target, format)
		}
	}
}

func (m *machine) readReplicaFile(t *testing.T) *fsm.Request {
	t.Helper()
	req := &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{ReplicaFileCall(false)}}
	if _, err := m.fsm.Read(req, 0); err != nil {
		t.Fatal(err)
	}
	return req
}

func TestFullSyncSkipsNeedlessCheck(t *testing.T) {
	for target, checks := range map[string]bool{"redis-8": true, "redis-8+modules": false, "redis-7.0+modules": false} {
		m := newMachine(t)
		m.reply([]string{"EVAL", "for i = 1, 1000 do redis.call('set', i, i) end", "0"})
		m.replicateFor(target)
		m.expect("NODE|PSYNC other 0", "+OK")
		req := m.readReplicaFile(t)
		steps := 0
		_, err := ReadReplicaHeader(req.Replies[0].Stream, func() error {
			steps++
			return nil
		})
		if err != nil || (steps > 0) != checks {
			t.Errorf("%s: the check takes %d steps: %v", target, steps, err)
		}
		req.Discard()
	}
}

func TestFullSyncNeedsPendingSelect(t *testing.T) {
	m := newMachine(t)
	m.replicateFor("redis-7.0")
	opens := func() bool {
		req := m.readReplicaFile(t)
		defer req.Discard()
		return req.Replies[0].Stream != nil
	}
	for _, step := range []struct {
		call  string
		opens bool
	}{
		{"NODE|PSYNC other 0", true}, {"SET a 1", true}, {"NODE|PING", true}, {"SET a 2", false},
		{"NODE|PSYNC other 0", true},
	} {
		m.reply(strings.Fields(step.call))
		if opens() != step.opens {
			t.Errorf("after %s, a full sync can begin: %v", step.call, !step.opens)
		}
	}
}

func TestWritesThatReplicasCannotHold(t *testing.T) {
	const library = "#!lua name=l\nserver.register_function('f', function() end)"
	for _, c := range []struct {
		call                  []string
		lacks, holds, culprit string
	}{
		{strings.Fields("HSETEX k EX 9 FIELDS 1 f v"), "redis-7.0+modules", "valkey-9", `"k" in database 0`},
		{strings.Fields("JSON.SET k $ 1"), "redis-8", "valkey-9+modules", `ReJSON-RL: see the key "k"`},
		{strings.Fields("BF.ADD k a"), "valkey-9+modules", "redis-7.0+modules", `"k"`},
		{strings.Fields("FT.SUGADD k a 1"), "redis-8", "redis-8+modules", `"k"`},
		{strings.Fields("FT.CREATE i SCHEMA t TEXT"), "redis-8", "redis-8+modules", `indexes, such as "i"`},
		{[]string{"FUNCTION", "LOAD", library}, "redis-8", "valkey-9", `such as "l"`},
		{
			[]string{"EVAL", "redis.call('set', 'a', 1) redis.pcall('json.set', 'k', '$', 1)", "0"},
			"redis-8", "redis-8+modules", `"k"`,
		},
	} {
		m := newMachine(t)
		m.replicateFor(c.lacks)
		if reply := m.reply(c.call); !strings.Contains(reply.Text, "replicate-for is "+c.lacks) || m.takeEffects() != "" {
			t.Errorf("%q is not refused for %s: %v", c.call, c.lacks, reply.Text)
		}
		m.expect("DBSIZE", ":0")
		m.replicateFor(c.holds)
		if reply := m.reply(c.call); reply.IsError() || m.takeEffects() == "" {
			t.Errorf("%q is not replicated for %s: %v", c.call, c.holds, reply.Text)
		}
		m.replicateFor(c.lacks)
		m.expect("NODE|PSYNC other 0", "+OK")
		req := m.readReplicaFile(t)
		_, err := ReadReplicaHeader(req.Replies[0].Stream, func() error { return nil })
		if err == nil || !strings.Contains(err.Error(), c.culprit) {
			t.Errorf("after %q, the full sync for %s ends with %v", c.call, c.lacks, err)
		}
		req.Discard()
	}
}

func TestTooManyEffectsBeginAGeneration(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.Next, Halvings: 7})
	m.replicateFor("redis-7.0")
	before := m.replication()
	m.expect("SETRANGE k 9999 x", ":10000")
	m.takeEffects()
	reply := m.reply([]string{"EVAL", "for i = 1, 200 do redis.call('bitop', 'not', 'k', 'k') end", "0"})
	after := m.replication()
	if reply.IsError() || m.takeEffects() != "" || after.ID == before.ID || after.ID.Lineage != before.ID.Lineage {
		t.Fatalf("the script gets %q, and leads from %v to %v", reply.Text, before.ID, after.ID)
	}
	m.do("DEL k")
	m.expectText("the next write", m.takeEffects(), "UNLINK k")
}

func TestOnlyAnOperatorConfirmsTheTarget(t *testing.T) {
	m := newMachine(t)
	for i, call := range []fsm.Call{
		SetConfigCall(true, TargetName, "redis-7.0"),
		SetConfigFromFileCall(TargetName, "redis-8"),
		SetConfigCall(false, TargetName, "redis-8"),
	} {
		m.calls([]fsm.Call{call})
		if got := m.do("NODE|PSYNC ? -1"); (got == "+OK\r\n") != (i == 2) {
			t.Errorf("after %q, a replica without a position gets %q", call.Args, got)
		}
	}
}

func TestIndexesFollowAFullSync(t *testing.T) {
	m := newMachine(t)
	m.expect("FT.CREATE i SKIPINITIALSCAN SCHEMA t TEXT", "+OK", "FT.ALTER i SCHEMA ADD n NUMERIC", "+OK",
		"FT.ALIASADD a i", "+OK", "FT.SYNUPDATE i g word", "+OK")
	m.replicateFor("redis-8+modules")
	m.calls([]fsm.Call{ReplicateIndexesCall()})
	m.expectText("the effects", m.takeEffects(), "MULTI; FT._CREATEIFNX i SCHEMA t TEXT n NUMERIC; "+
		"FT.ALIASUPDATE a i; FT.SYNUPDATE i g SKIPINITIALSCAN word; EXEC")
}

func TestIndexKeepsWordsNamedLikeAnOption(t *testing.T) {
	const definition = "PREFIX 1 skipinitialscan SCHEMA SKIPINITIALSCAN TEXT"
	for version, want := range map[uint32]string{
		gate.Replicas:        "PREFIX 1 SCHEMA TEXT",
		gate.FaithfulEffects: definition,
	} {
		m := newMachineWith(t, fsm.Options{Version: version})
		m.expect("FT.CREATE i skipinitialscan "+definition, "+OK")
		m.replicateFor("redis-8+modules")
		m.calls([]fsm.Call{ReplicateIndexesCall()})
		m.expectText("the effects", m.takeEffects(), "FT._CREATEIFNX i "+want)
	}
}

func TestRestoreMovesAFunctionToAnEarlierLibrary(t *testing.T) {
	library := func(name, function string) []byte {
		return []byte("#!lua name=" + name + "\nredis.register_function('" + function + "', function() return 1 end)")
	}
	m := newMachine(t)
	m.reply([]string{"FUNCTION", "LOAD", string(library("b", "f"))})
	m.replicateFor("redis-7.0")
	payload := rdb.Seal(rdb.AppendFunction(rdb.AppendFunction(nil, library("a", "f")), library("b", "g")))
	m.reply([]string{"FUNCTION", "RESTORE", string(payload), "REPLACE"})
	if got := m.takeEffects(); !strings.HasPrefix(got, "MULTI; FUNCTION DELETE b; FUNCTION LOAD") {
		t.Errorf("replicas get %q", got)
	}
	m.expect("FCALL f 0", ":1")
}
