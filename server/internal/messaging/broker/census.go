package broker

import (
	"context"

	"redoubt/internal/command/census"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

// countSource tells scripts about the subscribers of all nodes. It implements census.Source.
type countSource struct {
	*pubsub.Remote
	broker *Broker
	ctx    context.Context // done when the server closes
	engine relay.Engine
}

// Names is part of census.Source.
func (s countSource) Names(kind census.Kind, pattern string) []string {
	own, subcommand := pubsub.Channels, "CHANNELS"
	if kind == census.ShardChannels {
		own = pubsub.ShardChannels
		subcommand = "SHARDCHANNELS"
	}
	args := [][]byte{[]byte("PUBSUB"), []byte(subcommand), []byte(pattern)}
	return MergeNames(s.broker.Names(own, args[2]),
		relay.CallAll(s.ctx, s.engine, s.Nodes(), relay.Client{Plain: true}, args))
}

// SubscriberCounts returns the source of subscriber counts for scripts. ctx bounds its requests to other nodes.
func (b *Broker) SubscriberCounts(ctx context.Context, engine relay.Engine) census.Source {
	return countSource{
		Remote: b.Remote,
		broker: b,
		ctx:    ctx,
		engine: engine,
	}
}
