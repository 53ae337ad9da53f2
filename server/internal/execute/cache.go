package execute

import (
	"errors"
	"slices"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/unit"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/syntax"
)

// Cache is the state of CLIENT TRACKING for one client. It registers the keys that the client reads, so that
// the tracking table can invalidate them. The zero value never tracks.
type Cache struct {
	Table    *tracking.Table
	Commands *command.Table
	Tracker  *tracking.Tracker // nil until the first CLIENT TRACKING ON
}

// Enable turns tracking on for the client with the given ID.
func (c *Cache) Enable(id int64, client tracking.Client, mode tracking.Mode, prefixes []string) {
	if c.Tracker == nil {
		c.Tracker = tracking.NewTracker(id, client)
	}
	c.Table.Enable(c.Tracker, mode, prefixes)
}

// Disable turns tracking off.
func (c *Cache) Disable() {
	c.Table.Disable(c.Tracker)
}

// Wants reports whether the client caches what its next call reads.
func (c *Cache) Wants() bool { return c.Tracker.On() && c.Tracker.Wants() }

// AppliesToNext reports whether CLIENT CACHING was called for the next call.
func (c *Cache) AppliesToNext() bool { return c.Tracker.On() && c.Tracker.Caching }

// OptsIn reports whether the client caches only what follows CLIENT CACHING YES.
func (c *Cache) OptsIn() bool { return c.Tracker.On() && c.Tracker.Mode().OptIn }

// Defer holds back invalidations until End, for calls that run and register their keys on other shards.
func (c *Cache) Defer() {
	if c.Tracker.On() {
		c.Table.Begin(c.Tracker, nil)
	}
}

// register is like Begin, but covers every call in the request regardless of CLIENT CACHING.
func (c *Cache) register(req *fsm.Request) {
	if !c.Tracker.On() {
		return
	}
	var keys [][]byte
	for i := range req.Calls {
		keys = c.appendReadKeys(keys, req, req.Calls[i].Args)
	}
	c.Table.Begin(c.Tracker, keys)
}

// AppendHeld appends the invalidations that have waited for these replies.
func (c *Cache) AppendHeld(replies []byte) []byte { return c.Table.AppendHeld(c.Tracker, replies) }

// Settle sends the invalidations that had to wait for the replies that were just flushed.
func (c *Cache) Settle() { c.Table.Settle(c.Tracker) }

// Begin registers the keys that a request is about to read. It must be called before the engine gets the request,
// and End after the replies are written. cached is Segment.Cached.
func (c *Cache) Begin(req *fsm.Request, cached []int) {
	tr := c.Tracker
	if !tr.On() {
		return
	}
	req.OnRead = nil
	var keys [][]byte
	for i := range req.Calls {
		// CLIENT CACHING applies to the next unit.
		if i > 0 && !req.Atomic && req.Calls[i].Unit != unit.Continues {
			_, tr.Caching = slices.BinarySearch(cached, i)
		}
		if tr.Wants() {
			keys = c.appendReadKeys(keys, req, req.Calls[i].Args)
		}
	}
	tr.Caching = tr.Caching && req.Atomic
	c.Table.Begin(tr, keys)
}

// appendReadKeys appends the keys of a read-only call. Scripts and commands of the embedding application may read keys
// that are not among their arguments, so those are registered as they are read.
func (c *Cache) appendReadKeys(keys [][]byte, req *fsm.Request, args [][]byte) [][]byte {
	spec := c.Commands.Find(args)
	if spec == nil || spec.Flags&command.PubSub != 0 {
		return keys
	}
	scripted := spec.Flags&command.RunsScript != 0
	reads := spec.Flags&command.ReadOnly != 0 && !scripted
	if scripted || reads && spec.Func != nil {
		tr := c.Tracker
		req.OnRead = func(key []byte, late bool) { c.Table.ReadInside(tr, key, late) }
	}
	if reads {
		for _, key := range spec.CallKeys(args) {
			if key.Flags&command.NotKey == 0 {
				keys = append(keys, args[key.Index])
			}
		}
	}
	return keys
}

// End completes Begin. err is the error of the engine.
func (c *Cache) End(err error) {
	if c.Tracker != nil {
		c.Table.End(c.Tracker, errors.Is(err, nodeinfo.ErrUncertain))
	}
}

// undo reverts Begin before a retry, so that invalidations can flow in the meantime. caching is the earlier value of
// AppliesToNext.
func (c *Cache) undo(caching bool) {
	c.End(nil)
	if caching {
		c.Tracker.Caching = true
	}
}

// EndCaching ends the effect of CLIENT CACHING.
func (c *Cache) EndCaching() {
	if c.Tracker != nil {
		c.Tracker.Caching = false
	}
}

// AfterHandler is called after a command that has a handler.
func (c *Cache) AfterHandler(name string) {
	if !strings.HasPrefix(name, "CLIENT") && name != "MULTI" {
		c.EndCaching()
	}
}

// QueuedCaching handles CLIENT CACHING inside a transaction. A transaction is one request, so YES tracks all of its
// reads, including earlier ones.
func (c *Cache) QueuedCaching(args [][]byte) {
	if c.Tracker.Mode().OptIn && syntax.Is(args[2], "YES") {
		c.Tracker.Caching = true
	}
}
