package server

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/admission/protected"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/socket/connection"
)

// Caller makes calls for a client of another listener, such as HTTP. The calls pass the same checks as those of a
// connection, and count in the same statistics, SLOWLOG and ACL LOG. A Caller is not safe for concurrent use. It is
// cheap, so create one for each request.
type Caller struct {
	client *execute.Standalone
	share  *connection.Share // see Hold

	gateway   *gateway
	backends  *backend.Config
	users     *access.Users
	table     *command.Table
	pause     *pause.State
	resources *budget.Resources
	recorder  *recorder.Recorder
	clock     clock
	draining  context.Context
}

func (s *Server) newCaller(from net.Addr) *Caller {
	return &Caller{
		client:    execute.NewStandalone(s.execution, from),
		gateway:   s.gateway,
		backends:  s.backends,
		users:     s.users,
		table:     s.table,
		pause:     s.pause,
		resources: s.resources,
		recorder:  s.recorder,
		clock:     s.clock,
		draining:  s.stop.draining,
	}
}

// Errors of Login and Guest, with Redis's texts.
var (
	ErrWrongPass = errors.New(errWrongPass.Text)
	ErrNoAuth    = errors.New(access.ErrNoAuth.Text)
	ErrProtected = errors.New(
		"DENIED protected mode: the default user has no password, and only this machine is let in")
)

// Login returns a Caller for the user with this name and password, at this address. The name "" is the
// default user. The error is ErrWrongPass, or ErrProtected if the default user has no password and the
// address is not of this machine. A node that may not know the password yet returns a LOADING error.
func (s *Server) Login(name, password string, from net.Addr) (*Caller, error) {
	if s.protection.RefusesAddr(from) {
		return nil, ErrProtected
	}
	c := s.newCaller(from)
	name, hash := cmp.Or(name, acl.DefaultName), acl.HashPassword([]byte(password))
	users, user, unsure := s.state.authenticate(s.users, name, hash)
	if user == nil {
		s.users.Denials.Add(acl.DeniedAuth, access.TopLevel, "AUTH", "AUTH", name, c.client.InfoAs(name))
		if unsure {
			return nil, errors.New(commands.ErrLoading.Text)
		}
		return nil, ErrWrongPass
	}
	c.client.Who.LogIn(users, user, &hash, false)
	return c, nil
}

// Guest returns a Caller for the default user, without a password. The error is ErrNoAuth if that user has
// one, or ErrProtected.
func (s *Server) Guest(from net.Addr) (*Caller, error) {
	if s.protection.RefusesAddr(from) {
		return nil, ErrProtected
	}
	c := s.newCaller(from)
	users := s.users.Current()
	if !users.Default().NeedsNoAuth() {
		return nil, ErrNoAuth
	}
	c.client.Who.BeDefault(users)
	return c, nil
}

// Until sets the context of the client's request. A call that is still waiting when ctx is done is not executed,
// because the client may repeat it.
func (c *Caller) Until(ctx context.Context) { c.client.Context = ctx }

// Name returns the name of the user.
func (c *Caller) Name() string { return c.client.Who.Name() }

// Proven reports whether the user has given a password, and needs one.
func (c *Caller) Proven() bool { return c.client.Who.GavePassword() }

// IsLocal reports whether the client is on this machine.
func (c *Caller) IsLocal() bool { return protected.IsLocal(c.client.Addr) }

// May returns the error with which Redis would refuse a call, of any command: NOPERM, an unknown command, a
// wrong number of arguments. The reply is of kind None if the user may make the call. Nothing is executed.
// The right to the database of the call is left to Do.
func (c *Caller) May(args ...[]byte) resp.Reply {
	_, refusal := c.admit(acl.AnyDatabase, args)
	return refusal
}

// Sees reports whether the user may make a call. It is for deciding which parts of a page to show, so a refusal is
// neither counted nor added to ACL LOG.
func (c *Caller) Sees(args ...[]byte) bool {
	c.client.RenewIdentity()
	spec, _ := c.table.Resolve(args)
	return spec != nil && !c.users.Permits(c.client.Who, spec, acl.AnyDatabase, args).IsError()
}

// admit finds the entry of a call, or the error that it is refused with, which is counted.
func (c *Caller) admit(db int, args [][]byte) (*commands.Entry, resp.Reply) {
	c.client.RenewIdentity()
	e, refusal := c.gateway.admit(c.client.Who, nil, db, args)
	if refusal.IsError() &&
		(c.users.RefreshAfterDenial(c.client.Who) || c.gateway.awaitVersionAfter(c.client.Context, &refusal)) {
		c.client.RenewIdentity()
		e, refusal = c.gateway.admit(c.client.Who, nil, db, args)
	}
	if refusal.IsError() {
		c.client.LogDenial(args)
		c.recorder.CountRefusal(args, refusal.Text)
		return nil, refusal
	}
	return e, refusal
}

// Do executes a call of the keyspace in a database. The reply is an error if the call was refused or could
// not be executed. Commands of connections and of the node are refused, and those that block answer at once.
func (c *Caller) Do(db int, args ...[]byte) resp.Reply {
	return c.DoAll(db, false, args)[0]
}

// DoAll executes one or more calls as one request, with nothing in between, and returns a reply to each. If
// atomic is set it is a transaction, which is refused as a whole if one of the calls is. A reply may have a
// Stream, which has to be closed.
func (c *Caller) DoAll(db int, atomic bool, calls ...[][]byte) []resp.Reply {
	replies, _ := c.execute(&callerRequest{
		db:     db,
		calls:  calls,
		atomic: atomic,
	})
	return replies
}

// DoIf is DoAll of a transaction that is executed only if a key has not changed since Watch. If it has, stale
// is set and there are no replies.
func (c *Caller) DoIf(db int, watched fsm.Watched, calls ...[][]byte) (replies []resp.Reply, stale bool) {
	return c.execute(&callerRequest{
		db:      db,
		calls:   calls,
		atomic:  true,
		watched: []fsm.Watched{watched},
	})
}

// Watch returns the state of a key for DoIf, with the version that the command VERSION returns. The reply is
// an error if there is one, and of kind None otherwise.
func (c *Caller) Watch(db int, key []byte) (fsm.Watched, resp.Reply) {
	call := command.WatchCall(db, [][]byte{key})
	replies, _ := c.execute(&callerRequest{
		db:      db,
		calls:   [][][]byte{{[]byte("VERSION"), key}},
		instead: &call,
	})
	switch reply := &replies[0]; reply.Kind {
	case resp.Error:
		return fsm.Watched{}, *reply
	case resp.Array:
		return command.WatchedKeys(&call, reply)[0], resp.Reply{}
	default: // the backend has executed VERSION itself
		return fsm.Watched{
			DB:      db,
			Key:     key,
			Version: uint64(reply.Int),
		}, resp.Reply{}
	}
}

// callerRequest is what a Caller executes at once.
type callerRequest struct {
	db      int
	calls   [][][]byte
	atomic  bool
	watched []fsm.Watched
	instead *fsm.Call // replaces the only call in the request to the engine; may be nil

	segment execute.Segment // has the calls that are admitted
	replies []resp.Reply    // has the errors of the others
}

func (c *Caller) execute(r *callerRequest) (replies []resp.Reply, stale bool) {
	backends := backend.NewStandalone(c.backends, c.client)
	defer backends.Close()
	defer backends.Release()
	b, seg := backends.Choose(), &r.segment
	seg.Request = &fsm.Request{}
	admit := func() error { return c.admitAll(b, r) }
	if admit() != nil {
		return r.replies, false
	}
	leave, ok := c.pause.Enter(c.draining, slices.ContainsFunc(seg.Calls, isWrite))
	if !ok {
		return slices.Repeat([]resp.Reply{resp.Closing}, len(r.calls)), false
	}
	defer leave()
	seg.Begun = c.clock.now()
	answers, stale := c.client.Execute(b, seg, admit)
	if stale {
		return nil, true
	}
	for i := range r.replies {
		if !r.replies[i].IsError() {
			r.replies[i], answers = answers[0], answers[1:]
		}
	}
	return r.replies, false
}

// errAllRefused ends a request in which each call has its own error.
var errAllRefused = execute.ReplyError{}

// admitAll fills the segment of a request, or returns errAllRefused.
func (c *Caller) admitAll(b backend.Backend, r *callerRequest) error {
	c.client.RenewIdentity()
	seg, users := &r.segment, c.client.Who.Users()
	seg.Truncate(0)
	seg.Queue = nil
	seg.Request.Atomic = r.atomic
	seg.Request.Watched = r.watched
	r.replies = make([]resp.Reply, len(r.calls))
	for i := range r.calls {
		r.replies[i] = c.add(b, r, &r.calls[i])
		if r.atomic && r.replies[i].IsError() {
			r.replies = slices.Repeat(r.replies[i:i+1], len(r.calls))
			seg.Truncate(0)
			return errAllRefused
		}
	}
	switch {
	case c.client.Who.Users() != users: // one version of the users must permit all calls of a request
		return c.admitAll(b, r)
	case len(seg.Calls) == 0:
		return errAllRefused
	}
	return nil
}

// add puts a call into the segment of a request, or returns the error that it is refused with.
func (c *Caller) add(b backend.Backend, r *callerRequest, args *[][]byte) resp.Reply {
	e, refusal := c.admit(r.db, *args)
	if e == nil {
		return refusal
	}
	refusal = commands.ErrNotHere
	if !e.Handled && !e.ChangesUsers {
		refusal = b.Admit(e, r.db, *args)
	}
	if refusal.IsError() {
		c.recorder.CountRefusal(*args, refusal.Text)
		return refusal
	}
	seg := &r.segment
	c.client.Add(seg, e, r.db, args)
	call := &seg.Request.Calls[len(seg.Calls)-1]
	call.Aside = asides[e.Spec.Name]
	call.Slow = false // or the request would be split there: see DoAll
	if r.instead != nil {
		*call = *r.instead
	}
	if r.atomic {
		seg.Queue = append(seg.Queue, execute.Queued{
			Entry: e,
			Args:  *args,
			DB:    r.db,
		})
	}
	return resp.Reply{}
}

// asides are the calls that a front end adds to the call of its client, to describe the key.
var asides = map[string]bool{"VERSION": true, "PTTL": true}

// Hold charges the replies that the caller gets, and what it reserves, to maxmemory-clients until release is
// called. If other clients wait for that memory and Moved has not been called for a while, disconnect is called,
// and has to end the transfer.
func (c *Caller) Hold(disconnect func()) (release func()) {
	var evict func(error, int64)
	if disconnect != nil {
		evict = func(reason error, bytes int64) {
			c.resources.NoteEviction(c.client.Addr, reason, bytes)
			disconnect()
		}
	}
	c.share, release = c.client.OpenAccount(evict)
	return release
}

// Reserve waits for n more bytes for a request that is being received. It returns false if the memory is not
// available. Hold has to be called first, as for ReserveReply and Moved.
func (c *Caller) Reserve(n int64) bool {
	return n <= connection.SmallBuffer || c.share.Take(connection.Requests, n)
}

// ReserveReply waits for n bytes in which a reply with a Stream is gathered. It is false if the client has gone.
func (c *Caller) ReserveReply(n int64) bool { return c.client.AwaitMemory(n) }

// Moved notes that the client has sent or received bytes.
func (c *Caller) Moved() { c.share.Moved() }
