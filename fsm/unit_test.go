package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/payload"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
)

// unitExec has commands that fail after they have written.
func unitExec(tx *Txn, args [][]byte) resp.Reply {
	switch string(args[0]) {
	case "PANIC":
		tx.Put(args[1], Row{Kind: String, Value: []byte("panic")})
		tx.Delete([]byte("a"))
		tx.Publish([]byte("channel"), []byte("text"))
		var nothing *Row
		return resp.NewInt(nothing.ExpireAt)
	case "FILL": // stores a number of values of 1 MB
		n := 0
		fmt.Sscan(string(args[1]), &n)
		for i := range n {
			tx.NextCommand(false, false)
			tx.Put(fmt.Appendf(nil, "fill%d", i), Row{Kind: String, Value: make([]byte, 1<<20)})
		}
		return resp.OK
	case "REPEAT": // stores the same value of 1 MB again and again, and returns the live heap
		for i := range 64 {
			tx.NextCommand(false, false)
			tx.PutShared(args[1], Row{Kind: String, Value: append(make([]byte, 1<<20), byte(i))})
		}
		return resp.NewInt(liveHeap())
	case "PAD": // adds zeros in an attempt that fails, and then again
		padded := false
		tx.Attempt(func() bool { return !tx.Pad(paddingMax) })
		tx.Attempt(func() bool {
			padded = tx.Pad(1)
			return true
		})
		return resp.NewBool(padded)
	case "MEMBERS": // stores a set with several pages
		s := tx.Set(args[1], nil)
		for i := range 2000 {
			s.Add(fmt.Appendf(nil, "member%d", i))
		}
		s.Save()
		return resp.OK
	case "COUNT1": // changes nothing but a number in the top page of the set, which is more than it may
		t := datatype.OpenTrees(StoreOf(tx), tx.Lookup(args[1]).Value)
		top := t.Tree[0].Page(t.Tree[0].Top)
		tx.unit.bytesMax = 1
		t.Tree[0].AddCount(t.Tree[0].Top, top, 0, 0)
		return resp.OK
	case "READ": // returns what it costs to read a string
		text := tx.LongString(args[1], tx.LookupLazy(args[1]))
		tx.SetInScript(true)
		text.Reply(0, text.Len())
		tx.SetInScript(false)
		return resp.NewInt(tx.Cost())
	case "TAKE": // answers with a string, and then does too much
		text := tx.LongString(args[1], tx.LookupLazy(args[1]))
		reply := text.Reply(0, text.Len())
		tx.AddCost(unitCostMax)
		return reply
	case "BOUND":
		return resp.NewInt(tx.UnitBytes())
	case "LOOP":
		for {
			tx.AddCost(1000)
			tx.Put(args[1], Row{Kind: String, Value: []byte("loop")})
		}
	}
	return testExec(tx, args)
}

func openUnits(t *testing.T, version uint32) *Machine {
	t.Helper()
	o := testOptions(t, vfs.NewMem())
	o.Exec, o.Version = unitExec, version
	return openMachine(t, o)
}

// transaction applies calls as one unit on the node that has proposed them, and returns the request.
func transaction(t *testing.T, m *Machine, list []Call) *Request {
	t.Helper()
	req := &Request{Calls: list, Atomic: true}
	e := remoteEntry(m.Applied().Index+1, 1)
	e.Batches = []Batch{{Payload: transactionPayload(req), Local: req}}
	if err := m.Apply([]Entry{e}); err != nil {
		t.Fatal(err)
	}
	return req
}

func TestPanicIsUndone(t *testing.T) {
	for _, version := range []uint32{1, 2} {
		m, other := openUnits(t, version), openUnits(t, version)
		list := calls(0, "SET a 1 0", "PANIC b", "INCR a")
		got := show(apply(t, m, 1, list...)...)
		if want := "+OK -" + errUnitPanic.Text + " :2 "; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		wantRead(t, m, 0, 0, "GET b", "$-1 ")
		if err := other.Apply([]Entry{remoteEntry(1, 1, list...)}); err != nil {
			t.Fatal(err)
		}
		sameState(t, m, other)
	}
}

func TestTransactionIsUndoneAsAWhole(t *testing.T) {
	m, other := openUnits(t, 2), openUnits(t, 2)
	list := calls(0, "SET a 1 0", "INCR a", "PANIC b", "INCR a")
	req := transaction(t, m, list)
	if req.Refusal.Text != errUnitPanic.Text {
		t.Errorf("refused with %q", req.Refusal.Text)
	}
	wantRead(t, m, 0, 0, "GET a", "$-1 ")
	e := remoteEntry(1, 1)
	e.Batches = []Batch{{Payload: transactionPayload(req)}}
	if err := other.Apply([]Entry{e}); err != nil {
		t.Fatal(err)
	}
	sameState(t, m, other)
	if req := transaction(t, m, calls(0, "SET a 1 0", "INCR a")); req.Refusal.IsError() ||
		show(req.Replies...) != "+OK :2 " {
		t.Errorf("the next transaction: %q, %q", req.Refusal.Text, show(req.Replies...))
	}
}

// TestZerosOfAttemptsCount checks that the zeros of an attempt that has failed count until the end of the entry, as in
// the first release.
func TestZerosOfAttemptsCount(t *testing.T) {
	if got := show(apply(t, openUnits(t, 1), 1, calls(0, "PAD")...)...); got != ":0 " {
		t.Errorf("got %q", got)
	}
}

func sameState(t *testing.T, a, b *Machine) {
	t.Helper()
	for _, m := range []*Machine{a, b} {
		if _, err := m.Check(func() error { return nil }); err != nil {
			t.Error(err)
		}
	}
	x, errA := a.Digest()
	y, errB := b.Digest()
	if x != y || errA != nil || errB != nil {
		t.Errorf("digests %x and %x (%v, %v)", x, y, errA, errB)
	}
	hashA, _ := a.Hash(a.Applied().Index)
	if hashB, ok := b.Hash(b.Applied().Index); !ok || hashA != hashB {
		t.Error("the hashes differ")
	}
}

// TestUnitsAreBounded checks that a call that changes too much, or never ends, is undone.
func TestUnitsAreBounded(t *testing.T) {
	skipIfShort(t)
	m := openUnits(t, 2)
	for _, c := range []struct{ line, want string }{
		{"FILL 100", "+OK "},
		{"FILL 200", "-" + ErrUnitBytes(unitBytesMin).Text + " "},
		{"LOOP x", "-" + errUnitCost.Text + " "},
		{"GET fill150", "$-1 "},
		{"GET x", "$-1 "},
	} {
		if got := show(apply(t, m, 1, calls(0, c.line)...)...); got != c.want {
			t.Errorf("%s: got %.100q, want %.100q", c.line, got, c.want)
		}
	}
}

// TestBoundOfPages checks that it does not matter for the bound of a unit whether a page was published since its last
// change.
func TestBoundOfPages(t *testing.T) {
	for _, together := range []bool{false, true} {
		m := openUnits(t, 2)
		first, _ := localEntry(1, 1, calls(0, "MEMBERS a")...)
		second, req := localEntry(2, 1, calls(0, "COUNT1 a")...)
		parts := [][]Entry{{first}, {second}}
		if together {
			parts = [][]Entry{{first, second}}
		}
		for _, entries := range parts {
			if err := m.Apply(entries); err != nil {
				t.Fatal(err)
			}
		}
		if got := show(req.Replies...); got != "-"+ErrUnitBytes(1).Text+" " {
			t.Errorf("applied together %v: got %q", together, got)
		}
	}
}

// TestFullEntriesArePostponed checks that all nodes leave out the same calls.
func TestFullEntriesArePostponed(t *testing.T) {
	skipIfShort(t)
	m, other := openUnits(t, 2), openUnits(t, 2)
	value := strings.Repeat("v", 5<<20)
	var list []Call
	for i := range 6 {
		list = append(list, call(0, fmt.Sprintf("GET k%d", i)), call(0, fmt.Sprintf("SET k%d %s 0", i, value)))
		list[2*i].Read = true
	}
	first, second := &Request{Calls: list}, &Request{Calls: calls(0, "SET last 1 0")}
	e := remoteEntry(1, 1)
	for _, req := range []*Request{first, second} {
		e.Batches = append(e.Batches, Batch{Payload: AppendRequest(nil, req)})
	}
	if err := other.Apply([]Entry{e}); err != nil {
		t.Fatal(err)
	}
	e.Batches[0].Local, e.Batches[1].Local = first, second
	if err := m.Apply([]Entry{e}); err != nil {
		t.Fatal(err)
	}
	if done := len(first.Replies); !first.Postponed || done < 8 || done > 9 || !second.Postponed ||
		len(second.Replies) != 0 {
		t.Errorf("%d calls of the first request have run, %d of the second", done, len(second.Replies))
	}
	wantRead(t, m, 0, 0, "COUNT", "*2 :4 :0 ")
	sameState(t, m, other)
}

// TestReplacedRowsAreFreed checks that a value that is written many times takes memory once.
func TestReplacedRowsAreFreed(t *testing.T) {
	m := openUnits(t, 1)
	before := liveHeap()
	if grown := apply(t, m, 1, calls(0, "REPEAT a")...)[0].Int - before; grown > 32<<20 {
		t.Errorf("the heap has grown by %d MB", grown>>20)
	}
	if row := readRowOf(t, m, "a"); !bytes.HasSuffix(row, []byte{63}) {
		t.Error("the last value is not there")
	}
}

func readRowOf(t *testing.T, m *Machine, key string) []byte {
	t.Helper()
	req := &Request{Calls: []Call{{Args: [][]byte{[]byte("GET"), []byte(key)}, Read: true}}}
	if _, err := m.Read(req, 0); err != nil {
		t.Fatal(err)
	}
	return req.Replies[0].Bytes
}

// TestLongReadsLetWritesPass checks that a read that costs much does not hold up the log.
func TestLongReadsLetWritesPass(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	started, written := make(chan struct{}), make(chan struct{})
	o.Exec = func(tx *Txn, args [][]byte) resp.Reply {
		if string(args[0]) != "WORK" {
			return testExec(tx, args)
		}
		tx.AddCost(attachedCostMax + 1)
		close(started)
		<-written
		return testExec(tx, [][]byte{[]byte("GET"), []byte("a")})
	}
	m := openMachine(t, o)
	apply(t, m, 1, calls(0, "SET a 1 0")...)
	read := make(chan string)
	go func() {
		req := &Request{Calls: []Call{{Args: [][]byte{[]byte("WORK")}, Read: true}}}
		_, err := m.Read(req, 0)
		read <- fmt.Sprint(show(req.Replies...), err)
	}()
	<-started
	apply(t, m, 1, calls(0, "SET a 2 0")...)
	close(written)
	if got := <-read; got != "$1 1 <nil>" {
		t.Errorf("the read returns %q, want the state at its beginning", got)
	}
}

// TestStringsCostAlike: it must not matter for the cost of a call whether the node has a string in memory, or in the
// engine alone.
func TestStringsCostAlike(t *testing.T) {
	inMemory, inEngine := openUnits(t, 2), openUnits(t, 2)
	for _, m := range []*Machine{inMemory, inEngine} {
		apply(t, m, 1, call(0, "SET a "+strings.Repeat("t", 2<<20)+" 0"))
	}
	if err := inEngine.Flush(); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"READ a", "TAKE a"} {
		want, got := show(apply(t, inMemory, 1, call(0, line))...), show(apply(t, inEngine, 1, call(0, line))...)
		if got != want {
			t.Errorf("%s: %.100q from the engine, %.100q from memory", line, got, want)
		}
	}
	inEngine.env.views.open.Range(func(any, any) bool {
		t.Error("a reply that was undone is still open")
		return true
	})
}

// TestReadsBetweenWritesAreBounded: scripts that read between writes may take as much memory as those that write.
func TestReadsBetweenWritesAreBounded(t *testing.T) {
	bound := call(0, "BOUND")
	bound.Read = true
	if got, want := show(apply(t, openUnits(t, 2), 1, call(0, "BOUND"), bound)...), fmt.Sprintf(":%d :%[1]d ",
		unitBytesMin); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestSizeLimitStaysAsReleased: a call that a release has executed is not refused after an upgrade.
func TestSizeLimitStaysAsReleased(t *testing.T) {
	const want = 642
	for _, version := range []uint32{gate.Healing, gate.Released, gate.Next} {
		tm, stored := newTxnMachine(t, 1<<20), 0
		tm.o.FS = vfs.NewMem()
		tm.o.Version = version
		tm.o.Halvings = 10
		tm.reopen()
		tm.do(func(tx *Txn) {
			for ; stored < 1000; stored++ {
				tx.Put(fmt.Appendf(nil, "%04d", stored), Row{Kind: String})
			}
		})
		if stored != want {
			t.Errorf("version %d: the call was ended after %d keys, want %d", version, stored, want)
		}
	}
}

func transactionPayload(req *Request) []byte { return payload.Append(nil, req.content(), true) }
