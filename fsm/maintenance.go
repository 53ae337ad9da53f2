package fsm

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/store"
)

// Flush makes everything durable that is applied at the time of the call.
func (m *Machine) Flush() error { return m.store.Flush() }

// Durable returns a position whose effects, and all before them, survive a crash.
func (m *Machine) Durable() (Position, error) { return m.store.Durable() }

// BufferedBytes returns about how many bytes of rows the engine does not have yet.
func (m *Machine) BufferedBytes() int64 { return m.store.BufferedBytes() }

// Compact moves all rows to the last level and removes deleted rows. It reads and writes the whole state, while calls
// continue.
func (m *Machine) Compact(ctx context.Context) error { return m.store.Compact(ctx) }

// Checkpoint copies the state to dir, which must not exist, with hard links if the file system has them. Apply and Read
// continue. The copy is the state of one position, which is not earlier than the position at the time of the call.
// Inspect returns that position.
func (m *Machine) Checkpoint(dir string) error { return m.store.Checkpoint(dir) }

// Check reads all rows and compares them with the sums of their databases, while Apply and Read continue. It returns
// the position that it has checked. A difference is a *CorruptError. Check calls pause regularly, and ends with the
// error of pause if there is one.
func (m *Machine) Check(pause func() error) (Position, error) { return m.store.Check(pause) }

// Digest returns a hash of the logical state: time, databases, keys, values, expiry times and versions. Nodes that have
// applied the same entries have the same digest, whatever their files look like. It reads everything, while Apply and
// Read continue.
func (m *Machine) Digest() (uint64, error) { return m.store.Digest() }

// WarmCache fills the cache of a machine that was just opened. It returns when the cache has all rows or is full, or
// when the machine is closed.
func (m *Machine) WarmCache() { m.store.WarmCache() }

// WarmInfos loads the sizes and hashes of all rows if the rows themselves do not fit into the cache. It returns at once
// if there is nothing to do, so it can be called periodically. Only one goroutine may call it.
func (m *Machine) WarmInfos() { m.store.WarmInfos() }

// Inspect returns the position and Meta of the state in a directory that no machine has open.
func Inspect(fs vfs.FS, dir string) (pos Position, meta []byte, err error) {
	return store.Inspect(fs, dir)
}

// Verify reads every table of the state in a directory that no machine has open. Its error names the first damaged or
// missing file. If all files are intact but the rows do not add up, the error is a *CorruptError: see Machine.Check.
func Verify(fs vfs.FS, dir string) error { return store.Verify(fs, dir) }

// VerifyTable checks the blocks of a file of the state if it is a table.
func VerifyTable(fs vfs.FS, path string) error { return store.VerifyTable(fs, path) }

// Internal returns the methods that are no part of the API.
func (m *Machine) Internal() interface {
	TakeReads(sampling bool) (samples []byte)
	CountReads(samples []byte)
	Tick(freeBytes int64)
} {
	return struct {
		*cache.Cache
		*store.Store
	}{m.store.Cache(), m.store}
}
