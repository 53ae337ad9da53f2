package server

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/tidwall/redcon"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/nodeinfo"
	"redoubt/internal/resp"
	"redoubt/server/internal/pubsub"
	"redoubt/server/internal/quota"
	"redoubt/server/internal/syntax"
)

// broker routes published messages to the subscribers of all nodes. Messages bypass the log: see ADR 16.
type broker struct {
	local  *pubsub.Subscriptions // of the clients on data ports
	events *pubsub.Subscriptions // of the clients on Sentinel ports, who get Sentinel events and nothing else
	remote *pubsub.Remote        // the subscriptions on other nodes

	broadcast    func(message []byte)
	sentinelFace *atomic.Bool // clients on data ports get Sentinel events too
}

func newBroker(broadcast func(message []byte), sentinelFace *atomic.Bool) *broker {
	b := &broker{local: pubsub.New(), events: pubsub.New(), broadcast: broadcast, sentinelFace: sentinelFace}
	b.remote = pubsub.NewRemote(b.local, func(message []byte) {
		broadcast(append([]byte{command.MessageAboutSubscriptions}, message...))
	})
	return b
}

func (b *broker) subscriptionsFor(sentinelPort bool) *pubsub.Subscriptions {
	if sentinelPort {
		return b.events
	}
	return b.local
}

// publish sends a message to the subscribers of all nodes, and returns how many there are.
func (b *broker) publish(m fsm.Message) (receivers int) {
	kind := pubsub.Channels
	if m.Shard {
		kind = pubsub.ShardChannels
	}
	receivers = b.deliver(m) + b.remote.Receivers(kind, string(m.Channel))
	b.broadcast(command.EncodeMessage(m))
	return receivers
}

// deliver sends a message to the subscribers of this node.
func (b *broker) deliver(m fsm.Message) (receivers int) {
	if m.Shard {
		return b.local.PublishShard(string(m.Channel), string(m.Text))
	}
	return b.local.Publish(string(m.Channel), string(m.Text))
}

// publishEvent publishes an event of Redis Sentinel to the clients of this node.
func (b *broker) publishEvent(event, text string) {
	b.events.Publish(event, text)
	if b.sentinelFace.Load() {
		b.local.PublishEvent(event, text)
	}
}

// pubsubCommands implements SUBSCRIBE, PUBLISH, PUBSUB and their variants.
type pubsubCommands struct {
	ctx    context.Context // done when the server closes
	engine interface {
		quota.Engine
		replicaWaiter
		View() nodeinfo.View
	}
	broker *broker
	peers  peers
}

func (h *pubsubCommands) handlers() map[string]handler {
	return map[string]handler{
		"SUBSCRIBE": h.subscribe(pubsub.Channels, "subscribe"), "UNSUBSCRIBE": h.unsubscribe(pubsub.Channels, "unsubscribe"),
		"PSUBSCRIBE": h.subscribe(pubsub.Patterns, "psubscribe"), "PUNSUBSCRIBE": h.unsubscribe(pubsub.Patterns, "punsubscribe"),
		"SSUBSCRIBE": h.subscribe(pubsub.ShardChannels, "ssubscribe"), "SUNSUBSCRIBE": h.unsubscribe(pubsub.ShardChannels, "sunsubscribe"),
		"PUBLISH": h.publish(false), "SPUBLISH": h.publish(true),
		"PUBSUB CHANNELS": h.channels(pubsub.Channels), "PUBSUB SHARDCHANNELS": h.channels(pubsub.ShardChannels),
		"PUBSUB NUMSUB": h.countSubscribers(pubsub.Channels), "PUBSUB SHARDNUMSUB": h.countSubscribers(pubsub.ShardChannels),
		"PUBSUB NUMPAT": h.countPatterns,
	}
}

// awaitLeader waits for a leader as long as any other request does, because a node without a leader may be cut off
// from the messages of the others. It returns an error if there is no leader, or if the user has lost the right to
// the call in the meantime.
func (h *pubsubCommands) awaitLeader(s *session) resp.Reply {
	if h.engine.View().Leader != 0 {
		return resp.Reply{}
	}
	s.out.Flush()
	if _, err := h.engine.WaitReplicas(h.ctx, 0); err != nil { // waiting for 0 replicas still asks the leader
		return s.gateway.failures.reply(err)
	}
	if h.engine.View().Leader == 0 {
		return command.ErrorReply(command.ErrNoLeader)
	}
	return s.checkLatest(0)
}

// awaitCurrent is awaitLeader, and also waits until this node has applied all acknowledged writes. A new subscriber
// would otherwise be notified of old changes, perhaps for the second time.
func (h *pubsubCommands) awaitCurrent(s *session) resp.Reply {
	if refusal := h.awaitLeader(s); refusal.IsError() || s.work.stateCurrent {
		return refusal
	}
	if _, err := countPrograms(h.engine, false); err != nil { // any linearizable read will do
		return s.gateway.failures.reply(err)
	}
	s.work.stateCurrent = true
	return resp.Reply{}
}

// subscribe returns the handler of SUBSCRIBE or a variant. A client whose subscription is refused is also
// disconnected: libraries that resubscribe after a reconnection ignore the reply, and would wait for messages forever.
func (h *pubsubCommands) subscribe(kind pubsub.Kind, word string) handler {
	return func(s *session, args [][]byte) (refusal resp.Reply) {
		ofSlot := kind == pubsub.ShardChannels && s.speaksCluster()
		defer func() {
			_, moved := command.MovedSlot(&refusal)
			s.leaving = s.leaving || refusal.IsError() && !moved
		}()
		if !s.subs.subscriber.CanAdd(len(args) - 1) {
			return syntax.Errorf("a client may have %d subscriptions", pubsub.Max)
		}
		if s.options.kind != kindSentinelPort && !pubsub.AreSentinelEvents(kind, args[1:]) {
			if refusal = h.awaitCurrent(s); refusal.IsError() {
				return refusal
			}
		}
		mirrored := s.mirroredNames(kind, args[1:])
		if ofSlot {
			s.subs.subscriber.FollowSlots()
			refusal = s.gateway.checkServed(args[1])
		} else if len(mirrored) > 0 {
			refusal = s.openMirror()
		}
		if refusal.IsError() {
			return refusal
		}
		s.subs.change(true, kind, word, args[1:], s.multi.executing, func() {
			if len(mirrored) > 0 {
				s.subs.repeat(word, mirrored)
			}
		})
		if v := s.gateway.state.shards.View(); ofSlot && v != nil && !v.Owned.Has(fsm.Slot(args[1])) { // it has left since checkServed
			h.broker.local.EndShardChannels(func(channel string) bool { return fsm.Slot([]byte(channel)) == fsm.Slot(args[1]) })
		}
		if s.who.Users() == s.gateway.users.Current() {
			return resp.Reply{} // any later change of users finds this subscription
		}
		return s.checkAgain()
	}
}

// unsubscribe returns the handler of UNSUBSCRIBE or a variant. Without names it ends all subscriptions of the kind.
func (h *pubsubCommands) unsubscribe(kind pubsub.Kind, word string) handler {
	return func(s *session, args [][]byte) resp.Reply {
		if mirrored := s.mirroredNames(kind, args[1:]); len(mirrored) > 0 || len(args) == 1 {
			s.subs.repeat(word, mirrored) // first, so that no message follows the confirmation
		}
		s.subs.change(false, kind, word, args[1:], s.multi.executing, func() {
			if !s.subs.Subscribed() {
				s.subs.closeMirror()
			}
		})
		return resp.Reply{}
	}
}

// sentinelHello is the channel on which real Sentinels find each other. A Sentinel port accepts and ignores it.
const sentinelHello = "__sentinel__:hello"

// publish returns the handler of PUBLISH or SPUBLISH.
func (h *pubsubCommands) publish(shard bool) handler {
	return func(s *session, args [][]byte) resp.Reply {
		if s.options.kind == kindSentinelPort {
			if string(args[1]) != sentinelHello {
				return syntax.Errorf("Only HELLO messages are accepted by Sentinel instances.")
			}
			return resp.NewInt(1)
		}
		if refusal := h.awaitLeader(s); refusal.IsError() {
			return refusal
		}
		if shard {
			if refusal := s.gateway.checkServed(args[1]); refusal.IsError() {
				return refusal
			}
		}
		return resp.NewInt(int64(h.broker.publish(fsm.Message{Channel: args[1], Text: args[2], Shard: shard})))
	}
}

func (h *pubsubCommands) channels(kind pubsub.Kind) handler {
	return func(s *session, args [][]byte) resp.Reply {
		if len(args) > 3 {
			return unknownSubcommand("PUBSUB", args[1])
		}
		var pattern []byte
		if len(args) == 3 {
			pattern = args[2]
		}
		names := h.broker.local.Names(kind, pattern)
		for _, answer := range h.peers.ask(s, args, nil) {
			answer.ForEach(func(name redcon.RESP) bool {
				names = append(names, name.String())
				return true
			})
		}
		slices.Sort(names)
		return resp.BulkArray(slices.Compact(names))
	}
}

func (h *pubsubCommands) countSubscribers(kind pubsub.Kind) handler {
	return func(_ *session, args [][]byte) resp.Reply {
		counts := []resp.Reply{}
		for _, name := range args[2:] {
			count := h.broker.local.Subscribers(kind, string(name)) + h.broker.remote.Subscribers(kind, string(name))
			counts = append(counts, resp.NewBulk(name), resp.NewInt(int64(count)))
		}
		return resp.NewArray(counts)
	}
}

func (h *pubsubCommands) countPatterns(_ *session, _ [][]byte) resp.Reply {
	count := h.broker.local.Count(pubsub.Patterns)
	for _, pattern := range h.broker.remote.Patterns() {
		if h.broker.local.Subscribers(pubsub.Patterns, pattern) == 0 {
			count++
		}
	}
	return resp.NewInt(count)
}
