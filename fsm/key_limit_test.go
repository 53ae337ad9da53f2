package fsm

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
)

// TestLongNamesOnDisk: long names have a lookup of their own, which must also find the parts of a value.
func TestLongNamesOnDisk(t *testing.T) {
	tm := newTxnMachine(t, 1<<20)
	tm.o.FS = vfs.NewMem()
	tm.o.Version = gate.ShortKeys - 1
	tm.reopen()
	name := func(last byte) []byte { return append(make([]byte, KeyBytesMax), last) }
	values := map[byte][]byte{'a': []byte("short"), 'b': bytes.Repeat([]byte("v"), layout.LongStringRow)}
	tm.do(func(tx *Txn) {
		tx.Put(name('a'), Row{Kind: String, Value: values['a']})
		tx.Put(name('b'), Row{Kind: String, Value: values['b']})
		tx.SetVersion(gate.ShortKeys)
	})
	tm.reopen()
	tm.read(func(tx *Txn) {
		for last, value := range values {
			if row := tx.Lookup(name(last)); row == nil || !bytes.Equal(row.Value, value) {
				t.Errorf("key %c is missing or has another value", last)
			}
		}
		if tx.Lookup(name('c')) != nil {
			t.Error("a key was found that does not exist")
		}
	})
	tm.do(func(tx *Txn) {
		if !tx.Delete(name('a')) || !tx.Delete(name('b')) || tx.Delete(name('c')) {
			t.Error("the wrong keys were deleted")
		}
	})
	tm.check()
}
