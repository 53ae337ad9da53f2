// Package catalog stores the cluster's scripts, function libraries, ACL users and client sessions.
//
// They are kept as rows in internal databases that clients cannot select, and so are replicated, cached, hashed and
// verified like any other row. This package defines their encodings; it does not interpret scripts or ACL rules.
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
