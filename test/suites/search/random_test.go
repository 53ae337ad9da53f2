//go:build e2e

package search_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// The index h has the hashes h:0, h:1 and so on, and the index j has as many JSON documents.
const documentsOfIndex = 2000

var (
	indexes = []string{"h", "j"}
	colours = []string{"red", "green", "blue", "black", "white"}
)

// A document has a tag, a number, a text and a vector of three INT8, which are letters. Each of them may be missing.
type document struct {
	G string `json:"g,omitempty"`
	N int    `json:"n,omitempty"`
	T string `json:"t,omitempty"`
	V []int  `json:"v,omitempty"`
}

// dice makes random calls.
type dice struct{ *rand.Rand }

func (d dice) colour() string { return colours[d.IntN(len(colours))] }

func (d dice) vector() []int { return []int{'A' + d.IntN(50), 'A' + d.IntN(50), 'A' + d.IntN(50)} }

func blob(v []int) string { return fmt.Sprintf("%c%c%c", v[0], v[1], v[2]) }

func (d dice) key(index string) string { return index + ":" + strconv.Itoa(d.IntN(documentsOfIndex)) }

func (d dice) store(key string) []string {
	doc := document{d.colour(), 1 + d.IntN(100), d.colour() + " " + d.colour(), d.vector()}
	if d.IntN(16) == 0 { // an append to so long a text leaves its beginning alone
		doc.T += strings.Repeat(" ", 512)
	}
	if key[0] == 'h' {
		return []string{"HSET", key, "g", doc.G, "n", strconv.Itoa(doc.N), "t", doc.T, "v", blob(doc.V)}
	}
	text, _ := json.Marshal(doc)
	return []string{"JSON.SET", key, "$", string(text)}
}

func (d dice) change() []string {
	index := indexes[d.IntN(2)]
	field := string("gntv"[d.IntN(4)])
	soon := strconv.Itoa(1 + d.IntN(1+d.IntN(5000)))
	key := d.key(index)
	other := d.key(index)
	hash := d.key("h")
	doc := d.key("j")
	calls := [][]string{
		{"UNLINK", key}, {"RENAME", key, other}, {"RENAME", key, "outside"}, {"COPY", key, other, "REPLACE"},
		{"MOVE", key, "1"},
		{"PEXPIRE", key, soon}, {"PERSIST", key}, {"HPEXPIRE", hash, soon, "FIELDS", "2", field, "g"},
		{"HDEL", hash, field},
		{"HINCRBY", hash, "n", "7"}, {"JSON.NUMINCRBY", doc, "$.n", "7"}, {"JSON.DEL", doc, "$." + field},
		{"JSON.STRAPPEND", doc, "$.t", `" ` + d.colour() + `"`},
		{"EVAL", "redis.call('HSET', KEYS[1], 't', redis.call('HGET', KEYS[1], 't') .. ' red')", "1", hash},
		append([]string{"EVAL", "redis.call('DEL', KEYS[1]) redis.call(unpack(ARGV))", "2", key, other},
			d.store(other)...),
		append([]string{"EVAL", "redis.call(unpack(ARGV)) error('after the write')", "1", key}, d.store(key)...),
	}
	if i := d.IntN(2 * len(calls)); i < len(calls) {
		return calls[i]
	}
	return d.store(key)
}

// keepWriting starts a client at each node. more waits until they have executed some further calls.
func keepWriting(t *testing.T, nodes []*nodetest.Process) (more, stop func()) {
	var executed atomic.Int64
	var done atomic.Bool
	var clients sync.WaitGroup
	for _, p := range nodes {
		d := dice{rand.New(rand.NewPCG(43, uint64(p.ID)))}
		clients.Go(func() {
			for !done.Load() {
				c, err := nodetest.Dial(p.Addr)
				if err != nil {
					time.Sleep(10 * time.Millisecond) // the node is down
					continue
				}
				for err == nil && !done.Load() {
					// Any outcome of a call will do, but an error within EXEC leaves replies unread.
					_, _ = c.Do(d.change()...)
					if _, err = c.Transaction(d.change(), d.change(), d.change()); err == nil {
						executed.Add(1)
					}
				}
				c.Close()
			}
		})
	}
	stop = func() {
		done.Store(true)
		clients.Wait()
	}
	t.Cleanup(stop)
	return func() {
		wanted := executed.Load() + 200
		nodetest.Eventually(t, "clients go on", func() bool { return executed.Load() >= wanted })
	}, stop
}

// parseDocument takes the reply of HGETALL or JSON.GET. ok is false if the key does not exist.
func parseDocument(t *testing.T, reply any) (doc document, ok bool) {
	if text, isJSON := reply.(string); isJSON {
		if err := json.Unmarshal([]byte(text), &doc); err != nil {
			t.Fatal(err)
		}
		return doc, true
	}
	pairs, _ := reply.([]any)
	fields := map[any]string{}
	for pair := range slices.Chunk(pairs, 2) {
		fields[pair[0]] = pair[1].(string)
	}
	doc.G, doc.T = fields["g"], fields["t"]
	doc.N, _ = strconv.Atoi(fields["n"])
	for _, element := range fields["v"] {
		doc.V = append(doc.V, int(element))
	}
	return doc, len(pairs) > 0
}

// compare searches an index and reads all keys that it may have in one transaction, so that nothing changes or expires
// in between.
func (d dice) compare(t *testing.T, p *nodetest.Process, index string) {
	t.Helper()
	const nearest = 20
	colour := d.colour()
	low := 1 + d.IntN(70)
	target := d.vector()
	queries := []struct {
		text    string
		matches func(document) bool
	}{
		{"*", func(document) bool { return true }},
		{"@g:{" + colour + "}", func(doc document) bool { return doc.G == colour }},
		{fmt.Sprintf("@n:[%d %d]", low, low+30), func(doc document) bool { return low <= doc.N && doc.N <= low+30 }},
		{"@t:" + colour + " -@g:{red}", func(doc document) bool {
			return strings.Contains(doc.T, colour) && doc.G != "red"
		}},
	}
	search := func(query string, options ...string) []string {
		return append([]string{"FT.SEARCH", index, query, "NOCONTENT", "LIMIT", "0", "10000", "DIALECT", "2"},
			options...)
	}
	var calls [][]string
	for i := range documentsOfIndex {
		calls = append(calls, []string{
			map[string]string{"h": "HGETALL", "j": "JSON.GET"}[index], index + ":" + strconv.Itoa(i),
		})
	}
	calls = append(calls, []string{"SCAN", "0", "MATCH", index + ":*", "COUNT", "100000"},
		search(fmt.Sprintf("*=>[KNN %d @v $v]", nearest), "PARAMS", "2", "v", blob(target)))
	for _, q := range queries {
		calls = append(calls, search(q.text))
	}
	reply, err := nodetest.InTime(func() (any, error) { return dial(t, p).Transaction(calls...) })
	if err != nil {
		t.Fatalf("node %d: %v", p.ID, err)
	}
	replies, docs := reply.([]any), map[string]document{}
	for i, reply := range replies[:documentsOfIndex] {
		if doc, ok := parseDocument(t, reply); ok {
			docs[calls[i][1]] = doc
		}
	}
	scan := replies[documentsOfIndex].([]any)
	knn := replies[documentsOfIndex+1].([]any)
	results := replies[documentsOfIndex+2:]
	keys, listed := slices.Sorted(maps.Keys(docs)), sortedStrings(scan[1])
	if index == "h" { // as in Redis, SCAN lists a hash whose fields have all expired until it is deleted
		listed = slices.DeleteFunc(listed, func(key string) bool {
			_, ok := docs[key]
			return !ok
		})
	}
	if scan[0] != "0" || len(keys) < 5*nearest || !slices.Equal(keys, listed) {
		t.Fatalf("node %d: SCAN finds %d keys of %s up to cursor %v, and %d can be read",
			p.ID, len(listed), index, scan[0], len(keys))
	}
	for i, q := range queries {
		want := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !q.matches(docs[key]) })
		if got, total := sortedStrings(results[i]), results[i].([]any)[0]; !slices.Equal(got, want) ||
			total != len(want) {
			t.Fatalf("node %d: %s in %s:\n got %v: %v\nwant %d: %v", p.ID, q.text, index, total, got, len(want), want)
		}
	}
	distances := func(keys []string) (all []int) { // they decide, since several keys may be equally near
		for _, key := range keys {
			if v := docs[key].V; v != nil {
				x := v[0] - target[0]
				y := v[1] - target[1]
				z := v[2] - target[2]
				all = append(all, x*x+y*y+z*z)
			}
		}
		return slices.Sorted(slices.Values(all))
	}
	if got, want := distances(sortedStrings(knn)), distances(keys)[:nearest]; !slices.Equal(got, want) ||
		knn[0] != nearest {
		t.Fatalf("node %d: the %v nearest in %s have the distances %v, want %v", p.ID, knn[0], index, got, want)
	}
}

// compareFirst expects that ranked and sorted searches for ten documents return the first ten of all.
func (d dice) compareFirst(t *testing.T, p *nodetest.Process, index string) {
	t.Helper()
	for _, line := range []string{
		d.colour() + " WITHSCORES", "red|" + d.colour() + " WITHSCORES", "* SORTBY n DESC", d.colour() + " SORTBY g",
	} {
		call := "FT.SEARCH " + index + " " + line + " NOCONTENT"
		reply, err := nodetest.InTime(func() (any, error) {
			return dial(t, p).Transaction(strings.Fields(call), strings.Fields(call+" LIMIT 0 10000"))
		})
		if err != nil {
			t.Fatalf("node %d: %v", p.ID, err)
		}
		first, all := reply.([]any)[0].([]any), reply.([]any)[1].([]any)
		if len(first) <= 10 || !slices.Equal(first, all[:len(first)]) {
			t.Fatalf("node %d: %s gives %v of %v", p.ID, call, first, all)
		}
	}
}

func raftNumber(p *nodetest.Process, field string) int {
	n, _ := strconv.Atoi(p.RaftField(field))
	return n
}

func infoNumber(p *nodetest.Process, field string) (n int) {
	_, rest, _ := strings.Cut(p.MustDo("INFO").(string), "\n"+field+":")
	_, _ = fmt.Sscan(rest, &n)
	return n
}

// TestIndexesEqualData compares indexes with their documents on all nodes, while clients write, keys and fields expire,
// keys are evicted and nodes are killed.
func TestIndexesEqualData(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes, d := start(t, 3, "--snapshot-log-bytes", "256kb"), dice{rand.New(rand.NewPCG(43, 0))}
	leader := func() *nodetest.Process { return nodetest.Leader(t, nodes, nil) }
	follower := func() *nodetest.Process { return nodes[leader().ID%3] }
	compareAll := func() {
		t.Helper()
		for _, index := range indexes {
			awaitIndex(t, nodes[0], index)
			for _, p := range nodes {
				d.compare(t, p, index)
				d.compareFirst(t, p, index)
			}
		}
	}
	nodes[0].MustDo("ACL", "SETUSER", "hashes", "on", ">secret", "+@all", "~h:*")
	load(t, dial(t, nodes[0]), 2*documentsOfIndex, func(i int) []string {
		return d.store(indexes[i%2] + ":" + strconv.Itoa(i/2))
	})

	// The first documents in the indexes exceed the limit. That pauses the builds, so the kill is sure to interrupt
	// them.
	size := infoNumber(nodes[0], "used_memory_dataset")
	nodes[0].MustDo("CONFIG", "SET", "maxmemory", strconv.Itoa(size+1000))
	const vector = " VECTOR FLAT 6 TYPE INT8 DIM 3 DISTANCE_METRIC L2"
	if _, err := dial(t,
		nodes[0]).Transaction(strings.Fields("FT.CREATE h PREFIX 1 h: SCHEMA g TAG n NUMERIC t TEXT v"+vector),
		strings.Fields("FT.CREATE j ON JSON PREFIX 1 j: SCHEMA $.g AS g TAG $.n AS n NUMERIC $.t AS t TEXT $.v AS v"+
			vector)); err != nil {
		t.Fatal(err)
	}
	killed, away := leader(), follower()
	killed.Kill()
	if isBuilt(away.MustDo("FT.INFO", "h")) || isBuilt(away.MustDo("FT.INFO", "j")) {
		t.Fatal("an index was built before the kill")
	}
	killed.Start()

	// A follower is killed as the builds go on, and catches up by a snapshot. The indexes do not fit beside all
	// documents.
	more, stop := keepWriting(t, nodes)
	away = follower()
	away.MustDo("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", strconv.Itoa(2*size))
	away.Kill()
	last := raftNumber(leader(), "last")
	more()
	nodetest.Eventually(t, "the others truncate their logs", func() bool {
		_, _ = leader().Do("EVAL", "return redis.call('INCR', KEYS[1])", "1", "filler", strings.Repeat("x", 1<<20))
		return !slices.ContainsFunc(nodes, func(p *nodetest.Process) bool {
			return p != away && raftNumber(p, "first") <= last+1
		})
	})
	away.Start()
	nodetest.Eventually(t, "the node installs a snapshot", func() bool {
		return strings.Contains(away.LastOutput(), "snapshot installed")
	})
	away.AwaitCaughtUp() // the node answers LOADING until it has applied the log after the snapshot
	compareAll()
	for _, counter := range []string{"evicted_keys", "expired_keys", "expired_subkeys"} {
		nodetest.Eventually(t, counter+" rises", func() bool { return infoNumber(leader(), counter) > 0 })
	}

	killed = leader()
	killed.Kill()
	more()
	killed.Start()
	killed.AwaitCaughtUp()
	more()
	stop()
	compareAll()
	checkStateHashes(t, nodes)
	checkKeyPatterns(t, nodes)
}

// checkStateHashes fails if a node is corrupt, as it is once its hash has differed from the others in a round of the
// leader.
func checkStateHashes(t *testing.T, nodes []*nodetest.Process) {
	for range 2 {
		nodes[0].MustDo("INCR", "round")
		last := raftNumber(nodes[0], "applied")
		nodetest.Eventually(t, "the hashes agree", func() bool {
			return raftNumber(nodetest.Leader(t, nodes, nil), "checked") >= last
		})
	}
	for _, p := range nodes {
		p.MustDo("RAFT", "VERIFY")
		if p.RaftField("corrupt") != "" {
			t.Errorf("node %d is corrupt: %s", p.ID, p.RaftField("corrupt"))
		}
	}
}

// checkKeyPatterns expects that the user "hashes" can use only the index over its own keys.
func checkKeyPatterns(t *testing.T, nodes []*nodetest.Process) {
	for _, p := range nodes {
		c := dial(t, p)
		mustDo(t, c, "AUTH", "hashes", "secret")
		mustDo(t, c, "FT.SEARCH", "h", "*")
		for _, call := range [][]string{
			{"FT.SEARCH", "j", "*"}, {"FT.AGGREGATE", "j", "*"}, {"FT.DROPINDEX", "j", "DD"},
			{"EVAL", "return redis.call('FT.SEARCH', 'j', '*')", "0"},
		} {
			if _, err := c.Do(call...); !strings.Contains(fmt.Sprint(err), "NOPERM") {
				t.Errorf("node %d answers %v to %q from a user without the keys", p.ID, err, call)
			}
		}
	}
}
