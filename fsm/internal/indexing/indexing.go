// Package indexing maintains a database's search indexes within the state machine.
//
// The state machine calls a Keeper to report each key change (Changed), to advance background work (Step), and to ask
// which keys were dropped along with an index (Hides). Each index is stored in a system row (rows.go). Its contents are
// defined by internal/search/index.
package indexing

import (
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/index"
)

// Catalogs caches the decoded definitions of the indexes of each database. All transactions of a machine share it.
type Catalogs [keyspace.Databases]index.Cache

// Dropped is the set of the documents of dropped indexes that no step has deleted yet. The zero value is empty.
type Dropped = index.Dropped

// A Keeper keeps a database's indexes consistent with its keys. All of its state is stored in rows, so rolling back the
// rows also rolls back the index updates.
type Keeper struct{ db index.Database }

// Of returns the Keeper of a database.
func Of(db index.Database) Keeper { return Keeper{db: db} }

var errIndexKey = resp.NewError("ERR a key has the name of a hidden row of the search indexes")

// Changed must follow every change of a key in a database with indexes. row has Kind 0 if the key was deleted. The
// changes of a draft are indexed when it is committed.
func (k Keeper) Changed(key []byte, row datatype.Row, before layout.RowInfo) {
	if before.System && layout.IsIndexKey(key) {
		k.db.CutOff(errIndexKey)
	}
	if !k.db.InDraft() && (before.Exists || row.Kind != 0) {
		index.Update(k.db, key, row.OrNil(), before.Exists)
	}
}

// Step does a bounded amount of work towards building or dropping one index, and reports whether there was any to do.
// If grow is false it only drops, and paused reports whether a build is pending. costMax may shorten the step.
func (k Keeper) Step(grow bool, costMax int64) (worked, paused bool) {
	return index.Step(k.db, grow, costMax)
}

// Hides returns the keys that count as deleted although their rows exist. The set is valid until the next write.
func (k Keeper) Hides() Dropped { return index.DroppedOf(k.db) }
