// Package moving implements the export, compare and convert-config subcommands for migrating between Redis and Redoubt.
// It opens files, shows progress and reports anything that was skipped. The formats themselves, and the importer, are
// in internal/interop.
package moving

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/export"
	"redoubt/internal/interop/remote"
	"redoubt/internal/operator/client"
	"redoubt/internal/operator/location"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/system/console"
	"redoubt/internal/system/osenv"
)

// Export describes an export of a running cluster, as commands for any Redis, as an RDB file, or into another server.
type Export struct {
	Env *osenv.Env

	Out     string  // the file for commands; "-" is standard output
	DB      int     // negative: all databases
	Match   *string // a pattern as for SCAN; nil: all keys
	Indexes bool    // write the search indexes in spite of Match or DB
	MoveDB  remote.MovedDatabases
	Users   string // the file for the users; "" leaves them out
	Dump    bool   // write values as calls of RESTORE
	RDB     string // the RDB file to write instead of commands
	For     string // the server that will load that file

	Into *client.Target // the server to merge into instead of writing commands
}

// namedMax is how many omitted items of one kind are named.
const namedMax = 20

// Check returns an error for options that do not go together.
func (e *Export) Check() error {
	switch {
	case e.RDB != "" && (e.Out != "-" || e.DB >= 0 || e.Dump || len(e.MoveDB) > 0):
		return errors.New("--rdb writes all databases to the file that it names: it cannot be combined with --out, " +
			"--db, --move-db or --dump")
	case e.Into != nil && (e.Out != "-" || e.RDB != ""):
		return errors.New("--into cannot be combined with --out or --rdb")
	case e.Into != nil && e.Into.Addr == "":
		return errors.New("--into needs an address")
	case e.Indexes && (e.RDB != "" || !e.hasIndexes()):
		return errors.New("--indexes cannot be combined with --rdb or a --move-db of database 0")
	case e.Match != nil && *e.Match == "": // such as an unset variable of a script, which must not select all keys
		return errors.New("--match needs a pattern")
	case e.Users != "" && (e.Users == e.Out || e.Users == e.RDB):
		return errors.New("--users needs a file of its own")
	case e.RDB == "" && e.For != "redis":
		return errors.New("--for needs --rdb")
	}
	return nil
}

// incomplete is an unknown command that ends the standard output of an export that has failed. A shell reports only the
// status of the last program of a pipeline, so redis-cli --pipe has to fail, too.
const incomplete = "*1\r\n$24\r\nTHE-EXPORT-IS-INCOMPLETE\r\n"

// Run writes the export, and prints a summary.
func (e *Export) Run(ctx context.Context, node client.Target) error {
	aboutUsers, err := e.users(ctx, node)
	switch {
	case err != nil:
	case e.RDB != "":
		err = e.writeRDB(ctx, node)
	default:
		err = e.writeKeys(ctx, node)
	}
	printsCommands := e.RDB == "" && e.Into == nil && e.Out == "-"
	if err != nil && printsCommands && !console.IsTerminal(e.Env.Stdout()) {
		fmt.Fprint(e.Env.Stdout(), incomplete)
	}
	if err == nil && e.isWhole() { // no command lists them
		fmt.Fprintln(e.Env.Stderr(),
			"scripts for EVALSHA, if there are any, were left out: clients have to load them again")
	}
	if err == nil && aboutUsers != "" {
		fmt.Fprintln(e.Env.Stderr(), aboutUsers)
	}
	return err
}

func (e *Export) store() location.Store { return location.Store{Env: e.Env} }

// isUnfiltered reports whether the export covers all databases and keys.
func (e *Export) isUnfiltered() bool { return e.DB < 0 && e.Match == nil }

// isWhole reports whether the export is meant to replace its source, so that the target needs users and scripts too.
func (e *Export) isWhole() bool { return e.isUnfiltered() && e.Into == nil }

// hasIndexes reports whether the commands create the search indexes, which cover the keys of database 0.
func (e *Export) hasIndexes() bool { return (e.Indexes || e.isUnfiltered()) && e.MoveDB.Target(0) == 0 }

// users writes the file of --users, and returns what the summary has to say about the users.
func (e *Export) users(ctx context.Context, node client.Target) (summary string, err error) {
	if e.Users == "" && !e.isWhole() {
		return "", nil
	}
	conn, err := node.Dial()
	if err != nil {
		return "", err
	}
	defer conn.Close()
	users, err := redis.Strings(conn.Do("ACL", "LIST"))
	switch {
	case e.Users != "" && err != nil:
		return "", fmt.Errorf("--users: %w", err)
	case e.Users != "":
		file := strings.NewReader(strings.Join(users, "\n") + "\n")
		return fmt.Sprintf("%d users written to %s", len(users), e.Users), e.store().Put(ctx, e.Users, file, 0)
	case redisreply.Is(err, redisreply.Any):
		return "users and passwords, if there are any, were left out: protect the target yourself", nil
	case len(users) == 1 && isOpen(strings.Fields(users[0])):
		return "", nil
	}
	return "users and passwords were left out: protect the target yourself, " +
		"or write a file for its --aclfile with --users FILE", err
}

// isOpen reports whether the rules of a user let anybody do anything.
func isOpen(rules []string) bool {
	return slices.Contains(rules, "on") && slices.Contains(rules, "nopass") && slices.Contains(rules, "~*") &&
		rules[len(rules)-1] == "+@all"
}

func (e *Export) writeKeys(ctx context.Context, node client.Target) error {
	bar := console.NewProgress(e.Env.Stderr(), -1, "export")
	unknown := 0
	ofKind := make(map[string]int)
	o := export.Options{
		From:          node.Server(),
		DB:            e.DB,
		Dump:          e.Dump,
		WithLibraries: e.isUnfiltered(),
		WithIndexes:   e.hasIndexes(),
		Targets:       func(dbs []int) (map[int]int, error) { return e.targets(node.Addr, dbs) },
		Progress:      func(bytes int) { _ = bar.Add(bytes) },
		Unknown: func(db int, key []byte, kind string) {
			unknown++
			ofKind[kind]++
			if ofKind[kind] <= namedMax {
				e.printLine("key %.100q of database %d is of type %s", key, db, kind)
			}
		},
	}
	if e.Match != nil {
		o.Match = *e.Match
	}
	kept := 0
	result, err := e.write(ctx, o, func(what string) {
		kept++
		_ = bar.Clear()
		fmt.Fprintln(e.Env.Stdout(), what, "exists on both sides")
	})
	_ = bar.Clear()
	if err != nil && ctx.Err() != nil {
		return console.ErrInterrupted
	} else if err != nil {
		return err
	}
	e.summarise(result)
	err = e.summariseIndexes(result)
	if kept > 0 {
		e.printLine("%d names exist on both sides: %s keeps what it has under them", kept, e.Into.Addr)
	}
	if unknown > 0 {
		return fmt.Errorf("%d keys of types that can't be exported were left out", unknown)
	}
	return err
}

// write sends the export to Out or Into. kept is as for export.Merge.
func (e *Export) write(ctx context.Context, o export.Options, kept func(string)) (result export.Result, err error) {
	if e.Into == nil {
		err = e.store().PutFrom(ctx, e.Out, func(out io.Writer) (err error) {
			result, err = export.Write(ctx, out, o)
			return err
		})
		return result, err
	}
	conn, err := dialOther(*e.Into, "into")
	if err != nil {
		return result, err
	}
	defer conn.Close()
	return export.Merge(ctx, conn, o, kept)
}

// summariseIndexes reports how many search indexes were written or omitted, and fails if one could not be read.
func (e *Export) summariseIndexes(r export.Result) error {
	switch {
	case r.IndexesErr != nil:
		e.printLine("search indexes, if there are any, were left out: %v", r.IndexesErr)
		return nil
	case len(r.Indexes) == 0:
		return nil
	case !e.hasIndexes():
		e.printLine("%d search indexes were left out: they need --indexes beside --db or --match, "+
			"and no --move-db of database 0", len(r.Indexes))
		return nil
	}
	lost := 0
	for _, x := range r.Indexes {
		if x.Lost != "" {
			lost++
			e.printLine("left out: %s", x.Lost)
		}
	}
	e.printLine("%d search indexes written", r.IndexesWritten)
	if r.HidesAliases {
		e.printLine("aliases, TEMPORARY and PHONETIC of search indexes, if there are any, were left out: " +
			"FT.INFO does not tell them")
	}
	if lost > 0 {
		return fmt.Errorf("%d search indexes or parts of them were left out", lost)
	}
	return nil
}

// printLine prints a line of a summary.
func (e *Export) printLine(format string, args ...any) {
	fmt.Fprintf(e.Env.Stderr(), format+"\n", args...)
}

// targets applies --move-db. A database that a node does not have needs that flag, so that the export fails before
// anything is loaded.
func (e *Export) targets(addr string, dbs []int) (map[int]int, error) {
	for _, db := range dbs {
		if _, named := e.MoveDB[db]; db >= export.Databases && !named {
			return nil, fmt.Errorf("%s has keys in database %d, but a node has only %d databases: "+
				"--move-db %[2]d=N writes them as database N",
				addr, db, export.Databases)
		}
	}
	return e.MoveDB.Targets(dbs, addr)
}

// summarise says what was written, and what the target will lack.
func (e *Export) summarise(r export.Result) {
	if r.Masters > 1 {
		e.printLine("%d keys written, from %d masters", r.Keys, r.Masters)
	} else {
		e.printLine("%d keys written", r.Keys)
	}
	switch {
	case r.LibrariesErr != nil:
		e.printLine("libraries of functions, if there are any, were left out: %v", r.LibrariesErr)
	case r.Libraries > 0 && e.isUnfiltered():
		e.printLine("%d libraries of functions written", r.LibrariesWritten)
	case r.Libraries > 0:
		e.printLine("%d libraries of functions were left out: --db and --match select only keys", r.Libraries)
	}
	if r.Longest > rdb.StringBytesMax {
		e.printLine("a key or an element has %d bytes: proto-max-bulk-len of the target must allow that", r.Longest)
	}
}
