package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/redis/resp"
)

// testExec is a small command set that reaches most methods of Txn.
func testExec(tx *Txn, args [][]byte) resp.Reply {
	number := func(i int) int64 {
		n, err := strconv.ParseInt(string(args[i]), 10, 64)
		if err != nil {
			tx.Fail(err)
		}
		return n
	}
	switch string(args[0]) {
	case "GET":
		if row := tx.Lookup(args[1]); row != nil {
			return resp.NewBulk(row.Value)
		}
		return resp.Nil
	case "SET": // key value expire-at
		tx.Put(args[1], Row{Kind: String, Value: args[2], ExpireAt: number(3)})
		return resp.OK
	case "INCR":
		row, n := tx.Lookup(args[1]), int64(0)
		next := Row{Kind: String}
		if row != nil {
			n, _ = strconv.ParseInt(string(row.Value), 10, 64)
			next = *row
		}
		next.Value = strconv.AppendInt(nil, n+1, 10)
		tx.Put(args[1], next)
		return resp.NewInt(n + 1)
	case "RANDSET":
		tx.Rand()
		tx.Put(args[1], Row{Kind: String, Value: strconv.AppendUint(nil, tx.Rand(), 10)})
		return resp.OK
	case "DEL":
		return resp.NewBool(tx.Delete(args[1]))
	case "EXPIRE":
		return resp.NewBool(tx.SetExpire(args[1], number(2)))
	case "AT":
		if row := tx.Lookup(args[1]); row != nil {
			return resp.NewInt(row.ExpireAt)
		}
		return resp.NewInt(-2)
	case "FLUSHDB":
		tx.FlushDB(tx.DB())
		return resp.OK
	case "SWAPDB":
		tx.SwapDB(int(number(1)), int(number(2)))
		return resp.OK
	case "SWEEP":
		return resp.NewInt(int64(tx.Sweep(int(number(1)), true)))
	case "COUNT":
		return resp.ArrayOf(resp.NewInt(tx.Count(tx.DB())), resp.NewInt(countExpires(tx)))
	case "NOW":
		return resp.NewInt(tx.Now())
	case "RANDOMKEY":
		return resp.NewBulk(tx.RandomKey(tx.Rand()))
	case "KEYS":
		return resp.BulkArray(scanKeys(tx, 0))
	case "SCAN": // cursor count
		var keys []string
		left := number(2)
		next := tx.Scan(uint64(number(1)), func(key []byte, _ *Row) bool {
			keys = append(keys, string(key))
			left--
			return left > 0
		})
		return resp.ArrayOf(resp.NewInt(int64(next)), resp.BulkArray(keys))
	}
	tx.Fail(fmt.Errorf("unknown command %q", args[0]))
	return resp.Reply{}
}

func scanKeys(tx *Txn, cursor uint64) (keys []string) {
	tx.Scan(cursor, func(key []byte, row *Row) bool {
		keys = append(keys, string(key))
		return true
	})
	slices.Sort(keys)
	return keys
}

// reads are the commands of testExec that change nothing.
var reads = []string{"GET", "AT", "COUNT", "NOW", "RANDOMKEY", "KEYS", "SCAN", "WATCH"}

// call returns the call of a line such as "SET key value 0" on a database.
func call(db int, line string) Call {
	var args [][]byte
	for word := range strings.SplitSeq(line, " ") {
		args = append(args, []byte(word))
	}
	return Call{DB: db, Args: args, Read: slices.Contains(reads, string(args[0]))}
}

func calls(db int, lines ...string) (list []Call) {
	for _, line := range lines {
		list = append(list, call(db, line))
	}
	return list
}

// remoteEntry returns an entry as it arrives at nodes that did not propose it.
func remoteEntry(index uint64, time int64, list ...Call) Entry {
	return Entry{
		Position: Position{Index: index, Term: 1},
		Time:     time,
		Seed:     index * 77,
		Batches:  []Batch{{Payload: AppendCalls(nil, list)}},
	}
}

// localEntry returns an entry as it arrives at the node that has proposed it.
func localEntry(index uint64, time int64, list ...Call) (Entry, *Request) {
	e := remoteEntry(index, time, list...)
	req := &Request{Calls: list}
	e.Batches[0].Local = req
	return e, req
}

type testLogger struct{ t testing.TB }

func (l testLogger) Infof(string, ...any) {}

func (l testLogger) Errorf(format string, args ...any) { l.t.Logf(format, args...) }

func (l testLogger) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func testOptions(t testing.TB, fs vfs.FS) Options {
	return Options{FS: fs, Dir: "state", CacheBytes: 1 << 20, RowInfoBytes: 1 << 20, MemTableBytes: 256 << 10,
		Exec: testExec, Logger: testLogger{t}}
}

func openMachine(t testing.TB, o Options) *Machine {
	t.Helper()
	m, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil && !errors.Is(err, ErrClosed) {
			t.Error(err)
		}
	})
	return m
}

func openMem(t testing.TB) *Machine { return openMachine(t, testOptions(t, vfs.NewMem())) }

// apply runs calls as the next entry of a machine and returns their replies.
func apply(t failer, m *Machine, time int64, list ...Call) []resp.Reply {
	t.Helper()
	e, req := localEntry(m.Applied().Index+1, time, list...)
	if err := m.Apply([]Entry{e}); err != nil {
		t.Fatal(err)
	}
	return req.Replies
}

// failer is the common part of *testing.T, *testing.B and *rapid.T.
type failer interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// read runs one read call and returns its reply as text.
func read(t failer, m *Machine, now int64, db int, line string) (text string, agree bool) {
	t.Helper()
	req := &Request{Calls: calls(db, line)}
	agree, err := m.Read(req, now)
	if err != nil {
		t.Fatal(err)
	}
	if agree {
		return "", true
	}
	return show(req.Replies...), false
}

// show returns replies in RESP2, with spaces for line ends.
func show(replies ...resp.Reply) string {
	var out []byte
	for _, r := range replies {
		out = r.Append(out, 2)
	}
	return string(bytes.ReplaceAll(out, []byte("\r\n"), []byte(" ")))
}

func wantRead(t failer, m *Machine, now int64, db int, line, want string) {
	t.Helper()
	got, agree := read(t, m, now, db, line)
	if agree || got != want {
		t.Fatalf("%s on %d: got %q (agree %v), want %q", line, db, got, agree, want)
	}
}

func digest(t failer, m *Machine) uint64 {
	t.Helper()
	d, err := m.Digest()
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// txnMachine runs functions as commands.
type txnMachine struct {
	t    failer
	o    Options
	m    *Machine
	call func(tx *Txn)
	open func() *Machine
}

func newTxnMachine(t testing.TB, cacheBytes int64) *txnMachine {
	tm := &txnMachine{t: t, o: testOptions(t, vfs.NewMem())}
	tm.o.CacheBytes = cacheBytes
	tm.o.BufferBytes = 64 << 10
	tm.o.Exec = func(tx *Txn, _ [][]byte) resp.Reply {
		tm.call(tx)
		return resp.OK
	}
	tm.open = func() *Machine { return openMachine(t, tm.o) }
	tm.m = tm.open()
	return tm
}

// do runs f as the only call of the next entry.
func (tm *txnMachine) do(f func(tx *Txn)) {
	tm.t.Helper()
	tm.doAt(1, f)
}

// doAt is do for an entry with a time.
func (tm *txnMachine) doAt(time int64, f func(tx *Txn)) {
	tm.t.Helper()
	tm.call = f
	apply(tm.t, tm.m, time, call(0, "F"))
}

// read runs f as a read.
func (tm *txnMachine) read(f func(tx *Txn)) {
	tm.t.Helper()
	tm.call = f
	if _, err := tm.m.Read(&Request{Calls: []Call{{Args: [][]byte{[]byte("F")}, Read: true}}}, 0); err != nil {
		tm.t.Fatal(err)
	}
}

// reopen closes the machine and opens it again.
func (tm *txnMachine) reopen() {
	tm.t.Helper()
	if err := tm.m.Close(); err != nil {
		tm.t.Fatal(err)
	}
	tm.m = tm.open()
}

// hash returns the hash of the present state.
func (tm *txnMachine) hash() uint64 {
	hash, _ := tm.m.Hash(tm.m.Applied().Index)
	return hash
}

// check compares all rows with the sums of their databases.
func (tm *txnMachine) check() {
	tm.t.Helper()
	checkRows(tm.t, tm.m)
}

// pages returns how many pages of collections the engine has.
func (tm *txnMachine) pages() (n int) {
	tm.t.Helper()
	if err := tm.m.store.WriteBuffers(true); err != nil {
		tm.t.Fatal(err)
	}
	it, err := tm.m.store.DB().NewIter(nil)
	if err != nil {
		tm.t.Fatal(err)
	}
	defer it.Close()
	for ok := it.SeekGE([]byte{layout.TablePage}); ok && it.Key()[0] == layout.TablePage; ok = it.Next() {
		n++
	}
	return n
}

// usageTick is the resolution of Machine.SetClock, in milliseconds.
const usageTick = 100

// liveHeap returns the bytes of the reachable objects.
func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// skipIfShort skips a long test that runs on one goroutine.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow, and not about concurrency")
	}
}

// countExpires returns how many of the keys that Count counts have an expiry time.
func countExpires(tx *Txn) int64 {
	dropped := tx.droppedForCounts()
	until := tx.ExpiredUntil()
	if dropped.Len() > 0 {
		until = layout.MaxExpiry
	}
	_, expires := tx.ks.Visible(tx.DB())
	return expires - tx.countExpiring(until, func(key []byte, at int64) bool {
		return tx.visibilityOfKey(key, at, dropped) != visible
	})
}
