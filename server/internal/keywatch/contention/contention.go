// Package contention prevents starvation among optimistic transactions that compete for a key.
//
// The client with the shortest delay between WATCH and EXEC wins every race, which favours clients of the leader. Once
// a transaction fails on a key that it would have written, all nodes therefore treat the key as contended. A WATCH on a
// contended key waits for the leader to grant it a turn, which lasts until the client stops watching.
//
// Turns only delay WATCH; EXEC still compares versions. A lost message, a leader change or a client that holds its turn
// too long can cause a bounded wait or a failed transaction, but cannot affect correctness. See
// docs/internals/design/clients.md#watch-contention.
package contention

import (
	"context"
	"encoding/binary"
	"iter"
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

// Client is the state of one connection. It belongs to the goroutine of that connection.
type Client struct {
	table *Table

	id      uint64    // the current client's ID, since routed clients share a connection
	began   time.Time // when the first WATCH or the turn began; zero if nothing is watched
	ticket  ticket
	watched []Key // the contended keys of the first WATCH that has any
	written []Key
}

// history describes the last transactions of a client.
type history struct {
	slow bool // the last one took longer than a turn, so the client would delay all others and still lose
	idle int  // consecutive ones that have watched contended keys, and written none
}

func (h history) takesTurns() bool { return !h.slow && h.idle < idleWatchesMax }

// NewClient returns the state of a new connection.
func (t *Table) NewClient() Client { return Client{table: t} }

// AwaitTurn is called before WATCH reads the versions of keys. If any of them is contended, it calls beforeWait and
// waits for a turn. A transaction takes at most one turn, so clients never wait for each other in a cycle.
func (c *Client) AwaitTurn(ctx context.Context, client uint64, db int, keys [][]byte, beforeWait func()) {
	c.id = client
	if c.began.IsZero() {
		c.began = time.Now()
	}
	if len(c.watched) > 0 {
		return
	}
	for _, name := range keys {
		if key := KeyOf(db, name); c.table.isContended(key) {
			c.watched = withKey(c.watched, key)
		}
	}
	if len(c.watched) == 0 || !c.table.historyOf(client).takesTurns() {
		return
	}
	beforeWait()
	id, begun := c.table.request(c.watched)
	select {
	case <-begun:
	case <-time.After(waitMax):
	case <-ctx.Done():
	}
	c.table.wake(id)
	c.ticket = id
	c.began = time.Now()
}

// Executed records the outcome of EXEC. written yields the watched keys that the transaction writes, or would have
// written if it had not lost.
func (c *Client) Executed(written iter.Seq[Key], lost bool) {
	if !lost && len(c.watched) == 0 {
		return
	}
	for key := range written {
		c.written = withKey(c.written, key)
	}
	if lost && len(c.written) > 0 {
		c.table.send(message{kind: conflicted, written: c.written})
	}
}

// Unwatch ends the client's turn, if it has one.
func (c *Client) Unwatch() {
	if c.ticket != 0 {
		c.table.send(message{kind: released, ticket: c.ticket, watched: c.watched, written: c.written})
	}
	if !c.began.IsZero() {
		h := c.table.historyOf(c.id)
		h.slow = time.Since(c.began) > turnMax
		if len(c.written) > 0 {
			h.idle = 0
		} else if len(c.watched) > 0 {
			h.idle++
		}
		c.table.setHistory(c.id, h)
	}
	*c = Client{table: c.table}
}

// withKey adds a key to a set of at most keysMax.
func withKey(keys []Key, key Key) []Key {
	if len(keys) == keysMax || slices.Contains(keys, key) {
		return keys
	}
	return append(keys, key)
}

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

type kind byte

const (
	conflicted kind = 1 // a transaction that would have written these keys has lost
	requested  kind = 2 // a client waits for a turn at the watched keys
	granted    kind = 3 // the leader lets the turn begin
	released   kind = 4 // the turn has ended, with these keys written
)

// message is a broadcast about turns. It is encoded as the kind, the number of watched keys, the ticket, the watched
// keys and the written keys.
type message struct {
	kind    kind
	ticket  ticket
	watched []Key
	written []Key
}

const (
	headerBytes = 1 + 1 + 8
	keyBytes    = 8
)

func (m message) encode() []byte {
	data := binary.BigEndian.AppendUint64([]byte{byte(m.kind), byte(len(m.watched))}, uint64(m.ticket))
	for _, key := range slices.Concat(m.watched, m.written) {
		data = binary.BigEndian.AppendUint64(data, uint64(key))
	}
	return data
}

func decode(data []byte) (m message, ok bool) {
	size := len(data) - headerBytes
	if size < 0 || size%keyBytes != 0 || size < int(data[1])*keyBytes {
		return m, false
	}
	var keys []Key
	for key := range slices.Chunk(data[headerBytes:], keyBytes) {
		keys = append(keys, Key(binary.BigEndian.Uint64(key)))
	}
	return message{
		kind:    kind(data[0]),
		ticket:  ticket(binary.BigEndian.Uint64(data[2:])),
		watched: keys[:data[1]],
		written: keys[data[1]:],
	}, true
}
