// Package importer loads keys, function libraries and search indexes from Redis persistence files into a running
// cluster.
package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/aof"
	"redoubt/internal/interop/rebuild"
	"redoubt/internal/interop/remote"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/system/console"
	"redoubt/internal/system/memory"
	"redoubt/internal/system/process"
)

// Options describe an import.
type Options struct {
	Process     process.Process
	To          remote.Server
	File        string // an RDB file, an append-only file, or the directory of such files
	MoveDB      remote.MovedDatabases
	SkipUnknown bool // keys and commands that are not known here are no error

	TempDir         string // for the replay of commands; "" means TMPDIR
	RefuseTruncated bool   // an incomplete last command is an error
	Tentative       bool   // the caller discards the target after an error, so no message says what was written
}

// Run imports the files, and prints what it has written and what it has left out.
func Run(ctx context.Context, o Options) error {
	files, err := aof.Files(o.File)
	if err != nil {
		return err
	}
	found := survey{dbs: make(map[int]bool)} // a first pass, so that nothing is imported from a damaged file
	ignored, err := o.readFiles(ctx, files, &found, "check")
	if err != nil {
		return nothingWritten(err)
	}
	if o.RefuseTruncated && ignored.CutOff > 0 {
		return fmt.Errorf("%s ends within a command, and aof-load-truncated is off", files[len(files)-1])
	}
	left := newSkipReport(o.Process.Stderr(), ignored)
	if found.hasCommands {
		err = o.replay(ctx, files, left)
	} else {
		err = o.write(ctx, slices.Sorted(maps.Keys(found.dbs)), left, func(to aof.Handler) error {
			_, err := o.readFiles(ctx, files, to, "import")
			return err
		})
	}
	if err != nil {
		return err
	}
	err = left.report(o.SkipUnknown)
	if err != nil && o.Tentative {
		return fmt.Errorf("%d keys, commands, libraries or indexes cannot be loaded: delete such keys in Redis "+
			`and let it rewrite its files, or start without the files and use "redoubt import"`,
			left.failed+left.unknown)
	}
	return err
}

func nothingWritten(err error) error { return fmt.Errorf("%w: nothing was written", err) }

// survey is an aof.Handler that records which databases the files use and whether they contain commands.
type survey struct {
	dbs         map[int]bool
	hasCommands bool
}

func (s *survey) Key(e *rdb.Entry) error {
	s.dbs[e.DB] = true
	return nil
}

func (s *survey) Library([]byte) error { return nil }

func (s *survey) Index(*rebuild.Index) error { return nil }

func (s *survey) Command(int, [][]byte) error {
	s.hasCommands = true
	return nil
}

// readFiles reads files with a progress bar, until a signal comes.
func (o *Options) readFiles(ctx context.Context, files []string, to aof.Handler, what string) (aof.Ignored, error) {
	var size int64
	for _, name := range files {
		info, err := os.Stat(name)
		if err != nil {
			return aof.Ignored{}, err
		}
		size += info.Size()
	}
	bar := console.NewProgress(o.Process.Stderr(), max(size, 1), what)
	ignored, err := aof.Read(files, to, progressUntil{ctx, bar})
	if ctx.Err() != nil {
		return ignored, console.ErrInterrupted
	}
	return ignored, err
}

// progressUntil is a progress bar that fails after a signal.
type progressUntil struct {
	ctx context.Context
	bar io.Writer
}

func (w progressUntil) Write(b []byte) (int, error) {
	_, _ = w.bar.Write(b) // the bar returns an error if a file has grown
	return len(b), w.ctx.Err()
}

// replay executes the commands of the files in a temporary directory, and writes the resulting keys.
func (o *Options) replay(ctx context.Context, files []string, left *skipReport) (err error) {
	conn, err := o.connect(nil) // report a wrong address or password before the long replay
	if err != nil {
		return err
	}
	_ = conn.Close()
	dir, err := os.MkdirTemp(o.TempDir, "redoubt-import")
	if err != nil {
		return fmt.Errorf("the commands of an append-only file are executed in TMPDIR: %w", err)
	}
	defer os.RemoveAll(dir)
	replay, err := aof.NewReplay(dir, left.command)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, replay.Close()) }()
	if _, err := o.readFiles(ctx, files, usableKeys{replay, left}, "replay"); err != nil {
		return nothingWritten(err)
	}
	dbs, err := replay.End()
	if err != nil {
		return nothingWritten(err)
	}
	return o.write(ctx, dbs, left, replay.Result)
}

// usableKeys wraps a handler, and filters out the keys that cannot be imported.
type usableKeys struct {
	aof.Handler
	left *skipReport
}

func (u usableKeys) Key(e *rdb.Entry) error {
	if _, ok := u.left.valueOf(e); !ok {
		return nil
	}
	return u.Handler.Key(e)
}

func (u usableKeys) Index(x *rebuild.Index) error {
	if x.Lost != "" {
		u.left.index("left out: %s", x.Lost)
	}
	return u.Handler.Index(x)
}

// write sends everything that source produces to the node. dbs lists the databases that the source uses.
func (o *Options) write(ctx context.Context, dbs []int, left *skipReport, source func(aof.Handler) error) error {
	conn, err := o.connect(dbs)
	if err != nil {
		return nothingWritten(err)
	}
	defer conn.Close()
	_, err = conn.Do("BF.EXISTS", "", "")
	old := isRefusal(err)
	left.lacks = map[string]bool{rdb.JSONType: old, rdb.BloomType: old, rdb.IndexType: old}
	_, err = conn.Do("FT.SUGLEN", "")
	left.lacks[rdb.SuggestionsType] = isRefusal(err) && !redisreply.Is(err, redisreply.WrongType)
	im := importer{ctx: ctx, conn: conn, db: -1, moved: o.MoveDB, left: left}
	im.bytesMax = int(memory.Scale(pipelineBytes, memory.Available()))
	if err := cmp.Or(source(&im), im.flush()); err != nil {
		if o.Tentative {
			return err
		}
		partly := ""
		if im.unsure > 0 {
			partly = fmt.Sprintf(", and %d more may have been, wholly or in part", im.unsure)
		}
		return fmt.Errorf("%w (%d keys were written%s; the import can be repeated)", err, im.written, partly)
	}
	fmt.Fprintf(o.Process.Stdout(), "%d keys written\n", im.written)
	if im.libraries > 0 {
		fmt.Fprintf(o.Process.Stdout(), "%d libraries of functions loaded\n", im.libraries)
	}
	if im.indexes > 0 {
		fmt.Fprintf(o.Process.Stdout(), "%d search indexes created\n", im.indexes)
	}
	return nil
}

// connect connects to the node, and checks that each of dbs maps to a distinct database that exists there.
func (o *Options) connect(dbs []int) (redis.Conn, error) {
	targets, err := o.MoveDB.Targets(dbs, o.File)
	if err != nil {
		return nil, err
	}
	conn, err := o.dialMaster()
	if err != nil {
		return nil, err
	}
	last := slices.Max(append(slices.Collect(maps.Values(targets)), 0))
	if _, err = conn.Do("SELECT", last); err == nil {
		return conn, nil
	}
	_ = conn.Close()
	if isRefusal(err) {
		remedy := "--move-db"
		if o.Tentative {
			remedy = "SWAPDB in Redis"
		}
		err = fmt.Errorf("%s has keys for database %d (%s moves them): %w", o.File, last, remedy, err)
	}
	return nil, err
}

// dialMaster connects to the node, or to its leader if the node would redirect writes there.
func (o *Options) dialMaster() (redis.Conn, error) {
	conn, err := o.To.Dial(o.To.Addr)
	if err != nil {
		return nil, err
	}
	// If this query fails, the first write reveals whether the node is the leader.
	slots, _ := remote.ReadSlots(conn, o.To.Addr)
	masters := slots.Masters(o.To.Addr)
	if len(masters) == 1 && masters[0] == o.To.Addr {
		return conn, nil
	}
	_ = conn.Close()
	if len(masters) > 1 {
		return nil,
			fmt.Errorf("%s is a node of a Redis Cluster with %d masters, and import writes to only one server: "+
				"with shards, give the address of --plain-listen", o.To.Addr, len(masters))
	}
	return o.To.Dial(masters[0])
}
