package server

import (
	"time"

	"redoubt/server/internal/mirror"
	"redoubt/server/internal/pubsub"
	"redoubt/server/internal/relay"
	"redoubt/server/internal/tracking"
)

// A subscriber that returns to its own node must get each message exactly once, but the two nodes receive a message at different
// times. So it returns at a moment when no message for it is under way:
//
//  1. The serving node holds back further messages.
//  2. The own node passes a barrier, and then subscribes a stand-in, which thus gets nothing that the client already has.
//  3. The serving node passes a barrier, and then has every message that the stand-in has missed.
//
// If it holds none, the stand-in has exactly the rest. Otherwise the client stays, and the attempt is repeated later.

// retryMax is the longest pause between two attempts. During each of them the subscriber is counted twice.
const retryMax = 30 * time.Second

// messageBarrier reports whether this node has delivered all messages that were broadcast or logged before the call.
func (g *gateway) messageBarrier(b *broker) bool {
	return g.users.ReadLatest() == nil && b.remote.Barrier() >= len(g.state.engine.Members())-1
}

// awaitPublishers waits until the messages that this node's clients have received from each other are also broadcast.
func (b *broker) awaitPublishers() {
	b.publishing.Lock()
	defer b.publishing.Unlock()
}

// hasOtherShards reports whether messages may come from shards, for which there is no barrier.
func (s *session) hasOtherShards() bool {
	return !s.conn.Sentinel && len(mirror.Others(s.gateway.state.shards.View())) > 0
}

// arePushesPortable is the part of isPortable about subscriptions.
func (s *session) arePushesPortable() bool {
	if !s.subs.Subscribed() {
		return !s.subs.active()
	}
	return !s.subs.monitoring.Load() && !s.hasOtherShards()
}

func (s *subscriptions) hasTrackingChannel() bool {
	return !s.all.All(&s.subscriber, func(_ pubsub.Kind, name string) bool { return name != tracking.Channel })
}

// handBackSubscriber calls transfer if the own node can continue the subscriptions, and reports whether that has succeeded.
func (s *session) handBackSubscriber(transfer func() bool) bool {
	h, subs, engine := s.handback, &s.subs, s.gateway.engine
	if time.Now().Before(h.retryAt) {
		return false
	}
	h.attempts++
	h.retryAt = time.Now().Add(min(time.Duration(h.attempts)*probeInterval, retryMax))
	if subs.hasTrackingChannel() {
		return false // see isInRedirection
	}
	s.conn.Out.HoldPushes()
	subs.broker.awaitPublishers()
	names := subs.all.Of(&subs.subscriber)
	if s.relayed.SetStandIn(engine, &names, s.out.Protocol()) && s.gateway.messageBarrier(subs.broker) &&
		!s.conn.Out.HoldsPushes() && transfer() {
		return true
	}
	s.conn.Out.ReleasePushes()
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
	attends, err := a.broker.deliveries.Attend()
	if err != nil || !a.gateway.messageBarrier(a.broker) {
		return
	}
	users, losses := a.gateway.users.Current(), a.clients.losses.Load()
	in := &standIn{a.broker.subscriptionsFor(client.sentinel).NewStandIn(*names, int(request.Proto)), func() bool {
		return attends() && a.gateway.users.Current() == users && a.clients.losses.Load() == losses
	}}
	a.broker.awaitPublishers()
	client.replaceStandIn(in)
	request.Acknowledge()
}

// resumeSubscriptions takes over from a stand-in, and reports whether the client has missed nothing.
func (s *session) resumeSubscriptions(in *standIn) bool {
	s.conn.Out.EnablePush()
	if in == nil || s.hasOtherShards() || !in.PassTo(&s.subs.subscriber) {
		return false
	}
	s.subs.updateListening()
	if s.speaksCluster() {
		s.subs.subscriber.FollowSlots()
	}
	for kind, names := range s.subs.all.Of(&s.subs.subscriber) {
		if len(s.mirroredNames(pubsub.Kind(kind), names)) > 0 {
			refusal := s.openMirror() // so that a new shard is noticed
			return !refusal.IsError() && !s.hasOtherShards() && in.intact()
		}
	}
	return in.intact()
}
