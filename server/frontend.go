package server

import (
	"cmp"
	"context"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/router"
	"redoubt/internal/system/await"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
)

// frontend is all that the packages execute and backend see of a session. It implements execute.Frontend and
// backend.Conn.
type frontend struct{ *session }

func (f frontend) Describe(req *fsm.Request)                      { f.describeClient(req) }
func (f frontend) Protocol() int                                  { return f.out.Protocol() }
func (f frontend) RenewIdentity()                                 { f.renewIdentity() }
func (f frontend) LogDenial(args [][]byte)                        { f.logDenial(args) }
func (f frontend) Dismiss()                                       { f.leaving = true }
func (f frontend) KeepReplies(req *fsm.Request)                   { f.keepReplies(req) }
func (f frontend) KeepReply(e *commands.Entry, reply *resp.Reply) { f.keepReply(e, reply) }
func (f frontend) HasLeft() bool                                  { return f.life.hasGivenUp() }
func (f frontend) IsReadOnly() bool                               { return f.options.readOnly.Load() }
func (f frontend) InMulti() bool                                  { return f.multi.open }
func (f frontend) Invalidate(from shard.ID, keys []string) {
	f.cache.Table.Forward(f.id, uint32(from), keys)
}
func (f frontend) OnKill(do func()) { f.life.onKill(do) }

func (f frontend) AwaitMemory(bytes int64) bool {
	reserved := f.out.AwaitMemory(bytes)
	if !reserved {
		f.life.kill()
	}
	return reserved
}

func (f frontend) Emit(reply *resp.Reply) int64 {
	f.backends.Complete(reply)
	return f.out.Emit(reply)
}

func (f frontend) Send(notice []byte) {
	f.out.Buffer = append(f.out.Buffer, notice...)
	f.out.Flush()
}

func (f frontend) Introduce() relay.Client {
	client := relay.Describe(f.conn)
	client.TLS = f.conn.IsTLS()
	client.Proto = int32(f.out.Protocol())
	client.Proxied = &relay.Proxied{
		User:     f.who.Name(),
		Born:     f.who.Born(),
		Name:     f.profile.Get().Name,
		Farewell: true,
		Trusted:  f.who.IsAdministrator(),
	}
	return client
}

func (f frontend) RouterMode() (mode router.Mode) {
	add := func(on bool, bit router.Mode) {
		if on {
			mode |= bit
		}
	}
	tracks := f.cache.Tracker.Mode()
	add(f.out.Protocol() == 3, router.RESP3)
	add(f.profile.Labels.NoTouch, router.NoTouch)
	add(f.cache.Tracker.On() && !tracks.Broadcast, router.Tracking)
	add(tracks.NoLoop, router.NoLoop)
	return mode
}

func (f frontend) NewSleeper(forKeys bool) router.Sleeper {
	return sleeper{
		Parking: connection.NewParking(f.life.ctx, f.conn),
		session: f.session,
		forKeys: forKeys,
	}
}

// sleeper implements router.Sleeper for one call.
type sleeper struct {
	*connection.Parking
	session *session
	forKeys bool
}

func (z sleeper) Sleep(until time.Time, replyDue bool) bool {
	return z.session.sleep(z, until, replyDue)
}

func (s *session) sleep(z sleeper, until time.Time, replyDue bool) bool {
	if !replyDue {
		s.cache.End(nil) // invalidations pass while the client waits
	}
	s.out.Flush()
	if z.forKeys { // the reply of WAIT has no values, and no Cache.End follows it
		defer s.cache.Defer()
	}
	asleep := s.clock.now()
	s.leaving = z.Park(until) == connection.ClientGone || s.leaving
	s.work.Begun += s.clock.now() - asleep
	return !s.leaving
}

func (z sleeper) ShowBlocked(unblock func(resp.Reply) bool) (end func()) {
	return z.session.showBlockedElsewhere(z.forKeys, unblock)
}

func (s *session) showBlockedElsewhere(forKeys bool, unblock func(resp.Reply) bool) (end func()) {
	var what command.Waiting
	if forKeys {
		what, _ = s.entries.Find(s.work.handling).Waits(s.work.handling)
	}
	uncount := s.queues.CountElsewhere(int(s.options.db.Load()), what)
	hide := s.wait.beginInterruptible(unblock)
	stage, reply := s.stop.draining, blocking.TimedOut // WAIT is served for as long as other calls are
	if forKeys {
		stage, reply = s.stop.stopping, commands.ErrUnblocked
	}
	// A node that stops unblocks the client, since closing the connection would lose an element that is being taken.
	// It repeats that, because a request to the other shard takes another connection and may overtake the call.
	waiting, endWaiting := context.WithCancel(context.Background())
	stop := context.AfterFunc(stage, func() {
		for waiting.Err() == nil && !unblock(reply) {
			await.Sleep(waiting, drainInterval)
		}
	})
	return func() {
		stop()
		endWaiting()
		hide()
		uncount()
	}
}

// describeClient puts into a request what the engine needs to know about the client.
func (s *session) describeClient(req *fsm.Request) {
	req.Local = s.readsLocally()
	req.NoTouch = s.profile.Labels.NoTouch
	req.Client = s.authorID()
	req.Abandoned = s.life.abandoned
	req.Clock = s.nanoseconds
	req.Clustered = s.backends.SpeaksCluster()
}

// authorID identifies the client in the effects of its writes.
func (s *session) authorID() uint64 { return uint64(cmp.Or(s.author, s.id)) }

// readsLocally reports whether reads may be answered from the state of this node as it is. The leader has no need
// for that.
func (s *session) readsLocally() bool {
	return s.options.readOnly.Load() && s.engine.View().Role != nodeinfo.RoleLeader
}
