package fsm

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/redis/unit"
)

// markedCalls turns each line into a unit. Commas separate the calls of a transaction.
func markedCalls(lines ...string) (list []Call) {
	for _, line := range lines {
		own := calls(0, strings.Split(strings.TrimSuffix(line, ","), ",")...)
		for i := 0; i < len(own) && strings.Contains(line, ","); i++ {
			own[i].Unit = unit.At(i)
		}
		list = append(list, own...)
	}
	return list
}

// applyOnBoth applies a request on its proposer and on a peer, and compares their states.
func applyOnBoth(t *testing.T, proposer, peer *Machine, req *Request) {
	t.Helper()
	e := remoteEntry(proposer.Applied().Index+1, 1)
	for _, m := range []*Machine{peer, proposer} {
		e.Batches = []Batch{{Payload: AppendRequest(nil, req)}}
		if m == proposer {
			e.Batches[0].Local = req
		}
		if err := m.Apply([]Entry{e}); err != nil {
			t.Fatal(err)
		}
	}
	sameState(t, proposer, peer)
}

func TestFailedUnitSparesItsNeighbours(t *testing.T) {
	m, other := openUnits(t, gate.Units), openUnits(t, gate.Units)
	req := &Request{Calls: markedCalls("INCR n", "GET n,INCR n", "GET n,INCR n,PANIC b,INCR n", "GET n,", "INCR n")}
	applyOnBoth(t, m, other, req)
	aborted := "-" + resp.ExecAborted(errUnitPanic).Text + " "
	if got, want := show(req.Replies...), ":1 $1 1 :2 "+strings.Repeat(aborted, 4)+"$1 2 :3 "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The peers never see a transaction that only reads, so it must not stop the request on the proposer either.
func TestOnlyWritingTransactionsWaitForTheirSlot(t *testing.T) {
	const moving = 7
	fence := func(tx *Txn, args [][]byte) resp.Reply {
		if string(args[0]) != "FENCE" {
			return unitExec(tx, args)
		}
		tx.SetOwnership(&Ownership{Served: slots.All.Set(), Fenced: slots.Range{First: moving, Last: moving}.Set()})
		return resp.OK
	}
	open := func() *Machine {
		o := testOptions(t, vfs.NewMem())
		o.Exec, o.Version = fence, gate.Units
		return openMachine(t, o)
	}
	m, other := open(), open()
	applyOnBoth(t, m, other, &Request{Calls: calls(0, "FENCE")})
	req := &Request{Calls: markedCalls("INCR a", "GET x,", "INCR b", "GET x,INCR c", "INCR d")}
	req.Calls[1].Unit = unit.BeginsIn(moving)
	req.Calls[3].Unit = unit.BeginsIn(moving)
	applyOnBoth(t, m, other, req)
	if got := show(req.Replies...); got != ":1 $-1 :1 " || !req.Postponed || !req.Moving {
		t.Errorf("got %q, postponed %v, moving %v", got, req.Postponed, req.Moving)
	}
}

// TestUnitsEqualSeparateRequests postpones random requests at full entries and exceeded allowances.
func TestUnitsEqualSeparateRequests(t *testing.T) {
	open := func() *Machine {
		o := testOptions(t, vfs.NewMem())
		o.Exec, o.Version = unitExec, gate.Units
		o.Halvings = 14
		return openMachine(t, o)
	}
	m, other := open(), open()
	reference := open()
	r, postponed := rand.New(rand.NewPCG(1, 1)), 0
	pick := func() string {
		return []string{"INCR a", "INCR b", "GET a", "GET b", "INCR a", "PANIC c"}[r.IntN(5+r.IntN(2))]
	}
	for range 30 {
		var lines []string
		var want string
		for range 1 + r.IntN(60) {
			line := pick()
			for range r.IntN(3) * r.IntN(3) {
				line += "," + pick()
			}
			lines = append(lines, line)
			alone := &Request{Calls: markedCalls(line)}
			e := remoteEntry(reference.Applied().Index+1, 1)
			e.Batches = []Batch{{Payload: AppendRequest(nil, alone), Local: alone}}
			if err := reference.Apply([]Entry{e}); err != nil {
				t.Fatal(err)
			}
			want += show(alone.Replies...)
		}
		var got string
		for rest := markedCalls(lines...); len(rest) > 0; {
			req := &Request{Calls: slices.Clone(rest)}
			req.Allowance = r.Int64N(3) * 300
			applyOnBoth(t, m, other, req)
			got += show(req.Replies...)
			rest = rest[len(req.Replies):]
			if req.Postponed {
				postponed++
			}
		}
		if got != want {
			t.Fatalf("%q:\n got %q\nwant %q", lines, got, want)
		}
	}
	if postponed < 30 {
		t.Errorf("only %d requests were postponed", postponed)
	}
}
