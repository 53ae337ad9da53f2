package fsm

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/payload"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// lockExec is testExec with HOLD name key..., for keys of database 0.
func lockExec(tx *Txn, args [][]byte) resp.Reply {
	if string(args[0]) != "HOLD" {
		return testExec(tx, args)
	}
	var keys []Watched
	for _, key := range args[2:] {
		keys = append(keys, Watched{Key: key})
	}
	return resp.NewBool(tx.Hold(ownerName(string(args[1])), keys))
}

func ownerName(name string) []byte { return []byte(name + strings.Repeat("-", ownerBytes-len(name))) }

// TestHold has requests meet locked keys. Entries are executed by the node that has proposed them and by another one.
func TestHold(t *testing.T) {
	open := func() *Machine {
		o := testOptions(t, vfs.NewMem())
		o.Exec, o.Version = lockExec, 2
		m := openMachine(t, o)
		apply(t, m, 1, call(0, "SET a 1 0"))
		return m
	}
	m, other := open(), open()
	index, now := m.Applied().Index, int64(1000)
	run := func(atomic bool, lines ...string) *Request {
		t.Helper()
		index++
		req := &Request{Calls: calls(0, lines...), Users: Unchecked, Atomic: atomic}
		e := Entry{Position: Position{Index: index, Term: 1}, Time: now, Seed: index}
		payload := AppendRequest(nil, req)
		if atomic {
			payload = transactionPayload(req)
		}
		e.Batches = []Batch{{Payload: payload}}
		if err := other.Apply([]Entry{e}); err != nil {
			t.Fatal(err)
		}
		e.Batches[0].Local = req
		if err := m.Apply([]Entry{e}); err != nil {
			t.Fatal(err)
		}
		sameState(t, m, other)
		return req
	}
	released := func() bool {
		select {
		case <-m.Released():
			return true
		default:
			return false
		}
	}
	want := func(req *Request, held bool, replies string) {
		t.Helper()
		if got := show(req.Replies...); got != replies || req.Held != held || req.Postponed != held ||
			req.Refusal.IsError() {
			t.Errorf("got %q, held %v, postponed %v, refusal %q; want %q, held %v",
				got, req.Held, req.Postponed, req.Refusal.Text, replies, held)
		}
	}
	want(run(false, "SET expiring 1 2000", "HOLD one a expiring missing"), false, "+OK :1 ")
	if released() {
		t.Error("nothing is locked")
	}
	want(run(false, "HOLD two b"), false, ":0 ")
	want(run(false, "SET b 1 0", "GET a", "INCR a", "SET b 2 0"), true, "+OK $1 1 ")
	want(run(false, "SET missing 1 0"), true, "")
	want(run(true, "SET b 3 0", "GET b", "DEL a"), true, "")
	want(run(false, "GET b", "GET missing"), false, "$1 1 $-1 ")
	now = 3000
	want(run(false, "SWEEP 10"), false, ":1 ")
	want(run(false, "HOLD one b"), false, ":1 ")
	want(run(false, "INCR a", "INCR b"), true, ":2 ")
	want(run(false, "HOLD one", "INCR b"), false, ":1 :2 ")
	if !released() {
		t.Error("keys are locked")
	}
	want(run(false, "HOLD one a"), false, ":1 ")
	now += lockLease
	want(run(false, "INCR a", "HOLD two b"), false, ":3 :1 ")
	want(run(false, "FLUSHDB", "INCR b"), false, "+OK :1 ")
}

// TestTransactionOfAnOlderVersion has a transaction that was proposed at version 1 and is applied after the version has
// risen. Its second write fills the entry, and its third one meets a locked key or not.
func TestTransactionOfAnOlderVersion(t *testing.T) {
	for _, c := range []struct {
		hold, replies string
		conditions    Request
	}{
		{"HOLD one c", "", Request{}},
		{"HOLD one other", "+OK +OK +OK ", Request{}},
		{"HOLD one c", "", Request{Watched: []Watched{{Key: []byte("missing")}}}},
		{"HOLD one other", "+OK +OK +OK ", Request{Users: Unchecked}},
		{"HOLD one c", "", Request{Clustered: true}},
	} {
		req := c.conditions
		req.Calls, req.Atomic = calls(0, "SET a 1 0", "SET b "+strings.Repeat("v", 2*payload.LongArgMin)+" 0",
			"SET c 1 0"), true
		payload, rest := SplitRequest(nil, &req, false)
		payload = slices.Concat(append([][]byte{payload}, rest...)...)
		if decoded, err := DecodeCalls(payload); err != nil || !reflect.DeepEqual(decoded, req.Calls) {
			t.Fatalf("the payload has other calls: %v", err)
		}
		var machines []*Machine
		for _, local := range []*Request{&req, nil} {
			o := testOptions(t, vfs.NewMem())
			o.Exec = lockExec
			o.Version = gate.WholeTransactions
			o.Halvings = 4
			m := openMachine(t, o)
			apply(t, m, 1, call(0, c.hold))
			e := remoteEntry(m.Applied().Index+1, 1)
			e.Batches = []Batch{{Payload: payload, Local: local}}
			if err := m.Apply([]Entry{e}); err != nil {
				t.Fatal(err)
			}
			machines = append(machines, m)
		}
		if got := show(req.Replies...); got != c.replies || req.Postponed != (got == "") {
			t.Errorf("%s: got %q, postponed %v", c.hold, got, req.Postponed)
		}
		sameState(t, machines[0], machines[1])
	}
}
