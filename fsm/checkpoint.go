package fsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/failpoint"
)

// Flush makes everything durable that is applied at the call.
func (m *Machine) Flush() error {
	if err := m.enter(); err != nil {
		return err
	}
	defer m.leave()
	if err := m.writeBuffersFor(false); err != nil {
		return err
	}
	return m.flush()
}

// Compact moves all rows to the last level and removes what has been deleted. It reads and writes the whole
// state, while calls continue.
func (m *Machine) Compact(ctx context.Context) error {
	if err := m.enter(); err != nil {
		return err
	}
	defer m.leave()
	return m.db.Compact(ctx, []byte{0}, []byte{math.MaxUint8}, false)
}

// flush makes the engine's memtables durable. Pebble retries a failed flush forever. For a machine the first
// failure is final, so that flush always returns.
func (m *Machine) flush() error {
	if err := m.Err(); err != nil {
		return err
	}
	if err := failpoint.StateFlushBefore.Err(); err != nil {
		return m.fail(fmt.Errorf("flush state: %w", err))
	}
	flushed, err := m.db.AsyncFlush()
	if err != nil {
		return fmt.Errorf("flush state: %w", err)
	}
	select {
	case <-flushed:
		return failpoint.StateFlushAfter.Err()
	case <-m.failed:
		return m.failErr
	}
}

// Durable returns a position whose effects, and all before them, survive a crash.
func (m *Machine) Durable() (Position, error) {
	if err := m.enter(); err != nil {
		return Position{}, err
	}
	defer m.leave()
	it, err := m.db.NewIter(&pebble.IterOptions{
		LowerBound:                metaApplied,
		UpperBound:                append(metaApplied[:len(metaApplied):len(metaApplied)], 0),
		OnlyReadGuaranteedDurable: true,
	})
	if err != nil {
		return Position{}, fmt.Errorf("read durable position: %w", err)
	}
	var at Position
	if it.First() {
		at, _, err = decodeApplied(it.Value())
	}
	return at, errors.Join(err, it.Close())
}

// Checkpoint copies the state to dir, which must not exist, with hard links if the file system has them.
// Apply and Read continue. The copy is the state of one position, which is not earlier than the position at
// the call. Inspect returns it.
func (m *Machine) Checkpoint(dir string) error {
	if err := m.Flush(); err != nil { // the engine has no log, so a copy would lack what is in memory
		return err
	}
	if err := m.enter(); err != nil {
		return err
	}
	defer m.leave()
	if err := failpoint.CheckpointBefore.Err(); err != nil {
		return err
	}
	if err := failpoint.CheckpointAfter.After(m.checkpoint(dir)); err != nil {
		return fmt.Errorf("checkpoint to %s: %w", dir, err)
	}
	return nil
}

// checkpoint calls Pebble's Checkpoint, which panics if a directory cannot be synced. The machine then
// stops, as after any failed sync.
func (m *Machine) checkpoint(dir string) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = m.fail(fmt.Errorf("checkpoint to %s: %v", dir, p))
		}
	}()
	return m.db.Checkpoint(dir)
}

// Inspect returns position and meta of the state in a directory that no machine has open.
func Inspect(fs vfs.FS, dir string) (pos Position, meta []byte, err error) {
	err = withEngine(fs, dir, func(db *pebble.DB) error {
		if pos, _, err = readApplied(db); err != nil {
			return err
		}
		meta, err = readMeta(db, metaCaller)
		return err
	})
	if err != nil {
		return Position{}, nil, err
	}
	return pos, meta, nil
}

// Verify reads every table of the state in a directory that no machine has open. Its error names the first
// damaged or missing file. If all files are whole but the rows do not add up, it is a *CorruptError: see
// Machine.Check.
func Verify(fs vfs.FS, dir string) error {
	if err := withEngine(fs, dir, func(*pebble.DB) error { return nil }); err != nil {
		return err
	}
	names, err := fs.List(dir)
	if err != nil {
		return fmt.Errorf("verify state: %w", err)
	}
	for _, name := range names {
		if err := VerifyTable(fs, fs.PathJoin(dir, name)); err != nil {
			return err
		}
	}
	return verifyRows(fs, dir)
}

// VerifyTable checks the blocks of a file of the state if it is a table.
func VerifyTable(fs vfs.FS, path string) error {
	if !strings.HasSuffix(path, ".sst") {
		return nil
	}
	if err := verifyTable(fs, path); err != nil {
		return fmt.Errorf("%s is damaged: %w", path, err)
	}
	return nil
}

func verifyTable(fs vfs.FS, path string) error {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	options := engineOptions(Options{FS: fs, Logger: quiet{}})
	options.EnsureDefaults()
	r, err := sstable.NewReader(context.Background(), readable, options.MakeReaderOptions())
	if err != nil {
		return err // NewReader has closed the file
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// sharedFS lets several goroutines read a state at the same time, as when two nodes need the same snapshot.
// Pebble locks a directory even to read it.
type sharedFS struct{ vfs.FS }

func (fs sharedFS) Unwrap() vfs.FS { return fs.FS }

func (sharedFS) Lock(string) (io.Closer, error) { return keepOpen{}, nil }

// withEngine opens a state for reading.
func withEngine(fs vfs.FS, dir string, fn func(*pebble.DB) error) error {
	options := engineOptions(Options{FS: sharedFS{fs}, Logger: quiet{}})
	options.ReadOnly = true
	options.EventListener = &pebble.EventListener{
		DataCorruption: func(pebble.DataCorruptionInfo) {}, // also returned as an error
	}
	db, err := openEngine(dir, options, true)
	if err != nil {
		return fmt.Errorf("open state in %s: %w", dir, located(err))
	}
	if err = checkFormat(db); err == nil {
		err = fn(db)
	}
	if err = errors.Join(err, db.Close()); err != nil {
		return fmt.Errorf("read state in %s: %w", dir, err)
	}
	return nil
}

// quiet is a logger that drops messages. Everything that matters is also returned as an error.
type quiet struct{}

func (quiet) Infof(string, ...any)  {}
func (quiet) Errorf(string, ...any) {}
func (quiet) Fatalf(format string, args ...any) {
	panic(fmt.Sprintf(format, args...))
}
