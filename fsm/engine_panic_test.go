package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/debug"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/redis/resp"
	"redoubt/internal/storage/engine"
)

// TestEnginePanicStopsTheNode checks that a panic that is about the files of one node is never an answer, not even that
// of a command that catches all panics.
func TestEnginePanicStopsTheNode(t *testing.T) {
	for name, use := range map[string]func(*Txn){
		"lookup":  func(tx *Txn) { tx.Lookup([]byte("a")) },
		"replace": func(tx *Txn) { tx.Put([]byte("a"), Row{Kind: String}) },
		"scan":    func(tx *Txn) { tx.Scan(0, func([]byte, *Row) bool { return true }) },
		"random":  func(tx *Txn) { tx.RandomKey(1 << 63) },
		"expiry":  func(tx *Txn) { tx.walkPending(0, layout.MaxExpiry, func(int64, []byte) bool { return true }) },
	} {
		for _, together := range []bool{false, true} {
			o := testOptions(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileReadAt && bytes.Contains(debug.Stack(), []byte("executor.execute")) {
					// Not in the background.
					panic("on purpose")
				}
				return nil
			})))
			o.Exec = func(tx *Txn, args [][]byte) resp.Reply {
				if string(args[0]) != "USE" {
					return testExec(tx, args)
				}
				defer func() { _ = recover() }()
				use(tx)
				return resp.OK
			}
			m := openColdMachine(t, o)
			req := &Request{Calls: calls(0, "USE")}
			e := remoteEntry(2, 1)
			e.Batches = []Batch{{Payload: AppendRequest(nil, req), Local: req}}
			if together {
				e.Batches[0].Payload = transactionPayload(req)
			}
			if err := m.Apply([]Entry{e}); !errors.As(err, new(*engine.PanicError)) {
				t.Errorf("%s, together %v: Apply returns %v", name, together, err)
			}
			_ = m.Close() // returns the same error
		}
	}
}

// openColdMachine returns a machine that has its keys in files only, and in more blocks than it reads at its start.
func openColdMachine(t *testing.T, o Options) *Machine {
	t.Helper()
	m := openMachine(t, o)
	list := calls(0, "SET a 1 5000")
	for i := range 2000 {
		list = append(list, call(0, fmt.Sprintf("SET key%d value 5000", i)))
	}
	apply(t, m, 1, list...)
	if err := errors.Join(m.Flush(), m.Close()); err != nil {
		t.Fatal(err)
	}
	return openMachine(t, o)
}

// TestPanicInAnotherPebble: a command of a program may use Pebble for its own ends. Its panics are those of any
// command.
func TestPanicInAnotherPebble(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.Exec = func(*Txn, [][]byte) resp.Reply {
		var none *pebble.DB
		return resp.NewBool(none.NewSnapshot() != nil)
	}
	if got := apply(t, openMachine(t, o), 1, calls(0, "OWN")...); got[0].Text != errUnitPanic.Text {
		t.Errorf("got %s", show(got...))
	}
}
