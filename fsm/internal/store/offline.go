package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/storage/engine"
	"redoubt/internal/storage/tablefs"
)

// Inspect returns the position and Meta of the state in a directory that no store has open.
func Inspect(fs vfs.FS, dir string) (pos keyspace.Position, meta []byte, err error) {
	err = withEngine(fs, dir, func(db *pebble.DB) error {
		pos, _, meta, err = keyspace.ReadApplied(db)
		return err
	})
	if err != nil {
		return keyspace.Position{}, nil, err
	}
	return pos, meta, nil
}

// Verify checks the blocks of every table, and then the rows, of the state in a directory that no store has open.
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
	return VerifyRows(fs, dir)
}

// VerifyRows is Verify for a state whose tables have passed VerifyTable.
func VerifyRows(fs vfs.FS, dir string) error {
	return withEngine(fs, dir, func(db *pebble.DB) error {
		ks, err := keyspace.Read(db)
		if err != nil {
			return err
		}
		return ks.Check(db, func() error { return nil })
	})
}

// VerifyTable checks the blocks of a file of the state if it is a table.
func VerifyTable(fs vfs.FS, path string) error {
	if !strings.HasSuffix(path, ".sst") {
		return nil
	}
	if err := verifyTable(fs, path); err != nil {
		return fmt.Errorf("%s is damaged: %w", path, engine.BlameFiles(err))
	}
	return nil
}

func verifyTable(fs vfs.FS, path string) (err error) {
	defer engine.Catch(&err)
	f, err := tablefs.New(fs).Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	options := engineOptions(Options{FS: fs, Logger: engine.Quiet{}})
	options.EnsureDefaults()
	r, err := sstable.NewReader(context.Background(), readable, options.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// sharedFS lets several goroutines read a state at the same time, as when two nodes need the same snapshot.
// Pebble locks a directory even to read it.
type sharedFS struct{ vfs.FS }

func (fs sharedFS) Unwrap() vfs.FS { return fs.FS }

func (sharedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// withEngine opens a state for reading.
func withEngine(fs vfs.FS, dir string, fn func(*pebble.DB) error) error {
	options := engineOptions(Options{FS: sharedFS{fs}, Logger: engine.Quiet{}})
	options.ReadOnly = true
	options.EventListener = &pebble.EventListener{
		DataCorruption: func(pebble.DataCorruptionInfo) {}, // also returned as an error
	}
	db, err := openEngine(dir, options, true)
	if err != nil {
		return fmt.Errorf("open state in %s: %w", dir, err)
	}
	if err = keyspace.CheckFormat(db); err == nil {
		err = fn(db)
	}
	if err = errors.Join(err, db.Close()); err != nil {
		return fmt.Errorf("read state in %s: %w", dir, err)
	}
	return nil
}
