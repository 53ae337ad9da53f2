package search

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/search/vector"
	"redoubt/test/tier"
)

const exactly = "HYBRID_POLICY ADHOC_BF"

// nearest returns the keys of the ten nearest matches.
func (db *database) nearest(filter, options, blob string) (keys []string) {
	db.t.Helper()
	query := "(" + filter + ")=>[KNN 10 @v $q " + options + "]"
	for _, key := range db.search(query, "NOCONTENT", "PARAMS", "2", "q", blob, "DIALECT", "2")[1:] {
		keys = append(keys, key.Text+string(key.Bytes))
	}
	return keys
}

// recall compares searches with exact ones. It returns the share of the results that they find, and of the bytes.
func (db *database) recall(filter, options string, draw func() string) (found, cost float64) {
	const searches = 40
	var costs [2]int64
	for range searches {
		blob := draw()
		var keys [2][]string
		for i, o := range []string{options, exactly} {
			before := db.bytesRead
			keys[i] = db.nearest(filter, o, blob)
			costs[i] += db.bytesRead - before
		}
		for _, key := range keys[1] {
			if slices.Contains(keys[0], key) {
				found++
			}
		}
	}
	return found / (10 * searches), float64(costs[0]) / float64(costs[1])
}

// cloud returns a source of vectors that lie around so many centres.
func cloud(dimensions, centres int, spread float64) func() string {
	r := rand.New(rand.NewPCG(1, 2))
	return func() string {
		centre := rand.New(rand.NewPCG(uint64(r.IntN(centres)), 0))
		v := make([]float64, dimensions)
		for i := range v {
			v[i] = centre.NormFloat64() + spread*r.NormFloat64()
		}
		return string(vector.AppendFloat32s(nil, v...))
	}
}

func vectorIndex(t *testing.T, algorithm string, dimensions int, metric vector.Metric) *database {
	db := newDatabase(t)
	db.approximates = true
	db.Halvings = 2
	db.create(fmt.Sprintf("SCHEMA g TAG n NUMERIC v VECTOR %s 6 TYPE FLOAT32 DIM %d DISTANCE_METRIC %s",
		algorithm, dimensions, metric))
	return db
}

// fillVectors writes the documents in [from, to), with few steps between them.
func (db *database) fillVectors(from, to int, draw func() string) {
	for i := from; i < to; i++ {
		db.hset(strconv.Itoa(i), "v", draw(), "g", strconv.Itoa(i%2), "n", strconv.Itoa(i))
		if i%100 == 0 {
			db.step()
		}
	}
	db.finishSteps()
}

func TestRecallWithoutTuning(t *testing.T) {
	tier.E2E(t)
	const count = 16_000
	for _, c := range []struct {
		metric          vector.Metric
		spread, costMax float64
	}{{vector.Cosine, 0.8, 0.5}, {vector.IP, 0.8, 0.5}, {vector.L2, 100, 1.5}} {
		db := vectorIndex(t, "HNSW", 48, c.metric)
		draw := cloud(48, 100, c.spread)
		db.fillVectors(0, count, draw)
		for i := range count / 2 {
			db.DeleteDocument([]byte(strconv.Itoa(i)))
		}
		db.fillVectors(count-1000, count+count/2, draw)
		if found, cost := db.recall("*", "", draw); found < 0.9 || cost > c.costMax {
			t.Errorf("%+v: a recall of %.3f at %.2f of the bytes", c, found, cost)
		}
		for _, filter := range []string{"@g:{1}", "-@g:{1} @n:[10000 inf]"} {
			if found, _ := db.recall(filter, "", draw); found < 0.9 {
				t.Errorf("%+v, %s: a recall of %.3f", c, filter, found)
			}
		}
	}
}

// TestRecallWithUnequalLengths has vectors whose lengths decide the greatest inner products more than their angles do.
func TestRecallWithUnequalLengths(t *testing.T) {
	tier.E2E(t)
	for name, change := range map[string]func(x, luck float64) float64{
		"a shared component": func(x, _ float64) float64 { return x + 4 },
		"a heavy tail":       func(x, luck float64) float64 { return x / math.Cbrt(luck) },
		"a few long ones":    func(x, luck float64) float64 { return x * (1 + 4*math.Floor(luck+0.005)) },
	} {
		r := rand.New(rand.NewPCG(3, 4))
		plain := cloud(32, 500, 0.3)
		draw := func() string {
			v := vector.Float32.Decode([]byte(plain()))
			luck := r.Float64()
			for i := range v {
				v[i] = change(v[i], luck)
			}
			return string(vector.AppendFloat32s(nil, v...))
		}
		db := vectorIndex(t, "HNSW", 32, vector.IP)
		db.fillVectors(0, 16_000, draw)
		if found, cost := db.recall("*", "", draw); found < 0.95 || cost > 0.5 {
			t.Errorf("%s: a recall of %.3f at %.2f of the bytes", name, found, cost)
		}
	}
}

// TestShortVectorsHideNoOthers has too few short vectors to fill partitions of their own.
func TestShortVectorsHideNoOthers(t *testing.T) {
	tier.E2E(t)
	const count = 6000
	space := vector.Space{Type: vector.Float32, Metric: vector.Cosine}
	for _, every := range []int{60, 90, 120} {
		db := vectorIndex(t, "HNSW", 32, vector.IP)
		draw := cloud(32, 30, 0.3)
		var blobs []string
		db.fillVectors(0, count, func() string {
			v := space.Prepare(vector.Float32.Decode([]byte(draw())))
			if len(blobs)%every == 0 {
				clear(v)
			}
			blobs = append(blobs, string(vector.AppendFloat32s(nil, v...)))
			return blobs[len(blobs)-1]
		})
		missed := 0
		for i, blob := range blobs {
			if i%every != 0 && db.nearest("*", "", blob)[0] != strconv.Itoa(i) {
				missed++
			}
		}
		if missed > count/1000 {
			t.Errorf("with a zero in %d vectors, %d documents are missed by their own vectors", every, missed)
		}
	}
}

// TestRecallWithCoarseCodes has neighbours that differ by much less than the steps of their codes.
func TestRecallWithCoarseCodes(t *testing.T) {
	tier.E2E(t)
	r := rand.New(rand.NewPCG(1, 2))
	line := func() string {
		x := 1e4 * r.Float64()
		return string(vector.AppendFloat32s(nil, x, x))
	}
	for name, draw := range map[string]func() string{
		"a town": cloud(2, 1, 1e-3), "many towns": cloud(2, 20, 1e-3), "a line": line,
	} {
		db := vectorIndex(t, "HNSW", 2, vector.L2)
		db.fillVectors(0, 8000, draw)
		if found, _ := db.recall("*", "EF_RUNTIME 4", draw); found < 0.95 {
			t.Errorf("%s: a recall of %.3f", name, found)
		}
	}
}

func TestWhatStaysExact(t *testing.T) {
	const careless = "EF_RUNTIME 1"
	draw := cloud(32, 1, 100)
	expect := func(db *database, name, filter, options string, exact bool) {
		t.Helper()
		if found, _ := db.recall(filter, options, draw); (found == 1) != exact {
			t.Errorf("%s: a recall of %.3f", name, found)
		}
	}
	flat := vectorIndex(t, "FLAT", 32, vector.L2)
	flat.fillVectors(0, 3000, draw)
	expect(flat, "FLAT", "*", careless, true)
	db := vectorIndex(t, "HNSW", 32, vector.L2)
	db.fillVectors(0, 2500, draw)
	expect(db, "a small index", "*", careless, true)
	db.fillVectors(2500, 6000, draw)
	expect(db, "a large index", "*", careless, false)
	expect(db, "a wide filter", "@g:{1}", careless, false)
	expect(db, "a narrow filter", "@n:[0 2000]", careless, true)
	expect(db, "two wide filters with few common matches", "@g:{1} @n:[0 4000]", careless, true)
	expect(db, "all partitions", "*", "EF_RUNTIME 9000000000000000000", true)
	for i := range 500 {
		key, blob := strconv.Itoa(5800+i), draw()
		db.hset(key, "v", blob)
		if got := db.nearest("*", careless, blob); got[0] != key {
			t.Fatalf("the vector of %s finds %v", key, got)
		}
		db.SetExpire([]byte(key), db.Time)
		db.changed(key)
		if got := db.nearest("*", careless, blob); got[0] == key || len(got) != 10 {
			t.Fatalf("the vector of the expired %s finds %v", key, got)
		}
	}
	db.approximates = false
	expect(db, "without the setting", "*", careless, true)
}

func TestDocumentsWithSeveralVectors(t *testing.T) {
	db := newDatabase(t)
	db.approximates = true
	db.Halvings = 5
	db.create("ON JSON SCHEMA $[*] AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2")
	r := rand.New(rand.NewPCG(1, 2))
	for range 4000 {
		x := r.NormFloat64()
		text := fmt.Sprintf("[[%v,0]", x)
		for range r.IntN(8) {
			text += fmt.Sprintf(",[%v,%v]", x, r.NormFloat64())
		}
		db.setJSON(strconv.Itoa(r.IntN(2000)), text+"]")
		db.step()
	}
	if found, cost := db.recall("*", "", cloud(2, 100, 0.1)); found < 0.99 || cost > 0.8 {
		t.Errorf("a recall of %.3f at %.2f of the bytes", found, cost)
	}
}

func TestVectorsFarFromZero(t *testing.T) {
	db := vectorIndex(t, "FLAT", 2, vector.L2)
	draw := cloud(2, 1, 1e-3)
	db.fillVectors(0, 3000, draw)
	db.documentsRead = 0
	db.nearest("*", "", draw())
	if db.documentsRead > 100 {
		t.Errorf("the search reads %d documents", db.documentsRead)
	}
}

// TestSharedComponent counts the documents that an exact search reads among vectors that differ little.
func TestSharedComponent(t *testing.T) {
	const count = 3000
	draw := cloud(128, 1, 0.1)
	db := newDatabase(t)
	db.ClusterVersion = gate.Documents
	db.create("SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 128 DISTANCE_METRIC COSINE")
	db.fillVectors(0, count, draw)
	blob := draw()
	db.documentsRead = 0
	want := db.nearest("*", "", blob)
	if db.documentsRead < count/2 {
		t.Fatalf("the first format reads only %d documents", db.documentsRead)
	}
	db.upgrade(gate.IndexStructures)
	db.finishSteps()
	db.documentsRead = 0
	if got := db.nearest("*", "", blob); !slices.Equal(got, want) || db.documentsRead > 60 {
		t.Errorf("got %v from %d documents, want %v", got, db.documentsRead, want)
	}
}
