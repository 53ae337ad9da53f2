// Package catalog stores the cluster's scripts, libraries of functions, ACL users and client sessions.
//
// They are rows of internal databases, which clients cannot select. So they are replicated, cached, hashed and checked
// like all other rows. This package knows their formats, and nothing of what a script or a rule means.
package catalog

import "redoubt/internal/datatype"

// Rows is the keyspace of a transaction. The methods are documented in fsm.Txn.
type Rows interface {
	Use(db int) (previous int)
	Lookup(key []byte) *datatype.Row
	PutShared(key []byte, row datatype.Row)
	Delete(key []byte) bool
	Fail(err error)
}

// table is one internal database.
type table struct {
	rows Rows
	db   int
}

func (t table) row(key []byte) *datatype.Row {
	defer t.rows.Use(t.rows.Use(t.db))
	return t.rows.Lookup(key)
}

// get returns the value of a key, or nil.
func (t table) get(key []byte) []byte {
	if row := t.row(key); row != nil {
		return row.Value
	}
	return nil
}

func (t table) put(key, value []byte) {
	defer t.rows.Use(t.rows.Use(t.db))
	t.rows.PutShared(key, datatype.Row{Kind: datatype.String, Value: value})
}

func (t table) delete(key []byte) bool {
	defer t.rows.Use(t.rows.Use(t.db))
	return t.rows.Delete(key)
}
