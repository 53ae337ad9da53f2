package bounds

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/test/tier"
)

// products are documents for queries. All have the tag wide and the word common, and each has a tag of its own.
var products = &kind{
	name:       "products",
	keys:       true,
	shortNames: true,
	begin: []string{"FT.CREATE index PREFIX 1 doc: SCHEMA text TEXT SORTABLE tag TAG name TAG SORTABLE n NUMERIC " +
		"v VECTOR FLAT 6 TYPE INT8 DIM 9 DISTANCE_METRIC L2"},
	fill: "HSET doc:<element> text common,<element> tag wide,<element> name N<index> n <index> v <element>",
}

// steadyQueries read about as much among any number of products.
var steadyQueries = []string{
	"FT.SEARCH index * SORTBY n DESC",
	"FT.SEARCH index * SORTBY name",
	"FT.SEARCH index * SORTBY text DESC LIMIT 20 10",
	"FT.SEARCH index @tag:{wide} SORTBY name DESC",
	"FT.SEARCH index @n:[(500,inf] SORTBY n",
	"FT.SEARCH index @n:[(500,inf]@tag:{wide} SORTBY n WITHOUTCOUNT",
	"FT.SEARCH index @n:[(50,inf]@tag:{wide} SORTBY n",
	"FT.AGGREGATE index * LOAD * SORTBY 2 @n DESC MAX 10",
	"FT.SEARCH index @tag:{wide}",
	"FT.SEARCH index @tag:{wide}@tag:{000000003}",
	"FT.SEARCH index @n:[100,120]",
	"FT.SEARCH index @n:[5,inf]",
	"FT.SEARCH index @tag:{wide} LIMIT 0 0",
	"FT.SEARCH index @name:{n1*} LIMIT 0 0",
	"FT.AGGREGATE index @n:[5,inf] LIMIT 0 0",
	"FT.SEARCH index @tag:{000000003}=>[KNN,1,@v,$v] PARAMS 2 v 000000000 DIALECT 2",
	"FT.SEARCH index common",
}

// steadyCursors do so for their first pages. In the log, they would compute all rows.
var steadyCursors = []string{
	"FT.AGGREGATE index * LOAD * WITHCURSOR COUNT 10",
	"FT.AGGREGATE index * LOAD * SORTBY 2 @n DESC MAX 1000000 WITHCURSOR COUNT 10",
}

// TestGrowthOfQueries is TestGrowth for indexes that are large enough to tell a walk from a scan. Nothing is cached, so
// the bytes read are those of all the rows that a call needs.
func TestGrowthOfQueries(t *testing.T) {
	tier.E2E(t)
	table := newTable(t)
	all := &values{dir: t.TempDir(), exec: table.Exec, made: map[string]*value{}}
	probeOf := func(count int) *probe {
		return newProbe(t, table, all.get(t, products, shape{name: fmt.Sprint(count), elementBytes: 10, count: count}))
	}
	few, many := probeOf(1000), probeOf(10_000)
	check := func(name string, measure func(p *probe) *outcome) {
		base, grown := measure(few), measure(many)
		if problem := base.failure + grown.failure + grown.excess(base); problem != "" {
			t.Errorf("%s, with ten times the data: %s", name, problem)
		}
	}
	for _, line := range steadyQueries {
		check(line, func(p *probe) *outcome { return p.measure(t, parse(line)) })
	}
	for _, line := range steadyCursors {
		check(line, func(p *probe) *outcome { return p.measureRead(parse(line)) })
	}
	check("indexing an append", func(p *probe) *outcome { return p.measureAppend(t) })
}

// measureRead executes a call only beside the log.
func (p *probe) measureRead(call template) *outcome {
	o := &outcome{volume: 1}
	p.last = o
	defer func() { p.last = nil }()
	if reply := p.read(new(caller).words(call)...); reply.IsError() {
		o.failure = reply.Text
	}
	return o
}

// measureAppend returns what an index adds to the bytes that are read and written for one more message. The chat has a
// different word for each product. The cost is left out, since it includes the checksum of all the text.
func (p *probe) measureAppend(t *testing.T) *outcome {
	do := func(line string) work {
		if reply := p.do(new(caller).words(parse(line))...); reply.IsError() {
			t.Fatal(reply.Text)
		}
		w := p.LastWork()
		return work{0, 0, w.LoadedBytes, w.ChangedBytes}
	}
	do("FT.CREATE chats ON JSON PREFIX 1 chat SKIPINITIALSCAN SCHEMA $[*] AS text TEXT")
	var chat strings.Builder
	for i := range p.value.count {
		fmt.Fprintf(&chat, "word%d,", i)
	}
	appendTo := func(key string) work {
		do(fmt.Sprintf("JSON.SET %s $ [%q]", key, chat.String()))
		must(t, p.Flush())
		return do("JSON.ARRAPPEND " + key + ` $ "word7,news"`)
	}
	o := &outcome{work: appendTo("chat"), volume: 1}
	for i, plain := range appendTo("note") {
		o.work[i] -= plain
	}
	return o
}
