// Package transaction tracks a client's WATCHed keys and queues its calls between MULTI and EXEC. It charges both to
// the client's memory budget, and turns the queue into one atomic request. Package server executes that request.
package transaction

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/absentkeys"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/hello"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/contention"
	"redoubt/server/internal/socket/connection"
)

var (
	errNestedMulti = resp.NewError("ERR MULTI calls can not be nested")
	errNoMulti     = resp.NewError("ERR Command not allowed inside a transaction")
	errQueueBudget = resp.NewError(connection.TooBusy)
)

// State holds a session's queued calls and watched keys. It belongs to the session's goroutine, except for the fields
// marked as shared.
type State struct {
	limits   *connection.Limits
	share    *connection.Share
	backends *backend.Client

	Open         bool // MULTI was called: calls are queued
	Failed       bool // a call was rejected: EXEC will execute none
	Executing    bool // EXEC is being executed: handlers must not wait for anything
	Queue        []execute.Queued
	DB           int  // the database that is selected at the end of the queue
	Writes       bool // the queue has a write
	ChangesUsers bool // the queue changes ACL users
	Bytes        int64
	charged      int64 // bytes that were taken from the budget

	Watched     []fsm.Watched
	watchedKeys map[watchedKey]bool
	Absent      []*absentkeys.Watch // on the watched keys that did not exist
	turn        contention.Client

	// Login is the result of the logged password check for the AUTH or HELLO that EXEC is running.
	Login LoginResult

	// Shared.
	calls atomic.Int32 // the length of the queue plus 1; 0 outside a transaction
	held  atomic.Int64 // a copy of bytes
}

// LoginResult is the outcome of checking a queued AUTH or HELLO in the state machine.
type LoginResult uint8

// The values of LoginResult.
const (
	NotChecked LoginResult = iota
	WrongPassword
	RightPassword
)

// LoginResultOf decodes the reply to a command.LoginCall.
func LoginResultOf(reply *resp.Reply) LoginResult {
	if reply.Int == 1 {
		return RightPassword
	}
	return WrongPassword
}

type watchedKey struct {
	db  int
	key string
}

// Estimates and bounds of memory, in bytes.
const (
	queuedCallBytes = 160 // of a queued call, without its arguments
	argumentBytes   = 32  // of an argument, without its text
	// A queue of up to freeQueueBytes is not charged to the budget. A longer one is charged in steps of budgetStep.
	freeQueueBytes = 4 << 10
	budgetStep     = 32 << 10
)

// KeptQueue is the largest capacity, in calls, of a queue that is reused for the next transaction.
const KeptQueue = 64

// Init prepares the state of a new connection.
func (t *State) Init(limits *connection.Limits, share *connection.Share, b *backend.Client, c *contention.Table) {
	t.limits = limits
	t.share = share
	t.backends = b
	t.turn = c.NewClient()
}

// Size returns the number of queued calls, or -1 outside MULTI, and their memory. Any goroutine may call it.
func (t *State) Size() (calls int, bytes int64) { return int(t.calls.Load()) - 1, t.held.Load() }

// Begin implements MULTI.
func (t *State) Begin(db int) resp.Reply {
	if t.Open {
		return errNestedMulti
	}
	t.DB = db
	t.Open = true
	t.calls.Store(1)
	return resp.OK
}

// End forgets the calls and the watched keys.
func (t *State) End() {
	t.dropQueue()
	t.Open = false
	t.Failed = false
	t.Executing = false
	t.calls.Store(0)
	t.Unwatch()
}

// Fail makes EXEC refuse the transaction, and drops the queued calls.
func (t *State) Fail() {
	t.Failed = true
	t.dropQueue()
}

// dropQueue forgets the calls, and releases their memory and that of the watched keys.
func (t *State) dropQueue() {
	clear(t.Queue)
	t.Queue = t.Queue[:0]
	if cap(t.Queue) > KeptQueue {
		t.Queue = nil
	}
	t.share.Give(connection.Requests, t.charged)
	t.Writes = false
	t.ChangesUsers = false
	t.Bytes = 0
	t.charged = 0
	t.held.Store(0)
}

// Add queues a call of size bytes, or returns its rejection. memory is used for the maxmemory check.
func (t *State) Add(e *commands.Entry, args [][]byte, size int, memory *fsm.Memory) resp.Reply {
	switch {
	case e.Spec.Flags&command.NoMulti != 0, e.Handled && e.Spec.Flags&command.AtNode != 0:
		return errNoMulti
	case LacksRoom(e.Spec, t.DB, args, memory):
		return command.OutOfMemory
	case t.Failed:
		return resp.Reply{}
	}
	if refusal := t.reserve(int64(size + queuedCallBytes + argumentBytes*len(args))); refusal.IsError() {
		return refusal
	}
	q := execute.Queued{Entry: e, Args: e.Spec.CallOf(0, args).Args, DB: t.DB} // without passwords
	t.Queue = append(t.Queue, q)
	t.DB = t.selectedAfter(&q, t.DB)
	t.Writes = t.Writes || e.Write
	t.ChangesUsers = t.ChangesUsers || e.ChangesUsers
	t.calls.Store(int32(len(t.Queue)) + 1)
	return resp.Reply{}
}

// selectedAfter returns the selected database after a queued call, given db before it.
func (t *State) selectedAfter(q *execute.Queued, db int) int {
	if q.Entry.Spec.Name == "SELECT" && !q.Denied.IsError() {
		if selected, reply := hello.ParseSelect(q.Args[1], t.backends.HasOneDatabase()); !reply.IsError() {
			return selected
		}
	}
	return db
}

// LacksRoom reports whether a call may add to a data set or a database that is full.
func LacksRoom(spec *command.Spec, db int, args [][]byte, memory *fsm.Memory) bool {
	db, grows := spec.GrownDatabase(db, args)
	return spec.Flags&command.DenyOOM != 0 && command.IsOutOfMemory(*memory) ||
		grows && command.IsOutOfMemory(memory.Database(db))
}

func (t *State) bytesMax() int64 { return t.limits.BulkMax.Load() + connection.RequestSlack }

// reserve takes memory from the server's budget for what the transaction keeps.
func (t *State) reserve(size int64) resp.Reply {
	t.Bytes += size
	t.held.Store(t.Bytes)
	if limit := t.bytesMax(); t.Bytes > limit {
		return resp.NewError(fmt.Sprintf("ERR the transaction is larger than a request may be: with its watched keys, "+
			"it may have at most %d bytes (proto-max-bulk-len and 1 MB)", limit))
	}
	if need := t.Bytes - t.charged; t.Bytes > freeQueueBytes && need > 0 {
		need = max(need, budgetStep)
		if !t.share.Take(connection.Requests, need) {
			return errQueueBudget
		}
		t.charged += need
	}
	return resp.Reply{}
}

// Watch implements WATCH, using read to fetch the keys' versions. A key that is already watched keeps its version.
func (t *State) Watch(db int, keys [][]byte, read func(req *fsm.Request) resp.Reply) resp.Reply {
	size := int64(0)
	var added [][]byte
	for _, key := range keys {
		if k := (watchedKey{db, string(key)}); !t.watchedKeys[k] {
			added = append(added, bytes.Clone(key)) // the key would pin its whole pipeline
			size += int64(2*len(key)) + queuedCallBytes
			if t.watchedKeys == nil {
				t.watchedKeys = map[watchedKey]bool{}
			}
			t.watchedKeys[k] = true
		}
		if t.Bytes+size > t.bytesMax() { // reserve will reject it
			break
		}
	}
	if len(added) == 0 {
		return resp.OK
	}
	refusal := t.reserve(size)
	if !refusal.IsError() {
		refusal = t.readVersions(db, added, read)
	}
	if refusal.IsError() {
		t.Bytes -= size
		for _, key := range added {
			delete(t.watchedKeys, watchedKey{db, string(key)})
		}
		return refusal
	}
	return resp.OK
}

// readVersions notes the versions of keys.
func (t *State) readVersions(db int, keys [][]byte, read func(req *fsm.Request) resp.Reply) resp.Reply {
	call, absent := command.WatchCall(db, keys), absentkeys.NewWatch(db, keys)
	req := &fsm.Request{Calls: []fsm.Call{call}, NoTouch: true}
	req.Absent = []*absentkeys.Watch{absent}
	reply := read(req)
	if reply.IsError() {
		absent.Close()
		return reply
	}
	found := command.WatchedKeys(&call, &reply)
	t.Watched = append(t.Watched, found...)
	t.Absent = command.KeepMissing(t.Absent, absent, found)
	return resp.Reply{}
}

// Unwatch implements UNWATCH.
func (t *State) Unwatch() {
	t.Watched = nil
	t.watchedKeys = nil
	for _, w := range t.Absent {
		w.Close()
	}
	t.Absent = nil
	t.backends.Unwatch()
	t.turn.Unwatch()
	if len(t.Queue) == 0 {
		t.dropQueue() // which gives back the memory of the keys
	}
}

// AwaitTurn waits behind the clients that are already competing for any of the keys: see package contention.
func (t *State) AwaitTurn(ctx context.Context, client uint64, db int, keys [][]byte, beforeWait func()) {
	t.turn.AwaitTurn(ctx, client, db, keys, beforeWait)
}

// EndTurn records whether the transaction has lost the race for the watched keys that it writes.
func (t *State) EndTurn(db int, lost bool) { t.turn.Executed(t.writtenWatched(db), lost) }

// writtenWatched yields the watched keys that the queued calls may write. The result only orders clients, so it
// disregards a queued SELECT.
func (t *State) writtenWatched(db int) iter.Seq[contention.Key] {
	return func(yield func(contention.Key) bool) {
		for _, q := range t.Queue {
			for _, key := range q.Entry.Spec.CallKeys(q.Args) {
				name := q.Args[key.Index]
				if key.Flags&command.KeyRO == 0 && t.watchedKeys[watchedKey{db, string(name)}] &&
					!yield(contention.KeyOf(db, name)) {
					return
				}
			}
		}
	}
}

// DenialContext returns the context that ACL LOG shows for the calls of the client.
func (t *State) DenialContext() string {
	if t.Open {
		return access.InTransaction
	}
	return access.TopLevel
}

// Recheck reauthorizes the queued keyspace calls. The users may have changed since the calls were queued, and the
// transaction itself may log in as another user. db is the initially selected database. SELECT is also checked here,
// since it determines where later calls run.
func (t *State) Recheck(who *access.Identity, users *access.Users, db int, loading bool, client func() string) {
	user, switched := who.User(), ""
	unknown := false // the transaction changes users and logs in, so only the log knows the user
	for i := range t.Queue {
		q := &t.Queue[i]
		q.DB = db
		q.Denied = resp.Reply{}
		q.Login = nil
		q.ActAs = ""
		if claim, ok := loginIn(q, users.Current(), loading); ok {
			password := acl.HashPassword(claim.Password)
			if t.ChangesUsers {
				call := command.LoginCall(string(claim.User), password)
				q.Login = &call
				unknown = true
			} else if u := who.Users().Find(string(claim.User)); u != nil && u != user && u.Accepts(password) {
				user, switched = u, u.Name
			}
		}
		switch {
		case !q.IsForEngine() && q.Entry.Spec.Name != "SELECT":
			continue
		case unknown, user == who.User() && !who.Limited():
		case user == nil:
			q.Denied = access.ErrNoAuth
		case !user.Unlimited():
			if d := users.Recheck(who.Checker(), user, q.Entry.Spec, db, q.Args, access.InTransaction,
				client); d.Reason != acl.NotDenied {
				q.Denied = command.RulesChanged(d)
			}
		}
		db = t.selectedAfter(q, db)
		if q.IsForEngine() && !q.Denied.IsError() {
			q.ActAs = switched
			switched = ""
		}
	}
}

// loginIn returns the credentials of a queued AUTH or HELLO.
func loginIn(q *execute.Queued, users *acl.Users, loading bool) (claim hello.Credentials, ok bool) {
	var refusal resp.Reply
	switch q.Entry.Spec.Name {
	case "AUTH":
		claim, refusal = hello.ParseAuth(q.Args, users, loading)
	case "HELLO":
		var g hello.Greeting
		g, refusal = hello.ParseHello(q.Args, 2)
		claim = g.Claim
	}
	return claim, claim.User != nil && !refusal.IsError()
}

// Fill puts the queued keyspace calls into a request, and reports whether one of them runs a script.
func (t *State) Fill(req *fsm.Request, who *access.Identity, cache *execute.Cache) (hasScripts bool) {
	for i := range t.Queue {
		switch q := &t.Queue[i]; {
		case q.Denied.IsError():
		case q.Login != nil:
			req.Calls = append(req.Calls, *q.Login)
		case q.IsForEngine():
			if q.ActAs != "" {
				req.Calls = append(req.Calls, command.ActAsCall(q.ActAs, !t.Writes))
			}
			if q.Entry.ChangesUsers { // see fsm.Txn.UsersChanged
				req.Caller = who.Name()
			}
			req.Calls = append(req.Calls, q.EngineCall(t.Writes))
			hasScripts = hasScripts || q.Entry.MayRunScript()
		case q.Entry.Spec.Name == "CLIENT CACHING":
			cache.QueuedCaching(q.Args)
		}
	}
	req.Atomic = true
	req.Watched = t.Watched
	req.Absent = t.Absent
	return hasScripts
}
