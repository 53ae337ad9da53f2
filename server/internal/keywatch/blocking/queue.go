// Package blocking implements the wait queues behind BLPOP and the other blocking pops, and behind XREAD and XREADGROUP
// with BLOCK. The comment on Queues describes the protocol; docs/internals/design/clients.md#blocking-commands gives
// the design rationale.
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

// Node is the queues' interface to the local node.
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
	// These methods are documented in server.Engine.
	View() nodeinfo.View
	Members() []nodeinfo.Member
	Broadcast(message []byte)
	TimeOfDay() time.Time
}

// Client is a local client that is executing a blocking call.
type Client interface {
	// ID identifies the client in fsm.Changed.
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

// Queues holds a FIFO queue of blocked clients (waiters) for each key.
//
// # Problem
//
// Redis serves a blocked client as part of the command that pushes the element. A replicated state machine cannot do
// that: only one node knows whether the client is still connected, and an element popped for a dead client is lost.
// Waiting therefore happens outside the state machine. Each node watches the entries that it applies, and when an
// element is due to one of its own clients, proposes an attempt: a non-blocking form of the client's command. For
// fairness, each node also tracks the waiters of all other nodes and lets earlier ones go first.
//
// # Invariants
//
//   - Only a log entry removes an element. The queues merely decide whose call is attempted next, so stale queue state
//     can cause an unfair or empty attempt, but cannot deliver an element twice.
//   - A waiter is enqueued before it first looks at its keys, so it cannot miss a wake-up.
//   - A waiter has at most one attempt in flight. A timeout or CLIENT UNBLOCK during an attempt takes effect only if
//     the attempt finds nothing.
//   - A call times out only if its keys were empty at some point during the call, which keeps the null reply
//     linearizable.
//
// # A BLPOP through a follower
//
// The steps are the same on the leader, minus the network hops. The client stays on its node throughout.
//
//  1. session.blockOn in package server calls Enter, and then Waiter.Start.
//  2. If the list looks empty locally, Start confirms that with a linearizable read and broadcasts the waiter's
//     position, so an idle worker writes nothing to the log. If earlier waiters are entitled to the elements, Start
//     logs only a position (lineUp). Otherwise it makes a first attempt, and returns at once if that succeeds. A busy
//     worker with nobody ahead of it skips the read.
//  3. The session parks in Waiter.Await.
//  4. Some client's RPUSH commits. When the follower applies it, Applied schedules the key's queue and starts serve.
//  5. serve reads the list's length from local state and assigns the elements to waiters in queue order, leaving alone
//     those that are due to remote waiters.
//  6. attemptBatch submits the chosen calls as one request, which the engine forwards to the leader like any write.
//  7. Every node applies that entry and pops the element. The follower wakes the session with the reply, and the other
//     nodes remove the waiter from their queues. If another client got there first, the waiter keeps its place.
//
// XREAD consumes nothing and needs no turn: step 5 just wakes the session, which repeats the read. For a client of
// another shard, step 6 requires permission from the client's node: see Router.
//
// # Failures
//
//   - If an attempt was certainly not executed, for example during an election, serve retries it. Any other error,
//     including an uncertain outcome, goes to the client.
//   - If a node does not serve its waiter within turn-grace, the other nodes skip its waiters until it logs or
//     announces another call (startGrace).
//   - After lost broadcasts or a snapshot, a node asks its peers to list their waiters again (askStale).
//   - If a client disconnects after its attempt was proposed, the element is lost, as when a Redis reply is in transit.
//
// # Ownership
//
// Queues.mu guards all queues, waiters and offers. The apply path takes it in Applied, so it must never be held across
// a request to the engine. Enter, Start and Await run on the session's goroutine. At most one goroutine runs serve; it
// starts on demand and exits when no queue is scheduled.
type Queues struct {
	node   Node
	nodeID uint64
	ctx    context.Context // ends when the server closes
	log    *zap.Logger

	count     atomic.Int64 // local waiters
	keys      atomic.Int64 // queues, including those with only remote waiters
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
	// elsewhere maps the waits registered by CountElsewhere to their databases.
	elsewhere map[*command.Waiting]int
	rounds    uint64 // the number of the latest round of serve
	offers    map[*Waiter]*offer
	overdue   map[uint64]int // counts the offers that are unanswered after turn-grace, by Router.ID

	// producers are clients whose writes have made keys ready: see Yield.
	producers map[uint64]producer
	// chained is set if this round moves an element to another awaited key, so producers must wait one more round.
	chained bool
	round   chan struct{} // closed when the next round of serve begins, or serve ends
	// targets counts the waiters of this node that move their elements to a key, in any database.
	targets map[string]int
	// seen holds consumer seen-times that have not been logged yet. It is nil unless logSeen is running.
	seen map[command.Consumer]int64
}

// queue holds the local and remote waiters of one key, ordered by position.
type queue struct {
	db       int
	key      string
	waiters  list.List // of *Waiter
	kinds    [fsm.Stream + 1]int
	own      int     // local waiters
	starting int     // local waiters in the starting state
	groups   int     // local consumer-group readers, which also react to the key's deletion
	demand   int64   // the elements that all waiters may take together
	taken    int64   // the elements that remote waiters may have taken since this round began: see content.deduct
	skipped  uint64  // times that serve was not scheduled because all local waiters were starting
	examined uint64  // the last round of serve that has chosen among its waiters
	changed  bool    // it is in Queues.changed
	remote   *Waiter // the remote waiter whose grace period was started: see yieldTo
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

// Closed reports whether the node is stopping, in which case no client may block.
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

// Count returns the number of local waiters.
func (q *Queues) Count() int64 { return q.count.Load() }

// Attempting reports whether serve may have attempts in flight.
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

// Enter puts a client of this node into the queues of its keys. It must be called before the first attempt. r is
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
		if w.state == remote {
			k.taken += min(w.what.Takes, math.MaxInt32)
		}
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

// Applied updates the queues from the effects of applied entries, and schedules those whose keys have changed.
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
			if place, gone := e.Takes(e.Left, db, []byte(k.key), fsm.Slot([]byte(k.key))); gone {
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

// Skipped reschedules all queues after a snapshot, which may have changed any key.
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

// producer is a client whose write may have unblocked waiters. Its next call is delayed until the given round of serve
// has finished and the queue's offers up to that round are closed. A nil queue means all queues.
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

// releaseProducers runs at the start of a round, and releases the producers that no longer need to Yield. last is set
// if the round has no work.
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

// AnyProducers reports whether any client may have to Yield.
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

// Yield briefly delays a client's next call while MustYield is true, calling flush first. Redis serves waiters before
// any other command; Yield approximates that by serving them before the producer's own next command.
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

// YieldToMoves delays a client as Yield does, if the waiters being served may move elements to a key that it watches.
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

// readLocally executes reads on this node's state, which may be outdated.
func (q *Queues) readLocally(calls ...fsm.Call) ([]resp.Reply, error) {
	return q.node.Execute(&fsm.Request{
		Calls:   calls,
		Local:   true,
		NoTouch: true,
		Users:   fsm.Unchecked,
	})
}

func (q *Queues) errorReply(err error) resp.Reply { return q.node.ErrorReply(err) }

// CountElsewhere includes the keys of a local client that is blocked on another shard in Keys, until end is called.
func (q *Queues) CountElsewhere(db int, what command.Waiting) (end func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.elsewhere == nil {
		q.elsewhere = map[*command.Waiting]int{}
	}
	q.elsewhere[&what] = db
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.elsewhere, &what)
	}
}

// keysElsewhere counts the keys registered by CountElsewhere. q.mu must be held.
func (q *Queues) keysElsewhere() (all, deletions int) {
	type key struct {
		db   int
		name string
	}
	awaited, grouped := map[key]bool{}, map[key]bool{}
	for what, db := range q.elsewhere {
		for _, name := range what.Keys {
			awaited[key{db, string(name)}] = true
			if what.Group != nil {
				grouped[key{db, string(name)}] = true
			}
		}
	}
	return len(awaited), len(grouped)
}

// WaiterInfo describes a waiter. Tests of the server inspect queues with it.
type WaiterInfo struct {
	Node   uint64 // 0 for this node
	Number uint64
}

// Waiters returns the waiters of a key in their order.
func (q *Queues) Waiters(db int, key string) (all []WaiterInfo) {
	q.mu.Lock()
	defer q.mu.Unlock()
	k := q.queues[db][key]
	if k == nil {
		return nil
	}
	for at := k.waiters.Front(); at != nil; at = at.Next() {
		w := at.Value.(*Waiter)
		info := WaiterInfo{Number: w.number}
		if w.node != nil {
			info.Node = w.node.id
		}
		all = append(all, info)
	}
	return all
}

// SetYieldMax sets the timeout of Yield. Ordering tests raise it so that a scheduling stall cannot change the order.
func (q *Queues) SetYieldMax(d time.Duration) { q.yieldMax.Store(int64(d)) }

// LastNumber returns the number assigned to the most recent local waiter.
func (q *Queues) LastNumber() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.cluster.lastNumber
}

// IsServing reports whether calls of waiters are being attempted.
func (q *Queues) IsServing() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.serving
}
