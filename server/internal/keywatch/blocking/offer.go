package blocking

import "time"

// The client of another shard waits here through a proxied session, but only its own node, the router, knows whether
// it is still there. A pop for a router that is frozen or cut off would lose the element. And a router that loses this
// node could not tell whether the call has popped, so it would have to answer UNCERTAIN to a worker that only waits.
//
// The invariant is that each attempt of a routed call needs a fresh permission from its router. The router treats the
// call as a write only from its permission until the reply or the next Router.Waits. At all other times it may drop
// the session, and continue the wait at another node.
//
//  1. serve finds an element that is due to a routed waiter, and opens an offer instead of attempting the call. The
//     waiters behind it get their offers too, but none of them is attempted before it.
//  2. The waiter's session passes the offer on, and blocks until the router accepts it or is gone.
//  3. The next round of serve attempts the call, or withdraws the offer if the element is no longer there.
//  4. Unless the call has a reply now, the session tells the router that it waits again.
//
// A router that leaves an offer unanswered for turn-grace is unresponsive until it answers. Its waiters keep their
// places, but get no further offers, and no element is reserved for them. A first attempt needs a permission too, which
// a busy worker's router sends along with the call.

// Router is the node of another shard whose client waits here. Only the goroutine of the session calls its methods.
type Router interface {
	// ID identifies the node. It is 0 for a node that expects attempts without offers.
	ID() uint64
	// Offer asks for the permission to make one attempt. It returns false if the client or its node has gone.
	Offer() bool
	// Waits says that the call has taken nothing, and continues with these arguments. sawEmpty says that it may time
	// out.
	Waits(args [][]byte, sawEmpty bool)
}

// offer is the turn of a routed waiter at one key. The lock of Queues guards it.
type offer struct {
	queue           *queue
	opened, renewed uint64 // rounds of serve
	accepted        bool
}

// isUnresponsive reports whether no client should wait for the node of the waiter.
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

// passOffer has the router answer an offer, and returns false if the client has gone.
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

// noteLateAnswer gives the waiters of a router their turns again once none of its offers is overdue.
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

// attendRouter keeps the router informed until there is nothing to tell it. It returns false if the client has gone.
func (w *Waiter) attendRouter() bool {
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
