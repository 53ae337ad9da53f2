// Package contention prevents starvation among optimistic transactions that compete for a key.
//
// The client with the shortest delay between WATCH and EXEC wins every race, which favours clients of the leader. Once
// a transaction fails on a key that it would have written, all nodes therefore treat the key as contended. A WATCH on a
// contended key waits for the leader to grant it a turn, which lasts until the client stops watching.
//
// Turns only delay WATCH; EXEC still compares versions. A lost message, a leader change or a client that holds its turn
// too long can cause a bounded wait or a failed transaction, but cannot affect correctness. See ADR 32.
package contention

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	// turnMax is how long a client may keep others waiting.
	turnMax = 100 * time.Millisecond
	// waitMax is how long WATCH waits for a turn before it proceeds without one.
	waitMax = 500 * time.Millisecond
	// contendedFor is how long a key stays contended after a conflict. It outlasts the usual backoff of the loser.
	contendedFor = 5 * time.Second
	// idleTurnsMax consecutive turns that do not write a key end its contention, because readers need no order.
	idleTurnsMax = 4
	// After idleWatchesMax consecutive transactions that only read, a client takes no turn until it writes.
	idleWatchesMax = 2
	// contendedMax bounds the contended keys and the histories of a node, and keysMax the keys of a turn.
	contendedMax = 1 << 14
	keysMax      = 64
)

// Key is the hash of a key and its database. Keys that collide merely share their turns.
type Key uint64

// KeyOf returns the Key of a key, which is the same on all nodes.
func KeyOf(db int, key []byte) Key { return Key(xxhash.Sum64(key) + uint64(db)) }

// ticket identifies a turn. Tickets are random, so that nodes and their runs need not agree on ranges. 0 is no turn.
type ticket uint64

// conflict is the state of a contended key.
type conflict struct {
	at        time.Time
	idleTurns int
}

// Table holds the contended keys that a node knows, and its clients that wait for a turn. It is safe for concurrent
// use.
type Table struct {
	broadcast func(message []byte)
	isLeader  func() bool
	arbiter   *arbiter

	mu        sync.Mutex
	contended map[Key]*conflict
	histories map[uint64]history // by client, without zero values
	waiting   map[ticket]chan struct{}
}

// New returns an empty table. broadcast sends a message to Heard at the other nodes. Neither function may block.
func New(broadcast func(message []byte), isLeader func() bool) *Table {
	t := &Table{
		broadcast: broadcast,
		isLeader:  isLeader,
		contended: map[Key]*conflict{},
		histories: map[uint64]history{},
		waiting:   map[ticket]chan struct{}{},
	}
	t.arbiter = newArbiter(func(id ticket) {
		if !t.wake(id) {
			broadcast(message{kind: granted, ticket: id}.encode())
		}
	})
	return t
}

// Heard processes another node's broadcast, unless it cannot be decoded.
func (t *Table) Heard(data []byte) {
	if m, ok := decode(data); ok {
		t.handle(m)
	}
}

// send delivers a message to all nodes, including this one.
func (t *Table) send(m message) {
	t.broadcast(m.encode())
	t.handle(m)
}

func (t *Table) handle(m message) {
	switch m.kind {
	case conflicted:
		t.noteConflict(m.written)
	case requested:
		if t.isLeader() {
			t.arbiter.enqueue(m.ticket, m.watched)
		}
	case granted:
		t.wake(m.ticket)
	case released:
		t.noteTurn(m.watched, m.written)
		t.arbiter.release(m.ticket)
	}
}

func (t *Table) noteConflict(keys []Key) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.contended) >= contendedMax {
		clear(t.contended) // the next conflict brings back a key that is still contended
	}
	for _, key := range keys {
		t.contended[key] = &conflict{at: time.Now()}
	}
}

func (t *Table) noteTurn(watched, written []Key) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range watched {
		switch c := t.contended[key]; {
		case c == nil:
		case slices.Contains(written, key):
			c.idleTurns = 0
		default:
			c.idleTurns++
		}
	}
}

// isContended reports whether a WATCH of the key needs a turn.
func (t *Table) isContended(key Key) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.contended[key]
	return c != nil && c.idleTurns < idleTurnsMax && time.Since(c.at) < contendedFor
}

func (t *Table) historyOf(client uint64) history {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.histories[client]
}

func (t *Table) setHistory(client uint64, h history) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.histories) >= contendedMax {
		clear(t.histories)
	}
	if h == (history{}) {
		delete(t.histories, client)
	} else {
		t.histories[client] = h
	}
}

// request asks the leader for a turn. The channel is closed when the turn begins.
func (t *Table) request(keys []Key) (ticket, <-chan struct{}) {
	id := ticket(rand.Uint64() | 1)
	begun := make(chan struct{})
	t.mu.Lock()
	t.waiting[id] = begun
	t.mu.Unlock()
	t.send(message{kind: requested, ticket: id, watched: keys})
	return id, begun
}

// wake ends the wait for a turn, and reports whether a client of this node was waiting.
func (t *Table) wake(id ticket) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	begun, ok := t.waiting[id]
	if ok {
		close(begun)
		delete(t.waiting, id)
	}
	return ok
}
