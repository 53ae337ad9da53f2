package fsm

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

func TestExpiredKeysAreGone(t *testing.T) {
	m := openMem(t)
	apply(t, m, 100, calls(0, "SET a v 200", "SET b v 0")...)
	got := show(apply(t, m, 199, calls(0, "GET a", "EXPIRE b 300", "AT b")...)...)
	if want := "$1 v :1 :300 "; got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
	got = show(apply(t, m, 200, calls(0, "GET a", "COUNT", "KEYS", "DEL a", "EXPIRE a 900")...)...)
	if want := "$-1 *2 :1 :1 *1 $1 b :0 :0 "; got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
	got = show(apply(t, m, 300, calls(0, "SET b again 0", "AT b", "COUNT")...)...)
	if want := "+OK :0 *2 :1 :0 "; got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
	if m.ExpireDue(1 << 40) {
		t.Fatal("nothing has an expiry time any more")
	}
	apply(t, m, 300, calls(0, "SET c v -5", "SET d v 299")...)
	wantRead(t, m, 0, 0, "GET c", "$-1 ")
	wantRead(t, m, 0, 0, "GET d", "$-1 ")
	wantRead(t, m, 0, 0, "COUNT", "*2 :1 :0 ")
}

// TestReadsWaitForTheLogTime reads with a local clock that is ahead of the log. A key has expired only when
// the log says so.
func TestReadsWaitForTheLogTime(t *testing.T) {
	m := openMem(t)
	apply(t, m, 100, calls(0, "SET a v 200", "SET b v 0")...)
	apply(t, m, 100, calls(1, "SET other v 0")...)
	for _, line := range []string{"GET a", "KEYS", "COUNT", "RANDOMKEY", "SCAN 0 100"} {
		if _, agree := read(t, m, 199, 0, line); agree {
			t.Errorf("%s wants agreement before the key is due", line)
		}
		if _, agree := read(t, m, 200, 0, line); !agree {
			t.Errorf("%s decided by the local clock", line)
		}
		if _, agree := read(t, m, 0, 0, line); agree {
			t.Errorf("%s wants agreement without a clock", line)
		}
	}
	wantRead(t, m, 200, 0, "GET b", "$1 v ")
	wantRead(t, m, 200, 1, "COUNT", "*2 :1 :0 ")
	wantRead(t, m, 150, 0, "NOW", ":150 ")
	wantRead(t, m, 50, 0, "NOW", ":100 ")

	apply(t, m, 200)
	wantRead(t, m, 200, 0, "GET a", "$-1 ")
	wantRead(t, m, 200, 0, "COUNT", "*2 :1 :0 ")
	// A leader whose clock is behind does not bring a key back.
	apply(t, m, 120, calls(0, "NOW", "GET a")...)
	wantRead(t, m, 0, 0, "NOW", ":200 ")
	wantRead(t, m, 120, 0, "GET a", "$-1 ")
}

// TestSweep deletes expired keys in the order of their times, across databases and restarts.
func TestSweep(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	m := openMachine(t, o)
	if m.ExpireDue(1 << 50) {
		t.Fatal("an empty machine has something due")
	}
	for i := range 10 { // later keys expire earlier; they are in two databases
		apply(t, m, 1, call(i%2, fmt.Sprintf("SET k%d v %d", i, 1000-i*10)))
	}
	for now, want := range map[int64]bool{909: false, 910: true, 5000: true} {
		if m.ExpireDue(now) != want {
			t.Errorf("due at %d: %v", now, !want)
		}
	}
	// k9 (910) to k6 (940) have expired. The oldest three are deleted first. A new key in the same batch
	// expired before them, and k8 has lost its expiry time.
	apply(t, m, 905, calls(0, "EXPIRE k8 0")...)
	got := show(apply(t, m, 940, calls(0,
		"SWEEP 0", "SET early v 905", "SWEEP 3", "SWEEP 3", "SWEEP 3", "COUNT")...)...)
	if want := ":0 +OK :3 :1 :0 *2 :4 :3 "; got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
	if st := m.Stats(); st.ExpiredKeys != 4 || st.DB[0].Keys != 4 || st.DB[1].Keys != 3 {
		t.Fatalf("%+v", st)
	}
	if m.ExpireDue(949) || !m.ExpireDue(950) {
		t.Fatal("k5 is due at 950")
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m = openMachine(t, o)
	if m.ExpireDue(949) || !m.ExpireDue(950) {
		t.Fatal("k5 is due at 950, also after a restart")
	}
	apply(t, m, 5000, calls(0, "SWEEP 100", "COUNT")...)
	wantRead(t, m, 0, 0, "COUNT", "*2 :1 :0 ")
	wantRead(t, m, 0, 1, "COUNT", "*2 :0 :0 ")
	if m.ExpireDue(1 << 50) {
		t.Fatal("everything was swept")
	}
}

// TestSweepSeesTheBatchItIsIn applies the same entries in one batch and in twenty. Sweeps must delete the
// same keys.
func TestSweepSeesTheBatchItIsIn(t *testing.T) {
	a, b := openMem(t), openMem(t)
	var entries []Entry
	for i := range 20 {
		entries = append(entries, remoteEntry(uint64(i+1), int64(100+i),
			call(0, fmt.Sprintf("SET k%d v %d", i, 110+i%7)), call(0, "SWEEP 1"), call(i%2, "SWAPDB 0 1")))
	}
	if err := a.Apply(entries); err != nil {
		t.Fatal(err)
	}
	for i := range entries {
		if err := b.Apply(entries[i : i+1]); err != nil {
			t.Fatal(err)
		}
	}
	if digest(t, a) != digest(t, b) {
		t.Fatal("one batch and twenty give different states")
	}
	if a.Stats().ExpiredKeys == 0 {
		t.Fatal("nothing was swept")
	}
}

// Counting walks all expired keys, and must not keep sweeps and other writes waiting meanwhile.
func TestCountOfExpiredKeysLetsWritesPass(t *testing.T) {
	m := openMem(t)
	apply(t, m, 1, calls(0, "SET a v 5", "SET b v 0")...)
	apply(t, m, 10, calls(0, "SET c v 0")...)
	readWith(t, m, func(tx *Txn) resp.Reply {
		if n := tx.Count(0); n != 2 || !tx.rows.Detached() {
			t.Errorf("%d keys were counted, detached: %v", n, tx.rows.Detached())
		}
		return resp.OK
	})
}

func TestAverageTTL(t *testing.T) {
	tm := newTxnMachine(t, 64<<20)
	tm.doAt(1000, func(tx *Txn) {
		for i := range 4 * ttlSample { // a fourth does not expire, the others in 1, 2 or 3 seconds
			row := Row{Kind: String}
			if i%4 > 0 {
				row.ExpireAt = 1000 + 1000*int64(i%4)
			}
			tx.putRow(fmt.Append(nil, i), row)
		}
	})
	if dbs := tm.m.Stats().DB; dbs[0].AverageTTL < 1900 || dbs[0].AverageTTL > 2100 || dbs[1].AverageTTL != 0 {
		t.Errorf("averages of %d and %d ms, want about 2000 and 0", dbs[0].AverageTTL, dbs[1].AverageTTL)
	}
	tm.doAt(1500, func(tx *Txn) { tx.putRow([]byte("later"), Row{Kind: String}) })
	if got := tm.m.Stats().DB[0].AverageTTL; got < 1400 || got > 1600 {
		t.Errorf("an average of %d ms half a second later, want about 1500", got)
	}
}

// TestSweepsAlwaysGetOn has more expired than a unit may change, in each way that takes bytes. Every sweep deletes
// something, and ends soon after it has changed enough.
func TestSweepsAlwaysGetOn(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	const count, size, due = 100, 100 << 10, 2000
	long := func(i int) []byte { return append(fmt.Append(nil, i), make([]byte, size)...) }
	expiringField := func(tx *Txn, key string, field, value []byte) {
		h := openHash(tx, key)
		h.Set([]byte("stays"), nil)
		h.Set(field, value)
		h.SetExpiry(field, due)
		h.Save()
	}
	for name, add := range map[string]func(tx *Txn, i int){
		"names of keys": func(tx *Txn, i int) { tx.Put(long(i), Row{Kind: String, ExpireAt: due}) },
		"databases": func(tx *Txn, i int) {
			tx.Use(i % Databases)
			tx.Put(long(i), Row{Kind: String, ExpireAt: due})
		},
		"names of hashes": func(tx *Txn, i int) { expiringField(tx, string(long(i)), []byte("f"), nil) },
		"names of fields": func(tx *Txn, i int) { expiringField(tx, "h", long(i), nil) },
	} {
		t.Run(name, func(t *testing.T) {
			tm := newTxnMachine(t, 64<<20)
			tm.doAt(1000, func(tx *Txn) {
				tx.SetVersion(gate.BoundedChores)
				for i := range count {
					add(tx, i)
				}
			})
			for left := count; left > 0; {
				swept := 0
				tm.doAt(due, func(tx *Txn) {
					tx.unit.bytesMax = size / 2 // as if the keys were written under a larger bound
					swept = tx.Sweep(512, true)
					if held := tx.changes.Charged(); held > sweepBytesMax*3/2 {
						t.Errorf("a sweep has changed %d bytes", held)
					}
				})
				if swept == 0 || swept*size > sweepBytesMax+size {
					t.Fatalf("a sweep has deleted %d of %d", swept, left)
				}
				left -= swept
			}
			tm.check()
			if tm.m.ExpireDue(due) {
				t.Error("something is still due")
			}
		})
	}
}

// TestBufferKnowsFirstExpiry checks that the first expiry time is known, whether its row is in a buffer or
// in the engine.
func TestBufferKnowsFirstExpiry(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	m := openMachine(t, o)
	apply(t, m, 1, calls(0, "SET late v 5000")...)
	if err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	if m.ExpireDue(100) || !m.ExpireDue(5000) {
		t.Fatal("the engine's only key is due at 5000")
	}
	apply(t, m, 1, calls(0, "SET early v 50")...)
	if m.ExpireDue(49) || !m.ExpireDue(50) {
		t.Fatal("the buffer's only key is due at 50")
	}
}
