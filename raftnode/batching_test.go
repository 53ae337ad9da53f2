package raftnode

import (
	"testing"
	"time"
)

const tookTest = time.Millisecond

// batchingTest simulates clients. Every entry is committed after a millisecond.
type batchingTest struct {
	batching
	now time.Duration
}

// entry lets all clients propose, each the time think after its last answer, and commits their entry.
func (w *batchingTest) entry(think time.Duration, clients ...uint64) {
	w.now += think
	w.beginEntry()
	for _, c := range clients {
		w.arrived(c, 100, w.now)
		w.addClient(c)
	}
	w.now += tookTest
	w.entryCommitted(len(clients), 0, tookTest, w.now)
}

func newBatchingTest(t *testing.T) *batchingTest {
	timer := time.NewTimer(time.Hour)
	t.Cleanup(func() { timer.Stop() })
	return &batchingTest{batching: batching{timer: timer}}
}

// An entry waits for the clients that the last one has answered if they are known to reply immediately, but
// only for a limited time.
func TestBatching(t *testing.T) {
	w := newBatchingTest(t)
	all := make([]uint64, 40)
	for i := range all {
		all[i] = uint64(1000 + i)
	}
	if w.entry(0, all...); w.waits(1, w.now) {
		t.Fatal("an entry waits for unknown clients")
	}
	for range 10 {
		w.entry(tookTest, all...)
	}
	for _, c := range []struct {
		waiting int
		after   time.Duration
		want    bool
	}{{1, 0, true}, {38, 1, true}, {39, 2, false}, {1, 3, false}} { // one client may be late; after the limit there is no wait until the next commit
		if got := w.waits(c.waiting, w.now+c.after); got != c.want {
			t.Errorf("%d queued proposals after %v: waiting is %v", c.waiting, c.after, got)
		}
	}
	if w.entry(tookTest, all...); !w.waits(1, w.now+batchWaitFactor*tookTest-1) || w.waits(1, w.now+batchWaitFactor*tookTest) {
		t.Error("the wait is not limited to a multiple of the commit time")
	}
}

// Entries do not wait for clients that send at their own pace, nor for proposals without a client.
func TestBatchingIgnoresSlowClients(t *testing.T) {
	for name, think := range map[string]time.Duration{"slow": batchWaitFactor * tookTest, "fast": tookTest} {
		w := newBatchingTest(t)
		for range 100 {
			w.entry(think, 1, 2, 3, 4)
		}
		if got, want := w.waits(1, w.now), name == "fast"; got != want {
			t.Errorf("%s clients: waiting is %v", name, got)
		}
		for range 100 {
			w.entry(think, 0, 0, 0, 0)
		}
		if name == "slow" && w.waits(1, w.now) {
			t.Error("an entry waits although no client is known")
		}
	}
	w := newBatchingTest(t)
	w.timer = nil
	for range 100 {
		w.entry(0, 1, 2, 3, 4)
	}
	if w.waits(1, w.now) {
		t.Error("an entry waits without a timer")
	}
}

// A single client never has to wait.
func TestBatchingSingleClient(t *testing.T) {
	w := newBatchingTest(t)
	for range 100 {
		if w.entry(0, 7); w.waits(1, w.now) {
			t.Fatal("an entry waits for a single client")
		}
	}
}

// Large proposals do not wait for the other clients.
func TestBatchingEndsAtEnoughBytes(t *testing.T) {
	w := newBatchingTest(t)
	for range 100 {
		w.entry(tookTest, 1, 2, 3, 4)
	}
	w.bytes = 0
	if w.arrived(1, batchEnough-1, w.now); !w.waits(1, w.now) {
		t.Error("an entry does not wait although it has room")
	}
	if w.arrived(2, 1, w.now); w.waits(2, w.now) {
		t.Error("an entry waits although it has enough")
	}
}

// Others learn for how many proposals an entry waits, unless it will be full or is written without waiting.
func TestMissingProposals(t *testing.T) {
	w := newBatchingTest(t)
	for range 200 {
		w.entry(0, 1, 2, 3)
	}
	if n := w.missing.Load(); n != 3 {
		t.Errorf("%d proposals are missing after an entry of three prompt clients", n)
	}
	for slow := 1; slow <= len(w.pace.took); slow++ {
		w.pace.appended(1, 0)
		w.pace.committed(1, paceMax)
		if w.entry(0, 1, 2, 3); (w.missing.Load() == 0) != (slow == len(w.pace.took)) {
			t.Errorf("%d proposals are missing after %d slow commits", w.missing.Load(), slow)
		}
	}
	w.pace = pace{}
	w.arrived(0, batchEnough, w.now)
	if w.entry(0, 1, 2, 3); w.missing.Load() != 0 {
		t.Error("proposals are missing after a full entry")
	}
}

// Two groups of clients take turns, each coming back while the entry of the other is under way. Their ids are as a server
// makes them: the low bits are those of the node.
func TestBatchingTellsClientsApart(t *testing.T) {
	w := newBatchingTest(t)
	groups := [2][]uint64{{1<<13 | 1, 2<<13 | 1}, {3<<13 | 1, 4<<13 | 1}}
	for i := range 200 {
		w.beginEntry()
		for _, c := range groups[i%2] {
			w.addClient(c)
		}
		w.now += tookTest
		for _, c := range groups[1-i%2] {
			w.arrived(c, 100, w.now)
		}
		w.entryCommitted(2, 2, tookTest, w.now)
	}
	if !w.waits(2, w.now) {
		t.Error("the entry of one group does not wait for the other")
	}
}

// Clients that never come back are not remembered for good.
func TestBatchingForgetsClients(t *testing.T) {
	w := newBatchingTest(t)
	for i := range uint64(2 * clientsKept) {
		w.entry(0, 1+i)
	}
	if w.waits(0, w.now) || len(w.lastEntry) > clientsKept+1 {
		t.Errorf("waiting is %v, with %d clients remembered", w.waits(0, w.now), len(w.lastEntry))
	}
}
