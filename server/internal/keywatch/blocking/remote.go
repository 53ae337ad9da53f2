package blocking

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
)

// SetGrace sets turn-grace: how long another node has to serve the client whose turn it is, before
// this node serves its own clients. A live node needs one round trip through the log, which takes a few
// milliseconds; the rest is a margin for a busy CPU or disk. After the grace period this node first completes
// a round trip of its own, so that a slow log is not mistaken for a dead node.
func (q *Queues) SetGrace(d time.Duration) { q.grace.Store(int64(d)) }

const (
	// askInterval is the interval between requests for a node's waiter list. After asksMax unanswered requests, the
	// waiters known at the time of the first are dropped. The delay lets a restarted node connect to its peers.
	askInterval = 250 * time.Millisecond
	asksMax     = 4
	// departedMax limits the size of remoteNode.departed.
	departedMax = 1 << 14
)

// cluster orders the waiters of all nodes. The order is not replicated state. Each node derives it from the log, which
// records every attempt, and from broadcasts about clients that started or stopped waiting without a log entry. Nodes
// may disagree, which only affects fairness. Queues.mu guards all fields.
type cluster struct {
	own        map[uint64]*Waiter // of this node, by number
	lastNumber uint64
	nodes      map[uint64]*remoteNode
	// index is the log index of the latest waiter's call, or of the latest position announced by this node.
	index   uint64
	turn    uint64 // the highest that any node has announced: see announce
	asked   bool   // the other nodes were asked since a client began to wait here
	asking  bool   // askStale is going to be called again
	partial bool   // the last waiter list omitted unresponsive routers' waiters
}

// remoteNode is another node with its waiters.
type remoteNode struct {
	id      uint64
	waiters map[uint64]*Waiter // by number
	// departed holds the numbers of waiters that have left, so that a late entry or broadcast cannot revive them.
	departed  map[uint64]bool
	newest    uint64 // the highest index in the position of a waiter that it has broadcast
	listed    uint64 // the log index of its last list of waiters
	run       uint64 // its current run: see runBits
	stale     bool   // its waiter list may be outdated, and must be requested
	staleUpTo uint64 // waiters up to this index may be gone
	asks      int    // unanswered requests for its waiter list
	// unresponsive is set if the node did not serve a client in time, and has logged or announced no call since. No
	// other client waits for such a node.
	unresponsive bool
}

// position orders waiters by the log index of their first call and its offset within the entry. Index 0 means not
// assigned yet. See announce for calls that are not logged.
type position struct{ index, turn uint64 }

func (p position) compare(o position) int {
	if p.index == 0 || o.index == 0 { // an unassigned position sorts after all others
		return -cmp.Compare(p.index, o.index)
	}
	return cmp.Or(cmp.Compare(p.index, o.index), cmp.Compare(p.turn, o.turn))
}

// runBits is the width of the counter in the low bits of a waiter's number. The high bits hold the process start time
// in Unix seconds, which identifies the node's run. Waiters from earlier runs no longer exist.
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

// noteWait processes a log event saying that a client is waiting or has been served.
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
	case n.stale && q.count.Load() == 0: // its departure could go unnoticed, and no local waiter is affected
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

// forget unregisters a removed waiter. A local waiter's departure is broadcast, unless the log already shows that it
// was served.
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

// probe returns a no-op write with which to test that the log is making progress, or nil if no local client is
// currently waiting behind w.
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

// markStale records that the node's waiters up to index may have left unnoticed.
func (n *remoteNode) markStale(index uint64) {
	n.stale = true
	n.staleUpTo = max(n.staleUpTo, index, n.newest)
}

func (n *remoteNode) mayHaveLeft(w *Waiter) bool { return w.position.index <= n.staleUpTo }

// Lost resynchronizes with a node whose broadcasts were lost to silence, a restart or an overflow. Its waiters keep
// their places for now; startGrace detects if the node is dead.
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
			q.remoteNode(m.ID).markStale(q.cluster.index)
		}
	}
	q.askStale()
}

// ask asks a node for its waiters until it has answered.
func (q *Queues) ask(n *remoteNode) {
	n.markStale(q.cluster.index)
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
			n.markStale(q.cluster.index) // it will never say that its clients have left
		}
		if !isMember || n.asks == asksMax {
			q.drop(n, n.mayHaveLeft)
			n.markStale(q.cluster.index) // later waiters are dropped after another asksMax requests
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

// message is a broadcast about the sender's waiters. It is one of four kinds: Left, Ask, Here or Wait.
type message struct {
	Left uint64   `json:",omitempty"` // the waiter with this number has left
	Ask  uint64   `json:",omitempty"` // the node with this id has to list its waiters
	Here *uint64  `json:",omitempty"` // begins the sender's waiter list as of this index
	Run  uint64   `json:",omitempty"` // with Here: see runBits
	Wait []listed `json:",omitempty"` // a batch of waiters
	New  bool     `json:",omitempty"` // Wait holds a newly blocked waiter
}

// listed is a waiter in a message.
type listed struct {
	Number, Index, Turn uint64
	DB                  int
	Keys                [][]byte
	Kind                fsm.Kind
	Needs               int64 `json:",omitempty"`
	Takes               int64
	Group               []byte
}

// isValid reports whether the decoded fields are in range.
func (l *listed) isValid() bool {
	return l.Index > 0 && l.DB >= 0 && l.DB < fsm.Databases && l.Kind <= fsm.Stream && l.Takes > 0
}

func (q *Queues) broadcast(m message) {
	data, err := json.Marshal(m)
	if err != nil { // every value of a message can be encoded
		panic(err)
	}
	q.node.Broadcast(append([]byte{nodeinfo.MessageAboutQueue}, data...))
}

// Heard processes another node's broadcasts in order. It skips undecodable ones, which may come from a newer release.
func (q *Queues) Heard(from uint64, messages [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := q.remoteNode(from)
	unsorted := map[*queue]bool{}
	for _, data := range messages {
		var m message
		if json.Unmarshal(data, &m) != nil {
			continue
		}
		switch {
		case m.Left != 0:
			q.noteDeparture(n, m.Left)
		case m.Ask == q.nodeID:
			q.list()
		case m.Here != nil:
			q.noteRun(n, m.Run)
			q.drop(n, func(w *Waiter) bool { return w.position.index <= *m.Here })
			n.listed = *m.Here
			n.stale = false
			n.asks = 0
		}
		for i := range m.Wait {
			switch w := q.enterListed(n, &m.Wait[i]); {
			case w == nil:
			case m.New:
				n.unresponsive = false
				q.moveIntoPlace(w)
			default:
				for _, p := range w.places {
					unsorted[p.queue] = true
				}
			}
		}
	}
	for k := range unsorted {
		k.sort()
	}
}

func (q *Queues) noteDeparture(n *remoteNode, number uint64) {
	if w := n.waiters[number]; w != nil {
		q.remove(w)
	}
	if len(n.departed) >= departedMax {
		clear(n.departed)
	}
	n.departed[number] = true
}

// enterListed puts a waiter at the end of its queues. It returns nil if the waiter is known already, or is gone.
func (q *Queues) enterListed(n *remoteNode, l *listed) *Waiter {
	if !l.isValid() || n.waiters[l.Number] != nil || n.departed[l.Number] {
		return nil
	}
	n.newest = max(n.newest, l.Index)
	q.cluster.turn = max(q.cluster.turn, l.Turn)
	w := &Waiter{
		node:     n,
		number:   l.Number,
		position: position{l.Index, l.Turn},
		what:     command.Waiting{Keys: l.Keys, Kind: l.Kind, Needs: l.Needs, Takes: l.Takes, Group: l.Group},
	}
	q.enterRemote(w, l.DB)
	return w
}

// sort orders the queue's waiters by position.
func (k *queue) sort() {
	all := make([]place, 0, k.waiters.Len())
	for at := k.waiters.Front(); at != nil; at = at.Next() {
		all = append(all, place{queue: k, at: at})
	}
	slices.SortStableFunc(all, func(x, y place) int {
		return x.at.Value.(*Waiter).position.compare(y.at.Value.(*Waiter).position)
	})
	for _, p := range all {
		k.waiters.MoveToBack(p.at)
	}
}

// listedMax is the maximum number of waiters per message.
const listedMax = 64

// list broadcasts the waiters of this node.
func (q *Queues) list() {
	q.cluster.partial = len(q.overdue) > 0
	q.broadcast(message{Here: &q.cluster.index, Run: q.cluster.lastNumber >> runBits})
	var some []listed
	for _, w := range q.cluster.own {
		if w.position.index == 0 || w.answered || q.isUnresponsive(w) {
			continue
		}
		some = append(some, w.describe())
		if len(some) == listedMax {
			q.broadcast(message{Wait: some})
			some = nil
		}
	}
	if len(some) > 0 {
		q.broadcast(message{Wait: some})
	}
}

// describe returns the wire form of a local waiter.
func (w *Waiter) describe() listed {
	l := listed{
		Number: w.number,
		Index:  w.position.index,
		Turn:   w.position.turn,
		Kind:   w.what.Kind,
		Needs:  w.what.Needs,
		Takes:  w.what.Takes,
		Group:  w.what.Group,
	}
	for _, p := range w.places {
		l.DB = p.queue.db
		l.Keys = append(l.Keys, []byte(p.queue.key))
	}
	return l
}
