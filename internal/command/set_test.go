package command

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// whole returns a reply with all elements in memory.
func (m *machine) whole(line string) resp.Reply {
	m.t.Helper()
	reply, err := m.try(words(line))
	if err == nil {
		reply, err = reply.Whole()
	}
	if err != nil || reply.IsError() {
		m.t.Fatalf("%s: %v %s", line, err, reply.Text)
	}
	return reply
}

// members returns the sorted elements of a reply.
func (m *machine) members(line string) []string {
	m.t.Helper()
	got := []string{}
	for _, e := range m.whole(line).Elems {
		got = append(got, string(e.Bytes))
	}
	slices.Sort(got)
	return got
}

// numbered returns the words prefix+n for n in [from, to).
func numbered(prefix string, from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, " %s%d", prefix, i)
	}
	return b.String()
}

func TestSPop(t *testing.T) {
	for _, c := range []struct {
		members       string
		count, left   int
		before, after string
	}{
		{numbered("", 0, 100), 60, 40, "intset", "intset"},
		{numbered("", 0, 100), 99, 1, "intset", "intset"},
		{numbered("m", 0, 100), 60, 40, "listpack", "listpack"},
		{numbered("m", 0, 100), 99, 1, "listpack", "listpack"},
		{numbered("m", 0, 900), 400, 500, "hashtable", "hashtable"}, // members are removed
		{numbered("m", 0, 900), 600, 300, "hashtable", "hashtable"},
		{numbered("m", 0, 900), 750, 150, "hashtable", "hashtable"}, // the remaining members are moved to a new set
		{numbered("m", 0, 900), 780, 120, "hashtable", "listpack"},
		{numbered("", 0, 900), 895, 5, "hashtable", "listpack"},
	} {
		m := newMachine(t)
		m.do("SADD s" + c.members)
		m.expect("EXPIRE s 1000", ":1", "OBJECT ENCODING s", fmt.Sprintf("$%d\r\n%s", len(c.before), c.before))
		popped := m.members("SPOP s " + strconv.Itoa(c.count))
		left := m.members("SMEMBERS s")
		all := strings.Fields(c.members)
		slices.Sort(all)
		if got := slices.Sorted(slices.Values(slices.Concat(popped, left))); !slices.Equal(got, all) ||
			len(left) != c.left {
			t.Errorf("%d are popped of %d, %d are left", len(popped), len(all), len(left))
		}
		m.expect("TTL s", ":1000", "OBJECT ENCODING s", fmt.Sprintf("$%d\r\n%s", len(c.after), c.after))
	}
}

func TestSRandMember(t *testing.T) {
	m := newMachine(t)
	for _, members := range []string{numbered("", 0, 50), numbered("m", 0, 50), numbered("m", 0, 1000)} {
		m.do("DEL s")
		m.do("SADD s" + members)
		seen := map[string]bool{}
		for range 40 {
			some := m.members("SRANDMEMBER s 20")
			some = slices.Compact(some)
			if len(some) != 20 {
				t.Fatalf("%d different members of 20", len(some))
			}
			for _, member := range slices.Concat(some, m.members("SRANDMEMBER s -20")) {
				seen[member] = true
			}
		}
		if all := strings.Fields(members); len(seen) < min(50, len(all)) ||
			!slices.Contains(all, m.members("SRANDMEMBER s -1")[0]) {
			t.Errorf("%d different members were drawn of %d", len(seen), len(all))
		}
	}
}

// Large sets are stored in pages, where members have another order.
func TestLargeSetOperations(t *testing.T) {
	for _, version := range []string{"1", "2"} { // from version 2 on, large sets are merged
		t.Run(version, func(t *testing.T) { largeSetOperations(t, version) })
	}
}

func largeSetOperations(t *testing.T, version string) {
	m := newFirstMachine(t)
	m.expect("SETVERSION "+version, "+OK")
	m.do("SADD a" + numbered("m", 0, 3000))
	m.do("SADD b" + numbered("m", 2000, 5000))
	m.do("SADD c" + numbered("m", 0, 2010))
	m.do("SADD few" + numbered("m", 1, 9))
	m.do("SADD seven 7 m1")
	m.do("SADD ints" + numbered("", 0, 99))
	m.do("SADD many m1" + numbered("", 0, 2000))
	m.do("SADD manymore" + numbered("", 1000, 2100))
	for _, c := range []struct {
		call, want string
	}{
		{"INTER a b", numbered("m", 2000, 3000)}, {"INTER a b c", numbered("m", 2000, 2010)},
		{"INTER a few", numbered("m", 1, 9)},
		{"UNION a b c", numbered("m", 0, 5000)}, {"UNION few few", numbered("m", 1, 9)},
		{"DIFF a b", numbered("m", 0, 2000)}, {"DIFF a few few few", " m0" + numbered("m", 9, 3000)},
		{"DIFF a c b", ""},
		{"DIFF few a", ""}, {"DIFF a a", ""}, {"UNION few a ints", numbered("m", 0, 3000) + numbered("", 0, 99)},
		{"DIFF a ints few", " m0" + numbered("m", 9, 3000)}, {"INTER a ints", ""}, {"INTER many seven ints", " 7"},
		{"DIFF many b", numbered("", 0, 2000) + " m1"}, {"INTER many manymore", numbered("", 1000, 2000)},
		{"DIFF many manymore", numbered("", 0, 1000) + " m1"}, {"DIFF manymore many", numbered("", 2000, 2100)},
	} {
		op, keys, _ := strings.Cut(c.call, " ")
		want := strings.Fields(c.want)
		slices.Sort(want)
		if got := m.members("S" + op + " " + keys); !slices.Equal(got, want) {
			t.Errorf("S%s: %d members, want %d", c.call, len(got), len(want))
		}
		m.expect("S"+op+"STORE to "+keys, fmt.Sprintf(":%d", len(want)))
		if got := m.members("SMEMBERS to"); !slices.Equal(got, want) {
			t.Errorf("S%s: %d members are stored, want %d", c.call, len(got), len(want))
		}
	}
	m.expect("SINTERCARD 2 a b", ":1000", "SINTERCARD 2 a b LIMIT 7", ":7", "SUNIONSTORE a a few", ":3000",
		"SDIFFSTORE a a b", ":2000", "SINTERSTORE a a few", ":8", "DEL a b c few to seven ints many manymore",
		":9", "DBSIZE", ":0")
	if _, err := m.fsm.Check(func() error { return nil }); err != nil {
		t.Error(err)
	}
}

func TestSortScore(t *testing.T) {
	for text, want := range map[string]string{
		"": "0", "1": "1", "-1.5": "-1.5", "+2": "2", ".5": "0.5", "5.": "5", "1e3": "1000", "0x10": "16",
		"0x1p-1": "0.5",
		" \t7":   "7", "7 ": "", " ": "", "x": "", "1x": "", "1_0": "", "0x_1p1": "", "nan": "", "inf": "+Inf",
		"-Infinity": "-Inf",
		"1e400":     "", "-1e400": "", "1e-400": "", "1e-310": "", "0": "0", "-0": "-0", "0e9": "0",
		"1\x00x": "1", "\x00": "0",
		"9223372036854775807": "9.223372036854775807e+18", "0.1": "0.1", "1e": "", ".": "",
	} {
		f, ok := sortScore([]byte(text))
		expected, _ := strconv.ParseFloat(want, 64)
		if ok != (want != "") || ok && f != expected {
			t.Errorf("%q: %v %v", text, f, ok)
		}
	}
}

// TestRemoveMany removes many elements of large collections at once: none twice, and no other ones.
func TestRemoveMany(t *testing.T) {
	m := newFirstMachine(t)
	m.expect("SETVERSION 2", "+OK")
	const all, some = 30_000, 3*manyRanks + 100
	members, scores := []string{"SADD", "s"}, []string{"ZADD", "z"}
	for i := range all {
		members = append(members, fmt.Sprint("m", i))
		scores = append(scores, fmt.Sprint(i), fmt.Sprint("m", i))
	}
	for _, args := range [][]string{members, scores, strings.Fields("COPY s before")} {
		if reply, err := m.try(bytesOf(args...)); err != nil || reply.IsError() {
			t.Fatal(reply, err)
		}
	}
	popped := m.whole("SPOP s " + fmt.Sprint(some))
	if len(popped.Elems) != some {
		t.Fatalf("%d members, want %d", len(popped.Elems), some)
	}
	args := []string{"SADD", "popped"}
	for _, member := range popped.Elems {
		args = append(args, string(member.Bytes))
	}
	if added, err := m.try(bytesOf(args...)); err != nil || added.Int != some {
		t.Fatalf("%d different members, want %d: %v", added.Int, some, err)
	}
	m.expect("SCARD s", fmt.Sprint(":", all-some))
	m.expect("SINTERCARD 2 s popped", ":0")
	m.expect("SINTERCARD 2 before popped", fmt.Sprint(":", some))
	m.expect("ZREMRANGEBYRANK z 10 20009", ":20000")
	m.expect("ZCARD z", fmt.Sprint(":", all-20_000))
	m.expect("ZSCORE z m10", "_")
	m.expect("ZRANGE z 10 10", "*1\r\n$6\r\nm20010")
	if _, err := m.fsm.Check(func() error { return nil }); err != nil {
		t.Error(err)
	}
}

// TestPopMany pops large parts of a set, in the log and beside it.
func TestPopMany(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	const all = 70_000
	for _, c := range []struct {
		count  int
		beside bool
		left   string // OBJECT ENCODING
	}{
		{manyRanks + 1, false, "hashtable"}, {all / 10, false, "hashtable"}, {all / 10, true, "hashtable"},
		{all - 1000, true, "hashtable"},
		{all - 9, true, "listpack"}, {all, true, ""}, {all, false, ""},
	} {
		m := newFirstMachine(t)
		m.expect("SETVERSION 2", "+OK", "SADD s"+numbered("m", 0, all), fmt.Sprint(":", all), "COPY s popped", ":1",
			"EXPIRE s 1000", ":1")
		args := words(fmt.Sprint("SPOP s ", c.count))
		popped, err := resp.Reply{}, error(nil)
		if c.beside {
			popped, _ = m.draft(args, func() {})
		} else {
			popped, err = m.try(args)
		}
		popped, _ = popped.Whole()
		if err != nil || len(popped.Elems) != c.count {
			t.Fatalf("SPOP %d returns %d members: %v", c.count, len(popped.Elems), err)
		}
		remove := words("SREM popped")
		for _, member := range popped.Elems {
			remove = append(remove, member.Bytes)
		}
		if removed, err := m.try(remove); err != nil || removed.Int != int64(c.count) {
			t.Errorf("SPOP %d returns %d different members: %v", c.count, removed.Int, err)
		}
		left := fmt.Sprint(":", all-c.count)
		m.expect("SCARD s", left, "SCARD popped", left, "SINTERCARD 2 s popped", left)
		if c.left != "" {
			m.expect("OBJECT ENCODING s", fmt.Sprintf("$%d\r\n%s", len(c.left), c.left), "TTL s", ":1000")
		}
		if _, err := m.fsm.Check(func() error { return nil }); err != nil {
			t.Error(err)
		}
	}
}

// TestSPopInPlaces pops a small part of a set. That changes the set in places, so it cannot be made beside the log,
// which Draft notices at once.
func TestSPopInPlaces(t *testing.T) {
	const all, some = popShare*manyRanks + 1000, manyRanks + 1
	m := newFirstMachine(t)
	m.expect("SETVERSION 2", "+OK", "SADD s"+numbered("", 0, all), fmt.Sprint(":", all))
	for line, makes := range map[string]bool{
		"SPOP s": false, "SPOP s 10": false, "SPOP s x": false, fmt.Sprint("SPOP s ", some): true,
	} {
		req := &fsm.Request{Calls: []fsm.Call{m.table.Find(words(line)).CallOf(0, words(line))}, Users: fsm.Unchecked}
		if d, err := m.fsm.Draft(req, nil); req.Calls[0].Makes != makes || makes && d != nil || err != nil {
			t.Errorf("%s makes a value: %v, %v", line, req.Calls[0].Makes, err)
		}
	}
	remove := words("SREM s")
	for _, member := range m.whole(fmt.Sprint("SPOP s ", some)).Elems {
		remove = append(remove, member.Bytes)
	}
	if len(remove) != 2+some {
		t.Errorf("%d members are popped, want %d", len(remove)-2, some)
	}
	if left, err := m.try(remove); err != nil || left.Int != 0 {
		t.Errorf("%d of the popped members are still there: %v", left.Int, err)
	}
	m.expect("SCARD s", fmt.Sprint(":", all-some))
	if _, err := m.fsm.Check(func() error { return nil }); err != nil {
		t.Error(err)
	}
}

// TestManyRandomMembers: many random members come in the order of the set from cluster version 2 on, and all are
// different.
func TestManyRandomMembers(t *testing.T) {
	m := newFirstMachine(t)
	args := bytesOf("SADD", "s")
	for i := range 6000 {
		args = append(args, fmt.Appendf(nil, "member%d", i))
	}
	if _, err := m.try(args); err != nil {
		t.Fatal(err)
	}
	listed := func(call string) []resp.Reply {
		reply, err := m.try(words(call))
		if err != nil || len(reply.Elems) == 0 {
			t.Fatalf("%s: %v", call, err)
		}
		return reply.Elems
	}
	order := make(map[string]int)
	for i, member := range listed("SMEMBERS s") {
		order[string(member.Bytes)] = i
	}
	for _, step := range []struct {
		version, call string
		sorted        bool
	}{
		{"SETVERSION 1", "SRANDMEMBER s 5000", false},
		{"SETVERSION 2", "SRANDMEMBER s 4000", false},
		{"SETVERSION 2", "SRANDMEMBER s 5000", true},
	} {
		m.do(step.version)
		places := []int{}
		for _, member := range listed(step.call) {
			places = append(places, order[string(member.Bytes)])
		}
		if slices.IsSorted(places) != step.sorted {
			t.Errorf("%s, %s: in order is %v, want %v", step.version, step.call, !step.sorted, step.sorted)
		}
		slices.Sort(places)
		if got := fmt.Sprint(" ", len(slices.Compact(places))); !strings.HasSuffix(step.call, got) {
			t.Errorf("%s: %s different members", step.call, got)
		}
	}
}

// TestCostOfAllRandomMembers: with cluster version 1, nodes of the first release execute the same scripts, and count
// one lookup.
func TestCostOfAllRandomMembers(t *testing.T) {
	m := newMachine(t, Spec{Name: "OWN.COST", Arity: 1, Flags: Write, Run: func(tx *fsm.Txn, _ [][]byte) resp.Reply {
		before := tx.Cost()
		cmdSRandMember(tx, words("SRANDMEMBER s 10"))
		return resp.NewInt(tx.Cost() - before)
	}})
	m.expect("SADD s a b c", ":3", "OWN.COST", ":4")
}
