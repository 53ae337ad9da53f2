package execute

import (
	"context"
	"errors"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/settings/dynamic"
	"redoubt/internal/system/failpoint"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/memory/cursors"
	"redoubt/server/internal/memory/quota"
	"redoubt/server/internal/monitoring/auditlog"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/socket/connection"
)

// Config holds the dependencies shared by all of a server's clients.
type Config struct {
	Engine   *Engine
	Table    *command.Table
	Users    *access.Users
	Recorder *recorder.Recorder
	Cursors  *cursors.Table
	Budget   *connection.Budget
	Failures Failures
	Clock    func() int64 // monotonic, in nanoseconds
	// Settings holds this node's dynamic settings.
	Settings dynamic.Values
	// IsParameter reports whether CONFIG knows a name.
	IsParameter func(name string) bool
}

// Frontend supplies a Client's calls and receives its replies.
type Frontend interface {
	recorder.Origin
	load.Origin
	// Describe copies the client's options into a request.
	Describe(req *fsm.Request)
	// Protocol returns the RESP version in which Emit writes replies, or 0 if it passes on their values.
	Protocol() int
	// SelectedDB returns the database that the client's handlers use.
	SelectedDB() int
	// RenewIdentity looks up the client's user again if the users have changed.
	RenewIdentity()
	// LogDenial adds a call to ACL LOG if the user's ACL rules just denied it.
	LogDenial(args [][]byte)
	// AwaitMemory waits until memory for replies of this size is reserved. It returns false if the client has
	// disconnected.
	AwaitMemory(bytes int64) bool
	// IsKilled reports whether the server has ended the client by force.
	IsKilled() bool
	// Dismiss prevents the client's remaining calls from being executed.
	Dismiss()
	// KeepReplies accounts for the replies to a request, which are about to be emitted.
	KeepReplies(req *fsm.Request)
	// Emit passes on the next reply, and returns its size in RESP, or 0.
	Emit(reply *resp.Reply) int64
}

// Backend decides where the calls of a signed Segment run: see package backend.
type Backend interface {
	// Run executes the calls. It either leaves their replies in the request, or passes each to Client.Answer.
	Run(seg *Segment) error
	// Transact executes the calls as a transaction, and leaves the outcome in the request, as the engine does.
	Transact(seg *Segment) error
	// Answer passes the replies in the request to Client.Answer.
	Answer(seg *Segment)
}

// Pacer lets blocked clients be served between the requests of a pipeline: see blocking.Pipeline.
type Pacer interface {
	// Pace waits until a request that a Backend has derived may run, and drops the calls that have to wait longer.
	Pace(req *fsm.Request)
	// NoteYield is called after a request has ended with Yielded.
	NoteYield()
}

// Client executes the calls of one client. It belongs to the goroutine that serves that client.
type Client struct {
	Config  *Config
	Front   Frontend
	Who     *access.Identity
	Account *quota.Account
	Cache   *Cache
	Pacer   Pacer // set together with Pipelines

	// These describe the current segment. A Backend sets Routed when it turns to the router.
	Waits  phase.Times
	Routed bool
	busy   time.Duration // how long the engine has run its requests
	// Traces records the commands called by routed scripts. SendTrace is set while a proxied client's router wants
	// them.
	Traces    recorder.Traces
	SendTrace func(call, trace string)

	// intents are the audited calls that have no outcome yet. The key is the address of the first argument, which
	// identifies a call that is attempted again.
	intents map[*[]byte]*auditlog.Event

	// Pops is nil unless the client is a router that has sent a pop.
	Pops PopIDs

	// Pipelines is set if the client resubmits the calls that Run leaves unanswered.
	Pipelines bool
	// IsPeer is set if the client is another node, which shows the calls to MONITOR itself.
	IsPeer bool
	// IsProxied is set if the client is the router of another shard.
	IsProxied bool
}

// Recheck checks the calls of a request against changed users. It may replace the calls. If it returns an error, the
// request fails with that error.
type Recheck func() error

// target says where a request is executed. The backend decides that for a segment. Other requests are executed here.
type target struct {
	backend Backend
	segment *Segment
	whole   bool // for a request without a segment: see Client.attempt
}

// do executes a request, retrying if memory was short or the users changed. If recheck is nil, it waits for the memory
// or refreshes the users, but leaves the retry to the caller by returning an error that satisfies mustRepeat. Pipelines
// use this to admit their calls again, since CLIENT PAUSE may have begun during the wait.
//
// The caller must not renew the identity between admitting the first call and calling do. The request would be signed
// with a version of the users that never authorized it, and could run after its permission was revoked.
func (c *Client) do(req *fsm.Request, to target, recheck Recheck) error {
	caching := c.Cache.AppliesToNext()
	for {
		c.Who.Sign(req)
		req.Waits = &c.Waits
		if to.segment != nil {
			c.auditSegment(to.segment)
		}
		var err error
		switch {
		case to.segment == nil:
			err = c.attempt(req, to.whole)
		case req.Atomic:
			err = to.backend.Transact(to.segment)
		default:
			err = to.backend.Run(to.segment)
		}
		if !mustRepeat(err) {
			return err
		}

		if to.segment != nil {
			c.Cache.undo(caching)
		}
		lacking := quota.Shortfall(err)
		if lacking > 0 && !c.Front.AwaitMemory(lacking) {
			return nodeinfo.ErrClosed
		}
		if recheck == nil {
			return err
		}
		if errors.Is(err, nodeinfo.ErrUsersChanged) || req.Yielded {
			req.Caller = ""
			if err := recheck(); err != nil {
				return err
			}
		}
	}
}

// mustRepeat reports whether a request was left unexecuted because memory was short or its users were stale.
func mustRepeat(err error) bool {
	return err != nil && (quota.Shortfall(err) > 0 || errors.Is(err, nodeinfo.ErrUsersChanged))
}

// attempt charges a signed request and executes it once. Unless whole is set, trailing calls may be left unanswered:
// see quota.AnsweredCalls.
func (c *Client) attempt(req *fsm.Request, whole bool) error {
	// A kill also ends the client's calls and fences at other shards, which this request must not overtake. The
	// request of a handler has no origin, and may have to finish what the handler has begun, as in MIGRATE.
	if req.Origin != nil && c.Front.IsKilled() {
		return c.settle(req, nodeinfo.ErrAbandoned)
	}
	req.Resumable = !whole
	charge, err := c.Account.Charge(req, whole)
	if err == nil {
		err = c.Config.Engine.do(req)
		if err == nil && req.Yielded {
			c.Pacer.NoteYield()
		}
		err = c.Account.Settle(charge, req, err)
	} else if errors.Is(err, quota.ErrDisconnected) {
		c.Front.Dismiss() // later calls must not be executed without this one
	}
	return c.settle(req, err)
}

// settle updates the client's identity, traces and logs from a finished request, and returns err.
func (c *Client) settle(req *fsm.Request, err error) error {
	switch {
	case err == nil:
		c.Who.Executed(req)
		c.busy += time.Duration(req.Ran)
		c.auditScripts(req)
		if c.SendTrace != nil {
			recorder.EachTrace(req, c.SendTrace)
		} else if c.Routed {
			recorder.EachTrace(req, c.Traces.Add)
		}
		if len(req.Denied) > 0 {
			c.Config.Users.LogDeniedInRequest(req, c.Front.ClientInfo())
		}
	case errors.Is(err, nodeinfo.ErrUncertain): // the engine may still use the request
	case errors.Is(err, nodeinfo.ErrUsersChanged):
		req.Discard()
		c.Config.Users.Refresh()
	default:
		req.Discard()
	}
	return err
}

// Do executes a request on this node, outside any Segment.
func (c *Client) Do(req *fsm.Request, recheck Recheck) error {
	c.Routed = false
	return c.do(req, target{whole: true}, recheck)
}

// Run executes a segment and emits its replies, including error replies. It removes unanswered calls from seg.Calls;
// those were not executed, and must be admitted again. Event loops use Prepare and Finish instead.
func (c *Client) Run(b Backend, seg *Segment, recheck Recheck) error {
	err := c.do(seg.Request, target{backend: b, segment: seg}, recheck)
	c.answerAll(b, seg, err)
	return err
}

// Transact executes the transaction in a segment, and leaves the replies in its request.
func (c *Client) Transact(b Backend, seg *Segment, recheck Recheck) error {
	err := c.do(seg.Request, target{backend: b, segment: seg}, recheck)
	failpoint.ReplyBefore.Hit()
	c.auditUnanswered(seg.Request, err)
	return err
}

// describe tells the engine about the client of a segment. The replies are only emitted, so the engine may encode them,
// unless a handler such as that of HELLO runs between them.
func (c *Client) describe(seg *Segment) {
	c.Front.Describe(seg.Request)
	for i := 0; len(c.Pops) > 0 && i < len(seg.Request.Calls); i++ {
		c.Pops.Attach(&seg.Request.Calls[i])
	}
	seg.Request.SearchTimeout = dynamic.SearchTimeout.Get(c.Config.Settings)
	seg.Request.Timer = startTimer
	for i := range seg.Queue {
		if !seg.Queue[i].IsForEngine() {
			return
		}
	}
	seg.Request.Protocol = c.Front.Protocol()
}

func startTimer(nanos int64) (expired <-chan struct{}, stop func()) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(nanos))
	return ctx.Done(), cancel
}

// Here executes a segment at this node. Only a Backend may call it.
func (c *Client) Here(seg *Segment) error {
	req := seg.Request
	c.Routed = false
	c.describe(seg)
	c.Cache.Begin(req, seg.Cached)
	return c.attempt(req, req.Atomic || !c.Pipelines)
}
