package contention

import (
	"slices"
	"sync"
	"time"
)

// arbiter grants turns in request order. A turn begins when it reaches the head of all its keys' queues. Only the
// leader's arbiter receives requests; a former leader's drains through timeouts.
type arbiter struct {
	grant func(ticket) // called with mu held

	mu     sync.Mutex
	turns  map[ticket]*turn
	queues map[Key][]*turn
}

type turn struct {
	ticket  ticket
	keys    []Key
	granted bool
	timeout *time.Timer // releases the turn of a client that has given up, has overstayed, or has lost its node
}

func newArbiter(grant func(ticket)) *arbiter {
	return &arbiter{grant: grant, turns: map[ticket]*turn{}, queues: map[Key][]*turn{}}
}

func (a *arbiter) enqueue(id ticket, keys []Key) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.turns[id] != nil {
		return
	}
	t := &turn{ticket: id, keys: keys}
	t.timeout = time.AfterFunc(waitMax, func() { a.release(id) })
	a.turns[id] = t
	for _, key := range keys {
		a.queues[key] = append(a.queues[key], t)
	}
	a.grantIfFirst(t)
}

func (a *arbiter) release(id ticket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := a.turns[id]
	if t == nil {
		return
	}
	t.timeout.Stop()
	delete(a.turns, id)
	for _, key := range t.keys {
		queue := slices.DeleteFunc(a.queues[key], func(other *turn) bool { return other == t })
		if len(queue) == 0 {
			delete(a.queues, key)
			continue
		}
		a.queues[key] = queue
		a.grantIfFirst(queue[0])
	}
}

func (a *arbiter) grantIfFirst(t *turn) {
	if t.granted || slices.ContainsFunc(t.keys, func(key Key) bool { return a.queues[key][0] != t }) {
		return
	}
	t.granted = true
	t.timeout.Reset(turnMax)
	a.grant(t.ticket)
}
