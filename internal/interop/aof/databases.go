package aof

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// databases maps database numbers in the files to those of the replay keyspace. Numbers are preserved where possible,
// because scripts select databases by number. A number beyond the replay's range is mapped to a database that the files
// have not used yet.
type databases struct {
	ofFiles      [fsm.Databases]int // the files' number for each replay database
	used         [fsm.Databases]bool
	renumbered   bool // some database has another number in the replay than in the files
	scriptSelect bool // a script or one of its arguments contains the word SELECT
	scriptRun    bool // a script or a function has been called
}

func newDatabases() (d databases) {
	for db := range d.ofFiles {
		d.ofFiles[db] = db
	}
	return d
}

var errScriptSelects = errors.New("it uses a database above 15, and runs scripts that may call SELECT: " +
	"let Redis rewrite it with BGREWRITEAOF, or import an RDB file")

// place maps db, a database number from the files, to a replay database. It also rewrites any database numbers in args.
func (d *databases) place(db int, args [][]byte) (_ int, err error) {
	for _, i := range databaseArgs(args) {
		n, err := strconv.Atoi(string(args[i]))
		if err != nil || n < 0 {
			continue // the command itself reports the error
		}
		if n, err = d.assign(n); err != nil {
			return 0, err
		}
		args[i] = resp.Decimal(int64(n))
	}
	if db, err = d.assign(db); err != nil {
		return 0, err
	}
	runs := is(args[0], "EVAL") || is(args[0], "EVALSHA") || is(args[0], "FCALL")
	if runs || is(args[0], "SCRIPT") || is(args[0], "FUNCTION") {
		d.scriptRun = d.scriptRun || runs
		d.scriptSelect = d.scriptSelect || slices.ContainsFunc(args, namesSelect)
	}
	// A SELECT inside a script cannot be rewritten, so after a renumbering it might reach the wrong database.
	if d.renumbered && d.scriptRun && d.scriptSelect {
		return 0, errScriptSelects
	}
	return db, nil
}

func namesSelect(text []byte) bool { return bytes.Contains(bytes.ToLower(text), []byte("select")) }

// assign returns the replay database for a number from the files. If that has none, it takes the first unused one.
func (d *databases) assign(db int) (int, error) {
	i := slices.Index(d.ofFiles[:], db)
	if i < 0 {
		i = slices.Index(d.used[:], false)
		if i < 0 {
			return 0, fmt.Errorf("it uses more than %d databases", fsm.Databases)
		}
		d.ofFiles[i] = db
		d.renumbered = true
	}
	d.used[i] = true
	return i, nil
}

// databaseArgs returns the indexes of the arguments that are database numbers. The command's arity must be valid.
func databaseArgs(args [][]byte) (indexes []int) {
	switch name := args[0]; {
	case is(name, "SWAPDB"):
		return []int{1, 2}
	case is(name, "MOVE"):
		return []int{2}
	case is(name, "COPY"):
		for i := 3; i+1 < len(args); i++ {
			if is(args[i], "DB") {
				indexes = append(indexes, i+1)
			}
		}
	}
	return indexes
}
