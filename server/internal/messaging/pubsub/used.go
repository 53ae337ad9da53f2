package pubsub

import (
	"maps"
	"slices"

	"redoubt/internal/redis/glob"
)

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
