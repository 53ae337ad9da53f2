package fsm

import (
	"bytes"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/slotcopy"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// test/suites/compat has the test of moves under random commands.

// movedRange is the range that the tests move. It has the hash tag {b}.
var movedRange = slots.Range{First: 0, Last: slots.Count/2 - 1}

// migrationMachine is a txnMachine with sharding on.
type migrationMachine struct {
	*txnMachine
	effects effectCounter
}

type effectCounter struct{ changed, messages int }

func (*effectCounter) Wants() Wants { return Wants{Keys: true, Messages: true} }
func (*effectCounter) Skipped()     {}
func (c *effectCounter) Applied(e *Effects) {
	c.changed, c.messages = c.changed+len(e.Changed), c.messages+len(e.Messages)
}

func newMigrationMachine(t testing.TB, halvings uint8, served slots.Set) *migrationMachine {
	h := &migrationMachine{txnMachine: &txnMachine{t: t, o: testOptions(t, vfs.NewMem())}}
	h.o.Version = gate.Shards
	h.o.Halvings = halvings
	h.o.Observer = &h.effects
	h.o.MemTableBytes = 16 << 20
	h.o.Panicked = func(cause any, stack []byte) { t.Errorf("panic: %v\n%s", cause, stack) }
	h.o.Exec = func(tx *Txn, _ [][]byte) resp.Reply {
		h.call(tx)
		return resp.OK
	}
	h.m = openMachine(t, h.o)
	h.serve(served, Size{})
	return h
}

func (h *migrationMachine) serve(served slots.Set, hidden Size) {
	h.do(func(tx *Txn) {
		tx.SetOwnership(&Ownership{Served: served})
		tx.SetHidden(hidden)
	})
}

func (h *migrationMachine) snapshot() *SlotSnapshot {
	s, err := h.m.SnapshotSlots()
	if err != nil {
		h.t.Fatal(err)
	}
	return s // Machine.Close releases it
}

// take imports a piece, and undoes it after an error.
func (h *migrationMachine) take(piece []byte) (err error) {
	h.do(func(tx *Txn) {
		if err = tx.Import(movedRange, piece); err != nil {
			tx.CutOff(resp.NewError("ERR refused"))
		}
	})
	return err
}

// export returns the pieces of a round over movedRange.
func (h *migrationMachine) export(r Round) (pieces [][]byte, tally Tally, s *SlotSnapshot) {
	r.Range, s = movedRange, h.snapshot()
	tally, err := s.Export(r, func(piece []byte) error {
		pieces = append(pieces, bytes.Clone(piece))
		return nil
	})
	if err != nil {
		h.t.Fatal(err)
	}
	return pieces, tally, s
}

// copyTo makes a round, and returns the bytes of its pieces.
func (h *migrationMachine) copyTo(target *migrationMachine, r Round) (sent int, s *SlotSnapshot) {
	h.t.Helper()
	pieces, tally, s := h.export(r)
	for _, piece := range pieces {
		sent += len(piece)
		if len(piece) > 2*slotcopy.PieceBytes+1024 {
			h.t.Fatalf("a piece of %d bytes", len(piece))
		}
		if err := target.take(piece); err != nil {
			h.t.Fatal(err)
		}
	}
	if got := target.m.Hidden(); got != tally.Target {
		h.t.Fatalf("the target has %+v, want %+v", got, tally.Target)
	}
	return sent, s
}

func setFields(tx *Txn, key string, from, to int, value []byte) {
	h := tx.Hash([]byte(key), tx.Lookup([]byte(key)))
	for i := from; i < to; i++ {
		h.Set(fmt.Append(nil, "field", i), value)
	}
	h.SetExpiry([]byte("field0"), 50_000)
	h.Save()
}

func TestMigrationOfLargeValues(t *testing.T) {
	source, target := newMigrationMachine(t, 0, slots.All.Set()), newMigrationMachine(t, 0, slots.Set{})
	long := make([]byte, 2*layout.LongRow)
	_, _ = rand.NewChaCha8([32]byte{}).Read(long) // never fails
	var version uint64
	source.do(func(tx *Txn) {
		tx.RaiseVersion(1000)
		tx.Put([]byte("{b}string"), Row{Kind: String, Value: long, ExpireAt: 7000})
		setFields(tx, "{b}hash", 0, 5000, []byte("value"))
		setFields(tx, "{b}hash", 0, 1, long)
		tx.AddToDraft([]byte("{b}draft"), [][]byte{[]byte("unfinished")})
		version = tx.Lookup([]byte("{b}string")).Version
	})
	target.do(func(tx *Txn) { tx.ks.Settings.Events = ^EventClass(0) })
	_, first := source.copyTo(target, Round{Shift: 100})
	source.do(func(tx *Txn) { setFields(tx, "{b}hash", 77, 78, []byte("other")) })
	if sent, _ := source.copyTo(target, Round{Shift: 100, Since: first, Last: true}); sent > 4096 {
		t.Errorf("a change of one field has sent %d bytes", sent)
	}
	target.check()
	if target.effects != (effectCounter{}) || target.m.Hidden().Rows != 2 {
		t.Errorf("effects %+v and hidden rows %+v, want no effects and two rows", target.effects, target.m.Hidden())
	}
	target.serve(movedRange.Set(), Size{})
	target.read(func(tx *Txn) {
		if row := tx.Lookup([]byte("{b}string")); !bytes.Equal(row.Value, long) || row.Version != version ||
			row.ExpireAt != 7100 {
			t.Errorf("the string has %d bytes, version %d and expiry time %d",
				len(row.Value), row.Version, row.ExpireAt)
		}
		h := tx.Hash([]byte("{b}hash"), tx.Lookup([]byte("{b}hash")))
		value, _ := h.Get([]byte("field0"))
		changed, _ := h.Get([]byte("field77"))
		if at, _ := h.Expiry([]byte("field0")); !bytes.Equal(value, long) ||
			string(changed) != "other" || at != 50_100 {
			t.Errorf("the fields have %d bytes and %q, and expire at %d", len(value), changed, at)
		}
	})
	target.doAt(50_100, func(tx *Txn) {
		if swept := tx.Sweep(10, true); swept != 2 {
			t.Errorf("swept %d, want the string and a field", swept)
		}
	})
}

func TestMigrationOfLongName(t *testing.T) {
	source, target := newMigrationMachine(t, 0, slots.All.Set()), newMigrationMachine(t, 0, slots.Set{})
	key := append([]byte("{b}"), make([]byte, KeyBytesMax)...)
	source.do(func(tx *Txn) { tx.Put(key, Row{Kind: String, Value: []byte("1")}) })
	target.do(func(tx *Txn) { tx.SetVersion(gate.ShortKeys) })
	pieces, _, _ := source.export(Round{Last: true})
	for _, piece := range pieces {
		if err := target.take(piece); err != nil {
			t.Fatal(err)
		}
	}
	target.serve(movedRange.Set(), Size{})
	target.read(func(tx *Txn) {
		if tx.Lookup(key) == nil {
			t.Error("the key is missing")
		}
	})
}

func putKeys(h *migrationMachine, count int, value []byte) {
	for first := 0; first < count; first += 1000 {
		h.do(func(tx *Txn) {
			for i := first; i < min(first+1000, count); i++ {
				tx.Put(fmt.Appendf(nil, "key:%012d", i), Row{Kind: String, Value: value})
			}
		})
	}
}

func TestFit(t *testing.T) {
	h := newMigrationMachine(t, 0, slots.All.Set())
	putKeys(h, 3000, []byte("value"))
	s, random := h.snapshot(), rand.New(rand.NewPCG(1, 2))
	size := func(first, last uint16) Size {
		size, err := s.Size(slots.Range{First: first, Last: last}.Set())
		if err != nil {
			t.Fatal(err)
		}
		return size
	}
	for range 500 {
		first := uint16(random.IntN(slots.Count - 100))
		r, limit := slots.Range{
			First: first,
			Last:  first + uint16(random.IntN(100)),
		}, Size{Rows: random.Int64N(8), Bytes: random.Int64N(400)}
		within := func(s Size) bool { return s.Rows <= limit.Rows && s.Bytes <= limit.Bytes }
		fit, got, err := s.Fit(r, limit)
		if err != nil || !r.Covers(fit) || fit.First != first || got != size(first, fit.Last) ||
			fit.Len() > 1 && !within(got) ||
			fit != r && within(size(first, fit.Last+1)) {
			t.Fatalf("Fit(%v, %+v) = %v, %+v, %v", r, limit, fit, got, err)
		}
	}
}

func TestExportFailsCleanly(t *testing.T) {
	h := newMigrationMachine(t, 8, slots.All.Set())
	putKeys(h, 500, []byte("value"))
	before := h.snapshot()
	h.do(func(tx *Txn) { tx.FlushDB(0) })
	if _, err := h.snapshot().Export(Round{Range: movedRange, Since: before}, nil); !errors.Is(err,
		slotcopy.ErrFlushed) {
		t.Errorf("after a flush: %v", err)
	}
	if _, err := before.Export(Round{Range: movedRange}, func([]byte) error { return h.m.Close() }); !errors.Is(err,
		ErrClosed) {
		t.Errorf("after the machine was closed: %v", err)
	}
	before.Close()
}

// TestMalformedPieces changes bytes and the order of pieces. Whatever the target accepts, it can check, sweep and
// purge.
func TestMalformedPieces(t *testing.T) {
	source, target := newMigrationMachine(t, 8, slots.All.Set()), newMigrationMachine(t, 8, slots.Set{})
	source.do(func(tx *Txn) {
		tx.Put([]byte("{b}string"), Row{Kind: String, Value: make([]byte, 2500), ExpireAt: 7000})
		setFields(tx, "{b}small", 0, 2, []byte("value"))
		setFields(tx, "{b}hash", 0, 30, make([]byte, 70))
		s := tx.Stream([]byte("{b}stream"), nil)
		s.CreateGroup([]byte("group"), StreamID{}, 0).CreateConsumer([]byte("consumer"), 1)
		s.Save()
		saveSession(tx, "session", 0, 1, 2)
		tx.SetLibrary("library", []byte("text"), []string{"f"})
	})
	pieces, _, _ := source.export(Round{Shift: 5, Last: true})
	random, refused := rand.New(rand.NewPCG(3, 4)), 0
	for range 300 {
		for _, piece := range pieces {
			records := bytes.Clone(piece[:len(piece)-8]) // without the checksum
			at := random.IntN(min(len(records), 20<<random.IntN(8)))
			switch random.IntN(8) {
			case 0:
				records = records[:at]
			case 1:
				records[at] = byte(random.IntN(10))
			case 2, 3:
				records[at] ^= 1 << random.IntN(8)
			case 4:
				records = slices.Concat(records, records)
			}
			if target.take(binary.BigEndian.AppendUint64(records, xxhash.Sum64(records))) != nil {
				refused++
			}
		}
		target.do(func(tx *Txn) { tx.Sweep(100, true) })
		target.check()
		for target.m.Hidden().Rows > 0 {
			target.do(func(tx *Txn) { tx.PurgeHidden(0) })
		}
	}
	if refused == 0 || target.pages() != 0 || target.m.Hidden() != (Size{}) {
		t.Errorf("%d pieces were refused, and %d pages and %+v are left", refused, target.pages(), target.m.Hidden())
	}
	pieces[0][0]++
	if target.take(pieces[0]) == nil || target.take(nil) == nil {
		t.Error("a piece without its checksum was accepted")
	}
}

// saveSession stores a session that has executed calls, whose replies are their numbers.
func saveSession(tx *Txn, name string, floor uint64, calls ...uint64) {
	s := &Session{TTL: 60_000, Floor: floor}
	for _, n := range calls {
		reply, _ := resp.AppendStored(nil, new(resp.NewInt(int64(n))), SessionReplyMax)
		s.Add(n, reply)
	}
	tx.SaveSession([]byte(name), s)
}

// wantSession compares the floor and the calls of a session. A call without a reply is followed by a question mark.
func (h *migrationMachine) wantSession(name, want string) {
	h.t.Helper()
	got := "none"
	h.read(func(tx *Txn) {
		s, _ := tx.Session([]byte(name))
		if s == nil {
			return
		}
		got = fmt.Sprint(s.Floor, ":")
		for n := range s.Highest + 1 {
			if d := s.Find(n); d != nil {
				got += fmt.Sprint(" ", n, "?"[min(len(d.Reply), 1):])
			}
		}
	})
	if got != want {
		h.t.Fatalf("session %s is %q, want %q", name, got, want)
	}
}

func TestMigrationOfSessions(t *testing.T) {
	for _, others := range []int{0, 100} { // with many sessions, all rounds send them
		source := newMigrationMachine(t, 8, movedRange.Set())
		target, empty := newMigrationMachine(t, 8, slots.All.Set().Without(movedRange.Set())),
			newMigrationMachine(t, 8, slots.Set{})
		source.do(func(tx *Txn) {
			for i := range others {
				saveSession(tx, fmt.Sprint("other", i), 0, 1)
			}
			for _, name := range []string{"both", "source", "late"} {
				saveSession(tx, name, 2, 3, 5)
			}
		})
		target.do(func(tx *Txn) {
			saveSession(tx, "both", 0, 1, 4)
			saveSession(tx, "target", 0, 1)
		})
		_, first := source.copyTo(target, Round{})
		source.do(func(tx *Txn) { saveSession(tx, "both", 2, 3, 5, 6) })
		target.do(func(tx *Txn) { saveSession(tx, "late", 0) })
		source.copyTo(target, Round{Since: first, Last: true})
		target.wantSession("both", "2: 3 4 5 6")
		target.wantSession("source", "none")
		target.wantSession("target", "none")
		target.wantSession("late", map[int]string{0: "2: 3 5", 100: "2: 3? 5?"}[others])

		source.copyTo(empty, Round{Shift: 500, Last: true})
		empty.wantSession("source", "2: 3 5")
		empty.read(func(tx *Txn) {
			if _, at := tx.Session([]byte("source")); at != 60_501 {
				t.Errorf("the session expires at %d", at)
			}
		})
	}
}

func TestMigrationOfPrograms(t *testing.T) {
	source, target := newMigrationMachine(t, 0, slots.All.Set()), newMigrationMachine(t, 0, slots.Set{})
	text := []byte("return 1")
	sha := sha1.Sum(text)
	source.do(func(tx *Txn) {
		tx.SetLibrary("new", []byte("source"), []string{"a"})
		tx.SetLibrary("both", []byte("source"), []string{"b"})
		tx.SetLibrary("colliding", []byte("source"), []string{"C"})
	})
	target.do(func(tx *Txn) { tx.SetLibrary("both", []byte("target"), []string{"c"}) })
	_, first := source.copyTo(target, Round{})
	source.do(func(tx *Txn) { tx.AddScript(sha[:], text, true) })
	source.copyTo(target, Round{Since: first, Last: true})
	target.read(func(tx *Txn) {
		script, _ := tx.Script(sha[:])
		both, _, _ := tx.Library("both")
		if got := fmt.Sprintf("%s %v %s %s",
			script, tx.Libraries(), both, tx.LibraryOf([]byte("a"))); got != "return 1 [both new] target new" {
			t.Errorf("the target has %s", got)
		}
	})
}

func TestPurgeIsBounded(t *testing.T) {
	h := newMigrationMachine(t, 4, slots.All.Set())
	putKeys(h, 2000, []byte("value"))
	h.do(func(tx *Txn) { setFields(tx, "{b}hash", 0, 20_000, []byte("value")) })
	size, err := h.snapshot().Size(movedRange.Set())
	if err != nil {
		t.Fatal(err)
	}
	h.serve(slots.All.Set().Without(movedRange.Set()), size)
	h.effects = effectCounter{}
	for cursor := PurgeCursorAt(4000); h.m.Hidden().Rows > 0; {
		h.do(func(tx *Txn) { cursor = tx.PurgeHidden(cursor) })
		if rows := h.m.LastWork().Rows; rows == 0 || rows > 2*slotcopy.PurgedRows>>4 {
			t.Fatalf("a purge has used %d rows", rows)
		}
	}
	h.check()
	h.read(func(tx *Txn) {
		if keys := tx.Count(0); keys != 2001-size.Rows || h.effects != (effectCounter{}) {
			t.Errorf("%d keys are left, want %d; effects: %+v", keys, 2001-size.Rows, h.effects)
		}
	})
	if pages := h.pages(); pages != 0 {
		t.Errorf("%d pages are left", pages)
	}
}

// BenchmarkMigration moves 50,000 keys of 16 bytes with values of 64 bytes, and reports the time of each step for a
// key. walk is a round without changes, as in a fence.
func BenchmarkMigration(b *testing.B) {
	spent, rows := map[string]time.Duration{}, int64(0)
	measure := func(name string, m *Machine, step func()) {
		start := time.Now()
		step()
		if m.Flush() != nil {
			b.Fatal(m.Err())
		}
		spent[name] += time.Since(start)
	}
	for b.Loop() {
		source, target := newMigrationMachine(b, 0, slots.All.Set()), newMigrationMachine(b, 0, slots.Set{})
		measure("set", source.m, func() { putKeys(source, 100_000, make([]byte, 64)) })
		var pieces [][]byte
		var tally Tally
		var first *SlotSnapshot
		measure("export", source.m, func() { pieces, tally, first = source.export(Round{}) })
		measure("walk", source.m, func() { source.export(Round{Since: first, Last: true}) })
		measure("import", target.m, func() {
			for _, piece := range pieces {
				if err := target.take(piece); err != nil {
					b.Fatal(err)
				}
			}
		})
		source.serve(slots.All.Set().Without(movedRange.Set()), tally.Source)
		measure("purge", source.m, func() {
			for cursor := PurgeCursor(0); source.m.Hidden().Rows > 0; {
				source.do(func(tx *Txn) { cursor = tx.PurgeHidden(cursor) })
			}
		})
		rows += tally.Source.Rows
	}
	delete(spent, "set")
	for name, d := range spent {
		b.ReportMetric(float64(d.Nanoseconds())/float64(rows), name+"-ns/key")
	}
}

// The pages that a journal names give the same pieces as all pages, and a round that passes all is not silent.
func TestLaterRoundsPassOnlyWrittenPages(t *testing.T) {
	h := newMigrationMachine(t, 0, slots.All.Set())
	for first := 0; first < 12_000; first += 1000 {
		h.do(func(tx *Txn) { setFields(tx, "{b}hash", first, first+1000, make([]byte, 2000)) })
	}
	since := h.snapshot()
	h.do(func(tx *Txn) {
		setFields(tx, "{b}hash", 11_990, 12_010, bytes.Repeat([]byte("x"), 3000))
		hash := tx.Hash([]byte("{b}hash"), tx.Lookup([]byte("{b}hash")))
		for i := range 20 {
			hash.Delete(fmt.Append(nil, "field", 100+i))
		}
		hash.Save()
	})
	some, _, _ := h.export(Round{Since: since})
	since.journal.Close()
	all, _, _ := h.export(Round{Since: since})
	isEmpty := func(piece []byte) bool { return len(piece) == 8 }
	if !slices.ContainsFunc(all, isEmpty) {
		t.Error("a long comparison has sent no empty piece")
	}
	all = slices.DeleteFunc(all, isEmpty)
	if len(some) == 0 || !slices.EqualFunc(some, all, bytes.Equal) {
		t.Errorf("the %d pieces with a journal differ from the %d without", len(some), len(all))
	}
}
