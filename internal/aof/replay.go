package aof

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/rdb"
	"redoubt/internal/resp"
	"redoubt/raftnode"
)

// Replay is a Handler that executes commands on a keyspace of its own, on disk. They must not run in a cluster: FLUSHALL and
// INCR would meet its other keys, and keys would expire that later commands of the file still use or give more time.
//
// Nothing expires here, as in a Redis that loads its files. The time of the log stands still, and is said to be so far ahead
// of the time of day that every expiry time lies in the future.
type Replay struct {
	refused func(Refusal)
	table   *command.Table
	state   *fsm.Machine
	now     int64
	index   uint64
	dbs     []int // the databases of the files, by those that they have here

	calls []fsm.Call // that wait to be executed
	ahead int64      // for all of them
	bytes int
}

// Refusal is a command that could not be executed.
type Refusal struct {
	DB      int
	Args    [][]byte
	Unknown bool   // there is no such command here
	Error   string // of the others
}

// farAhead is added to times of day. It is 2,230 years, which fields of hashes have room for.
const farAhead = 1 << 46

// Limits of the commands that are executed together.
const (
	batchCalls = 1000
	batchBytes = 4 << 20
)

// NewReplay makes a keyspace in an empty directory. refused learns of the commands that fail.
func NewReplay(dir string, refused func(Refusal)) (*Replay, error) {
	table, err := command.NewTable()
	if err != nil {
		return nil, err
	}
	state, err := fsm.Open(fsm.Options{FS: vfs.Default, Dir: dir, Exec: table.Exec, Version: raftnode.VersionMax, UnitMB: 1 << 20,
		CacheBytes: 32 << 20, BlockCacheBytes: 64 << 20, MemTableBytes: 32 << 20, Logger: quiet{}})
	if err != nil {
		return nil, err
	}
	return &Replay{refused: refused, table: table, state: state, now: time.Now().UnixMilli()}, nil
}

// quiet is a logger for the storage engine, whose failures are returned as errors.
type quiet struct{}

func (quiet) Infof(string, ...any)              {}
func (quiet) Errorf(string, ...any)             {}
func (quiet) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// Close closes the keyspace. The caller removes the directory.
func (r *Replay) Close() error { return r.state.Close() }

// Key is part of Handler.
func (r *Replay) Key(e *rdb.Entry) error {
	args := [][]byte{[]byte("SET"), e.Key, nil}
	var isString bool
	if args[2], isString = rdb.AnyString(e.Value); !isString {
		args = [][]byte{[]byte("RESTORE"), e.Key, []byte("0"), rdb.Seal(e.Value), []byte("REPLACE")}
	}
	if err := r.Command(e.DB, args); err != nil || e.ExpireAt == 0 {
		return err
	}
	return r.Command(e.DB, [][]byte{[]byte("PEXPIREAT"), e.Key, strconv.AppendInt(nil, e.ExpireAt, 10)})
}

// Library is part of Handler.
func (r *Replay) Library(source []byte) error {
	return r.Command(0, [][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), source})
}

// Command is part of Handler.
func (r *Replay) Command(db int, args [][]byte) error {
	for _, args := range translate(args) {
		spec, refusal := r.table.Resolve(args)
		switch {
		case spec == nil:
			r.refused(Refusal{DB: db, Args: args, Unknown: r.table.Lookup(args[0]) == nil, Error: refusal.Text})
		case spec.Run == nil && !spec.Flags.IsWrite(): // such as PING
		case spec.Run == nil:
			r.refused(Refusal{DB: db, Args: args, Unknown: true})
		default:
			if err := r.queue(db, args); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Replay) queue(db int, args [][]byte) (err error) {
	for _, i := range databaseArgs(args) {
		n, err := strconv.Atoi(string(args[i]))
		if err != nil {
			continue // the command says so
		}
		if n, err = r.own(n); err != nil {
			return err
		}
		args[i] = strconv.AppendInt(nil, int64(n), 10)
	}
	if db, err = r.own(db); err != nil {
		return err
	}
	ahead := int64(farAhead)
	if isOnStream(args) { // the time of a delivery must not lie in the future
		ahead = 0
	}
	if ahead != r.ahead || len(r.calls) >= batchCalls || r.bytes >= batchBytes {
		if err := r.execute(); err != nil {
			return err
		}
	}
	r.calls, r.ahead = append(r.calls, fsm.Call{DB: db, Args: args}), ahead
	for _, arg := range args {
		r.bytes += len(arg)
	}
	return nil
}

// own returns the number that a database of the files has here.
func (r *Replay) own(db int) (int, error) {
	if i := slices.Index(r.dbs, db); i >= 0 {
		return i, nil
	}
	if len(r.dbs) == fsm.Databases {
		return 0, fmt.Errorf("it uses more than %d databases", fsm.Databases)
	}
	r.dbs = append(r.dbs, db)
	return len(r.dbs) - 1, nil
}

// execute executes the calls that wait. An entry may have no room for all of them.
func (r *Replay) execute() error {
	for calls := r.calls; len(calls) > 0; {
		req := fsm.Request{Calls: calls, Users: fsm.Unchecked}
		if err := r.apply(r.ahead, fsm.Batch{Local: &req}); err != nil {
			return err
		}
		if len(req.Replies) == 0 {
			return fmt.Errorf("%s can't be executed", calls[0].Args[0])
		}
		for i := range req.Replies {
			if req.Replies[i].IsError() {
				r.refused(Refusal{DB: r.dbs[calls[i].DB], Args: calls[i].Args, Error: req.Replies[i].Text})
			}
		}
		calls = calls[len(req.Replies):]
		req.Discard()
	}
	clear(r.calls)
	r.calls, r.bytes = r.calls[:0], 0
	return nil
}

func (r *Replay) apply(ahead int64, batches ...fsm.Batch) error {
	r.index++
	return r.state.Apply([]fsm.Entry{{Position: fsm.Position{Index: r.index, Term: 1}, Time: r.now, Ahead: ahead, Seed: r.index, Batches: batches}})
}

// End executes the last commands, and returns the databases that have keys.
func (r *Replay) End() (dbs []int, err error) {
	if err := errors.Join(r.execute(), r.apply(0)); err != nil { // reads then show times as they are stored
		return nil, err
	}
	for own, db := range r.dbs {
		keys, err := r.read(own, "DBSIZE")
		if err != nil {
			return nil, err
		}
		if keys.Int > 0 {
			dbs = append(dbs, db)
		}
	}
	return dbs, nil
}

// read executes a command that only reads, and returns its whole reply.
func (r *Replay) read(db int, name string, args ...[]byte) (resp.Reply, error) {
	req := fsm.Request{Calls: []fsm.Call{{DB: db, Args: append([][]byte{[]byte(name)}, args...), Read: true}}, Users: fsm.Unchecked}
	if _, err := r.state.Read(&req, 0); err != nil {
		return resp.Reply{}, err
	}
	if req.Replies[0].IsError() {
		return resp.Reply{}, fmt.Errorf("%s: %s", name, req.Replies[0].Text)
	}
	return req.Replies[0].Whole()
}
