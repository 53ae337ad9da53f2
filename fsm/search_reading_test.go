package fsm

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/search/index"
)

// withLongDocument returns a machine on which a read of the key "long" needs the turn.
func withLongDocument(t *testing.T) *txnMachine {
	tm := newTxnMachine(t, 1<<20)
	tm.o.FS = vfs.NewMem()
	tm.o.Version = gate.Next
	tm.reopen()
	tm.do(func(tx *Txn) { tx.Put([]byte("long"), Row{Kind: String, Value: make([]byte, 3<<20)}) })
	tm.reopen()
	return tm
}

// search runs f as the only call of a request, and returns the text of the reply.
func (tm *txnMachine) search(req *Request, f func(index.Reading)) string {
	tm.t.Helper()
	tm.call = func(tx *Txn) { f(tx.Searching().(index.Reading)) }
	req.Calls = []Call{{Args: [][]byte{[]byte("F")}, Read: true}}
	if _, err := tm.m.Read(req, 0); err != nil {
		tm.t.Fatal(err)
	}
	return req.Replies[0].Text
}

// resume runs f on the snapshot of a search whose call has ended.
func (tm *txnMachine) resume(req *Request, f func(index.Reading)) error {
	var reading index.Reading
	var snapshot index.Snapshot
	tm.search(req, func(r index.Reading) { reading, snapshot = r, r.Keep(func() {}) })
	defer snapshot.Close()
	return snapshot.Resume(func() { f(reading) })
}

func TestResumedSearchTakesTheTurn(t *testing.T) {
	tm, during := withLongDocument(t), 0
	err := tm.resume(&Request{}, func(r index.Reading) {
		r.Document([]byte("long"))
		during = len(tm.m.env.largeReads.slow)
	})
	if after := len(tm.m.env.largeReads.slow); err != nil || during != 1 || after != 0 {
		t.Errorf("%d turns were taken, and %d kept: %v", during, after, err)
	}
}

func TestTimeoutEndsTheWaitForTheTurn(t *testing.T) {
	tm := withLongDocument(t)
	tm.m.env.largeReads.slow <- struct{}{}
	req := &Request{Clock: func() int64 { return 7 }}
	req.Timer = func(nanos int64) (<-chan struct{}, func()) {
		if nanos != int64(time.Millisecond) {
			t.Errorf("the timer is set to %d ns", nanos)
		}
		expired := make(chan struct{})
		close(expired)
		return expired, func() {}
	}
	load := func(r index.Reading) {
		r.SetTimeout(1)
		r.Document([]byte("long"))
	}
	if got := tm.search(req, load); got != errSearchTimeout.Text {
		t.Errorf("a call: %s", got)
	}
	if err := tm.resume(req, load); err == nil || err.Error() != errSearchTimeout.Text {
		t.Errorf("a page: %v", err)
	}
	if len(tm.m.env.largeReads.slow) != 1 {
		t.Error("the turn of another read was released")
	}
}

func TestTimeoutContinuesAfterTheWait(t *testing.T) {
	tm := withLongDocument(t)
	tm.m.env.largeReads.slow <- struct{}{}
	var now time.Duration
	got := tm.search(&Request{Clock: func() int64 { return int64(now) }}, func(r index.Reading) {
		if now == 0 {
			defer func() { <-tm.m.env.largeReads.slow }()
		}
		r.SetTimeout(time.Hour.Milliseconds())
		now += 40 * time.Minute
		r.Document([]byte("long"))
		r.AddCost(clockCheckCost)
	})
	if got != errSearchTimeout.Text || now != 80*time.Minute {
		t.Errorf("after %v: %s", now, got)
	}
}

func TestResumedSearchEndsWithItsClient(t *testing.T) {
	tm := newTxnMachine(t, 1<<20)
	err := tm.resume(&Request{Abandoned: func() bool { return true }}, func(r index.Reading) {
		r.AddCost(endCheckCost)
	})
	if err == nil || err.Error() != errSearchEnded.Text {
		t.Errorf("got %v", err)
	}
}
