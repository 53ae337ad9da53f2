package bounds

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/datatype/jsontype"
)

// kind is a sort of large value. It is at the key big. The key other has a second one with half of the same elements,
// if commands combine such values, and the key part a small one.
type kind struct {
	name string
	// fill is a template that adds elements to a key. begin has templates that come before it, and finish those that
	// follow for the key big.
	fill          string
	begin, finish []string
	// combined says that there is a large value at the key other.
	combined bool
	// keys says that the elements are keys of their own.
	keys bool
	// shortNames says that it is the values of the elements that are large, and not their names.
	shortNames bool
	// expired says that calls come when all times to live have ended, and before a sweep.
	expired bool
	// bytesMax returns the size of the largest value, if that is less than valueBytes.
	bytesMax func() int64
}

var kinds = []*kind{
	{name: "string", fill: "APPEND <key> <texts>", combined: true},
	{name: "hll", fill: "PFADD <key> { <element> }", combined: true, shortNames: true},
	{name: "list", fill: "RPUSH <key> { <item> }"},
	{name: "set", fill: "SADD <key> { <element> }", combined: true},
	{name: "zset", fill: "ZADD <key> { <score> <element> }", combined: true},
	{name: "hash", fill: "HSET <key> { <element> <text> }", shortNames: true},
	{name: "expiring-hash", fill: "HSETEX <key> EX 1000 FIELDS <times> { <element> <text> }", shortNames: true},
	{name: "expired-hash", fill: "HSETEX <key> EX 1000 FIELDS <times> { <element> <text> }",
		shortNames: true, expired: true},
	{name: "stream", fill: "XADD <key> <id> field <text>", shortNames: true, finish: []string{
		"XGROUP CREATE big backlog 0", "XGROUP CREATE big pending 0"}},
	{name: "bloom", begin: []string{"BF.RESERVE <key> 0.01 <far>"}, fill: "BF.MADD <key> { <element> }",
		shortNames: true},
	{name: "suggestions", fill: "FT.SUGADD <key> <element> 1 PAYLOAD <text>", shortNames: true},
	{name: "json", begin: []string{"JSON.SET <key> $ []"}, fill: "JSON.ARRAPPEND <key> $ { <object> }",
		bytesMax: documentBytes},
	{name: "keys", fill: "MSETEX <times> { <element> <text> } EX 1000", keys: true, shortNames: true},
	{name: "expired-keys", fill: "MSETEX <times> { <element> 1 } EX 1000", keys: true, expired: true},
}

// documents are keys with a search index. Only the calls in searchCases and chosenCalls use them.
var documents = &kind{name: "documents", keys: true, shortNames: true,
	begin: []string{"FT.CREATE index PREFIX 1 doc: SCHEMA " + schema, "FT.ALIASADD alias index"},
	fill:  "HSETEX doc:<element> EX 1000 FIELDS 5 text <text> tag <element> n <index> place 10,10 v <element>"}

const schema = "text TEXT tag TAG n NUMERIC place GEO v VECTOR HNSW 6 TYPE INT8 DIM 9 DISTANCE_METRIC L2"

// objectOverhead is what the word <object> has besides its text.
const objectOverhead = 64

// documentBytes is a little less than the limit of a JSON document, so that some calls can add to the document.
func documentBytes() int64 { return jsontype.SizeMax * 7 / 8 >> *halvings }

// shape is how a value is divided into elements.
type shape struct {
	name         string
	elementBytes int
	count        int
	part         int // the elements at the key part; 0: as many as fit into a request
	bystanders   int // keys that no call names
}

// shapes returns the two shapes of a large value: many small elements, and few large ones.
func shapes() []shape {
	const large = 16 << 10
	small := 120 // the time of the test grows with the number of elements
	if soaks() {
		small = 16
	}
	return []shape{smallShape(small), {name: "large", elementBytes: large, count: int(valueBytes() / large)}}
}

func smallShape(elementBytes int) shape {
	const overhead = 24
	return shape{name: "small", elementBytes: elementBytes, count: int(valueBytes()) / (elementBytes + overhead)}
}

// trialShape is that of the values on which templates are tried. They are just large enough to be in pages.
var trialShape = shape{name: "trial", elementBytes: 100, count: 200}

// value is a kind in a shape.
type value struct {
	*kind
	shape
	dir       string // has a state with the value
	libraries []byte // what FUNCTION DUMP returns for a library that the state lacks
	payload   []byte // what DUMP returns for the largest key that fits into a request
}

// element returns the name of an element. Names ascend, and are numbers, so that SORT takes them.
func (v *value) element(i int) []byte {
	if v.shortNames {
		return fmt.Appendf(nil, "%09d", i)
	}
	return v.text(i)
}

func (v *value) text(i int) []byte {
	return append(fmt.Appendf(nil, "%09d.", i), bytes.Repeat([]byte("0"), v.elementBytes-10)...)
}

// The scripts that every state has.
const (
	script  = "return redis.call('TYPE', KEYS[1] or 'big')"
	library = "#!lua name=library\nredis.register_function{function_name='fn', flags={'no-writes'}, " +
		"callback=function(keys) return redis.call('TYPE', keys[1] or 'big') end}"
)

// values makes states with values when they are needed.
type values struct {
	dir  string
	exec fsm.Exec
	made map[string]*value
}

func (all *values) get(t testing.TB, k *kind, s shape) *value {
	name := k.name + "-" + s.name
	if all.made[name] == nil {
		if k.keys && s.name == "small" {
			// With longer keys, each lookup reads a block that is too large for the small block cache.
			s = smallShape(min(s.elementBytes, 56))
		}
		if k.bytesMax != nil {
			s.count = min(s.count, int(k.bytesMax())/(s.elementBytes+objectOverhead))
		}
		v := &value{kind: k, shape: s, dir: filepath.Join(all.dir, name)}
		r := openReplica(t, v.dir, roomy(all.exec))
		v.make(r)
		must(t, r.Flush())
		must(t, r.Compact(context.Background()))
		must(t, r.Close())
		all.made[name] = v
	}
	return all.made[name]
}

func (v *value) make(r *replica) {
	r.mustDo(write("FUNCTION", "LOAD", "#!lua name=dumped\nredis.register_function('dumped', function() end)").Args...)
	v.libraries = r.read(write("FUNCTION", "DUMP").Args...).Bytes
	for _, line := range []string{
		"FUNCTION FLUSH", "SCRIPT LOAD <script>", "FUNCTION LOAD <library>", "SESSION OPEN session TTL 100000000",
		"ACL SETUSER user on nopass ~* +@all",
		"SETCONFIG ALWAYS lua-instruction-limit " + strconv.FormatInt(unitCost(), 10),
	} {
		r.mustDo(v.call(r, parse(line), 0)...)
	}
	v.add(r, "MSETEX <times> { bystander:<index> 1 } EX 1000", "", 0, v.bystanders)
	part := cmp.Or(v.part, max(int(requestBytes())/(v.elementBytes+32), 1))
	if v.keys {
		v.add(r, v.fill, "", 0, v.count)
		v.add(r, "RPUSH <key> { <element> }", "big", 0, v.count)                          // for the patterns of SORT
		r.mustDo(write("SETCONFIG", "ALWAYS", "maxmemory-policy", "allkeys-lfu").Args...) // for OBJECT FREQ
		return
	}
	v.add(r, v.fill, "big", 0, v.count)
	v.add(r, v.fill, "part", 0, min(part, v.count))
	if v.combined {
		v.add(r, v.fill, "other", v.count/2, v.count/2+v.count)
	}
	for _, line := range v.finish {
		r.mustDo(v.call(r, parse(line), 0)...)
	}
	if v.finish != nil {
		deliver := parse(fmt.Sprintf("XREADGROUP GROUP pending reader COUNT %d STREAMS big >", part))
		for !r.mustDo(v.call(r, deliver, 0)...).IsNull() {
			continue
		}
	}
	if v.kind.name != "string" { // RESTORE takes no string of that length at full size
		v.payload = r.read(write("DUMP", "big").Args...).Bytes
	}
	if v.payload == nil || int64(len(v.payload)) > requestBytes() {
		v.payload = r.read(write("DUMP", "part").Args...).Bytes
	}
}

// add gives a key the elements from first to end-1.
func (v *value) add(r *replica, line, key string, first, end int) {
	t, step := parse(line), min(1<<20/v.elementBytes, 2000)
	if v.kind == documents || v.kind == products { // they are dear, and the log would cut a long request short
		step = min(step, 20)
	}
	for i := 0; line == v.fill && i < len(v.begin); i++ {
		c := caller{value: v, replica: r, key: key}
		r.mustDo(c.words(parse(v.begin[i]))...)
	}
	if slices.Contains(t, "<whole>") {
		step = end - first
	}
	for ; first < end; first += step {
		c := caller{value: v, replica: r, key: key, times: min(step, end-first), index: first}
		req := &fsm.Request{Users: fsm.Unchecked}
		for c.index < first+c.times {
			req.Calls = append(req.Calls, fsm.Call{Args: c.words(t)})
		}
		must(r.t, r.Apply(r.entry(req, true)))
		if len(req.Replies) != len(req.Calls) || req.Replies[0].IsError() {
			r.t.Fatalf("%s: %d replies to %d calls: %s", line, len(req.Replies), len(req.Calls), req.Replies[0].Text)
		}
	}
}

// open returns a replica with a copy of the value.
func (v *value) open(t testing.TB, o fsm.Options) *replica {
	r := openReplica(t, copyState(t, v.dir), o)
	r.now += 1000
	if v.expired {
		r.now += 2_000_000
	}
	must(t, r.Apply([]fsm.Entry{{Position: fsm.Position{Index: r.Applied().Index + 1, Term: 1}, Time: r.now}}))
	return r
}
