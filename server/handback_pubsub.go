package server

import (
	"time"

	"redoubt/server/internal/mirror"
	"redoubt/server/internal/pubsub"
	"redoubt/server/internal/relay"
	"redoubt/server/internal/tracking"
)

// A subscriber that returns to its own node must get each message exactly once, but the two nodes receive a message at different
// times. So they agree on a pubsub.Cut:
//
//  1. The own node subscribes a stand-in, and names the cut after which that has all messages.
//  2. The serving node reaches that cut. It then ends the subscriptions, and names the cut up to which the client has all messages.
//  3. The own node reaches that second cut, and gives the client the later messages of the stand-in.

// retryMax is the longest pause between two attempts. During each of them the subscriber is counted twice.
const retryMax = 30 * time.Second

// cutInterval is the pause between two attempts to make or to reach a cut.
const cutInterval = time.Millisecond

// pollCut reports whether an attempt succeeds within originTimeout.
func pollCut(attempt func() bool) bool {
	for begun := time.Now(); !attempt(); time.Sleep(cutInterval) {
		if time.Since(begun) > originTimeout {
			return false
		}
	}
	return true
}

// reachCut reports whether this node has applied all that is committed, and has delivered the messages before another node's cut.
func (g *gateway) reachCut(b *broker, cut pubsub.Cut) bool {
	var others []uint64
	for _, m := range g.state.engine.Members() {
		if !m.Self {
			others = append(others, m.ID)
		}
	}
	return g.users.ReadLatest() == nil && pollCut(func() bool { return b.feed.HasHeard(others, cut) })
}

// atCut calls do between two messages, and reports whether it has.
func (b *broker) atCut(do func(pubsub.Cut)) bool {
	return pollCut(func() bool {
		b.publishing.Lock() // of many publishers, one would always be under way
		defer b.publishing.Unlock()
		return b.feed.TryCut(do)
	})
}

// endAtCut ends the subscriptions, and returns up to where the client has its messages. It ends the session if that is unknown.
func (s *subscriptions) endAtCut() (delivered pubsub.Cut) {
	ended := s.broker.atCut(func(now pubsub.Cut) {
		s.all.UnsubscribeAll(&s.subscriber)
		delivered = now
	})
	if !ended {
		s.life.kill()
	}
	return delivered
}

// hasOtherShards reports whether messages may come from shards, for which there is no cut.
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
	if subs.broker.remote.Barrier() < len(s.gateway.state.engine.Members())-1 {
		return false // the own node may never get the last messages of a member that is down
	}
	names := subs.all.Of(&subs.subscriber)
	start := s.relayed.SetStandIn(engine, &names, s.out.Protocol())
	if start != nil && s.gateway.reachCut(subs.broker, start) && transfer() {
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
	attends, err := a.broker.deliveries.Attend()
	if err != nil || a.gateway.users.ReadLatest() != nil {
		return
	}
	users, losses := a.gateway.users.Current(), a.clients.losses.Load()
	feed := a.broker.feed
	if client.sentinel {
		feed = nil
	}
	in := &standIn{a.broker.subscriptionsFor(client.sentinel).NewStandIn(feed, *names, int(request.Proto)), func() bool {
		return attends() && a.gateway.users.Current() == users && a.clients.losses.Load() == losses
	}}
	client.replaceStandIn(in)
	var start pubsub.Cut
	if a.broker.atCut(func(now pubsub.Cut) { start = now }) {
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
	s.subs.broker.atCut(func(pubsub.Cut) { passed = in.PassTo(&s.subs.subscriber, delivered) })
	if !passed {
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
