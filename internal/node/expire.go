package node

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/resp"
)

const (
	// expireEvery is how often the leader looks for expired keys.
	expireEvery = 100 * time.Millisecond
	// sweepMax is how many expired keys one log entry deletes at most.
	sweepMax = "512"
)

// sweep logs the time and deletes keys that have expired by it. It returns whether there were any.
func (n *Node) sweep() (found bool, err error) {
	req := &fsm.Request{Calls: []fsm.Call{{Args: [][]byte{[]byte("SWEEPEXPIRED"), []byte(sweepMax)}}},
		Users: fsm.Unchecked, Replies: make([]resp.Reply, 1)}
	err = n.write(req)
	return err == nil && len(req.Replies) > 0 && req.Replies[0].Int > 0, err
}

// expireDue says whether there are expired keys.
func (n *Node) expireDue() bool {
	now, known := n.group.LogTime()
	return known && n.state.ExpireDue(now)
}

// expire deletes expired keys while this node leads.
func (n *Node) expire() {
	defer n.stopped.Done()
	for range n.every(expireEvery) {
		start := time.Now()
		for n.Leading() && n.expireDue() && n.ctx.Err() == nil {
			if found, _ := n.sweep(); !found {
				break // the next tick goes on, or the next leader
			}
		}
		n.timings.since(command.EventExpire, start)
	}
}
