package replica

import (
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
)

// TestStuckEntryIsNamed applies three entries at once, of which the second takes very long. That one is named, once.
// When it ends after all, the state on the disk has it before it is acknowledged, so that it can't be passed over.
func TestStuckEntryIsNamed(t *testing.T) {
	t.Parallel()
	begun, end := make(chan struct{}), make(chan struct{})
	r := openReplica(t, command.Spec{
		Name:  "FOREVER",
		Arity: 1,
		Flags: command.Write,
		Func: func(*command.Tx, [][]byte) resp.Reply {
			close(begun)
			<-end
			return resp.OK
		},
	})
	core, logged := observer.New(zap.WarnLevel)
	w := Watchdog{Replica: r, Logger: zap.New(core)}
	w.Check(0)
	w.Check(2 * stuckAfter)

	at, _ := r.State()
	var entries []raftnode.Entry
	for i, c := range []fsm.Call{call("SET", "before", "1"), call("FOREVER"), call("SET", "after", "1")} {
		payload := fsm.AppendRequest(nil, &fsm.Request{Calls: []fsm.Call{c}, Users: fsm.Unchecked})
		entries = append(entries, raftnode.Entry{
			Index:     at.Index + 1 + uint64(i),
			Term:      at.Term,
			Proposals: []raftnode.Committed{{Payload: payload}},
		})
	}
	stuck := entries[1].Index
	done := make(chan error)
	go func() { done <- r.Apply(entries) }()
	<-begun
	w.Check(2 * stuckAfter)
	w.Check(3*stuckAfter - 1)
	if early := logged.TakeAll(); len(early) > 0 {
		t.Errorf("too early: %v", early)
	}
	w.Check(3 * stuckAfter)
	w.Check(9 * stuckAfter)
	if told := logged.TakeAll(); len(told) != 1 || told[0].ContextMap()["entry"] != stuck {
		t.Errorf("entry %d is being executed, and the log says %v", stuck, told)
	}

	close(end)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if durable := r.Durable().Index; durable < stuck {
		t.Errorf("entry %d is acknowledged and can be passed over: the state on the disk ends at %d", stuck, durable)
	}
	w.Check(10 * stuckAfter)
	w.Check(20 * stuckAfter)
	if told := logged.TakeAll(); len(told) != 1 || !strings.Contains(told[0].Message, "has resumed") {
		t.Errorf("the entry has ended, and the log says %v", told)
	}
}

// TestReplacedStateIsFreed: when a snapshot takes the place of the state, nothing keeps the old one, which has
// a cache as large as the new one's.
func TestReplacedStateIsFreed(t *testing.T) {
	r := openReplica(t)
	dir := r.dir.Path("copy")
	if _, err := r.Checkpoint(dir); err != nil {
		t.Fatal(err)
	}
	old := weak.Make(r.Machine())
	if err := r.Restore(dir); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(30 * time.Second); old.Value() != nil; time.Sleep(10 * time.Millisecond) {
		runtime.GC()
		if time.Now().After(deadline) {
			t.Fatal("the old state is still in memory")
		}
	}
	runtime.KeepAlive(r)
}

// TestReceivedTablesAreVerified copies a table through TransferFS, intact and with a flipped bit.
func TestReceivedTablesAreVerified(t *testing.T) {
	r := openReplica(t)
	fs, dir := r.TransferFS(), r.dir.Path(r.Name())
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	name := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".sst") })]
	from, err := fs.Open(fs.PathJoin(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	table, err := io.ReadAll(from)
	if err != nil {
		t.Fatal(err)
	}
	for flipped := range byte(2) {
		table[10] ^= flipped
		to, err := fs.Create(r.dir.Path(name), vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		_, err = to.Write(slices.Clone(table))
		if err := errors.Join(err, to.Close()); (err != nil) != (flipped == 1) {
			t.Errorf("%d flipped bits: %v", flipped, err)
		}
	}
}

func TestLongPayloadIsNotKeptTwice(t *testing.T) {
	for size, want := range map[int]int{100: 100, 1 << 20: 0} {
		local := &raftnode.Proposal{Payload: make([]byte, size), Context: &fsm.Request{}}
		committed := []raftnode.Committed{{Payload: make([]byte, size), Local: local}}
		entries := new(entryBuffer).convert([]raftnode.Entry{{Proposals: committed}})
		if logged := len(entries[0].Batches[0].Payload); logged != size || local.Size() != want {
			t.Errorf("of %d bytes, the entry has %d and the proposal %d", size, logged, local.Size())
		}
	}
}

// TestFlushAfterSlowEntries checks that little is left to replay after calls that take long, however short they are in
// the log.
func TestFlushAfterSlowEntries(t *testing.T) {
	r := openReplica(t)
	at, _ := r.State()
	payload := fsm.AppendCalls(nil, []fsm.Call{call("SET", "k", "v")})
	if err := r.Apply([]raftnode.Entry{
		{Index: at.Index + 1, Term: at.Term, Proposals: []raftnode.Committed{{Payload: payload}}},
	}); err != nil {
		t.Fatal(err)
	}
	for spent, want := range []uint64{at.Index, at.Index + 1} {
		r.unflushed.Store(int64(spent) * int64(flushAfter))
		if err := r.FlushIfDue(); err != nil || r.Durable().Index != want {
			t.Errorf("durable up to %d, want %d: %v", r.Durable().Index, want, err)
		}
	}
}

type noObserver struct{}

func (noObserver) Wants() fsm.Wants     { return fsm.Wants{} }
func (noObserver) Applied(*fsm.Effects) {}
func (noObserver) Skipped()             {}

// openReplica returns the replica of a new single node, in memory.
func openReplica(t *testing.T, own ...command.Spec) *Replica {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	table, err := command.NewTable(own...)
	check(err)
	dir, err := datadir.Open(vfs.NewMem(), func() uint64 { return 1 }, datadir.Options{Root: "data", NodeID: 1})
	check(err)
	meta, err := raftnode.InitialMembership(1, []raftnode.Member{{ID: 1, RaftAddr: "127.0.0.1:1"}})
	check(err)
	r := New(dir, fsm.Options{Exec: table.Exec, Observer: noObserver{}, Logger: zap.NewNop().Sugar()}, table.Newest(),
		func(time.Duration) {})
	check(r.Load(meta))
	t.Cleanup(func() { check(errors.Join(r.Close(), dir.Close())) })
	return r
}

func call(words ...string) fsm.Call {
	var c fsm.Call
	for _, w := range words {
		c.Args = append(c.Args, []byte(w))
	}
	return c
}
