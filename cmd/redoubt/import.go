package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/aof"
	"redoubt/internal/rdb"
)

// importCmd writes the keys and functions in the files of a Redis into a running cluster.
type importCmd struct {
	nodeAddr    `embed:""`
	SkipUnknown bool        `help:"Leave out keys and commands that are not known here, such as those of modules, and exit with 0."`
	MoveDB      map[int]int `placeholder:"FROM=TO" help:"Write a database of the file to another one, which the file does not use. May be repeated."`
	File        string      `arg:"" help:"An RDB file, an append-only file, or the directory of such files (appendonlydir)." type:"path"`
}

// Run is called by kong.
func (i *importCmd) Run(flags *nodeFlags) error {
	ctx, cancel := untilSignal()
	defer cancel()
	files, err := aof.Files(i.File)
	if err != nil {
		return err
	}
	found := survey{dbs: make(map[int]bool)} // reads all first, so that nothing of a damaged file is imported
	ignored, err := readFiles(ctx, files, &found, "check")
	if err != nil {
		return nothingWritten(err)
	}
	left := newLeftOut(ignored)
	if found.hasCommands {
		err = i.replay(ctx, flags, files, left)
	} else {
		err = i.write(ctx, flags, slices.Sorted(maps.Keys(found.dbs)), left, func(to aof.Handler) error {
			_, err := readFiles(ctx, files, to, "import")
			return err
		})
	}
	if err != nil {
		return err
	}
	return left.report(i.SkipUnknown)
}

func nothingWritten(err error) error { return fmt.Errorf("%w: nothing was written", err) }

// survey finds out what files have.
type survey struct {
	dbs         map[int]bool
	hasCommands bool
}

func (s *survey) Key(e *rdb.Entry) error {
	s.dbs[e.DB] = true
	return nil
}

func (s *survey) Library([]byte) error { return nil }

func (s *survey) Command(int, [][]byte) error {
	s.hasCommands = true
	return nil
}

// readFiles reads files with a progress bar, until a signal comes.
func readFiles(ctx context.Context, files []string, to aof.Handler, what string) (aof.Ignored, error) {
	var size int64
	for _, name := range files {
		info, err := os.Stat(name)
		if err != nil {
			return aof.Ignored{}, err
		}
		size += info.Size()
	}
	bar := newProgress(max(size, 1), what)
	ignored, err := aof.Read(files, to, progressUntil{ctx, bar})
	if ctx.Err() != nil {
		return ignored, errInterrupted
	}
	return ignored, err
}

// progressUntil is a progress bar that fails after a signal.
type progressUntil struct {
	ctx context.Context
	bar io.Writer
}

func (w progressUntil) Write(b []byte) (int, error) {
	_, _ = w.bar.Write(b) // it complains when a file has grown
	return len(b), w.ctx.Err()
}

// replay executes the commands of the files in a temporary directory, and writes the keys that they leave.
func (i *importCmd) replay(ctx context.Context, flags *nodeFlags, files []string, left *leftOut) (err error) {
	conn, err := i.connect(flags, nil) // a wrong address or password should not show after an hour
	if err != nil {
		return err
	}
	_ = conn.Close()
	dir, err := os.MkdirTemp("", "redoubt-import")
	if err != nil {
		return fmt.Errorf("the commands of an append-only file are executed in TMPDIR: %w", err)
	}
	defer os.RemoveAll(dir)
	replay, err := aof.NewReplay(dir, left.command)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, replay.Close()) }()
	if _, err := readFiles(ctx, files, usableKeys{replay, left}, "replay"); err != nil {
		return nothingWritten(err)
	}
	dbs, err := replay.End()
	if err != nil {
		return nothingWritten(err)
	}
	return i.write(ctx, flags, dbs, left, replay.Result)
}

// usableKeys keeps keys from a handler that can't be imported.
type usableKeys struct {
	aof.Handler
	left *leftOut
}

func (u usableKeys) Key(e *rdb.Entry) error {
	if _, ok := u.left.valueOf(e); !ok {
		return nil
	}
	return u.Handler.Key(e)
}

// write writes what a source has, whose keys are in these databases.
func (i *importCmd) write(ctx context.Context, flags *nodeFlags, dbs []int, left *leftOut, source func(aof.Handler) error) error {
	conn, err := i.connect(flags, dbs)
	if err != nil {
		return nothingWritten(err)
	}
	defer conn.Close()
	im := importer{ctx: ctx, conn: conn, db: -1, moved: i.MoveDB, left: left}
	if err = source(&im); err == nil {
		err = im.flush()
	}
	if err != nil {
		return fmt.Errorf("%w (up to %d keys were written; the import can be repeated)", err, im.written)
	}
	fmt.Printf("%d keys written\n", im.written)
	if im.libraries > 0 {
		fmt.Printf("%d libraries of functions loaded\n", im.libraries)
	}
	return nil
}

// connect connects to a node that has a database for each of these.
func (i *importCmd) connect(flags *nodeFlags, dbs []int) (redis.Conn, error) {
	last, from := 0, make(map[int]int) // databases of the file, by where their keys go
	for _, db := range dbs {
		to := target(i.MoveDB, db)
		if other, used := from[to]; to < 0 {
			return nil, fmt.Errorf("--move-db: there is no database %d", to)
		} else if used {
			return nil, fmt.Errorf("the databases %d and %d of %s would both go to database %d", other, db, i.File, to)
		}
		from[to], last = db, max(last, to)
	}
	conn, err := i.dial(flags)
	if err != nil {
		return nil, err
	}
	if _, err = conn.Do("SELECT", last); err == nil {
		return conn, nil
	}
	_ = conn.Close()
	if isRefusal(err) {
		err = fmt.Errorf("%s has keys for database %d (--move-db moves them): %w", i.File, last, err)
	}
	return nil, err
}

// target returns where the keys of a database go.
func target(moved map[int]int, db int) int {
	if to, is := moved[db]; is {
		return to
	}
	return db
}
