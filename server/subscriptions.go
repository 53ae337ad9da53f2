package server

import (
	"sync/atomic"

	"redoubt/internal/acl"
	"redoubt/internal/resp"
	"redoubt/server/internal/connection"
	"redoubt/server/internal/output"
	"redoubt/server/internal/pubsub"
	"redoubt/server/internal/syntax"
)

// subscriptions is the state of a client that receives pushes: its channels and patterns, and MONITOR. It implements
// pubsub.Client and tracking.Client, whose methods any goroutine may call.
type subscriptions struct {
	all  *pubsub.Subscriptions
	conn *connection.Conn
	out  *output.Writer
	life *lifetime

	subscriber pubsub.Subscriber
	monitoring atomic.Bool // shared
	endMonitor func()
}

func (s *subscriptions) init(all *pubsub.Subscriptions, conn *connection.Conn, out *output.Writer, life *lifetime) {
	s.all, s.conn, s.out, s.life = all, conn, out, life
	s.subscriber.Init(s)
}

// active reports whether the client subscribes or monitors.
func (s *subscriptions) active() bool { return s.subscriber.Active() || s.monitoring.Load() }

// whileSubscribed has the commands that a RESP2 subscriber may call. It could mistake replies to other commands for
// messages.
var whileSubscribed = nameSet("SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE", "PING", "QUIT", "RESET")

// restrict returns the error for a command that the client may not call while it subscribes or monitors.
func (s *subscriptions) restrict(r *route) resp.Reply {
	switch subscribed := s.subscriber.Active(); {
	case subscribed && s.Protocol() == 2 && !whileSubscribed[r.spec.Name]:
		return syntax.Errorf("Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "+
			"allowed in this context", r.spec.FullName())
	case !subscribed && r.needsData():
		return resp.NewError("ERR Replica can't interact with the keyspace") // Redis counts monitors among its replicas
	}
	return resp.Reply{}
}

// beginChange prepares the connection for pushes, and holds them back until session.releasePushes.
func (s *subscriptions) beginChange() {
	s.out.Flush()
	s.conn.Out.EnablePush()
	s.out.HoldPushes()
}

// change subscribes or unsubscribes, and returns the encoded confirmations, which begin with word. Outside a
// transaction, messages from before the change are sent now, so that they precede the confirmations.
func (s *subscriptions) change(subscribe bool, kind pubsub.Kind, word string, names [][]byte, inTransaction bool) (confirmations []byte) {
	confirm := func(name []byte, count int) {
		if confirmations == nil && !inTransaction { // nothing is published while confirm runs
			s.conn.Out.PassPushes()
		}
		channel := resp.Nil
		if name != nil {
			channel = resp.NewBulk(name)
		}
		push := resp.NewPush([]resp.Reply{resp.NewBulkString(word), channel, resp.NewInt(int64(count))})
		confirmations = push.Append(confirmations, s.Protocol())
	}
	if subscribe {
		s.all.Subscribe(&s.subscriber, kind, names, confirm)
	} else {
		s.all.Unsubscribe(&s.subscriber, kind, names, confirm)
	}
	return confirmations
}

// updateListening tells the connection whether its client waits for pushes.
func (s *subscriptions) updateListening() { s.conn.SetListening(s.active()) }

// startMonitoring marks the client as a monitor. end is called when that is over.
func (s *subscriptions) startMonitoring(end func()) {
	s.endMonitor = end
	s.monitoring.Store(true)
	s.updateListening()
}

// end ends all subscriptions and MONITOR without telling the client.
func (s *subscriptions) end() {
	s.all.UnsubscribeAll(&s.subscriber)
	if s.monitoring.Swap(false) {
		s.endMonitor()
	}
	s.updateListening()
}

// stillAllowed reports whether a user whose rules have changed may keep all channels of the client. before may be
// nil. Any goroutine may call it.
func (s *subscriptions) stillAllowed(before, now *acl.User) bool {
	if before == nil || before == now || !s.Subscribed() {
		return true
	}
	upcoming, keeps := acl.KeepsChannels(before, now)
	return keeps || s.all.All(&s.subscriber, func(kind pubsub.Kind, name string) bool {
		return acl.AllowsChannel(upcoming, name, kind == pubsub.Patterns)
	})
}

// Protocol is part of pubsub.Client and tracking.Client.
func (s *subscriptions) Protocol() int { return s.out.Protocol() }

// Push is part of pubsub.Client.
func (s *subscriptions) Push(message []byte) { s.conn.Out.Push(message) }

// invalidationsMax is how many bytes may be queued for a client when an invalidation arrives. It is higher than
// connection.PushLimit because a tracking client also reads, so its queue may be full of replies.
const invalidationsMax = connection.QueuedMax + 32<<20

// PushInvalidation is part of tracking.Client.
func (s *subscriptions) PushInvalidation(message []byte) {
	s.conn.Out.PushWithin(message, invalidationsMax)
}

// Subscribed is part of tracking.Client.
func (s *subscriptions) Subscribed() bool { return s.subscriber.Subscribed() }

// Closing is part of tracking.Client.
func (s *subscriptions) Closing() bool { return s.life.gone() || s.conn.Ending() }
