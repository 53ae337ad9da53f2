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
	"redoubt/internal/search/vector"
	"redoubt/test/tier"
)

// newMixture returns an index with all types of fields. Some documents have equal vectors.
func newMixture(t *testing.T, algorithm string, size int) (_ *database, draw func() string) {
	db, p := newDatabase(t), newProse(1, 30)
	db.approximates = true
	db.Halvings = 2
	db.create("SCHEMA t TEXT u TEXT g TAG INDEXMISSING n NUMERIC p GEO v VECTOR " + algorithm +
		" 6 TYPE FLOAT32 DIM 8 DISTANCE_METRIC COSINE")
	draw = cloud(8, 20, 0.5)
	common := draw()
	for i := range size {
		db.hset(strconv.Itoa(i), "t", fmt.Sprint("word", p.IntN(150), " ", p.oneOf("red hat", "hat red", "cap")),
			"u", p.oneOf("red", "wordy"), "g", p.oneOf("aa", "aa", "aa,ab", "b"), "n", strconv.Itoa(i),
			"p", fmt.Sprint(40*p.Float64(), ",", 50+30*p.Float64()), "v", p.oneOf(common, draw(), draw(), draw()))
	}
	db.finishSteps()
	return db, cloud(8, 20, 0.5)
}

// expireSoon lets a field expire after a millisecond, or the key if the field is empty.
func (db *database) expireSoon(number int, field string) {
	key := []byte(strconv.Itoa(number))
	if field == "" {
		db.SetExpire(key, db.Time+1)
	} else {
		h := hashtype.Open(db, key, db.Lookup(key))
		h.SetExpiry([]byte(field), db.Time+1)
		h.Save()
	}
	db.changed(string(key))
}

func (db *database) costOfCall(call func()) int64 {
	before := db.Cost()
	call()
	return db.Cost() - before
}

func TestThriftChangesNoExactResult(t *testing.T) {
	tier.E2E(t)
	const size = 700
	db, draw := newMixture(t, "FLAT", size)
	p := newProse(2, 30)
	leaf := func() string {
		from := p.IntN(size)
		return p.oneOf("", "", "", "-") + p.oneOf("@g:{aa}", "@g:{a*}", "@g:{ab|b}", "ismissing(@g)", "word*",
			"@t:word1*", "word7", "@u:red", `"red hat"`, fmt.Sprintf("@n:[%d %d]", from, from+1<<p.IntN(10)),
			fmt.Sprintf("@p:[20 %d %d km]", 50+p.IntN(30), 1+p.IntN(2000)))
	}
	for round := range 900 {
		if phase := round / 300; phase > 0 && round%300 == 0 {
			for i := phase; i < size; i += 3 {
				db.expireSoon(i, []string{1: "", 2: p.oneOf("t", "g", "n", "p", "v")}[phase])
			}
			db.Time += 2
		}
		filter := p.oneOf(leaf(), "("+leaf()+") ("+leaf()+")", "("+leaf()+")|("+leaf()+")")
		q := "(" + filter + ")" + p.oneOf("", "=>[KNN 10 @v $q]", " @v:[VECTOR_RANGE 0.7 $q]")
		call := append([]string{q, "PARAMS", "2", "q", p.oneOf(draw(), draw(), string(make([]byte, 32)))},
			strings.Fields("DIALECT 2 RETURN 1 __v_score "+p.oneOf("", "WITHSCORES", "SORTBY n", "LIMIT 0 0"))...)
		db.ClusterVersion = gate.ThriftySearch - 1
		want := fmt.Sprint(db.search(call...))
		db.ClusterVersion = gate.ThriftySearch
		if got := fmt.Sprint(db.search(call...)); got != want {
			t.Fatalf("round %d, %q:\n got %s\nwant %s", round, call, got, want)
		}
	}
}

func TestNarrowSearchesIgnoreExpiredDocuments(t *testing.T) {
	const size = 2000
	for _, field := range []string{"", "u"} {
		db, draw := newMixture(t, "FLAT", size)
		calls := func() {
			db.search("@n:[0 3] @g:{aa}")
			db.aggregate("word7", "GROUPBY", "1", "@g")
			db.nearest("@n:[0 3]", "", draw())
		}
		calm := db.costOfCall(calls)
		for i := 4; i < size; i++ {
			db.expireSoon(i, field)
		}
		db.Time += 2
		if busy := db.costOfCall(calls); busy > 3*calm {
			t.Errorf("field %q: the cost rises from %d to %d", field, calm, busy)
		}
	}
}

func TestCostOfFiltersAndCopies(t *testing.T) {
	tier.E2E(t)
	db, draw := newMixture(t, "HNSW", 8000)
	common := draw()
	for _, blob := range []string{common, string(make([]byte, 32))} {
		db.documentsRead = 0
		found := slices.Concat(db.nearest("*", "", blob), db.nearest("*", exactly, blob))
		if len(found) != 20 || db.documentsRead > 60 {
			t.Errorf("%d results among ties from %d documents", len(found), db.documentsRead)
		}
	}
	for _, filter := range []string{"@g:{aa} @n:[2000 inf]", "@n:[0 2000]", "@t:word*", "@p:[20 65 1300 km]"} {
		blob := draw()
		var costs []int64
		for _, db.ClusterVersion = range []uint32{gate.ThriftySearch - 1, gate.ThriftySearch} {
			costs = append(costs, db.costOfCall(func() { db.nearest(filter, "", blob) }))
		}
		if found, _ := db.recall(filter, "", draw); found < 0.9 || costs[1] >= costs[0] {
			t.Errorf("%s: a recall of %.3f, and the costs %v", filter, found, costs)
		}
	}
}

func TestRecallAmongNearCopies(t *testing.T) {
	tier.E2E(t)
	for _, metric := range []vector.Metric{vector.Cosine, vector.L2, vector.IP} {
		db := vectorIndex(t, "HNSW", 64, metric)
		r := rand.New(rand.NewPCG(5, 6))
		copies, others := cloud(64, 8, 0.2), cloud(64, 1<<30, 0.2)
		db.fillVectors(0, 8000, func() string {
			if r.IntN(20) == 0 {
				return others()
			}
			return copies()
		})
		if found, _ := db.recall("*", "", others); found < 0.9 {
			t.Errorf("%s: a recall of %.3f", metric, found)
		}
		if _, cost := db.recall("*", "", copies); cost > 0.7 {
			t.Errorf("%s: a search within a group reads %.2f of the bytes", metric, cost)
		}
	}
}
