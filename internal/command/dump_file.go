package command

import (
	"redoubt/fsm"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/rdb"
)

// exportLibraries writes the function libraries to an RDB file.
func exportLibraries(tx *fsm.Txn, w *rdb.Writer) {
	for _, name := range tx.Libraries() {
		text, _, _ := tx.Library(name)
		w.Library(text)
	}
}

// exportDatabases writes all keys to an RDB file.
func exportDatabases(tx *fsm.Txn, w *rdb.Writer) {
	for db := range fsm.Databases {
		tx.Use(db)
		keys, expires := tx.Stored()
		if keys == 0 {
			continue
		}
		w.Database(db, keys, expires)
		for name, row := range tx.Rows() {
			key := rdb.Key{Name: name, ExpireAt: tx.ToClock(row.ExpireAt)}
			registry.Of(row.Kind).Write(fsm.StoreOf(tx), w, key, row)
		}
	}
}
