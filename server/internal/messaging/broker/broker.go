// Package broker connects the subscription tables of package pubsub to client connections and to the other nodes.
package broker

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command/census"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

// Broker delivers published messages to the subscribers on all nodes. Most messages bypass the log: see
// docs/internals/design/pubsub.md.
type Broker struct {
	Local  *pubsub.Subscriptions // of the clients on data ports
	events *pubsub.Subscriptions // of the clients on Sentinel ports, who get Sentinel events and nothing else
	Remote *pubsub.Remote        // the subscriptions on other nodes
	Feed   *pubsub.Feed          // for the subscribers of other shards, and those that return from another node
	Feeds  atomic.Bool           // there are or were other shards, so feed needs all messages of the log

	self         uint64                       // the node's ID
	ownFence     atomic.Pointer[pubsub.Stamp] // of the node's latest fence
	broadcast    func(message []byte)
	Deliveries   nodeinfo.Deliveries
	publishing   sync.RWMutex // see Quiesce
	sentinelMode *atomic.Bool // clients on data ports get Sentinel events too
}

// New returns a broker without subscribers for the node self. broadcast sends a message to all other nodes.
func New(self uint64, broadcast func(message []byte), deliveries nodeinfo.Deliveries, sentinel *atomic.Bool) *Broker {
	b := &Broker{
		Local:        pubsub.New(),
		events:       pubsub.New(),
		self:         self,
		broadcast:    broadcast,
		Deliveries:   deliveries,
		sentinelMode: sentinel,
	}
	b.Remote = pubsub.NewRemote(b.Local, func(message []byte) {
		broadcast(append([]byte{nodeinfo.MessageAboutSubscriptions}, message...))
	})
	b.Feed = pubsub.NewFeed(b.Remote)
	return b
}

// Names returns the matching channels that have local subscribers or mirrors. The result may contain duplicates.
func (b *Broker) Names(kind pubsub.Kind, pattern []byte) []string {
	return append(b.Local.Names(kind, pattern), b.Feed.Mirrors.Names(kind, pattern)...)
}

// NeedsBroadcasts reports whether a client of this node subscribes to what clients publish.
func (b *Broker) NeedsBroadcasts() bool { return !b.Local.Only(isFedByNode) }

// SubscriptionsFor returns the subscriptions of the clients on data ports or on Sentinel ports.
func (b *Broker) SubscriptionsFor(sentinelPort bool) *pubsub.Subscriptions {
	if sentinelPort {
		return b.events
	}
	return b.Local
}

// KindOf returns a message's channel kind.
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

// PublishSwitch publishes +switch-master for a change of the leader, or else of the steady master: see package
// topology.
func (b *Broker) PublishSwitch(text string, ofLeader bool) {
	b.events.PublishSwitch(text, ofLeader)
	if !b.sentinelMode.Load() {
		return
	}
	b.Local.PublishSwitch(text, ofLeader)
	if !ofLeader { // a stand-in does not know its client's library
		b.Feed.Event("+switch-master", text)
	}
}

// Receivers returns how many subscribers on all nodes would receive a message.
func (b *Broker) Receivers(m fsm.Message) int {
	kind, channel := KindOf(m), string(m.Channel)
	return b.Local.Receivers(kind, channel) + b.Remote.Receivers(kind, channel)
}

// CountLogged replaces the engine's OK for a logged message with its receiver count. A reply from another shard already
// contains the count. before is the result of Receivers before the message was proposed, which includes the subscribers
// that have left on receiving it.
func (b *Broker) CountLogged(m fsm.Message, before int, reply resp.Reply) resp.Reply {
	if reply.Kind != resp.OK.Kind {
		return reply
	}
	return resp.NewInt(int64(max(before, b.Receivers(m))))
}

// AwaitLogged waits until the other voters have delivered the messages in the entries that this node has applied.
func (b *Broker) AwaitLogged() error {
	finish, err := b.Deliveries.Begin()
	if err != nil {
		return err
	}
	return finish()
}

// Fence broadcasts a fence after all acknowledged messages, and returns a stamp by which another fence can name it.
func (b *Broker) Fence(awaited pubsub.Fence) (pubsub.Stamp, error) {
	finish, err := b.Deliveries.Begin()
	if err != nil {
		return pubsub.Stamp{}, err
	}
	b.broadcast(awaited.Append([]byte{nodeinfo.MessageAboutOrder}))
	stamp := b.ownFence.Load() // before finish, which thus also covers a concurrent fence that this may be
	if err := finish(); err != nil {
		return pubsub.Stamp{}, err
	}
	return *cmp.Or(stamp, &pubsub.Stamp{}), nil // an application's engine may not number its broadcasts
}

// HeardFence passes a fence to the subscribers of this node and to the mirrors.
func (b *Broker) HeardFence(from uint64, stamp pubsub.Stamp, awaited pubsub.Fence) {
	if from == b.self {
		b.ownFence.Store(&stamp)
	}
	b.Local.EachClient(func(c pubsub.Client) {
		if client, isSession := c.(*Client); isSession {
			if m := client.Mirror.Load(); m != nil {
				m.Fence(stamp, awaited)
			}
		}
	})
	b.Feed.HeardFence(from, stamp, awaited) // last, because its position says that the subscribers have the fence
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

// pollTimeout bounds Quiesce and AwaitPosition, during which a client is kept waiting.
const pollTimeout = 2 * time.Second

// pollInterval is the delay between their attempts.
const pollInterval = time.Millisecond

// poll retries attempt, and reports whether it succeeded within pollTimeout.
func poll(attempt func() bool) bool {
	for begun := time.Now(); !attempt(); time.Sleep(pollInterval) {
		if time.Since(begun) > pollTimeout {
			return false
		}
	}
	return true
}

// Quiesce calls do with the current position while no delivery is in progress. It returns false on timeout.
func (b *Broker) Quiesce(do func(pubsub.Position)) bool {
	return poll(func() bool {
		b.publishing.Lock() // otherwise concurrent publishers could starve TryQuiesce
		defer b.publishing.Unlock()
		return b.Feed.TryQuiesce(do)
	})
}

// EndAtPosition cancels the client's subscriptions, and returns the position up to which it has been sent messages. It
// kills the connection if that position cannot be determined.
func (s *Client) EndAtPosition() (delivered pubsub.Position) {
	ended := s.broker.Quiesce(func(now pubsub.Position) {
		s.All.UnsubscribeAll(&s.Subscriber)
		delivered = now
	})
	if !ended {
		s.kill()
	}
	return delivered
}

// AwaitPosition waits until this node has delivered the other nodes' messages up to a position. It returns false on
// timeout.
func (b *Broker) AwaitPosition(others []uint64, position pubsub.Position) bool {
	return poll(func() bool { return b.Feed.HasHeard(others, position) })
}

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
