package fsm

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/system/await"
)

// shardMachine is a machine whose calls run the function in run.
type shardMachine struct {
	*Machine
	t   *testing.T
	fs  vfs.FS
	run func(tx *Txn)
}

func newShardMachine(t *testing.T) *shardMachine {
	s := &shardMachine{t: t, fs: vfs.NewMem()}
	s.open()
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func (s *shardMachine) open() {
	m, err := Open(Options{FS: s.fs, Dir: "state", Version: gate.Next, Exec: func(tx *Txn, _ [][]byte) resp.Reply {
		s.run(tx)
		return resp.OK
	}})
	s.Machine = m
	if err != nil {
		s.t.Fatal(err)
	}
}

// log applies an entry with a request of one write, and returns the hash of the state.
func (s *shardMachine) log(e Entry, req *Request, local bool, run func(tx *Txn)) uint64 {
	s.t.Helper()
	s.run = run
	req.Calls = []Call{{Args: [][]byte{{'x'}}}}
	req.Users = Unchecked
	data, _ := SplitRequest(nil, req, req.Atomic)
	e.Position = Position{Index: s.Applied().Index + 1, Term: 1}
	e.Time = 1000
	e.Batches = []Batch{{Payload: data}}
	if local {
		e.Batches[0].Local = req
	}
	if err := s.Apply([]Entry{e}); err != nil {
		s.t.Fatal(err)
	}
	hash, _ := s.Hash(e.Index)
	return hash
}

func (s *shardMachine) write(run func(tx *Txn)) uint64 {
	return s.log(Entry{}, new(Request), true, run)
}

func TestOwnershipIsPartOfTheState(t *testing.T) {
	s := newShardMachine(t)
	o := &Ownership{
		Served:  slots.Range{Last: 99}.Set(),
		Fenced:  slots.Range{Last: 9}.Set(),
		Awaited: slots.Range{First: 200, Last: 201}.Set(),
		Flushed: 7,
		Note:    []byte("a;b"),
	}
	off := s.write((*Txn).noteAllRemoved) // as each change of the ownership does, for watched keys
	changed := s.OwnershipChanged()
	undone := s.write(func(tx *Txn) {
		tx.SetOwnership(o)
		tx.SetHidden(Size{Rows: 1})
		tx.CutOff(errUnitCost)
	})
	if undone != off || s.Ownership() != nil || s.Hidden() != (Size{}) || await.IsClosed(changed) {
		t.Fatal("a change was not undone")
	}
	on := s.write(func(tx *Txn) {
		tx.SetOwnership(o)
		tx.SetHidden(Size{Rows: 3, Expires: 2, Bytes: 1})
	})
	if on == off || s.Ownership() != o || !await.IsClosed(changed) {
		t.Fatal("the change was not published")
	}
	if _, err := s.Check(func() error { return nil }); !errors.As(err, new(*CorruptError)) {
		t.Errorf("hidden rows are missing, and Check returns %v", err)
	}
	changed = s.OwnershipChanged()
	if err := s.Close(); err != nil || !await.IsClosed(changed) {
		t.Fatalf("waiters were not woken: %v", err)
	}
	s.open()
	if got := s.Ownership(); s.write(func(*Txn) {}) != on || got.Served != o.Served || string(got.Note) != "a;b" {
		t.Errorf("after a restart, the shard serves %s and hides %+v", got.Served, s.Hidden())
	}
	if s.write(func(tx *Txn) { tx.SetOwnership(nil) }) != off {
		t.Error("the hash still has the ownership")
	}
}

func TestReplicasAgreeOnTheSlotOfATransaction(t *testing.T) {
	one := slots.Range{First: 300, Last: 300}.Set()
	for name, c := range map[string]struct {
		Ownership
		runs, waits bool
	}{
		"served": {Ownership{Served: one}, true, false}, "away": {Ownership{}, false, false},
		"fenced": {Ownership{Served: one, Fenced: one}, false, true}, "awaited": {Ownership{Awaited: one}, false, true},
	} {
		for _, local := range []bool{true, false} {
			s := newShardMachine(t)
			ran := false
			req := &Request{Atomic: true, Slot: 300, HasSlot: true}
			s.write(func(tx *Txn) { tx.SetOwnership(&c.Ownership) })
			s.log(Entry{}, req, local, func(*Txn) { ran = true })
			if _, moved := MovedSlot(&req.Refusal); ran != c.runs ||
				local && (req.Moving != c.waits || moved != (name == "away")) {
				t.Errorf("%s, local %v: ran %v, waits %v, refusal %q", name, local, ran, req.Moving, req.Refusal.Text)
			}
		}
	}
}

func TestReplicasAgreeOnWritesAfterRedirect(t *testing.T) {
	for version, overtakes := range map[uint32]bool{gate.OrderedMessages - 1: true, gate.OrderedMessages: false} {
		for _, local := range []bool{true, false} {
			ran := false
			m, err := Open(Options{FS: vfs.NewMem(), Dir: "state", Version: version,
				Exec: func(tx *Txn, args [][]byte) resp.Reply {
					if string(args[0]) == "moved" {
						tx.CutOff(Moved(1))
					}
					ran = true
					return resp.OK
				}})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = m.Close() })
			req := &Request{Users: Unchecked, Calls: []Call{
				{Args: [][]byte{[]byte("moved")}},
				{Args: [][]byte{[]byte("served")}},
			}}
			var batch Batch
			batch.Payload, _ = SplitRequest(nil, req, false)
			if local {
				batch.Local = req
			}
			entry := Entry{Position: Position{Index: 1, Term: 1}, Time: 1000, Batches: []Batch{batch}}
			if err := m.Apply([]Entry{entry}); err != nil {
				t.Fatal(err)
			}
			if ran != overtakes || local && req.Postponed == overtakes {
				t.Errorf("version %d, local %v: ran %v, postponed %v", version, local, ran, req.Postponed)
			}
		}
	}
}

func TestSuccessorIsSuspended(t *testing.T) {
	s, key := newShardMachine(t), []byte("k")
	s.write(func(tx *Txn) {
		tx.SetOwnership(&Ownership{Served: slots.All.Set()})
		tx.Put(key, Row{Kind: String, ExpireAt: 500})
	})
	req := new(Request)
	s.log(Entry{Succeeds: true}, req, true, func(tx *Txn) { tx.Lookup(key) })
	if req.Replies[0].Text != ErrSuspended.Text {
		t.Errorf("got %q", req.Replies[0].Text)
	}
	s.write(func(tx *Txn) { tx.Sweep(10, true) })
	if s.Stats().DB[0].Keys != 1 || s.ExpireDue(1000) {
		t.Error("the expired key was deleted, or sweeps are due although they find nothing")
	}
}

// The rows of an entry are read ahead in the state before the entry, which may not serve their slots yet.
func TestReadAheadOfSlotsThatAreNotServed(t *testing.T) {
	s := newShardMachine(t)
	s.write(func(tx *Txn) { tx.SetOwnership(&Ownership{}) })
	s.env.panicked = func(cause any, _ []byte) { t.Errorf("a lookup was refused: %#v", cause) }
	looked := false
	p := s.ahead.prefetcher
	p.predict = func([][]byte) []Prefetch {
		return []Prefetch{func(tx *Txn) { looked = tx.Peek([]byte("key")) == nil }}
	}
	entry, _ := localEntry(s.Applied().Index+1, 1, call(0, "LOOK"))
	p.round(p.queue(callsOf([]Entry{entry})), true)
	if !looked {
		t.Error("the key was not looked up")
	}
}
