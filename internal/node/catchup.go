package node

import (
	"sync/atomic"
	"time"
)

const (
	// settleTime is how long a node that has started may take to catch up before another one serves its clients.
	settleTime = time.Second
	settleLook = 5 * time.Millisecond
	// catchUpLook is how often a node that is behind looks whether it still is, to begin other work.
	catchUpLook = 100 * time.Millisecond
	// muchLag is how many entries take a node longer than settleTime, more or less. Under writes it always lacks a few.
	muchLag = 2000
)

// catchUp is how far a node has come since its start.
type catchUp struct {
	started chan struct{} // see Started
	goal    atomic.Uint64 // what was committed when the leader was last asked
	settled atomic.Bool   // the node was up to date
}

// noteLag notes how long it took to apply what was committed. Once that was short, the node has caught up.
func (c *catchUp) noteLag(took time.Duration) {
	if took < settleTime {
		c.settled.Store(true)
	}
}

// awaitStart closes started.
func (n *Node) awaitStart() {
	defer n.stopped.Done()
	defer close(n.catchUp.started)
	begun := n.clock()
	for range n.every(settleLook) {
		passed := n.clock() - begun
		if n.catchUp.settled.Load() || passed > settleTime {
			return
		}
		goal := n.catchUp.goal.Load()
		lacks := n.group.Lacks(goal)
		switch reached, known := n.reachesPeers(); {
		case !known:
		case !reached && !lacks: // there is nobody to catch up with
			return
		case reached && n.group.Lag(goal) > muchLag && passed > settleTime/4: // others can serve the clients
			return
		}
	}
}

// reachesPeers says whether another member can be reached, and whether that is known yet.
func (n *Node) reachesPeers() (reached, known bool) {
	known = true
	for _, p := range n.group.Peers() {
		reached = reached || p.Up
		known = known && (p.Up || p.Unreached != "")
	}
	return reached, known || reached
}

// Started returns a channel that is closed when the node has caught up for the first time, or knows that it will take
// longer. That is after a second at the latest.
func (n *Node) Started() <-chan struct{} { return n.catchUp.started }

// Behind says whether another node should serve the clients: this one lacks acknowledged writes, after Started, or
// later for longer than a request may wait.
func (n *Node) Behind() bool {
	c := &n.catchUp
	select {
	case <-c.started:
	default:
		return false
	}
	return n.group.Lacks(c.goal.Load()) && (!c.settled.Load() || n.Staleness() > n.cfg.RequestTimeout)
}

// Loading says whether the node is behind and has not been up to date since its start.
func (n *Node) Loading() bool { return !n.catchUp.settled.Load() && n.Behind() }

// awaitCaughtUp waits until the node is not behind its cluster, or closes.
func (n *Node) awaitCaughtUp() {
	select {
	case <-n.Started():
	case <-n.ctx.Done():
	}
	for range n.every(catchUpLook) {
		if !n.Loading() {
			return
		}
	}
}

// warm fills the cache of a new machine. Until the node has caught up, that would take the disk from what it applies.
func (n *Node) warm() {
	defer n.stopped.Done()
	for {
		select {
		case <-n.state.cold:
		case <-n.ctx.Done():
			return
		}
		n.awaitCaughtUp()
		if n.ctx.Err() != nil {
			return
		}
		go n.state.WarmCache() // Close does not wait for it: closing the machine, which comes later, ends it
	}
}

// warmInfos lets the state know all keys, whenever they have outgrown the cache. Close does not wait for it either.
func (n *Node) warmInfos() {
	for range n.every(time.Second) {
		if n.catchUp.settled.Load() {
			n.state.WarmInfos()
		}
	}
}

// Current says whether the node can serve clients of one that is behind.
func (n *Node) Current() bool {
	return n.catchUp.settled.Load() && n.Staleness() <= n.cfg.RequestTimeout && n.group.Corrupt() == "" && n.ctx.Err() == nil
}
