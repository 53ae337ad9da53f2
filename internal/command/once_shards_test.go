package command

import (
	"encoding/json"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// TestDelayedTickets repeats a call with its first ticket after each event by which a shard may have forgotten it.
func TestDelayedTickets(t *testing.T) {
	r := shard.Record{Self: 2, Owned: slots.All.Set(), Map: shard.Map{HomeCatalog: true}}
	m := newMachine(t, Spec{Name: "RECORD", Arity: 1, Flags: Write, Run: func(tx *fsm.Txn, _ [][]byte) resp.Reply {
		note, _ := json.Marshal(r)
		tx.SetOwnership(&fsm.Ownership{Served: r.Owned, Note: note})
		return resp.OK
	}})
	key := []byte("\x00s")
	once := func(asked shard.Moment, born uint64, want resp.Reply) {
		t.Helper()
		ticket := append(appendNumbers([]byte{ticketMark}, asked.Sweeps, asked.Moves, born, 0, 0), key...)
		got := m.request("ONCE", "s", "1", string(ticket), "INCR", "t")
		if got.Text != want.Text || got.Int != want.Int {
			t.Fatalf("got %q, want %q", got.Append(nil, 2), want.Append(nil, 2))
		}
	}
	sweep := func(ended ...shard.SessionID) {
		m.expect(shard.StepCommand+" SWEEP "+string(shard.Call(&shard.Sweep{Ended: ended}).Args[2]), "+OK")
	}
	first, moved := r.Moment(), Moved(tagSlot.First)
	m.expect("RECORD", "+OK", "ONCE s 1 0 INCR t", "-"+moved.Text)
	once(first, 5, resp.NewInt(1))
	sweep()
	once(first, 5, resp.NewInt(1))
	sweep(shard.SessionID{Key: key, Born: 5})
	m.expect("SESSION COUNT", ":0")
	once(first, 5, moved)

	second := shard.Moment{Sweeps: 1}
	once(second, 7, resp.NewInt(2))
	sweep(shard.SessionID{Key: key, Born: 5})
	once(second, 6, errNoSession)
	r.In = shard.Incoming{Move: 1, Phase: shard.Mine}
	m.expect("RECORD", "+OK")
	once(second, 7, resp.NewInt(2))
	r.In.Range = tagSlot
	m.expect("RECORD", "+OK")
	once(second, 7, moved)
}
