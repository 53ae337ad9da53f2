package server

import (
	"context"
	"slices"
	"time"

	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/await"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/mirror"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

// mirroredNames returns those of some subscriptions that the client also needs at the other shards. A Cluster client
// goes to the owner of a shard channel, and to each shard for its keyspace events. A plain client has its shard
// channels at all shards, so that moves do not concern it.
func (s *session) mirroredNames(kind pubsub.Kind, names [][]byte) [][]byte {
	cluster := s.backends.SpeaksCluster()
	if s.class == classProxied || s.conn.Sentinel || cluster && kind == pubsub.ShardChannels {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(names), func(name []byte) bool {
		return pubsub.IsSentinelEvent(kind, string(name)) || string(name) == tracking.Channel ||
			cluster && mirror.IsKeyspaceEvent(name)
	})
}

// openMirror opens the proxied sessions of a subscriber, unless it has them.
func (s *session) openMirror() resp.Reply {
	if s.subs.Mirror.Load() != nil {
		return resp.Reply{}
	}
	shards, about := s.shards, relay.Describe(s.conn)
	about.TLS = s.conn.IsTLS()
	about.Proxied = &relay.Proxied{User: acl.DefaultName, Trusted: true}
	deadline := time.Now().Add(s.routeTimeout)
	m, err := mirror.Open(s.life.ctx, shards, about, &s.subs, !s.backends.SpeaksCluster())
	for err != nil && s.pauseBefore(deadline) {
		m, err = mirror.Open(s.life.ctx, shards, about, &s.subs, !s.backends.SpeaksCluster())
	}
	if err != nil {
		return resp.NewFailure(resp.CauseClusterDown, "CLUSTERDOWN a subscription needs all shards: "+err.Error())
	}
	s.subs.Mirror.Store(m)
	m.Extend() // extendMirrors may have missed this client
	return resp.Reply{}
}

// feedPosition implements mirror.VerbPosition and mirror.VerbBarrier.
func (s *session) feedPosition(barrier bool) resp.Reply {
	b := s.broker
	if barrier {
		if _, err := b.Deliveries.Attend(); err != nil {
			return s.failures.Reply(err)
		}
	}
	var nodes []uint64
	for _, m := range s.engine.Members() {
		nodes = append(nodes, m.ID)
	}
	return resp.NewBulk(b.Feed.Position(nodes))
}

// isFeedComplete implements mirror.VerbComplete.
func (s *session) isFeedComplete() resp.Reply {
	if _, err := s.broker.Deliveries.Attend(); err != nil {
		return s.failures.Reply(err)
	}
	if s.broker.Feed.HasHadNone(s.subs.All.Of(&s.subs.Subscriber)) {
		return resp.NewInt(1)
	}
	return resp.NewInt(0)
}

// expectMirrors prepares a node of a new shard for the subscribers that the other shards already have.
func (n *nodeState) expectMirrors(ctx context.Context, b *broker.Broker) {
	if !await.Receive(ctx, n.engine.Opened()) || !n.shards.Joining() {
		return
	}
	b.Feeds.Store(true)
	b.Feed.BeginShard()
	over := make(chan struct{})
	defer close(over)
	n.headStart.Store(&over)
	defer n.headStart.Store(nil)
	for n.shards.Joining() {
		if !await.Sleep(ctx, mirror.HeadStart/30) {
			return
		}
	}
	await.Sleep(ctx, mirror.HeadStart)
}

// extendMirrors subscribes the clients at each shard that joins, until the context is done. It also starts the feed for
// the subscribers of that shard.
func (r *registry) extendMirrors(ctx context.Context, shards link.Cluster, b *broker.Broker) {
	var checked []shard.ID
	for {
		changed := shards.Changed()
		if ids := mirror.Others(shards.View()); !slices.Equal(ids, checked) {
			checked = ids
			b.Feeds.Store(true)
			for _, c := range r.all() {
				if m := c.subs.Mirror.Load(); m != nil {
					go m.Extend()
				}
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
