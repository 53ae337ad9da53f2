package fsm

import (
	"testing"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
)

// TestLongValueStaysInItsEntry: the state shares the memory of a long value with the log, as long as it has the value.
func TestLongValueStaysInItsEntry(t *testing.T) {
	m := openMem(t)
	e, _ := localEntry(1, 1, Call{
		Args: [][]byte{[]byte("SET"), []byte("k"), make([]byte, payload.LongArgMin), []byte("0")},
	})
	if err := m.Apply([]Entry{e}); err != nil {
		t.Fatal(err)
	}
	row := m.store.Buffered(m.store.State().Keyspace.DBs[0].Space, layout.KeyHash([]byte("k")), []byte("k")).Row
	data := e.Batches[0].Payload
	if &row.Value[payload.LongArgMin-1] != &data[len(data)-3] { // the last argument takes two bytes
		t.Error("the value was copied")
	}
	if m.applier.tx.entry.lasting != nil {
		t.Error("the value stays in memory after the state has dropped it")
	}
}
