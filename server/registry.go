package server

import (
	"context"
	"maps"
	"math/bits"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/load"
	"redoubt/internal/redis/acl"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/socket/connection"
	"redoubt/wire"
)

// registry tracks a server's clients, including connections without a local session. It is safe for concurrent use.
type registry struct {
	nodeID uint64
	view   func() *shard.View
	clock  clock
	// max is maxclients. idleTimeout is the parameter timeout, in seconds; 0 disables it.
	max, idleTimeout atomic.Int64
	// loginGate bounds the connections that have yet to log in, so that they cannot crowd out the others.
	loginGate *wire.Gate
	losses    atomic.Int64 // calls of disconnectSubscribers

	mu       sync.Mutex
	sessions map[int64]*session
	// unplaced holds the connections that are relayed, or are waiting for this node to start.
	unplaced  map[net.Conn]*connection.Share
	departed  map[int64]bool // the IDs of sessions that count towards max, and were found to have lost their clients
	nextCheck time.Time      // the earliest time to look for more of them
	exempt    int            // sessions that do not count towards max
	lastStamp int64          // the timestamp in the last client ID
	empty     chan struct{}  // see whenEmpty
}

func newRegistry(nodeID uint64, view func() *shard.View, clock clock) *registry {
	return &registry{
		nodeID:    nodeID,
		view:      view,
		clock:     clock,
		loginGate: wire.NewGate(1),
		sessions:  map[int64]*session{},
		departed:  map[int64]bool{},
		unplaced:  map[net.Conn]*connection.Share{},
	}
}

// setMax sets maxclients, and allows half that many unauthenticated connections.
func (r *registry) setMax(n int64) {
	r.max.Store(n)
	r.loginGate.SetMost(int(n / 2))
}

// A client ID combines the connection time in milliseconds with the nodeTag. IDs are therefore unique across the
// cluster, increasing, and not reused after a restart. They fit JavaScript's safe integers (2^53) until 2059.
const (
	clientIDBits  = 13
	clientIDNodes = 1 << clientIDBits
)

var clientIDEpoch = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

// nodeTag returns the low bits of a client ID. Each shard numbers its nodes from 1, so the shard's ID fills the bits
// from the other end. The tags differ while both IDs fit into clientIDBits together.
func (r *registry) nodeTag() int64 {
	tag := r.nodeID % clientIDNodes
	if v := r.view(); v != nil {
		tag ^= bits.Reverse64(uint64(v.Self)) >> (64 - clientIDBits)
	}
	return int64(tag)
}

// add registers the session that open returns, if any. open receives an unused ID and whether maxclients is reached. It
// runs under the lock, so a concurrent ACL change either precedes it or sees the new session.
func (r *registry) add(open func(id int64, full bool) *session) *session {
	r.mu.Lock()
	defer r.mu.Unlock()
	stamp := max(r.lastStamp+1, time.Since(clientIDEpoch).Milliseconds())
	c := open(stamp*clientIDNodes+r.nodeTag(), r.isFullLocked())
	if c != nil {
		r.sessions[c.ID] = c
		r.lastStamp = stamp
		if isExempt(c) {
			r.exempt++
		}
	}
	return c
}

// isExempt reports whether a session is exempt from maxclients. A proxied client is already counted on its origin.
func isExempt(c *session) bool {
	return c.Login.JoinOnly || c.reserved != nil || c.Class == clientstate.Proxied
}

func (r *registry) remove(c *session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.sessions, c.ID)
	delete(r.departed, c.ID)
	if isExempt(c) {
		r.exempt--
	}
	r.signalIfEmpty()
}

// whenEmpty returns a channel that is closed as soon as there is no client.
func (r *registry) whenEmpty() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	empty := make(chan struct{})
	r.empty = empty
	r.signalIfEmpty()
	return empty
}

// signalIfEmpty is called with r.mu held.
func (r *registry) signalIfEmpty() {
	if len(r.sessions)+len(r.unplaced) == 0 && r.empty != nil {
		close(r.empty)
		r.empty = nil
	}
}

// isFull reports whether maxclients is reached.
func (r *registry) isFull() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isFullLocked()
}

// Closed connections stay until their writes are done. If a whole pool times out at once, none of these writes is new,
// so none can be refused. They therefore count for a tenth of the slots at most, or the pool could not connect again.
func (r *registry) isFullLocked() bool {
	used, limit := int64(len(r.sessions)-r.exempt+len(r.unplaced)), r.max.Load()
	if used < limit {
		return false
	}
	r.findDeparted()
	return used-max(int64(len(r.departed))-limit/10, 0) >= limit
}

// findDeparted takes a system call for each session, so it runs for a fifth of the time at most.
func (r *registry) findDeparted() {
	start := time.Now()
	if start.Before(r.nextCheck) {
		return
	}
	for id, c := range r.sessions {
		if !isExempt(c) && c.Life.HasLeft() {
			r.departed[id] = true
		}
	}
	r.nextCheck = start.Add(5 * time.Since(start))
}

// all returns the sessions, in no particular order.
func (r *registry) all() []*session {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(make([]*session, 0, len(r.sessions)), maps.Values(r.sessions))
}

// listed returns the sessions that count as clients. The others have ended, carry a call of another node, are
// proxied, or are candidates for the reserve.
func (r *registry) listed() []*session {
	return slices.DeleteFunc(r.all(), func(c *session) bool {
		return c.Life.Gone() || c.Class == clientstate.Peer || c.Class == clientstate.Proxied || c.reserved.isPending()
	})
}

// count returns the number of clients.
func (r *registry) count() int { return len(r.listed()) }

// find returns the session with an ID, or nil.
func (r *registry) find(id int64) *session {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sessions[id]
}

// trackingClient is find for the tracking table.
func (r *registry) trackingClient(id int64) tracking.Client {
	if c := r.find(id); c != nil {
		return &c.Subs
	}
	return nil
}

// addUnplaced counts a connection that has no session on this node, if maxclients allows it and charge succeeds.
func (r *registry) addUnplaced(conn net.Conn, share *connection.Share, charge func() bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isFullLocked() || !charge() {
		return false
	}
	r.unplaced[conn] = share
	return true
}

// removeUnplaced undoes addUnplaced. It may be called more than once.
func (r *registry) removeUnplaced(conn net.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if share := r.unplaced[conn]; share != nil {
		share.Close()
	}
	delete(r.unplaced, conn)
	r.signalIfEmpty()
}

func (r *registry) eachUnplaced(visit func(net.Conn)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for conn := range r.unplaced {
		visit(conn)
	}
}

// killAll ends all connections at once.
func (r *registry) killAll() {
	r.eachUnplaced(func(conn net.Conn) { _ = conn.Close() })
	for _, c := range r.all() {
		c.Life.Kill()
	}
}

// idleCheckInterval is how often closeIdle checks the clients.
const idleCheckInterval = time.Second

// closeIdle disconnects idle clients until ctx is done. It polls instead of using per-client timers, so that a new
// timeout also applies to clients that are already idle.
func (r *registry) closeIdle(ctx context.Context) {
	for range await.Every(ctx, idleCheckInterval) {
		if timeout := time.Duration(r.idleTimeout.Load()) * time.Second; timeout > 0 {
			for _, c := range r.all() {
				if c.Class != clientstate.Peer && c.Class != clientstate.Proxied &&
					c.Profile.IdleFor(c.Conn, r.clock.now()) >= timeout {
					_ = c.Conn.Close()
				}
			}
		}
	}
}

const (
	// hangUpAfter is how long a routed call must have waited before other shards learn that its client has given up.
	hangUpAfter = 500 * time.Millisecond
	// abandonedAfter is the same for a client that closed at once. It may have only half-closed its connection, and the
	// delay lets it receive its replies.
	abandonedAfter = 5 * time.Second
)

// watchRouted tells other shards about clients that have left, until the context is done. A router that waits for a
// reply does not watch its client, and the other shard has to know in order to skip a queued read, end a looping
// script, or keep a write beyond its timeout.
func (r *registry) watchRouted(ctx context.Context) {
	for interval := idleCheckInterval; await.Sleep(ctx, interval); {
		interval = idleCheckInterval
		if r.view() == nil {
			continue
		}
		interval = load.AwaitedAfter
		now := r.clock.now()
		for _, c := range r.all() {
			if !c.IsExecutingSince(now - load.AwaitedAfter) {
				continue
			}
			delay := abandonedAfter
			if c.Attention() == load.GaveUp || c.Conn.Silent.Load() {
				delay = hangUpAfter
			}
			if c.IsExecutingSince(now-delay) && c.Life.HasLeft() {
				c.Life.HangUpProxies()
			}
		}
	}
}

// usersChanged disconnects clients whose user was deleted or lost access to a subscribed channel. by is the client that
// made the change, which still receives its reply.
func (r *registry) usersChanged(old, now *acl.Users, by uint64) {
	for _, c := range r.all() {
		switch before, after, ok := c.Who.Survives(old, now); {
		case ok && c.Subs.StillAllowed(before, after):
		case uint64(c.ID) == by:
			_ = c.Conn.Close()
		default:
			c.Life.Kill()
		}
	}
}

// disconnectSubscribers disconnects the clients that may have missed a message. The protocol has no other way to
// tell them, and client libraries handle a lost connection. from is the node whose messages were lost, or 0 if it
// may be any node.
func (r *registry) disconnectSubscribers(from uint64, log *zap.Logger) {
	r.losses.Add(1)
	count := 0
	for _, c := range r.all() {
		if c.Subs.MayMiss(from) {
			c.Life.Kill()
			count++
		}
	}
	if count > 0 {
		log.Warn("subscribers are disconnected: messages may have been lost", zap.Uint64("from", from),
			zap.Int("clients", count))
	}
}
