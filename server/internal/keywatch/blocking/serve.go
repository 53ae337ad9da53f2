package blocking

import (
	"cmp"
	"errors"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
)

// serve runs rounds of attempts until no queue is scheduled. Changes that arrive while a request is in flight are
// batched into the next round. At most one goroutine runs it.
func (q *Queues) serve() {
	for {
		q.attempts.Store(false)
		q.awaitUnpaused()
		queues := q.nextRound()
		if queues == nil {
			return
		}
		found, err := q.peek(queues, q.groupsOf(queues))
		var batch []*Waiter
		if err == nil {
			batch = q.choose(queues, found)
			if len(batch) == 0 {
				continue
			}
			err = q.attemptBatch(batch)
		}
		if err != nil {
			q.retryLater(queues, err)
		}
	}
}

// awaitUnpaused waits for the end of CLIENT PAUSE. A pause that begins afterwards waits until Attempting is false
// again.
func (q *Queues) awaitUnpaused() {
	for q.attempts.Store(true); q.node.Paused() && q.ctx.Err() == nil; q.attempts.Store(true) {
		q.attempts.Store(false)
		q.mu.Lock()
		q.withdrawOffers(true) // a permission would be outdated by the end of the pause
		q.mu.Unlock()
		q.node.AwaitUnpaused()
	}
}

// nextRound takes the queues that have to be examined. A nil result ends serve.
func (q *Queues) nextRound() []*queue {
	q.mu.Lock()
	defer q.mu.Unlock()
	queues := q.changed
	q.changed = nil
	for _, k := range queues {
		k.changed = false
		k.taken = 0
	}
	end := len(queues) == 0 || q.Closed() // q.closed is set later than awaitUnpaused gives up
	q.rounds++
	q.releaseProducers(end)
	if end {
		q.attempts.Store(false)
		q.serving = false
		return nil
	}
	return queues
}

// retryLater examines queues again after retryDelay, or ends the waits in them if the error is not temporary.
func (q *Queues) retryLater(queues []*queue, err error) {
	q.mu.Lock()
	for _, k := range queues {
		if isTemporary(err) {
			q.schedule(k)
		} else {
			q.finishAll(k, q.node.ErrorReply(err))
		}
	}
	q.mu.Unlock()
	await.Sleep(q.ctx, retryDelay)
}

// content describes the value at a key.
type content struct {
	kind   fsm.Kind
	count  int64            // elements of a list or a sorted set
	groups map[string]int64 // new entries that no waiter has been chosen for: see command.PeekCall
	// released marks the groups with an entry released by XNACK, until a waiter is chosen to claim it.
	released map[string]bool
}

// deduct discounts the elements of remote waiters that left the queue during the peek. They no longer hold a place, so
// their elements would be assigned twice, and later local waiters would overtake earlier remote ones. Deducting too
// much is harmless, because each departure schedules another round.
func (c *content) deduct(taken int64) {
	c.count -= taken
	for name := range c.groups {
		c.groups[name] -= taken
	}
}

// has reports whether w could be served, given the number of remaining elements.
func (c *content) has(w *Waiter, remaining int64) bool {
	if w.what.Group != nil {
		return w.claimable || w.what.Claims && c.released[string(w.what.Group)] || c.groups[string(w.what.Group)] > 0
	}
	return c.kind == w.what.Kind && remaining >= max(w.what.Needs, 1)
}

// peek reads the contents of the keys of the queues from this node's state, which includes all changes
// reported to Applied. The result is a hint: another client may take an element first, and only the attempt in the
// log decides. groups has the consumer groups to look at for each queue.
func (q *Queues) peek(queues []*queue, groups [][]string) ([]content, error) {
	req := &fsm.Request{Local: true, NoTouch: true, Users: fsm.Unchecked}
	for i, k := range queues {
		req.Calls = append(req.Calls, command.PeekCall(k.db, k.key, nil))
		for _, name := range groups[i] {
			req.Calls = append(req.Calls, command.PeekCall(k.db, k.key, []byte(name)))
		}
	}
	replies, err := q.node.Execute(req)
	if err != nil {
		return nil, err
	}
	all := make([]content, len(queues))
	for i, k := range queues {
		if replies[0].IsError() { // the slot is not served
			q.mu.Lock()
			q.dismiss(k, replies[0])
			q.mu.Unlock()
			replies = replies[1+len(groups[i]):]
			continue
		}
		all[i] = contentOf(replies[0])
		replies = replies[1:]
		if len(groups[i]) > 0 {
			all[i].groups, all[i].released = map[string]int64{}, map[string]bool{}
		}
		for _, name := range groups[i] {
			all[i].groups[name], all[i].released[name] = replies[0].Elems[1].Int, replies[0].Elems[2].Int > 0
			replies = replies[1:]
		}
	}
	return all, nil
}

// groupsOf returns for each queue the consumer groups that clients of this node read in.
func (q *Queues) groupsOf(queues []*queue) [][]string {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := make([][]string, len(queues))
	for i, k := range queues {
		if k.groups == 0 {
			continue
		}
		seen := map[string]bool{}
		for at := k.waiters.Front(); at != nil; at = at.Next() {
			w := at.Value.(*Waiter)
			if group := w.what.Group; group != nil && w.client != nil && !seen[string(group)] {
				seen[string(group)] = true
				all[i] = append(all[i], string(group))
			}
		}
	}
	return all
}

const (
	// inTurnMax is the largest number of elements that are handed out in strict order across nodes. Strict order costs
	// a commit round whenever the next waiter is on a different node. Above the limit, nodes attempt their calls
	// concurrently: the same waiters are served, but log order decides who gets which element.
	inTurnMax = 32
	// batchCallsMax and batchBytesMax limit the calls that are attempted in one request.
	batchCallsMax = 4096
	batchBytesMax = 1 << 20
)

// choose returns the waiters whose calls should be attempted, ordered by queue and then by place in the queue.
func (q *Queues) choose(queues []*queue, contents []content) []*Waiter {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := batch{queues: q}
	for i, k := range queues {
		before := len(b.waiters)
		first := b.addFrom(k, &contents[i])
		if k.own == len(b.waiters)-before { // no client of this node is kept waiting
			first = nil
		}
		q.yieldTo(k, first)
	}
	q.withdrawOffers(false)
	return b.waiters
}

type batch struct {
	queues  *Queues
	waiters []*Waiter
	bytes   int
}

// addFrom adds the local waiters of k whose turn has come. It returns the first remote waiter for which it reserved an
// element.
func (b *batch) addFrom(k *queue, c *content) (first *Waiter) {
	q := b.queues
	k.examined = q.rounds
	c.deduct(k.taken)
	remaining := c.count
	held := false                                  // a waiter ahead has yet to accept its offer
	shared := k.groups > 0 || c.kind == fsm.Stream // one entry may be for several readers
	for at := k.waiters.Front(); at != nil && (remaining > 0 || shared); at = at.Next() {
		w := at.Value.(*Waiter)
		switch {
		case w.state == attempting, q.offers[w] != nil && q.offers[w].queue != k:
		case w.what.Takes == 0: // XREAD: see Waiter.readAgain
			if c.kind == w.what.Kind {
				w.newEntries = true
				w.parking.Wake()
			}
		case !c.has(w, remaining):
		case w.state == remote:
			if !w.node.unresponsive {
				remaining = c.reserve(w, remaining)
				first = cmp.Or(first, w)
			}
		case w.state == starting:
			w.missedTurn = true
			remaining = 0 // its first attempt decides what those behind it get
		case len(b.waiters) == batchCallsMax || b.bytes > batchBytesMax:
			q.schedule(k)
		case q.isUnresponsive(w):
			q.offerTurn(w, k)
		default:
			remaining = c.assign(w, remaining)
			q.offerTurn(w, k)
			held = held || q.needsPermission(w)
			if !held {
				b.add(w, k.db)
			}
		}
	}
	return first
}

func (b *batch) add(w *Waiter, db int) {
	if w.what.Target != nil && b.queues.queues[db][string(w.what.Target)] != nil {
		b.queues.chained = true
	}
	w.state = attempting
	w.claimable = false
	b.waiters = append(b.waiters, w)
	b.bytes += callBytes(&w.call)
}

// assign deducts what a waiter of this node will take, and returns how many elements remain.
func (c *content) assign(w *Waiter, remaining int64) int64 {
	if group := string(w.what.Group); w.what.Claims && c.released[group] {
		c.released[group] = false
	} else if w.what.Group != nil && !w.claimable {
		c.groups[group]--
	}
	return remaining - w.what.Takes
}

// reserve sets aside the elements that a remote waiter may take, and returns how many remain for later waiters.
func (c *content) reserve(w *Waiter, remaining int64) int64 {
	switch group := string(w.what.Group); {
	case w.what.Group == nil && c.count > inTurnMax:
		return remaining - w.what.Takes
	case w.what.Group == nil:
		return 0
	case c.groups[group] > inTurnMax:
		c.groups[group]--
	default:
		c.groups[group] = 0
	}
	return remaining
}

func callBytes(c *fsm.Call) (bytes int) {
	for _, arg := range c.Args {
		bytes += len(arg)
	}
	return bytes
}

// attemptBatch executes the waiters' calls as one request and delivers the replies. It returns only retryable errors;
// other errors become replies.
func (q *Queues) attemptBatch(batch []*Waiter) error {
	users := q.node.CurrentUsers()
	batch = q.refuse(batch, users)
	if len(batch) == 0 {
		return nil
	}
	req := &fsm.Request{Calls: make([]fsm.Call, len(batch)), Users: users.Version, SkipHeld: true}
	for i, w := range batch {
		req.Calls[i] = w.call
	}
	req.Abandoned = func() bool { return slices.ContainsFunc(batch, (*Waiter).isOver) }
	// Setting Room lets large replies end the request early: see fsm.Request.LeaveRest.
	req.Room = func(_, _ int64) bool { return true }
	if len(batch) == 1 {
		req.Client = batch[0].client.ID()
		req.NoTouch = batch[0].client.NoTouch()
	}
	replies, err := q.node.Execute(req)
	again := err != nil && isTemporary(err)
	switch {
	case errors.Is(err, nodeinfo.ErrLocked): // the calls that were not held have replies
	case again:
		replies = slices.Repeat([]resp.Reply{resp.Nil}, len(batch))
	case err != nil:
		replies = slices.Repeat([]resp.Reply{q.node.ErrorReply(err)}, len(batch))
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, w := range batch {
		if fsm.LackedRoom(&replies[i]) > 0 {
			replies[i] = resp.Nil
			q.scheduleAll(w)
		}
		switch {
		case w.state == done: // its client has disconnected meanwhile
			replies[i].Drop()
		case !replies[i].IsNull():
			q.finish(w, replies[i])
		case w.expired:
			q.finish(w, w.reply)
		case q.closed:
			q.finish(w, Stopped)
		default:
			w.state = waiting
			q.closeOffer(w)
		}
	}
	if again {
		return err
	}
	return nil
}

// isOver reports whether the call must no longer be proposed. The rest of its batch is then retried without it.
func (w *Waiter) isOver() bool { return w.over.Load() }

// refuse fails the waiters whose ACL permissions were revoked, and returns the rest.
func (q *Queues) refuse(batch []*Waiter, users *acl.Users) []*Waiter {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.DeleteFunc(batch, func(w *Waiter) bool {
		refusal := w.client.Refusal(w.call, users)
		if refusal.IsError() && w.state != done {
			w.refused = true
			q.finish(w, refusal)
		}
		return refusal.IsError()
	})
}
