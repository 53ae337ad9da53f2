// Package pubsub tracks subscriptions and delivers messages to a node's subscribers. Publishing never blocks on a slow
// client, because Client.Push only queues the message.
//
// Subscriptions indexes all local subscribers, and a Subscriber holds one client's subscriptions. A single lock guards
// both, so a client receives no message before its subscription is confirmed, and every message after that. Remote
// exchanges subscriber counts with the other nodes, and Feed serves subscribers that switch between nodes.
package pubsub

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"redoubt/internal/redis/glob"
	"redoubt/internal/redis/resp"
)

// Kind is a kind of subscription.
type Kind int

// The kinds of subscriptions. Shard channels are a separate namespace, which patterns do not match.
const (
	Channels Kind = iota
	Patterns
	ShardChannels
	kinds
)

// Client receives messages.
type Client interface {
	// Protocol is the RESP version that the client speaks, 2 or 3.
	Protocol() int
	// Push queues a copy of an encoded message. It must not wait.
	Push(message []byte)
}

// Subscriptions are the subscriptions of all clients. The zero value is not usable, see New.
type Subscriptions struct {
	mu      sync.Mutex
	clients [kinds]map[string]subscribers           // by channel or pattern
	sizes   [kinds]atomic.Int64                     // of clients
	active  map[*Subscriber]bool                    // those with a subscription
	changed func(kind Kind, name string, count int) // reports the new number of subscribers to Remote
}

// New returns an empty set of subscriptions.
func New() *Subscriptions {
	s := &Subscriptions{active: map[*Subscriber]bool{}, changed: func(Kind, string, int) {}}
	for kind := range s.clients {
		s.clients[kind] = map[string]subscribers{}
	}
	return s
}

// Publish delivers a message to a channel's subscribers and returns the number of deliveries. As in Redis, a client
// receives one copy per matching channel or pattern subscription.
func (s *Subscriptions) Publish(channel, message string) (receivers int) {
	if s.Count(Channels)+s.Count(Patterns) == 0 {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	receivers = push(s.clients[Channels][channel], "message", channel, message)
	for pattern, subscribers := range s.clients[Patterns] {
		if glob.Match([]byte(pattern), []byte(channel), false) {
			receivers += push(subscribers, "pmessage", pattern, channel, message)
		}
	}
	return receivers
}

// PublishEvent delivers a Sentinel event. A subscriber with a general pattern gets it only after
// Subscriber.TakeEvents.
func (s *Subscriptions) PublishEvent(event, message string) {
	s.publishEvent(event, message, func(*Subscriber) bool { return true })
}

// PublishSwitch delivers +switch-master, either to the subscribers that follow the leader or to the others.
func (s *Subscriptions) PublishSwitch(message string, ofLeader bool) {
	wants := func(sub *Subscriber) bool { return sub.followsLeader.Load() == ofLeader }
	s.publishEvent("+switch-master", message, wants)
}

func (s *Subscriptions) publishEvent(event, message string, wants func(*Subscriber) bool) {
	if s.Count(Channels)+s.Count(Patterns) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for sub := range s.clients[Channels][event].all {
		if wants(sub) {
			push(only(sub), "message", event, message)
		}
	}
	for pattern, subscribers := range s.clients[Patterns] {
		if !glob.Match([]byte(pattern), []byte(event), false) {
			continue
		}
		for sub := range subscribers.all {
			if wants(sub) && (sub.takesEvents.Load() || IsSentinelEvent(Patterns, pattern)) {
				push(only(sub), "pmessage", pattern, event, message)
			}
		}
	}
}

// PublishShard is Publish for a shard channel.
func (s *Subscriptions) PublishShard(channel, message string) (receivers int) {
	if s.Count(ShardChannels) == 0 {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return push(s.clients[ShardChannels][channel], "smessage", channel, message)
}

// push sends these words to all of the subscribers. They are encoded once for each protocol, and a StandIn retains
// those bytes.
func push(to subscribers, words ...string) int {
	var message resp.Reply
	var encoded [2][]byte
	for sub := range to.all {
		protocol := sub.client.Protocol()
		bytes := &encoded[protocol-2]
		if *bytes == nil {
			if message.Kind == resp.None {
				message = resp.NewPush(resp.BulkArray(words).Elems)
			}
			*bytes = message.Append(nil, protocol)
		}
		sub.client.Push(*bytes)
	}
	return to.count()
}

// subscribers is the subscriber set for one channel or pattern. The common single-subscriber case avoids a map, since a
// client may have a million subscriptions.
type subscribers struct {
	first  *Subscriber
	others map[*Subscriber]bool // nil: none
}

func only(sub *Subscriber) subscribers { return subscribers{first: sub} }

func (l subscribers) count() int {
	if l.first == nil {
		return 0
	}
	return 1 + len(l.others)
}

func (l subscribers) all(yield func(*Subscriber) bool) {
	if l.first == nil || !yield(l.first) {
		return
	}
	for sub := range l.others {
		if !yield(sub) {
			return
		}
	}
}

func (l subscribers) with(sub *Subscriber) subscribers {
	switch {
	case l.first == nil:
		l.first = sub
	case l.others == nil:
		l.others = map[*Subscriber]bool{sub: true}
	default:
		l.others[sub] = true
	}
	return l
}

func (l subscribers) without(sub *Subscriber) subscribers {
	if l.first == sub {
		l.first = nil
		for sub = range l.others {
			l.first = sub
			break
		}
	}
	delete(l.others, sub)
	if len(l.others) == 0 {
		l.others = nil
	}
	return l
}

// Count returns how many channels or patterns have subscribers.
func (s *Subscriptions) Count(kind Kind) int64 { return s.sizes[kind].Load() }

// Any reports whether there are any subscriptions.
func (s *Subscriptions) Any() bool {
	return s.Count(Channels)+s.Count(Patterns)+s.Count(ShardChannels) > 0
}

// Only reports whether a condition holds for the subscriptions of all clients.
func (s *Subscriptions) Only(holds func(kind Kind, name string) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return holdsForAll(&s.clients, holds)
}

func holdsForAll[V any](names *[kinds]map[string]V, holds func(kind Kind, name string) bool) bool {
	for kind := range kinds {
		for name := range names[kind] {
			if !holds(kind, name) {
				return false
			}
		}
	}
	return true
}

// EachClient visits the clients that have a subscription. Nothing is published meanwhile, so visit must not wait.
func (s *Subscriptions) EachClient(visit func(Client)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for sub := range s.active {
		visit(sub.client)
	}
}

// Names returns the channels with subscribers that match a pattern; nil matches all.
func (s *Subscriptions) Names(kind Kind, pattern []byte) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := []string{}
	for name := range s.clients[kind] {
		if pattern == nil || glob.Match(pattern, []byte(name), false) {
			found = append(found, name)
		}
	}
	return found
}

// Subscribers returns how many clients are subscribed to a channel.
func (s *Subscriptions) Subscribers(kind Kind, name string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clients[kind][name].count()
}

// OwnSubscribers is like Subscribers, but excludes proxied sessions.
func (s *Subscriptions) OwnSubscribers(kind Kind, name string) (count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for sub := range s.clients[kind][name].all {
		if !sub.proxied.Load() {
			count++
		}
	}
	return count
}

// OwnNames is like Names, but sorts the result and omits names that only proxied sessions subscribe to.
func (s *Subscriptions) OwnNames(kind Kind, pattern []byte) []string {
	names := slices.DeleteFunc(s.Names(kind, pattern), func(name string) bool {
		return s.OwnSubscribers(kind, name) == 0
	})
	slices.Sort(names)
	return names
}

// Receivers returns how many deliveries a message to a channel causes.
func (s *Subscriptions) Receivers(kind Kind, channel string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	count := s.clients[kind][channel].count()
	for pattern, subscribers := range s.clients[Patterns] {
		if kind == Channels && glob.Match([]byte(pattern), []byte(channel), false) {
			count += subscribers.count()
		}
	}
	return count
}

// Subscriber holds one client's subscriptions. Its methods, except Init, are safe for concurrent use.
type Subscriber struct {
	client Client
	names  [kinds]map[string]int // maps each name to its subscription order
	made   int

	counts    [kinds]atomic.Int32
	published atomic.Int32 // subscriptions to what clients publish, see IsSentinelEvent

	takesEvents   atomic.Bool // see TakeEvents
	followsLeader atomic.Bool // see FollowLeader
	followsSlots  atomic.Bool // see FollowSlots
	proxied       atomic.Bool // see BeProxied
}

// Init sets the client that gets the messages.
func (sub *Subscriber) Init(client Client) { sub.client = client }

// FollowLeader chooses which calls of Subscriptions.PublishSwitch reach the subscriber.
func (sub *Subscriber) FollowLeader(on bool) { sub.followsLeader.Store(on) }

// TakeEvents lets general patterns such as * also match Sentinel events.
func (sub *Subscriber) TakeEvents() { sub.takesEvents.Store(true) }

// FollowSlots records that the client subscribes to shard channels on the slot's owner: see EndShardChannels.
func (sub *Subscriber) FollowSlots() { sub.followsSlots.Store(true) }

// BeProxied marks the subscriber as a proxy for another shard's client.
func (sub *Subscriber) BeProxied() { sub.proxied.Store(true) }

// Subscribed reports whether the client has any subscriptions.
func (sub *Subscriber) Subscribed() bool {
	return sub.Count(Channels)+sub.Count(Patterns)+sub.Count(ShardChannels) > 0
}

// Count returns the number of subscriptions of a kind.
func (sub *Subscriber) Count(kind Kind) int32 { return sub.counts[kind].Load() }

// MayMissMessages reports whether the client could be affected by the loss of another node's messages.
func (sub *Subscriber) MayMissMessages() bool { return sub.published.Load() > 0 }

// Max is how many subscriptions a client may have.
const Max = 1_000_000

// CanAdd reports whether the client may add the given number of subscriptions.
func (sub *Subscriber) CanAdd(more int) bool {
	return int(sub.Count(Channels)+sub.Count(Patterns)+sub.Count(ShardChannels))+more <= Max
}

// confirmed returns the subscription count to report in a confirmation. Shard channels are counted separately.
func (sub *Subscriber) confirmed(kind Kind) int {
	if kind == ShardChannels {
		return len(sub.names[ShardChannels])
	}
	return len(sub.names[Channels]) + len(sub.names[Patterns])
}

// Confirm acknowledges a subscription change to the client. name is nil if there was nothing to unsubscribe from, and
// count is the client's new subscription count. It must not block.
type Confirm func(name []byte, count int)

// Subscribe adds subscriptions and confirms each.
func (s *Subscriptions) Subscribe(sub *Subscriber, kind Kind, names [][]byte, confirm Confirm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range names {
		s.add(sub, kind, string(name))
		confirm(name, sub.confirmed(kind))
	}
}

func (s *Subscriptions) add(sub *Subscriber, kind Kind, name string) {
	if sub.names[kind][name] != 0 {
		return
	}
	all := s.clients[kind][name].with(sub)
	if all.count() == 1 {
		s.sizes[kind].Add(1)
	}
	s.clients[kind][name] = all
	s.changed(kind, name, all.count())
	if sub.names[kind] == nil {
		sub.names[kind] = map[string]int{}
	}
	sub.made++
	sub.names[kind][name] = sub.made
	sub.counts[kind].Add(1)
	s.active[sub] = true
	if !IsSentinelEvent(kind, name) {
		sub.published.Add(1)
	}
}

// Unsubscribe ends subscriptions, or all of the kind when no names are given, and confirms each.
func (s *Subscriptions) Unsubscribe(sub *Subscriber, kind Kind, names [][]byte, confirm Confirm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(names) == 0 {
		names = sub.inOrder(kind)
		if len(names) == 0 {
			confirm(nil, sub.confirmed(kind))
		}
	}
	for _, name := range names {
		s.remove(sub, kind, string(name))
		confirm(name, sub.confirmed(kind))
	}
}

// EndShardChannels cancels subscriptions to shard channels whose slots have moved away, and notifies the clients. It
// only affects clients that have called FollowSlots.
func (s *Subscriptions) EndShardChannels(hasLeft func(channel string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for channel, subscribers := range s.clients[ShardChannels] {
		if !hasLeft(channel) {
			continue
		}
		for _, sub := range slices.Collect(subscribers.all) {
			if sub.followsSlots.Load() {
				s.remove(sub, ShardChannels, channel)
				notice := resp.NewPush([]resp.Reply{
					resp.NewBulkString("sunsubscribe"), resp.NewBulkString(channel),
					resp.NewInt(int64(sub.confirmed(ShardChannels))),
				})
				sub.client.Push(notice.Append(nil, sub.client.Protocol()))
			}
		}
	}
}

// UnsubscribeAll ends all subscriptions of a client without confirmations.
func (s *Subscriptions) UnsubscribeAll(sub *Subscriber) {
	if !sub.Subscribed() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for kind := range kinds {
		for name := range sub.names[kind] {
			s.remove(sub, kind, name)
		}
	}
}

func (s *Subscriptions) remove(sub *Subscriber, kind Kind, name string) {
	if sub.names[kind][name] == 0 {
		return
	}
	delete(sub.names[kind], name)
	sub.counts[kind].Add(-1)
	if !sub.Subscribed() {
		delete(s.active, sub)
	}
	if !IsSentinelEvent(kind, name) {
		sub.published.Add(-1)
	}
	rest := s.clients[kind][name].without(sub)
	s.changed(kind, name, rest.count())
	if rest.count() > 0 {
		s.clients[kind][name] = rest
	} else {
		delete(s.clients[kind], name)
		s.sizes[kind].Add(-1)
	}
}

// inOrder returns the names of a kind in the order in which the client has subscribed to them.
func (sub *Subscriber) inOrder(kind Kind) [][]byte {
	names := make([][]byte, 0, len(sub.names[kind]))
	for name := range sub.names[kind] {
		names = append(names, []byte(name))
	}
	slices.SortFunc(names, func(a, b []byte) int {
		return cmp.Compare(sub.names[kind][string(a)], sub.names[kind][string(b)])
	})
	return names
}

// All reports whether a condition holds for all subscriptions of a client.
func (s *Subscriptions) All(sub *Subscriber, holds func(kind Kind, name string) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return holdsForAll(&sub.names, holds)
}
