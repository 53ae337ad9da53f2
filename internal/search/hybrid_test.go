package search

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/internal/redis/resp"
)

// newLibrary returns documents whose keys have the order of their arrival.
func newLibrary(t *testing.T) (*database, prose) {
	db, p := newDatabase(t), newProse(1, 30)
	db.create("SCHEMA t TEXT g TAG n NUMERIC v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2")
	for i := range 300 {
		db.hset(fmt.Sprintf("%03d", i), "t", p.text(1+p.IntN(30)), "g", p.oneOf("x", "y"), "n", strconv.Itoa(i),
			"v", string([]byte{byte(p.IntN(200)), byte(p.IntN(200))}))
	}
	return db, p
}

// valueIn returns the value of a name in a map.
func valueIn(m resp.Reply, name string) resp.Reply {
	return m.Elems[1+slices.IndexFunc(m.Elems, func(r resp.Reply) bool { return r.Text == name })]
}

func TestHybridMergesTwoSearches(t *testing.T) {
	db, p := newLibrary(t)
	for round := range 100 {
		words := p.word() + "|" + p.word()
		window, k := 1+p.IntN(30), 1+p.IntN(30)
		linear := round%2 == 0
		scores := map[string]float64{}
		credit := func(key string, place int, weighted float64) {
			if linear {
				scores[key] += weighted
			} else {
				scores[key] += 1 / float64(61+place)
			}
		}
		found := db.search(words, "NOCONTENT", "WITHSCORES", "DIALECT", "2", "LIMIT", "0", strconv.Itoa(window))[1:]
		for i := 0; i < len(found); i += 2 {
			credit(found[i].Text, i/2, float64(0.3*found[i+1].Float))
		}
		found = db.search(fmt.Sprintf("@g:{x}=>[KNN %d @v $q AS d]", min(k, window)), "PARAMS", "2", "q", "aa",
			"RETURN", "1", "d", "LIMIT", "0", "30")[1:]
		for i := 0; i < len(found); i += 2 {
			distance, _ := strconv.ParseFloat(valueIn(found[i+1], "d").Text, 64)
			credit(found[i].Text, i/2, float64(0.7*(1/(1+distance))))
		}
		maps.DeleteFunc(scores, func(key string, _ float64) bool { return key < "100" })
		want := slices.SortedFunc(maps.Keys(scores), func(a, b string) int {
			return cmp.Or(cmp.Compare(scores[b], scores[a]), cmp.Compare(a, b))
		})
		call := fmt.Sprintf("SEARCH %s VSIM @v $q KNN 2 K %d FILTER @g:{x} COMBINE %s 2 WINDOW %d FILTER @n>=100 "+
			"PARAMS 2 q aa", words, k, []string{"LINEAR", "RRF"}[round%2], window)
		reply, err := Hybrid(db, db.open(), strings.Fields(call))
		db.must(err)
		var got []string
		for _, row := range valueIn(reply, "results").Elems {
			got = append(got, valueIn(row, keyProperty).Text)
		}
		total := int(valueIn(reply, "total_results").Int)
		if total != len(want) || !slices.Equal(got, want[:min(total, defaultCount)]) {
			t.Fatalf("%s:\n got %v of %d\nwant %v", call, got, total, want)
		}
	}
}

func TestHybridRefusesCollectByName(t *testing.T) {
	db, _ := newLibrary(t)
	_, err := Hybrid(db, db.open(), callWords("SEARCH * VSIM @v $q GROUPBY 1 @g REDUCE COLLECT 3 FIELDS 1 @n"))
	if fmt.Sprint(err) != "ERR REDUCE COLLECT is not supported" {
		t.Errorf("got %v", err)
	}
}

// TestDamagedCalls drops and replaces arguments. A call must fail or succeed alike with and without a profile.
func TestDamagedCalls(t *testing.T) {
	db, p := newLibrary(t)
	r := rand.New(rand.NewPCG(5, 6))
	calls := []string{
		"HYBRID SEARCH ~W|@g:{y} SCORER BM25STD.NORM YIELD_SCORE_AS s VSIM @v $q KNN 4 K 5 EF_RUNTIME 9 FILTER 3 * " +
			"POLICY ADHOC COMBINE LINEAR 4 ALPHA 1 BETA 2 LOAD 2 @n @__score SORTBY 2 @n DESC PARAMS 2 q aa",
		"HYBRID SEARCH W VSIM @v $q RANGE 2 RADIUS 900 FILTER -@n:[1,9] GROUPBY 1 @g REDUCE SUM 1 @n AS s " +
			"FILTER @s LIMIT 0 1 PARAMS 2 q aa",
		"SEARCH W*|%W% HIGHLIGHT FIELDS 1 t TAGS ( ) SUMMARIZE LEN 3 FRAGS 2 SEPARATOR / SORTBY n RETURN 1 t",
	}
	odd := []string{"0", "1", "-1", "2147483647", "9223372036854775807", "inf", "", "the", "*", "@v", "s"}
	for round := range 3000 {
		kind, line, _ := strings.Cut(calls[round%len(calls)], " ")
		call := strings.Fields(strings.ReplaceAll(line, "W", p.word()))
		switch i := r.IntN(len(call)); {
		case round < len(calls):
		case r.IntN(4) == 0:
			call = slices.Delete(call, i, min(i+1+r.IntN(5), len(call)))
		default:
			call[i] = odd[r.IntN(len(odd))]
		}
		execute := Search
		if kind == "HYBRID" {
			execute = Hybrid
		}
		plain, err := execute(db, db.open(), call)
		profiled, profiledErr := Profile(db, db.open(), append([]string{kind, "QUERY"}, call...))
		if fmt.Sprint(err) != fmt.Sprint(profiledErr) || round < len(calls) && err != nil {
			t.Fatalf("%q: %v, and with a profile %v", call, err, profiledErr)
		}
		if err != nil {
			continue
		}
		if kind == "SEARCH" {
			profiled = valueIn(*profiled.In(3), "Results")
		}
		got, want := valueIn(*profiled.In(3), "results"), valueIn(*plain.In(3), "results")
		if !slices.Equal(got.Append(nil, 3), want.Append(nil, 3)) {
			t.Fatalf("%q: the profile has changed the results", call)
		}
	}
}

func TestHybridWarnsOfLinearWithIP(t *testing.T) {
	db := newDatabase(t)
	db.create("SCHEMA t TEXT v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC IP")
	for want, combine := range []string{"", "COMBINE LINEAR 4 ALPHA 1 BETA 1"} {
		reply, err := Hybrid(db, db.open(), callWords("SEARCH hat VSIM @v $q "+combine+" PARAMS 2 q aa"))
		db.must(err)
		if got := valueIn(reply, "warnings").Elems; len(got) != want {
			t.Errorf("%q warns of %v", combine, got)
		}
	}
}
