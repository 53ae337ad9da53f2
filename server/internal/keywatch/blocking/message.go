package blocking

import (
	"encoding/json"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
)

// message is a broadcast about the sender's waiters. It is one of four kinds: Left, Ask, Here or Wait.
type message struct {
	Left uint64   `json:",omitempty"` // the waiter with this number has left
	Ask  uint64   `json:",omitempty"` // the node with this id has to list its waiters
	Here *uint64  `json:",omitempty"` // the waiters that the sender has as of this index follow
	Run  uint64   `json:",omitempty"` // with Here: see runBits
	Wait []listed `json:",omitempty"` // some of them
	New  bool     `json:",omitempty"` // Wait has one that has just begun to wait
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

// sort puts a queue into the order of the positions.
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
		l.DB, l.Keys = p.queue.db, append(l.Keys, []byte(p.queue.key))
	}
	return l
}
