package server

import (
	"context"
	"slices"
	"strconv"
	"time"

	"redoubt/fsm"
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
	"redoubt/server/internal/syntax"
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

// openMirror waits until the client has proxied sessions at the shards that some new subscriptions need.
func (s *session) openMirror(kind pubsub.Kind, names [][]byte) resp.Reply {
	deadline := time.Now().Add(s.routeTimeout)
	err := s.tryMirror(kind, names)
	for err != nil && s.pauseBefore(deadline) {
		err = s.tryMirror(kind, names)
	}
	if err != nil {
		return resp.NewFailure(resp.CauseClusterDown, "CLUSTERDOWN the subscription needs "+err.Error())
	}
	return resp.Reply{}
}

func (s *session) tryMirror(kind pubsub.Kind, names [][]byte) error {
	if m := s.subs.Mirror.Load(); m != nil {
		return m.Admit(kind, names)
	}
	about := relay.Describe(s.conn)
	about.TLS = s.conn.IsTLS()
	about.Proxied = &relay.Proxied{User: acl.DefaultName, Trusted: true}
	var events mirror.Events
	if !s.backends.SpeaksCluster() {
		events = func() fsm.EventClass { return s.engine.Settings().Events }
	}
	m, err := mirror.Open(s.life.ctx, s.shards, about, &s.subs, events)
	if err != nil {
		return err
	}
	s.subs.Mirror.Store(m)
	m.Extend() // extendMirrors may have missed this client
	return m.Admit(kind, names)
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
func (s *session) isFeedComplete(args [][]byte) resp.Reply {
	if _, err := s.broker.Deliveries.Attend(); err != nil {
		return s.failures.Reply(err)
	}
	if len(args) > 0 {
		last := strconv.FormatUint(s.engine.Settings().Internal.LastMessage, 10)
		return resp.NewInt(int64(syntax.OneIf(string(args[0]) == last)))
	}
	return resp.NewInt(int64(syntax.OneIf(s.broker.Feed.HasHadNone(s.subs.All.Of(&s.subs.Subscriber)))))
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
