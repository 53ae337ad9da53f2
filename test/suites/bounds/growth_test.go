package bounds

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// baseShape is that of the values which TestGrowth begins with. An element fills a page, so that a call that reads more
// than it needs does so with few elements already.
var baseShape = shape{name: "base", elementBytes: 1000, count: 50, part: 3, bystanders: 50}

// dimension is a way in which a data set is ten times as large as the base.
type dimension struct {
	name string
	grow func(s *shape)
}

var dimensions = []dimension{
	{"keys", func(s *shape) { s.bystanders *= 10 }},
	{"elements", func(s *shape) { s.count *= 10 }},
	{"size", func(s *shape) { s.elementBytes *= 10 }},
}

// growthKinds returns the kinds of values for TestGrowth. Expired ones are left out: whoever meets them first deletes
// them.
func growthKinds() []*kind {
	return append(slices.DeleteFunc(slices.Clone(kinds), func(k *kind) bool { return k.expired || k.name == "string" }),
		documents, &kind{
			name:     "chunked-string",
			begin:    []string{"SET <key> 0"},
			fill:     "APPEND <key> <texts>",
			combined: true,
		},
		&kind{name: "plain-string", fill: "SET <key> <whole>", combined: true},
		&kind{name: "consumers", fill: "XGROUP CREATECONSUMER <key> backlog <element>", shortNames: true,
			begin: []string{"XGROUP CREATE <key> backlog 0 MKSTREAM", "XADD <key> 1 field <text>"}})
}

// work is what a call has taken, in each of measures.
type work [5]int64

// measures have the name of each part of work, and how much of it is too little to tell growth from chance.
var measures = [len(work{})]struct {
	name  string
	noise int64
}{
	{"cost in the log", 100}, {"cost of the read", 100}, {"bytes read", 4 << 10}, {"bytes written", 4 << 10},
	{"bytes for Redis replicas", 1 << 10},
}

// outcome is what a call has done, and what that has taken.
type outcome struct {
	work
	// volume is the bytes of the arguments and of the reply, and those by which the call has changed the size of
	// values. The work of Redis grows with it, too.
	volume  int64
	failure string
}

// growthMax is how much faster than its volume the work of a call may grow. Trees get deeper, and pages differ in size.
const growthMax = 2.5

// excess describes the measures in which a call on a larger data set has grown too much, or is empty.
func (o *outcome) excess(base *outcome) (text string) {
	allowed := growthMax * max(1, float64(o.volume)/float64(base.volume))
	for i, m := range measures {
		if float64(o.work[i]) > allowed*float64(base.work[i])+float64(m.noise) {
			text += fmt.Sprintf(", %s from %d to %d", m.name, base.work[i], o.work[i])
		}
	}
	return strings.TrimPrefix(text, ", ")
}

// probe executes calls on a data set of which nothing is cached, and undoes them.
type probe struct {
	*replica
	table *command.Table
	value *value
	last  *outcome // of the call that is being executed
}

func newProbe(t *testing.T, table *command.Table, v *value) *probe {
	p := &probe{table: table, value: v}
	o := roomy(p.exec)
	o.CacheBytes, o.BlockCacheBytes = 1, 16<<20
	p.replica = v.open(t, o)
	replicate := command.SetConfigCall(false, command.TargetName, "redis-8+modules")
	must(t, p.Apply(p.entry(&fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{replicate}}, true)))
	t.Cleanup(func() {
		p.t = t
		p.remove()
	})
	return p
}

// exec is an fsm.Exec that notes the outcome of a call.
func (p *probe) exec(tx *fsm.Txn, args [][]byte) resp.Reply {
	o := p.last
	if o == nil {
		return p.table.Exec(tx, args)
	}
	if string(args[0]) == "XNACK" { // no replica can hold its result
		tx.Replication().Target = replication.None
	}
	before := tx.DataBytes()
	reply := p.table.Exec(tx, args)
	if !tx.InLog() {
		o.work[1] = tx.Cost()
		return reply
	}
	o.failure = ""
	if reply.IsError() {
		o.failure = reply.Text
	}
	changed := tx.DataBytes() - before
	if changed < 0 {
		if row := tx.Peek([]byte("big")); row == nil || row.Kind == fsm.String {
			// Redis can free a whole value in the background
			changed = 0
		}
	}
	o.volume = sizeOf(args) + int64(len(reply.Append(nil, 2))) + max(changed, -changed)
	if tx.CanWrite() {
		o.work[4] = tx.Replicas().Spent()
		tx.CutOff(resp.NewError("ERR undone"))
	}
	return resp.OK
}

// measure executes the call of a template in the log, and beside it if it only reads.
func (p *probe) measure(t *testing.T, call template) *outcome {
	p.t = t
	c := caller{value: p.value, replica: p.replica, times: 2, scatter: true}
	args := c.words(call)
	spec, refusal := p.table.Resolve(args)
	if spec == nil {
		return &outcome{failure: refusal.Text}
	}
	o := &outcome{failure: "cut off"}
	p.last = o
	defer func() { p.last = nil }()
	req := alone(spec, [][][]byte{args})
	must(t, p.Apply(p.entry(req, true)))
	w := p.LastWork()
	o.work = work{w.Cost + w.ReadCost, 0, w.LoadedBytes, w.ChangedBytes, o.work[4]}
	if req.Calls[0].Read && o.failure == "" {
		p.read(args...)
	}
	return o
}

// TestGrowth makes calls of every command on a base data set, and on one that is ten times as large in each dimension.
// Their work must not grow faster than their volume, except as growthOfRedis and growthBeyondRedis say.
func TestGrowth(t *testing.T) {
	tier.E2E(t)
	table := newTable(t)
	all := &values{dir: t.TempDir(), exec: table.Exec, made: map[string]*value{}}
	var sets [][]*probe // for each kind: the base, and the dimensions
	for _, k := range growthKinds() {
		probes := []*probe{newProbe(t, table, all.get(t, k, baseShape))}
		for _, d := range dimensions {
			s := baseShape
			s.name = d.name
			d.grow(&s)
			probes = append(probes, newProbe(t, table, all.get(t, k, s)))
		}
		sets = append(sets, probes)
	}
	for _, spec := range executedSpecs(table) {
		if spec.Flags&command.Internal == 0 && spec.Name != "FT.SYNADD" { // no call of it succeeds
			t.Run(spec.Name, func(t *testing.T) { checkGrowth(t, table, spec, sets) })
		}
	}
}

// tooLongNumber matches the errors for elements of ten times the size, which no longer count as numbers.
var tooLongNumber = regexp.MustCompile("float$|double$")

// checkGrowth checks the calls of one command on all kinds of values that it takes.
func checkGrowth(t *testing.T, table *command.Table, spec *command.Spec, sets [][]*probe) {
	templates, known := usualTemplates(table, spec), growthsOf(spec)
	succeeded, seen := false, map[growth]bool{}
	for _, probes := range sets {
		k := probes[0].value.kind
		if len(spec.Keys) == 0 && !k.keys || (k == documents) != usesIndexes(spec) {
			continue
		}
		for call, base := range probes[0].usualCalls(t, templates) {
			succeeded = true
			for i, d := range dimensions {
				o := probes[1+i].measure(t, call)
				excess := o.excess(base)
				if o.failure != "" && !tooLongNumber.MatchString(o.failure) {
					t.Errorf("%s on a %s, with ten times the %s: %s", call, k.name, d.name, o.failure)
				}
				if excess == "" || o.failure != "" {
					continue
				}
				if at := slices.IndexFunc(known, func(g growth) bool { return g.explains(call, k, d) }); at >= 0 {
					seen[known[at]] = true
				} else {
					t.Errorf("%s on a %s, with ten times the %s: %s", call, k.name, d.name, excess)
				}
			}
		}
	}
	if !succeeded {
		t.Error("no call succeeds: give its arguments words in wordsByName, or add one to chosenCalls")
	}
	for _, g := range known {
		if !seen[g] && slices.Contains(growthBeyondRedis, g) {
			t.Errorf("no call grows for this reason, so take the command off its list: %s", g.reason)
		}
	}
}

// chosenCalls are usual calls that the syntax does not yield, such as those that combine a small value with a large
// one.
var chosenCalls = []string{
	"SINTER big part", "SINTERCARD 2 big part", "SINTERSTORE new big part", "SDIFF part big", "SDIFFSTORE new part big",
	"ZINTER 2 big part", "ZINTERCARD 2 big part", "ZINTERSTORE new 2 big part", "ZDIFF 2 part big",
	"ZDIFFSTORE new 2 part big",
	"SORT_RO big BY nosort LIMIT 0 3", "LCS missing missing",
	"INCR new", "INCRBY new 1", "DECR new", "DECRBY new 1",
	"LREM big 1 <first>", "LPOS big <first>", "LINSERT big AFTER <first> <new>",
	"ZRANGEBYSCORE big -inf +inf LIMIT <half> 3", "ZRANGESTORE new big -inf +inf BYSCORE LIMIT 0 3",
	"GEOSEARCH big FROMMEMBER <element> BYRADIUS 1 m", "GEOSEARCHSTORE new big FROMMEMBER <element> BYRADIUS 1 m",
	"XADD big MAXLEN ~ <half> * field <text>", "XREADGROUP GROUP backlog reader COUNT 1 STREAMS big >",
	"XPENDING big pending - + 3", "XAUTOCLAIM big pending new 0 0 COUNT 3",
	"FT.SEARCH index * NOCONTENT", "FT.SEARCH index @n:[3,5] NOCONTENT", "FT.SEARCH index -@n:[3,5] NOCONTENT",
	"FT.SEARCH index @tag:{000000003}@n:[0,inf]@place:[10,10,1,km] NOCONTENT", "FT.SEARCH index 000000003 NOCONTENT",
	"FT.SEARCH index @n:[3,5]=>[KNN,1,@v,$v] PARAMS 2 v 000000000 NOCONTENT", "FT.AGGREGATE index * LOAD 1 n LIMIT 0 3",
	"FT.CREATE new SKIPINITIALSCAN SCHEMA n NUMERIC", "FT.ALTER index SKIPINITIALSCAN SCHEMA ADD new TAG",
	"FT.SYNUPDATE index group x y", "FT.SYNDUMP index", "FT.EXPLAIN index x", "FT.EXPLAINCLI index x",
	"FT.DROPINDEX index", "FT.INFO index",
	"FT.TAGVALS index tag", "FT.ALIASADD new index", "FT.ALIASUPDATE alias index", "FT.ALIASDEL alias",
	"FT.DROP index KEEPDOCS",
	"FT.PROFILE index SEARCH QUERY @n:[3,5] NOCONTENT",
	"FT.HYBRID index SEARCH @n:[3,5] VSIM @v $v FILTER @n:[3,5] PARAMS 2 v 000000000",
	"BF.RESERVE new 0.01 1000",
}

// usualTemplates returns the templates of a command: chosenCalls, and then those of the syntax, the simplest first.
// Calls that overwrite a large value are left out, since their volume says nothing.
func usualTemplates(table *command.Table, spec *command.Spec) (all []template) {
	generated := slices.DeleteFunc(templatesOf(spec, syntaxOf(table, spec)), func(t template) bool {
		return slices.ContainsFunc(t, func(word string) bool {
			return word == "other" || word == "<long>" || word == "<quoted>"
		})
	})
	if usesIndexes(spec) && spec.Syntax != "" { // the syntax says nothing of indexes and queries
		generated = nil
	}
	slices.SortStableFunc(generated, func(a, b template) int { return len(a) - len(b) })
	for _, line := range chosenCalls {
		if strings.HasPrefix(line, spec.Name+" ") {
			all = append(all, parse(line))
		}
	}
	return append(all, generated...)
}

// usualCalls yields the templates that succeed on the probe's value and have a word that none before them had.
func (p *probe) usualCalls(t *testing.T, templates []template) iter.Seq2[template, *outcome] {
	return func(yield func(template, *outcome) bool) {
		used, wrongTypes := map[string]bool{}, 0
		for _, call := range templates {
			chosen := slices.Contains(chosenCalls, call.String())
			if !chosen && !slices.ContainsFunc(call, func(word string) bool { return !used[word] }) {
				continue
			}
			o := p.measure(t, call)
			if strings.HasPrefix(o.failure, "WRONGTYPE") {
				wrongTypes++
				if wrongTypes == 10 {
					return
				}
			}
			if o.failure != "" {
				continue
			}
			for _, word := range call {
				used[word] = used[word] || !chosen
			}
			if !yield(call, o) {
				return
			}
		}
	}
}
