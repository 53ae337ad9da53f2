package request

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
)

// lockKey holds a key as another node would do it.
func lockKey(t *testing.T, n *fakeNode, key string) (release func()) {
	t.Helper()
	release, err := n.drafter.lock([]byte(strings.Repeat("x", 26)), []fsm.Watched{{Key: []byte(key)}}, &fsm.Request{})
	if err != nil {
		t.Fatal(err)
	}
	return release
}

// start executes a request. The result has its error.
func start(n *fakeNode, req *fsm.Request) <-chan error {
	done := make(chan error, 1)
	go func() { done <- n.Do(req) }()
	return done
}

// awaitKey waits until a key exists.
func awaitKey(t *testing.T, n *fakeNode, key string) {
	t.Helper()
	for {
		req := clientRequest(n, "EXISTS "+key)
		if err := n.Do(req); err != nil {
			t.Fatal(err)
		}
		if req.Replies[0].Int == 1 {
			return
		}
		runtime.Gosched()
	}
}

func texts(req *fsm.Request) (all string) {
	for _, r := range req.Replies {
		all += fmt.Sprint(r.Text, r.Int, " ")
	}
	return all
}

// TestWritesToHeldKeysWait has a pipeline wait for the key of its second call. Other writes go on, though the limit of
// the data set is small and the pipeline has a large value.
func TestWritesToHeldKeysWait(t *testing.T) {
	n := newFakeNode(t, 0)
	const large = 64 << 10 // the whole margin of maxmemory
	limit := command.SetConfigCall(false, "maxmemory", "1000000", "maxmemory-policy", "allkeys-lru")
	if err := n.Do(&fsm.Request{Calls: []fsm.Call{limit}, Users: fsm.Unchecked}); err != nil {
		t.Fatal(err)
	}
	release := lockKey(t, n, "k")
	req := clientRequest(n, "SET a 1", "APPEND k "+strings.Repeat("v", large), "SET b 1")
	waits := new(phase.Times)
	req.Waits = waits
	done := start(n, req)
	awaitKey(t, n, "a")
	other := clientRequest(n, "SET other 1", "EXISTS b k")
	if err := n.Do(other); err != nil || texts(other) != "OK0 0 " {
		t.Errorf("others: %v, %s", err, texts(other))
	}
	release()
	if err := <-done; err != nil || texts(req) != fmt.Sprintf("OK0 %d OK0 ", large) {
		t.Errorf("%v, %s", err, texts(req))
	}
	if got := waits.Longest(0, phase.Commit); got != phase.LockedKey {
		t.Errorf("the longest phase is %v", got)
	}
}

// TestHoldOfManyKeys has a row of a hold that is as long as the head of a collection, with every letter at the start of
// the random part of its name. If the log refuses a hold, the node gives up.
func TestHoldOfManyKeys(t *testing.T) {
	n := newFakeNode(t, 0)
	keys := slices.Repeat([]fsm.Watched{{Key: []byte("k")}}, 8)
	before := n.machine.Memory().DataBytes
	for _, first := range "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567" {
		release, err := n.drafter.lock(fsm.DraftName(string(first)+strings.Repeat("A", 25)), keys, &fsm.Request{})
		if err != nil || !n.writer.anyLocked() || n.machine.Memory().DataBytes > before+1000 {
			t.Fatalf("%c: %v, anyLocked %v, %d bytes of data",
				first, err, n.writer.anyLocked(), n.machine.Memory().DataBytes)
		}
		release()
	}
	if _, err := n.drafter.lock(fsm.DraftName(strings.Repeat("A", 26)), []fsm.Watched{{DB: -1}},
		nil); !errors.Is(err, errNoDraft) {
		t.Errorf("a refused hold: %v", err)
	}
}

// TestSkipHeld has calls of blocked clients, of which one would write to a locked key.
func TestSkipHeld(t *testing.T) {
	n := newFakeNode(t, 0)
	if err := n.Do(clientRequest(n, "RPUSH list 1 2 3")); err != nil {
		t.Fatal(err)
	}
	defer lockKey(t, n, "k")()
	req := clientRequest(n, "LMOVE list to LEFT LEFT", "LMOVE list k LEFT LEFT", "LMOVE list to LEFT LEFT")
	req.SkipHeld = true
	if err := n.Do(req); err != nil || !req.Held || !req.Replies[1].IsNull() || len(req.Replies) != 3 ||
		string(req.Replies[2].Bytes) != "2" {
		t.Errorf("%v, held %v, replies %v", err, req.Held, req.Replies)
	}
}

// TestLargeCallsWaitForHeldKeys has a large call whose destination is held while another call is being drafted. It must
// not fall back to the log, however often its wait times out.
func TestLargeCallsWaitForHeldKeys(t *testing.T) {
	n := newFakeNode(t, 0)
	members := storeLarge(t, n, "s")
	release := lockKey(t, n, "out")
	other := clientRequest(n, "SUNIONSTORE other s")
	turn, err := n.lane.EnterDraft(other, &other.Calls[0], n.writer.awaitTurn)
	if err != nil {
		t.Fatal(err)
	}
	timeouts := 0
	n.beforeReceive = func(<-chan struct{}) {
		timeouts++
		if timeouts == 4 {
			turn.Leave()
		} else if timeouts == 5 { // the draft has met the hold
			release()
		}
	}
	req := clientRequest(n, "SUNIONSTORE out s")
	if err := n.Do(req); err != nil || req.Replies[0].Int != int64(members) || n.logged["SUNIONSTORE"] != 0 {
		t.Errorf("%v, %s, logged %v", err, texts(req), n.logged)
	}
}

// TestCloseWhileKeysAreHeld closes a node while a request waits for a locked key.
func TestCloseWhileKeysAreHeld(t *testing.T) {
	n := newFakeNode(t, 0)
	defer lockKey(t, n, "k")()
	n.beforeReceive = func(<-chan struct{}) { n.close() }
	if err := n.Do(clientRequest(n, "SET k 1")); !errors.Is(err, nodeinfo.ErrClosed) {
		t.Error(err)
	}
}
