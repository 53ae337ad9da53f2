package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// undoExec is testExec with two commands that undo what they do. UNDO limit key expire-at sweeps twice, and sets the
// key between that. EXTEND key other changes the expiry times of both, that of the other one thousands of times.
func undoExec(tx *Txn, args [][]byte) resp.Reply {
	switch string(args[0]) {
	case "EXTEND":
		tx.Attempt(func() bool {
			tx.SetExpire(args[1], 0)
			for i := range int64(10_000) {
				tx.SetExpire(args[2], 1000+i)
			}
			return false
		})
		return resp.OK
	case "UNDO":
	default:
		return testExec(tx, args)
	}
	tx.Attempt(func() bool {
		testExec(tx, [][]byte{[]byte("SWEEP"), args[1]})
		testExec(tx, [][]byte{[]byte("SET"), args[2], nil, args[3]})
		testExec(tx, [][]byte{[]byte("SWEEP"), args[1]})
		return false
	})
	return resp.OK
}

// TestSweepsFindEverything has keys whose expiry times change all the time, in databases that are exchanged, and
// in calls that are undone. Sweeps must delete the same keys wherever the rows are: in the batch that is being
// applied, in a buffer or in the engine.
func TestSweepsFindEverything(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	now := int64(1000)
	entry := func(i int) Entry {
		now += rnd.Int64N(20)
		key, at := fmt.Sprintf("k%d", rnd.IntN(40)), now+rnd.Int64N(100)-20
		lines := []string{
			fmt.Sprintf("SET %s v %d", key, at), fmt.Sprintf("SET %s v %d", key, at), fmt.Sprintf("SET %s v 0", key),
			fmt.Sprintf("EXPIRE %s %d", key, at), fmt.Sprintf("EXPIRE %s %d", key, at), "DEL " + key, "INCR " + key,
			fmt.Sprintf("UNDO %d %s %d", rnd.IntN(5), key, at), "SWEEP 1", "SWEEP 3", "SWEEP 1000", "SWAPDB 0 1"}
		if rnd.IntN(50) == 0 {
			lines = []string{"FLUSHDB"}
		}
		var list []Call
		for range 1 + rnd.IntN(4) {
			list = append(list, call(rnd.IntN(2), lines[rnd.IntN(len(lines))]))
		}
		if i%10 == 9 {
			list = append(list, call(0, "SWEEP 1000"))
		}
		return remoteEntry(uint64(i+1), now, list...)
	}
	open := func(bufferBytes int64) *Machine {
		o := testOptions(t, vfs.NewMem())
		o.BufferBytes, o.Exec = bufferBytes, undoExec
		return openMachine(t, o)
	}
	merged := open(0)
	single := open(0)
	flushed := open(0)
	buffers := open(1 << 10)
	for i := 0; i < 3000; {
		var batch []Entry
		for range 10 * (1 + rnd.IntN(5)) {
			batch = append(batch, entry(i))
			i++
		}
		if err := merged.Apply(batch); err != nil {
			t.Fatal(err)
		}
		for j := range batch {
			for _, m := range []*Machine{single, flushed, buffers} {
				if err := m.Apply(batch[j : j+1]); err != nil {
					t.Fatal(err)
				}
			}
			if err := flushed.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		for name, m := range map[string]*Machine{
			"one by one": single, "in the engine": flushed, "small buffers": buffers,
		} {
			if digest(t, m) != digest(t, merged) {
				t.Fatalf("%s: another state after entry %d", name, i)
			}
		}
		for db := range 2 { // the last entry has swept everything
			shown, _ := read(t, merged, 0, db, "KEYS")
			live := strings.Count(shown, "$")
			if keys := merged.store.State().Keyspace.DBs[db].Keys; keys != int64(live) {
				t.Fatalf("%d keys, but %d that have not expired, after entry %d", keys, live, i)
			}
		}
		if merged.ExpireDue(now) || single.ExpireDue(now) {
			t.Fatalf("a sweep would find something after entry %d", i)
		}
		wantDue(t, now, now+rnd.Int64N(50), flushed, merged, single, buffers)
	}
	if merged.Stats().ExpiredKeys < 500 {
		t.Fatal("hardly anything was swept")
	}
}

// wantDue checks that all machines know of keys that expire between now and later, if there are any.
func wantDue(t *testing.T, now, later int64, machines ...*Machine) {
	t.Helper()
	keys, _ := read(t, machines[0], now, 0, "COUNT")
	left, _ := read(t, machines[0], later, 0, "COUNT")
	for i, m := range machines {
		if left != keys && !m.ExpireDue(later) {
			t.Fatalf("machine %d does not know that keys expire between %d and %d", i, now, later)
		}
	}
}

// TestSweepWritesNothing: a sweep leaves what is buffered where it is.
func TestSweepWritesNothing(t *testing.T) {
	m := openMem(t)
	apply(t, m, 1, calls(0, "SET a v 100", "SET b v 0", "SET c v 300")...)
	before := m.store.Writes()
	if got := show(apply(t, m, 200, calls(0, "SWEEP 10", "COUNT")...)...); got != ":1 *2 :2 :1 " {
		t.Errorf("got %q", got)
	}
	if after := m.store.Writes(); after != before {
		t.Errorf("%d writes to the engine", after-before)
	}
}

// TestSweepGoesOn has many keys that expire in one millisecond: a sweep begins behind what earlier ones have deleted,
// whether that is still in a buffer or in the engine.
func TestSweepGoesOn(t *testing.T) {
	m := openMem(t)
	for i := range 100 {
		apply(t, m, 1, call(0, fmt.Sprintf("SET k%d v 10", i)))
	}
	for left := 90; left > 0; left -= 10 {
		apply(t, m, 10, call(0, "SWEEP 10"))
		if left%20 == 0 {
			if err := m.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		it, err := m.store.DB().NewIter(layout.SpaceOptions(layout.TableExpiry, 0))
		if err != nil {
			t.Fatal(err)
		}
		var first layout.ExpiryRow
		if it.First() {
			first, err = layout.SplitExpiryRow(bytes.Clone(it.Key()))
		}
		if err := errors.Join(err, it.Close()); err != nil {
			t.Fatal(err)
		}
		if got := m.env.expiry.Cursors()[0]; got.Compare(first.Bound()) != 0 && left%20 == 0 {
			t.Fatalf("with %d keys left, the next sweep begins at %+v, the first row is %+v", left, got, first)
		}
		if !m.ExpireDue(10) {
			t.Fatalf("nothing is due with %d keys left", left)
		}
	}
	apply(t, m, 10, call(0, "SWEEP 10"))
	if m.ExpireDue(1 << 50) {
		t.Fatal("everything was swept")
	}
}

// TestOutdatedRowsAreNotAllPassed: the engine has many expiry times that the buffer has changed. A key with a short
// life leads neither the sweep nor ExpireDue over all of them, and the one true row among them is still found in time.
func TestOutdatedRowsAreNotAllPassed(t *testing.T) {
	const staleMax = 512 // see expiry.Walk
	const keys, old, kept = 5 * staleMax, 1000, 1000 + 4*staleMax
	o := testOptions(t, vfs.NewMem())
	o.BufferBytes = 64 << 20
	m := openMachine(t, o)
	var before, after []string
	for i := range keys {
		before = append(before, fmt.Sprintf("SET k%d v %d", i, old+i))
		if old+i != kept {
			after = append(after, fmt.Sprintf("SET k%d v 99999", i))
		}
	}
	apply(t, m, 1, calls(0, before...)...)
	if err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	apply(t, m, 2, calls(0, after...)...)
	if m.ExpireDue(old) || m.env.expiry.Earliest(0) > old+1 {
		t.Errorf("ExpireDue has gone as far as %d", m.env.expiry.Earliest(0))
	}
	apply(t, m, old, call(0, fmt.Sprint("SET lock v ", old+5)))
	if got := show(apply(t, m, old+5, call(0, "SWEEP 10"))...); got != ":1 " || m.env.expiry.Cursors()[0].At >= kept {
		t.Errorf("the sweep answers %q, and has gone as far as %d", got, m.env.expiry.Cursors()[0].At)
	}
	for now, sweeps := int64(old+6), 0; now < old+keys; now++ {
		due, got := m.ExpireDue(now), ":0 "
		if due {
			sweeps++
			got = show(apply(t, m, now, call(0, "SWEEP 10"))...)
		}
		if (got == ":1 ") != (now == kept) || m.ExpireDue(now) || sweeps > 2*keys/staleMax {
			t.Fatalf("at %d: due %v, sweep %d answers %q", now, due, sweeps, got)
		}
	}
}

// TestUndoneExpiryIsKnown: a sweep finds a key whose expiry time was changed in the same batch, in a call that was
// undone.
func TestUndoneExpiryIsKnown(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.Exec = undoExec
	m := openMachine(t, o)
	sweep, req := localEntry(3, 20, call(0, "SWEEP 10"))
	if err := m.Apply([]Entry{
		remoteEntry(1, 1, calls(0, "SET a v 10", "SET b v 100")...), remoteEntry(2, 1, call(0, "EXTEND a b")), sweep,
	}); err != nil {
		t.Fatal(err)
	}
	if got := show(req.Replies...); got != ":1 " {
		t.Errorf("%q keys were swept, want 1", got)
	}
}
