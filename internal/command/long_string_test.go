package command

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/zeebo/xxh3"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// longStringCalls returns functions that make random calls on a string.
func longStringCalls(rnd *rand.Rand) []func() []string {
	number := func(most int) string { return fmt.Sprint(rnd.IntN(most)) }
	text := func() string {
		b := make([]byte, rnd.IntN([]int{3, 3000}[rnd.IntN(2)]))
		for i := range b {
			b[i] = byte(rnd.IntN(3))
		}
		return string(b)
	}
	const bytes = 40_000
	return []func() []string{
		func() []string { return []string{"SETBIT", "s", number(bytes * 8), number(2)} },
		func() []string { return []string{"GETBIT", "s", number(bytes * 9)} },
		func() []string { return []string{"SETRANGE", "s", number(bytes), text()} },
		func() []string {
			return []string{
				"GETRANGE", "s", fmt.Sprint(rnd.IntN(2*bytes) - bytes), fmt.Sprint(rnd.IntN(2*bytes) - bytes),
			}
		},
		func() []string { return []string{"APPEND", "s", text()} },
		func() []string { return []string{"STRLEN", "s"} },
		func() []string { return []string{"GET", "s"} },
		func() []string { return []string{"DIGEST", "s"} },
		func() []string { return []string{"BITCOUNT", "s"} },
		func() []string {
			return []string{"BITCOUNT", "s", number(bytes), number(bytes), []string{"BIT", "BYTE"}[rnd.IntN(2)]}
		},
		func() []string { return []string{"BITPOS", "s", number(2), number(bytes)} },
		func() []string { return []string{"BITPOS", "s", number(2), number(bytes), number(bytes), "BIT"} },
		func() []string {
			call := []string{"BITFIELD", "s"}
			for range 1 + rnd.IntN(4) {
				width := fmt.Sprint([]string{"u", "i"}[rnd.IntN(2)], 1+rnd.IntN(63))
				switch at := number(bytes * 8); rnd.IntN(4) {
				case 0:
					call = append(call, "GET", width, at)
				case 1:
					call = append(call, "SET", width, at, number(1000))
				case 2:
					call = append(call, "INCRBY", width, "#"+number(500), number(1000))
				case 3:
					call = append(call, "OVERFLOW", []string{"FAIL", "SAT", "WRAP"}[rnd.IntN(3)])
				}
			}
			return call
		},
		func() []string { return []string{"BITOP", "NOT", "other", "s"} },
		func() []string { return []string{"COPY", "s", "copy", "REPLACE"} },
		func() []string { return []string{"GET", "copy"} },
		func() []string { return []string{"DUMP", "s"} },
		func() []string { return []string{"TYPE", "s"} },
		func() []string { return []string{"OBJECT", "ENCODING", "s"} },
		func() []string { return []string{"EXPIRE", "s", "1000"} },
		func() []string { return []string{"TTL", "s"} },
		func() []string { return []string{"SET", "other", "x", "IFEQ", "y"} },
		func() []string { return []string{"SORT", "list", "BY", "nosort", "GET", "*"} },
	}
}

// TestLongStringsAnswerAsShortOnes compares a cluster at version 2, where long strings are in chunks, with one at
// version 1, where they are in one piece.
func TestLongStringsAnswerAsShortOnes(t *testing.T) {
	rnd := rand.New(rand.NewPCG(8, 8))
	whole, chunked := newFirstMachine(t), newFirstMachine(t)
	chunked.do("SETVERSION 2")
	calls := longStringCalls(rnd)
	for _, m := range []*machine{whole, chunked} {
		m.write("RPUSH", "list", "s")
	}
	for i := range 3000 {
		call := calls[rnd.IntN(len(calls))]()
		if i%500 == 499 {
			call = []string{"DEL", "s"}
		}
		want, got := encoded(whole.write(call...)), encoded(chunked.write(call...))
		if want != got {
			t.Fatalf("%.200q: got %.200q, want %.200q", call, got, want)
		}
	}
	for _, m := range []*machine{whole, chunked} {
		if _, err := m.fsm.Check(func() error { return nil }); err != nil {
			t.Error(err)
		}
	}
}

// TestLongStringLimits checks the lengths up to which strings grow from version 2 on.
func TestLongStringLimits(t *testing.T) {
	m := newFirstMachine(t)
	m.do("SETVERSION 2")
	m.expect(
		"SETBIT s 4294967295 1", ":0",
		"GETBIT s 4294967295", ":1",
		"STRLEN s", ":536870912",
		"BITCOUNT s", ":1",
		"GETRANGE s 536870911 -1", "$1\r\n\x01",
		"GETBIT missing 4294967295", ":0",
	)
	for _, line := range []string{"GET s", "APPEND s x", "SETRANGE s 536870912 x", "SETBIT s 4294967296 1", "DUMP s"} {
		if got := m.do(line); !strings.HasPrefix(got, "-ERR") {
			t.Errorf("%s: %.100q", line, got)
		}
	}
}

// TestLongStringsAreReadWhileTheyAreSent compares replies that are made while they are sent with the strings. These
// change meanwhile.
func TestLongStringsAreReadWhileTheyAreSent(t *testing.T) {
	m := newFirstMachine(t)
	m.do("SETVERSION 2")
	text := func(n int) string {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte('a' + i/1000%26)
		}
		return string(b)
	}
	plain, chunked := text(3<<20+5), text(2<<20+77)
	m.write("SET", "plain", plain)
	m.write("SET", "expiring", plain, "EX", "1000")
	m.write("SETRANGE", "chunked", "0", chunked)
	if err := m.fsm.Flush(); err != nil {
		t.Fatal(err)
	}
	req := &fsm.Request{Atomic: true}
	var want []string
	for _, c := range []struct{ line, want string }{
		{"GET plain", bulk(plain)}, {"GET chunked", bulk(chunked)}, {"GET expiring", bulk(plain)},
		{"GETRANGE plain 1 -2", bulk(plain[1 : len(plain)-1])},
		{"GETRANGE plain 262135 786430", bulk(plain[262135:786431])},
		{"SUBSTR chunked 1030 -1030", bulk(chunked[1030 : len(chunked)-1029])}, {"GETEX plain", bulk(plain)},
		{"MGET plain none chunked", "*3\r\n" + bulk(plain) + "$-1\r\n" + bulk(chunked)},
		{"MGET plain plain chunked plain plain plain",
			"*6\r\n" + bulk(plain) + bulk(plain) + bulk(chunked) + bulk(plain) + bulk(plain) + bulk(plain)},
	} {
		req.Calls = append(req.Calls, fsm.Call{Args: words(c.line), Read: true})
		want = append(want, c.want)
	}
	if _, err := m.fsm.Read(req, m.now); err != nil {
		t.Fatal(err)
	}
	m.write("APPEND", "chunked", "x")
	m.write("DEL", "plain", "expiring")
	if err := m.fsm.Flush(); err != nil {
		t.Fatal(err)
	}
	for i, reply := range req.Replies {
		if !isStreamed(&reply) {
			t.Errorf("%s: the reply is held in memory", req.Calls[i].Args)
		}
		if got := string(reply.Append(nil, 2)); got != want[i] {
			t.Errorf("%s: %d bytes, want %d, or others", req.Calls[i].Args, len(got), len(want[i]))
		}
	}
}

func bulk(s string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(s), s) }

// TestLongStringsInTransactions: reads between writes see the writes before them, and hold only what is in memory
// anyway.
func TestLongStringsInTransactions(t *testing.T) {
	m := newFirstMachine(t)
	m.do("SETVERSION 2")
	old, fresh := strings.Repeat("o", 2<<20), strings.Repeat("n", 2<<20)
	m.write("SET", "a", old)
	if err := m.fsm.Flush(); err != nil {
		t.Fatal(err)
	}
	entry, req := m.entry(words("GET a"), true)
	req.Calls = append(req.Calls, fsm.Call{Args: [][]byte{[]byte("SET"), []byte("a"), []byte(fresh)}},
		fsm.Call{Args: words("GET a"), Read: true})
	if err := m.fsm.Apply([]fsm.Entry{entry}); err != nil {
		t.Fatal(err)
	}
	if first, last := req.Replies[0], req.Replies[2]; first.Stream == nil ||
		string(first.Append(nil, 2)) != bulk(old) ||
		string(last.Append(nil, 2)) != bulk(fresh) {
		t.Error("a transaction has read other values, or holds the old one in memory")
	}
}

// TestLongBitOp compares results that are stored in chunks, from version 2 on, with those in one piece.
func TestLongBitOp(t *testing.T) {
	rnd := rand.New(rand.NewPCG(3, 3))
	text := func(n int) string {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(rnd.Uint32())
		}
		return string(b)
	}
	whole, chunked := newFirstMachine(t), newFirstMachine(t)
	chunked.do("SETVERSION 2")
	a, b := text(3<<19+5), text(5<<18+2)
	for _, m := range []*machine{whole, chunked} {
		m.write("SET", "a", a)
		m.write("SETRANGE", "b", "7", b)
		m.write("SET", "c", a[:1000])
		for _, line := range []string{
			"NOT a a", "AND out a b", "OR out b a none", "XOR out c b a", "AND out c a", "NOT out b",
			"XOR out none out",
		} {
			m.write(strings.Fields("BITOP " + line)...)
			m.write("APPEND", "all", string(m.write("GET", "out").Bytes))
		}
	}
	if encoded(whole.write("GET", "all")) != encoded(chunked.write("GET", "all")) {
		t.Error("the results differ")
	}
}

// TestBitOpLimit makes a string that is longer than an argument may be.
func TestBitOpLimit(t *testing.T) {
	m := newFirstMachine(t)
	m.do("SETVERSION 2")
	m.expect(
		"SETBIT a 800000000 1", ":0",
		"SETBIT b 799999999 1", ":0",
		"BITOP OR out a b", ":100000001",
		"BITCOUNT out", ":2",
		"BITPOS out 1", ":799999999",
	)
}

// TestDumpOfLongStrings restores what DUMP makes of strings while it sends them, and of one that it compresses.
func TestDumpOfLongStrings(t *testing.T) {
	m := newFirstMachine(t)
	m.do("SETVERSION 2")
	rnd := rand.New(rand.NewPCG(3, 3))
	noise := make([]byte, 3<<20)
	for i := range noise {
		noise[i] = byte(rnd.Uint32())
	}
	for i, text := range []string{string(noise), strings.Repeat("text", 1<<20)} {
		m.write("DEL", "plain", "chunked")
		m.write("SET", "plain", text)
		m.write("SETRANGE", "chunked", "0", text)
		for flushed := range 2 {
			for _, key := range []string{"plain", "chunked"} {
				reply := m.read("DUMP", key)
				if isStreamed(&reply) != (i == 0) {
					t.Errorf("%s of text %d is made while it is sent: %v", key, i, isStreamed(&reply))
				}
				payload, err := reply.Whole()
				if err != nil {
					t.Fatal(err)
				}
				restored := m.write("RESTORE", "copy", "0", string(payload.Bytes), "REPLACE")
				if restored.IsError() || string(m.write("GET", "copy").Bytes) != text {
					t.Errorf("%s of text %d, written to the engine: %d: another string", key, i, flushed)
				}
			}
			if err := m.fsm.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestLargeOldValues: a transaction that replaces large strings holds none of them, and answers with all.
func TestLargeOldValues(t *testing.T) {
	m, other := newFirstMachine(t), newFirstMachine(t)
	text := strings.Repeat("old", 1<<20)
	calls := []string{
		"GETDEL a", "GETSET b new", "SET c new GET", "APPEND d x", "SETBIT e 7 0", "SET f new XX", "EXPIRE g 100",
	}
	for _, m := range []*machine{m, other} {
		m.do("SETVERSION 2")
		for _, line := range calls {
			m.write("SET", strings.Fields(line)[1], text, "EX", "1000")
		}
	}
	if err := m.fsm.Flush(); err != nil { // the other machine still has the values in its buffer
		t.Fatal(err)
	}
	var replies [2][]resp.Reply
	for i, m := range []*machine{m, other} {
		req := &fsm.Request{Users: fsm.Unchecked}
		for _, line := range calls {
			req.Calls = append(req.Calls, fsm.Call{Args: words(line)})
		}
		m.apply(req)
		replies[i] = req.Replies
	}
	for i := range calls {
		if encoded(replies[0][i]) != encoded(replies[1][i]) || (i < 3) != isStreamed(&replies[0][i]) {
			t.Errorf("%s: another reply than from memory, or one that is held in memory", calls[i])
		}
	}
	if m.digest() != other.digest() {
		t.Error("the states differ")
	}
	if _, err := m.fsm.Check(func() error { return nil }); err != nil {
		t.Error(err)
	}
	if want, _ := other.fsm.Hash(other.index); want == 0 {
		t.Error("no hash")
	} else if got, _ := m.fsm.Hash(m.index); got != want {
		t.Error("the hashes differ")
	}
}

// TestReturnedStringsHaveABound: strings in chunks are held in memory by replies that come with writes.
func TestReturnedStringsHaveABound(t *testing.T) {
	m := newFirstMachine(t)
	m.do("SETVERSION 2")
	m.do("SETBIT s 480000000 1")
	execute := func(lines ...string) *fsm.Request {
		req := &fsm.Request{Users: fsm.Unchecked, Atomic: true}
		for _, line := range lines {
			spec := m.table.Find(words(line))
			req.Calls = append(req.Calls, spec.CallOf(0, words(line)))
		}
		m.index++
		if err := m.fsm.Apply([]fsm.Entry{{Position: fsm.Position{Index: m.index, Term: 1}, Time: m.now,
			Batches: []fsm.Batch{{Payload: transactionPayload(req), Local: req}}}}); err != nil {
			t.Fatal(err)
		}
		return req
	}
	const refusal = "ERR the strings that are returned with these writes take more than 128 MB"
	reads := execute("SET x 1", "GET s", "GET s", "GET s", "MGET x s")
	if reads.Refusal.IsError() || reads.Replies[2].IsError() || !strings.HasPrefix(reads.Replies[3].Text, refusal) ||
		!strings.HasPrefix(reads.Replies[4].Text, refusal) {
		t.Errorf("%.100q %.100q", reads.Refusal.Text, reads.Replies[3].Text)
	}
	writes := execute("SET x 2", "SET s 1 GET", "SETBIT s 480000000 1", "SET s 1 GET",
		"SETBIT s 480000000 1", "SET s 1 GET")
	if !strings.HasPrefix(writes.Refusal.Text, refusal) {
		t.Errorf("%.100q", writes.Refusal.Text)
	}
	m.expect("GET x", "$1\r\n1", "STRLEN s", ":60000001")
}

// TestStringsBeyondTheBounds has calls in the log return and compare a string in chunks that no unit may hold in
// memory.
func TestStringsBeyondTheBounds(t *testing.T) {
	options := fsm.Options{Version: gate.Next, Halvings: 7} // a unit may have 1 MB
	n := &nodes{t: t, asked: newMachineWith(t, options), other: newMachineWith(t, options)}
	part := strings.Repeat("0123456\x00\x00", 30_000)
	text := strings.Repeat(part, 6) + "end"
	digest := fmt.Sprintf("%016x", xxh3.HashString(text))
	for line, want := range map[string]string{
		"GET s": bulk(text), "GETDEL s": bulk(text), "GETEX s EX 100": bulk(text), "GETSET s v": bulk(text),
		"SET s v GET":     bulk(text),
		"GETRANGE s 1 -2": bulk(text[1 : len(text)-1]), "DIGEST s": bulk(digest), "SET s v IFDEQ " + digest: "+OK\r\n",
		"DELEX s IFDNE " + digest: ":0\r\n", "DELEX s IFNE v": ":1\r\n", "DELIFEQ s v": ":0\r\n",
		"VERSION s IFEQ v": "$-1\r\n",
	} {
		for range 6 {
			n.write([]string{"APPEND", "s", part})
		}
		replies := n.write([]string{"APPEND", "s", "end"}, strings.Fields(line), []string{"SETRANGE", "s", "0", "new"},
			[]string{"DEL", "s"})
		if got := string(replies[1].Append(nil, 2)); got != want {
			t.Errorf("%s: %d bytes, want %d: %.80q", line, len(got), len(want), got)
		}
		if asked, other := n.asked.fsm.LastWork().Cost, n.other.fsm.LastWork().Cost; asked != other {
			t.Errorf("%s costs %d on the node that answers, and %d on another", line, asked, other)
		}
	}
	n.write([]string{"SETRANGE", "s", "0", part})
	for operand, want := range map[string]bool{part: true, part[:len(part)-1] + "x": false, "x" + part[1:]: false} {
		if got := !n.write([]string{"VERSION", "s", "IFEQ", operand}, []string{"SET", "x", "1"})[0].IsNull(); got !=
			want {
			t.Errorf("a string in chunks is equal: %v, want %v", got, want)
		}
	}
}

// TestDumpsBetweenWrites: a DUMP whose string no longer fits into memory returns the error, and no truncated payload.
func TestDumpsBetweenWrites(t *testing.T) {
	// A unit may have 64 MB, and strings are streamed from 2 MB on.
	options := fsm.Options{Version: gate.Next, Halvings: 1}
	n := &nodes{t: t, asked: newMachineWith(t, options), other: newMachineWith(t, options)}
	text := make([]byte, 2<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(text) // never fails
	n.write([]string{"SETRANGE", "s", "0", string(text)})
	calls := append(slices.Repeat([][]string{{"GET", "s"}}, 31), []string{"DUMP", "s"}, []string{"DUMP", "s"},
		[]string{"SET", "x", "1"})
	replies := n.write(calls...)
	if fits := replies[31].Append(nil, 2); !bytes.Contains(fits, text) {
		t.Errorf("the last DUMP that fits returns %.80q", fits)
	}
	if !replies[32].IsError() {
		t.Errorf("the next one returns %.80q", replies[32].Append(nil, 2))
	}
}

// TestStreamedStringsHaveACost: each streamed reply in the log searches the changes of its entry, so the limit on the
// cost must allow no more of them for a string than for a collection.
func TestStreamedStringsHaveACost(t *testing.T) {
	options := fsm.Options{Version: gate.Next}
	n := &nodes{t: t, asked: newMachineWith(t, options), other: newMachineWith(t, options)}
	replies := n.write([]string{"SETBIT", "s", "40000000", "1"}, []string{"GET", "s"})
	defer replies[1].Drop()
	if cost := n.asked.fsm.LastWork().ReadCost; replies[1].Stream == nil || cost < 10_000 {
		t.Errorf("a GET of 5 MB costs %d, and is streamed: %v", cost, replies[1].Stream != nil)
	}
}
