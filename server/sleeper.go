package server

import (
	"context"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/router"
	"redoubt/internal/system/await"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/socket/connection"
)

// NewSleeper completes backend.Conn, the rest of which clientstate.State implements.
func (s *session) NewSleeper(forKeys bool) router.Sleeper {
	return sleeper{
		Parking: connection.NewParking(s.Life.Ctx, s.Conn),
		client:  &s.State,
		work:    s.work,
		entries: s.entries,
		queues:  s.queues,
		stop:    s.stop,
		forKeys: forKeys,
	}
}

// sleeper implements router.Sleeper for one call.
type sleeper struct {
	*connection.Parking
	client  *clientstate.State
	work    *pipeline
	entries *commands.Table
	queues  *blocking.Queues
	stop    *stopStages
	forKeys bool
}

func (z sleeper) Sleep(until time.Time, replyDue bool) bool {
	s := z.client
	if !replyDue {
		s.Cache.End(nil) // invalidations pass while the client waits
	}
	s.Out.Flush()
	if z.forKeys { // the reply of WAIT has no values, and no Cache.End follows it
		defer s.Cache.Defer()
	}
	asleep := time.Now()
	gone := z.Park(until) == connection.ClientGone
	if gone {
		s.Desert()
	}
	z.work.Begun += time.Since(asleep)
	return !gone && !s.Leaving
}

func (z sleeper) ShowBlocked(unblock func(resp.Reply) bool) (end func()) {
	s := z.client
	var what command.Waiting
	if z.forKeys {
		what, _ = z.entries.Find(z.work.handling).Waits(z.work.handling)
	}
	uncount := z.queues.CountElsewhere(s.SelectedDB(), what)
	hide := s.Wait.BeginInterruptible(unblock)
	stage, reply := z.stop.draining, blocking.TimedOut // WAIT is served for as long as other calls are
	if z.forKeys {
		stage, reply = z.stop.stopping, commands.ErrUnblocked
	}
	// On shutdown, unblock the client instead of closing the connection, which could lose an element being popped.
	// Retry until that works, because the unblock request uses another connection and may overtake the call.
	waiting, endWaiting := context.WithCancel(context.Background())
	stop := context.AfterFunc(stage, func() {
		await.Until(waiting, drainInterval, func() bool { return waiting.Err() != nil || unblock(reply) })
	})
	return func() {
		stop()
		endWaiting()
		hide()
		uncount()
	}
}
