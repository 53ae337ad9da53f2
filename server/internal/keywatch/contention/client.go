package contention

import (
	"context"
	"iter"
	"slices"
	"time"
)

// Client is the state of one connection. It belongs to the goroutine of that connection.
type Client struct {
	table *Table

	id      uint64    // of the client, since routed clients take turns at one connection
	began   time.Time // of the first WATCH or of the turn; zero while the client watches nothing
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
