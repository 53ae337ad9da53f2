package node

import (
	"testing"
	"time"
)

// TestSimElections aims its faults at elections and leases, among nodes that get other settings with every start.
func TestSimElections(t *testing.T) {
	if *simSeed != 0 {
		newWorld(t, *simSeed, true).runElections()
		return
	}
	eachSeed(t, max(1, *simRuns/3), func(t *testing.T, seed uint64) { newWorld(t, seed, false).runElections() })
}

// simSettings are the settings in which nodes may differ. The zero value has the defaults.
type simSettings struct {
	heartbeat, election time.Duration
	linearizable        bool
}

// changeSettings draws the settings for a start.
func (n *simNode) changeSettings() {
	w := n.w
	w.net.loseFrom(n.id) // its frames would arrive with the hello of the new process, and so with its promise
	n.settings = simSettings{
		heartbeat:    []time.Duration{70, 100, 120}[w.rnd.IntN(3)] * time.Millisecond,
		election:     []time.Duration{480, 600, 2000, 2500}[w.rnd.IntN(4)] * time.Millisecond,
		linearizable: w.chance(0.15),
	}
	if w.nextElection != 0 {
		n.settings.election = w.nextElection
	}
}

// stallLog delays the node's writes to its log, often for longer than an election takes.
func (n *simNode) stallLog() {
	n.stalledUntil = n.w.now + n.w.between(100, 1500)
	n.w.note("stall %d until %v", n.id, n.stalledUntil)
}

// simEpisodes is the number of faults in a run of TestSimElections.
const simEpisodes = 12

func (w *world) runElections() {
	w.uneven = true
	w.reads = ReadsLease
	w.timing = false
	w.strained = false
	w.varied = nil
	w.archive = nil
	w.changes = 0
	w.snapshotBytes = 1 << 20
	defer w.end()
	w.calm()
	for range []int{0, 0, 0, 2}[w.rnd.IntN(4)] {
		w.beginJoin()
		w.runUntil("a node joins", func() bool { return w.joiner == nil })
		w.calm()
	}
	episodes := []func(leader *simNode){w.crashCandidate, w.abandonLeader, w.lowerTimeouts, w.electOnSlowDisks}
	for range simEpisodes {
		w.leader().step.Transfer(w.anyNode().id) // or nodes with long timeouts would rarely lead
		w.runBriskly(300 * time.Millisecond)
		w.calm()
		episodes[w.rnd.IntN(len(episodes))](w.leader())
		w.calm()
	}
	w.abandonPatientLeader(w.leader())
	w.calm()
	w.settle()
	w.check()
}

func (w *world) anyOther(n *simNode) *simNode {
	others := w.others(n)
	return others[w.rnd.IntN(len(others))]
}

// crashCandidate offers leadership to a node whose log stalls, and restarts it as soon as it leads, or a little later
// if it does not. What it was sending is lost.
func (w *world) crashCandidate(leader *simNode) {
	n := w.anyOther(leader)
	n.stallLog()
	leader.step.Transfer(n.id)
	w.runWithoutClients(w.between(50, 500), n.node.Leading)
	n.crash()
	n.start()
	w.awaitElection()
}

// abandonLeader pauses the leader until the others have replaced it, and then reads from it.
func (w *world) abandonLeader(leader *simNode) {
	leader.paused = true
	w.awaitElection()
	w.runBriskly(100 * time.Millisecond)
	leader.paused = false
	for client, key := range []string{"a", "b", "c", "n"} {
		if !w.busy[client] {
			w.begin(client, leader, simInput{
				kind: "get",
				key:  key,
			})
		}
	}
}

// abandonPatientLeader is abandonLeader for a leader whose election timeout is much longer than its followers'.
func (w *world) abandonPatientLeader(leader *simNode) {
	for _, n := range w.present() {
		w.nextElection = 480 * time.Millisecond
		if n == leader {
			w.nextElection = 2500 * time.Millisecond
		}
		n.crash()
		n.start()
		w.calm()
	}
	w.runWithoutClients(3*time.Second, func() bool { return false }) // the promises of earlier processes expire
	w.nextElection = 0
	w.calm()
	w.leader().step.Transfer(leader.id)
	w.runBriskly(time.Second)
	w.calm()
	w.abandonLeader(w.leader())
}

// lowerTimeouts lets a long lease rest on all followers but one, and restarts those once or twice with a short timeout.
func (w *world) lowerTimeouts(leader *simNode) {
	w.nextElection = 2500 * time.Millisecond
	for _, n := range append(w.others(leader), leader) {
		n.crash()
		n.start()
		w.calm()
	}
	leader = w.leader()
	outsider := w.anyOther(leader)
	w.net.cut[[2]uint64{leader.id, outsider.id}] = true
	w.runWithoutClients(w.nextElection, func() bool { return false })
	w.nextElection = 480 * time.Millisecond
	leader.paused = true
	for range 1 + w.rnd.IntN(2) {
		for _, n := range w.others(leader) {
			if n != outsider {
				n.crash()
				n.start()
			}
		}
		w.runBriskly(150 * time.Millisecond)
	}
	w.nextElection = 0
	w.abandonLeader(leader)
}

// electOnSlowDisks restarts the leader while the logs of all nodes stall again and again.
func (w *world) electOnSlowDisks(leader *simNode) {
	leader.crash()
	leader.start()
	for range 3 {
		for _, n := range w.present() {
			n.stallLog()
		}
		w.runWithoutClients(time.Second, func() bool { return false })
	}
}

// awaitElection waits for the leader of a new term. It gives up when all timeouts have passed: the old leader may have
// stayed, or a node that has lost power may wait for a paused one.
func (w *world) awaitElection() {
	term := w.raft.lastTerm
	w.runWithoutClients(5*time.Second, func() bool { return w.raft.lastTerm > term })
}

// runWithoutClients runs until done reports true, or for a limited time. No new requests are sent, so the logs stay
// equal and any node can win an election.
func (w *world) runWithoutClients(limit time.Duration, done func() bool) {
	for end := w.now + limit; w.now < end && !done(); {
		w.events++
		busy := w.net.deliver()
		if !w.anyNode().work() && !busy && w.chance(0.3) {
			w.pass(w.between(1, 20))
			w.observe()
		}
	}
}
