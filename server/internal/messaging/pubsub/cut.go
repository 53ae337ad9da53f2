package pubsub

import "maps"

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
