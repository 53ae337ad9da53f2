//go:build e2e

package search_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"redoubt/test/nodetest"
)

// load sends the calls for the numbers from 0 to count-1 in pipelines.
func load(t *testing.T, c *nodetest.Conn, count int, call func(i int) []string) {
	t.Helper()
	for first := 0; first < count; first += 500 {
		var calls []byte
		for i := first; i < min(first+500, count); i++ {
			calls = append(calls, nodetest.Command(call(i)...)...)
		}
		if _, err := c.Write(calls); err != nil {
			t.Fatal(err)
		}
		for range min(500, count-first) {
			if _, err := c.Receive(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func awaitIndex(t *testing.T, p *nodetest.Process, index string) {
	t.Helper()
	nodetest.Eventually(t, "the index is built", func() bool {
		reply, _ := p.Do("FT.INFO", index)
		return isBuilt(reply)
	})
}

// isBuilt takes the reply of FT.INFO.
func isBuilt(reply any) bool {
	info, _ := reply.([]any)
	return info != nil && info[1+slices.IndexFunc(info, func(v any) bool { return v == "indexing" })] == 0
}

func sortedStrings(reply any) (all []string) {
	for _, v := range reply.([]any) {
		if s, ok := v.(string); ok {
			all = append(all, s)
		}
	}
	slices.Sort(all)
	return all
}

// TestIndexSurvivesKills kills the leader while an index is being built. Meanwhile clients write at one node, and
// search for what was acknowledged at another.
func TestIndexSurvivesKills(t *testing.T) {
	t.Parallel()
	nodes := start(t, 3)
	const old = 20_000
	load(t, dial(t, nodes[0]), old, func(i int) []string {
		return []string{"HSET", "d:" + strconv.Itoa(i), "tag", "old", "n", strconv.Itoa(i)}
	})
	nodes[0].MustDo("FT.CREATE", "i", "PREFIX", "1", "d:", "SCHEMA", "tag", "TAG", "n", "NUMERIC")
	var found atomic.Int64
	var done atomic.Bool
	var clients sync.WaitGroup
	stop := func() {
		done.Store(true)
		clients.Wait()
	}
	defer stop()
	for id := range nodes {
		clients.Go(func() {
			for n := 0; !done.Load(); n++ {
				tag := fmt.Sprintf("c%dn%d", id, n)
				if _, err := nodes[id].Do("HSET", "d:"+tag, "tag", tag); err != nil {
					continue
				}
				reply, err := nodes[(id+1)%3].Do("FT.SEARCH", "i", "@tag:{"+tag+"}", "NOCONTENT")
				if got := fmt.Sprint(reply); err == nil && got != "[1 d:"+tag+"]" {
					t.Errorf("the acknowledged %s is found as %s", tag, got)
				} else if err == nil {
					found.Add(1)
				}
				// The comparison below covers either outcome.
				_, _ = nodes[id].Do("PEXPIRE", "d:"+strconv.Itoa(n%old), "1")
			}
		})
	}
	for range 2 {
		leader := nodetest.Leader(t, nodes, nil)
		leader.Kill()
		wanted := found.Load() + 30
		nodetest.Eventually(t, "clients go on", func() bool { return found.Load() >= wanted })
		leader.Start()
	}
	stop()
	awaitIndex(t, nodes[0], "i")
	for _, p := range nodes {
		nodetest.Eventually(t, "the node answers", func() bool {
			both, err := dial(t, p).Transaction([]string{"KEYS", "d:*"}, []string{
				"FT.SEARCH", "i", "*", "NOCONTENT", "LIMIT", "0", "1000000",
			})
			if err != nil {
				return false
			}
			if keys, indexed := sortedStrings(both.([]any)[0]),
				sortedStrings(both.([]any)[1]); !slices.Equal(keys, indexed) || len(keys) < old/2 {
				t.Errorf("node %d has %d keys, and %d in the index", p.ID, len(keys), len(indexed))
			}
			return true
		})
	}
}

func TestCursors(t *testing.T) {
	t.Parallel()
	c := dial(t, start(t, 1)[0])
	mustDo(t, c, "FT.CREATE", "i", "SCHEMA", "n", "NUMERIC")
	load(t, c, 5, func(i int) []string { return []string{"HSET", strconv.Itoa(i), "n", strconv.Itoa(i)} })
	page := func(call, want string) (cursor string) {
		t.Helper()
		reply := mustDo(t, c, strings.Fields(call)...).([]any)
		if got := fmt.Sprint(reply[0]); got != want {
			t.Errorf("%s: got %s, want %s", call, got, want)
		}
		return fmt.Sprint(reply[1])
	}
	const aggregate = "FT.AGGREGATE i * LOAD 1 n WITHCURSOR COUNT 2"
	cursor := page(aggregate, "[2 [n 0] [n 1]]")
	mustDo(t, c, "ACL", "SETUSER", "other", "on", "nopass", "+@all")
	mustDo(t, c, "AUTH", "other", "any")
	for _, verb := range []string{"READ", "DEL"} {
		if reply, err := c.Do("FT.CURSOR", verb, "i", cursor); err == nil {
			t.Errorf("%s of another user's cursor: %v", verb, reply)
		}
	}
	mustDo(t, c, "RESET")
	mustDo(t, c, "DEL", "2") // the rows come from one state
	if page("FT.CURSOR READ i "+cursor, "[2 [n 2] [n 3]]") != cursor ||
		page("FT.CURSOR READ i "+cursor+" COUNT 9", "[1 [n 4]]") != "0" {
		t.Error("the cursor has changed, or has not ended")
	}
	deleted := page(aggregate+" WITHCOUNT", "[4 [n 0] [n 1]]")
	mustDo(t, c, "FT.CURSOR", "DEL", "i", deleted)
	// A full page keeps the cursor, even if no rows are left.
	full := page("FT.AGGREGATE i * LOAD 1 n LIMIT 0 2 WITHCURSOR COUNT 2", "[2 [n 0] [n 1]]")
	twiceFull := page(aggregate, "[2 [n 0] [n 1]]")
	if page("FT.CURSOR READ i "+full, "[0]") != "0" ||
		page("FT.CURSOR READ i "+twiceFull, "[2 [n 3] [n 4]]") != twiceFull ||
		page("FT.CURSOR READ i "+twiceFull, "[0]") != "0" {
		t.Error("a cursor has not ended with an empty page")
	}
	for _, gone := range []string{cursor, deleted, full, twiceFull} {
		if _, err := c.Do("FT.CURSOR", "READ", "i", gone); err != nodetest.ReplyError("Cursor not found, id: "+gone) {
			t.Errorf("a cursor that has ended answers %v", err)
		}
	}
	nodetest.Eventually(t, "an idle cursor ends", func() bool {
		idle := page(aggregate+" MAXIDLE 1", "[2 [n 0] [n 1]]")
		mustDo(t, c, "DEBUG", "SLEEP", "0.01")
		_, err := c.Do("FT.CURSOR", "READ", "i", idle)
		return err != nil
	})
}

func TestIndexesAndShardsExcludeEachOther(t *testing.T) {
	t.Parallel()
	p := start(t, 1)[0]
	hasSearch := func() bool { return strings.Contains(fmt.Sprint(p.MustDo("MODULE", "LIST")), "search") }
	create := strings.Fields("FT.CREATE i SCHEMA n NUMERIC")
	p.MustDo(create...)
	if _, err := p.Do("CONFIG", "SET", "sharding", "yes"); !strings.Contains(fmt.Sprint(err), "search indexes") ||
		!hasSearch() {
		t.Errorf("sharding with an index: %v", err)
	}
	p.MustDo("FT.DROPINDEX", "i")
	p.MustDo("CONFIG", "SET", "sharding", "yes")
	if _, err := p.Do(create...); !strings.Contains(fmt.Sprint(err), "while sharding is on") {
		t.Errorf("an index with sharding: %v", err)
	}
	nodetest.Eventually(t, "MODULE LIST leaves search out", func() bool { return !hasSearch() })
}
