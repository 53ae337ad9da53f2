package server

import (
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/mirror"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

// A subscriber that returns to its own node must get each message exactly once, but the two nodes receive a message at
// different times. So they agree on a pubsub.Cut:
//
//  1. The own node subscribes a stand-in, and names the cut after which that has all messages.
//  2. The serving node reaches that cut. It then ends the subscriptions, and names the cut up to which the client has
//     all messages.
//  3. The own node reaches that second cut, and gives the client the later messages of the stand-in.

// retryMax is the longest pause between two attempts. During each of them the subscriber is counted twice.
const retryMax = 30 * time.Second

// reachCut reports whether this node has applied all that is committed, and has delivered the messages before another
// node's cut.
func reachCut(members []nodeinfo.Member, users *access.Users, b *broker.Broker, cut pubsub.Cut) bool {
	var others []uint64
	for _, m := range members {
		if !m.Self {
			others = append(others, m.ID)
		}
	}
	return users.ReadLatest() == nil && b.AwaitCut(others, cut)
}

// hasOtherShards reports whether messages may come from shards, for which there is no cut.
func (s *session) hasOtherShards() bool {
	return !s.conn.Sentinel && len(mirror.Others(s.shards.View())) > 0
}

// arePushesPortable is the part of isPortable about subscriptions.
func (s *session) arePushesPortable() bool {
	if !s.subs.Subscribed() {
		return !s.subs.Active()
	}
	return !s.subs.Monitoring.Load() && !s.hasOtherShards()
}

// handBackSubscriber calls transfer if the own node can continue the subscriptions, and reports whether that has
// succeeded.
func (s *session) handBackSubscriber(transfer func() bool) bool {
	h := s.handback
	subs := &s.subs
	engine := s.engine
	if time.Now().Before(h.retryAt) {
		return false
	}
	h.attempts++
	h.retryAt = time.Now().Add(min(time.Duration(h.attempts)*probeInterval, retryMax))
	if subs.HasTrackingChannel() {
		return false // see isInRedirection
	}
	if s.broker.Remote.Barrier() < len(s.engine.Members())-1 {
		return false // the own node may never get the last messages of a member that is down
	}
	names := subs.All.Of(&subs.Subscriber)
	start := s.relayed.SetStandIn(engine, &names, s.out.Protocol())
	if start != nil && reachCut(s.engine.Members(), s.users, s.broker, start) && transfer() {
		return true
	}
	s.relayed.SetStandIn(engine, nil, 0)
	return false
}

// standIn is a pubsub.StandIn, and what shows whether a subscriber would have been disconnected in its place.
type standIn struct {
	*pubsub.StandIn
	intact func() bool
}

// close does nothing if in is nil.
func (in *standIn) close() {
	if in != nil {
		in.Close()
	}
}

// setStandIn replaces or removes the stand-in of a relayed client, as the node that serves the client asks.
func (a *acceptor) setStandIn(client *relayedClient, request *relay.Conn) {
	defer request.Close()
	client.replaceStandIn(nil)
	names := request.ReadNames()
	if names == nil {
		return
	}
	attends, err := a.broker.Deliveries.Attend()
	if err != nil || a.users.ReadLatest() != nil {
		return
	}
	users := a.users.Current()
	losses := a.clients.losses.Load()
	feed := a.broker.Feed
	if client.sentinel {
		feed = nil
	}
	in := &standIn{
		a.broker.SubscriptionsFor(client.sentinel).NewStandIn(feed, *names, int(request.Proto)), func() bool {
			return attends() && a.users.Current() == users && a.clients.losses.Load() == losses
		},
	}
	client.replaceStandIn(in)
	var start pubsub.Cut
	if a.broker.AtCut(func(now pubsub.Cut) { start = now }) {
		request.Acknowledge(start)
	}
}

// resumeSubscriptions takes over from a stand-in, and reports whether the client has missed nothing.
func (s *session) resumeSubscriptions(in *standIn, delivered pubsub.Cut) bool {
	s.conn.Out.EnablePush()
	if in == nil || s.hasOtherShards() {
		return false
	}
	passed := false
	s.broker.AtCut(func(pubsub.Cut) { passed = in.PassTo(&s.subs.Subscriber, delivered) })
	if !passed {
		return false
	}
	s.subs.UpdateListening()
	if s.backends.SpeaksCluster() {
		s.subs.Subscriber.FollowSlots()
	}
	for kind, names := range s.subs.All.Of(&s.subs.Subscriber) {
		mirrored := s.mirroredNames(pubsub.Kind(kind), names)
		if len(mirrored) == 0 {
			continue
		}
		if refusal := s.openMirror(pubsub.Kind(kind), mirrored); refusal.IsError() {
			return false
		}
		s.subs.Mirror.Load().Subscribe(pubsub.Kind(kind), mirrored) // for shards that join later
	}
	return !s.hasOtherShards() && in.intact()
}
