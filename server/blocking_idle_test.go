package server

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
)

// startIdleServer starts a server whose clients wait without log entries.
func startIdleServer(t *testing.T) *blockServer {
	t.Helper()
	s := startBlockServer(t)
	s.apply(command.SetVersionCall(gate.UnloggedWaits))
	return s
}

// apply logs a call that no client of this node has made.
func (s *blockServer) apply(call fsm.Call) {
	if err := s.machine.Do(&fsm.Request{Calls: []fsm.Call{call}}); err != nil {
		s.t.Error(err)
	}
}

func callOf(line string) (call fsm.Call) {
	for word := range strings.FieldsSeq(line) {
		call.Args = append(call.Args, []byte(word))
	}
	return call
}

// announceFromNode2 reports a client of node 2 that has found the list q empty in the present state.
func (s *blockServer) announceFromNode2(number uint64, at time.Time) {
	s.receive(fmt.Sprintf(`{"New":true,"Wait":[{"Number":%d,"Index":%d,"Turn":%d,"Keys":[%q],"Kind":%d,"Takes":1}]}`,
		number, s.machine.logged(), at.UnixMicro(), base64.StdEncoding.EncodeToString([]byte("q")), fsm.List))
}

func TestIdleWaitersLogNothing(t *testing.T) {
	s := startIdleServer(t)
	first, second := s.waiter("BRPOP q 0"), s.waiter("BLMOVE q done LEFT LEFT 0")
	for _, call := range []string{
		"BLPOP k 0.001", "BRPOP k q 0.001", "BLMOVE k l LEFT LEFT 0.001", "BRPOPLPUSH q l 0.001",
		"BLMPOP 0.001 1 k LEFT", "BZPOPMIN k 0.001", "BZPOPMAX k 0.001", "BZMPOP 0.001 1 k MAX",
	} {
		if got := s.do(call); got != nothing || s.machine.logged() != 1 {
			t.Fatalf("%s: %q after %d entries", call, got, s.machine.logged())
		}
	}
	s.do("RPUSH q a b c")
	first.want(array("q", "c"))
	second.want("$1\r\na\r\n")
	latest := s.machine.latestReads.Load()
	if got := s.do("BLPOP q 0"); got != array("q", "b") || s.machine.logged() != 4 ||
		s.machine.latestReads.Load() != latest {
		t.Errorf("a call that finds an element takes one entry and no read barrier: %q after %d entries",
			got, s.machine.logged())
	}
	s.waiter("BLPOP " + strings.Repeat("k", 10_000) + " 0")
	if s.machine.logged() != 5 {
		t.Error("a long call was broadcast instead of logged")
	}
}

// A null reply needs a linearizable read, also for a client that reads locally.
func TestIdleWaiterSeesAcknowledgedPush(t *testing.T) {
	s := startIdleServer(t)
	c := s.dial(t)
	c.call("READONLY")
	push := func() { s.apply(callOf("RPUSH q a")) }
	s.machine.catchUp.Store(&push)
	if got := c.call("BLPOP", "q", "0.001"); got != array("q", "a") {
		t.Errorf("got %q", got)
	}
}

func TestIdleWaitersGetErrors(t *testing.T) {
	s := startIdleServer(t)
	s.do("SET string x")
	s.do("XGROUP CREATE s g $ MKSTREAM")
	s.do("XGROUP CREATECONSUMER s g me")
	for call, want := range map[string]string{
		"BLPOP k string 0": "-WRONGTYPE", "BLPOP k 9223372036854775": "-ERR timeout is out of range",
		"XREADGROUP GROUP other me BLOCK 0 STREAMS s >": "-NOGROUP",
		"XREADGROUP GROUP g me BLOCK 0 STREAMS s $":     "-ERR The $ ID",
		"XREADGROUP GROUP g me BLOCK 0 STREAMS s 0":     "*1\r\n",
	} {
		if got := s.do(call); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q", call, got)
		}
	}
	s.apply(callOf("FOLLOWBEGIN source:6379 1 false"))
	if got := s.do("BLPOP k 0"); !strings.HasPrefix(got, "-READONLY") {
		t.Errorf("while the cluster follows a server: %q", got)
	}
}

// The seen-times of idle consumers are logged together, and bring back no consumer that was deleted.
func TestIdleConsumersShareEntries(t *testing.T) {
	s := startIdleServer(t)
	const consumers = 20
	s.do("XGROUP CREATE s g $ MKSTREAM")
	c := s.dial(t)
	readAll := func() {
		for i := range consumers {
			if got := c.call("XREADGROUP", "GROUP", "g", fmt.Sprint("c", i), "BLOCK", "1", "STREAMS", "s",
				">"); got != nothing {
				t.Fatalf("got %q", got)
			}
		}
	}
	seenTimes := func() (times []int64) {
		for _, rest := range strings.Split(c.call("XINFO", "STREAM", "s", "FULL"), "seen-time\r\n:")[1:] {
			at, _ := strconv.ParseInt(rest[:strings.Index(rest, "\r")], 10, 64)
			times = append(times, at)
		}
		return times
	}
	readAll() // creates the consumers
	s.do("SET time passes")
	created, before := slices.Max(seenTimes()), s.machine.logged()
	for range 5 {
		readAll()
	}
	s.do("XGROUP DELCONSUMER s g c7")
	eventually(t, "all seen-times rise", func() bool { return slices.Min(seenTimes()) > created })
	if entries, left := s.machine.logged()-before, len(seenTimes()); entries > 10 || left != consumers-1 {
		t.Errorf("%d calls took %d entries, and %d consumers are left", 5*consumers, entries, left)
	}
}

func TestAnnouncedWaitersKeepTheirOrder(t *testing.T) {
	s := startIdleServer(t)
	s.waiter("BLPOP other 0")
	s.receive(noDepartures)
	early := time.Now().Add(-time.Hour)
	s.logFromNode2(command.TryCall, 1, "BLPOP q 0")
	s.waiter("BLPOP q 0")
	s.announceFromNode2(2, early) // its broadcast is late
	s.wantWaiting("q", "2:1 2:2 here")
	s.announceFromNode2(3, time.Now().Add(time.Hour)) // the clock of node 2 is ahead
	s.waiter("BLPOP q 0")
	s.logFromNode2(command.LineUpCall, 4, "BLPOP q 0")
	s.announceFromNode2(5, early) // it has seen a later state
	s.wantWaiting("q", "2:1 2:2 here 2:3 here 2:4 2:5")

	s.do("RPUSH p a")
	s.logFromNode2(command.TryCall, 6, "BLPOP p q 0")
	s.announceFromNode2(6, early) // the log has served it already
	s.receive(`{"Left":3}`)
	s.wantWaiting("q", "2:1 2:2 here here 2:4 2:5")

	// A node understands what it announces, and forgets it when the node falls silent.
	s.takeBroadcasts()
	s.waiter("BLMPOP 0 2 x y LEFT COUNT 7")
	s.receive(s.takeDepartures()...)
	if got := s.waiting("y"); !strings.Contains(got, "2:") {
		t.Errorf("waiters at y: %q", got)
	}
	s.do("SET index rises")
	s.announceFromNode2(1<<63, early)
	s.engine.broadcastHandler.Lost(2)
	eventually(t, "the waiters of node 2 are dropped", func() bool { return s.waiting("q") == "here here" })
}

// A client that needs more elements than there are waits without a log entry, and holds up nobody behind it.
func TestWaitForSeveralElements(t *testing.T) {
	s := startIdleServer(t)
	s.do("RPUSH q a")
	three := s.waiter("BLMOVEM q done LEFT RIGHT 0 EXACTLY 3 BULK")
	if got := s.do("BLMOVEM q done LEFT RIGHT 0.001 EXACTLY 2 OBO"); got != nothing || s.machine.logged() != 2 {
		t.Errorf("%q after %d entries", got, s.machine.logged())
	}
	s.receive(fmt.Sprintf(`{"New":true,"Wait":[{"Number":1,"Index":1,"Keys":["cQ=="],"Kind":%d,"Needs":9,"Takes":9}]}`,
		fsm.List))
	if got := s.do("BLPOP q 0"); got != array("q", "a") {
		t.Errorf("got %q", got)
	}
	chained := s.waiter("BLMOVEM done last RIGHT RIGHT 0 COUNT 9 OBO")
	s.do("RPUSH q b c")
	s.do("RPUSH q d e")
	three.want(array("b", "c", "d"))
	chained.want(array("d", "c", "b"))
}

func TestReleaseWakesClaimingReader(t *testing.T) {
	s := startIdleServer(t)
	for _, call := range []string{
		"XGROUP CREATE s g 0 MKSTREAM", "XADD s 1 f v", "XADD s 2 f v", "XREADGROUP GROUP g a CLAIM 0 STREAMS s >",
		"XDEL s 1",
	} {
		s.do(call)
	}
	s.waiter("XREADGROUP GROUP g plain BLOCK 0 STREAMS s >")
	claiming := s.waiter("XREADGROUP GROUP g b CLAIM 3600000 BLOCK 0 STREAMS s >")
	s.do("XNACK s g FAIL IDS 1 1")
	s.do("XNACK s g FAIL IDS 1 2")
	if got := claiming.reply(); !strings.Contains(got, "2-0") {
		t.Errorf("got %q", got)
	}
}
