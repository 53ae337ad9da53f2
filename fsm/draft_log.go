package fsm

import (
	"bytes"
	"encoding/binary"
	"slices"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/datatype/stringtype"
)

// The pieces of a Draft are collected in a system row in the database of the value: see layout.PiecesKey. The row
// expires, so the pieces of a node that has died do not stay.

// draftLease is how long the pieces are kept after the last of them has arrived, in milliseconds.
const draftLease = 60_000

// peekPieces is Peek for the key of the pieces of a draft.
func (tx *Txn) peekPieces(key []byte) *Row { return tx.lookupAs(key, headerOnly|neverTouch|withPieces) }

// AddToDraft adds a piece to the value with a name, in the current database. A piece is either a part of a string or
// pages, each after its number.
func (tx *Txn) AddToDraft(name []byte, piece [][]byte) {
	key := layout.PiecesKey(name)
	var value, text []byte
	if row := tx.peekPieces(key); row != nil && row.Kind == datatype.System {
		value = row.Value
	}
	if len(piece) == 1 {
		text = piece[0]
	}
	trees := datatype.OpenTrees(StoreOf(tx), stringtype.Append(StoreOf(tx), value, text))
	for ; len(piece) > 1; piece = piece[2:] {
		page := btree.Node(bytes.Clone(piece[1]))
		if len(piece[0]) != 8 || !page.Valid() {
			tx.Fail(btree.ErrDamaged)
			return
		}
		trees.Tree[0].SetPage(binary.BigEndian.Uint64(piece[0]), page)
	}
	tx.swapRow(key, &Row{
		Kind:     datatype.System,
		ExpireAt: tx.clock.now + draftLease,
		Value:    trees.Value(datatype.FormLarge),
	}, new(replacement))
}

// Commit returns the changes for CommitDraft: the number of rows, for each its database, kind, expiry time, key and
// value, whether it has the large value, and the size of that, and then the events.
func (d *Draft) Commit() []byte {
	b := binary.AppendUvarint(nil, uint64(len(d.rows)))
	for _, r := range d.rows {
		size := int64(0)
		if r.inPieces {
			size = d.size
		}
		b = binary.AppendUvarint(b, uint64(r.db))
		b = binary.AppendUvarint(b, uint64(r.row.Kind))
		b = binary.AppendUvarint(b, uint64(r.row.ExpireAt))
		b = binary.AppendUvarint(b, uint64(size))
		b = payload.AppendText(payload.AppendText(b, r.key), r.row.Value)
	}
	for _, e := range d.events {
		b = binary.AppendUvarint(b, uint64(e.db))
		b = binary.AppendUvarint(b, uint64(e.class))
		b = payload.AppendText(payload.AppendText(b, []byte(e.event)), e.key)
	}
	return b
}

// decodeDraft is the reverse of Commit.
func decodeDraft(b []byte) (*Draft, error) {
	d, from := &Draft{}, payload.NewFieldDecoder(b)
	rows, err := from.Number(uint64(len(b)))
	for range rows {
		var n [4]uint64 // database, kind, expiry time, size of the large value
		var key, value []byte
		if err = from.Fields(n[:], &key, &value); err != nil {
			return nil, err
		}
		d.rows = append(d.rows, draftRow{
			int(n[0]), key, Row{Kind: Kind(n[1]), ExpireAt: int64(n[2]), Value: value}, n[3] != 0,
		})
		d.size += int64(n[3])
	}
	for err == nil && from.More() {
		var n [2]uint64 // database, class
		var event, key []byte
		err = from.Fields(n[:], &event, &key)
		d.events = append(d.events, draftEvent{int(n[0]), EventClass(n[1]), string(event), key})
	}
	return d, err
}

// DraftKeys returns the keys that the result of Draft.Commit changes. It is for tools that search a log.
func DraftKeys(changes []byte) (keys [][]byte) {
	if d, err := decodeDraft(changes); err == nil {
		for _, r := range d.rows {
			keys = append(keys, r.key)
		}
	}
	return keys
}

// CommitDraft makes the changes of a Draft, whose pieces have this name. Without changes it deletes the pieces. It
// does nothing and returns false if pieces are missing: they have expired, or the database was flushed.
func (tx *Txn) CommitDraft(name, changes []byte) bool {
	d, err := decodeDraft(changes)
	if err != nil {
		tx.Fail(err)
		return false
	}
	key := layout.PiecesKey(name)
	pieces := tx.peekPieces(key)
	if d.size != 0 && (pieces == nil || pieces.Kind != datatype.System || !d.adopt(pieces)) {
		return false
	}
	if d.size != 0 {
		tx.swapRow(key, &Row{}, new(replacement)) // the pages get another owner
	} else if pieces != nil {
		tx.deleteRow(key)
	}
	if lock := tx.lockRow(); lock != nil && ownsLock(lock, name) {
		tx.runAs(modeOverride, func() { d.store(tx) })
	} else {
		d.store(tx)
	}
	return true
}

// store makes the changes of the draft, and publishes its events.
func (d *Draft) store(tx *Txn) {
	defer tx.Use(tx.db)
	for _, r := range d.rows {
		tx.Use(r.db)
		if r.row.Kind != 0 {
			tx.Put(r.key, r.row)
		} else {
			tx.Delete(r.key)
		}
	}
	for _, e := range d.events {
		tx.Use(e.db)
		tx.Notify(e.class, e.event, e.key)
	}
}

// adopt points the row of the large value to the pages that its pieces have become. It returns false if pieces are
// missing.
func (d *Draft) adopt(pieces *Row) bool {
	i := slices.IndexFunc(d.rows, func(r draftRow) bool { return r.inPieces })
	row, head := &d.rows[i].row, pieces.Value
	if row.Kind == String {
		row.Kind = LongString
		row.Value = head
		return d.size == int64(binary.BigEndian.Uint64(head[datatype.TreesHead:]))
	}
	if len(row.Value) < datatype.TreesHead {
		return false
	}
	row.Value = slices.Concat(row.Value[:1], head[1:datatype.PagesEnd], row.Value[datatype.PagesEnd:])
	return d.size == pieces.PageBytes()
}
