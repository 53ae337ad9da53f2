package blocking

import (
	"cmp"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
)

// SetGrace sets turn-grace: how long another node has to serve the client whose turn it is, before
// this node serves its own clients. A live node needs one round trip through the log, which takes a few
// milliseconds; the rest is a margin for a busy processor or disk. After the grace period this node first completes
// a round trip of its own, so that a slow log is not mistaken for a dead node.
func (q *Queues) SetGrace(d time.Duration) { q.grace.Store(int64(d)) }

const (
	// askInterval is how often a node is asked again for its waiters. After asksMax questions without an
	// answer, the waiters that it had at the first one are dropped. A node that has just started needs that
	// time until it is connected with all others.
	askInterval = 250 * time.Millisecond
	asksMax     = 4
	// departedMax is how many clients of another node are remembered that wait no more.
	departedMax = 1 << 14
)

// cluster puts the waiters of all nodes into one order. The order is not part of the replicated state. Every node
// derives it from the log, which records each call that was attempted, and from the messages in which nodes report
// clients that have begun to wait without an attempt, or have left without a reply from the log. The order only decides
// whose call is attempted next. If it is wrong, a call is attempted out of turn or finds nothing, but the log alone
// decides what a call takes. The lock of Queues guards it.
type cluster struct {
	own        map[uint64]*Waiter // of this node, by number
	lastNumber uint64
	nodes      map[uint64]*remoteNode
	// Of the last entry with the call of a waiter, or of the last position that this node has announced.
	index   uint64
	turn    uint64 // the highest that any node has announced: see announce
	asked   bool   // the other nodes were asked since a client began to wait here
	asking  bool   // askStale is going to be called again
	partial bool   // the last list of waiters lacks those of unresponsive routers
}

// remoteNode is another node with its waiters.
type remoteNode struct {
	id      uint64
	waiters map[uint64]*Waiter // by number
	// numbers of clients that wait no more; the log or a broadcast may yet say that they wait
	departed map[uint64]bool
	newest   uint64 // the highest index in the position of a waiter that it has broadcast
	listed   uint64 // the log index of its last list of waiters
	run      uint64 // its current run: see runBits
	stale    bool   // its waiters may have changed without this node knowing: it is asked
	doubted  uint64 // waiters up to this index may be gone
	asks     int    // questions without an answer
	// unresponsive is set if the node did not serve a client in time, and has logged or announced no call since. No
	// other client waits for such a node.
	unresponsive bool
}

// position is where the log has the first call of a waiter: the entry, and the call in it. Index 0: nowhere
// yet. For a call that was not logged, see announce.
type position struct{ index, turn uint64 }

func (p position) compare(o position) int {
	if p.index == 0 || o.index == 0 { // an unassigned position sorts after all others
		return -cmp.Compare(p.index, o.index)
	}
	return cmp.Or(cmp.Compare(p.index, o.index), cmp.Compare(p.turn, o.turn))
}

// runBits is the number of low bits of a waiter's number that are a counter. The bits above have the start time of
// the node's process, in Unix seconds, which identifies its run. Waiters of earlier runs are gone.
const runBits = 32

func newCluster() cluster {
	return cluster{
		own:        map[uint64]*Waiter{},
		nodes:      map[uint64]*remoteNode{},
		lastNumber: uint64(time.Now().Unix()) << runBits,
	}
}

func (q *Queues) remoteNode(id uint64) *remoteNode {
	n := q.cluster.nodes[id]
	if n == nil {
		n = &remoteNode{id: id, waiters: map[uint64]*Waiter{}, departed: map[uint64]bool{}}
		q.cluster.nodes[id] = n
	}
	return n
}

// noteWait learns from the log that a client waits, or was answered.
func (q *Queues) noteWait(e *fsm.WaitEvent) {
	q.cluster.index = max(q.cluster.index, e.Index)
	if e.Node == q.nodeID {
		q.noteOwnWait(e)
		return
	}
	n := q.remoteNode(e.Node)
	q.noteRun(n, e.Number>>runBits)
	if e.Number>>runBits < n.run {
		return
	}
	n.unresponsive = false
	w := n.waiters[e.Number]
	departed := n.departed[e.Number]
	switch {
	case !e.Waiting:
		q.noteDeparture(n, e.Number)
	case n.stale && q.count.Load() == 0: // nothing says when it leaves, and nobody here needs to know it
	case w == nil && !departed && e.Index > n.listed:
		w = &Waiter{
			node:     n,
			number:   e.Number,
			position: position{e.Index, e.Turn},
			what: command.Waiting{
				Keys:  e.Keys,
				Kind:  e.Kind,
				Needs: e.Needs,
				Takes: e.Takes,
				Group: slices.Clone(e.Group),
			},
		}
		q.enterRemote(w, e.DB)
		q.moveIntoPlace(w)
	}
}

// noteOwnWait is noteWait for a client of this node.
func (q *Queues) noteOwnWait(e *fsm.WaitEvent) {
	w := q.cluster.own[e.Number]
	switch {
	case w == nil && e.Waiting: // it has left, or was of an earlier run
		q.broadcast(message{Left: e.Number})
	case w == nil:
	case !e.Waiting:
		w.answered = true
	case w.position.index == 0:
		w.position = position{e.Index, e.Turn}
		q.moveIntoPlace(w)
	}
}

// noteRun drops the waiters of earlier runs of a node.
func (q *Queues) noteRun(n *remoteNode, run uint64) {
	if run > n.run {
		n.run = run
		q.drop(n, func(w *Waiter) bool { return w.number>>runBits < run })
	}
}

func (q *Queues) enterRemote(w *Waiter, db int) {
	w.state = remote
	w.node.waiters[w.number] = w
	q.insert(w, db)
	w.what.Keys = nil
}

// forget is called when a waiter is removed. If it is one of this node and the log does not say that it was
// answered, the other nodes are told.
func (q *Queues) forget(w *Waiter) {
	if w.client == nil {
		delete(w.node.waiters, w.number)
		return
	}
	q.count.Add(-1)
	delete(q.cluster.own, w.number)
	if w.position.index != 0 && !w.answered {
		q.broadcast(message{Left: w.number})
	}
}

// yieldTo notes that the clients of this node have to wait until another node has served w, which is ahead of them.
// A nil w means that they need not wait.
func (q *Queues) yieldTo(k *queue, w *Waiter) {
	if k.remote == w {
		return
	}
	k.remote = w
	if w != nil {
		q.startGrace(k, w)
	}
}

// startGrace gives another node time to serve its waiter. Afterwards the clients of this node are served.
func (q *Queues) startGrace(k *queue, w *Waiter) {
	term := q.node.View().Term
	time.AfterFunc(time.Duration(q.grace.Load()), func() {
		probe := q.probe(k, w)
		if probe == nil {
			return
		}
		_, err := q.node.Execute(&fsm.Request{Calls: []fsm.Call{*probe}, Users: fsm.Unchecked})
		view := q.node.View()
		q.mu.Lock()
		defer q.mu.Unlock()
		switch {
		case k.remote != w || q.closed:
		case err != nil || view.Term != term || view.Leader == 0: // the other node had to wait for a leader as well
			q.startGrace(k, w)
		default:
			q.log.Warn("a node did not serve its waiting clients in time: those of other nodes are served first",
				zap.Uint64("node", w.node.id))
			k.remote = nil
			w.node.unresponsive = true
			q.ask(w.node) // its clients may be gone
			for _, other := range w.node.waiters {
				q.scheduleAll(other)
			}
		}
	})
}

// probe returns a call that goes through the log and changes nothing. It is nil if no client of this node
// waits for the other one any more.
func (q *Queues) probe(k *queue, w *Waiter) *fsm.Call {
	q.mu.Lock()
	defer q.mu.Unlock()
	if k.remote != w || q.closed {
		return nil
	}
	busy := false
	for at := k.waiters.Front(); at != nil; at = at.Next() {
		own := at.Value.(*Waiter)
		if own.client == nil || own.what.Takes == 0 {
			continue
		}
		if own.state == waiting {
			call := command.LineUpCall(command.WaitingCall(own.call), q.nodeID, 0)
			return &call
		}
		busy = true
	}
	k.remote = nil
	if busy { // its call is being attempted, and it may have to wait afterwards
		q.yieldTo(k, w)
	}
	return nil
}

// drop removes waiters of another node that are gone.
func (q *Queues) drop(n *remoteNode, gone func(*Waiter) bool) {
	for _, w := range n.waiters {
		if gone(w) {
			q.remove(w)
		}
	}
	clear(n.departed)
}

// doubt notes that the waiters which a node had at an index may be gone.
func (n *remoteNode) doubt(index uint64) {
	n.stale = true
	n.doubted = max(n.doubted, index, n.newest)
}

func (n *remoteNode) isDoubted(w *Waiter) bool { return w.position.index <= n.doubted }

// Lost learns that messages of another node were lost, because it is silent, has restarted, or sent too many.
// Its waiters stay in their queues. If it is dead, startGrace finds out.
func (q *Queues) Lost(id uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if id != 0 { // 0: this node is cut off, and gets a call for each of the others as well
		q.ask(q.remoteNode(id))
	}
}

// askOnce asks all other nodes for their waiters when the first client begins to wait on this node. What this node
// knows may be outdated, because it may have replayed the log long after the fact.
func (q *Queues) askOnce() {
	if !q.cluster.asked {
		q.cluster.asked = true
		q.askAll()
	}
}

func (q *Queues) askAll() {
	for _, m := range q.node.Members() {
		if !m.Self {
			q.remoteNode(m.ID).doubt(q.cluster.index)
		}
	}
	q.askStale()
}

// ask asks a node for its waiters until it has answered.
func (q *Queues) ask(n *remoteNode) {
	n.doubt(q.cluster.index)
	q.askStale()
}

// askStale asks the nodes that have not answered, as long as clients wait here.
func (q *Queues) askStale() {
	if q.cluster.asking || q.closed {
		return
	}
	if q.count.Load() == 0 {
		q.cluster.asked = false // the next client that waits asks again
		for _, n := range q.cluster.nodes {
			if n.stale {
				q.drop(n, func(*Waiter) bool { return true })
			}
		}
		return
	}
	members := q.node.Members()
	for id, n := range q.cluster.nodes {
		isMember := slices.ContainsFunc(members, func(m nodeinfo.Member) bool { return m.ID == id })
		if !isMember {
			n.doubt(q.cluster.index) // it will never say that its clients have left
		}
		if !isMember || n.asks == asksMax {
			q.drop(n, n.isDoubted)
			n.doubt(q.cluster.index) // later waiters are dropped after another asksMax requests
		}
		switch {
		case !isMember:
			delete(q.cluster.nodes, id)
		case n.stale:
			q.broadcast(message{Ask: id})
			n.asks = n.asks%asksMax + 1
			q.cluster.asking = true
		}
	}
	if q.cluster.asking {
		time.AfterFunc(askInterval, func() {
			q.mu.Lock()
			defer q.mu.Unlock()
			q.cluster.asking = false
			q.askStale()
		})
	}
}
