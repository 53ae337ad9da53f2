// Package blocking serves the clients that wait for a key: BLPOP and its relatives, XREAD and XREADGROUP with
// BLOCK.
//
// A client of this node goes through these steps, all in the goroutine of its session (waiter.go):
//
//	Queues.Enter    puts it into the queue of each key, before the first attempt, so that it misses no change
//	Waiter.Start    attempts the call, or only takes its place if the elements are due to others (lineup.go), or if
//	                a read shows that there is nothing to take (idle.go)
//	Waiter.Await    sleeps until there is a reply
//
// Queues.Applied learns from the log which keys have changed. For these, the goroutine of serve (serve.go)
// looks up how many elements there are, attempts the calls of as many waiters together, and wakes those that
// got a reply. An element leaves its key only in the log, and only for a client that is there when the
// attempt is proposed.
//
// Clients of other nodes stand in the same queues, in the order of the log (remote.go). Their nodes attempt
// their calls. The calls of clients of other shards are attempted only with the permission of their nodes (offer.go).
// docs/adr/0019-wait-queue.md has the reasons.
package blocking

import (
	"cmp"
	"container/list"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/settings/dynamic"
	"redoubt/server/internal/socket/connection"
)

// Node is what the queues need of the node that they belong to.
type Node interface {
	// Execute hands a request to the engine and returns one reply for each call.
	Execute(req *fsm.Request) ([]resp.Reply, error)
	// ErrorReply turns an error of Execute into a reply.
	ErrorReply(err error) resp.Reply
	// Paused reports whether CLIENT PAUSE is in force, and AwaitUnpaused waits until it is not.
	Paused() bool
	AwaitUnpaused()
	// CurrentUsers returns the users that calls are checked against.
	CurrentUsers() *acl.Users
	// View, Members, Broadcast and TimeOfDay are those of the engine.
	View() nodeinfo.View
	Members() []nodeinfo.Member
	Broadcast(message []byte)
	TimeOfDay() time.Time
}

// Client is a client of this node with its call.
type Client interface {
	// ID is how fsm.Changed names the client.
	ID() uint64
	// Execute executes calls as one request of the client.
	Execute(calls ...fsm.Call) ([]resp.Reply, error)
	// ReadLatest executes a read of the client that sees all acknowledged writes, even where reads are local.
	ReadLatest(call fsm.Call) (resp.Reply, error)
	// HasLeft reports whether the client has disconnected.
	HasLeft() bool
	// NoTouch reports whether the client has called CLIENT NO-TOUCH.
	NoTouch() bool
	// Refusal returns an error if the client may not make the call any more.
	Refusal(call fsm.Call, now *acl.Users) resp.Reply
}

// Queues has the clients that wait for keys.
type Queues struct {
	node   Node
	nodeID uint64
	ctx    context.Context // ends when the server closes
	log    *zap.Logger

	count     atomic.Int64 // waiters of this node
	keys      atomic.Int64 // queues, with those that only have waiters of other nodes
	producing atomic.Int64 // len(producers)
	attempts  atomic.Bool  // see Attempting
	grace     atomic.Int64 // ns: see SetGrace
	yieldMax  atomic.Int64 // ns: see yieldMaxDefault

	mu      sync.Mutex
	queues  [fsm.Databases]map[string]*queue
	cluster cluster
	changed []*queue // to be examined by serve, in this order
	serving bool     // serve is running
	closed  bool
	// elsewhere has the waits of CountElsewhere, with their databases.
	elsewhere map[*command.Waiting]int
	rounds    uint64 // the number of the latest round of serve
	offers    map[*Waiter]*offer
	overdue   map[uint64]int // counts the offers that are unanswered after turn-grace, by Router.ID

	// producers are clients whose writes have made keys ready: see Yield.
	producers map[uint64]producer
	// This round moves an element to a key that others wait for, so its producers wait for another round.
	chained bool
	round   chan struct{} // closed when the next round of serve begins, or serve ends
	// targets counts the waiters of this node that move their elements to a key, in any database.
	targets map[string]int
	// seen has the seen-times of consumers that have yet to be logged. It is nil unless logSeen is running.
	seen map[command.Consumer]int64
}

// queue has the waiters of a key, first come, first served.
type queue struct {
	db       int
	key      string
	waiters  list.List // of *Waiter
	kinds    [fsm.Stream + 1]int
	own      int     // waiters of this node
	starting int     // those of them in the state starting
	groups   int     // those of them that read in consumer groups, which also care when the key is deleted
	demand   int64   // the elements that all waiters may take together
	skipped  uint64  // how often serve was spared the queue, because all waiters of this node were starting
	examined uint64  // the last round of serve that has chosen among its waiters
	changed  bool    // it is in Queues.changed
	remote   *Waiter // of another node, which has been given time to serve it: see yieldTo
}

// New returns empty queues for a node. They are closed when ctx ends.
func New(ctx context.Context, node Node, nodeID uint64, log *zap.Logger) *Queues {
	q := &Queues{
		node:      node,
		nodeID:    nodeID,
		ctx:       ctx,
		log:       log,
		cluster:   newCluster(),
		producers: map[uint64]producer{},
		offers:    map[*Waiter]*offer{},
		overdue:   map[uint64]int{},
		round:     make(chan struct{}),
		targets:   map[string]int{},
	}
	q.SetGrace(dynamic.TurnGrace.Default)
	q.SetYieldMax(yieldMaxDefault)
	for i := range q.queues {
		q.queues[i] = map[string]*queue{}
	}
	context.AfterFunc(ctx, q.close)
	return q
}

// close ends all waits.
func (q *Queues) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	for db := range q.queues {
		for _, k := range q.queues[db] {
			q.finishAll(k, Stopped)
		}
	}
}

// Closed reports whether the node stops, so that no client may wait.
func (q *Queues) Closed() bool { return q.ctx.Err() != nil }

// finishAll answers all waiters of a queue whose calls are not being attempted.
func (q *Queues) finishAll(k *queue, reply resp.Reply) {
	for at := k.waiters.Front(); at != nil; {
		w := at.Value.(*Waiter)
		at = at.Next()
		if w.state == waiting {
			q.finish(w, reply)
		}
	}
}

// dismiss ends all waits of this node's clients in a queue. A call that is being attempted gets the reply only if it
// finds nothing.
func (q *Queues) dismiss(k *queue, reply resp.Reply) {
	for at := k.waiters.Front(); at != nil; at = at.Next() {
		if w := at.Value.(*Waiter); !w.expired && (w.state == starting || w.state == attempting) {
			w.expired = true
			w.reply = reply
		}
	}
	q.finishAll(k, reply)
}

// Count returns how many clients of this node stand in queues.
func (q *Queues) Count() int64 { return q.count.Load() }

// AnyWaiters reports whether clients of any node stand in queues.
func (q *Queues) AnyWaiters() bool { return q.keys.Load() > 0 }

// Attempting reports whether calls of waiters may be executed at the moment.
func (q *Queues) Attempting() bool { return q.attempts.Load() }

// Keys counts the keys that clients of this node wait for, and those whose deletion they wait for as well.
func (q *Queues) Keys() (all, deletions int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	all, deletions = q.keysElsewhere()
	for db := range q.queues {
		for _, k := range q.queues[db] {
			if k.own > 0 {
				all++
			}
			if k.groups > 0 {
				deletions++
			}
		}
	}
	return all, deletions
}

// Enter puts a client of this node into the queues of its keys. It has to be called before the first attempt. r is
// nil unless the client is proxied.
func (q *Queues) Enter(c Client, r Router, p *connection.Parking, db int, what command.Waiting) *Waiter {
	w := &Waiter{queues: q, client: c, router: r, parking: p, what: what}
	if r != nil {
		w.routerID = r.ID()
	}
	q.count.Add(1) // before the first attempt begins: see fsm.Observer
	q.mu.Lock()
	defer q.mu.Unlock()
	q.cluster.lastNumber++
	w.number = q.cluster.lastNumber
	q.cluster.own[w.number] = w
	q.insert(w, db)
	q.countTarget(w, 1)
	w.behind = what.Kind != fsm.Stream &&
		slices.ContainsFunc(w.places, func(p place) bool { return p.queue.isAwaited(what.Kind) })
	q.askOnce()
	return w
}

// insert puts a waiter at the end of the queues of its keys.
func (q *Queues) insert(w *Waiter, db int) {
	w.places = make([]place, 0, len(w.what.Keys))
	for _, key := range w.what.Keys {
		k := q.queues[db][string(key)]
		if k == nil {
			k = &queue{db: db, key: string(key)}
			q.queues[db][k.key] = k
			q.keys.Add(1)
		}
		if last := k.waiters.Back(); last != nil && last.Value == w {
			continue // the same key again
		}
		w.places = append(w.places, place{k, k.waiters.PushBack(w), k.skipped})
		k.count(w, 1)
	}
}

// moveIntoPlace puts a waiter that has just got its position behind all waiters with earlier positions. That is near
// the end of its queues.
func (q *Queues) moveIntoPlace(w *Waiter) {
	for _, p := range w.places {
		k, before := p.queue, p.queue.waiters.Back()
		for ; before != nil; before = before.Prev() {
			other := before.Value.(*Waiter)
			if other.position.compare(w.position) < 0 {
				break
			}
			if other != w && other.position.index != 0 {
				q.schedule(k) // serve may have left an element to the other one
			}
		}
		if before == nil {
			k.waiters.MoveToFront(p.at)
		} else {
			k.waiters.MoveAfter(p.at, before)
		}
	}
}

// count adds n to the counts that a waiter belongs to.
func (k *queue) count(w *Waiter, n int) {
	k.kinds[w.what.Kind] += n
	k.demand += int64(n) * min(w.what.Takes, math.MaxInt32)
	if w.state == starting {
		k.starting += n
	}
	if w.client != nil {
		k.own += n
		if w.what.Group != nil {
			k.groups += n
		}
	}
}

// remove takes a waiter out of its queues. Elements that it did not take may be due to the waiters behind it, so
// those queues are examined again.
func (q *Queues) remove(w *Waiter) {
	if w.state == done {
		return
	}
	q.forget(w)
	q.closeOffer(w)
	q.countTarget(w, -1)
	for _, p := range w.places {
		k := p.queue
		k.waiters.Remove(p.at)
		k.count(w, -1)
		if k.remote == w {
			k.remote = nil
		}
		if k.waiters.Len() == 0 {
			delete(q.queues[k.db], k.key)
			q.keys.Add(-1)
		} else if w.what.Takes > 0 {
			q.schedule(k)
		}
	}
	w.state = done
	w.places = nil
}

// finish removes a waiter and wakes its session with a reply.
func (q *Queues) finish(w *Waiter, reply resp.Reply) {
	q.remove(w)
	w.reply = reply
	w.parking.Wake()
}

// schedule makes serve examine a queue.
func (q *Queues) schedule(k *queue) {
	if k.changed || q.closed {
		return
	}
	if k.own == k.starting { // as on a busy queue, where all calls are answered at once
		k.skipped++
		return
	}
	k.changed = true
	q.changed = append(q.changed, k)
	q.startServing()
}

func (q *Queues) startServing() {
	if !q.serving {
		q.serving = true
		go q.serve()
	}
}

// scheduleAll makes serve examine all queues of a waiter.
func (q *Queues) scheduleAll(w *Waiter) {
	for _, p := range w.places {
		q.schedule(p.queue)
	}
}

// scheduleDB makes serve examine all queues of a database.
func (q *Queues) scheduleDB(db int) {
	for _, k := range q.queues[db] {
		q.schedule(k)
	}
}

// Applied learns which keys the log has changed, and which clients wait at which nodes.
func (q *Queues) Applied(e *fsm.Effects) {
	if q.count.Load() == 0 && len(e.Waits) == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range e.Waits {
		q.noteWait(&e.Waits[i])
	}
	for i := range e.Changed {
		c := &e.Changed[i]
		k := q.queues[c.DB][string(c.Key)]
		if k != nil && k.own > 0 && (k.groups > 0 || int(c.Kind) < len(k.kinds) && k.kinds[c.Kind] > 0) {
			q.schedule(k)
			if c.Client != 0 && k.changed {
				q.addProducer(c.Client, k)
			}
		}
	}
	for db := 0; e.Left != nil && db < len(q.queues); db++ {
		for _, k := range q.queues[db] {
			if place, gone := e.Internal.Takes(e.Left, db, []byte(k.key), fsm.Slot([]byte(k.key))); gone {
				q.dismiss(k, command.Moved(place))
			}
		}
	}
	for db, replaced := range e.Replaced {
		if replaced {
			q.scheduleDB(db)
		}
	}
}

// Skipped learns that any key may have changed.
func (q *Queues) Skipped() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.askAll()
	for db := range q.queues {
		q.scheduleDB(db)
	}
}

// yieldMaxDefault limits how long Yield waits.
const yieldMaxDefault = 50 * time.Millisecond

// producer says what the next call of a client waits for: the end of a round of serve, and of the offers up to that
// round in one queue. A nil queue stands for all.
type producer struct {
	round uint64
	queue *queue
}

func (q *Queues) addProducer(client uint64, k *queue) {
	if p, known := q.producers[client]; known && p.queue != k {
		k = nil
	}
	q.producers[client] = producer{round: q.rounds + 1, queue: k} // the current round may have missed the write
	q.producing.Store(int64(len(q.producers)))
}

// releaseProducers ends the waits of Yield that are over when a round begins. last says that the round has no work.
func (q *Queues) releaseProducers(last bool) {
	unfinished := q.rounds // the first round that may yet serve a waiter
	if last {
		unfinished++
	}
	oldest := map[*queue]uint64{} // the rounds of open offers
	for w, o := range q.offers {
		if !q.isUnresponsive(w) {
			oldest[o.queue] = min(cmp.Or(oldest[o.queue], unfinished), o.opened)
			oldest[nil] = min(cmp.Or(oldest[nil], unfinished), o.opened)
		}
	}
	for id, p := range q.producers {
		if q.chained && !last {
			q.producers[id] = producer{round: q.rounds}
		} else if p.round < cmp.Or(oldest[p.queue], unfinished) {
			delete(q.producers, id)
		}
	}
	q.chained = false
	q.producing.Store(int64(len(q.producers)))
	close(q.round)
	q.round = make(chan struct{})
}

// AnyProducers reports whether Yield has anything to do for any client.
func (q *Queues) AnyProducers() bool { return q.producing.Load() > 0 }

// MustYield reports whether other clients wait for what the last calls of a client have written.
func (q *Queues) MustYield(client uint64) bool {
	if !q.AnyProducers() {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.producers[client].round > 0
}

// Yield briefly delays the next call of a client if MustYield is true. Redis serves the waiting clients before it
// executes any other call. Redoubt normally serves them before the next call of the client that has written. Yield
// calls flush before it waits.
func (q *Queues) Yield(ctx context.Context, client uint64, flush func()) {
	var end <-chan time.Time
	for {
		q.mu.Lock()
		mustYield := q.producers[client].round > 0
		round := q.round
		q.mu.Unlock()
		if !mustYield {
			return
		}
		if end == nil {
			flush()
			end = time.After(time.Duration(q.yieldMax.Load()))
		}
		select {
		case <-round:
		case <-end:
			return
		case <-ctx.Done():
			return
		}
	}
}

// YieldToMoves is Yield for a client that watches keys, if the waiters that are being served may move elements to one
// of them.
func (q *Queues) YieldToMoves(ctx context.Context, client uint64, watched []fsm.Watched, flush func()) {
	if len(watched) == 0 || q.Count() == 0 {
		return
	}
	q.mu.Lock()
	isTarget := func(w fsm.Watched) bool { return q.targets[string(w.Key)] > 0 }
	if (q.serving || len(q.offers) > 0) && slices.ContainsFunc(watched, isTarget) {
		q.addProducer(client, nil)
		q.startServing()
	}
	q.mu.Unlock()
	q.Yield(ctx, client, flush)
}

// countTarget adds n to the count of the waiter's target, if it has one.
func (q *Queues) countTarget(w *Waiter, n int) {
	if w.what.Target == nil {
		return
	}
	key := string(w.what.Target)
	q.targets[key] += n
	if q.targets[key] == 0 {
		delete(q.targets, key)
	}
}

// readLocally executes reads on the state of this node, which may be outdated.
func (q *Queues) readLocally(calls ...fsm.Call) ([]resp.Reply, error) {
	return q.node.Execute(&fsm.Request{
		Calls:   calls,
		Local:   true,
		NoTouch: true,
		Users:   fsm.Unchecked,
	})
}

func (q *Queues) errorReply(err error) resp.Reply { return q.node.ErrorReply(err) }
