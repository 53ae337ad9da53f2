package router

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/shard"
)

// idleMax is about how long a proxy stays in the pool without being used.
const idleMax = 10 * time.Second

// Pool holds a node's idle proxies. Pooling means that other shards need one session per in-flight request rather than
// one per client. It is safe for concurrent use.
type Pool struct {
	ctx  context.Context // bounds the lifetime of all proxies
	node uint64          // see Begin.Router

	mu   sync.Mutex
	idle map[poolKey]*idleProxies

	sequence uint64   // the last fsm.PopID.Sequence
	records  []uint64 // the values of fsm.PopID.Record that are free
}

type poolKey struct {
	shard shard.ID
	user  User
}

type idleProxies struct {
	stack  []*proxy
	unused int // how many at the bottom of the stack have been idle since the last trim
}

// NewPool returns an empty pool, whose proxies end with ctx.
func NewPool(ctx context.Context) *Pool {
	return &Pool{
		ctx:  ctx,
		node: rand.Uint64() | 1,
		idle: map[poolKey]*idleProxies{},
	}
}

// take returns a proxy at the node that leads a shard, or nil.
func (pool *Pool) take(key poolKey) *proxy {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	for idle := pool.idle[key]; idle != nil && len(idle.stack) > 0; {
		last := len(idle.stack) - 1
		p := idle.stack[last]
		idle.stack = slices.Delete(idle.stack, last, last+1)
		idle.unused = min(idle.unused, last)
		if p.isReady() && p.isCurrent() {
			return p
		}
		p.close()
	}
	return nil
}

func (pool *Pool) put(key poolKey, p *proxy) {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	idle := pool.idle[key]
	if idle == nil {
		idle = new(idleProxies)
		pool.idle[key] = idle
		pool.trimLater(key)
	}
	idle.stack = append(idle.stack, p)
}

// newPopID returns the ID for an attempt of a pop.
func (pool *Pool) newPopID(slot uint16) fsm.PopID {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	pool.sequence++
	id := fsm.PopID{Record: rand.Uint64(), Sequence: pool.sequence, Slot: slot}
	if last := len(pool.records) - 1; last >= 0 {
		id.Record = pool.records[last]
		pool.records = pool.records[:last]
	}
	return id
}

// release lets later pops use the records of an attempt, which can then no longer be executed or recovered.
func (pool *Pool) release(ids popIDs) {
	for _, id := range ids {
		if id != (fsm.PopID{}) {
			pool.mu.Lock()
			pool.records = append(pool.records, id.Record)
			pool.mu.Unlock()
		}
	}
}

func (pool *Pool) trimLater(key poolKey) { time.AfterFunc(idleMax/2, func() { pool.trim(key) }) }

func (pool *Pool) trim(key poolKey) {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	idle := pool.idle[key]
	for _, p := range idle.stack[:idle.unused] {
		p.close()
	}
	idle.stack = slices.Delete(idle.stack, 0, idle.unused)
	idle.unused = len(idle.stack)
	if len(idle.stack) == 0 {
		delete(pool.idle, key)
		return
	}
	pool.trimLater(key)
}

// proxySet holds one client's proxies, at most one per shard. Other goroutines may only call close and hangUp.
type proxySet struct {
	mu     sync.Mutex
	list   []*proxy
	closed bool
}

// at returns the proxy at a shard, or nil.
func (set *proxySet) at(id shard.ID) *proxy {
	for _, p := range set.list {
		if p.shard == id {
			return p
		}
	}
	return nil
}

// add closes the proxy and returns false if the set is closed.
func (set *proxySet) add(p *proxy) bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.closed {
		p.close()
		return false
	}
	set.list = append(set.list, p)
	return true
}

// remove removes the proxies for which taken returns true.
func (set *proxySet) remove(taken func(*proxy) bool) {
	set.mu.Lock()
	defer set.mu.Unlock()
	set.list = slices.DeleteFunc(set.list, taken)
}

func (set *proxySet) close() {
	set.mu.Lock()
	defer set.mu.Unlock()
	set.closed = true
	for _, p := range set.list {
		p.close()
	}
}

func (set *proxySet) hangUp() {
	set.mu.Lock()
	defer set.mu.Unlock()
	for _, p := range set.list {
		p.hangUp()
	}
}
