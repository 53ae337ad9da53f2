package search

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/test/tier"
)

// prose makes texts whose words follow Zipf's law. Some of the common ones share a stem.
type prose struct {
	*rand.Rand
	zipf *rand.Zipf
}

func newProse(seed, words uint64) prose {
	r := rand.New(rand.NewPCG(seed, 7))
	return prose{r, rand.NewZipf(r, 1.1, 2, words)}
}

func (p prose) word() string {
	common := [...]string{"time", "run", "service", "running", "the", "services", "runs"}
	n := p.zipf.Uint64()
	if n < uint64(len(common)) {
		return common[n]
	}
	return "w" + strconv.FormatUint(n, 10)
}

func (p prose) text(words int) string {
	var b strings.Builder
	for range words {
		b.WriteString(" " + p.word())
	}
	return b.String()
}

func (p prose) oneOf(all ...string) string { return all[p.IntN(len(all))] }

func (p prose) query(depth int) string {
	if depth == 0 {
		return p.oneOf(p.word(), p.word(), "time", "running", "services", "@b:run", "@a:runs", "@a|b:time", "ru*",
			"w'w*'", "@g:{0}", "@g:{1|2}", "@n:[10 80]", `"time run"`)
	}
	a, b := p.query(depth-1), p.query(p.IntN(depth))
	return "(" + p.oneOf(a+" "+b, a+"|"+b, a+"|"+b, a+" -"+b, a+" ~"+b, "("+a+")=>{$weight: 0.3}") + ")"
}

// TestBestEqualsFullRanking compares short results with the beginning of complete ones, while documents come, grow,
// shrink and leave.
func TestBestEqualsFullRanking(t *testing.T) {
	tier.E2E(t)
	for seed, fields := range []string{"a TEXT b TEXT", "a TEXT WEIGHT 5 NOSTEM b TEXT WEIGHT 0.3", "b TEXT a TEXT"} {
		db, p := newDatabase(t), newProse(uint64(seed), 60)
		db.Halvings = 5
		if seed == 2 {
			db.ClusterVersion = gate.Documents
		}
		db.create("SCHEMA " + fields + " g TAG n NUMERIC")
		bodies := map[string]string{}
		for round := range 40 {
			for range 30 {
				key := strconv.Itoa(p.IntN(20 + 5*round))
				switch p.IntN(6) {
				case 0:
					db.DeleteDocument([]byte(key))
				case 1, 2:
					db.hset(key, "a", p.oneOf("", p.text(3), strings.Repeat("filler ", 60)))
				default:
					long := p.text(9) + strings.Repeat(" ", 512)
					bodies[key] = p.oneOf("time", p.text(p.IntN(30)), long, bodies[key]+p.text(4))
					db.hset(key, "b", bodies[key], "g", p.oneOf("0", "0,1", "1,2"), "n", strconv.Itoa(p.IntN(99)))
				}
			}
			if round == 15 {
				db.upgrade(gate.IndexStructures)
			}
			db.step()
			db.step()
			for i := 0; i < 25 && db.Version() >= gate.IndexStructures; i++ {
				expectBest(db, p)
			}
		}
	}
}

func expectBest(db *database, p prose) {
	query, scorer := p.query(p.IntN(3)), "BM25STD"
	if p.IntN(20) == 0 {
		query = "*"
	}
	if p.IntN(3) == 0 {
		scorer = p.oneOf("BM25", "TFIDF", "TFIDF.DOCNORM", "DISMAX", "DOCSCORE", "BM25STD.NORM", "BM25STD.TANH")
	}
	call := []string{query, "SCORER", scorer, "WITHSCORES", "NOCONTENT", "DIALECT", "2", "LIMIT", "0"}
	n := 1 + p.IntN(12)
	uncounted := db.search(append(call, strconv.Itoa(n), "WITHOUTCOUNT")...)
	got, all := db.search(append(call, strconv.Itoa(n))...), db.search(append(call, "1000")...)
	if want := all[:min(1+2*n, len(all))]; !reflect.DeepEqual(got, want) || got[0].Int != int64(len(all)/2) ||
		!reflect.DeepEqual(uncounted[1:], want[1:]) {
		db.t.Fatalf("%v %d: got %v and %v, want %v of %d", call, n, got, uncounted, want, len(all)/2)
	}
}

// pagesOfSearch returns how many pages FT.SEARCH reads. The options follow a semicolon.
func (db *database) pagesOfSearch(line string) int {
	query, options, _ := strings.Cut(line, ";")
	before := db.pagesRead
	db.search(append([]string{query, "NOCONTENT", "DIALECT", "2"}, strings.Fields(options)...)...)
	return db.pagesRead - before
}

func TestBestReadsFewPages(t *testing.T) {
	tier.E2E(t)
	db, p := newDatabase(t), newProse(1, 1000)
	db.Halvings = 1
	db.create("SCHEMA t TEXT g TAG")
	small := map[string]int{}
	for _, size := range []int{2500, 25_000} {
		for i := len(db.keys); i < size; i++ {
			db.hset(strconv.Itoa(i), "t", "same"+p.text(2+p.IntN(6)), "g", strconv.Itoa(i%3))
		}
		for _, line := range []string{
			"same", "time", "@t:time", "services", "*; WITHSCORES", "@g:{1}", "time @g:{1}; WITHOUTCOUNT",
		} {
			if pages := db.pagesOfSearch(line); small[line] == 0 {
				small[line] = pages
			} else if pages > 4*small[line] {
				t.Errorf("%s reads %d pages, and %d in a tenth of the documents", line, pages, small[line])
			}
		}
	}
}

// TestBoundsRecover makes all documents longer without touching the postings of their common word.
func TestBoundsRecover(t *testing.T) {
	db := newDatabase(t)
	db.create("SCHEMA t TEXT u TEXT")
	setAll := func(field, text string) {
		for i := range 3000 {
			db.hset(strconv.Itoa(i), field, text)
		}
	}
	body := "same" + strings.Repeat(" ", 512)
	setAll("t", body)
	fresh := db.pagesOfSearch("same")
	setAll("t", body+"more words ")
	setAll("u", "the")
	setAll("u", "a")
	if pages := db.pagesOfSearch("same"); pages > 3*fresh/2 {
		t.Errorf("the search reads %d pages, and read %d at first", pages, fresh)
	}
}

// TestShorterDocumentWins shortens a field beside the settled text that has the word.
func TestShorterDocumentWins(t *testing.T) {
	db := newDatabase(t)
	db.create("SCHEMA t TEXT u TEXT")
	for i := range 1000 {
		db.hset(strconv.Itoa(i), "t", "same"+strings.Repeat(" ", 512), "u", "two words")
	}
	db.hset("500", "u", "one")
	if got := db.search("same", "NOCONTENT")[1].Text; got != "500" {
		t.Errorf("the best document is %s", got)
	}
}

// BenchmarkBest runs ranked searches on both formats.
func BenchmarkBest(b *testing.B) {
	for _, version := range []uint32{gate.Documents, gate.IndexStructures} {
		db, p := newDatabase(b), newProse(1, 20_000)
		db.ClusterVersion = version
		db.create("SCHEMA a TEXT b TEXT g TAG")
		write := func(i int) {
			db.hset(strconv.Itoa(i), "a", p.text(3), "b", "same"+p.text(10+p.IntN(40)), "g", strconv.Itoa(i%3))
		}
		run := func(name string, fn func()) {
			b.Run(fmt.Sprintf("version%d/%d/%s", version, len(db.keys), name), func(b *testing.B) {
				pages, cost := db.pagesRead, db.Cost()
				for b.Loop() {
					fn()
				}
				b.ReportMetric(float64(db.pagesRead-pages)/float64(b.N), "pages/op")
				b.ReportMetric(float64(db.Cost()-cost)/float64(b.N), "cost/op")
			})
		}
		for _, size := range []int{10_000, 100_000} {
			for len(db.keys) < size {
				write(len(db.keys))
			}
			for _, line := range []string{
				"same", "time", "services", "running", "running; WITHOUTCOUNT", "@a:time", "time @g:{1}",
				"time @g:{1}; WITHOUTCOUNT", "time|w99", "time w9", "time|w9|w20|w99|w300", "w1*", `"time run"`,
			} {
				run(line, func() { db.pagesOfSearch(line) })
			}
		}
		run("replace", func() { write(p.IntN(len(db.keys))) })
		run("insert", func() { write(len(db.keys)) })
	}
}
