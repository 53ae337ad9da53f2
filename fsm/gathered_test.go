package fsm

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// TestLargeReadsTakeTurns: reads that each stay within the bound do not keep their elements at the same time.
func TestLargeReadsTakeTurns(t *testing.T) {
	const readers = 8
	var running atomic.Int32
	var begun sync.WaitGroup
	var runs atomic.Int32
	begun.Add(readers)
	o := testOptions(t, vfs.NewMem())
	o.Version, o.Exec = gate.Next, func(tx *Txn, _ [][]byte) resp.Reply {
		if runs.Add(1) <= readers { // a read that has to wait runs twice
			begun.Done()
		}
		gathered := tx.Gather()
		gathered.Add(tx.UnitBytes() / 2)
		defer running.Add(-1)
		together := running.Add(1)
		begun.Wait()
		runtime.Gosched() // lets the other reads in, if they may enter
		return resp.NewInt(int64(together))
	}
	m := openMachine(t, o)
	var reads sync.WaitGroup
	for range readers {
		reads.Go(func() {
			req := &Request{Users: Unchecked, Calls: []Call{{Args: [][]byte{[]byte("SORT")}, Read: true}}}
			if _, err := m.Read(req, 0); err != nil || req.Replies[0].Int != 1 {
				t.Errorf("%v reads ran together, %v", req.Replies, err)
			}
		})
	}
	reads.Wait()
}

// TestReadsTakeTheTurnUnasked: commands that count no memory are large all the same if they load a long row, or work
// long while memory is short.
func TestReadsTakeTheTurnUnasked(t *testing.T) {
	tm, short := newTxnMachine(t, 1<<20), false
	tm.o.FS = vfs.NewMem()
	tm.o.Version = gate.Next
	tm.o.MemoryShort = func() bool { return short }
	tm.reopen()
	tm.do(func(tx *Txn) {
		tx.Put([]byte("long"), Row{Kind: String, Value: make([]byte, 3<<20)})
		tx.Put([]byte("brief"), Row{Kind: String, Value: make([]byte, 100)})
	})
	tm.reopen()
	for _, c := range []struct {
		key          string
		cost         int64
		short, large bool
	}{
		{"long", 0, false, true},
		{"brief", 0, true, false},
		{"brief", attachedCostMax, false, false},
		{"brief", attachedCostMax, true, true},
	} {
		short = c.short
		large := false
		tm.read(func(tx *Txn) {
			tx.Lookup([]byte(c.key))
			tx.AddCost(c.cost)
			large = tx.replies.seat != nil
		})
		if large != c.large || len(tm.m.env.largeReads.slow) != 0 {
			t.Errorf("%+v: the read had the turn: %v; turns left: %d", c, large, len(tm.m.env.largeReads.slow))
		}
	}
}

// TestLargeReadsGiveUpWithoutMemory: small reads and writes do not, and the seat is released.
func TestLargeReadsGiveUpWithoutMemory(t *testing.T) {
	exhausted := true
	o := testOptions(t, vfs.NewMem())
	o.Version = gate.Next
	o.MemoryExhausted = func(int64) bool { return exhausted }
	o.Exec = func(tx *Txn, args [][]byte) resp.Reply {
		megabytes, _ := ParseInt(args[1])
		gathered := tx.Gather()
		for range megabytes {
			gathered.Add(1 << 20)
		}
		tx.BoundReply(int64(len(args)-2) * 100 << 20)
		return resp.OK
	}
	m := openMachine(t, o)
	for _, line := range []string{"COUNT 100", "COUNT 9", "COUNT 0 reply"} {
		if got, _ := read(t, m, 0, 0, line); !strings.HasPrefix(got, "-ERR this node has too little memory") {
			t.Errorf("%s: got %q", line, got)
		}
	}
	wantRead(t, m, 0, 0, "COUNT 8", "+OK ")
	if got := show(apply(t, m, 1, Call{Args: [][]byte{[]byte("SORTSTORE"), []byte("100")}})...); got != "+OK " {
		t.Errorf("a write got %q", got)
	}
	exhausted = false
	wantRead(t, m, 0, 0, "COUNT 100", "+OK ")
}
