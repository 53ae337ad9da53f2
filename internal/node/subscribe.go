package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
)

// ErrMissed ends a subscription when messages from another node may have been lost.
var ErrMissed = errors.New("messages may have been missed")

// Subscriber receives messages in the embedding application. Its methods are never called concurrently.
type Subscriber interface {
	// Receive is called for every message published on any node. It must not block. Returning an error ends the
	// subscription.
	Receive(m fsm.Message) (wanted bool, err error)
	// End is called once, when the subscription ends.
	End(why error)
}

// subscribers is the set of embedded subscribers. The server tracks its clients' subscriptions separately.
type subscribers struct {
	count  atomic.Int32
	mu     sync.Mutex
	stops  map[Subscriber]func() bool // each stops watching the context of its subscriber
	closed bool
}

// add subscribes s until ctx ends. It returns false after close.
func (l *subscribers) add(ctx context.Context, s Subscriber) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	if l.stops == nil {
		l.stops = map[Subscriber]func() bool{}
	}
	l.stops[s] = context.AfterFunc(ctx, func() { l.end(s, context.Cause(ctx)) })
	l.count.Store(int32(len(l.stops)))
	if ctx.Err() != nil {
		l.remove(s, context.Cause(ctx))
	}
	return true
}

func (l *subscribers) end(s Subscriber, why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(s, why)
}

// remove ends a subscription unless it has ended. mu must be held.
func (l *subscribers) remove(s Subscriber, why error) {
	stop := l.stops[s]
	if stop == nil {
		return
	}
	delete(l.stops, s)
	l.count.Store(int32(len(l.stops)))
	s.End(why)
	stop()
}

func (l *subscribers) endAll(why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range l.stops {
		l.remove(s, why)
	}
}

func (l *subscribers) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.endAll(nodeinfo.ErrClosed)
}

// publish passes a message to all subscribers, and returns how many wanted it.
func (l *subscribers) publish(m fsm.Message) (received int) {
	if l.count.Load() == 0 {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range l.stops {
		wanted, err := s.Receive(m)
		if err != nil {
			l.remove(s, err)
		} else if wanted {
			received++
		}
	}
	return received
}

// publishEncoded is like publish, for a message in wire format.
func (l *subscribers) publishEncoded(message []byte) {
	if l.count.Load() == 0 {
		return
	}
	if m, ok := nodeinfo.DecodeMessage(message); ok {
		l.publish(m)
	}
}
