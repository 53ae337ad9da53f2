package indexing

import (
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
)

// Rows is the current database of a transaction.
type Rows interface {
	// Counters returns the counters of the database. They are valid until the next use of Rows.
	Counters() *keyspace.Database
	// Find returns the row of a key, whether or not clients see it, or nil.
	Find(key []byte) *datatype.Row
	// StoreSystem stores a system row, or deletes it if its Kind is 0, and charges for that.
	StoreSystem(key []byte, row datatype.Row) (before, after layout.RowInfo)
	// DropPages deletes all pages of a collection.
	DropPages(collection uint64)
	// CutOff ends the call with an error reply, and undoes it.
	CutOff(reply resp.Reply)
}

// Load returns the stored index with an id, or nil.
func Load(rows Rows, id uint64) []byte {
	if rows.Counters().IndexRows == 0 {
		return nil
	}
	if row := rows.Find(layout.IndexKey(id)); row != nil && row.Kind == datatype.System {
		return row.Value
	}
	return nil
}

// Store stores the index with an ID. A nil value deletes the index with its pages.
func Store(rows Rows, id uint64, value []byte) {
	var row datatype.Row
	if value != nil {
		row = datatype.Row{
			Kind:     datatype.System,
			ExpireAt: layout.MaxExpiry, // keyspace.Database.Visible relies on every system row having an expiry time
			Value:    value,
		}
	}
	before, after := rows.StoreSystem(layout.IndexKey(id), row)
	switch {
	case before.Exists && !before.System:
		rows.CutOff(errIndexKey)
	case before.Exists && !after.Exists:
		rows.Counters().IndexRows--
	case after.Exists && !before.Exists:
		rows.Counters().IndexRows++
	}
	if before.Collection != 0 && value == nil {
		rows.DropPages(before.Collection)
	}
}
