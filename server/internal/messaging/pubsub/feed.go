package pubsub

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"redoubt/internal/redis/glob"
	"redoubt/internal/redis/resp"
)

// Stamp identifies a message at all nodes of a shard. Each node gets the messages of one source in the order of their
// stamps.
type Stamp struct {
	Source uint64 // the process that has broadcast the message, or 0 for the log
	Index  uint64 // of the entry in the log
	Number uint64 // within the broadcasts of the process, or within the entry; the first is 1
}

// After compares two stamps of one source.
func (s Stamp) After(other Stamp) bool {
	return s.Index > other.Index || s.Index == other.Index && s.Number > other.Number
}

const stampBytes = 3 * 8

func (s Stamp) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, s.Source)
	b = binary.BigEndian.AppendUint64(b, s.Index)
	return binary.BigEndian.AppendUint64(b, s.Number)
}

// DecodeStamps decodes the stamp of a message, or the result of Feed.EncodePosition.
func DecodeStamps(b []byte) (stamps []Stamp) {
	for ; len(b) >= stampBytes; b = b[stampBytes:] {
		stamps = append(stamps, Stamp{
			binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:]),
		})
	}
	return stamps
}

// Stamped is the first element of a message sent to a mirror. It is followed by the stamp, the channel, the payload and
// the Key of each matching subscription.
const Stamped = "stamped"

// Key names a subscription of any kind.
type Key string

// KeyOf returns the key of a channel or pattern.
func KeyOf(kind Kind, name string) Key { return Key(string(rune(kind)) + name) }

// Kind returns the kind of the subscription.
func (k Key) Kind() Kind { return Kind(k[0]) }

// Name returns the channel or pattern.
func (k Key) Name() string { return string(k[1:]) }

// Feed is this node's stream of messages, each labelled with a Stamp that is the same on every node of the shard.
// Ordinary subscribers do not need stamps. The feed exists for subscribers that switch between nodes, and must neither
// lose nor repeat a message when they do. It has three jobs:
//
//   - It delivers stamped messages to mirrors. A mirror subscribes on several nodes, and deduplicates by stamp.
//   - It lets a mirror prove that it missed nothing while it was not subscribed. NoneMatched covers the first seconds
//     of a new shard, and Seal covers the outage of a cache shard. See package mirror.
//   - It fills the StandIn of a relayed subscriber, and provides the Position at which delivery moves from one node to
//     the other. See package handback.
//
// A message reaches local subscribers first, and the feed afterwards through Logged or Heard. In between, the feed's
// position does not describe what those subscribers have seen. Expect counts such messages, and TryQuiesce succeeds
// only when there are none.
//
// A Feed is safe for concurrent use. mu is held during delivery, and is acquired before any Subscriptions lock.
type Feed struct {
	Mirrors *Subscriptions

	mu        sync.Mutex
	last      map[uint64]Stamp // by node; the log is 0
	used      map[Key]bool     // every channel published to on this shard; nil if unknown
	usedBytes int

	seal          Stamp // the latest: see Seal
	sealThrottled bool  // a seal was sent to the mirrors within sealInterval

	standIns *Subscriptions
	current  messageID // of the message that standIns are getting
	expected int       // see Expect
}

// NewFeed returns a feed whose mirrors are counted by r.
func NewFeed(r *Remote) *Feed {
	f := &Feed{Mirrors: New(), standIns: New(), last: map[uint64]Stamp{}}
	f.Mirrors.changed = r.noteMirrors
	return f
}

// Logged delivers the next message of a log entry.
func (f *Feed) Logged(index uint64, kind Kind, channel, text []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	stamp := Stamp{Index: index, Number: 1}
	if last := f.last[0]; last.Index == index {
		stamp.Number += last.Number
	}
	f.deliver(0, stamp, kind, channel, text)
}

// Heard delivers a message that a node has broadcast.
func (f *Feed) Heard(node uint64, stamp Stamp, kind Kind, channel, text []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.deliver(node, stamp, kind, channel, text)
}

func (f *Feed) deliver(node uint64, stamp Stamp, kind Kind, channel, text []byte) {
	f.last[node] = stamp
	f.noteUse(kind, channel)
	f.expected = max(f.expected-1, 0)
	f.Mirrors.publishStamped(stamp, kind, channel, text)
	f.current = messageID{node, stamp}
	switch {
	case !f.standIns.Any():
	case kind == ShardChannels:
		f.standIns.PublishShard(string(channel), string(text))
	default:
		f.standIns.Publish(string(channel), string(text))
	}
}

// Event delivers a Sentinel event to the stand-ins. It has no stamp, because each node makes its own events.
func (f *Feed) Event(event, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current = messageID{}
	f.standIns.PublishEvent(event, text)
}

// Passed advances a node's position to stamp, which may belong to a broadcast other than a message.
func (f *Feed) Passed(node uint64, stamp Stamp) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !Position(f.last).has(messageID{node, stamp}) { // never move backwards: Heard may already be past stamp
		f.last[node] = stamp
	}
}

// EncodePosition encodes the latest stamps of the log and the given nodes, followed by the latest seal.
func (f *Feed) EncodePosition(nodes []uint64) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	position := f.last[0].appendTo(nil)
	for node, stamp := range f.last {
		if slices.Contains(nodes, node) {
			position = stamp.appendTo(position)
		}
	}
	return f.seal.appendTo(position)
}

func (s *Subscriptions) publishStamped(stamp Stamp, kind Kind, channel, text []byte) {
	if !s.Any() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := map[*Subscriber][]Key{}
	match := func(kind Kind, name string) {
		for sub := range s.clients[kind][name].all {
			keys[sub] = append(keys[sub], KeyOf(kind, name))
		}
	}
	match(kind, string(channel))
	for pattern := range s.clients[Patterns] {
		if kind == Channels && glob.Match([]byte(pattern), channel, false) {
			match(Patterns, pattern)
		}
	}
	var encoded []byte
	var encodedFor []Key
	for sub, matches := range keys {
		if !slices.Equal(matches, encodedFor) {
			encoded = appendStamped(encoded[:0], stamp, channel, text, matches)
			encodedFor = matches
		}
		sub.client.Push(encoded)
	}
}

func appendStamped(b []byte, stamp Stamp, channel, text []byte, matches []Key) []byte {
	words := []resp.Reply{
		resp.NewBulkString(Stamped), resp.NewBulk(stamp.appendTo(nil)), resp.NewBulk(channel), resp.NewBulk(text),
	}
	for _, key := range matches {
		words = append(words, resp.NewBulkString(string(key)))
	}
	message := resp.NewArray(words)
	return message.Append(b, 2)
}

// Position is a point in a shard's message streams. It maps each node ID, and 0 for the log, to the last stamp before
// that point.
type Position map[uint64]Stamp

// messageID identifies a message. It is zero for an unstamped one.
type messageID struct {
	node  uint64
	stamp Stamp
}

// has reports whether a message is known to precede the position.
func (p Position) has(id messageID) bool {
	last, known := p[id.node]
	return known && id != messageID{} && last.Source == id.stamp.Source && !id.stamp.After(last)
}

// Expect records that a message is about to be delivered to local clients, and will reach the feed afterwards.
func (f *Feed) Expect() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expected++
}

// TryQuiesce calls do with the current position, and blocks deliveries until it returns. It returns false without
// calling do if a message is between Expect and the feed.
func (f *Feed) TryQuiesce(do func(Position)) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.expected > 0 {
		return false
	}
	do(maps.Clone(f.last))
	return true
}

// HasHeard reports whether everything that the given nodes broadcast before a position has arrived.
func (f *Feed) HasHeard(nodes []uint64, p Position) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, node := range nodes {
		if stamp, known := p[node]; known && !Position(f.last).has(messageID{node, stamp}) {
			return false
		}
	}
	return true
}

// sealInterval limits how often all mirrors get a seal.
const sealInterval = 500 * time.Millisecond

// IsSeal reports whether a stamp comes from Feed.Seal.
func (s Stamp) IsSeal() bool { return s.Number == math.MaxUint64 }

// Seal tells all mirrors, whatever their channels are, that the log's messages up to an index have been delivered. They
// get it as a message that matches no subscription.
func (f *Feed) Seal(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if index > f.seal.Index {
		f.seal = Stamp{Index: index, Number: math.MaxUint64}
		f.pushSeal()
	}
}

func (f *Feed) pushSeal() {
	if f.sealThrottled {
		return
	}
	pushed := f.seal
	f.Mirrors.pushToAll(appendStamped(nil, pushed, nil, nil, nil))
	f.sealThrottled = true
	time.AfterFunc(sealInterval, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.sealThrottled = false
		if f.seal != pushed {
			f.pushSeal()
		}
	})
}

func (s *Subscriptions) pushToAll(message []byte) {
	s.EachClient(func(c Client) { c.Push(message) })
}

// usedBytesMax bounds the names in Feed.used, which matter only in the first seconds of a shard.
const usedBytesMax = 64 << 10

// BeginShard tells the feed that its shard is new, and has had no message.
func (f *Feed) BeginShard() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.used = map[Key]bool{}
}

func (f *Feed) noteUse(kind Kind, channel []byte) {
	if f.used == nil || f.used[KeyOf(kind, string(channel))] {
		return
	}
	f.used[KeyOf(kind, string(channel))] = true
	f.usedBytes += len(channel)
	if f.usedBytes > usedBytesMax {
		f.used = nil
	}
}

// NoneMatched reports whether it is certain that no message since BeginShard matched any of the subscriptions.
func (f *Feed) NoneMatched(subscriptions Names) bool {
	f.mu.Lock()
	used := maps.Clone(f.used)
	f.mu.Unlock()
	for kind, names := range subscriptions {
		for _, name := range names {
			if used == nil || used[KeyOf(Kind(kind), string(name))] {
				return false
			}
		}
	}
	for key := range used {
		matches := func(pattern []byte) bool { return glob.Match(pattern, []byte(key.Name()), false) }
		if key.Kind() == Channels && slices.ContainsFunc(subscriptions[Patterns], matches) {
			return false
		}
	}
	return true
}
