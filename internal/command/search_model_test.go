package command

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/numeric/geo"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// The model of a search reads the documents with HGETALL and JSON.GET, and tests each of them.

// modelDoc has the fields of a document as text.
type modelDoc map[string]string

// modelQuery is a query, and the test that it stands for.
type modelQuery struct {
	text    string
	matches func(d modelDoc) bool
}

type searchModel struct {
	*machine
	*rand.Rand
	json bool
}

const modelKeys = 150

var modelWords = []string{"red", "rose", "roses", "blue", "boat", "green", "tea", "sea"}

func (m *searchModel) word() string { return modelWords[m.IntN(len(modelWords))] }

func (m *searchModel) key() string {
	return []string{"d:", "d:", "d:", "x:"}[m.IntN(4)] + strconv.Itoa(m.IntN(modelKeys))
}

func (m *searchModel) vector() string {
	return string([]byte{byte(m.IntN(100)), byte(m.IntN(100)), byte(m.IntN(100))})
}

// field returns a field and its value. Now and then the value keeps the document out of the index.
func (m *searchModel) field() (name, value string) {
	name = []string{"t", "u", "g", "n", "p", "v", "other"}[m.IntN(7)]
	switch name {
	case "g":
		return name, m.word() + "," + m.word()
	case "n":
		return name, []string{"bad", strconv.Itoa(m.IntN(40) - 20)}[min(m.IntN(20), 1)]
	case "p":
		return name, fmt.Sprintf("%d,%d", m.IntN(360)-180, m.IntN(170)-85)
	case "v":
		return name, m.vector()
	case "other":
		return name, strings.Repeat("x", m.IntN(2)*3000) // a long one moves a hash into pages
	}
	return name, m.word() + " " + m.word() + " " + m.word()
}

func (m *searchModel) set(key string) {
	name, value := m.field()
	if !m.json {
		m.write("HSET", key, name, value)
		return
	}
	text := strconv.Quote(value)
	if name == "v" {
		text = fmt.Sprintf("[%d,%d,%d]", value[0], value[1], value[2])
	} else if name == "n" && value != "bad" {
		text = value
	}
	m.write("JSON.MERGE", key, "$", fmt.Sprintf(`{%q:%s}`, name, text))
}

func (m *searchModel) change() {
	key, soon := m.key(), strconv.Itoa(1+m.IntN(60))
	name, _ := m.field()
	calls := [][]string{
		{"DEL", key}, {"SET", key, "string"}, {"RENAME", key, m.key()}, {"COPY", key, m.key(), "REPLACE"},
		{"MOVE", key, "1"},
		{"PEXPIRE", key, soon}, {"PERSIST", key}, {"HDEL", key, name}, {"JSON.DEL", key, name}, {"SWEEPEXPIRED", "3"},
		{"HPEXPIRE", key, soon, "FIELDS", "2", "t", "g"}, {"HPEXPIRE", key, soon, "FIELDS", "3", "u", "p", "v"},
		{"EVAL", "redis.call('DEL', KEYS[1]) while true do end", "1", key}, // it is undone
	}
	if i := m.IntN(4 * len(calls)); i < len(calls) {
		m.write(calls[i]...)
	} else {
		m.set(key)
		m.set(key)
	}
	m.now++
}

// documents returns the documents that belong into the index.
func (m *searchModel) documents() map[string]modelDoc {
	all := map[string]modelDoc{}
	for i := range modelKeys {
		key, d := "d:"+strconv.Itoa(i), modelDoc{}
		var fields map[string]any
		if reply := m.read("JSON.GET", key); m.json && json.Unmarshal(reply.Bytes, &fields) == nil {
			for name, value := range fields {
				d[name] = fmt.Sprint(value)
				if name == "v" {
					v := value.([]any)
					d[name] = string([]byte{byte(v[0].(float64)), byte(v[1].(float64)), byte(v[2].(float64))})
				}
			}
		}
		for pair := range slices.Chunk(m.read("HGETALL", key).Elems, 2) {
			d[string(pair[0].Bytes)] = string(pair[1].Bytes)
		}
		if (len(d) > 0 || fields != nil) && d["n"] != "bad" {
			all[key] = d
		}
	}
	return all
}

func squaredDistance(a, b string) (sum int) {
	for i := range len(a) {
		sum += (int(a[i]) - int(b[i])) * (int(a[i]) - int(b[i]))
	}
	return sum
}

func (m *searchModel) leaf(target string) modelQuery {
	word := m.word()
	other := m.word()
	low := m.IntN(40) - 20
	radius := m.IntN(4000)
	high := low + m.IntN(1+m.IntN(40))
	longitude := m.IntN(360) - 180
	latitude := m.IntN(170) - 85
	stem := func(w string) string { return strings.TrimSuffix(w, "s") }
	has := func(text string, test func(string) bool) bool {
		return slices.ContainsFunc(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || r == ',' }), test)
	}
	leaves := []modelQuery{
		{"*", func(modelDoc) bool { return true }},
		{word, func(d modelDoc) bool {
			return has(d["t"]+" "+d["u"], func(w string) bool { return stem(w) == stem(word) })
		}},
		{"@t:" + word[:2] + "*", func(d modelDoc) bool {
			return has(d["t"], func(w string) bool { return w[:2] == word[:2] })
		}},
		{fmt.Sprintf(`@u:"%s %s"`, word, other), func(d modelDoc) bool {
			return strings.Contains(" "+d["u"]+" ", " "+word+" "+other+" ")
		}},
		{"@g:{" + word + "}", func(d modelDoc) bool { return has(d["g"], func(w string) bool { return w == word }) }},
		{fmt.Sprintf("@g:{%s|%.2s*|*ea}", word, other), func(d modelDoc) bool {
			return has(d["g"], func(w string) bool {
				return w == word || strings.HasPrefix(w, other[:2]) || strings.HasSuffix(w, "ea")
			})
		}},
		{"ismissing(@g)", func(d modelDoc) bool { return d["g"] == "" }},
		{fmt.Sprintf("@n:[(%d %d]", low, high), func(d modelDoc) bool {
			n, err := strconv.Atoi(d["n"])
			return err == nil && n > low && n <= high
		}},
		{fmt.Sprintf("@p:[%d %d %d km]", longitude, latitude, 1+2*radius), func(d modelDoc) bool {
			lon, lat, ok := geo.Parse(d["p"])
			return ok && geo.Distance(float64(longitude), float64(latitude), lon, lat) <= float64(1+2*radius)*1000
		}},
		{fmt.Sprintf("@v:[VECTOR_RANGE %d $v]", radius), func(d modelDoc) bool {
			return d["v"] != "" && squaredDistance(d["v"], target) <= radius
		}},
	}
	return leaves[m.IntN(len(leaves))]
}

func (m *searchModel) query(target string, depth int) modelQuery {
	if depth == 0 || m.IntN(4) == 0 {
		return m.leaf(target)
	}
	a, b := m.query(target, depth-1), m.query(target, depth-1)
	return []modelQuery{
		{"((" + a.text + ") (" + b.text + "))", func(d modelDoc) bool { return a.matches(d) && b.matches(d) }},
		{"((" + a.text + ")|(" + b.text + "))", func(d modelDoc) bool { return a.matches(d) || b.matches(d) }},
		{"-(" + a.text + ")", func(d modelDoc) bool { return !a.matches(d) }},
		{"((" + a.text + ") ~(" + b.text + "))", a.matches},
	}[m.IntN(4)]
}

// check compares one random query with the model, and returns the reply with the scores.
func (m *searchModel) check(documents map[string]modelDoc) resp.Reply {
	target, k := m.vector(), 1+m.IntN(8)
	q := m.query(target, 3)
	search := func(text string, options string) []resp.Reply {
		reply := m.read(append([]string{"FT.SEARCH", "i", text, "DIALECT", "2", "PARAMS", "2", "v", target},
			strings.Fields(options)...)...)
		if reply.IsError() {
			m.t.Fatalf("%s: %s", text, reply.Text)
		}
		return reply.In(2).Elems
	}
	var want, got []string
	var distances, nearest []int
	for key, d := range documents {
		if q.matches(d) {
			want = append(want, key)
			if d["v"] != "" {
				distances = append(distances, squaredDistance(d["v"], target))
			}
		}
	}
	all := search(q.text, "NOCONTENT WITHSCORES LIMIT 0 1000")
	for pair := range slices.Chunk(all[1:], 2) {
		got = append(got, pair[0].Text)
	}
	slices.Sort(want)
	slices.Sort(got)
	if count := search(q.text, "NOCONTENT LIMIT 0 1")[0].Int; !slices.Equal(got, want) || count != int64(len(want)) {
		m.t.Fatalf("%s:\n got %d: %v\nwant %v", q.text, count, got, want)
	}
	for _, key := range search(fmt.Sprintf("(%s)=>[KNN %d @v $v]", q.text, k), "NOCONTENT")[1:] {
		nearest = append(nearest, squaredDistance(documents[key.Text]["v"], target))
	}
	slices.Sort(distances)
	if !slices.Equal(nearest, distances[:min(k, len(distances))]) {
		m.t.Fatalf("the %d nearest of %s: got %v of %v", k, q.text, nearest, distances)
	}
	return resp.NewArray(all)
}

func (m *searchModel) info(name string) resp.Reply {
	info := m.read("FT.INFO", "i").Elems
	return info[1+slices.IndexFunc(info, func(r resp.Reply) bool { return r.Text == name })]
}

// define creates or alters the index, and changes documents until it is built. It returns the number of rounds.
func (m *searchModel) define(call, fields string) (rounds int) {
	for field := range strings.SplitSeq(fields, ";") {
		name, options, _ := strings.Cut(field, " ")
		call += " " + map[bool]string{true: "$." + name + " AS "}[m.json] + name + " " + options
	}
	m.expect(call, "+OK")
	for ; m.info("indexing").Int != 0; rounds++ {
		m.change()
		m.write("SWEEPEXPIRED", "512")
	}
	return rounds
}

// runSearchModel returns a hash of all replies and of the state.
func runSearchModel(t *testing.T, version uint32, seed uint64) uint64 {
	m := &searchModel{
		newMachineWith(t, fsm.Options{Version: version, Halvings: 7}), rand.New(rand.NewPCG(seed, 1)), seed%2 == 0,
	}
	m.expect("SETCONFIG ALWAYS lua-instruction-limit 1000", "+OK")
	for range 300 {
		m.change()
	}
	create := "FT.CREATE i ON " + map[bool]string{false: "HASH", true: "JSON"}[m.json] + " PREFIX 1 d: SCHEMA"
	if m.define(create, "t TEXT;n NUMERIC;p GEO") == 0 ||
		m.define("FT.ALTER i SCHEMA ADD",
			"u TEXT WEIGHT 2;g TAG SEPARATOR , INDEXMISSING;v VECTOR HNSW 6 TYPE INT8 DIM 3 DISTANCE_METRIC L2") == 0 {
		t.Error("the index was built without steps")
	}
	sum := fnv.New64a()
	for range 30 {
		for range 30 {
			m.change()
		}
		documents := m.documents()
		for range 10 {
			sum.Write([]byte(encoded(m.check(documents))))
		}
	}
	state := m.digest()
	for i := range modelKeys {
		m.write("DEL", "d:"+strconv.Itoa(i))
	}
	m.checkNothingIsLeft(create)
	return sum.Sum64() + state
}

// checkNothingIsLeft compares an index whose documents were deleted with a new one that has only what outlasts
// documents: as many failures, and the empty root of the partitions.
func (m *searchModel) checkNothingIsLeft(create string) {
	pass := func(keys int, field, value, text string) {
		for i := range keys {
			if key := "d:" + strconv.Itoa(i); m.json {
				m.write("JSON.SET", key, "$", fmt.Sprintf(`{%q:%s}`, field, text))
			} else {
				m.write("HSET", key, field, value)
			}
			m.write("SWEEPEXPIRED", "3")
		}
		for i := range keys {
			m.write("DEL", "d:"+strconv.Itoa(i))
		}
	}
	fail := func() { pass(1, "n", "bad", `"bad"`) }
	partition := func() { pass(modelKeys, "v", "abc", "[1,2,3]") }
	partition()
	fail()
	emptied := m.read("FT.INFO", "i")
	m.write("FLUSHALL")
	m.define(create, "n NUMERIC;v VECTOR HNSW 6 TYPE INT8 DIM 3 DISTANCE_METRIC L2")
	partition()
	for range emptied.Field("hash_indexing_failures").Int {
		fail()
	}
	const size = "total_index_memory_sz_mb"
	if left := cmp.Or(emptied.Field("num_terms").Int, emptied.Field("num_docs").Int); left != 0 ||
		emptied.Field(size).Float != m.info(size).Float {
		m.t.Errorf("without documents the index has %s\nand a new one %s", encoded(emptied),
			encoded(m.read("FT.INFO", "i")))
	}
}

func TestSearchAgreesWithData(t *testing.T) {
	for seed := range tier.Pick[uint64](1, 4, 10) {
		t.Run(fmt.Sprint(seed+3), func(t *testing.T) { runSearchModel(t, gate.Next, seed+3) })
	}
}

// The sum was made on amd64, and has to be the same on every CPU: see make arm.
func TestDigitsOfSearch(t *testing.T) {
	if got := runSearchModel(t, gate.Documents, 1) + runSearchModel(t, gate.Documents, 2); got != 0xc6045550f62789bf {
		t.Errorf("scores and state add up to %#x", got)
	}
}
