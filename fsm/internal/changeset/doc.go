// Package changeset accumulates row changes in memory.
//
// A Set (set.go) can be rolled back to a savepoint (undo.go), and is written to Pebble either as a batch (batch.go) or
// as sstables for ingestion (tables.go). An Iterator (overlay.go) merges a Set with the rows in Pebble.
//
// An attempt is the span from Set.Save to the matching Set.Keep or Set.Rollback. Attempts may be nested.
package changeset
