package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/settings/dynamic"
)

// logFromNode2 writes a call to the log as node 2 does for a client that waits there.
func (s *blockServer) logFromNode2(form func(fsm.Call, uint64, uint64) fsm.Call, number uint64, call string) string {
	s.t.Helper()
	req := &fsm.Request{Calls: []fsm.Call{form(callOf(call), 2, number)}}
	if err := s.machine.Do(req); err != nil {
		s.t.Fatal(err)
	}
	return string(req.Replies[0].Append(nil, 2))
}

// receive delivers broadcasts from node 2.
func (s *blockServer) receive(words ...string) {
	var messages [][]byte
	for _, w := range words {
		messages = append(messages, append([]byte{nodeinfo.MessageAboutQueue}, w...))
	}
	s.engine.broadcastHandler.Heard(2, messages)
}

// takeBroadcasts returns the broadcasts of this node about its waiters since the last call.
func (s *blockServer) takeBroadcasts() (words []string) {
	s.engine.set(func(*nodeinfo.Status) {
		for _, m := range s.engine.sent {
			if m[0] == nodeinfo.MessageAboutQueue {
				words = append(words, string(m[1:]))
			}
		}
		s.engine.sent = nil
	})
	return words
}

// waiting lists the waiters in the queue of a key, in order.
func (s *blockServer) waiting(key string) string {
	var all []string
	waiters := s.queues.Waiters(0, key)
	for _, w := range waiters {
		if w.Node != 0 {
			all = append(all, fmt.Sprint(w.Node, ":", w.Number))
		} else {
			all = append(all, "here")
		}
	}
	return strings.Join(all, " ")
}

func (s *blockServer) wantWaiting(key, want string) {
	s.t.Helper()
	if got := s.waiting(key); got != want {
		s.t.Errorf("waiters at %s: %q, want %q", key, got, want)
	}
}

// takeDepartures is takeBroadcasts without the question for the waiters of node 2, which is repeated as time passes.
func (s *blockServer) takeDepartures() []string {
	return slices.DeleteFunc(s.takeBroadcasts(), func(word string) bool { return word == `{"Ask":2}` })
}

// pushAfterGrace pushes an element to q, and checks that a client gets it, but only after node 2 has had time to take
// it.
func (s *blockServer) pushAfterGrace(c *client, element string) {
	s.t.Helper()
	begun := time.Now()
	s.do("RPUSH q " + element)
	c.want(array("q", element))
	if took := time.Since(begun); took < dynamic.TurnGrace.Default {
		s.t.Errorf("the element %q was left to the other node for only %v", element, took)
	}
	s.receive(noDepartures)
}

// noDepartures is an answer of node 2 to the question for its waiters. It confirms all that the log has.
const noDepartures = `{"Here":0}`

// If a client of another node is first in the queue, that node serves it. If the node does not, this node
// serves its own clients after a while.
func TestFirstWaiterOfOtherNodeComesFirst(t *testing.T) {
	s := startBlockServer(t)
	// The waiters of a node that has not answered yet are forgotten as soon as nobody waits here.
	s.waiter("BLPOP other 0")
	s.receive(noDepartures)
	s.logFromNode2(command.TryCall, 1, "BLPOP p q 0")
	s.logFromNode2(command.LineUpCall, 2, "BLPOP q 0")
	c := s.waiter("BLPOP q 0")
	s.wantWaiting("q", "2:1 2:2 here")
	s.pushAfterGrace(c, "a")
	s.wantWaiting("q", "2:1 2:2")

	// Node 2 now counts as unresponsive, so its waiters don't delay others until the log has a new call from it.
	c = s.waiter("BLPOP q 0")
	if got := s.logFromNode2(command.TryCall, 1, "BLPOP p q 0"); got != nothing {
		t.Errorf("an attempt without elements returns %q", got)
	}
	s.pushAfterGrace(c, "again")
	c = s.waiter("BLPOP q 0")
	req := &fsm.Request{Calls: []fsm.Call{{Args: [][]byte{[]byte("RPUSH"), []byte("q"), []byte("b"), []byte("c")}},
		command.TryCall(fsm.Call{Args: [][]byte{[]byte("BLPOP"), []byte("p"), []byte("q"), []byte("0")}}, 2, 1),
		command.TryCall(fsm.Call{Args: [][]byte{[]byte("BLPOP"), []byte("q"), []byte("0")}}, 2, 2)}}
	if err := s.machine.Do(req); err != nil {
		t.Fatal(err)
	}
	s.wantWaiting("q", "here")
	s.wantWaiting("p", "")
	s.do("RPUSH q d")
	c.want(array("q", "d"))
}

// When a node reports that the first waiter has left, the next one is served at once.
func TestNextWaiterIsServedAfterDeparture(t *testing.T) {
	s := startBlockServer(t)
	s.logFromNode2(command.TryCall, 1, "BLPOP q 0")
	c := s.waiter("BLPOP q 0")
	s.do("RPUSH q a")
	s.receive(`{"Left":1}`)
	c.want(array("q", "a"))
	s.receive(`{"Left":5}`) // arrives before the entry with its call
	s.logFromNode2(command.TryCall, 5, "BLPOP q 0")
	s.wantWaiting("q", "")
	for _, bad := range []string{
		"", "x", "[]", `{"Left":-1}`, `{"Wait":[{}]}`, `{"Wait":[{"Number":1,"Index":1,"Takes":1,"Kind":99}]}`,
		`{"Wait":[{"Number":1,"Index":1,"Takes":1,"DB":16}]}`, `{"Wait":[{"Number":1,"Index":1,"Takes":1,"DB":-1}]}`,
		`{"Wait":[{"Number":2,"Index":1,"Takes":1,"Keys":null}]}`, `{"Wait":null,"Here":null}`,
	} {
		s.receive(bad)
	}
	s.wantWaiting("q", "")
}

// The departure of a waiter is broadcast only if it was not served. Served calls are in the log.
func TestDepartureIsBroadcast(t *testing.T) {
	s := startBlockServer(t)
	c := s.waiter("BLPOP q 0")
	own := s.queues.LastNumber
	if got := slices.Compact(s.takeBroadcasts()); !slices.Equal(got, []string{`{"Ask":2}`}) {
		t.Errorf("first broadcasts: %q", got)
	}
	s.do("RPUSH q a")
	c.want(array("q", "a"))
	if got := s.takeDepartures(); len(got) > 0 {
		t.Errorf("broadcasts about a client that was served: %q", got)
	}
	s.do("BLPOP q 0.01")
	if got, want := s.takeDepartures(), []string{fmt.Sprintf(`{"Left":%d}`, own())}; !slices.Equal(got, want) {
		t.Errorf("broadcasts after a timeout: %q, want %q", got, want)
	}
	s.waiter("BLPOP q 0").Close()
	want := fmt.Sprintf(`{"Left":%d}`, own())
	eventually(t, "the departure is broadcast", func() bool { return slices.Contains(s.takeBroadcasts(), want) })

	// A call with an uncertain outcome can appear in the log after its client has got an error.
	s.machine.refuse(nodeinfo.ErrUncertain)
	s.do("BLPOP q 0")
	s.machine.refuse(nil)
	call := fsm.Call{Args: [][]byte{[]byte("BLPOP"), []byte("q"), []byte("0")}}
	if err := s.machine.Do(&fsm.Request{Calls: []fsm.Call{command.TryCall(call, 1, own())}}); err != nil {
		t.Fatal(err)
	}
	if got, want := s.takeDepartures(), []string{fmt.Sprintf(`{"Left":%d}`, own())}; !slices.Equal(got, want) {
		t.Errorf("broadcasts %q, want %q", got, want)
	}
}

// A node that has lost broadcasts asks other nodes for their waiters, and restores the order of the queues.
func TestQueueIsRestoredAfterLoss(t *testing.T) {
	t.Parallel()
	s := startBlockServer(t)
	s.logFromNode2(command.TryCall, 1, "BLPOP q 0")
	c := s.waiter("BLPOP q 0")
	s.logFromNode2(command.LineUpCall, 2, "BLMPOP 0 2 p q LEFT COUNT 3")
	s.wantWaiting("q", "2:1 here 2:2")
	s.takeBroadcasts()
	for name, lose := range map[string]func(){
		"a gap":      func() { s.engine.broadcastHandler.Lost(2) },
		"a snapshot": func() { s.machine.observer.Skipped() },
	} {
		lose()
		eventually(t, "it asks for the waiters after "+name, func() bool {
			return slices.Contains(s.takeBroadcasts(), `{"Ask":2}`)
		})
		eventually(t, "the queue has no waiters of node 2 before the answer", func() bool {
			return s.waiting("q") == "here"
		})
		s.receive(`{"Here":9}`, `{"Wait":[{"Number":2,"Index":3,"Turn":1,"Keys":["cA==","cQ=="],"Kind":3,"Takes":3}]}`,
			`{"Wait":[{"Number":1,"Index":1,"Turn":1,"Keys":["cQ=="],"Kind":3,"Takes":1},{"Number":2,"Index":3,"Keys":["cQ=="],"Takes":1}]}`)
		s.wantWaiting("q", "2:1 here 2:2")
		s.wantWaiting("p", "2:2")
	}
	s.logFromNode2(command.LineUpCall, 3, "BLPOP q 0") // the list covers this index, so the client had left before
	s.wantWaiting("q", "2:1 here 2:2")
	s.receive(`{"Here":4}`)
	s.wantWaiting("q", "here")
	s.logFromNode2(command.LineUpCall, 6, "BLPOP q 0")
	s.wantWaiting("q", "here 2:6")
	s.logFromNode2(command.LineUpCall, 7<<32, "BLPOP q 0") // node 2 has restarted
	s.logFromNode2(command.LineUpCall, 6, "BLPOP q 0")
	s.wantWaiting("q", fmt.Sprint("here 2:", 7<<32))
	s.receive(`{"Here":1,"Run":8}`)
	s.wantWaiting("q", "here")
	s.do("RPUSH q a")
	c.want(array("q", "a"))

	// A node understands the list of waiters that it sends.
	s.waiter("BLMPOP 0 2 x y LEFT COUNT 7")
	s.do("XGROUP CREATE s g $ MKSTREAM")
	s.waiter("XREADGROUP GROUP g me BLOCK 0 STREAMS s >")
	s.waiter("XREAD BLOCK 0 STREAMS s $") // has no place in the queue
	s.takeBroadcasts()
	s.receive(`{"Ask":3}`, `{"Ask":1}`)
	told := s.takeBroadcasts()
	s.receive(told...)
	for _, key := range []string{"x", "y", "s"} {
		if got := s.waiting(key); !strings.HasPrefix(got, "here 2:") || strings.Count(got, "2:") != 1 {
			t.Errorf("waiters at %s after reading the list: %q", key, got)
		}
	}
}

// A client that has lined up beside elements gets null only after the clients ahead of it have taken them all.
func TestTimeoutCountsOnlyOnceKeysWereEmpty(t *testing.T) {
	s := startBlockServer(t)
	s.queues.SetGrace(time.Hour)
	s.waiter("BLPOP other 0")
	s.receive(noDepartures)
	s.logFromNode2(command.TryCall, 1, "BLPOP q 0")
	s.do("RPUSH q a b")
	second, third := s.waiter("BLPOP q 0.001"), s.waiter("BLPOP q 0.001")
	s.do("BLPOP empty 0.02") // both deadlines pass
	s.logFromNode2(command.TryCall, 1, "BLPOP q 0")
	second.want(array("q", "b"))
	third.want(nothing)
}

// A client does not line up at a key that has enough for all.
func TestPopFromFullQueueTakesOneEntry(t *testing.T) {
	s := startBlockServer(t)
	s.waiter("BLPOP other 0")
	s.receive(noDepartures)
	s.logFromNode2(command.TryCall, 1, "BLPOP p q 0")
	s.do("RPUSH q" + strings.Repeat(" job", 100))
	before := s.machine.logged()
	got := s.do("BLPOP p q 0")
	if entries := s.machine.logged() - before; got != array("q", "job") || entries != 1 {
		t.Errorf("got %q with %d entries", got, entries)
	}
}
