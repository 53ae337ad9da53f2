package search

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/hashtype"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/index"
	"redoubt/test/tier"
)

// callWords splits a call at its spaces. A semicolon stands for a space within an argument.
func callWords(line string) []string {
	words := strings.Fields(line)
	for i := range words {
		words[i] = strings.ReplaceAll(words[i], ";", " ")
	}
	return words
}

// flatText returns the numbers and strings of replies, which must have no line breaks, with spaces between them.
func flatText(replies ...resp.Reply) string {
	all := resp.NewArray(replies)
	lines := strings.Split(string(all.Append(nil, 2)), "\r\n")
	var words []string
	for i := 0; i < len(lines)-1; i++ {
		switch line := lines[i]; {
		case line == "$-1":
			words = append(words, "nil")
		case line[0] == '$':
			i++
			words = append(words, lines[i])
		case line[0] != '*':
			words = append(words, line[1:])
		}
	}
	return strings.Join(words, " ")
}

// sortTrial is a generated index. An unruly one has values that the trees of their fields do not order.
type sortTrial struct {
	*database
	random       *rand.Rand
	json, unruly bool
}

var sortFields = []string{
	"n NUMERIC", "m NUMERIC SORTABLE", "o NUMERIC SORTABLE NOINDEX", "g TAG", "h TAG SORTABLE", "u TAG SORTABLE UNF",
	"t TEXT SORTABLE", "z TAG SORTABLE",
}

func (s *sortTrial) pick(choices ...string) string { return choices[s.random.IntN(len(choices))] }

func (s *sortTrial) place(name string) string {
	if s.json {
		return "$._" + name
	}
	return "_" + name
}

func (s *sortTrial) definition(fields []string) (text string) {
	for _, f := range fields {
		text += " " + s.place(f[:1]) + " AS " + f
	}
	return text
}

// scalar returns a value that rises with a level, so that filters and orders are correlated.
func (s *sortTrial) scalar(field string, level int) string {
	if strings.Contains(field, "NUMERIC") {
		return strconv.Itoa(level-s.random.IntN(4)) + s.pick("", "", ".0", ".5")
	}
	value := string(rune('a' + level/4))
	if s.unruly {
		value = s.pick("", "", "B", "ß", "SS", "a,", "\x00", strings.Repeat("x", 127), strings.Repeat("X", 300)) + value
	}
	if s.json {
		return `"` + strings.ReplaceAll(value, "\x00", `\u0000`) + `"`
	}
	return value
}

func (s *sortTrial) write() {
	key, level := strconv.Itoa(s.random.IntN(250)), s.random.IntN(60)
	if s.random.IntN(8) == 0 && s.keys[key] {
		s.DeleteDocument([]byte(key))
		return
	}
	pairs, members := []string{"other", "1"}, `{"other":1`
	for _, f := range sortFields {
		value := s.scalar(f, level)
		if s.json && s.unruly {
			value = s.pick(value, value, "null", "[]", "[null,"+value+"]", "["+value+","+s.scalar(f, 30)+"]")
		} else if s.json && f[0] == 'u' {
			value = s.pick("true", "false", "null", value)
		}
		if s.random.IntN(6) > 0 || f[0] == 'm' && !s.unruly {
			pairs = append(pairs, "_"+f[:1], value)
			members += `,"_` + f[:1] + `":` + value
		}
	}
	if s.json {
		s.setJSON(key, members+"}")
	} else {
		s.hset(key, pairs...)
	}
}

// expire lets some keys expire, or some fields of hashes.
func (s *sortTrial) expire(fields bool) {
	for i := 0; i < 250; i += 1 + s.random.IntN(20) {
		key := []byte(strconv.Itoa(i))
		if s.Document(key) == nil {
			continue
		}
		row := *s.Lookup(key)
		if fields {
			h, field := hashtype.Open(s, key, &row), []byte("_"+s.pick(sortFields...)[:1])
			h.Set(field, []byte("7"))
			h.SetExpiry(field, s.Time+1)
			h.Save()
		} else {
			row.ExpireAt = s.Time + 1
			s.PutShared(key, row)
		}
		s.changed(string(key))
	}
	s.Time += 2
}

// check compares a sort with that of a later step, which sees nothing but rows.
func (s *sortTrial) check() {
	filter := s.pick("*", "*", "@g:{a}", "-@g:{a}", "@h:{n|o}", "@n:[(20;inf]", "@m:[5;(50]", "@n:[54;inf]",
		"@m:[9;40];@m:[20;inf];-@h:{g}", "@m:[0;9]|@t:k", "-@n:[10;50]", "@n:[9;3]", "b|c|d|e",
		"@m:[(5;55];-@g:{b}", "-@h:{a};@m:[2;inf]")
	name := s.pick(sortFields...)[:1]
	key := "@" + name + s.pick(" ASC", " DESC")
	rest := fmt.Sprintf(" LIMIT %s %s DIALECT %s", s.pick("0", "0", "2", "40"), s.pick("1", "1", "4", "10", "300"),
		s.pick("2", "3"))
	same := func(call string, got, want []resp.Reply) {
		if got, want := flatText(got...), flatText(want...); got != want {
			s.t.Fatalf("%s %s:\n got %q\nwant %q", filter, call, got, want)
		}
	}
	rows := func(steps string) []resp.Reply { return s.aggregate(callWords(filter + " LOAD 1 @__key " + steps)...) }

	call := s.pick("", "", "LOAD * ", "LOAD 1 @"+name+" ") +
		s.pick("SORTBY 2 "+key, "SORTBY 4 "+key+" @o "+s.pick("ASC", "DESC")) + rest
	same(call, rows(call), rows("FILTER 1 "+call))

	want := rows("FILTER 1 SORTBY 2 " + key + rest)
	for i := 1; i < len(want); i++ {
		want[i] = want[i].Elems[1]
	}
	call = " NOCONTENT SORTBY " + key + rest
	same(call, s.search(callWords(filter+call)...), want)
	want[0] = resp.NewInt(int64(len(want) - 1))
	same(call+" WITHOUTCOUNT", s.search(callWords(filter+call+" WITHOUTCOUNT")...), want)

	if s.json || !strings.Contains("nmo", name) { // a place is always read from the document
		call = filter + rest + " RETURN 3 %s AS v"
		same(call, s.search(callWords(fmt.Sprintf(call, name))...),
			s.search(callWords(fmt.Sprintf(call, s.place(name)))...))
	}
}

func TestWalksEqualSorts(t *testing.T) {
	tier.E2E(t)
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := &sortTrial{newDatabase(t), rand.New(rand.NewPCG(seed, 1)), seed&1 != 0, seed&2 != 0}
			last := len(sortFields) - 1
			s.create(map[bool]string{true: "ON JSON"}[s.json] + " SCHEMA" + s.definition(sortFields[:last]))
			for range 300 {
				s.write()
			}
			s.must(index.Alter(s, index.Find(s, "i"), strings.Fields(s.definition(sortFields[last:])), seed&4 != 0))
			s.finishSteps()
			for round := range 3 {
				if round > 0 {
					s.expire(round == 2 && !s.json)
				}
				for range 80 {
					if round == 0 {
						s.write()
					}
					s.check()
				}
			}
		})
	}
}

// newCatalogue returns an index whose numbers rise with the documents. The first tenth of them is old.
func newCatalogue(t testing.TB, size int) *database {
	db := newDatabase(t)
	db.create("SCHEMA n NUMERIC name TAG SORTABLE kind TAG SORTABLE title TEXT SORTABLE id TAG half TAG old TAG")
	for i := range size {
		db.hset(fmt.Sprint("item:", i), "n", strconv.Itoa(i), "name", fmt.Sprint("N", i*7919%size),
			"kind", fmt.Sprint("Kind", i%20), "title", fmt.Sprint("Title ", i%97), "id", fmt.Sprintf("%08x", i),
			"half", strconv.Itoa(i%2), "old", strconv.FormatBool(i < size/10))
	}
	return db
}

// costOfLine returns the cost of a search, or of an aggregation if the line begins with "A ". The call must open no
// document.
func (db *database) costOfLine(line string) int64 {
	before, opened := db.Cost(), db.documentsRead
	db.replyToLine(line)
	if db.documentsRead != opened {
		db.t.Errorf("%s has opened %d documents", line, db.documentsRead-opened)
	}
	return db.Cost() - before
}

func (db *database) replyToLine(line string) []resp.Reply {
	if rest, ok := strings.CutPrefix(line, "A "); ok {
		return db.aggregate(callWords(rest)...)
	}
	return db.search(callWords(line)...)
}

func TestCostOfOrder(t *testing.T) {
	small, large := newCatalogue(t, 500), newCatalogue(t, 5000)
	for _, db := range []*database{small, large} {
		row := *db.Lookup([]byte("item:3"))
		row.ExpireAt = db.Time + 1
		db.PutShared([]byte("item:3"), row)
		db.changed("item:3")
		db.Time += 2
	}
	for _, line := range []string{
		"* NOCONTENT SORTBY n DESC", "* RETURN 1 name SORTBY name", "* NOCONTENT SORTBY title DESC LIMIT 20 10",
		"* NOCONTENT SORTBY id DESC", "@half:{1} NOCONTENT SORTBY name", "@n:[-inf;(300] NOCONTENT SORTBY n DESC",
		"@n:[(200;inf];@half:{1} NOCONTENT SORTBY n WITHOUTCOUNT", "@half:{0|1} NOCONTENT SORTBY n",
		"A * LOAD 2 n title SORTBY 2 @n DESC", "A * SORTBY 2 @name @kind MAX 5", "A @half:{1} LIMIT 0 0",
		"@n:[(50;inf];@half:{1} NOCONTENT SORTBY n",
	} {
		if few, many := small.costOfLine(line), large.costOfLine(line); many > 3*few {
			t.Errorf("%s costs %d, and %d with ten times the documents", line, few, many)
		}
	}
	const late = "@old:{true} NOCONTENT SORTBY n DESC"
	if walked, sorted := large.costOfLine(late), large.costOfLine(late+" WITHSCORES"); walked > 3*sorted {
		t.Errorf("hits that come last cost %d, and their sort %d", walked, sorted)
	}
	// The walk finds a few hits, and gives up before the others.
	const split = "@n:[4997;inf]|@n:[0;300] NOCONTENT SORTBY n DESC LIMIT 1 4"
	if got := flatText(large.replyToLine(split)...); got != "303 item:4998 item:4997 item:300 item:299" {
		t.Errorf("%s: got %s", split, got)
	}
	const grouping = "A @half:{1} GROUPBY 2 @kind @old REDUCE AVG 1 @n"
	few := testing.AllocsPerRun(1, func() { small.costOfLine(grouping) })
	if many := testing.AllocsPerRun(1, func() { large.costOfLine(grouping) }); many > 1.5*few {
		t.Errorf("a grouping allocates %.0f times, and %.0f times with ten times the rows", few, many)
	}
}

func TestValuesByVersion(t *testing.T) {
	const ranges = "(@v:[VECTOR_RANGE;9;$q]=>{$YIELD_DISTANCE_AS:d};@n:[2;2])|@n:[18;18] PARAMS 2 q a DIALECT 2 "
	for _, c := range []struct {
		json              bool
		line, old, wanted string
	}{
		{false, "A * GROUPBY 1 @t", "2 t maße t masse", "1 t masse"},
		{false, "A * LOAD 1 t GROUPBY 1 @t", "2 t Maße t MASSE", "2 t Maße t MASSE"},
		{false, "A * APPLY -1/0 AS x LIMIT 0 1", "1 x nan", "1 x -inf"},
		{false, "A * LIMIT 0 0 SORTBY 1 @n MAX 1", "2 n 2", "2"},
		{false, "A * LIMIT 0 1 SORTBY 1 @n MAX 0", "2 n 2", "2 n 2 n 18"},
		{false, "* RETURN 1 n", "2 a n 18.0 b n 2", "2 a n 18 b n 2"},
		{false, "* NOCONTENT LIMIT 0 1 WITHOUTCOUNT", "2 a", "1 a"},
		{false, "* NOCONTENT LIMIT 0 1 DIALECT 4", "2 a", "2 a"},
		{false, "* NOCONTENT SORTBY t WITHSORTKEYS", "2 b $masse a $maße", "2 a $masse b $masse"},
		{false, ranges + "SORTBY n RETURN 1 d", "2 b d 1 a d 0", "2 b d 1 a"},
		{false, "@n:[2;2] LOAD 3 @n AS x", "", "1 b x 2 t MASSE n 2 v b"},
		{true, "* NOCONTENT SORTBY n DIALECT 3", "2 ten nine", "2 nine ten"},
		{true, "* NOCONTENT SORTBY s", "2 ten nine", "2 nine ten"},
	} {
		for version, want := range map[uint32]string{gate.Documents: c.old, gate.SearchLanguage: c.wanted} {
			if want == "" {
				continue
			}
			db := newDatabase(t)
			db.ClusterVersion = version
			if c.json {
				db.create("ON JSON SCHEMA $.n AS n NUMERIC $.n AS s NUMERIC SORTABLE")
				db.setJSON("nine", `{"n":[9,2]}`)
				db.setJSON("ten", `{"n":[10,1]}`)
			} else {
				db.create("SCHEMA t TEXT SORTABLE n NUMERIC v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2")
				db.hset("a", "t", "Maße", "n", "18.0", "v", "a")
				db.hset("b", "t", "MASSE", "n", "2", "v", "b")
			}
			if got := flatText(db.replyToLine(c.line)...); got != want {
				t.Errorf("%s at version %d: got %q, want %q", c.line, version, got, want)
			}
		}
	}
}

func BenchmarkRows(b *testing.B) {
	const size = 30_000
	db := newCatalogue(b, size)
	for c := range slices.Chunk([]string{
		"count", "A * GROUPBY 1 @kind REDUCE COUNT 0",
		"sum", "A * GROUPBY 1 @kind REDUCE SUM 1 @n REDUCE AVG 1 @n",
		"filtered", "A @old:{false} GROUPBY 1 @kind REDUCE SUM 1 @n",
	}, 2) {
		b.Run(c[0], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				db.replyToLine(c[1])
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*size), "ns/document")
		})
	}
}
