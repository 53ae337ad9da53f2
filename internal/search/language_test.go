package search

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/search/index"
)

// mustMatch checks the sorted keys that a query finds in dialect 2.
func (db *database) mustMatch(want string, arguments ...string) {
	db.t.Helper()
	var keys []string
	for _, key := range db.search(append(arguments, "NOCONTENT", "LIMIT", "0", "99", "DIALECT", "2")...)[1:] {
		keys = append(keys, string(key.Content()))
	}
	slices.Sort(keys)
	if got := strings.Join(keys, " "); got != want {
		db.t.Fatalf("%q finds %q, want %q", arguments, got, want)
	}
}

// TestIndexFilter changes documents at random, before and after the index exists.
func TestIndexFilter(t *testing.T) {
	const filter = "FILTER (@n<10||@other=='y')&&!startswith(@__key,'1') SCHEMA "
	hashes, documents := newDatabase(t), newDatabase(t)
	r := rand.New(rand.NewPCG(1, 2))
	passing := map[string]bool{}
	for i := range 300 {
		key, n := fmt.Sprint(r.IntN(15)), r.IntN(30)
		name := []string{"count", "unused"}[r.IntN(2)]
		other := []string{"x", "y", "Y"}[r.IntN(3)]
		if name != "count" {
			hashes.DeleteDocument([]byte(key))
		}
		hashes.hset(key, name, fmt.Sprint(n), "other", other)
		documents.setJSON(key, fmt.Sprintf(`{%q: %d, "other": %q}`, name, n, other))
		delete(passing, key)
		if (name == "count" && n < 10 || other == "y") && key[0] != '1' {
			passing[key] = true
		}
		if i == 50 {
			hashes.create(filter + "count AS n NUMERIC")
			documents.create("ON JSON " + filter + "$.count AS n NUMERIC")
		}
		if want := strings.Join(slices.Sorted(maps.Keys(passing)), " "); i >= 50 {
			hashes.mustMatch(want, "*")
			documents.mustMatch(want, "*")
		}
	}
	if s := hashes.open().Stats(); s.Failures != 0 {
		t.Errorf("a filtered key counts as a failure: %s", s.LastError)
	}
}

func TestIndexFilterIsBounded(t *testing.T) {
	for _, filter := range []string{
		strings.Repeat("strlen(@t)+", 2000) + "1",
		"format('" + strings.Repeat("%s", 200) + "'" + strings.Repeat(",@t", 200) + ")",
	} {
		db := newDatabase(t)
		db.create("FILTER " + filter + " SCHEMA n NUMERIC")
		db.hset("small", "t", "x")
		before := db.Cost()
		db.hset("large", "t", strings.Repeat("x", 1<<20))
		if cost, s := db.Cost()-before, db.open().Stats(); cost > 2_000_000 || s.LastErrorKey != "large" {
			t.Errorf("%.20s: cost %d, %+v", filter, cost, s)
		}
		db.mustMatch("small", "*")
	}
}

func TestDefinitionKeepsItsMeaning(t *testing.T) {
	for version, want := range map[uint32]string{gate.Documents: "", gate.SearchLanguage: "k"} {
		db := newDatabase(t)
		db.ClusterVersion = version
		db.create("ON JSON SCHEMA $g AS short TAG $.t AS t TEXT $.t AS g TAG")
		db.upgrade(gate.Next)
		db.setJSON("k", `{"g": "x", "t": "İzmir"}`)
		db.mustMatch("k", `İzmir "İzmir" @g:{İzmir}`)
		for _, q := range []string{"@short:{x}", "i\u0307zmir", "@g:{i\u0307zmir}", "-izmir"} {
			db.mustMatch(want, q)
		}
		for _, option := range []string{"FILTER 1", "INDEXALL enable", "ASYNC", "NOSCOREIDX"} {
			_, err := index.Define("j", strings.Fields(option+" SCHEMA t TEXT"), version)
			if (err != nil) != (version == gate.Documents) {
				t.Errorf("%s at version %d: %v", option, version, err)
			}
		}
	}
}

func TestFailuresOfFields(t *testing.T) {
	db := newDatabase(t)
	db.create("ON JSON SCHEMA $.g TAG $.t TEXT $.p GEO $.v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2")
	for i, document := range []string{`{"t": 1}`, `{"g": "x", "p": "x"}`, `{"p": "200,0"}`, `{"v": [1]}`} {
		db.setJSON(fmt.Sprint(i), document)
	}
	for i, want := range []string{
		"0 N/A N/A", "1 0 Invalid JSON type: Numeric type can represent only NUMERIC field",
		"2 2 Invalid geo coordinates: 200.000000, 0.000000", "1 3 Invalid vector length. Expected 2, got 1",
	} {
		e := Info(db.open()).Field("field statistics").Elems[i].Field("Index Errors").Elems
		if got := fmt.Sprintf("%d %s %s", e[1].Int, e[5].Content(), e[3].Content()); got != want {
			t.Errorf("field %d: got %s, want %s", i, got, want)
		}
	}
}

func TestSynonyms(t *testing.T) {
	db := newDatabase(t)
	db.create("SCHEMA t TEXT u TEXT")
	db.hset("1", "t", "red car")
	db.hset("2", "t", "red old auto")
	db.hset("3", "u", "wagon")
	db.hset("4", "t", "cars")
	db.must(db.open().AddSynonyms("road", []string{"Car", "auto", "car"}))
	db.must(db.open().AddSynonyms("rail", []string{"car", "wagon"}))
	db.mustMatch("1 2 3 4", "car")
	db.mustMatch("1 2", "auto")
	db.mustMatch("3 4", "-auto")
	db.mustMatch("3", "@u:car")
	db.mustMatch("", "@u:car", "INFIELDS", "1", "t")
	db.mustMatch("1", "red auto", "SLOP", "0")
	db.mustMatch("1", `"car"`)
	db.mustMatch("1", "car", "VERBATIM")
	db.mustMatch("1 2 3", "car", "EXPANDER", "SYNONYM")
	db.mustMatch("1 4", "car", "EXPANDER", "SBSTEM")
	if got := fmt.Sprint(maps.Collect(db.open().Synonyms())); got != "map[auto:[road] car:[road rail] wagon:[rail]]" {
		t.Errorf("the synonyms are %s", got)
	}
	for i := range index.SynonymGroupsMax {
		db.must(db.open().AddSynonyms(fmt.Sprint(i), []string{"full"}))
	}
	var many []string
	for i := range index.SynonymTermsMax {
		many = append(many, fmt.Sprint("w", i))
	}
	db.must(db.open().AddSynonyms("large", many))
	if db.open().AddSynonyms("large", []string{"wagon"}) == nil {
		t.Error("a group exceeds its limit")
	}
	for _, term := range []string{"full", strings.Repeat("x", index.SynonymBytesMax+1)} {
		if db.open().AddSynonyms("road", []string{"wagon", term}) == nil {
			t.Errorf("%.10s exceeds no limit", term)
		}
	}
	db.mustMatch("1 2", "auto")
}

func TestExplain(t *testing.T) {
	db := newDatabase(t)
	db.create("SCHEMA t TEXT u TEXT NOSTEM g TAG n NUMERIC p GEO v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2")
	db.must(db.open().AddSynonyms("road", []string{"cars", "autos"}))
	for q, want := range map[string]string{
		"the":                        "<empty>",
		"@u|t:cars":                  "@t|u:UNION {/  @t|u:cars/  @t|u:~road(expanded)/  @t:+car(expanded)/  @t:car(expanded)/}",
		`1 ("x" y*)`:                 "INTERSECT {/  EXACT {/    x/  }/  PREFIX{y*}/  1/}",
		"1|@u:(2|3)":                 "UNION {/  1/  @u:UNION {/    @u:2/    @u:3/  }/}",
		"-@n>1":                      "NOT{/  NUMERIC {1.000000 < @n <= inf}/}",
		"@p:[1 2 3 FT]":              "GEO p:{1.000000,2.000000 --> 3.000000 ft}",
		"@g:{x y|*z}=>{$weight:2.5}": "TAG:@g {/  INTERSECT {/    x/    y/  }/  SUFFIX{*z}/} => { $weight: 2.5; }",
		"%x%=>[KNN 3 @v $q EF_RUNTIME 9 AS d]": "VECTOR {/  FUZZY{x}/} => {K=3 nearest vectors to `$q` in vector " +
			"index associated with field @v, EF_RUNTIME = 9, yields distance as `d`}",
	} {
		got, err := Explain(db, db.open(), []string{q, "PARAMS", "2", "q", "ab", "DIALECT", "2"})
		if err != nil || got != strings.ReplaceAll(want+"/", "/", "\n") {
			t.Errorf("%s: %v\n%s", q, err, got)
		}
	}
	deep := strings.Repeat("~", 120) + "@g:{" + strings.Repeat("x|", 20_000) + "x}"
	if got, err := Explain(db, db.open(), []string{deep}); err == nil {
		t.Errorf("an explanation has %d bytes", len(got))
	}
}

func TestIndexFilterOrdersNoTextAmongNumbers(t *testing.T) {
	db := newDatabase(t)
	db.create("FILTER @age>=18 SCHEMA t TEXT")
	for _, age := range []string{"9", "20", "unknown"} {
		db.hset(age, "t", "x", "age", age)
	}
	db.mustMatch("20", "*")
}

// TestReleasedCallsStillWork has calls that Redis rejects or rounds, and that the last release answered.
func TestReleasedCallsStillWork(t *testing.T) {
	const precise = "1700000000.123456789"
	db := newDatabase(t)
	db.create("SCHEMA g TAG n NUMERIC m TAG NOINDEX INDEXMISSING")
	db.hset("a", "g", "under $5", "n", precise)
	db.mustMatch("a", "@g:{under $5} ismissing(@m)")
	db.mustMatch("", "-*")
	if got := flatText(db.search("*", "RETURN", "1", "n")...); got != "1 a n "+precise {
		t.Errorf("got %s", got)
	}
}
