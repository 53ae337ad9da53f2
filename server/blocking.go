package server

import (
	"cmp"
	"context"
	"errors"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/socket/connection"
	"redoubt/server/internal/syntax"
)

// blockedKeysMax is how many keys a call may wait for. Each key takes about 300 bytes on every node.
const blockedKeysMax = 100_000

var errBlockedKeys = syntax.Errorf("a command can wait for at most %d keys", blockedKeysMax)

// blockUnlessStopping executes a blocking call, or returns false if the node is stopping.
func (s *session) blockUnlessStopping(e *commands.Entry, args [][]byte, what command.Waiting) bool {
	stop := s.stop
	stop.jobs.taking.Add(1) // first, so that a stop that begins now waits for this call
	defer stop.jobs.taking.Add(-1)
	if s.isStopping() {
		return false
	}
	s.blockOn(e, args, what)
	return true
}

// blockOn executes a blocking call such as BLPOP, and returns once it has a reply. The call forms a segment of its own.
// See blocking.Queues for the protocol.
func (s *session) blockOn(e *commands.Entry, args [][]byte, what command.Waiting) {
	s.Out.Flush()
	var deadline time.Time
	if what.Timeout > 0 {
		deadline = time.Now().Add(cmp.Or(s.RemainingWait, commands.Milliseconds(what.Timeout)))
	}
	s.work.handling = args
	s.RemainingWait = 0
	defer s.Profile.ShowArgs(args)()
	s.exec.ShowBlocking(e, args)
	cached := s.Cache.Wants()
	s.Cache.Begin(&fsm.Request{Calls: []fsm.Call{{Args: args}}}, nil)
	defer s.Cache.End(nil)
	resumable := s.handback != nil && s.backend.CanResume(e)
	if resumable {
		s.handback.BeginBlocking()
	}
	var ranHere, refused bool
	waits := s.Wait.Count.Load()
	reply, next := s.backend.Block(backend.Blocking{
		DB:       s.SelectedDB(),
		Entry:    e,
		Args:     args,
		Deadline: deadline,
		Cached:   cached,
		Busy:     s.JobStreak.IsBusy(),
		Here: func(args [][]byte, waiting func(next [][]byte)) (reply resp.Reply) {
			ranHere = true
			reply, refused = s.blockHere(e, args, deadline, waiting)
			return reply
		},
	})
	foundJob := e.Write && isJob(&reply) && s.Wait.Count.Load() == waits
	s.JobStreak.Note(foundJob)
	if !foundJob || !ranHere { // an event loop could not have served the call
		s.loop.endStreak()
	}
	if resumable && s.handback.Suspend(&reply, next, deadline) {
		return
	}
	s.noteJob(&reply)
	if s.endsWithoutReply(&reply) {
		reply = resp.Reply{}
		s.Leaving = true
	}
	s.Backends.Complete(&reply)
	s.KeepReply(e, &reply)
	call := recorder.Call{Entry: e, Args: &args, Index: recorder.NoIndex, Shown: true, Refused: refused}
	s.exec.AddAnswered(&s.work.Segment, call, reply)
}

// blockHere implements backend.Blocking.Here with the wait queues of this node. For refused, see recorder.Call.
func (s *session) blockHere(
	e *commands.Entry, args [][]byte, deadline time.Time, waiting func(next [][]byte),
) (_ resp.Reply, refused bool) {
	call := fsm.Call{
		DB:   s.SelectedDB(),
		Args: args,
		Read: !e.Write,
	}
	s.exec.Pops.Attach(&call)
	client := &blockedCall{
		session:    s,
		author:     s.AuthorID(),
		users:      s.Who.Users(),
		user:       s.Who.Name(),
		generation: s.Who.Generation(),
	}
	what, _ := e.Waits(args)
	w := s.queues.Enter(client, s.proxy.ForQueues(), connection.NewParking(s.Life.Ctx, s.Conn), call.DB, what)
	reply, waits := w.Start(call, s.JobStreak.IsBusy())
	if waits {
		reply = s.awaitReply(w, deadline, waiting)
	}
	return reply, w.Refused()
}

func (s *session) awaitReply(w *blocking.Waiter, deadline time.Time, waiting func(next [][]byte)) resp.Reply {
	s.Account.Release() // the first attempt may have reserved memory, and the wait may never end
	defer s.Wait.BeginInterruptible(w.Unblock)()
	waiting(w.Args())
	asleep := s.clock.now()
	reply, gone := w.Await(deadline)
	s.work.Begun += s.clock.now() - asleep // the statistics do not count the time spent waiting
	if gone {
		s.Desert()
	}
	return reply
}

// blockedCall adapts a session to blocking.Client. It captures the user that authorized the call, because other
// goroutines reauthorize the call while the session is parked.
type blockedCall struct {
	session    *session
	author     uint64
	users      *acl.Users
	user       string
	generation uint64 // see acl.User.Born
}

// ID is part of blocking.Client.
func (c *blockedCall) ID() uint64 { return c.author }

// NoTouch is part of blocking.Client.
func (c *blockedCall) NoTouch() bool { return c.session.Profile.Get().NoTouch }

// Execute is part of blocking.Client. The session's goroutine calls it.
func (c *blockedCall) Execute(calls ...fsm.Call) ([]resp.Reply, error) {
	return c.submit(&fsm.Request{Calls: calls})
}

// ReadLatest is part of blocking.Client. The session's goroutine calls it.
func (c *blockedCall) ReadLatest(call fsm.Call) (resp.Reply, error) {
	replies, err := c.submit(&fsm.Request{Calls: []fsm.Call{call}, Latest: true})
	if err != nil {
		return resp.Reply{}, err
	}
	return replies[0], nil
}

// HasLeft is part of blocking.Client.
func (c *blockedCall) HasLeft() bool { return c.session.Life.HasLeft() }

func (c *blockedCall) submit(req *fsm.Request) ([]resp.Reply, error) {
	c.session.Describe(req)
	if err := c.session.executeForHandler(req); err != nil {
		return nil, err
	}
	return req.Replies, nil
}

// Refusal is part of blocking.Client. It checks the call again if the users have changed.
func (c *blockedCall) Refusal(call fsm.Call, now *acl.Users) resp.Reply {
	if c.users == now {
		return resp.Reply{}
	}
	user := now.Find(c.user)
	if !access.IsSameUser(c.users.Find(c.user), user, c.generation) {
		return access.ErrNoAuth
	}
	refusal := c.session.recheckWaiting(user, call)
	if !refusal.IsError() {
		c.users = now
		c.generation = user.Born
	}
	return refusal
}

// recheckWaiting authorizes a blocked call against its user's new rules. Any goroutine may call it.
func (s *session) recheckWaiting(user *acl.User, call fsm.Call) resp.Reply {
	args := call.Args
	if !call.Read {
		args = command.WaitingCall(call).Args
	}
	spec := s.table.Find(args)
	d := s.users.Recheck(&acl.Checker{}, user, spec, call.DB, args, access.TopLevel, s.ClientInfo)
	if d.Reason != acl.NotDenied {
		return s.table.NoPermission(user.Name, spec, args, d)
	}
	return resp.Reply{}
}

// queuesEngine is the part of Engine that the wait queues need.
type queuesEngine interface {
	View() nodeinfo.View
	Members() []nodeinfo.Member
	Broadcast(message []byte)
	TimeOfDay() time.Time
}

// queuesNode implements blocking.Node.
type queuesNode struct {
	queuesEngine
	requests *execute.Engine
	ctx      context.Context // done when the server closes
	users    *access.Users
	pause    *pause.State
	failures execute.Failures
}

// Execute is part of blocking.Node.
func (n queuesNode) Execute(req *fsm.Request) ([]resp.Reply, error) {
	if err := n.requests.ForNode(req); err != nil {
		if errors.Is(err, nodeinfo.ErrUsersChanged) {
			n.users.Refresh()
		}
		return nil, err
	}
	if req.Held {
		return req.Replies, nodeinfo.ErrLocked
	}
	return req.Replies, nil
}

// ErrorReply is part of blocking.Node.
func (n queuesNode) ErrorReply(err error) resp.Reply { return n.failures.Reply(err) }

// Paused is part of blocking.Node.
func (n queuesNode) Paused() bool { return n.pause.Mode() != pause.None }

// AwaitUnpaused is part of blocking.Node.
func (n queuesNode) AwaitUnpaused() { n.pause.AwaitEnd(n.ctx) }

// CurrentUsers is part of blocking.Node.
func (n queuesNode) CurrentUsers() *acl.Users { return n.users.Current() }
