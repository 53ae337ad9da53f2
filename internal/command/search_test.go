package command

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/index"
)

// expectSearch executes lines of the form "call => reply". The reply is in RESP2 as shortReply prints it. In a call, ~
// stands for a space within a word.
func (m *machine) expectSearch(lines string) {
	m.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		line, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		var call [][]byte
		for word := range strings.FieldsSeq(line) {
			call = append(call, []byte(strings.ReplaceAll(word, "~", " ")))
		}
		reply, err := m.try(call)
		if got := shortReply(reply, 2); err != nil || got != want {
			m.t.Errorf("%.200s:\n got %.400s, %v\nwant %s", line, got, err, want)
		}
	}
}

func newShop(t *testing.T) *machine {
	m := newMachine(t)
	m.expectSearch(`
		HSET s:1 name Red~running~shoe tags A,b price 80.50 => :3
		FT.CREATE i PREFIX 1 s: SCHEMA name TEXT SORTABLE tags TAG price NUMERIC => +OK
		HSET s:2 name boot~that~runs~and~runs tags b price 120 => :3
		HSET s:3 name Sandal => :1`)
	return m
}

func TestSearchReplies(t *testing.T) {
	m := newShop(t)
	m.expectSearch(`
		FT.SEARCH i run NOCONTENT => *3 :2 s:2 s:1
		FT.SEARCH i run NOCONTENT VERBATIM => *1 :0
		FT.SEARCH i run NOCONTENT WITHSCORES SCORER DISMAX => *5 :2 s:2 2 s:1 1
		FT.SEARCH i red~shoe NOCONTENT SLOP 0 => *1 :0
		FT.SEARCH i shoe~red NOCONTENT SLOP 1 => *2 :1 s:1
		FT.SEARCH i shoe~red NOCONTENT SLOP 1 INORDER => *1 :0
		FT.SEARCH i * SORTBY price DESC RETURN 3 price AS p WITHSORTKEYS => *10 :3 s:2 #120 *2 p 120 s:1 #80.5 *2 p 80.5 s:3 _ *0
		FT.SEARCH i * SORTBY name LIMIT 1 1 NOCONTENT => *2 :3 s:1
		FT.SEARCH i * INKEYS 2 s:3 s:9 => *3 :1 s:3 *2 name Sandal
		FT.SEARCH i * FILTER price (80.5 inf RETURN 0 => *2 :1 s:2
		FT.SEARCH i * LIMIT 0 0 => *1 :3
		FT.SEARCH i * LIMIT 0 1000001 => -LIMIT exceeds maximum of 1000000
		FT.SEARCH i * SORTBY none => -Property ` + "`none`" + ` not loaded nor in schema
		FT.AGGREGATE i * HIGHLIGHT => -HIGHLIGHT is not supported on FT.AGGREGATE
		FT.SEARCH none * => -No such index none
		FT.TAGVALS i tags => *2 a b
		FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 1 @price REDUCE COUNT 0 AS n => *2 :1 *4 __generated_aliassumprice 200.5 n 3
		FT.AGGREGATE i * GROUPBY 1 @price SORTBY 2 @price DESC LIMIT 1 5 => *3 :3 *2 price 80.5 *2 price _
		FT.AGGREGATE i * FILTER exists(@price)&&@price>$p LOAD 1 @__key PARAMS 2 p 100 => *2 :1 *4 __key s:2 price 120
		FT.AGGREGATE i * GROUPBY 0 REDUCE QUANTILE 2 @price 0.5 AS q REDUCE COUNT_DISTINCT 1 @tags AS d => *2 :1 *4 q 80.5 d 2
		FT.AGGREGATE i * LIMIT 0 0 => *1 :3
		FT.AGGREGATE i sandal LOAD * WITHCURSOR COUNT 1 => *2 *2 :1 *2 name Sandal :0
		FT.AGGREGATE i * SORTBY 1 @none => -Property ` + "`none`" + ` not loaded nor in schema
		FT.AGGREGATE i * GROUPBY 1 @none => -No such property ` + "`none`" + `
		FT.AGGREGATE i * GROUPBY 0 APPLY @price AS p => -Property ` + "`price`" + ` not loaded nor in pipeline`)
	const want = "%5 +attributes *0 +format +STRING +results *1 %4 +id s:3 +score ,1 +extra_attributes %1 name Sandal +values *0 +total_results :1 +warning *0"
	m.expectText("RESP3", shortReply(m.read("FT.SEARCH", "i", "sandal", "WITHSCORES", "SCORER", "DOCSCORE"), 3), want)
}

func TestSearchOfJSON(t *testing.T) {
	newMachine(t).expectSearch(`
		FT.CREATE i ON JSON SCHEMA $.t AS t TEXT $.g[*] AS g TAG $.n AS n NUMERIC $.v[*] AS v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2 => +OK
		JSON.SET a $ {"t":["x~y","z"],"g":["p,q",true],"n":[1,5],"v":[[10],[66]],"id":9007199254740993} => +OK
		JSON.SET b $ {"g":[1]} => +OK
		FT.SEARCH i @g:{p,q}~@g:{true}~@n:[4~6] RETURN 4 g $.id AS id => *3 :1 a *4 g p,q id 9007199254740993
		FT.SEARCH i * RETURN 1 g DIALECT 3 => *3 :1 a *2 g ["p,q",true]
		FT.SEARCH i "y~z" NOCONTENT => *1 :0
		FT.SEARCH i *=>[KNN~5~@v~$q] RETURN 1 __v_score PARAMS 2 q A DIALECT 2 => *3 :1 a *2 __v_score 1`)
}

func TestIndexDefinitions(t *testing.T) {
	m := newShop(t)
	m.expectSearch(`
		FT.CREATE i SCHEMA a TAG => -Index already exists
		FT.CREATE j SCHEMA a TAG a TEXT => -Duplicate field in schema - a
		FT.CREATE j TEMPORARY 9 SCHEMA a TAG => -ERR TEMPORARY is not supported
		FT.CREATE j SCHEMA a GEOSHAPE => -ERR GEOSHAPE is not supported
		FT.CREATE j SCHEMA a VECTOR FLAT 2 DIM 0 => -Bad arguments for DIM: Value is outside acceptable bounds
		FT.ALTER i SCHEMA ADD price TAG => -Duplicate field in schema - price
		FT.CREATE j SKIPINITIALSCAN SCHEMA name TEXT => +OK
		FT.ALIASADD a i => +OK
		FT.ALIASADD a j => -Alias already exists
		FT.ALIASUPDATE a none => -Unknown index name (or name is an alias itself)
		FT.SEARCH a * LIMIT 0 0 => *1 :3
		FT.ALIASUPDATE a j => +OK
		FT.SEARCH a * LIMIT 0 0 => *1 :0
		FT.ALIASDEL j => -Alias does not exist
		FT.DROP j KEEPDOCS => +OK
		FT.INFO a => -Unknown index name
		FT.DROPINDEX j => -Unknown Index name
		DBSIZE => :3
		SWAPDB 0 1 => -ERR database 0 cannot be swapped while it has search indexes
		SWAPDB 2 1 => +OK
		FT._LIST => *1 i
		FLUSHDB => +OK
		FT._LIST => *0`)
	for i := range index.IndexesMax {
		m.expect(fmt.Sprintf("FT.CREATE %d PREFIX 1 %d SCHEMA a TAG", i, i), "+OK")
	}
	m.expectSearch("FT.CREATE more SCHEMA a TAG => -ERR a database may have up to 1000 indexes, whose definitions may have 1048576 bytes")
	m.db = 1
	m.expectSearch("FT.CREATE more SCHEMA a TAG => -Cannot create index on db != 0")
}

func TestRowsOfIndexesAreHidden(t *testing.T) {
	m := newShop(t)
	const catalog = "\x00redoubt: unfinished index \x00\x00\x00\x00\x00\x00\x00\x00"
	for _, call := range [][]string{
		{"SET", catalog, "x"}, {"DEL", catalog}, {"RENAME", "s:1", catalog}, {"RENAME", catalog, "x"},
	} {
		if reply := m.write(call...); !reply.IsError() {
			t.Errorf("%q: %s", call, encoded(reply))
		}
	}
	m.expectText("DUMP", encoded(m.read("DUMP", catalog)), "$-1\r\n")
	m.expectSearch("FT.SEARCH i * LIMIT 0 0 => *1 :3")
}

// awaitSweep waits until a leader would log the next step.
func (m *machine) awaitSweep() {
	for !m.fsm.ExpireDue(m.now + 1) {
		runtime.Gosched()
	}
}

// Writing the buffers in each step would make all clients wait for the disk.
func TestStepsOfABuildLeaveTheirPagesInTheBuffer(t *testing.T) {
	m := &searchModel{machine: newMachineWith(t, fsm.Options{Version: gate.Next, Halvings: 5})}
	for i := range 3000 {
		m.write("HSET", strconv.Itoa(i), "n", strconv.Itoa(i))
	}
	loaded := m.fsm.BufferedBytes()
	m.expect("FT.CREATE i SCHEMA n NUMERIC", "+OK")
	m.awaitSweep()
	if left, documents := m.fsm.BufferedBytes(), m.info("num_docs").Int; left > loaded/2 || documents != 0 {
		t.Errorf("when the first step is due, %d of %d bytes are buffered, and %d documents indexed",
			left, loaded, documents)
	}
	for m.info("num_docs").Int == 0 {
		m.write("SWEEPEXPIRED", "512")
	}
	const buffered = 1 << 20
	m.write("SET", "mark", strings.Repeat("x", buffered))
	steps := 0
	for ; m.info("indexing").Int != 0; steps++ {
		m.write("SWEEPEXPIRED", "512")
	}
	if left := m.fsm.BufferedBytes(); left < buffered {
		t.Errorf("only %d bytes are still in the buffer", left)
	}
	if documents := m.info("num_docs").Int; steps < 10 || documents != 3000 {
		t.Errorf("%d steps have indexed %d documents", steps, documents)
	}
}

// The pages of one index fill the buffer, and the scan for the next index would make all clients wait until it is
// written.
func TestBufferIsWrittenBeforeTheNextBuild(t *testing.T) {
	m := &searchModel{machine: newMachineWith(t, fsm.Options{Version: gate.Next, Halvings: 7})}
	for i := range 300 {
		m.write("HSET", strconv.Itoa(i), "n", "1")
	}
	m.expect("FT.CREATE i SCHEMA n NUMERIC", "+OK", "FT.CREATE next SCHEMA n NUMERIC", "+OK")
	for m.awaitSweep(); m.info("num_docs").Int == 0; {
		m.write("SWEEPEXPIRED", "512")
	}
	const buffered = 256 << 10
	m.expect("SET mark "+strings.Repeat("x", buffered), "+OK")
	for m.info("indexing").Int != 0 {
		m.write("SWEEPEXPIRED", "512")
	}
	m.awaitSweep()
	if m.fsm.BufferedBytes() >= buffered {
		t.Errorf("when the next scan is due, %d bytes are buffered", m.fsm.BufferedBytes())
	}
}

func TestStepEndsAmongExpiredKeys(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.Next, Halvings: 7})
	const keys = 3000
	for i := range keys {
		m.write("SET", strconv.Itoa(i), "v", "PX", "5")
	}
	m.expect("FT.CREATE i SCHEMA n NUMERIC", "+OK")
	m.now += 10
	m.write("SWEEPEXPIRED", "512")
	if m.fsm.LastWork().Cost > keys {
		t.Errorf("one step has cost %d", m.fsm.LastWork().Cost)
	}
}

func TestDropWithDocumentsSparesLaterWrites(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.Next, Halvings: 7})
	m.expect("FT.CREATE i PREFIX 1 d SCHEMA n NUMERIC", "+OK", "SET other 1", "+OK")
	for i := range 500 {
		m.write("HSET", "d"+strconv.Itoa(i), "n", "1")
	}
	m.expectSearch(`
		FT.DROPINDEX i DD => +OK
		FT._LIST => *0
		EXISTS d99 => :0
		HSETNX d99 n 2 => :1
		FT.CREATE i PREFIX 1 d SCHEMA n NUMERIC => +OK`)
	for m.write("SWEEPEXPIRED", "512").Int > 0 {
		m.now++
	}
	m.expectSearch(`
		FT.SEARCH i * => *3 :1 d99 *2 n 2
		DBSIZE => :2
		FT.DROPINDEX i DD => +OK
		DEL other => :1`)
	if size := m.fsm.Memory().DataBytes; size != 0 {
		t.Errorf("%d bytes are left", size)
	}
}

func TestHashOfExpiredFieldsIsNoDocument(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.Next})
	m.expectSearch(`
		FT.CREATE i SCHEMA n NUMERIC => +OK
		HSET indexed n 1 => :1
		HSET other x 1 => :1
		HPEXPIRE indexed 5 FIELDS 1 n => *1 :1
		HPEXPIRE other 5 FIELDS 1 x => *1 :1
		FT.SEARCH i * LIMIT 0 0 => *1 :2`)
	m.now += 10
	m.expectSearch(`
		SCAN 0 MATCH indexed => *2 0 *1 indexed
		HGETALL indexed => *0
		FT.SEARCH i * => *1 :0
		FT.SEARCH i -@n:[5~6] => *1 :0`)
}

// newDropping returns a machine on which most of the documents d0 to d499 of a dropped index wait for their deletion.
func newDropping(t *testing.T, beforeDrop ...string) *machine {
	m := newMachineWith(t, fsm.Options{Version: gate.Next, Halvings: 7})
	m.expect("FT.CREATE i PREFIX 1 d SCHEMA n NUMERIC", "+OK")
	for i := range 500 {
		m.write("HSET", "d"+strconv.Itoa(i), "n", "1", "other", "1")
	}
	for _, line := range append(beforeDrop, "FT.DROPINDEX i DD") {
		if reply := m.write(strings.Fields(line)...); reply.IsError() {
			t.Fatalf("%s: %s", line, reply.Text)
		}
	}
	return m
}

func TestDroppedDocumentsStayGone(t *testing.T) {
	m := newDropping(t, "HPEXPIRE d99 1 FIELDS 1 other")
	m.expectSearch("DEL d98 => :0\nSADD s a => :1\nHSET h n 2 => :1")
	for _, call := range []string{"COPY h d97", "SUNIONSTORE d96 s"} {
		if reply, taken := m.draft(words(call), func() {}); !taken || reply.Int != 1 {
			t.Errorf("%s as a draft: taken is %v, with %s", call, taken, encoded(reply))
		}
	}
	for m.now += 2; m.write("SWEEPEXPIRED", "512").Int > 0; {
		m.now++
	}
	m.expectSearch("DEL s h d96 d97 => :4\nKEYS * => *0")
}

func TestDroppedDocumentsAreNotListed(t *testing.T) {
	for _, prefix := range []string{"PREFIX 1 d9", "PREFIX 2 x d", ""} {
		m := newDropping(t, "HSET d99 v aaaa t red", "HSET d98 v bbbb t blue",
			"FT.CREATE j "+prefix+" SCHEMA t TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC IP",
			"SWEEPEXPIRED 512")
		m.expectSearch(`
			HSET d98 v cccc t green => :2
			FT.SEARCH j * NOCONTENT => *2 :1 d98
			FT.SEARCH j -@t:{green} LIMIT 0 0 => *1 :0
			FT.SEARCH j *=>[KNN~5~@v~$q] NOCONTENT PARAMS 2 q 0000 DIALECT 2 => *2 :1 d98
			FT.SEARCH j @v:[VECTOR_RANGE~1e30~$q] NOCONTENT PARAMS 2 q 0000 DIALECT 2 => *2 :1 d98
			FT.TAGVALS j t => *1 green
			KEYS * => *1 d98
			SCAN 0 COUNT 1000 => *2 0 *1 d98`)
		if shortReply(m.read("SCAN", "0").Elems[0], 2) == "0" {
			t.Error("one SCAN passes all dropped documents")
		}
		slot := strconv.Itoa(int(fsm.Slot([]byte("d99"))))
		m.expectSearch("SLOTCOUNT " + slot + " => :0\nSLOTKEYS " + slot + " 9 => *0")
		if m.fsm.Stats().DB[0].Keys < 400 {
			t.Fatal("the documents are already deleted")
		}
	}
}

func TestDropIsNotSlowedByTheMemoryLimit(t *testing.T) {
	m := newDropping(t, "SETCONFIG ALWAYS maxmemory 1")
	for m.write("SWEEPEXPIRED", "512").Int > 0 {
		m.now++
	}
	if keys := m.fsm.Stats().DB[0].Keys; keys != 0 {
		t.Errorf("%d documents are left", keys)
	}
}

func TestStepEndsAfterAnExpensiveDocument(t *testing.T) {
	m := newMachine(t)
	create := "FT.CREATE i SCHEMA"
	tags := ""
	for i := range 100 {
		create, tags = create+fmt.Sprintf(" f AS f%d TAG", i), tags+strconv.Itoa(i)+","
	}
	const documents = 8
	for i := range documents {
		m.write("HSET", strconv.Itoa(i), "f", tags)
	}
	m.expect(create, "+OK")
	for last := int64(0); last < documents; m.write("SWEEPEXPIRED", "512") {
		indexed := new(m.read("FT.SEARCH", "i", "*", "LIMIT", "0", "0")).In(2).Elems[0].Int
		if indexed == last || indexed > last+2 {
			t.Fatalf("one entry has indexed %d documents", indexed-last)
		}
		last, m.now = indexed, m.now+1
	}
}

func TestEvictionLeavesTheIndex(t *testing.T) {
	m := newShop(t)
	m.expect("SETCONFIG ALWAYS maxmemory 1 maxmemory-policy allkeys-random", "+OK")
	for round := uint64(0); m.fsm.Memory().Evictable; round++ {
		victims, err := m.fsm.EvictionCandidates(&fsm.EvictionCursor{}, round, 1, 1)
		if err != nil || round > 100 {
			t.Fatal(round, err)
		}
		for _, call := range EvictCalls(victims) {
			if _, err := m.try(call.Args); err != nil {
				t.Fatal(err)
			}
		}
		m.expectSearch("FT.SEARCH i * LIMIT 0 0 => *1 " + shortReply(m.read("DBSIZE"), 2))
	}
	m.expectSearch("FT.SEARCH i * => *1 :0")
}

func TestScriptsSearchTheirOwnWrites(t *testing.T) {
	const script = "redis.call('HSET', 's:4', 'tags', 'new') return redis.call('FT.SEARCH', 'i', '@tags:{new}')"
	m := newShop(t)
	m.expectText("EVAL", shortReply(m.write("EVAL", script, "0"), 2), "*3 :1 s:4 *2 tags new")
}

func TestDocumentsBeyondTheLimitsStayOut(t *testing.T) {
	m := newShop(t)
	var words strings.Builder
	for i := range index.EntriesMax + 1 {
		fmt.Fprint(&words, i, ",")
	}
	for _, call := range [][]string{
		{"s:1", "name", words.String()}, {"s:2", "tags", words.String()},
		{"s:3", "name", strings.Repeat("x", index.SourceBytesMax+1)},
	} {
		m.expectText("HSET", encoded(m.write(append([]string{"HSET"}, call...)...)), encoded(resp.NewInt(0)))
	}
	m.expectSearch("FT.SEARCH i * => *1 :0")
	if info := shortReply(m.read("FT.INFO", "i"), 2); !strings.Contains(info,
		"+indexing failures :3 +last indexing error The indexed fields") {
		t.Error(info)
	}
}

// The expiry of a key changes all its indexes in one entry, which cannot be rejected.
func TestManyIndexesShareTheLimitsOfADocument(t *testing.T) {
	m := newMachine(t)
	var tags strings.Builder
	for i := range index.EntriesMax * 3 / 4 {
		fmt.Fprint(&tags, i, ",")
	}
	m.write("HSET", "d", "f", tags.String())
	for i := range 10 {
		m.expect(fmt.Sprintf("FT.CREATE other%d SCHEMA n NUMERIC", i), "+OK")
	}
	m.expectSearch(`
		FT.CREATE i SCHEMA f TAG => +OK
		FT.SEARCH i * NOCONTENT => *1 :0
		FT.DROPINDEX other0 => +OK
		HSET d n 1 => :1
		FT.SEARCH i * NOCONTENT => *2 :1 d
		FT.CREATE other0 SCHEMA n NUMERIC => +OK
		HSET d n 2 => :0
		FT.SEARCH i * NOCONTENT => *1 :0`)
}

func TestAlterAddsFieldsNamedLikeOptions(t *testing.T) {
	newMachine(t).expectSearch(`
		HSET d weight 3 separator x => :2
		FT.CREATE i SCHEMA t TEXT => +OK
		FT.ALTER i SCHEMA ADD weight NUMERIC g TAG => +OK
		FT.ALTER i SCHEMA ADD separator AS s TAG => +OK
		FT.SEARCH i @weight:[3,3]@s:{x} NOCONTENT DIALECT 2 => *2 :1 d`)
}

func TestWorkOfPathsIsLimited(t *testing.T) {
	m, create := newMachine(t), "FT.CREATE i ON JSON SCHEMA"
	for i := range 1000 {
		create += fmt.Sprintf(" $..*..f%d TAG", i)
	}
	m.expect(create, "+OK", "JSON.SET a $ ["+strings.Repeat("[1],", 5000)+"1]", "+OK")
	if info := shortReply(m.read("FT.INFO", "i"), 2); !strings.Contains(info, "take too much work") {
		t.Error("the document was indexed")
	}
}

func TestExpressionsAreBounded(t *testing.T) {
	m := newShop(t)
	m.write("HSET", "s:1", "long", strings.Repeat("x", 1<<20), "list", strings.Repeat("a,", 1000))
	reply := m.read("FT.AGGREGATE", "i", "shoe", "LOAD", "1", "long", "APPLY",
		"format(''"+strings.Repeat(",upper(@long)", 200)+")")
	if !strings.Contains(reply.Text, "would gather more than") {
		t.Errorf("many long arguments: %.100s", encoded(reply))
	}
	// Each of 10^12 combinations is the same group.
	call := strings.Fields("FT.AGGREGATE i shoe LOAD 1 list APPLY split(@list) AS a APPLY @a AS b APPLY @a AS c APPLY @a AS d GROUPBY 4 @a @b @c @d")
	req := &fsm.Request{Calls: []fsm.Call{{Read: true}}, Abandoned: func() bool { return true }}
	for _, word := range call {
		req.Calls[0].Args = append(req.Calls[0].Args, []byte(word))
	}
	if _, err := m.fsm.Read(req, m.now); err != nil || !strings.Contains(req.Replies[0].Text, "the search was ended") {
		t.Errorf("without a client: %s, %v", encoded(req.Replies[0]), err)
	}
}

func TestSearchChecksThePrefixes(t *testing.T) {
	m := newShop(t)
	const denied = "-NOPERM User does not have the required permissions to query the index"
	for rule, want := range map[string]string{
		"~s:*": "*1 :3", "%R~s*": "*1 :3", "~s:1*": denied, "~s:": denied, "%W~*": denied, `~s\*`: denied,
		"~s[:*": denied,
	} {
		m.caller = ""
		m.expect("ACL SETUSER u reset on nopass +@search "+rule, "+OK")
		m.caller = "u"
		m.expectSearch("FT.SEARCH i * LIMIT 0 0 => " + want + "\nFT.CREATE all SCHEMA a TAG => " + denied)
	}
	m.caller = ""
	m.expect("ACL SETUSER u reset on nopass +@search %R~*", "+OK")
	m.caller = "u"
	m.expectSearch("FT.DROPINDEX i DD => " + denied)
}
