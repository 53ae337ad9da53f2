package router

import (
	"context"
	"net"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// Shards is what the router needs of link.Cluster.
type Shards interface {
	View() *shard.View
	Changed() <-chan struct{}
}

// Visit opens a session at another shard, and returns the connection and the ID of the session. Any goroutine may call
// it.
type Visit func(ctx context.Context, to shard.ID) (conn net.Conn, id int64, err error)

// User identifies a user: see acl.User.
type User struct {
	Name string
	Born uint64
	// Administrator is set if the rules of the user do not apply to the client.
	Administrator bool
}

// Host is the client's session at its own node.
type Host interface {
	User() User
	Mode() Mode
	// Visitor returns the function that opens sessions for the current user.
	Visitor() Visit
	// Do executes calls at the node's own shard, as one request, and returns a reply to each.
	Do(calls []Call) []resp.Reply
	// DoSome is like Do, but may end after any call once the replies are large. The other calls were not executed.
	DoSome(calls []Call) []resp.Reply
	// Reserve charges the client for bytes of replies that the router keeps in memory, and reports whether they have
	// room.
	Reserve(bytes int64) bool
	// Abandoned reports whether the client has gone. A call that had to wait is not executed then.
	Abandoned() bool
	// Invalidate tells the client that tracked keys have changed; nil stands for all keys. Any goroutine may call it.
	Invalidate(keys []string)
}

// Client routes the calls of one client. It belongs to the goroutine of that client.
type Client struct {
	shards  Shards
	host    Host
	timeout time.Duration
	ctx     context.Context
	close   context.CancelFunc

	user    User
	dialer  dialer // for user
	proxies map[shard.ID]*proxy
	down    map[shard.ID]time.Time // until when a shard counts as unreachable
	written map[shard.ID]bool      // the other shards to which the client has sent writes

	// hints are the owners that other shards have named. They last until the node has a new map.
	hints map[uint16]shard.ID
	epoch uint64

	watch    watch
	listener *listener // nil unless the client tracks prefixes
}

// NewClient returns a Client without proxies. timeout is how long a call waits for a shard or a slot.
func NewClient(shards Shards, host Host, timeout time.Duration) *Client {
	c := &Client{
		shards:  shards,
		host:    host,
		timeout: timeout,
		proxies: map[shard.ID]*proxy{},
		down:    map[shard.ID]time.Time{},
		written: map[shard.ID]bool{},
		hints:   map[uint16]shard.ID{},
	}
	c.ctx, c.close = context.WithCancel(context.Background())
	return c
}

// Close ends all proxies, and the call that waits for one of them. Any goroutine may call it.
func (c *Client) Close() { c.close() }

// alone is the view of a node whose cluster has just turned sharding off.
var alone = &shard.View{
	Record: &shard.Record{Self: shard.Home, Owned: allSlots, Map: shard.Map{Shards: []shard.Shard{{ID: shard.Home}}}},
}

func (c *Client) view() *shard.View { return currentView(c.shards) }

func currentView(shards Shards) *shard.View {
	if v := shards.View(); v != nil {
		return v
	}
	return alone
}

// owner returns the shard that probably serves a slot, or 0.
func (c *Client) owner(v *shard.View, slot uint16) shard.ID {
	if v.Map.Epoch != c.epoch {
		c.epoch = v.Map.Epoch
		clear(c.hints)
	}
	if hint := c.hints[slot]; hint != 0 && !v.Serves(slot) {
		return hint
	}
	return v.Owner(slot)
}

// proxyAt returns the proxy at a shard, or nil and the error.
func (c *Client) proxyAt(id shard.ID) (*proxy, resp.Reply) {
	c.renewUser()
	if p := c.proxies[id]; p != nil && !p.closed() && p.owed.Load() == 0 {
		return p, resp.Reply{}
	} else if p != nil {
		p.close()
		delete(c.proxies, id)
	}
	if time.Now().Before(c.down[id]) {
		return nil, final(errUnreachable(id))
	}
	p := c.dialer.open(c.ctx, id)
	if p == nil {
		return nil, errUnreachable(id)
	}
	p.learn = func(slot uint16, owner shard.ID) { c.hints[slot] = owner }
	c.proxies[id] = p
	return p, resp.Reply{}
}

// renewUser closes the proxies of an earlier user.
func (c *Client) renewUser() {
	if user := c.host.User(); user != c.user || c.dialer.visit == nil {
		c.user = user
		c.dialer = dialer{
			visit:      c.host.Visitor(),
			timeout:    c.timeout,
			invalidate: c.host.Invalidate,
		}
		for _, p := range c.proxies {
			p.close()
		}
	}
}

// send sends calls that travel together, each of which has a reply. wait is the rest of the timeout of a blocking call.
func (c *Client) send(p *proxy, db int, wait time.Duration, calls ...[][]byte) {
	begin := Begin{Mode: c.host.Mode(), Wait: wait, DB: db}
	if l := c.listener.proxyAt(p.shard); l != nil && begin.Mode&NoLoop != 0 {
		begin.Author = l.id
	}
	p.tracks.Store(begin.Mode&Tracking != 0)
	p.muted.Store(false)
	all := append(make([][][]byte, 0, len(calls)+2), begin.call())
	if p.unwatch {
		all = append(all, control(VerbUnwatch))
		p.unwatch = false
	}
	p.send(len(calls), append(all, calls...)...)
}

// ask sends one call to another shard, and returns its reply.
func (c *Client) ask(to shard.ID, call Call) resp.Reply {
	p, refusal := c.proxyAt(to)
	if p == nil {
		return refusal
	}
	c.send(p, call.DB, 0, call.Args)
	return withoutForgedCause(call, c.settle(to, call.writes(), p.read()))
}

// settle returns the reply to a call that was sent to another shard.
func (c *Client) settle(to shard.ID, writes bool, reply resp.Reply) resp.Reply {
	if !writes {
		return reply
	}
	c.written[to] = true
	if reply.Cause == resp.CauseReplyLost {
		reply = errUncertain
	}
	if l := c.listener.proxyAt(to); l != nil && reply.Cause == resp.CauseUncertain {
		l.close() // NOLOOP must not hide a change that the client does not know of
	}
	return reply
}

// Forward executes a call on a slot that the server executes itself, such as SPUBLISH. here executes it at the node's
// own shard.
func (c *Client) Forward(call Call, here func() resp.Reply) resp.Reply {
	retry := newBackoff()
	return c.follow(&retry, call.place, here, func(to shard.ID) resp.Reply {
		return c.keep(c.ask(to, call), call.writes())
	})
}

// Do executes a call of the keyspace, whatever its scope is. split is the setting split-keys.
func (c *Client) Do(call Call, split bool) (reply resp.Reply) {
	scope, _ := c.scope(call)
	retry := newBackoff()
	here := func() resp.Reply { return c.host.Do([]Call{call})[0] }
	switch {
	case scope == BySlot:
		return c.follow(&retry, call.place, here, func(to shard.ID) resp.Reply { return c.ask(to, call) })
	case scope == CrossSlot && split && commands[call.Spec.Name].join != nil:
		return c.doSplit([]Call{call})[0]
	case scope == CrossSlot:
		return command.ErrCrossSlot
	case scope == AllShards:
		return c.spread(call)
	case scope == ByCursor:
		return c.scan(call)
	case scope == AtHome:
		return c.doAtHome(call)
	}
	return here()
}
