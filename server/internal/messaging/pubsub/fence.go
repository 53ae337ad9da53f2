package pubsub

import (
	"encoding/binary"
	"maps"

	"redoubt/internal/shard"
)

// Fence is broadcast like a message, but reaches every subscriber that listens to several shards. It makes them hold
// back what follows until they have passed another shard's fence: see order.go in package mirror.
type Fence struct {
	Shard shard.ID // of that other fence; 0 if there is nothing to wait for
	Stamp Stamp
}

// Append appends the encoded fence.
func (f Fence) Append(b []byte) []byte {
	return f.Stamp.appendTo(binary.BigEndian.AppendUint64(b, uint64(f.Shard)))
}

// DecodeFence decodes the result of Fence.Append.
func DecodeFence(b []byte) (f Fence, ok bool) {
	if len(b) != 8+stampBytes {
		return Fence{}, false
	}
	return Fence{Shard: shard.ID(binary.BigEndian.Uint64(b)), Stamp: DecodeStamps(b[8:])[0]}, true
}

// HeardFence delivers a fence that a node has broadcast. Mirrors get it as the text of a message that matches no
// subscription.
func (f *Feed) HeardFence(node uint64, stamp Stamp, fence Fence) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last[node] = stamp
	f.Mirrors.pushToAll(appendStamped(nil, stamp, nil, fence.Append(nil), nil))
}

// Position returns how far the feed has got.
func (f *Feed) Position() Position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.last)
}
