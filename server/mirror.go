package server

import (
	"context"
	"slices"

	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/await"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/mirror"
)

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
	await.Until(ctx, mirror.HeadStart/30, func() bool { return !n.shards.Joining() })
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
				if m := c.Subs.Mirror.Load(); m != nil {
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
