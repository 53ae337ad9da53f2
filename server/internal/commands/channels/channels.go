// Package channels implements SUBSCRIBE, PUBLISH, PUBSUB and their variants. docs/internals/design/pubsub.md explains
// what they wait for.
package channels

import (
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/syntax"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	Kind() emulation.Kind
	Profile() *clientlist.Profile
	Subscriptions() *broker.Client

	// AwaitReceiving waits until this node is guaranteed to receive all messages published from now on. Consecutive
	// calls share the wait. HasMissedMessages reports whether that guarantee has since been broken.
	AwaitReceiving() (refusal resp.Reply)
	HasMissedMessages() bool
	// BeginDelivery waits until messages may be published. Adjacent calls share a delivery. ReplyOnDelivery answers
	// the call once the other nodes have confirmed it.
	BeginDelivery() (refusal resp.Reply)
	ReplyOnDelivery(receivers int)
	// ForwardMessage executes a PUBLISH on the home shard, or returns an empty reply once the message may be published
	// here. Call it after BeginDelivery, which brings a lagging node's shard map up to date.
	ForwardMessage(args [][]byte) resp.Reply

	// CheckServed redirects the client unless this shard serves the slot of a shard channel.
	CheckServed(channel []byte) (refusal resp.Reply)
	// MirroredNames returns the subscriptions that the client also needs at other shards. OpenMirror connects to them.
	MirroredNames(kind pubsub.Kind, names [][]byte) [][]byte
	OpenMirror(kind pubsub.Kind, names [][]byte) (refusal resp.Reply)

	// CheckAgain checks the call against users that have changed since it was admitted.
	CheckAgain() (refusal resp.Reply)
	// HangsUpOn closes the connection if refusal is transient, and reports whether it did. Libraries resubscribe after
	// a reconnect, but not after an error.
	HangsUpOn(refusal resp.Reply) bool
	// Kill ends the connection at once.
	Kill()
}

// Family holds the handlers' dependencies.
type Family struct {
	Broker *broker.Broker
	Peers  commands.Peers
	Shards link.Cluster
	Users  *access.Users
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	const changes = commands.Subscribes | commands.WhileSubscribed
	r.Add("SUBSCRIBE", f.subscribe(pubsub.Channels, "subscribe"), changes|commands.AlsoOnSentinel)
	r.Add("UNSUBSCRIBE", f.unsubscribe(pubsub.Channels, "unsubscribe"), changes|commands.AlsoOnSentinel)
	r.Add("PSUBSCRIBE", f.subscribe(pubsub.Patterns, "psubscribe"), changes|commands.AlsoOnSentinel)
	r.Add("PUNSUBSCRIBE", f.unsubscribe(pubsub.Patterns, "punsubscribe"), changes|commands.AlsoOnSentinel)
	r.Add("SSUBSCRIBE", f.subscribe(pubsub.ShardChannels, "ssubscribe"), changes)
	r.Add("SUNSUBSCRIBE", f.unsubscribe(pubsub.ShardChannels, "sunsubscribe"), changes)

	r.Add("PUBLISH", f.publish(false), commands.Publishes|commands.AlsoOnSentinel)
	r.Add("SPUBLISH", f.publish(true), commands.Publishes|commands.Routed)

	r.Add("PUBSUB CHANNELS", f.channels(pubsub.Channels), commands.Slow|commands.AboutAllNodes)
	r.Add("PUBSUB SHARDCHANNELS", f.channels(pubsub.ShardChannels), commands.Slow|commands.AboutAllNodes)
	r.Add("PUBSUB NUMSUB", f.countSubscribers(pubsub.Channels), commands.Plain)
	r.Add("PUBSUB SHARDNUMSUB", f.countSubscribers(pubsub.ShardChannels), commands.Plain)
	r.Add("PUBSUB NUMPAT", f.countPatterns, commands.Plain)
}

// subscribe returns the handler of SUBSCRIBE or a variant. A client whose subscription is rejected is also
// disconnected: see Client.HangsUpOn.
func (f *Family) subscribe(kind pubsub.Kind, word string) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		refusal := f.addSubscriptions(c, kind, word, args[1:])
		if _, moved := command.MovedSlot(&refusal); refusal.IsError() && !moved {
			c.Dismiss()
		}
		if c.HangsUpOn(refusal) {
			return resp.Reply{}
		}
		return refusal
	}
}

func (f *Family) addSubscriptions(c Client, kind pubsub.Kind, word string, names [][]byte) (refusal resp.Reply) {
	if !c.Subscriptions().Subscriber.CanAdd(len(names)) {
		return syntax.Errorf("a client may have %d subscriptions", pubsub.Max)
	}
	if c.Kind() != emulation.SentinelPort && !pubsub.AreSentinelEvents(kind, names) {
		refusal = c.AwaitReceiving()
	}
	ofSlot, mirrored := kind == pubsub.ShardChannels && c.SpeaksCluster(), c.MirroredNames(kind, names)
	switch {
	case refusal.IsError():
	case ofSlot:
		c.Subscriptions().Subscriber.FollowSlots()
		refusal = c.CheckServed(names[0])
	case len(mirrored) > 0:
		refusal = c.OpenMirror(kind, mirrored)
	case c.Relayed().IsProxied():
		c.Subscriptions().Subscriber.BeProxied()
	}
	if refusal.IsError() {
		return refusal
	}
	c.Subscriptions().Subscriber.FollowLeader(c.Profile().Labels.FollowsLeader())
	c.Subscriptions().Change(true, kind, word, names, c.InExec(), func() {
		if c.HasMissedMessages() {
			c.Kill()
		} else if m := c.Subscriptions().Mirror.Load(); m != nil && len(mirrored) > 0 {
			m.Subscribe(kind, mirrored)
		}
	})
	if v := f.Shards.View(); ofSlot && v != nil && !v.Owned.Has(fsm.Slot(names[0])) { // moved since CheckServed
		f.Broker.Local.EndShardChannels(func(channel string) bool {
			return fsm.Slot([]byte(channel)) == fsm.Slot(names[0])
		})
	}
	if c.Identity().Users() == f.Users.Current() {
		return resp.Reply{} // any later change of users finds this subscription
	}
	return c.CheckAgain()
}

// unsubscribe returns the handler of UNSUBSCRIBE or a variant. Without names it ends all subscriptions of the kind.
func (f *Family) unsubscribe(kind pubsub.Kind, word string) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		mirrored := c.MirroredNames(kind, args[1:])
		if m := c.Subscriptions().Mirror.Load(); m != nil && (len(mirrored) > 0 || len(args) == 1) {
			m.Unsubscribe(kind, mirrored) // first, so that no message follows the confirmation
			defer m.Unmute()
		}
		c.Subscriptions().Change(false, kind, word, args[1:], c.InExec(), func() {
			if !c.Subscriptions().Subscribed() {
				c.Subscriptions().CloseMirror()
			}
		})
		return resp.Reply{}
	}
}

// sentinelHello is the channel on which real Sentinels find each other. A Sentinel port accepts and ignores it.
const sentinelHello = "__sentinel__:hello"

// publish returns the handler of PUBLISH or SPUBLISH. Adjacent calls share one wait: see Client.BeginDelivery.
func (f *Family) publish(shard bool) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		if c.Kind() == emulation.SentinelPort {
			if string(args[1]) != sentinelHello {
				return syntax.Errorf("Only HELLO messages are accepted by Sentinel instances.")
			}
			return resp.NewInt(1)
		}
		if refusal := c.BeginDelivery(); refusal.IsError() {
			return refusal
		}
		reply := c.ForwardMessage(args)
		if shard && reply.Kind == resp.None { // last, because the slot may leave while ForwardMessage waits for a fence
			reply = c.CheckServed(args[1])
		}
		if reply.Kind != resp.None {
			return reply
		}
		count := f.Broker.Publish(fsm.Message{Channel: args[1], Text: args[2], Shard: shard})
		if c.InExec() {
			return resp.NewInt(int64(count))
		}
		c.ReplyOnDelivery(count)
		return resp.Reply{}
	}
}

func (f *Family) channels(kind pubsub.Kind) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		if len(args) > 3 {
			return syntax.UnknownSubcommand("PUBSUB", args[1])
		}
		var pattern []byte
		if len(args) == 3 {
			pattern = args[2]
		}
		if commands.SeesOneNode(c) {
			return resp.BulkArray(f.Broker.Local.OwnNames(kind, pattern))
		}
		return resp.BulkArray(broker.MergeNames(f.Broker.Names(kind, pattern), f.Peers.Ask(c, args)))
	}
}

func (f *Family) countSubscribers(kind pubsub.Kind) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		counts := []resp.Reply{}
		for _, name := range args[2:] {
			count := f.Broker.Local.Subscribers(kind, string(name)) + f.Broker.Remote.Subscribers(kind, string(name))
			if commands.SeesOneNode(c) {
				count = f.Broker.Local.OwnSubscribers(kind, string(name))
			}
			counts = append(counts, resp.NewBulk(name), resp.NewInt(int64(count)))
		}
		return resp.NewArray(counts)
	}
}

func (f *Family) countPatterns(c Client, _ [][]byte) resp.Reply {
	if commands.SeesOneNode(c) {
		return resp.NewInt(int64(len(f.Broker.Local.OwnNames(pubsub.Patterns, nil))))
	}
	count := f.Broker.Local.Count(pubsub.Patterns)
	for _, pattern := range f.Broker.Remote.Patterns() {
		if f.Broker.Local.Subscribers(pubsub.Patterns, pattern) == 0 {
			count++
		}
	}
	return resp.NewInt(count)
}
