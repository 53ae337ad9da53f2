package broker

import (
	"sync/atomic"

	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/messaging/mirror"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/socket/connection"
	"redoubt/server/internal/socket/output"
	"redoubt/server/internal/syntax"
)

// Client is the state of a client that receives pushes: its channels and patterns, and MONITOR. It implements
// pubsub.Client and tracking.Client, whose methods any goroutine may call.
type Client struct {
	All    *pubsub.Subscriptions
	broker *Broker
	conn   *connection.Conn
	out    *output.Writer
	kill   func()
	gone   func() bool

	Subscriber  pubsub.Subscriber
	Monitoring  atomic.Bool                   // shared
	Mirror      atomic.Pointer[mirror.Mirror] // shared; nil without subscriptions that concern other shards
	endMonitor  func()
	unconfirmed int // bytes of confirmations that are held back: see Change
}

// Init prepares the state of a new connection. kill ends the connection, and gone reports whether it has ended.
func (s *Client) Init(b *Broker, conn *connection.Conn, out *output.Writer, kill func(), gone func() bool) {
	s.broker = b
	s.All = b.SubscriptionsFor(conn.Sentinel)
	s.conn = conn
	s.out = out
	s.kill = kill
	s.gone = gone
	s.Subscriber.Init(s)
	if conn.Sentinel {
		s.Subscriber.TakeEvents()
	}
}

// Active reports whether the client subscribes or monitors.
func (s *Client) Active() bool { return s.Subscriber.Subscribed() || s.Monitoring.Load() }

// Restrict returns the error for a command that the client may not call while it subscribes or monitors.
func (s *Client) Restrict(r *commands.Entry) resp.Reply {
	switch {
	case s.Subscriber.Subscribed() && s.Protocol() == 2 && !r.WhileSubscribed:
		return syntax.Errorf("Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "+
			"allowed in this context", r.Spec.FullName())
	case s.Monitoring.Load() && r.NeedsData():
		return resp.NewError("ERR Replica can't interact with the keyspace") // Redis counts monitors among its replicas
	}
	return resp.Reply{}
}

// BeginChange prepares the connection for pushes, and holds them back until output.Writer.End.
func (s *Client) BeginChange() {
	s.out.Flush()
	s.conn.Out.EnablePush()
	s.out.HoldPushes()
}

// unconfirmedMax is how many bytes of confirmations wait for one acknowledgement of the other nodes. They count towards
// client-output-buffer-limit.
const unconfirmedMax = 64 << 10

// Change subscribes or unsubscribes, and queues confirmations that begin with word. They are held until Confirm, in
// order with the messages, so that the client receives a channel's messages only between its subscribe and unsubscribe
// confirmations. In a transaction, the confirmations are part of the reply and precede all messages. changed is called
// before any confirmation is sent.
func (s *Client) Change(
	subscribe bool, kind pubsub.Kind, word string, names [][]byte, inTransaction bool, changed func(),
) {
	if s.unconfirmed == 0 {
		s.BeginChange()
	}
	var encoded []byte
	note := func(name []byte, count int) { // nothing is published while it runs
		channel := resp.Nil
		if name != nil {
			channel = resp.NewBulk(name)
		}
		push := resp.NewPush([]resp.Reply{resp.NewBulkString(word), channel, resp.NewInt(int64(count))})
		encoded = push.Append(encoded, s.Protocol())
		if !inTransaction {
			s.Push(encoded)
			s.unconfirmed += len(encoded)
			encoded = encoded[:0]
		}
	}
	if subscribe {
		s.All.Subscribe(&s.Subscriber, kind, names, note)
	} else {
		s.All.Unsubscribe(&s.Subscriber, kind, names, note)
	}
	if m := s.Mirror.Load(); m != nil {
		m.Drain() // the confirmations may be behind held messages, and must precede the next reply
	}
	changed()
	if inTransaction {
		s.broker.Remote.Await()
		s.conn.Out.PushReply(encoded)
		s.out.End()
	} else if s.unconfirmed >= unconfirmedMax {
		s.Confirm()
	}
	s.UpdateListening()
}

// Confirm sends the confirmations of all changes so far. It first waits until the other nodes know of the changes, so
// that they count the subscribers correctly from then on.
func (s *Client) Confirm() {
	if s.unconfirmed == 0 {
		return
	}
	s.broker.Remote.Await()
	s.unconfirmed = 0
	s.conn.Out.PassPushes()
	s.out.End()
}

// UpdateListening tells the connection whether its client waits for pushes.
func (s *Client) UpdateListening() { s.conn.SetListening(s.Active()) }

// StartMonitoring marks the client as a monitor. end is called when monitoring stops.
func (s *Client) StartMonitoring(end func()) {
	s.endMonitor = end
	s.Monitoring.Store(true)
	s.UpdateListening()
}

// End ends all subscriptions and MONITOR without telling the client.
func (s *Client) End() {
	s.All.UnsubscribeAll(&s.Subscriber) // first, so that no message overtakes those that the mirror holds
	s.CloseMirror()
	if s.Monitoring.Swap(false) {
		s.endMonitor()
	}
	s.UpdateListening()
}

// StillAllowed reports whether a user whose rules have changed may keep all channels of the client. before may be
// nil. Any goroutine may call it.
func (s *Client) StillAllowed(before, now *acl.User) bool {
	if before == nil || before == now || !s.Subscribed() {
		return true
	}
	upcoming, keeps := acl.KeepsChannels(before, now)
	return keeps || s.All.All(&s.Subscriber, func(kind pubsub.Kind, name string) bool {
		return acl.AllowsChannel(upcoming, name, kind == pubsub.Patterns)
	})
}

// MayMiss reports whether lost broadcasts affect the client. For from, see nodeinfo.MissHandler. Invalidations are
// unaffected, because they come from the node's own log. Any goroutine may call MayMiss.
func (s *Client) MayMiss(from uint64) bool {
	if s.conn.Sentinel || !s.Subscriber.MayMissMessages() {
		return false
	}
	return from == 0 || !s.All.All(&s.Subscriber, isFedByNode)
}

// isFedByNode reports whether a subscription only gets what each node publishes by itself.
func isFedByNode(kind pubsub.Kind, name string) bool {
	return name == tracking.Channel || pubsub.IsSentinelEvent(kind, name)
}

// Protocol is part of pubsub.Client and tracking.Client.
func (s *Client) Protocol() int { return s.out.Protocol() }

// Push is part of pubsub.Client.
func (s *Client) Push(message []byte) {
	if m := s.Mirror.Load(); m != nil {
		m.Push(message) // it may have to follow a message of another shard
	} else {
		s.Send(message)
	}
}

// Send is part of mirror.Client.
func (s *Client) Send(messages []byte) { s.conn.Out.Push(messages) }

// Position is part of mirror.Client.
func (s *Client) Position() pubsub.Position { return s.broker.Feed.Position() }

// invalidationsMax is how many bytes may be queued for a client when an invalidation arrives. It is higher than
// connection.PushLimit because a tracking client also reads, so its queue may be full of replies.
const invalidationsMax = connection.QueuedMax + 32<<20

// PushInvalidation is part of tracking.Client.
func (s *Client) PushInvalidation(message []byte) {
	s.conn.Out.PushWithin(message, invalidationsMax)
}

// Expedite is part of tracking.Client.
func (s *Client) Expedite() { s.conn.Out.Expedite() }

// Subscribed is part of tracking.Client.
func (s *Client) Subscribed() bool { return s.Subscriber.Subscribed() }

// Closing is part of tracking.Client.
func (s *Client) Closing() bool { return s.gone() || s.conn.Ending() }

// CloseMirror ends the proxied sessions of the subscriber.
func (s *Client) CloseMirror() {
	if m := s.Mirror.Swap(nil); m != nil {
		m.Close()
	}
}

// Disconnect is part of mirror.Client.
func (s *Client) Disconnect() { s.kill() }

// Reserve is part of mirror.Client.
func (s *Client) Reserve(bytes int) bool {
	return s.conn.Share().TryTake(connection.Replies, int64(bytes))
}

// Release is part of mirror.Client.
func (s *Client) Release(bytes int) { s.conn.Share().Give(connection.Replies, int64(bytes)) }

// Defer is part of mirror.Client.
func (s *Client) Defer(bytes, overhead int) bool { return s.conn.Out.Defer(bytes, overhead) }

// Undefer is part of mirror.Client.
func (s *Client) Undefer(bytes, overhead int) { s.conn.Out.Undefer(bytes, overhead) }

// HasTrackingChannel reports whether the client subscribes to the invalidations of other clients.
func (s *Client) HasTrackingChannel() bool {
	return !s.All.All(&s.Subscriber, func(_ pubsub.Kind, name string) bool { return name != tracking.Channel })
}
