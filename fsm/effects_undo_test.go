package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// causeEffects has an effect of every kind, in a database of its own. TestUndoneCallsHaveNoEffects fails for a field of
// Effects that it leaves out.
func causeEffects(tx *Txn, db int) {
	name := fmt.Append(nil, "name", db)
	tx.Use(db)
	tx.FlushDB(db)
	tx.Put(name, Row{Kind: String})
	tx.Notify(EventString, "set", name)
	tx.Publish(name, name)
	tx.PublishShard(name, name)
	tx.NoteWait(WaitEvent{Number: uint64(db)})
	tx.SetUser(string(name), name, true)
	if db == 2 { // the last calls of the entry, since a shard refuses keys in this database
		o := &Ownership{}
		o.Placement = &slots.Placement{}
		tx.SetOwnership(o)
	}
}

// undoings are the ways in which what run has done is undone.
var undoings = map[string]func(tx *Txn, run func()){
	"attempt": func(tx *Txn, run func()) {
		tx.Attempt(func() bool {
			run()
			return false
		})
	},
	"outer attempt": func(tx *Txn, run func()) {
		tx.Attempt(func() bool {
			tx.Attempt(func() bool {
				run()
				return true
			})
			return false
		})
	},
	"try": func(tx *Txn, run func()) {
		tx.Try(func() {
			run()
			panic("on purpose")
		})
	},
	"panic": func(_ *Txn, run func()) {
		run()
		panic("on purpose")
	},
	"bound": func(tx *Txn, run func()) {
		run()
		tx.CutOff(errUnitCost)
	},
	"hold": func(tx *Txn, run func()) {
		run()
		tx.CutOff(errLocked)
	},
}

// effectFields is an Observer that has a text for each field of Effects.
type effectFields map[string]string

func (effectFields) Wants() Wants { return Wants{Keys: true, Messages: true} }

func (effectFields) Skipped() {}

func (f effectFields) Applied(e *Effects) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Effects]()) {
		value := reflect.ValueOf(e).Elem().FieldByIndex(field.Index).Interface()
		if users, ok := value.(*Users); ok && users != nil {
			value = []any{users.Version, users.Changes, users.Rows()}
		}
		f[field.Name] += fmt.Sprint(value)
	}
}

// effectsAfterOthers applies an entry in which one client causes effects, and another one makes a request. It returns
// what the observer has seen, and the hash of the state.
func effectsAfterOthers(t *testing.T, req *Request, exec func(tx *Txn, args [][]byte)) (effectFields, uint64) {
	t.Helper()
	seen, o := effectFields{}, testOptions(t, vfs.NewMem())
	o.Observer, o.Version = seen, gate.Next
	o.Exec = func(tx *Txn, args [][]byte) resp.Reply {
		if string(args[0]) == "FIRST" {
			tx.ks.Settings.Events = EventKeyspace | EventKeyevent | EventString | EventNew | EventKeyMiss
			causeEffects(tx, 1)
		} else {
			exec(tx, args)
		}
		return resp.OK
	}
	m := openMachine(t, o)
	m.ownership.update(&Ownership{Served: slots.All.Set()}) // so that slots can leave
	e, first := localEntry(1, 1, call(0, "FIRST"))
	first.Client = 1
	req.Client = 2
	req.Users = Unchecked
	payload, _ := SplitRequest(nil, req, req.Atomic)
	e.Batches = append(e.Batches, Batch{Payload: payload, Local: req})
	if err := m.Apply([]Entry{e}); err != nil {
		t.Fatal(err)
	}
	hash, _ := m.Hash(1)
	return seen, hash
}

// TestUndoneCallsHaveNoEffects: subscribers, blocked clients, caches of clients and logins learn nothing of what was
// undone, and all of what came before it in the entry.
func TestUndoneCallsHaveNoEffects(t *testing.T) {
	one := func() *Request { return &Request{Calls: calls(0, "SECOND")} }
	want, wantHash := effectsAfterOthers(t, one(), func(*Txn, [][]byte) {})
	kept, _ := effectsAfterOthers(t, one(), func(tx *Txn, _ [][]byte) { causeEffects(tx, 2) })
	// The first client has set LastMessage already, and the other two need a home shard and Redis replicas.
	unchanged := []string{"LastMessage", "Home", "Replicated"}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Effects]()) {
		if kept[field.Name] == want[field.Name] && !slices.Contains(unchanged, field.Name) {
			t.Errorf("causeEffects does not change Effects.%s, so nothing shows that Txn.rollback restores it",
				field.Name)
		}
	}
	check := func(name string, req *Request, exec func(*Txn, [][]byte)) {
		got, hash := effectsAfterOthers(t, req, exec)
		for field := range want {
			if got[field] != want[field] {
				t.Errorf("%s: Effects.%s is %s, want %s", name, field, got[field], want[field])
			}
		}
		if hash != wantHash {
			t.Errorf("%s: the state has changed", name)
		}
	}
	for name, undo := range undoings {
		check(name, one(), func(tx *Txn, _ [][]byte) { undo(tx, func() { causeEffects(tx, 2) }) })
	}
	transaction := &Request{Calls: calls(0, "WRITE", "GET missing", "FAIL"), Atomic: true}
	check("transaction", transaction, func(tx *Txn, args [][]byte) {
		switch string(args[0]) {
		case "WRITE":
			causeEffects(tx, 2)
		case "GET":
			tx.NotifyKeyMiss(args[1]) // of a read between writes, which only this node executes
		default:
			tx.CutOff(errUnitCost)
		}
	})
}
