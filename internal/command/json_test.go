package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
	"redoubt/test/nodetest"
)

// expectJSON executes lines of the form "call => reply". The reply is in RESP3, with spaces for line breaks and without
// the lengths of strings. If RESP2 differs in more than nulls, its reply follows after " | ".
func (m *machine) expectJSON(lines string) {
	m.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		call, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		reply, err := m.try(words(call))
		if err != nil {
			m.t.Fatal(err)
		}
		got := shortReply(reply, 3)
		if in2 := shortReply(reply, 2); in2 != got {
			got += " | " + in2
		}
		if got != want {
			m.t.Errorf("%.100s: got %.200s, want %.200s", call, got, want)
		}
	}
}

func shortReply(reply resp.Reply, proto int) string {
	var parts []string
	for part := range strings.SplitSeq(strings.TrimSuffix(string(reply.Append(nil, proto)), "\r\n"), "\r\n") {
		if part == "$-1" {
			parts = append(parts, "_")
		} else if !strings.HasPrefix(part, "$") {
			parts = append(parts, part)
		}
	}
	return strings.Join(parts, " ")
}

func TestJSONSetAndGet(t *testing.T) {
	newMachine(t).expectJSON(`
		JSON.SET k $.a 1 => -ERR new objects must be created at the root
		JSON.SET k $ {} XX => _
		JSON.SET k . {"a":1.0,"b":{"a":[1e2]}} NX => +OK
		JSON.SET k $ 1 NX => _
		JSON.SET k $ 1 NX XX => -ERR syntax error
		JSON.SET k $ { => -EOF while parsing an object at line 1 column 1
		JSON.GET k => {"a":1.0,"b":{"a":[100.0]}}
		JSON.GET k $..a => [1.0,[100.0]]
		JSON.GET k ..a => 1.0
		JSON.GET k a b.a a => {"a":1.0,"b.a":[100.0]}
		JSON.GET k a $.c ["a"] => {"a":[1.0],"$.c":[],"[\"a\"]":[1.0]}
		JSON.GET k a c => -ERR Path '$.c' does not exist
		JSON.GET k INDENT > $.b NEWLINE / NOESCAPE SPACE _ => [/>{/>>"a":_[/>>>100.0/>>]/>}/]
		JSON.GET k FORMAT EXPAND => -ERR FORMAT argument is not supported
		JSON.GET none $ => _
		JSON.SET k $.c 2 XX => _
		JSON.SET k $.c 2 NX => +OK
		JSON.SET k $.c 3 NX => _
		JSON.SET k $.c.d 3 => _
		JSON.SET k $.x.y 3 => _
		JSON.SET k $..x 3 => -ERR wrong static path
		JSON.SET k $.b.a[1] 3 => -ERR array index out of range
		JSON.SET k $..a null => +OK
		JSON.GET k => {"a":null,"b":{"a":null},"c":2}
		JSON.MERGE k $ {"a":null,"b":{"n":{"x":null,"y":1}},"d":[null]} => +OK
		JSON.MERGE k $.e 5 => +OK
		JSON.MERGE k $.x.y 5 => _
		JSON.GET k => {"c":2,"b":{"a":null,"n":{"y":1}},"d":[null],"e":5}
		SET s 1 => +OK
		JSON.SET s $ 1 => -Existing key has wrong Redis type
		JSON.GET s => -Existing key has wrong Redis type
		GET k => -WRONGTYPE Operation against a key holding the wrong kind of value
		JSON.MGET k s none $.c => *3 [2] _ _
		JSON.MGET k k x => *2 _ _`)
}

func TestJSONMSet(t *testing.T) {
	newMachine(t).expectJSON(`
		JSON.MSET a $ {"x":[1]} b $ 2 a $.y 3 => +OK
		JSON.MSET b $ 9 a $.x[5] 1 => -ERR array index out of range
		JSON.MSET b $ 9 c $.x 1 => -ERR new objects must be created at the root
		JSON.MSET b $ 9 c $ => -ERR wrong number of arguments for 'json.mset' command
		JSON.MGET a b c . => *3 {"x":[1],"y":3} 2 _
		JSON.MSET a $.x {} a $.x[0] 5 b $ 4 => +OK
		JSON.MGET a b . => *2 {"x":{},"y":3} 4`)
}

func TestJSONReads(t *testing.T) {
	newMachine(t).expectJSON(`
		JSON.SET k $ {"s":"é\n","l":[1,1.0,{"a":1,"b":2},1],"o":{"\"":true},"n":null} => +OK
		JSON.TYPE k => *1 object | object
		JSON.TYPE k $.l[:2] => *1 *2 integer number | *2 integer number
		JSON.TYPE k x => *1 _ | _
		JSON.STRLEN k $.* => *4 :3 _ _ _
		JSON.STRLEN k n => -WRONGTYPE wrong type of path value - expected string but found null
		JSON.STRLEN none => _
		JSON.STRLEN none $ => -ERR could not perform this operation on a key that doesn't exist
		JSON.ARRLEN k l => :4
		JSON.ARRLEN k s => -ERR Path '$.s' does not exist or not an array
		JSON.ARRLEN k x => -ERR Path '$.x' does not exist
		JSON.OBJLEN k $.* => *4 _ _ :1 _
		JSON.OBJLEN k x => _
		JSON.OBJKEYS k => *4 s l o n
		JSON.OBJKEYS k $['o','s'] => *2 *1 " _
		JSON.ARRINDEX k l 1.0 => :1
		JSON.ARRINDEX k $.* {"b":2,"a":1} => *4 _ :2 _ _
		JSON.ARRINDEX k l {"a":1} => :-1
		JSON.ARRINDEX k l 1 1 => :3
		JSON.ARRINDEX k l 1 1 -1 => :-1
		JSON.ARRINDEX k l 1 -9223372036854775808 9223372036854775807 => :0
		JSON.ARRINDEX k l 1 x => -Couldn't parse as integer
		JSON.RESP k o => *3 +{ " +true
		JSON.RESP k $.l[:2] => *2 :1 ,1 | *2 :1 1
		JSON.RESP k n => _
		JSON.DEBUG MEMORY k $.o => *1 :11
		JSON.DEBUG MEMORY none => :0`)
}

func TestJSONChanges(t *testing.T) {
	newMachine(t).expectJSON(`
		JSON.SET k $ {"i":2,"f":1.5,"s":"a","t":true,"l":[1,[2]]} => +OK
		JSON.NUMINCRBY k $[?(@>0)] 1 => *2 :3 ,2.5 | [3,2.5]
		JSON.NUMMULTBY k $['f','s'] 2 => *2 ,5 _ | [5.0,null]
		JSON.NUMPOWBY k i 3 => *1 :27 | 27
		JSON.NUMPOWBY k f -1 => *1 ,0.2 | 0.2
		JSON.NUMINCRBY k $['i','i'] 1 => *2 :28 :29 | [28,29]
		JSON.NUMMULTBY k $['f','i'] 1e308 => -result is not a number
		JSON.NUMINCRBY k i "1" => -bad input number
		JSON.NUMINCRBY k s 1 => -ERR Path '$.s' does not exist or does not contains a number
		JSON.NUMINCRBY none $ 1 => -ERR could not perform this operation on a key that doesn't exist
		JSON.STRAPPEND k s "\u0062\t" => :3
		JSON.STRAPPEND k $.s 1 => -WRONGTYPE wrong type of path value - expected string but found 1
		JSON.TOGGLE k t => false
		JSON.TOGGLE k $['t','s'] => *2 :1 _
		JSON.GET k => {"i":29,"f":0.2,"s":"ab\t","t":true,"l":[1,[2]]}
		JSON.ARRAPPEND k $.l..* 3 4 => *3 _ :3 _
		JSON.ARRINSERT k l -1 "x" {} => :4
		JSON.ARRINSERT k l 5 0 => -ERR index out of bounds
		JSON.ARRPOP k l 99 => [2,3,4]
		JSON.ARRPOP k l x => -Couldn't parse as integer
		JSON.ARRPOP k $.l 0 => *1 1
		JSON.ARRTRIM k l -1 9223372036854775807 => :1
		JSON.GET k l => [{}]
		JSON.ARRTRIM k l 1 1 => :0
		JSON.ARRPOP k l => _
		JSON.CLEAR k $.* => :2
		JSON.DEL k i => :1
		JSON.GET k => {"l":[],"f":0,"s":"ab\t","t":true}
		JSON.FORGET k $.x => :0
		JSON.DEL k $.* => :4
		EXISTS k => :0
		JSON.SET k $ 9223372036854775807 => +OK
		JSON.NUMINCRBY k . 1 => *1 :-9223372036854775808 | -9223372036854775808
		JSON.DEL k => :1
		JSON.DEL k => :0`)
}

func TestJSONAsKey(t *testing.T) {
	m := newMachine(t)
	m.expectJSON(`
		JSON.SET k $ {"n":1} => +OK
		TYPE k => +ReJSON-RL
		SCAN 0 TYPE ReJSON-RL => *2 0 *1 k
		PEXPIRE k 100 => :1
		JSON.SET k $ {"n":2} => +OK
		JSON.MSET k $.m 3 => +OK
		PTTL k => :100
		COPY k copy => :1
		JSON.DEL copy m => :1
		RENAME copy moved => +OK
		PERSIST moved => :1
		JSON.MGET k copy moved . => *3 {"n":2,"m":3} _ {"n":2}
		EVAL return(redis.call('JSON.NUMINCRBY',KEYS[1],'$.n',1)) 1 k => [3]
		EVAL redis.setresp(3)return(redis.call('JSON.NUMINCRBY',KEYS[1],'$.n',1)) 1 k => *1 :4
		EVAL return(cjson.decode(redis.call('JSON.GET',KEYS[1])).m) 1 k => :3
		EVAL return(redis.pcall('JSON.SET',KEYS[1],'$','x')) 1 k => -expected value at line 1 column 1
		SESSION OPEN s TTL 100000 => :0
		ONCE s 1 0 JSON.NUMINCRBY k n 1 => *1 :5 | 5
		ONCE s 1 0 JSON.NUMINCRBY k n 1 => *1 :5 | 5`)
	m.now += 101
	m.expectJSON(`
		JSON.MGET k moved . => *2 _ {"n":2}
		JSON.SET k $.n 1 => -ERR new objects must be created at the root`)
}

func TestJSONEvents(t *testing.T) {
	m := newMachine(t)
	m.observed.listens = true
	m.do("SETCONFIG ALWAYS notify-keyspace-events Kd")
	for _, c := range [][2]string{
		{`JSON.SET k $ {"n":1,"s":"","t":true,"l":[]}`, "set"}, {"JSON.SET k $ 1 NX", ""},
		{"JSON.MSET k n 2 k n 3", "mset mset"},
		{"JSON.MERGE k n 1", "merge"}, {"JSON.NUMINCRBY k n 1", "numincrby"}, {"JSON.NUMMULTBY k n 1", "nummultby"},
		{"JSON.NUMPOWBY k n 1", "numpowby"}, {"JSON.NUMINCRBY k $.s 1", ""}, {`JSON.STRAPPEND k s "a"`, "strappend"},
		{"JSON.TOGGLE k t", "toggle"}, {"JSON.ARRPOP k l", ""}, {"JSON.ARRAPPEND k l 1", "arrappend"},
		{"JSON.ARRINSERT k l 0 1", "arrinsert"},
		{"JSON.ARRPOP k l", "arrpop"}, {"JSON.ARRTRIM k l 0 0", "arrtrim"}, {"JSON.CLEAR k l", "clear"},
		{"JSON.CLEAR k l", ""},
		{"JSON.DEL k x", ""}, {"JSON.FORGET k l", "del"}, {"JSON.DEL k", "del"},
	} {
		m.observed.list = nil
		m.do(c[0])
		if got := strings.ReplaceAll(strings.Join(m.observed.list, " "), "__keyspace@0__:k json.", ""); got != c[1] {
			t.Errorf("%s: got %q, want %q", c[0], got, c[1])
		}
	}
}

// TestJSONLimits has a machine whose documents have at most 512 KB, and whose replies have at most 1 MB.
func TestJSONLimits(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.Next, Halvings: 7})
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	text := func(size int) string { return `"` + strings.Repeat("x", size-2) + `"` }
	const (
		tooDeep  = " => -ERR recursion limit exceeded: a document has at most 128 levels\n"
		tooLarge = " => -ERR a document has at most 524288 bytes\n"
	)
	m.expectJSON("JSON.SET deep $ " + nested(127) + " => +OK\n" +
		"JSON.SET large $ " + text(512<<10) + " => +OK\n" +
		"JSON.SET wide $ [" + strings.Repeat("1,", 20_000) + "1] => +OK")
	before := m.digest()
	m.expectJSON("JSON.ARRAPPEND deep $ " + nested(127) + tooDeep +
		"JSON.ARRAPPEND deep $..* []" + tooDeep +
		"JSON.SET deep $[0][0] " + nested(126) + tooDeep +
		"JSON.SET new $ " + text(512<<10+1) + tooLarge +
		`JSON.STRAPPEND large "x"` + tooLarge +
		"JSON.MSET new $ 1 wide $[*] " + text(100) + tooLarge +
		"JSON.DEL deep $..*..*..*..*..*.a => -ERR the path takes too much work on this document (more than 1049592 steps)")
	for _, line := range []string{
		"JSON.GET large $ . $[?(@)] $[?(@!=1)]", "JSON.GET wide NEWLINE " + text(100), "JSON.GET deep $..*..*..*",
		"JSON.RESP wide",
		"JSON.MGET large large large .", "JSON.NUMINCRBY wide $[*] 1",
	} {
		if got := m.do(line); !strings.HasPrefix(got, "-ERR this would hold more than 1 MB of replies") &&
			!strings.Contains(got, "too much work") {
			t.Errorf("%.50s: got %.100q", line, got)
		}
	}
	if m.digest() != before {
		t.Error("a refused call has changed the state")
	}
}

func TestJSONNeedsItsVersion(t *testing.T) {
	m := newMachine(t)
	m.do("JSON.SET k $ 1")
	old := newFirstMachine(t)
	if reply := old.write("RESTORE", "k", "0", string(m.read("DUMP", "k").Bytes)); reply.Text != errDumpFormat.Text {
		t.Errorf("RESTORE: %v", reply)
	}
	if got := old.do("EVAL return(redis.pcall('JSON.GET','k')) 0"); !strings.Contains(got, "Unknown Redis command") {
		t.Errorf("a script gets %q", got)
	}
}

// jsonPayload serialises integers, floating-point numbers and strings as a version of RedisJSON's type.
func jsonPayload(version uint64, items ...any) string {
	w := rdb.NewModuleWriter(rdb.ModuleID("ReJSON-RL", version))
	for _, item := range items {
		switch item := item.(type) {
		case int:
			w.Unsigned(uint64(item))
		case float64:
			w.Double(item)
		case string:
			w.String([]byte(item))
		}
	}
	return string(rdb.Seal(w.End()))
}

func TestJSONRestore(t *testing.T) {
	m := newMachine(t)
	for i, c := range [][2]string{
		{jsonPayload(3, `{"a": 1.50}`), `{"a":1.5}`},
		{jsonPayload(2, `[1]`, 0), `[1]`},
		{jsonPayload(2, `[2]`, 1, "index"), `[2]`},
		{jsonPayload(0, 0x20, 2, 0x80, "a\n", 0x40, 4, 1, 2, `"`, 4, 2.0, 8, -5, 0x80, "b", 0x10, "0"),
			`{"a\n":[null,"\"",2.0,-5],"b":false}`},
		{jsonPayload(3, `{`), ""}, {jsonPayload(3, `1`, 1), ""}, {jsonPayload(3), ""}, {jsonPayload(1, `1`), ""},
		{jsonPayload(4, `1`), ""},
		{jsonPayload(0, 0x40, 1<<62, 1), ""}, {jsonPayload(0, 0x20, 1, 1), ""}, {jsonPayload(0, 2, "\xff"), ""},
		{jsonPayload(0, 1, 1), ""},
	} {
		key := strconv.Itoa(i)
		reply := m.write("RESTORE", key, "0", c[0])
		if got := string(m.read("JSON.GET", key).Bytes); got != c[1] ||
			(c[1] == "") != (reply.Text == errDumpFormat.Text) {
			t.Errorf("payload %d: %s, and the document is %s", i, reply.Text, got)
		}
		if c[1] != "" && string(m.read("DUMP", key).Bytes) != jsonPayload(3, c[1]) {
			t.Errorf("payload %d is dumped as %q", i, m.read("DUMP", key).Bytes)
		}
	}
}

// TestJSONRecorded restores the documents of RDB files that Redis has written.
func TestJSONRecorded(t *testing.T) {
	dir := nodetest.Recordings(t)
	for name, want := range map[string]int{
		"rejson-dragonfly.rdb": 3, "rejson1-backward.rdb": 2, "rejson_2.0.0.rdb": 60,
		"redisearch_2.2.0_rejson_2.0.0.rdb": 40,
	} {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		m, documents := newMachine(t), 0
		file, err := rdb.NewFile(bytes.NewReader(content))
		for err == nil {
			var e *rdb.Entry
			if e, err = file.Next(); err == nil {
				m.write("RESTORE", string(e.Key), "0", string(rdb.Seal(e.Value)), "REPLACE")
				if json.Valid(m.read("JSON.GET", string(e.Key)).Bytes) {
					documents++
				}
			}
		}
		if err != io.EOF || documents != want {
			t.Errorf("%s: %d documents, want %d: %v", name, documents, want, err)
		}
		if name == "rejson1-backward.rdb" {
			m.expectJSON(
				`JSON.GET complex => {"a":{"b":[{"c":{"d":[1,"2"],"e":null}},true],"a":"a"},"b":1,"c":true,"d":null}`)
		}
	}
}

// BenchmarkJSON compares JSON commands with SET and GET of the same text. An operation is a pipeline of 32 commands.
func BenchmarkJSON(b *testing.B) {
	const doc = `{"name":"Ada","visits":42,"score":9.5,"tags":["red","green"],"active":true}`
	for _, line := range []string{
		"SET key:% " + doc, "JSON.SET doc:% ${} " + doc, "JSON.SET doc:% $.visits 7", "JSON.NUMINCRBY doc:% $.visits 1",
		"GET key:%", "JSON.GET doc:%", "JSON.GET doc:% ${}", "JSON.GET doc:% $.score",
	} {
		b.Run(strings.NewReplacer(doc, "doc", "{}", "").Replace(line), func(b *testing.B) {
			p := newPipeline(b, 1<<20)
			p.use(false, fmt.Sprint("SETVERSION ", gate.Next)).apply(b)
			for _, line := range []string{"SET key:% " + doc, "JSON.SET doc:% . " + doc} {
				p.use(false, line).apply(b)
			}
			run, reads := p.apply, strings.Contains(line, "GET")
			p.use(reads, line)
			if reads {
				run = p.read
			}
			for _, call := range p.request.Calls { // a lone $ would have become the value of benchmarks
				for i, arg := range call.Args {
					call.Args[i] = []byte(strings.TrimSuffix(string(arg), "{}"))
				}
			}
			b.ReportAllocs()
			for b.Loop() {
				run(b)
			}
		})
	}
}
