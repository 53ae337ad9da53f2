package aof

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/command/following"
	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/index"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/memory"
	"redoubt/raftnode"
)

// Replay is a Handler that executes commands on a private keyspace on disk. The commands must not run in a cluster:
// FLUSHALL and INCR would affect its other keys, and keys would expire that later commands of the file still use or
// extend.
//
// The commands run like those of a server that a cluster follows: nothing expires, as in a Redis that loads its files,
// and the forms that Redis writes only to files and replicas are accepted.
type Replay struct {
	refused func(Refusal)
	table   *command.Table
	state   *fsm.Machine
	now     int64
	index   uint64
	dbs     databases

	calls    []fsm.Call // queued for execution
	bytes    int
	bytesMax int
}

// Refusal is a command that could not be executed.
type Refusal struct {
	DB      int
	Args    [][]byte
	Unknown bool   // there is no such command here
	Error   string // the error text, unless Unknown
}

// Limits of the commands that are executed together.
const (
	batchCalls = 1000
	batchBytes = 4 << 20
)

// indexStep is a replay-only command that performs one step of building or dropping search indexes and reports whether
// work remains. In a cluster, expiry sweeps perform these steps.
const indexStep = "index step"

// NewReplay creates a keyspace in an empty directory. It calls refused for each command that fails.
func NewReplay(dir string, refused func(Refusal)) (*Replay, error) {
	table, err := command.NewTable()
	if err != nil {
		return nil, err
	}
	exec := func(tx *fsm.Txn, args [][]byte) (reply resp.Reply) {
		tx.Replay(func() {
			if string(args[0]) == indexStep {
				worked, _ := index.Step(fsm.IndexesOf(tx), true, math.MaxInt64)
				reply = resp.NewBool(worked)
			} else {
				reply = table.Exec(tx, following.PublicForm(args))
			}
		})
		return reply
	}
	options := fsm.Options{
		FS:              vfs.Default,
		Dir:             dir,
		Exec:            exec,
		Version:         raftnode.VersionMax,
		UnitMB:          1 << 20,
		CacheBytes:      32 << 20,
		BlockCacheBytes: 64 << 20,
		MemTableBytes:   32 << 20,
		Logger:          engine.Quiet{},
	}
	available := memory.Available()
	if unit := memory.Scale(options.CacheBytes, available); unit < options.CacheBytes {
		// A first load fills a node's caches in the same process, so only the buffer gets its full share.
		options.BufferBytes = min(2*unit, options.CacheBytes)
		options.CacheBytes = unit / 4
		options.BlockCacheBytes = unit
		options.MemTableBytes = uint64(unit)
	}
	state, err := fsm.Open(options)
	if err != nil {
		return nil, err
	}
	return &Replay{
		refused:  refused,
		table:    table,
		state:    state,
		now:      time.Now().UnixMilli(),
		dbs:      newDatabases(),
		bytesMax: int(memory.Scale(batchBytes, available)),
	}, nil
}

// Close closes the keyspace. The caller removes the directory.
func (r *Replay) Close() error { return r.state.Close() }

// Key implements Handler.
func (r *Replay) Key(e *rdb.Entry) error {
	if write := rebuild.LargeModule(e.Value); write != nil {
		return write(func(args ...[]byte) error {
			kept := make([][]byte, len(args))
			for i, arg := range args {
				kept[i] = bytes.Clone(arg)
			}
			return r.Command(e.DB, kept)
		}, e.Key, e.ExpireAt)
	}
	args := [][]byte{[]byte("SET"), e.Key, nil}
	var isString bool
	args[2], isString = rdb.AnyString(e.Value)
	if !isString {
		args = [][]byte{[]byte("RESTORE"), e.Key, []byte("0"), rdb.Seal(e.Value), []byte("REPLACE")}
	}
	if err := r.Command(e.DB, args); err != nil || e.ExpireAt == 0 {
		return err
	}
	return r.Command(e.DB, [][]byte{[]byte("PEXPIREAT"), e.Key, resp.Decimal(e.ExpireAt)})
}

// Library implements Handler.
func (r *Replay) Library(source []byte) error {
	return r.Command(0, [][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), source})
}

// Index implements Handler.
func (r *Replay) Index(x *rebuild.Index) error {
	for _, args := range x.Commands() {
		if err := r.Command(0, args); err != nil {
			return err
		}
	}
	return nil
}

// Command implements Handler.
func (r *Replay) Command(db int, args [][]byte) error {
	args = translate(args)
	if args == nil {
		return nil
	}
	spec, refusal := r.table.Resolve(following.PublicForm(args))
	switch {
	case spec == nil:
		r.refused(Refusal{
			DB:      db,
			Args:    args,
			Unknown: r.table.Lookup(following.PublicForm(args)[0]) == nil,
			Error:   refusal.Text,
		})
	case spec.Run == nil && !spec.Flags.IsWrite(): // such as PING
	case spec.Run == nil:
		r.refused(Refusal{DB: db, Args: args, Unknown: true})
	case following.ChangesIndexes(args):
		return cmp.Or(r.queue(db, args), r.execute(), r.finishIndexes())
	default:
		return r.queue(db, args)
	}
	return nil
}

// finishIndexes completes an index command's background work, so that a dropped index's documents are gone before the
// next command runs.
func (r *Replay) finishIndexes() error {
	for {
		req := fsm.Request{Calls: []fsm.Call{{Args: [][]byte{[]byte(indexStep)}}}, Users: fsm.Unchecked}
		if err := r.apply(&req); err != nil || len(req.Replies) == 0 || req.Replies[0].Int == 0 {
			return err
		}
	}
}

func (r *Replay) queue(db int, args [][]byte) (err error) {
	if db, err = r.dbs.place(db, args); err != nil {
		return err
	}
	if len(r.calls) >= batchCalls || r.bytes >= r.bytesMax {
		if err := r.execute(); err != nil {
			return err
		}
	}
	r.calls = append(r.calls, fsm.Call{DB: db, Args: args})
	for _, arg := range args {
		r.bytes += len(arg)
	}
	return nil
}

// execute executes the queued calls, in several entries if one is not enough.
func (r *Replay) execute() error {
	for calls := r.calls; len(calls) > 0; {
		req := fsm.Request{Calls: calls, Users: fsm.Unchecked}
		if err := r.apply(&req); err != nil {
			return err
		}
		if len(req.Replies) == 0 {
			return fmt.Errorf("%s can't be executed", calls[0].Args[0])
		}
		for i := range req.Replies {
			if req.Replies[i].IsError() && !following.IsHarmless(calls[i].Args, req.Replies[i]) {
				r.refused(Refusal{
					DB:    r.dbs.ofFiles[calls[i].DB],
					Args:  following.PublicForm(calls[i].Args),
					Error: req.Replies[i].Text,
				})
			}
		}
		calls = calls[len(req.Replies):]
		req.Discard()
	}
	clear(r.calls)
	r.calls = r.calls[:0]
	r.bytes = 0
	return nil
}

func (r *Replay) apply(req *fsm.Request) error {
	r.index++
	return r.state.Apply([]fsm.Entry{{
		Position: fsm.Position{Index: r.index, Term: 1},
		Time:     r.now,
		Seed:     r.index,
		Batches:  []fsm.Batch{{Local: req}},
	}})
}

// End executes the last commands, and returns the databases that have keys.
func (r *Replay) End() (dbs []int, err error) {
	if err := r.execute(); err != nil {
		return nil, err
	}
	for own, db := range r.dbs.ofFiles {
		keys, err := r.read(own, "DBSIZE")
		if err != nil {
			return nil, err
		}
		if keys.Int > 0 {
			dbs = append(dbs, db)
		}
	}
	return dbs, r.state.Flush() // the node that receives the keys may need the buffers' memory
}

// read executes a command that only reads, and returns its whole reply.
func (r *Replay) read(db int, name string, args ...[]byte) (resp.Reply, error) {
	req := fsm.Request{
		Calls: []fsm.Call{{DB: db, Args: append([][]byte{[]byte(name)}, args...), Read: true}},
		Users: fsm.Unchecked,
	}
	if _, err := r.state.Read(&req, 0); err != nil {
		return resp.Reply{}, err
	}
	if req.Replies[0].IsError() {
		return resp.Reply{}, fmt.Errorf("%s: %s", name, req.Replies[0].Text)
	}
	return req.Replies[0].Whole()
}
