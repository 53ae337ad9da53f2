package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// checkPages fails unless the engine has exactly the pages that the trees of the only collection use, and the
// trees have as many entries as their row says.
func checkPages(t failer, tm *txnMachine, all *datatype.Trees) {
	t.Helper()
	pages := 0
	for i := range all.Tree {
		all.Tree[i].EachPage(func(uint64, btree.Node) { pages++ })
		entries := uint64(0)
		var c btree.Cursor
		for all.Tree[i].SeekRank(&c, 0); c.Valid(); c.Forward() {
			entries++
		}
		if entries != all.Tree[i].Count {
			t.Fatalf("%d entries in pages, the row has %d", entries, all.Tree[i].Count)
		}
	}
	if stored := tm.pages(); stored != pages {
		t.Fatalf("%d pages are stored, %d belong to the collection", stored, pages)
	}
}

// TestTreePages changes the two trees of a collection in several entries. No page may be lost or left over, and
// the sums must stay right.
func TestTreePages(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		tm := newTxnMachine(t, 32<<10)
		tm.t = rt
		key := []byte("k")
		tm.do(func(tx *Txn) { tx.Put(key, Row{Kind: Hash, Value: datatype.NewTrees(StoreOf(tx)).Value(0)}) })
		width := rapid.SampledFrom([]int{1, 30, 700, 5000}).Draw(rt, "width")
		for range rapid.IntRange(1, 12).Draw(rt, "entries") {
			tm.do(func(tx *Txn) {
				all := datatype.OpenTrees(StoreOf(tx), tx.Lookup(key).Value)
				changeTree(rt, &all.Tree[rapid.IntRange(0, len(all.Tree)-1).Draw(rt, "tree")], width)
				tx.Put(key, Row{Kind: Hash, Value: all.Value(0)})
			})
		}
		tm.do(func(tx *Txn) { checkPages(rt, tm, datatype.OpenTrees(StoreOf(tx), tx.Lookup(key).Value)) })
		tm.check()
		tm.do(func(tx *Txn) { tx.Delete(key) })
		if stored := tm.pages(); stored != 0 {
			rt.Fatalf("%d pages are left of a deleted collection", stored)
		}
		tm.check()
	})
}

// changeTree sets or removes some entries of a tree.
func changeTree(rt *rapid.T, tr *btree.Tree, width int) {
	remove := rapid.Bool().Draw(rt, "remove")
	for range rapid.IntRange(1, 200).Draw(rt, "changes") {
		key := fmt.Appendf(nil, "%05d", rapid.IntRange(0, 3000).Draw(rt, "key"))
		value := bytes.Repeat([]byte("v"), rapid.IntRange(0, width).Draw(rt, "size"))
		var c btree.Cursor
		switch found := tr.Seek(&c, key); {
		case remove && c.Valid():
			c.Remove()
		case found:
			c.Set(value)
		case !remove:
			c.Insert(key, value)
		}
	}
}

// pagesExec changes hashes in all ways in which pages are created, deleted or get another owner. Its
// arguments are a command, a key and a number.
func pagesExec(tx *Txn, args [][]byte) resp.Reply {
	number, _ := ParseInt(args[2])
	other := fmt.Appendf(nil, "h%d", number%3)
	switch string(args[0]) {
	case "SET", "DEL":
		h := openHash(tx, string(args[1]))
		for i := range number {
			field := fmt.Appendf(nil, "field %d", (number*31+i)%1500)
			if args[0][0] == 'S' {
				h.Set(field, fmt.Appendf(nil, "%d", tx.entry.index))
			} else {
				h.Delete(field)
			}
		}
		h.Save()
	case "DROP":
		tx.Delete(args[1])
	case "RENAME":
		if string(args[1]) != string(other) {
			tx.Rename(args[1], other)
		}
	case "COPY":
		if row := tx.Lookup(args[1]); row != nil && string(args[1]) != string(other) {
			tx.CopyTo(int(number%2), other, *row)
		}
	case "FLUSHDB":
		if number < 50 {
			tx.FlushDB(tx.DB())
		}
	case "SWAPDB":
		tx.SwapDB(0, 1)
	case "EXPIRE":
		tx.SetExpire(args[1], 1000+number)
	}
	return resp.OK
}

// TestPageSums applies entries one by one and in batches. The sums must be the same after every entry, and
// the rows in the engine must add up to them.
func TestPageSums(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	rapid.Check(t, func(rt *rapid.T) {
		call := rapid.Custom(func(rt *rapid.T) Call {
			name := rapid.SampledFrom([]string{
				"SET", "SET", "SET", "SET", "DEL", "DROP", "RENAME", "COPY", "FLUSHDB", "SWAPDB",
				"EXPIRE",
			}).Draw(rt, "name")
			args := [][]byte{[]byte(name), fmt.Appendf(nil, "h%d", rapid.IntRange(0, 2).Draw(rt, "key")),
				fmt.Appendf(nil, "%d", rapid.IntRange(0, 600).Draw(rt, "number"))}
			return Call{DB: rapid.IntRange(0, 1).Draw(rt, "db"), Args: args}
		})
		var entries []Entry
		for i := range rapid.IntRange(1, 12).Draw(rt, "entries") {
			entries = append(entries, remoteEntry(uint64(i+1), 1, rapid.SliceOfN(call, 1, 6).Draw(rt, "calls")...))
		}
		open := func() *txnMachine {
			o := testOptions(t, vfs.NewMem())
			o.CacheBytes = 64 << 10
			o.BufferBytes = 64 << 10
			o.Exec = pagesExec
			return &txnMachine{t: rt, m: openMachine(t, o)}
		}
		one, together := open(), open()
		for i := range entries {
			if err := one.m.Apply(entries[i : i+1]); err != nil {
				rt.Fatal(err)
			}
		}
		for from := 0; from < len(entries); {
			to := rapid.IntRange(from+1, len(entries)).Draw(rt, "to")
			if err := together.m.Apply(entries[from:to]); err != nil {
				rt.Fatal(err)
			}
			from = to
		}
		for i := range entries {
			a, _ := one.m.Hash(uint64(i + 1))
			if b, _ := together.m.Hash(uint64(i + 1)); a != b {
				rt.Fatalf("after entry %d the hash is %016x or %016x", i+1, a, b)
			}
		}
		one.check()
		together.check()
	})
}
