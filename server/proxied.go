package server

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/faces"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/mirror"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/syntax"
)

// A proxied session is one that another shard has opened here for its clients, one at a time: see relay.Proxied.

var (
	errNoUser      = errors.New("the connection names no user")
	errUnknownUser = errors.New("the user of the client does not exist at this shard")
)

// takeProxied serves a client of another shard. The engine calls it.
func (a *acceptor) takeProxied(_ shard.ID, about []byte, conn net.Conn) error {
	c, err := relay.Accept(0, about, conn)
	switch {
	case err != nil:
		return err
	case c.Proxied == nil || c.Call:
		return errNoUser
	case a.stop.isStopping():
		return errStopping
	case !a.state.isReady():
		return errNotCurrent
	}
	knowsUser := func() bool { return backend.FindUser(a.users.Current(), c.Proxied.User, c.Proxied.Born) != nil }
	if !knowsUser() {
		a.users.CatchUp(access.LoginTimeout)
		if !knowsUser() {
			return errUnknownUser
		}
	}
	if a.registered() == nil || !a.serveHere(arrival{Conn: c, plain: true}) {
		return net.ErrClosed
	}
	return nil
}

// becomeProxied gives a new session the user, the protocol and the name of the client that it stands for.
func (s *session) becomeProxied() {
	about, users := s.relayed.Proxied, s.users.Current()
	if about.Trusted {
		s.who.Trust()
	} else if user := backend.FindUser(users, about.User, about.Born); user != nil {
		s.who.LogIn(users, user, nil, true)
	} else { // deleted since takeProxied
		s.who.LockOut()
		s.leaving = true
	}
	s.out.SetProtocol(min(max(int(s.relayed.Proto), 2), 3))
	s.options.kind = faces.Data
	s.profile.Labels.Name = about.Name
	if about.Mirror {
		s.broker.Feeds.Store(true)
		s.subs.All = s.broker.Feed.Mirrors
	}
}

// interceptProxied answers a call if it is one of router.Command, or must not overtake a call that was refused.
func (s *session) interceptProxied(args [][]byte) bool {
	if string(args[0]) == router.Command && len(args) > 1 {
		reply := s.controlProxied(string(args[1]), args[2:])
		s.out.Emit(&reply)
		return true
	}
	refusal := s.backends.Refusal()
	if refusal != nil {
		s.out.Emit(refusal)
	}
	return refusal != nil
}

// controlProxied executes a call of router.Command.
func (s *session) controlProxied(verb string, args [][]byte) resp.Reply {
	switch {
	case verb == "ID":
		return resp.NewInt(s.id)
	case verb == mirror.VerbPosition, verb == mirror.VerbBarrier:
		return s.feedPosition(verb == mirror.VerbBarrier)
	case verb == mirror.VerbComplete:
		return s.isFeedComplete(args)
	case verb == router.VerbBegin:
		if begin, ok := router.ParseBegin(args); ok {
			s.beginProxiedCalls(begin)
		} else {
			s.leaving = true // the other node expects no reply
		}
		return resp.Reply{}
	case verb == router.VerbSlots && s.shards.View() != nil:
		s.backends.ExpectMerge()
		return resp.NewBulkString(s.shards.View().Owned.String())
	case verb == router.VerbUnwatch:
		s.multi.unwatch()
		return resp.Reply{}
	case verb == router.VerbExpect && len(args) == 2:
		return s.expectVersion(args[0], args[1])
	case verb == router.VerbMulti:
		return s.beginMulti(nil)
	case verb == router.VerbExec:
		call := [][]byte{[]byte("EXEC")}
		s.runHandler(s.entries.Find(call), &call)
		s.record()
		return resp.Reply{}
	case verb == router.VerbUnblock && len(args) == 2:
		call := append([][]byte{[]byte("CLIENT"), []byte("UNBLOCK")}, args...)
		return s.handle(s.entries.Find(call), call)
	case verb == router.VerbListen:
		prefixes := make([]string, len(args))
		for i := range args {
			prefixes[i] = string(args[i])
		}
		s.trackForProxied(tracking.Mode{Broadcast: true, NoLoop: true}, prefixes)
		return resp.OK
	}
	return syntax.ErrSyntax
}

// beginProxiedCalls gives the session the options that its client has now.
func (s *session) beginProxiedCalls(begin router.Begin) {
	s.backends.EndRefusal()
	s.author = begin.Author
	s.options.db.Store(int32(begin.DB))
	s.restOfWait = begin.Wait
	s.routerID = begin.Router
	if begin.Router != 0 { // the session's own streak is that of many clients
		s.jobStreak = 0
		if begin.Mode&router.Busy != 0 {
			s.jobStreak = busyJobs
		}
	}
	if begin.Addr != "" {
		s.addr = begin.Addr
		if begin.Name != s.profile.Labels.Name {
			s.profile.Update(func(l *clientlist.Labels) { l.Name = begin.Name })
		}
	}
	mode := begin.Mode
	s.exec.SendTrace = nil
	if mode&router.Traced != 0 {
		s.exec.SendTrace = func(call, trace string) {
			s.out.Buffer = append(s.out.Buffer, router.TraceNotice(call, trace)...)
		}
	}
	s.out.SetProtocol(2 + syntax.OneIf(mode&router.RESP3 != 0))
	if noTouch := mode&router.NoTouch != 0; noTouch != s.profile.Labels.NoTouch {
		s.profile.Update(func(l *clientlist.Labels) { l.NoTouch = noTouch })
	}
	// With OptIn, and without CLIENT CACHING, nothing is registered.
	tracks := tracking.Mode{NoLoop: mode&router.NoLoop != 0, OptIn: mode&router.Uncached != 0, Proxied: true}
	switch {
	case mode&router.Tracking == 0:
		s.endTracking()
	case !s.cache.Tracker.On() || s.cache.Tracker.Mode() != tracks:
		s.trackForProxied(tracks, nil)
	}
}

// takePreamble executes and removes the router.VerbBegin that starts a proxied pipeline, and reports whether an
// event loop may execute the rest. Executing that verb again does no harm.
func (s *session) takePreamble() bool {
	if s.class != classProxied {
		return true
	}
	calls := s.work.commands
	args := calls[0].Args
	if len(calls) < 2 || len(args) < 2 || string(args[0]) != router.Command || string(args[1]) != router.VerbBegin {
		return false
	}
	begin, ok := router.ParseBegin(args[2:])
	if !ok || begin.Mode&router.Tracking != 0 {
		return false
	}
	s.beginProxiedCalls(begin)
	s.work.commands = slices.Delete(calls, 0, 1)
	return true
}

// waitingNode returns the router of a proxied session, or nil.
func (s *session) waitingNode() blocking.Router {
	if s.class != classProxied {
		return nil
	}
	return waitingRouter{frontend{session: s}}
}

// waitingRouter implements blocking.Router for a proxied session.
type waitingRouter struct{ frontend }

func (r waitingRouter) ID() uint64 { return r.routerID }

func (r waitingRouter) Waits(args [][]byte, sawEmpty bool) {
	r.Send(router.WaitingNotice(args, sawEmpty && r.routerID != 0))
}

func (r waitingRouter) Offer() bool {
	defer context.AfterFunc(r.life.ctx, r.life.kill)() // a frozen router must not hold up a stop
	for {
		r.Send(router.OfferNotice())
		switch answer, err := r.conn.ReadByte(); {
		case err != nil:
			r.Dismiss()
			return false
		case answer == router.AcceptOffer:
			return true
		}
	}
}

// proxiedCache receives the invalidations for a proxied client. They are pushes whatever the client speaks, so that the
// router can tell them from replies.
type proxiedCache struct{ *broker.Client }

// Protocol is part of tracking.Client.
func (proxiedCache) Protocol() int { return 3 }

func (s *session) trackForProxied(mode tracking.Mode, prefixes []string) {
	s.out.Flush()
	s.conn.Out.EnablePush()
	s.cache.Enable(s.id, proxiedCache{&s.subs}, mode, prefixes)
	s.out.Cache = &s.cache
}

// expectVersion implements router.VerbExpect. An error also fails the transaction that follows.
func (s *session) expectVersion(key, version []byte) resp.Reply {
	n, err := strconv.ParseUint(string(version), 10, 64)
	if err != nil {
		return syntax.ErrNotInteger
	}
	reply := s.multi.watch(int(s.options.db.Load()), [][]byte{key}, func(call fsm.Call) resp.Reply {
		return s.backends.ReadVersions(call, false)
	})
	if reply.IsError() {
		s.multi.failed = true
		s.backends.Complete(&reply)
	} else {
		s.multi.watched[len(s.multi.watched)-1].Version = n
	}
	return reply
}
