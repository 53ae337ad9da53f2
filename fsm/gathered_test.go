package fsm

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/gate"
	"redoubt/internal/resp"
)

// TestLargeReadsTakeTurns: reads that each stay within the bound do not keep their elements at the same time.
func TestLargeReadsTakeTurns(t *testing.T) {
	const readers = 8
	var running atomic.Int32
	var begun sync.WaitGroup
	begun.Add(readers)
	o := testOptions(t, vfs.NewMem())
	o.Version, o.Exec = gate.Next, func(tx *Txn, _ [][]byte) resp.Reply {
		begun.Done()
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
