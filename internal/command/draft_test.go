package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// draft executes a call beside the log, as a node does with a large one, and then what it logs. between comes before
// the last entry. taken is false if that had no effect.
func (m *machine) draft(args [][]byte, between func()) (reply resp.Reply, taken bool) {
	m.t.Helper()
	req := &fsm.Request{Calls: []fsm.Call{m.table.Find(args).CallOf(m.db, args)}, Users: fsm.Unchecked}
	name := fmt.Appendf(nil, "%d", m.index)
	d, err := m.fsm.Draft(req, func(db int, piece [][]byte) error {
		m.apply(&fsm.Request{Calls: []fsm.Call{PieceCall(name, db, piece)}, Users: fsm.Unchecked})
		m.emitted++
		return nil
	})
	if errors.Is(err, fsm.ErrDraftPages) {
		name = append(name, " again"...)
		d, err = m.fsm.Draft(req, nil)
	}
	if err != nil || d == nil {
		m.t.Fatalf("%.100q: no draft: %v", args, err)
	}
	for call := range DraftCalls(name, d) {
		m.apply(&fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked})
	}
	between()
	commit := &fsm.Request{Calls: []fsm.Call{CommitDraftCall(name, d)}, Watched: d.Watched, Users: fsm.Unchecked}
	m.apply(commit)
	if commit.Stale || commit.Replies[0].IsError() {
		m.apply(&fsm.Request{Calls: []fsm.Call{DropDraftCall(name, d.DB())}, Users: fsm.Unchecked})
		return resp.Reply{}, false
	}
	return d.Reply, true
}

// apply executes a request as the next log entry.
func (m *machine) apply(req *fsm.Request) {
	m.t.Helper()
	m.index++
	entry := fsm.Entry{Position: fsm.Position{Index: m.index, Term: 1}, Time: m.now, Seed: m.index,
		Batches: []fsm.Batch{{Payload: fsm.AppendRequest(nil, req), Local: req}}}
	if err := m.fsm.Apply([]fsm.Entry{entry}); err != nil {
		m.t.Fatal(err)
	}
}

// content describes all keys of the first databases.
func (m *machine) content() (all []string) {
	m.t.Helper()
	defer func(db int) { m.db = db }(m.db)
	for m.db = range 3 {
		keys, err := m.try(words("KEYS *"))
		if err != nil {
			m.t.Fatal(err)
		}
		for _, key := range keys.Elems {
			line := fmt.Sprintf("%d %s", m.db, key.Bytes)
			for _, ask := range []string{"TYPE", "PTTL", "OBJECT ENCODING", "DUMP"} {
				reply, err := m.try(append(words(ask), key.Bytes))
				if err != nil {
					m.t.Fatal(err)
				}
				line += " " + string(reply.Append(nil, 3))
			}
			all = append(all, line)
		}
	}
	slices.Sort(all)
	return all
}

// draftedCalls make values of those that TestDrafts stores.
var draftedCalls = []string{
	"COPY text copy", "COPY text copy", "COPY text copy REPLACE", "COPY short copy REPLACE", "COPY missing copy",
	"COPY hash copy DB 1", "COPY timed copy",
	"COPY timed copy DB 2 REPLACE", "MOVE timed 1",
	"COPY stream copy DB 2 REPLACE", "COPY lease copy REPLACE", "COPY expired copy REPLACE", "COPY text",
	"COPY list copy REPLACE", "COPY bits copy REPLACE",
	"MOVE text 1", "MOVE text 1", "MOVE hash 1", "MOVE zset 2", "MOVE missing 1",
	"SUNIONSTORE out s1 s2", "SINTERSTORE out s1 s2", "SINTERSTORE s1 s1 s2", "SDIFFSTORE out s1 s2",
	"SDIFFSTORE out s2 s1 s2", "SUNIONSTORE out short",
	"SUNIONSTORE out ints", "SDIFFSTORE out ints s1", "SINTERSTORE out missing s1",
	"ZUNIONSTORE out 2 zset s1 WEIGHTS 2 3", "ZINTERSTORE out 2 zset zset", "ZDIFFSTORE out 2 zset s2",
	"ZRANGESTORE out zset 5 -5", "ZRANGESTORE out zset 5 4",
	"SORT list ALPHA STORE out", "SORT s1 ALPHA LIMIT 3 5 STORE out", "SORT ints BY n* GET n* STORE out",
	"SORT list STORE out",
	"BITOP NOT out text", "BITOP OR out text bits", "BITOP AND out missing",
	"GEOSEARCHSTORE out geo FROMLONLAT 15 37 BYRADIUS 500 km", "GEORADIUS geo 15 37 500 km STORE out",
}

// TestDrafts executes calls in the log and beside it: replies, values and events have to be the same.
func TestDrafts(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	inLog, beside := newFirstMachine(t), newFirstMachine(t)
	both := func(args ...string) {
		t.Helper()
		for _, m := range []*machine{inLog, beside} {
			if reply, err := m.try(bytesOf(args...)); err != nil || reply.IsError() {
				t.Fatal(reply, err)
			}
		}
	}
	both("SETVERSION", "2")
	both("SETCONFIG", "ALWAYS", "notify-keyspace-events", "KEAnm")
	for _, line := range draftedCalls {
		both("FLUSHALL")
		storeSources(both)
		inLog.now, beside.now = inLog.now+10, beside.now+10 // a key has expired
		inLog.index = max(inLog.index, beside.index)
		beside.index = inLog.index
		for _, m := range []*machine{inLog, beside} {
			m.observed.listens, m.observed.list = true, nil
		}
		want, err := inLog.try(words(line))
		if err != nil {
			t.Fatal(err)
		}
		got, taken := beside.draft(words(line), func() {})
		if !taken { // a key expires with the first entry
			got, taken = beside.draft(words(line), func() {})
		}
		if !taken || encoded(got) != encoded(want) {
			t.Errorf("%s: answered with %.100q %v, want %.100q", line, encoded(got), taken, encoded(want))
		}
		if got, want := beside.observed.list, inLog.observed.list; !slices.Equal(got, want) {
			t.Errorf("%s: the events are\n%q, want\n%q", line, got, want)
		}
		inLog.observed.listens, beside.observed.listens = false, false
		if got, want := beside.content(), inLog.content(); !slices.Equal(got, want) {
			t.Errorf("%s: the content is\n%.2000q, want\n%.2000q", line, got, want)
		}
		if _, err := beside.fsm.Check(func() error { return nil }); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// TestDraftsInPieces makes values of several pieces, most of which are logged while the call runs.
func TestDraftsInPieces(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	inLog, beside := newFirstMachine(t), newFirstMachine(t)
	members, scores := []string{"SADD", "s"}, []string{"ZADD", "z"}
	for i := range 25_000 {
		member := fmt.Sprintf("%090d", i)
		members = append(members, member)
		scores = append(scores, fmt.Sprint(i), member)
	}
	for _, m := range []*machine{inLog, beside} {
		m.expect("SETVERSION 2", "+OK")
		for _, args := range [][]string{members, scores} {
			if reply, err := m.try(bytesOf(args...)); err != nil || reply.IsError() {
				t.Fatal(reply, err)
			}
		}
	}
	for _, line := range []string{
		"COPY s out", "COPY z out DB 1", "SUNIONSTORE out s s", "SINTERSTORE out s s", "SDIFFSTORE out s missing",
		"SDIFFSTORE s s missing", "ZRANGESTORE out z 0 -1", "ZUNIONSTORE out 2 z s", "SORT s ALPHA STORE out",
		"ZPOPMAX z 5000",
		"ZREMRANGEBYRANK z 100 5000", "MOVE z 2",
	} {
		beside.emitted = 0
		want, err := inLog.try(words(line))
		if err != nil {
			t.Fatal(err)
		}
		if got, taken := beside.draft(words(line), func() {}); !taken || encoded(got) != encoded(want) {
			t.Errorf("%s: answered with %.100q %v, want %.100q", line, encoded(got), taken, encoded(want))
		}
		if beside.emitted == 0 {
			t.Errorf("%s: all pieces stayed in memory", line)
		}
		if got, want := beside.content(), inLog.content(); !slices.Equal(got, want) {
			t.Errorf("%s: the content differs", line)
		}
		if _, err := beside.fsm.Check(func() error { return nil }); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// storeSources stores small and large values of all types.
func storeSources(do func(args ...string)) {
	many := func(call string, n int, word func(i int) []string) {
		args := strings.Fields(call)
		for i := range n {
			args = append(args, word(i)...)
		}
		do(args...)
	}
	do("SET", "text", strings.Repeat("0123456789", 110_000))
	do("SET", "short", "12")
	do("SETBIT", "bits", "3000000", "1")
	do("SET", "lease", "v", "PX", "10000")
	do("SET", "expired", "v", "PX", "5")
	many("SADD s1", 3000, func(i int) []string { return []string{fmt.Sprint("member", i)} })
	many("SADD s2", 3000, func(i int) []string { return []string{fmt.Sprint("member", 2*i)} })
	many("SADD ints", 40, func(i int) []string { return []string{fmt.Sprint(i)} })
	many("MSET", 40, func(i int) []string { return []string{fmt.Sprint("n", i), fmt.Sprint(100 - i)} })
	many("ZADD zset", 3000, func(i int) []string { return []string{fmt.Sprint(i % 7), fmt.Sprint("member", 3*i)} })
	many("RPUSH list", 3000, func(i int) []string { return []string{fmt.Sprint("element", i%100)} })
	many("HSET hash", 3000, func(i int) []string { return []string{fmt.Sprint("field", i), "value"} })
	many("HSET timed", 3000, func(i int) []string { return []string{fmt.Sprint("field", i), "value"} })
	many("HPEXPIRE timed 200000 FIELDS 1000", 1000, func(i int) []string { return []string{fmt.Sprint("field", 2*i)} })
	do("GEOADD", "geo", "13.361389", "38.115556", "Palermo", "15.087269", "37.502669", "Catania")
	many("XADD stream 1-1", 1, func(int) []string { return []string{"f", strings.Repeat("v", 9000)} })
	do("XGROUP", "CREATE", "stream", "group", "0")
}

// TestDraftsAreStale changes what a call has seen, before it takes effect.
func TestDraftsAreStale(t *testing.T) {
	for _, test := range []struct{ call, change string }{
		{"SUNIONSTORE out s1 s2", "SADD s1 new"}, {"SUNIONSTORE out s1 s2", "DEL s2"},
		{"SUNIONSTORE out s1 s2", "FLUSHALL"},
		{"SUNIONSTORE out s1 s2", "SWAPDB 0 1"}, {"SUNIONSTORE out s1 s2", "SUNIONSTORE s1 s1"},
		{"SDIFFSTORE out s1 s1", "SADD out member"}, {"COPY s1 out REPLACE", "SADD out member"},
	} {
		m := newFirstMachine(t)
		m.expect("SETVERSION 2", "+OK")
		storeSources(func(args ...string) { _, _ = m.try(bytesOf(args...)) })
		_, taken := m.draft(words(test.call), func() { m.do(test.change) })
		if taken {
			t.Errorf("%s took effect after %s", test.call, test.change)
		}
		m.expect("SCARD out", fmt.Sprintf(":%d", strings.Count(test.change, " out ")))
		if _, err := m.fsm.Check(func() error { return nil }); err != nil {
			t.Errorf("%s, %s: %v", test.call, test.change, err)
		}
	}
}

// TestDraftsAreHidden leaves a value that has no key yet, as a node does that is killed.
func TestDraftsAreHidden(t *testing.T) {
	m := newFirstMachine(t)
	m.expect("SETVERSION 2", "+OK")
	storeSources(func(args ...string) { _, _ = m.try(bytesOf(args...)) })
	keys := len(m.content())
	stored := m.fsm.Stats().DB[0]
	counted := func(expired, swept int64) {
		t.Helper()
		m.expect("DBSIZE", fmt.Sprintf(":%d", int64(keys)-expired))
		want := fsm.DBStats{
			Keys:         stored.Keys - swept,
			Expires:      stored.Expires - swept,
			FieldsExpire: stored.FieldsExpire,
		}
		if got := m.fsm.Stats().DB[0]; got != want {
			t.Errorf("INFO shows %+v, want %+v", got, want)
		}
	}
	_, taken := m.draft(words("SUNIONSTORE out s1 s2"), func() {
		if now := len(m.content()); now != keys {
			t.Errorf("there are %d keys, want %d", now, keys)
		}
		counted(0, 0)
		m.now += 100_000
		counted(stored.Expires, 0) // the value has expired, but is still there
		m.do("SWEEPEXPIRED 100")
		counted(stored.Expires, stored.Expires)
	})
	if taken {
		t.Error("the call took effect long after its value was made")
	}
	if _, err := m.fsm.Check(func() error { return nil }); err != nil {
		t.Error(err)
	}
}

// TestDraftsPopOthersEachTime: what SPOP takes beside the log is random.
func TestDraftsPopOthersEachTime(t *testing.T) {
	m := newFirstMachine(t)
	m.expect("SETVERSION 2", "+OK")
	members := []string{"SADD", "s"}
	for i := range 2 * (manyRanks + 1) {
		members = append(members, fmt.Sprint("member", i))
	}
	m.write(members...)
	var popped [2]string
	for i := range popped {
		args := words(fmt.Sprint("SPOP s ", manyRanks+1))
		d, err := m.fsm.Draft(&fsm.Request{
			Calls: []fsm.Call{m.table.Find(args).CallOf(0, args)},
			Users: fsm.Unchecked,
		}, nil)
		if err != nil || d == nil {
			t.Fatal("no draft", err)
		}
		popped[i] = encoded(d.Reply)
	}
	if popped[0] == popped[1] {
		t.Error("two calls have taken the same members")
	}
}

// TestLatePieces: if a piece comes so late that the ones before have expired, clients do not learn of it.
func TestLatePieces(t *testing.T) {
	m := newFirstMachine(t)
	m.expect("SETVERSION 2", "+OK", "SETCONFIG ALWAYS notify-keyspace-events KEA", "+OK")
	m.observed.listens = true
	for range 2 {
		m.apply(&fsm.Request{Calls: []fsm.Call{PieceCall([]byte("name"), 0, bytesOf("text"))}, Users: fsm.Unchecked})
		m.now += 100_000
	}
	if len(m.observed.list) > 0 {
		t.Errorf("there are events: %q", m.observed.list)
	}
}
