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

// Caller executes commands for a client of another front end, such as HTTP. Its calls pass the same checks as a
// connection's, and appear in the same statistics, SLOWLOG and ACL LOG. A Caller is not safe for concurrent use. It is
// cheap, so create one per request.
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

// Errors returned by Login and Guest.
var (
	ErrWrongPass = errors.New(errWrongPass.Text)
	ErrNoAuth    = errors.New(access.ErrNoAuth.Text)
	ErrProtected = errors.New(
		"DENIED protected mode: the default user has no password, and only this machine is let in")
)

// Login authenticates a client at the given address, and returns a Caller for it. An empty name selects the default
// user. It returns ErrWrongPass for bad credentials, ErrProtected if protected mode rejects the address, or a LOADING
// error if the node may not know the password yet.
func (s *Server) Login(name, password string, from net.Addr) (*Caller, error) {
	if s.protection.RefusesAddr(from) {
		return nil, ErrProtected
	}
	c := s.newCaller(from)
	name, hash := cmp.Or(name, acl.DefaultName), acl.HashPassword([]byte(password))
	users, user, unsure := s.users.Authenticate(name, hash)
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

// Guest returns an unauthenticated Caller for the default user. It returns ErrNoAuth if that user requires a password,
// or ErrProtected if protected mode rejects the address.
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

// Until sets the context of the client's request. Once ctx is done, the client counts as having closed its
// connection: reads and pops that are still waiting are not executed, but writes are.
func (c *Caller) Until(ctx context.Context) { c.client.Context = ctx }

// Name returns the name of the user.
func (c *Caller) Name() string { return c.client.Who.Name() }

// Proven reports whether the user requires a password and the client supplied it.
func (c *Caller) Proven() bool { return c.client.Who.GavePassword() }

// IsLocal reports whether the client is on this machine.
func (c *Caller) IsLocal() bool { return protected.IsLocal(c.client.Addr) }

// May checks a call of any command without executing it. It returns the error that Redis would, such as NOPERM or a
// wrong number of arguments, or a reply of kind None if the call is allowed. Database permissions are only checked by
// Do.
func (c *Caller) May(args ...[]byte) resp.Reply {
	_, refusal := c.admit(acl.AnyDatabase, args)
	return refusal
}

// Sees reports whether the user may make a call. It is for deciding which parts of a page to show, so a refusal is
// neither counted nor added to ACL LOG.
func (c *Caller) Sees(args ...[]byte) bool {
	c.client.RenewIdentity()
	return c.users.Sees(c.client.Who, args)
}

// admit returns a call's table entry, or counts and returns its rejection.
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

// Do executes a keyspace command in the given database. Failures are returned as error replies. Connection and node
// commands are rejected, and blocking commands return immediately.
func (c *Caller) Do(db int, args ...[]byte) resp.Reply {
	return c.DoAll(db, false, args)[0]
}

// DoAll executes calls back to back as one request, and returns a reply for each. If atomic is set, they form a
// transaction, and rejecting one call rejects all. The caller must close any reply that has a Stream.
func (c *Caller) DoAll(db int, atomic bool, calls ...[][]byte) []resp.Reply {
	replies, _ := c.execute(&callerRequest{
		db:     db,
		calls:  calls,
		atomic: atomic,
	})
	return replies
}

// DoIf executes a transaction only if a key is unchanged since Watch. Otherwise it sets stale and returns no replies.
func (c *Caller) DoIf(db int, watched fsm.Watched, calls ...[][]byte) (replies []resp.Reply, stale bool) {
	return c.execute(&callerRequest{
		db:      db,
		calls:   calls,
		atomic:  true,
		watched: []fsm.Watched{watched},
	})
}

// Watch returns a key's current version, as reported by VERSION, for use with DoIf. The reply is of kind None on
// success, and an error otherwise.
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

// callerRequest is a batch of calls that a Caller executes together.
type callerRequest struct {
	db      int
	calls   [][][]byte
	atomic  bool
	watched []fsm.Watched
	instead *fsm.Call // replaces the only call in the request to the engine; may be nil

	segment execute.Segment // the admitted calls
	replies []resp.Reply    // error replies for the rejected calls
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

// errAllRefused reports that every call in a request was rejected. Each call carries its own error reply.
var errAllRefused = execute.ReplyError{}

// admitAll adds the admitted calls to the request's segment. It returns errAllRefused if there are none.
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

// add admits a call and appends it to the request's segment, or returns its rejection.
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

// asides are the commands that a front end adds to a client's call to fetch the key's metadata.
var asides = map[string]bool{"VERSION": true, "PTTL": true}

// Hold charges the caller's replies and reservations to maxmemory-clients until release is called. If other clients are
// waiting for that memory and Moved has not been called recently, the server calls disconnect, which must abort the
// request.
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

// Reserve waits for n more bytes of memory for an incoming request, and reports whether it got them. Reserve,
// ReserveReply and Moved may only be called after Hold.
func (c *Caller) Reserve(n int64) bool {
	return n <= connection.SmallBuffer || c.share.Take(connection.Requests, n)
}

// ReserveReply waits for n bytes of memory to buffer a streamed reply. It returns false if the client has disconnected.
func (c *Caller) ReserveReply(n int64) bool { return c.client.AwaitMemory(n) }

// Moved notes that the client has sent or received bytes.
func (c *Caller) Moved() { c.share.Moved() }
