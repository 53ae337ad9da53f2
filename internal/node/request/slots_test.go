package request

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// owning returns an Exec that also knows the command OWN, which changes the state of the slot of the key k.
func owning(exec fsm.Exec) fsm.Exec {
	return func(tx *fsm.Txn, args [][]byte) resp.Reply {
		if string(args[0]) != "OWN" {
			return exec(tx, args)
		}
		var k slots.Set
		k.Add(fsm.Slot([]byte("k")))
		all := slots.All.Set()
		tx.SetOwnership(map[string]*fsm.Ownership{"served": {Served: all}, "fenced": {Served: all, Fenced: k},
			"awaited": {Served: all.Without(k), Awaited: k}, "away": {Served: all.Without(k)}}[string(args[1])])
		var hidden fsm.Size
		if _, err := fmt.Sscan(string(args[2]), &hidden.Rows, &hidden.Expires, &hidden.Bytes); err != nil {
			tx.Fail(err)
		}
		tx.SetHidden(hidden)
		return resp.OK
	}
}

func (n *fakeNode) own(state string) { n.ownHiding(state, fsm.Size{}) }

func (n *fakeNode) ownHiding(state string, hidden fsm.Size) {
	size := fmt.Sprint(hidden.Rows, hidden.Expires, hidden.Bytes)
	if err := n.machine.Apply([]fsm.Entry{
		{Position: fsm.Position{Index: n.machine.Applied().Index + 1, Term: 1}, Time: fakeTime,
			Batches: []fsm.Batch{{Payload: fsm.AppendCalls(nil, []fsm.Call{call("OWN", state, size)})}}},
	}); err != nil {
		n.t.Fatal(err)
	}
}

func (n *fakeNode) expect(want string, lines ...string) {
	n.t.Helper()
	req := clientRequest(n, lines...)
	if err := n.Do(req); err != nil || texts(req) != want {
		n.t.Errorf("%q: %v, %q, want %q", lines, err, texts(req), want)
	}
}

// movedK is how texts shows the redirection of the key k: its text, and then its slot.
const movedK = "MOVED 7629" + "7629"

func isRefusal(err error, text string) bool {
	refusal, ok := errors.AsType[nodeinfo.Refusal](err)
	return ok && refusal.Reply.Text == text
}

func TestMisroutedWriteIsNotLogged(t *testing.T) {
	n := newFakeNode(t, 0)
	n.own("away")
	for _, line := range []string{"SET k 1", "LPOP k", "EVAL return{} 1 k", "ONCE s 1 0 INCR k", "TRY 1 1 BLPOP k 0"} {
		n.expect(movedK+" ", line)
	}
	n.expect(movedK+" 1 "+movedK+" ", "SET k 1", "INCR other", "GET k")
	if n.BeginWrite(clientRequest(n, "SET k 1"), nil) != nodeinfo.MustWait {
		t.Error("a non-blocking write was started")
	}
	if !maps.Equal(n.logged, map[string]int{"INCR": 1}) {
		t.Errorf("logged %v", n.logged)
	}
}

func TestNodeCatchesUpBeforeItTurnsAWriteAway(t *testing.T) {
	n := newFakeNode(t, 0)
	n.own("away")
	n.barrier = func() error {
		n.own("served")
		return nil
	}
	n.expect("1 ", "INCR k")
}

func TestCallsWaitForTheEndOfAHandover(t *testing.T) {
	for _, c := range []struct {
		before, after string
		calls, want   string
	}{
		{"fenced", "served", "INCR a;INCR k;INCR a", "1 1 2 "},
		{"fenced", "away", "INCR a;INCR k;INCR a", "1 " + movedK + " 2 "},
		{"fenced", "served", "EVAL return(redis.call('incr','k')) 0", "1 "},
		{"fenced", "away", "FLUSHALL", "OK0 "},
		{"awaited", "served", "EXISTS k", "0 "},
		{"awaited", "away", "EXISTS k", movedK + " "},
		{"awaited", "served", "INCR a;EXISTS k;INCR a", "1 0 2 "},
		{"awaited", "served", "FLUSHALL", "OK0 "},
	} {
		n, waits := newFakeNode(t, 0), 0
		n.own(c.before)
		n.beforeReceive = func(<-chan struct{}) {
			waits++
			n.own(c.after)
		}
		n.expect(c.want, strings.Split(c.calls, ";")...)
		if waits != 1 {
			t.Errorf("%+v has waited %d times", c, waits)
		}
	}
}

func TestWaitForAHandoverEnds(t *testing.T) {
	n := newFakeNode(t, 0)
	n.own("fenced")
	n.writer.Timeout = time.Millisecond
	if err := n.Do(clientRequest(n, "INCR k")); !isRefusal(err, fsm.ErrMoving.Text) {
		t.Errorf("got %v", err)
	}
	n.expect("0 ", "EXISTS k")
}

func TestCallDoesNotOvertakeOneThatWasTurnedAway(t *testing.T) {
	n := newFakeNode(t, 0)
	n.own("served")
	req := clientRequest(n, "SET k 1", "SET k 2")
	req.Replies = append(req.Replies, command.Moved(fsm.Slot([]byte("k"))))
	if out := n.attemptNext(req); out.kind != answered || texts(req) != movedK+" "+movedK+" " {
		t.Errorf("%v, %q", out, texts(req))
	}
}

// The write has no key, and the other nodes do not know of the read.
func TestTransactionIsTurnedAwayAsAWhole(t *testing.T) {
	for _, early := range []bool{true, false} {
		n := newFakeNode(t, 0)
		n.own("served")
		n.expect("1 ", "INCR other")
		n.beforePropose = func(*fsm.Request) { n.own("away") }
		if early {
			n.own("away")
		}
		req := clientRequest(n, "FLUSHALL", "GET k")
		req.Atomic = true
		if err := n.Do(req); !isRefusal(err, "MOVED 7629") {
			t.Errorf("early %v: %v, %q", early, err, texts(req))
		}
		n.expect("1 ", "EXISTS other")
	}
}

func TestDraftIsNotCommittedToASlotThatMoves(t *testing.T) {
	for after, want := range map[string]string{"served": "1 ", "away": movedK + " "} {
		n := newFakeNode(t, 0)
		n.own("served")
		const members = 5000
		fill := "SADD k"
		for i := range members {
			fill += " member-" + strconv.Itoa(i)
		}
		n.expect(strconv.Itoa(members)+" ", fill)
		waits := 0
		n.beforePropose = func(req *fsm.Request) {
			if string(req.Calls[0].Args[0]) == "COMMITDRAFT" && waits == 0 {
				n.own("fenced")
			}
		}
		n.beforeReceive = func(c <-chan struct{}) {
			if c == n.machine.OwnershipChanged() {
				waits++
				n.own(after)
			}
		}
		n.expect(want, "COPY k {k}2")
		n.own("served")
		n.expect(map[string]string{"served": "1 ", "away": "0 "}[after], "EXISTS {k}2")
		if waits != 1 || n.logged["COPY"] != 0 {
			t.Errorf("%s: waited %d times, and logged %v", after, waits, n.logged)
		}
	}
}
