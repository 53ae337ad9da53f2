package command

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// scored returns words for ZADD: members with their numbers times a factor.
func scored(factor float64, from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, " %v m%d", float64(i)*factor, i)
	}
	return b.String()
}

// TestCombineLargeSortedSets: with cluster version 2 large sets are merged. With version 1 members are looked up.
func TestCombineLargeSortedSets(t *testing.T) {
	m := newFirstMachine(t)
	m.do("ZADD a" + scored(0.1, 0, 3000))
	m.do("ZADD b" + scored(0.7, 2000, 5000))
	m.do("ZADD c inf m0 -inf m2001 -0 m2002" + scored(1, 2003, 4000))
	m.do("SADD s" + numbered("m", 1000, 3000))
	m.do("ZADD few 1 m1 2 m2999 3 none")
	calls := []struct {
		line    string
		members int
	}{
		{"ZUNION 3 a b s WITHSCORES", 5000}, {"ZUNION 3 c b a WEIGHTS 0 3.3 inf WITHSCORES", 5000},
		{"ZUNION 2 few few AGGREGATE MAX", 3},
		{"ZINTER 3 a b c WITHSCORES", 999}, {"ZINTER 3 c s a WEIGHTS 0 -3 0.3 AGGREGATE MIN WITHSCORES", 999},
		{"ZINTER 2 a few WITHSCORES", 2},
		{"ZINTER 2 c c WEIGHTS 1 -1 AGGREGATE SUM WITHSCORES", 2000}, {"ZDIFF 2 a b WITHSCORES", 2000},
		{"ZDIFF 3 a c s", 999}, {"ZDIFF 2 a a", 0},
		{"ZDIFF 2 few a", 1},
	}
	results := func(version string) (all []string) {
		m.do("SETVERSION " + version)
		for _, c := range calls {
			reply, err := m.try(words(c.line))
			if err == nil {
				reply, err = reply.Whole()
			}
			if reply.Kind == resp.Pairs {
				c.members *= 2
			}
			if err != nil || len(reply.Elems) != c.members {
				t.Errorf("%s: %d elements, want %d %v", c.line, len(reply.Elems), c.members, err)
			}
			all = append(all, encoded(reply))
		}
		m.expect("ZINTERCARD 2 a b", ":1000", "ZINTERCARD 2 a b LIMIT 7", ":7")
		return all
	}
	lookedUp := results("1")
	for i, merged := range results("2") {
		if merged != lookedUp[i] {
			t.Errorf("%s differs between the versions", calls[i].line)
		}
	}
	m.do(fmt.Sprint("SETVERSION ", gate.Next))
	cost := int64(0)
	spec := m.table.Lookup([]byte("zinterstore"))
	run := spec.Run
	spec.Run = func(tx *fsm.Txn, args [][]byte) resp.Reply {
		defer func() { cost = tx.Cost() }()
		return run(tx, args)
	}
	m.expect("ZINTERSTORE out 2 a b", ":1000")
	if cost == 0 || cost > 30_000 {
		t.Errorf("ZINTERSTORE costs %d: a lookup for each of 3000 members would cost 50,000", cost)
	}
}

// TestRandomElements asks for different elements, and for elements that may be repeated.
func TestRandomElements(t *testing.T) {
	m := newFirstMachine(t)
	m.do("SETVERSION 2")
	const size = 20_000
	for from := 0; from < size; from += 1000 {
		m.do("ZADD z" + scored(1, from, from+1000))
		m.do("HSET h" + scored(1, from, from+1000))
	}
	for _, command := range []string{"ZRANDMEMBER z", "HRANDFIELD h"} {
		for _, c := range []struct{ count, elements, least int }{
			{0, 0, 0}, {5, 5, 5}, {5000, 5000, 5000}, {19_000, 19_000, 19_000}, {size, size, size},
			{size + 1, size, size}, {-10, 10, 2}, {-6000, 6000, 4000},
		} {
			line := fmt.Sprint(command, " ", c.count)
			req := &fsm.Request{Calls: []fsm.Call{{Args: words(line), Read: true}}, Users: fsm.Unchecked}
			if _, err := m.fsm.Read(req, 0); err != nil {
				t.Fatal(err)
			}
			whole, err := req.Replies[0].Whole()
			if err != nil {
				t.Fatal(err)
			}
			var names []string
			for _, e := range whole.Elems {
				names = append(names, string(e.Bytes))
			}
			slices.Sort(names)
			if different := len(slices.Compact(slices.Clone(names))); len(names) != c.elements || different < c.least {
				t.Errorf("%s: %d elements, %d different ones", line, len(names), different)
			}
		}
	}
	m.expect("ZRANDMEMBER z -2000000", "-"+errRange.Text)
	m = newMachine(t)
	m.do("ZADD z 1 a")
	m.expect("ZRANDMEMBER z -2000000", "-"+errRange.Text+" (at most 1048576 elements with repetitions)")
}

// TestLongMembersInDrafts builds sorted sets outside the log, where the pages of long members cannot be read back. The
// results must be those of the last release, which keeps the members in the trees.
func TestLongMembersInDrafts(t *testing.T) {
	m, released := newMachine(t), newFirstMachine(t)
	released.expect("SETVERSION 2", "+OK")
	args := []string{"ZADD", "z"}
	for i := range 1000 {
		args = append(args, fmt.Sprint(i%3), fmt.Sprintf("%0*d", 10+i%4*1000, i))
	}
	for _, m := range []*machine{m, released} {
		if reply, err := m.try(bytesOf(args...)); err != nil || reply.IsError() {
			t.Fatal(reply, err)
		}
	}
	for _, line := range []string{
		"COPY z copy", "ZRANGESTORE range copy 5 -5", "ZUNIONSTORE union 2 z range", "MOVE copy 1",
	} {
		m.emitted = 0
		if got, taken := m.draft(words(line), func() {}); !taken || got.IsError() || m.emitted == 0 {
			t.Errorf("%s: answered with %.100q %v, in %d pieces", line, encoded(got), taken, m.emitted)
		}
		released.do(line)
	}
	for _, line := range []string{
		"ZRANGE union 0 -1 WITHSCORES", "ZINTER 2 union range WITHSCORES", "DUMP range", "ZCOUNT range (0 2",
	} {
		if m.do(line) != released.do(line) {
			t.Errorf("%s: the replies differ", line)
		}
	}
	if _, err := m.fsm.Check(func() error { return nil }); err != nil {
		t.Error(err)
	}
}

// TestZInterCardStopsAtItsLimit counts the members of a single large set, which are merged and not looked up.
func TestZInterCardStopsAtItsLimit(t *testing.T) {
	m := newMachine(t)
	call := []string{"ZADD", "z"}
	for i := range mergedMin {
		call = append(call, "1", fmt.Sprint("m", i))
	}
	m.write(call...)
	m.expect("ZINTERCARD 1 z LIMIT 5", ":5", "ZINTERCARD 2 z z LIMIT 5", ":5", "ZINTERCARD 1 z", ":1000")
}
