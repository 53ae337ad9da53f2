// Package broker connects the subscription tables of package pubsub to client connections and to the other nodes.
package broker

import (
	"slices"
	"sync"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/messaging/pubsub"
)

// Broker delivers published messages to the subscribers on all nodes. Most messages bypass the log: see ADR 16.
type Broker struct {
	Local  *pubsub.Subscriptions // of the clients on data ports
	events *pubsub.Subscriptions // of the clients on Sentinel ports, who get Sentinel events and nothing else
	Remote *pubsub.Remote        // the subscriptions on other nodes
	Feed   *pubsub.Feed          // for the subscribers of other shards, and those that return from another node
	Feeds  atomic.Bool           // there are or were other shards, so feed needs all messages of the log

	broadcast    func(message []byte)
	Deliveries   nodeinfo.Deliveries
	publishing   sync.RWMutex // see Quiesce
	sentinelMode *atomic.Bool // clients on data ports get Sentinel events too
}

// New returns a broker without subscribers. broadcast sends a message to all other nodes.
func New(broadcast func(message []byte), deliveries nodeinfo.Deliveries, sentinelMode *atomic.Bool) *Broker {
	b := &Broker{
		Local:        pubsub.New(),
		events:       pubsub.New(),
		broadcast:    broadcast,
		Deliveries:   deliveries,
		sentinelMode: sentinelMode,
	}
	b.Remote = pubsub.NewRemote(b.Local, func(message []byte) {
		broadcast(append([]byte{nodeinfo.MessageAboutSubscriptions}, message...))
	})
	b.Feed = pubsub.NewFeed(b.Remote)
	return b
}

// Names returns the channels that match a pattern, and have clients or mirrors at this node. It may have duplicates.
func (b *Broker) Names(kind pubsub.Kind, pattern []byte) []string {
	return append(b.Local.Names(kind, pattern), b.Feed.Mirrors.Names(kind, pattern)...)
}

// SubscriptionsFor returns the subscriptions of the clients on data ports or on Sentinel ports.
func (b *Broker) SubscriptionsFor(sentinelPort bool) *pubsub.Subscriptions {
	if sentinelPort {
		return b.events
	}
	return b.Local
}

// KindOf returns the kind of the channel of a message.
func KindOf(m fsm.Message) pubsub.Kind {
	if m.Shard {
		return pubsub.ShardChannels
	}
	return pubsub.Channels
}

// Publish sends a message to the subscribers of all nodes, and returns how many there are.
func (b *Broker) Publish(m fsm.Message) (receivers int) {
	b.publishing.RLock()
	defer b.publishing.RUnlock()
	receivers = b.Deliver(m) + b.Remote.Receivers(KindOf(m), string(m.Channel))
	b.broadcast(nodeinfo.EncodeMessage(m))
	return receivers
}

// Deliver sends a message to the subscribers of this node.
func (b *Broker) Deliver(m fsm.Message) (receivers int) {
	b.Feed.Expect()
	if m.Shard {
		return b.Local.PublishShard(string(m.Channel), string(m.Text))
	}
	return b.Local.Publish(string(m.Channel), string(m.Text))
}

// PublishEvent publishes an event of Redis Sentinel to the clients of this node.
func (b *Broker) PublishEvent(event, text string) {
	b.events.Publish(event, text)
	if b.sentinelMode.Load() {
		b.Local.PublishEvent(event, text)
		b.Feed.Event(event, text)
	}
}

// CountLogged replaces the engine's OK for a logged message with its receiver count. A reply from another shard already
// contains the count.
func (b *Broker) CountLogged(m fsm.Message, reply resp.Reply) resp.Reply {
	if reply.Kind != resp.OK.Kind {
		return reply
	}
	b.Deliveries.FollowLog() // the client's next message must not overtake this one
	kind, channel := KindOf(m), string(m.Channel)
	return resp.NewInt(int64(b.Local.Receivers(kind, channel) + b.Remote.Receivers(kind, channel)))
}

// MergeNames adds the channels that other nodes have listed to those of this node.
func MergeNames(names []string, answers []resp.Reply) []string {
	for _, answer := range answers {
		for _, name := range answer.Elems {
			names = append(names, string(name.Bytes))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
