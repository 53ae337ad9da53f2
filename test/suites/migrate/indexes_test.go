//go:build e2e

package migrate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// withIndexes returns an RDB file of Redis 8.0 with a hash and two indexes over it: "plain" with the alias "nick" and a
// FILTER, and "refused", which has a PAYLOAD_FIELD.
func withIndexes() []byte {
	const beforeKeys, count = 1, 2
	tagField := []any{0x53, 1, "tag", 0, 8, 0, 0, 6, ",", "HASH", 1, "h:"}
	data := nodetest.IndexData(24, []any{beforeKeys, count},
		[]any{"plain"}, tagField, []any{1, "@tag=='red'", 0, 0, 0, 1.0, 0, 0, 0, 1, "nick"},
		[]any{"refused"}, tagField, []any{0, 0, 0, 1, "p", 1.0, 0, 0, 0, 0})
	return slices.Concat([]byte("REDIS0012\xf7"), data[1:], []byte("\x04\x03h:1\x01\x03tag\x03red\xff"),
		make([]byte, 8))
}

// replicatedIndexCalls change the indexes of withIndexes in the forms that Redis replicates. Some have nothing to do.
const replicatedIndexCalls = `_FT._CREATEIFNX docs ON JSON PREFIX 1 d: SCHEMA $.tag AS tag TAG; FT._CREATEIFNX docs SCHEMA t TEXT;
	FT._ALTERIFNX docs SCHEMA ADD $.n AS n NUMERIC; FT._ALTERIFNX docs SCHEMA ADD $.n AS n NUMERIC;
	FT._ALIASADDIFNX latest docs; FT._ALIASADDIFNX latest docs; FT._ALIASADDIFNX old docs; FT._ALIASDELIFX old; FT._ALIASDELIFX old;
	FT._CREATEIFNX gone PREFIX 1 h: SCHEMA t TEXT; _FT._DROPINDEXIFX gone _FORCEKEEPDOCS; FT._DROPINDEXIFX gone;
	FT._CREATEIFNX emptied PREFIX 1 e: SCHEMA t TEXT; HSET e:1 t text; FT.DROP emptied;
	_FT.SYNUPDATE docs group x y; HSET h:2 tag blue; JSON.SET d:1 $ {"tag":"red","n":5}`

func mustHaveReplicatedIndexes(p *harness.Node) {
	p.T.Helper()
	if names := fmt.Sprint(p.MustDo("FT._LIST")); names != "[docs plain]" && names != "[plain docs]" {
		p.T.Errorf("the indexes are %s", names)
	}
	p.MustAnswer("[1 h:1]", "FT.SEARCH", "nick", "@tag:{red}", "NOCONTENT")
	p.MustAnswer("[1 d:1]", "FT.SEARCH", "latest", "@tag:{red} @n:[5 5]", "NOCONTENT")
	p.MustAnswer("[1 h:1]", "FT.SEARCH", "plain", "*", "NOCONTENT")
	p.MustAnswer("[x [group] y [group]]", "FT.SYNDUMP", "docs")
	p.MustAnswer("0", "EXISTS", "e:1")
	if _, err := p.Do("FT.INFO", "old"); err == nil {
		p.T.Error("an alias was not deleted")
	}
}

func TestImportIndexes(t *testing.T) {
	t.Parallel()
	p := startEmpty(t)
	out, err := importInto(p, withIndexes())
	harness.MustContain(t, fmt.Sprint(out, err), "1 search indexes created", `["FT.CREATE" "refused"] is refused`,
		"PAYLOAD_FIELD", "exit status 1")
	p.MustAnswer("[1 h:1]", "FT.SEARCH", "nick", "@tag:{red}", "NOCONTENT")
	out, err = importInto(p, withIndexes(), "--skip-unknown")
	harness.MustContain(t, fmt.Sprint(out, err), `FT.CREATE "plain": the name exists already`, "<nil>")

	p.MustDo("FLUSHALL")
	out, err = importInto(p, withIndexes(), "--move-db", "0=1")
	harness.MustContain(t, fmt.Sprint(out, err), `search index "plain" is left out`, "exit status 1")
	p.MustAnswer("[]", "FT._LIST")

	out, err = importInto(p, withCommands(withIndexes(), replicatedIndexCalls), "--skip-unknown")
	harness.MustContain(t, fmt.Sprint(out, err), "2 search indexes created",
		"1 search indexes or parts of them were left out", "<nil>")
	mustHaveReplicatedIndexes(p)
}

func TestFollowIndexes(t *testing.T) {
	t.Parallel()
	p := startEmpty(t)
	p.MustDo("FT.CREATE", "replaced", "SCHEMA", "t", "TEXT")
	fields := followFile(p, withIndexes(), replicatedIndexCalls)
	harness.MustContain(t, fmt.Sprint(fields), "follow_left_out:1", `FT.CREATE "refused"`, "PAYLOAD_FIELD")
	mustHaveReplicatedIndexes(p)
	p.MustDo("RAFT", "VERIFY")
}

func TestRealFileWithVectors(t *testing.T) {
	t.Parallel()
	content := realFile(t, "redisearch_8.0_with_vecsim.rdb")
	imports := startEmpty(t)
	follows := startEmpty(t)
	if out, err := importInto(imports, content); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	followFile(follows, content, "PING")
	for _, p := range []*harness.Node{imports, follows} {
		for _, field := range []string{"hnsw_vec", "flat_vec"} {
			p.MustAnswer("[100]", "FT.SEARCH", "idx", "*=>[KNN 200 @"+field+" $v]", "PARAMS", "2", "v", "12345678",
				"LIMIT", "0", "0", "DIALECT", "2")
		}
	}
}

func TestExportAndCompareIndexes(t *testing.T) {
	t.Parallel()
	from, to := startEmpty(t), startEmpty(t)
	definitions := []string{
		"FT.CREATE docs ON JSON PREFIX 2 d: e: SCORE 0.5 STOPWORDS 1 the NOFREQS SCHEMA $.t AS t TEXT WEIGHT 2 NOSTEM SORTABLE UNF " +
			"$.g AS g TAG SEPARATOR | CASESENSITIVE INDEXMISSING $.v AS v VECTOR HNSW",
		"FT.CREATE hashes ON HASH PREFIX 1 h: FILTER @n>1 SCORE_FIELD s INDEXALL ENABLE STOPWORDS 0 SCHEMA n NUMERIC NOINDEX p GEO",
		"FT.ALIASADD nick docs", "FT.SYNUPDATE docs group x y",
	}
	pipeInto(t, from.Addr, withCommands(nil, definitions[0]+" 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC IP M 5;"+
		strings.Join(definitions[1:], ";")+`; JSON.SET d:1 $ {"g":"A|b"}`))
	out, err := harness.Run("compare", "--addr", to.Addr, "--with", from.Addr, "--settle", "0s")
	harness.MustContain(t, fmt.Sprint(out, err), `search index "docs" is missing here`, "exit status 1")

	commands, out := exportOf(from, "--out")
	harness.MustContain(t, out, "2 search indexes written")
	var sent []string
	for i, line := range strings.Split(string(commands), "\r\n") {
		if i > 0 && !strings.HasPrefix(line, "*") && (!strings.HasPrefix(line, "$") || strings.HasPrefix(line, "$.")) {
			sent = append(sent, line)
		}
	}
	harness.MustContain(t, strings.Join(sent, " "), append(definitions, "TYPE FLOAT32 DIM 2 DISTANCE_METRIC IP M 5")...)
	pipeInto(t, to.Addr, commands)
	to.MustAnswer("[1 d:1]", "FT.SEARCH", "nick", "@g:{A}", "NOCONTENT")
	harness.MustContain(t, harness.MustRun(t, "compare", "--addr", to.Addr, "--with", from.Addr),
		"2 search indexes were compared by their names")

	commands, out = exportOf(from, "--match", "d:*", "--out")
	harness.MustContain(t, out, "2 search indexes were left out")
	if strings.Contains(string(commands), "FT.") {
		t.Error("--match has written an index")
	}
	file, out := exportOf(from, "--rdb")
	harness.MustContain(t, out, "2 search indexes were left out", `["docs" "hashes"]`)
	to.MustDo("FLUSHALL")
	if out, err := importInto(to, file); err != nil || !strings.Contains(out, "1 keys written") {
		t.Errorf("%v: %s", err, out)
	}
}

// TestExportIndexesOfRedis has a server that describes its indexes as Redis does, one of them as an old release does.
func TestExportIndexesOfRedis(t *testing.T) {
	t.Parallel()
	list := func(text string) string { return string(nodetest.Command(strings.Fields(text)...)) }
	addr := nodetest.Serve(t, func(args []any) string {
		switch fmt.Sprint(args) {
		case "[FT._LIST]":
			return list("old new")
		case "[FT.INFO new]", "[FT.INFO old]":
			kind := map[any]string{"new": "GEO", "old": "VECTOR"}[args[1]]
			return "*4\r\n+index_definition\r\n*6\r\n+key_type\r\n+HASH\r\n+default_score\r\n+1\r\n+prefixes\r\n" +
				list("h:") +
				"+attributes\r\n*1\r\n" + list("identifier f attribute f type "+kind)
		case "[INFO keyspace]":
			return "$0\r\n\r\n"
		case "[DBSIZE]":
			return ":0\r\n"
		}
		return "-ERR not here\r\n"
	})
	out, err := harness.Run("export", "--addr", addr)
	harness.MustContain(t, fmt.Sprint(out, err), list("FT.CREATE new ON HASH PREFIX 1 h: SCHEMA f GEO"),
		`left out: search index "old"`,
		`the synonyms of search index "new"`, "aliases, TEMPORARY", "exit status 1")
}
