// Package export writes a running server's keys, function libraries and search indexes as a command stream for
// redis-cli --pipe, or merges them into another server. The source may be a Redoubt node, a Redis server or a Redis
// Cluster. Data is read with ordinary commands, so the result is not a point-in-time snapshot.
package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/gomodule/redigo/redis"

	"redoubt/fsm"
	"redoubt/internal/interop/rebuild"
	"redoubt/internal/interop/remote"
	"redoubt/internal/redis/redisreply"
)

// Databases is the number of databases that a node has, and Redis by default.
const Databases = fsm.Databases

// Options configure an export.
type Options struct {
	From          remote.Server
	DB            int    // only this database; negative: all
	Match         string // only the keys that match this pattern; "": all
	Dump          bool   // values are written as RESTORE commands where they fit into one
	WithLibraries bool   // function libraries are written, not only counted
	WithIndexes   bool   // search indexes are written, not only listed
	// Targets returns the database of the output for each database that has keys. It is called before anything is
	// written.
	Targets  func(dbs []int) (map[int]int, error)
	Unknown  func(db int, key []byte, kind string) // called for each key skipped because of its type
	Progress func(bytes int)
}

// Result describes an export.
type Result struct {
	Keys, Masters int
	Longest       int // bytes of the longest argument

	Libraries, LibrariesWritten int
	LibrariesErr                error // why the server did not list its libraries

	Indexes        []rebuild.Index
	IndexesWritten int
	IndexesErr     error // why the server did not list its search indexes
	HidesAliases   bool  // the server does not report index aliases
}

// destination receives what an export reads. It counts what it writes in the Result.
type destination interface {
	library(name, source string) error
	index(x rebuild.Index) error
	// use selects the database of the following keys.
	use(db int) error
	// dumpMax returns the size of the largest value for restore.
	dumpMax() int
	// restore writes a key from its DUMP payload. expireAt is 0 if the key does not expire.
	restore(key, payload []byte, expireAt int64) error
	// build writes a key with ordinary commands.
	build(key []byte, write builder) error
	flush() error
}

// builder sends the commands that replace the value of a key. It returns the key's expiry time, as parseExpiry does.
type builder func(to rebuild.Send) (expireAt int64, err error)

// export is a run of Write or Merge.
type export struct {
	Options
	Result
	ctx     context.Context
	out     destination
	dbs     map[string][]int  // databases to export, by master address
	sources map[string]string // library sources, by name
}

func newExport(ctx context.Context, o Options) *export {
	return &export{Options: o, ctx: ctx, dbs: make(map[string][]int), sources: make(map[string]string)}
}

// Write writes the commands to w. The output ends with a whole command even after an error.
func Write(ctx context.Context, w io.Writer, o Options) (Result, error) {
	x := newExport(ctx, o)
	err := x.writeTo(&output{ctx: ctx, w: w, result: &x.Result, progress: o.Progress, db: -1})
	return x.Result, err
}

func (x *export) writeTo(out destination) error {
	x.out = out
	err := cmp.Or(x.run(), out.flush())
	x.Masters = len(x.dbs)
	x.Libraries = len(x.sources)
	return err
}

func (x *export) run() error {
	slots, err := x.slots()
	if err != nil {
		return err
	}
	masters := slots.Masters(x.From.Addr)
	if err := cmp.Or(x.each(masters, x.survey), x.checkSettled(slots)); err != nil {
		return err
	}
	dbs := slices.Concat(slices.Collect(maps.Values(x.dbs))...)
	slices.Sort(dbs)
	targets, err := x.Targets(slices.Compact(dbs))
	if err == nil && x.WithLibraries {
		err = x.libraries()
	}
	if err == nil && x.WithIndexes {
		err = x.indexes()
	}
	if err != nil {
		return err
	}
	if err := x.each(masters,
		func(addr string, conn redis.Conn) error { return x.keys(conn, x.dbs[addr], targets) }); err != nil {
		return err
	}
	return x.checkSettled(slots)
}

// each visits servers in turn. Each visit has a connection of its own, because a server may close one that is idle.
func (x *export) each(addrs []string, visit func(addr string, conn redis.Conn) error) error {
	for _, addr := range addrs {
		conn, err := x.From.Dial(addr)
		if err != nil {
			return err
		}
		err = visit(addr, conn)
		_ = conn.Close()
		if err != nil {
			return fmt.Errorf("%s: %w", addr, err)
		}
	}
	return nil
}

func (x *export) slots() (slots remote.Slots, err error) {
	err = x.each([]string{x.From.Addr}, func(addr string, conn redis.Conn) (err error) {
		slots, err = remote.ReadSlots(conn, addr)
		return err
	})
	return slots, err
}

// survey finds the databases, search indexes and libraries of a master. A refusal to list the libraries is not fatal,
// so that a user who may only read keys can still export the keys.
func (x *export) survey(addr string, conn redis.Conn) (err error) {
	x.dbs[addr] = []int{x.DB}
	if x.DB < 0 {
		if x.dbs[addr], err = remote.Databases(conn); err != nil {
			return err
		}
	}
	if err := x.surveyIndexes(conn); err != nil {
		return err
	}
	all, err := redisreply.ToFieldsList(conn.Do("FUNCTION", "LIST", "WITHCODE"))
	if redisreply.Is(err, redisreply.NoPerm, redisreply.Generic) {
		x.LibrariesErr = err
		return nil
	}
	for _, library := range all {
		name := library.Text("library_name")
		source := library.Text("library_code")
		if other, seen := x.sources[name]; seen && other != source && x.WithLibraries {
			return fmt.Errorf("another master has a different library named %q: load the right one on all masters",
				name)
		}
		x.sources[name] = source
	}
	return err
}

var errSlotsMove = errors.New(
	"slots of the cluster are moving between masters, so keys could be missed: export again when that has ended")

// checkSettled fails if the cluster's slot assignment differs from slots or a migration is in progress. A key that
// moved to an already exported master would be missed.
func (x *export) checkSettled(slots remote.Slots) error {
	if slots == nil {
		return nil
	}
	err := x.each(slots.Masters(x.From.Addr), func(addr string, conn redis.Conn) error {
		// A master knows that slots have left it before the other nodes do.
		own, err := remote.ReadSlots(conn, addr)
		if err != nil {
			return err
		}
		if !slices.EqualFunc(own, slots, func(now, before string) bool { return (now == addr) == (before == addr) }) {
			return errSlotsMove
		}
		nodes, err := redis.String(conn.Do("CLUSTER", "NODES"))
		if strings.Contains(nodes, "->-") || strings.Contains(nodes, "-<-") {
			return errSlotsMove
		}
		return err
	})
	if err != nil {
		return err
	}
	now, err := x.slots()
	if err == nil && !slices.Equal(now, slots) {
		return errSlotsMove
	}
	return err
}

func (x *export) libraries() error {
	for _, name := range slices.Sorted(maps.Keys(x.sources)) {
		if err := x.out.library(name, x.sources[name]); err != nil {
			return err
		}
	}
	return nil
}

// keys exports a master's databases in descending target order. A destination Redis with too few databases writes the
// surplus keys to database 0; exporting that database last keeps them from overwriting its own keys.
func (x *export) keys(conn redis.Conn, dbs []int, targets map[int]int) (err error) {
	m := &master{Options: &x.Options, ctx: x.ctx, conn: conn, out: x.out}
	if m.hasExpireTime, err = remote.Knows(conn, "PEXPIRETIME"); err != nil {
		return err
	}
	slices.SortFunc(dbs, func(a, b int) int { return targets[b] - targets[a] })
	for _, db := range dbs {
		if err := m.exportDatabase(db, targets[db]); err != nil {
			return fmt.Errorf("database %d: %w", db, err)
		}
	}
	return nil
}
