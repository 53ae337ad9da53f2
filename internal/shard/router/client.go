package router

import (
	"context"
	"math/rand/v2"
	"net"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// Shards is the subset of link.Cluster that the router uses.
type Shards interface {
	View() *shard.View
	Changed() <-chan struct{}
	IsDownFor(id shard.ID, d time.Duration) bool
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
	// Standalone is set if the client lasts for a single request. It then pools even proxies that are not on a trunk.
	Standalone bool
}

// Host is the client's session at its own node.
type Host interface {
	User() User
	Mode() Mode
	// SplitsKeys returns the setting split-keys.
	SplitsKeys() bool
	// ShownAs returns the address and the name of the client.
	ShownAs() (addr, name string)
	// Visitor returns the function that opens sessions for the current user.
	Visitor() Visit
	// Do executes calls at the node's own shard, as one request, and returns a reply to each.
	Do(calls []Call) []resp.Reply
	// DoSome is like Do, but may end after any call once the replies are large. The other calls were not executed.
	DoSome(calls []Call) []resp.Reply
	// Transact is like Do, but runs the calls as a transaction. It returns either the replies or the transaction's
	// error.
	Transact(calls []Call) (replies []resp.Reply, failure resp.Reply)
	// RecoverPop executes command.RecoverPopCall at the node's own shard.
	RecoverPop(id fsm.PopID) resp.Reply
	// Order makes the messages that calls may publish on some shards follow the client's earlier ones. It must precede
	// each attempt, while no other call is in flight.
	Order(calls []Call, at ...shard.ID)
	// TryOrder is like Order if that has nothing to wait for, and otherwise returns false.
	TryOrder(call Call, at shard.ID) bool
	// HasLeft reports whether the client has disconnected, whatever its calls are.
	HasLeft() bool
	// Reserve charges buffered reply bytes to the client, and reports whether they fit its budget.
	Reserve(bytes int64) bool
	// ReserveMax returns the size of that budget.
	ReserveMax() int64
	// Abandoned reports whether the client has disconnected, in which case a delayed call is not executed.
	Abandoned() bool
	// Invalidate tells the client that tracked keys have changed; nil stands for all keys. Any goroutine may call it.
	Invalidate(from shard.ID, keys []string)
}

// Client routes one client's commands. It is owned by that client's goroutine.
type Client struct {
	// OnTrace gets the arguments of each TraceNotice, in any goroutine.
	OnTrace func(call, trace string)

	shards  Shards
	host    Host
	timeout time.Duration
	ctx     context.Context
	close   context.CancelFunc

	user    User
	dialer  dialer // for user
	pool    *Pool
	proxies proxySet
	down    map[shard.ID]time.Time // until when a shard counts as unreachable
	written map[shard.ID]bool      // the other shards to which the client has sent writes

	// hints are slot owners learned from redirects. They are discarded when the map changes.
	hints map[uint16]shard.ID
	epoch uint64

	author       int64 // see Begin
	begin        Begin // the last that was sent
	encodedBegin []byte

	refusesWrites bool
	recovered     time.Time // when the outcome of a pop was last recovered

	watch    watch
	listener *listener // nil unless the client tracks prefixes
}

// NewClient returns a Client without proxies. timeout is how long a call waits for a shard or a slot.
func NewClient(shards Shards, pool *Pool, host Host, timeout time.Duration) *Client {
	c := &Client{
		shards:  shards,
		host:    host,
		timeout: timeout,
		pool:    pool,
		author:  rand.Int64() | 1<<62, // above all IDs of sessions
		down:    map[shard.ID]time.Time{},
		written: map[shard.ID]bool{},
		hints:   map[uint16]shard.ID{},
	}
	c.ctx, c.close = context.WithCancel(context.Background())
	return c
}

// Close closes all proxies, interrupting any call that is waiting on one. Any goroutine may call it.
func (c *Client) Close() {
	c.close()
	c.proxies.close()
}

// HangUp tells the shards that owe replies that the client has stopped waiting, so that they may drop its queued calls.
// It only half-closes the proxies, since the client may have done the same. Any goroutine may call it.
func (c *Client) HangUp() { c.proxies.hangUp() }

// HangUpAfter calls HangUp if ctx ends before the client is closed.
func (c *Client) HangUpAfter(ctx context.Context) {
	stop := context.AfterFunc(ctx, c.HangUp)
	context.AfterFunc(c.ctx, func() { stop() })
}

// Release returns the proxies that hold no client state to the pool. All replies must have been consumed.
func (c *Client) Release() {
	if len(c.proxies.list) == 0 {
		return
	}
	c.proxies.remove(func(p *proxy) bool {
		switch lacksTrunk := p.stream == nil && !c.hasVersion(p.shard, gate.Trunks); {
		case p == c.watch.proxy, p.tracks.Load(), lacksTrunk && !c.user.Standalone:
			return false
		case p.private && !lacksTrunk, p.owed.Load() > 0, p.hungUp.Load():
			p.close()
		default:
			p.hints = nil
			p.onTrace = nil
			c.pool.put(poolKey{p.shard, c.user}, p)
		}
		return true
	})
}

func (c *Client) hasVersion(id shard.ID, version uint32) bool {
	report := c.view().Report(id)
	return report != nil && report.Version >= version
}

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
	if c.shards.IsDownFor(id, c.timeout) { // fail fast; the link will notice when it recovers
		return nil, final(errUnreachable(id))
	}
	if p := c.findProxy(id); p != nil {
		return p, resp.Reply{}
	}
	if time.Now().Before(c.down[id]) {
		return nil, final(errUnreachable(id))
	}
	p := c.dialer.open(c.ctx, id)
	if p == nil || !c.adopt(p) {
		return nil, errUnreachable(id)
	}
	return p, resp.Reply{}
}

// idleProxyAt is like proxyAt, but for Async. It opens no proxy.
func (c *Client) idleProxyAt(id shard.ID) (*proxy, resp.Reply) {
	if p := c.findProxy(id); p != nil && !p.private && !isDown(c.view(), id) {
		return p, resp.Reply{}
	}
	return nil, errUnserved
}

// findProxy returns the client's proxy at a shard, one from the pool, or nil.
func (c *Client) findProxy(id shard.ID) *proxy {
	c.renewUser()
	if p := c.proxies.at(id); p != nil && p.isReady() && (p.isCurrent() || p == c.watch.proxy) {
		return p
	} else if p != nil {
		p.close()
		c.proxies.remove((*proxy).closed)
	}
	if p := c.pool.take(poolKey{id, c.user}); p != nil && c.adopt(p) {
		return p
	}
	return nil
}

// adopt assigns a proxy to the client. It returns false if the client is closed.
func (c *Client) adopt(p *proxy) bool {
	p.hints = c.hints
	p.onTrace = c.OnTrace
	if p.stream == nil {
		p.makePrivate(c.host.Invalidate)
	}
	return c.proxies.add(p)
}

// renewUser closes the client's proxies if its user has changed.
func (c *Client) renewUser() {
	if user := c.host.User(); user != c.user || c.dialer.visit == nil {
		c.user = user
		c.dialer = dialer{
			visit:   c.host.Visitor(),
			timeout: c.timeout,
			life:    c.pool.ctx,
		}
		for _, p := range c.proxies.list {
			p.close()
		}
	}
}

// send sends a batch of calls, each of which gets a reply. It adds the client's options to begin.
func (c *Client) send(p *proxy, begin Begin, calls ...[][]byte) {
	begin.Mode |= c.host.Mode()
	begin.Addr, begin.Name = c.host.ShownAs()
	c.listener.noteCall(p.shard)
	tracks := begin.Mode&Tracking != 0
	if l := c.listener.proxyAt(p.shard); l != nil && begin.Mode&NoLoop != 0 {
		begin.Author = l.id
	} else if tracks {
		p.makePrivate(c.host.Invalidate)
	} else if !p.private {
		begin.Author = c.author
	}
	if p.private {
		p.tracks.Store(tracks)
		p.muted.Store(false)
	}
	if begin != c.begin || c.encodedBegin == nil {
		c.begin = begin
		c.encodedBegin = begin.append(c.encodedBegin[:0])
	}
	p.send(c.encodedBegin, calls...)
}

// ask sends one call to another shard, and returns its reply.
func (c *Client) ask(to shard.ID, call Call) resp.Reply {
	c.host.Order([]Call{call}, to)
	p, refusal := c.proxyAt(to)
	if p == nil {
		return refusal
	}
	ids := c.identify(to, call)
	c.send(p, Begin{DB: call.DB}, ids.wrap(0, call.Args))
	return withoutForgedCause(call, c.receive(p, call, ids))
}

// doHere is ask for the node's own shard.
func (c *Client) doHere(call Call) resp.Reply {
	calls := []Call{call}
	c.host.Order(calls, c.view().Self)
	return c.host.Do(calls)[0]
}

// receive returns the reply to a call that was sent alone.
func (c *Client) receive(p *proxy, call Call, ids popIDs) resp.Reply {
	reply := c.readPop(p, ids)
	settled := c.settle(p.shard, call.writes(), reply)
	if ids.inDoubt(&reply) {
		return c.recoverCall(call, ids, reply)
	}
	c.pool.release(ids)
	return settled
}

// settle finalizes the reply from another shard, turning the lost reply of a write into UNCERTAIN.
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

// Forward routes a server-handled call, such as SPUBLISH, to its slot's owner. here executes it on the local shard,
// and orders its message.
func (c *Client) Forward(call Call, here func() resp.Reply) resp.Reply {
	retry := newBackoff()
	return c.follow(&retry, call.place, here, func(to shard.ID) resp.Reply {
		return c.keep(c.ask(to, call), call.writes())
	})
}

// Fence executes VerbFence at another shard. A repeated fence is harmless, so a lost reply is retried.
func (c *Client) Fence(at shard.ID, fence []byte) resp.Reply {
	for retry := newBackoff(); ; {
		if c.view().Map.Shard(at) == nil { // it was removed, and waiting would use up the time of the call that follows
			return errUnserved
		}
		p, reply := c.proxyAt(at)
		if p != nil {
			c.send(p, Begin{}, control(VerbFence, fence))
			reply = p.readShort()
		}
		if reply.Cause == resp.CauseUncertain {
			reply = errLost
		}
		if !c.again(&retry, at, &reply) {
			return reply
		}
	}
}

// Do executes a keyspace command of any scope.
func (c *Client) Do(call Call) (reply resp.Reply) {
	defer c.NoteOutcome(&call, &reply)
	scope, _ := c.scope(call)
	retry := newBackoff()
	here := func() resp.Reply { return c.doHere(call) }
	switch {
	case scope == BySlot:
		var last uint16
		place := func(v *shard.View) uint16 {
			last = call.place(v)
			return last
		}
		reply = c.follow(&retry, place, here, func(to shard.ID) resp.Reply { return c.ask(to, call) })
		if last == nowhere {
			return c.Do(call)
		}
		return reply
	case scope == CrossSlot && c.SplitsKeys() && call.isDivisible():
		if values := c.getByShard(call); values.Kind != resp.None {
			return values
		}
		return c.split(c.view(), []Call{call}, c.runParts)[0]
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
