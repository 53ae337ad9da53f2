package mirror

import (
	"context"
	"slices"
	"sync"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/messaging/pubsub"
)

// subscriber is what the groups of a Mirror share: the client and its subscriptions.
type subscriber struct {
	client Client
	events Events
	ctx    context.Context // done when the Mirror is closed

	mu         sync.Mutex // also guards the groups and their proxies
	subscribed map[pubsub.Key]bool
	ending     [][]byte // the call of an Unsubscribe in progress, or nil
}

// subscribeAll returns the calls for a new proxy. The caller must hold the lock.
func (s *subscriber) subscribeAll() (calls [][][]byte) {
	var all pubsub.Names
	for key := range s.subscribed {
		all[key.Kind()] = append(all[key.Kind()], []byte(key.Name()))
	}
	for kind := range all {
		for names := range slices.Chunk(all[kind], namesPerCall) {
			calls = append(calls, newCall(subscribeWords[kind], names))
		}
	}
	if s.ending != nil {
		calls = append(calls, s.ending)
	}
	return calls
}

// push gives a message to the client. The caller must hold the lock.
func (s *subscriber) push(msg message) {
	if s.ctx.Err() != nil || s.events == nil && IsKeyspaceEvent(msg.channel) {
		return
	}
	for _, key := range msg.matches {
		if !s.subscribed[key] { // the proxy has unsubscribed later than an earlier primary
			continue
		}
		words := append(make([]resp.Reply, 0, 4), resp.NewBulkString(messageWords[key.Kind()]))
		if key.Kind() == pubsub.Patterns {
			words = append(words, resp.NewBulkString(key.Name()))
		}
		push := resp.NewPush(append(words, resp.NewBulk(msg.channel), resp.NewBulk(msg.text)))
		s.client.Push(push.Append(nil, s.client.Protocol()))
	}
}
