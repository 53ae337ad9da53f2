package blocking

import "time"

// Router is the node of another shard on whose behalf a proxied session waits here. Only the session's goroutine calls
// its methods.
//
// Only the router knows whether the client is still connected, so popping for a frozen or partitioned router would lose
// the element. Conversely, a router that loses its connection to this node could not tell whether the call had popped,
// and would have to return UNCERTAIN to a worker that was merely idle.
//
// Each attempt therefore requires fresh permission from the router. The router treats the call as a write in flight
// only from granting permission until the reply or the next Waits. At any other time it may drop the session and resume
// the wait on another node.
//
//  1. When an element is due to a routed waiter, serve opens an offer instead of attempting the call. Later waiters
//     also receive offers, but are not attempted ahead of it.
//  2. The waiter's session sends the offer, and blocks until the router accepts or disconnects.
//  3. The next round of serve attempts the call, or withdraws the offer if the element is gone.
//  4. If the call is still unanswered, the session tells the router that it is waiting again.
//
// A router that ignores an offer for turn-grace counts as unresponsive until it answers. Its waiters keep their places,
// but receive no further offers and reserve no elements. The first attempt also requires permission, which the router
// of a busy worker sends along with the call.
type Router interface {
	// ID identifies the node. It is 0 for a node that expects attempts without offers.
	ID() uint64
	// Offer requests permission for one attempt. It returns false if the client or its node is gone.
	Offer() bool
	// Waits notifies the router that the call consumed nothing and is waiting with these arguments. If sawEmpty is set,
	// the call may time out.
	Waits(args [][]byte, sawEmpty bool)
}

// offer is the turn of a routed waiter at one key. The lock of Queues guards it.
type offer struct {
	queue           *queue
	opened, renewed uint64 // rounds of serve
	accepted        bool
}

// isUnresponsive reports whether w should be skipped because its node or router has stopped answering.
func (q *Queues) isUnresponsive(w *Waiter) bool {
	if w.state == remote {
		return w.node.unresponsive
	}
	return q.overdue[w.routerID] > 0 && q.needsPermission(w)
}

func (q *Queues) needsPermission(w *Waiter) bool {
	return w.routerID != 0 && (q.offers[w] == nil || !q.offers[w].accepted)
}

// offerTurn renews the offer to a waiter, or opens one if its router can answer.
func (q *Queues) offerTurn(w *Waiter, k *queue) {
	if o := q.offers[w]; o != nil {
		o.renewed = q.rounds
	} else if w.routerID != 0 && !q.isUnresponsive(w) {
		q.offers[w] = &offer{queue: k, opened: q.rounds, renewed: q.rounds}
		w.parking.Wake()
	}
}

// closeOffer ends the offer to a waiter, if it has one.
func (q *Queues) closeOffer(w *Waiter) {
	if q.offers[w] != nil {
		delete(q.offers, w)
		w.parking.Wake()
		q.startServing() // releases the producers that have yielded to it
	}
}

// withdrawOffers closes the offers for which this round has found no element, or all of them.
func (q *Queues) withdrawOffers(all bool) {
	for w, o := range q.offers {
		if all || o.renewed < o.queue.examined {
			q.closeOffer(w)
			q.scheduleAll(w) // its other keys have passed it over meanwhile
		}
	}
}

// passOffer sends an offer to the router and waits for the answer. It returns false if the client has disconnected.
func (w *Waiter) passOffer(o *offer) bool {
	q := w.queues
	var answered, overdue bool
	grace := time.AfterFunc(time.Duration(q.grace.Load()), func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if !answered {
			overdue = true
			q.overdue[w.routerID]++
			q.scheduleAll(w)
		}
	})
	accepted := w.router.Offer()
	grace.Stop()

	q.mu.Lock()
	defer q.mu.Unlock()
	answered = true
	if overdue {
		q.noteLateAnswer(w.routerID)
	}
	o.accepted = accepted
	q.scheduleAll(w)
	return accepted
}

// noteLateAnswer records the answer to an overdue offer. Once none is overdue, it reschedules the router's waiters.
func (q *Queues) noteLateAnswer(router uint64) {
	q.overdue[router]--
	if q.overdue[router] > 0 {
		return
	}
	delete(q.overdue, router)
	for _, w := range q.cluster.own {
		if w.routerID == router {
			q.scheduleAll(w)
		}
	}
	if q.cluster.partial {
		q.list()
	}
}

// updateRouter sends pending offers and wait notices to the router. It returns false if the client has disconnected.
func (w *Waiter) updateRouter() bool {
	for q := w.queues; w.router != nil; {
		q.mu.Lock()
		o := q.offers[w]
		idle := w.state != done && (o == nil || !o.accepted)
		q.mu.Unlock()
		if idle && !w.toldWaiting {
			w.toldWaiting = true
			w.router.Waits(w.Args(), w.sawEmpty)
		}
		if !idle || o == nil {
			break
		}
		w.toldWaiting = false
		if !w.passOffer(o) {
			return false
		}
	}
	return true
}
