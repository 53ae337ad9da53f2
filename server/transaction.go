package server

import (
	"bytes"
	"context"
	"iter"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/hello"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/absentkeys"
	"redoubt/server/internal/keywatch/contention"
	"redoubt/server/internal/socket/connection"
)

// transaction is what a session keeps for EXEC: the calls since MULTI, and the keys of WATCH. It belongs to the
// goroutine of the session, except for the fields that are marked as shared.
type transaction struct {
	limits     *connection.Limits
	absentKeys *absentkeys.Table
	share      *connection.Share
	backends   *backend.Client

	open      bool // MULTI was called: calls are queued
	failed    bool // a call was refused: EXEC will execute none
	executing bool // EXEC is being executed: handlers must not wait for anything
	queue     []execute.Queued
	db        int  // the database that is selected at the end of the queue
	writes    bool // the queue has a write
	users     bool // the queue changes ACL users
	bytes     int64
	charged   int64 // bytes that were taken from the budget

	watched     []fsm.Watched
	watchedKeys map[watchedKey]bool
	absent      absentkeys.Watch // the watched keys that did not exist
	turn        contention.Client

	// login is the verdict of the log on the AUTH or HELLO that EXEC is executing.
	login loginResult

	// Shared.
	calls atomic.Int32 // the length of the queue plus 1; 0 outside a transaction
	held  atomic.Int64 // a copy of bytes
}

// loginResult is the verdict of the log on a queued AUTH or HELLO.
type loginResult uint8

const (
	notChecked loginResult = iota
	wrongPassword
	rightPassword
)

func loginResultOf(reply *resp.Reply) loginResult {
	if reply.Int == 1 {
		return rightPassword
	}
	return wrongPassword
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
	// keptQueue is the capacity, in calls, that a session keeps for its next transaction.
	keptQueue = 64
)

// begin implements MULTI.
func (t *transaction) begin(db int) {
	t.db = db
	t.open = true
	t.calls.Store(1)
}

// end forgets the calls and the watched keys.
func (t *transaction) end() {
	t.dropQueue()
	t.open = false
	t.failed = false
	t.executing = false
	t.calls.Store(0)
	t.unwatch()
}

// fail makes EXEC refuse the transaction, and drops the queued calls.
func (t *transaction) fail() {
	t.failed = true
	t.dropQueue()
}

// dropQueue forgets the calls, and releases their memory and that of the watched keys.
func (t *transaction) dropQueue() {
	clear(t.queue)
	t.queue = t.queue[:0]
	if cap(t.queue) > keptQueue {
		t.queue = nil
	}
	t.share.Give(connection.Requests, t.charged)
	t.writes = false
	t.users = false
	t.bytes = 0
	t.charged = 0
	t.held.Store(0)
}

// add queues a call of size bytes, or returns the error with which the call is refused. memory is the size of the
// data set.
func (t *transaction) add(e *commands.Entry, args [][]byte, size int, memory *fsm.Memory) resp.Reply {
	switch {
	case e.Spec.Flags&command.NoMulti != 0, e.Handled && e.Spec.Flags&command.AtNode != 0:
		return errNoMulti
	case t.lacksRoom(e.Spec, args, memory):
		return command.OutOfMemory
	case t.failed:
		return resp.Reply{}
	}
	if refusal := t.reserve(int64(size + queuedCallBytes + argumentBytes*len(args))); refusal.IsError() {
		return refusal
	}
	q := execute.Queued{Entry: e, Args: e.Spec.CallOf(0, args).Args, DB: t.db} // without passwords
	t.queue = append(t.queue, q)
	t.db = t.selectedAfter(&q, t.db)
	t.writes = t.writes || e.Write
	t.users = t.users || e.ChangesUsers
	t.calls.Store(int32(len(t.queue)) + 1)
	return resp.Reply{}
}

// selectedAfter returns the database that is selected after a queued call, if db was before it.
func (t *transaction) selectedAfter(q *execute.Queued, db int) int {
	if q.Entry.Spec.Name == "SELECT" && !q.Denied.IsError() {
		if selected, reply := hello.ParseSelect(q.Args[1], t.backends.HasOneDatabase()); !reply.IsError() {
			return selected
		}
	}
	return db
}

// lacksRoom reports whether a call may add to a data set or a database that is full.
func (t *transaction) lacksRoom(spec *command.Spec, args [][]byte, memory *fsm.Memory) bool {
	db, grows := spec.GrownDatabase(t.db, args)
	return spec.Flags&command.DenyOOM != 0 && command.IsOutOfMemory(*memory) ||
		grows && command.IsOutOfMemory(memory.Internal.Database(db))
}

// reserve takes memory from the server's budget for what the transaction keeps.
func (t *transaction) reserve(size int64) resp.Reply {
	t.bytes += size
	t.held.Store(t.bytes)
	if t.bytes > t.limits.BulkMax.Load()+connection.RequestSlack {
		return errQueueTooLong
	}
	if need := t.bytes - t.charged; t.bytes > freeQueueBytes && need > 0 {
		need = max(need, budgetStep)
		if !t.share.Take(connection.Requests, need) {
			return errQueueBudget
		}
		t.charged += need
	}
	return resp.Reply{}
}

// watch implements WATCH. read has the engine execute a call. A key that is already watched keeps the version that
// was seen first.
func (t *transaction) watch(db int, keys [][]byte, read func(call fsm.Call) resp.Reply) resp.Reply {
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
	}
	if len(added) == 0 {
		return resp.OK
	}
	refusal := t.reserve(size)
	if !refusal.IsError() {
		refusal = t.readVersions(db, added, read)
	}
	if refusal.IsError() {
		t.bytes -= size
		for _, key := range added {
			delete(t.watchedKeys, watchedKey{db, string(key)})
		}
		return refusal
	}
	return resp.OK
}

// readVersions notes the versions of keys.
func (t *transaction) readVersions(db int, keys [][]byte, read func(call fsm.Call) resp.Reply) resp.Reply {
	absent := t.absentKeys
	absent.Add(&t.absent, db, keys)
	call := command.WatchCall(db, keys)
	reply := read(call)
	if t.restartAbsent(command.WatchedKeys(&call, &reply)) {
		reply = read(call)
	}
	if reply.IsError() {
		for _, key := range keys {
			absent.Remove(&t.absent, db, key)
		}
		return reply
	}
	for _, w := range command.WatchedKeys(&call, &reply) {
		if w.Version != 0 {
			absent.Remove(&t.absent, db, w.Key)
		}
		t.watched = append(t.watched, w)
	}
	return resp.Reply{}
}

// restartAbsent reports whether a key has come and gone while WATCH read it. A node that lags may have applied writes
// from before the WATCH then, which must not count. The keys have to be read again, now that it has caught up.
func (t *transaction) restartAbsent(found []fsm.Watched) (again bool) {
	for _, w := range found {
		if w.Version == 0 && t.absentKeys.Restart(&t.absent, w.DB, w.Key) {
			again = true
		}
	}
	return again
}

// unwatch implements UNWATCH.
func (t *transaction) unwatch() {
	t.watched = nil
	t.watchedKeys = nil
	t.absentKeys.Clear(&t.absent)
	t.backends.Unwatch()
	t.turn.Unwatch()
	if len(t.queue) == 0 {
		t.dropQueue() // which gives back the memory of the keys
	}
}

// awaitTurn lets the clients go first that already compete for some of the keys.
func (t *transaction) awaitTurn(ctx context.Context, client uint64, db int, keys [][]byte, beforeWait func()) {
	t.turn.AwaitTurn(ctx, client, db, keys, beforeWait)
}

// endTurn records whether the transaction has lost the race for the watched keys that it writes.
func (t *transaction) endTurn(db int, lost bool) { t.turn.Executed(t.writtenWatched(db), lost) }

// writtenWatched yields the watched keys that the queued calls may write. The result only orders clients, so it
// disregards a queued SELECT.
func (t *transaction) writtenWatched(db int) iter.Seq[contention.Key] {
	return func(yield func(contention.Key) bool) {
		for _, q := range t.queue {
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

// watchedAppeared reports whether a watched key that did not exist has been created since, even if it was deleted
// again.
func (t *transaction) watchedAppeared() bool { return t.absentKeys.Made(&t.absent) }

// denialContext returns the context that ACL LOG shows for the calls of the client.
func (t *transaction) denialContext() string {
	if t.open {
		return access.InTransaction
	}
	return access.TopLevel
}

// recheck checks the rights to the queued calls on the keyspace again. The users may have changed since the calls
// were queued, and the client may log in as another user in the middle of the transaction. db is the database at the
// start. SELECT is checked here too, since it decides where the following calls run.
func (t *transaction) recheck(who *access.Identity, users *access.Users, db int, loading bool, client func() string) {
	user, switched := who.User(), ""
	unknown := false // the transaction changes users and logs in, so only the log knows the user
	for i := range t.queue {
		q := &t.queue[i]
		q.DB = db
		q.Denied = resp.Reply{}
		q.Login = nil
		q.ActAs = ""
		if claim, ok := loginIn(q, users.Current(), loading); ok {
			password := acl.HashPassword(claim.Password)
			if t.users {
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

// loginIn returns what a queued AUTH or HELLO logs in with.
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

// fill puts the queued calls on the keyspace into a request, and reports whether one of them runs a script.
func (t *transaction) fill(req *fsm.Request, who *access.Identity, cache *execute.Cache) (hasScripts bool) {
	for i := range t.queue {
		switch q := &t.queue[i]; {
		case q.Denied.IsError():
		case q.Login != nil:
			req.Calls = append(req.Calls, *q.Login)
		case q.IsForEngine():
			if q.ActAs != "" {
				req.Calls = append(req.Calls, command.ActAsCall(q.ActAs, !t.writes))
			}
			if q.Entry.ChangesUsers { // see fsm.Txn.UsersChanged
				req.Caller = who.Name()
			}
			req.Calls = append(req.Calls, q.EngineCall(t.writes))
			hasScripts = hasScripts || q.Entry.MayRunScript()
		case q.Entry.Spec.Name == "CLIENT CACHING":
			cache.QueuedCaching(q.Args)
		}
	}
	req.Atomic = true
	req.Watched = t.watched
	return hasScripts
}
