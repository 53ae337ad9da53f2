package registry_test

import (
	"iter"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// This file is a complete data type: a journal, to which lines are appended. The first part is what the directory of a
// type has.

const journalKind = datatype.KindMax

var journalModule = rdb.ModuleID("journal-1", 0)

var journalType = datatype.Type{
	Kind: journalKind, Name: "journal", Since: gate.Next, Shift: datatype.NoTimes,
	Encoding:   func(datatype.Store, []byte, *datatype.Row) string { return "lines" },
	Serialised: rdb.Module, Module: journalModule, Dump: dumpJournal, Restore: restoreJournal,
}

// journal is the journal at a key. Its lines are the entries of a tree without keys.
type journal struct {
	store datatype.Store
	key   []byte
	row   datatype.Row
	trees *datatype.Trees
}

// openJournal returns the journal at a key. row is the row of the key, or nil.
func openJournal(store datatype.Store, key []byte, row *datatype.Row) *journal {
	if row == nil {
		return &journal{store, key, datatype.Row{Kind: journalKind}, datatype.NewTrees(store)}
	}
	return &journal{store, key, *row, datatype.OpenTrees(store, row.Value)}
}

func (j *journal) tree() *btree.Tree { return &j.trees.Tree[0] }

func (j *journal) add(line []byte) {
	var c btree.Cursor
	j.tree().SeekRank(&c, j.tree().Count)
	c.Insert(nil, line)
}

// keepLast deletes all lines but the last n.
func (j *journal) keepLast(n uint64) {
	j.trees.Trim(j.tree(), 0, j.tree().Count-min(n, j.tree().Count), 0, nil)
}

func (j *journal) lines() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		var c btree.Cursor
		for j.tree().SeekRank(&c, 0); c.Valid() && yield(c.Value()); c.Forward() {
		}
	}
}

func (j *journal) save() {
	j.row.Value = j.trees.Value(datatype.FormTree) // the row keeps its expiry time
	j.store.PutShared(j.key, j.row)
}

func dumpJournal(store datatype.Store, key []byte, row *datatype.Row) []byte {
	payload := datatype.NewPayload(store)
	w := rdb.NewModuleWriter(journalModule)
	for line := range openJournal(store, key, row).lines() {
		w.String(payload.Text(line))
	}
	return w.End()
}

func restoreJournal(store datatype.Store, key []byte, v *rdb.Value) {
	j := openJournal(store, key, nil)
	r := v.ModuleReader()
	for r.More() {
		j.add(r.String())
	}
	if !r.Done() || r.Version() != 0 {
		store.CutOff(resp.NewError("ERR Bad data format"))
	}
	j.save()
}

// The second part is what the type's file in internal/command has. The Specs are as short as those of embedding
// applications may be.

var journalKey = command.Keys{{Flags: command.KeyRW, First: 1, Step: 1}}

var journalCommands = []command.Spec{
	{Name: "J.ADD", Arity: -3, Flags: command.Write, Keys: journalKey, Run: onJournal(cmdAdd)},
	{Name: "J.KEEP", Arity: 3, Flags: command.Write, Keys: journalKey, Run: onJournal(cmdKeep)},
	{Name: "J.LINES", Arity: 2, Flags: command.ReadOnly, Keys: journalKey, Run: onJournal(cmdLines)},
}

// onJournal returns a command that opens the journal at its key and calls run with the other arguments.
func onJournal(run func(j *journal, args [][]byte) resp.Reply) func(*fsm.Txn, [][]byte) resp.Reply {
	return func(tx *fsm.Txn, args [][]byte) resp.Reply {
		row := tx.Lookup(args[1])
		if row != nil && row.Kind != journalKind {
			return resp.NewError("WRONGTYPE")
		}
		return run(openJournal(fsm.StoreOf(tx), args[1], row), args[2:])
	}
}

func cmdAdd(j *journal, lines [][]byte) resp.Reply {
	for _, line := range lines {
		j.add(line)
	}
	j.save()
	return resp.OK
}

func cmdKeep(j *journal, args [][]byte) resp.Reply {
	n, _ := datatype.ParseInt(args[0])
	j.keepLast(uint64(n))
	j.save()
	return resp.OK
}

func cmdLines(j *journal, _ [][]byte) resp.Reply {
	var lines []resp.Reply
	for line := range j.lines() {
		lines = append(lines, resp.NewBulk(line))
	}
	return resp.NewArray(lines)
}
