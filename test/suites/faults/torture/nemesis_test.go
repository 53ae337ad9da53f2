package torture_test

import (
	"math/rand"
	"strconv"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// fault is a fault of the cluster. Function do begins it and returns when it has lasted long enough. Method heal of
// the nemesis ends every kind of fault.
type fault struct {
	name string
	do   func(*nemesis)
}

// nemesis injects faults. The seed determines their order and details. Real processes are not deterministic, so the
// same seed gives the same faults, but not the same run.
type nemesis struct {
	c   *cluster
	all *clientPool
	rnd *rand.Rand
	// last is the leader and term seen last. changes counts how often they changed.
	last    [2]int
	changes int
	// holds counts the calls that hold or release keys in the log, up to the entry counted.
	holds, counted int
}

// newNemesis starts the clients of all nodes.
func newNemesis(t *testing.T, c *cluster, rnd *rand.Rand, dir string) *nemesis {
	t.Helper()
	c.storeSlotList()
	all := newClientPool(t, dir, rnd, workloads())
	all.nodes = c.nodes
	for _, n := range c.nodes {
		all.startClients(n)
	}
	return &nemesis{c: c, rnd: rnd, all: all}
}

// finish stops the clients, checks their histories, and waits until all volatile keys have expired.
func (m *nemesis) finish(dir string) {
	m.c.t.Helper()
	m.all.stopClients()
	m.all.readBack(m.c)
	checkHistories(m.c.t, m.all.clients, dir)
	time.Sleep(longLife * time.Millisecond)
}

func faults() []fault {
	return []fault{
		{"kill -9 of the leader", func(m *nemesis) { m.depose(m.leader(), (*node).Kill) }},
		{"kill -9 of a node", func(m *nemesis) {
			m.random().Kill()
			m.hold()
		}},
		{"kill -9 of all nodes", func(m *nemesis) { m.c.killAll() }},
		{"kill -9 of two nodes, one after the other", (*nemesis).killTwo},
		{"the leader stops for long", func(m *nemesis) { m.depose(m.leader(), (*node).pause) }},
		{"a node stops for long", func(m *nemesis) {
			m.random().pause()
			m.hold()
		}},
		{"the leader stops for a moment, again and again", (*nemesis).stutter},
		{"the leader is cut off", func(m *nemesis) { m.depose(m.leader(), m.isolate) }},
		{"a node is cut off", func(m *nemesis) {
			m.isolate(m.random())
			m.hold()
		}},
		{"the leader is not heard", func(m *nemesis) { m.depose(m.leader(), m.mute) }},
		{"the leader does not hear", func(m *nemesis) { m.depose(m.leader(), m.deafen) }},
		{"one way between two nodes is cut", (*nemesis).oneWay},
		{"no node reaches another", (*nemesis).splitAll},
		{"slow network", func(m *nemesis) { m.network(trouble{delay: 30 * time.Millisecond}) }},
		{"lossy network", func(m *nemesis) { m.network(trouble{loss: 0.05, reset: 0.005}) }},
		{"the leader's disk is slow", func(m *nemesis) { m.slowDisks(m.leader()) }},
		{"all disks are slow", func(m *nemesis) { m.slowDisks(m.c.nodes...) }},
		{"all nodes start on slow disks", (*nemesis).slowStart},
		{"entries of the log are full", (*nemesis).fillEntries},
		{"transfers of leadership", (*nemesis).transfers},
		{"SIGTERM for the leader", func(m *nemesis) { m.depose(m.leader(), (*node).Terminate) }},
		{"snapshots", (*nemesis).snapshots},
		{"the leader is cut off, then killed with all others", func(m *nemesis) {
			m.depose(m.leader(), m.isolate)
			m.c.killAll()
		}},
		{"a node misses so much that it needs a snapshot", func(m *nemesis) { m.forceSnapshot(m.leader()) }},
		{"a node needs a snapshot, and the leader dies", func(m *nemesis) {
			leader := m.leader()
			m.forceSnapshot(leader)
			leader.Kill()
			m.hold()
		}},
	}
}

// shaky is a slow network with some loss, on which the cluster still works.
var shaky = trouble{delay: 3 * time.Millisecond, loss: 0.01}

// injectAll injects every fault once, in random order.
func (m *nemesis) injectAll() {
	m.c.t.Helper()
	all := faults()
	m.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, f := range all {
		m.inject(f)
	}
}

// inject injects a fault and heals it. About a third of the faults happen on a shaky network.
func (m *nemesis) inject(f fault) {
	m.c.t.Helper()
	if m.rnd.Intn(3) == 0 {
		f.name += ", on a shaky network"
		m.c.net.set(shaky, ways(m.c.ids(nil), m.c.ids(nil))...)
	}
	m.c.t.Logf("%7v %s", time.Since(m.all.start).Round(time.Millisecond), f.name)
	f.do(m)
	m.heal()
	m.countHolds()
}

// hold waits for 0.5 to 2.5 seconds, so that most faults outlast an election.
func (m *nemesis) hold() { time.Sleep(time.Duration(500+m.rnd.Intn(2000)) * time.Millisecond) }

func (m *nemesis) leader() *node {
	n := m.c.leader(nil)
	m.note(n)
	return n
}

// note records n as the leader and counts changes of leader or term.
func (m *nemesis) note(n *node) {
	term := n.status("term")
	now := [2]int{n.ID, term}
	if term > 0 && m.last[1] > 0 && now != m.last {
		m.changes++
	}
	if term > 0 {
		m.last = now
	}
}

func (m *nemesis) random() *node { return m.c.nodes[m.rnd.Intn(len(m.c.nodes))] }

func (m *nemesis) other(n *node) *node {
	ids := m.c.ids(n)
	return m.c.nodes[ids[m.rnd.Intn(len(ids))]-1]
}

// depose applies do to the leader and waits until the other nodes have elected a new one.
func (m *nemesis) depose(leader *node, do func(*node)) {
	do(leader)
	m.note(m.c.leader(leader))
	time.Sleep(time.Duration(m.rnd.Intn(1000)) * time.Millisecond)
}

// forceSnapshot isolates a follower until the leader's log no longer has the entries that it lacks, and reconnects it.
// The follower then needs a snapshot. Leaders keep the log for a minute if it has not caught up after its last one, so
// it comes back for a moment if that takes long.
func (m *nemesis) forceSnapshot(leader *node) {
	const often = 5 * time.Second
	slow := m.other(leader)
	m.isolate(slow)
	last, next := slow.status("last"), time.Now().Add(often)
	nodetest.Eventually(m.c.t, "the log is truncated beyond a node that is cut off", func() bool {
		if time.Now().After(next) {
			m.c.net.heal(true)
			m.serve(30)
			m.isolate(slow)
			last, next = slow.status("last"), time.Now().Add(often)
		}
		_, _ = m.c.leader(slow).Do("RAFT", "SNAPSHOT")
		return m.c.leader(slow).status("first") > last+1
	})
	m.c.net.heal(true) // drops delayed messages, which may contain some of the entries that the node lacks
}

func (m *nemesis) isolate(n *node) {
	m.mute(n)
	m.deafen(n)
}

func (m *nemesis) mute(n *node) {
	m.c.net.set(trouble{cut: true}, ways([]int{n.ID}, m.c.ids(n))...)
}

func (m *nemesis) deafen(n *node) {
	m.c.net.set(trouble{cut: true}, ways(m.c.ids(n), []int{n.ID})...)
}

func (m *nemesis) oneWay() {
	from := m.random()
	m.c.net.set(trouble{cut: true}, way{from.ID, m.other(from).ID})
	m.hold()
}

func (m *nemesis) splitAll() {
	m.network(trouble{cut: true})
}

func (m *nemesis) network(tr trouble) {
	all := m.c.ids(nil)
	m.c.net.set(tr, ways(all, all)...)
	m.hold()
}

// slowDisks delays every sync of the nodes' logs for a while.
func (m *nemesis) slowDisks(nodes ...*node) {
	delay := strconv.Itoa(20+m.rnd.Intn(80)) + "ms"
	for _, n := range nodes {
		if _, err := n.DoInTime("DEBUG", "FAILPOINT", "log-sync-before", "delay", delay); err != nil {
			m.c.t.Errorf("node %d refused the delay of its log: %v", n.ID, err)
		}
	}
	m.hold()
	for _, n := range nodes {
		_, _ = n.DoInTime("DEBUG", "FAILPOINT", "log-sync-before", "off")
	}
}

func (m *nemesis) killTwo() {
	first := m.leader()
	first.Kill()
	time.Sleep(time.Duration(m.rnd.Intn(500)) * time.Millisecond)
	m.other(first).Kill()
	m.hold()
}

// stutter pauses the leader for about as long as the election timeout, so that it may resume during an election.
func (m *nemesis) stutter() {
	for range 3 {
		n := m.leader()
		n.pause()
		time.Sleep(time.Duration(300+m.rnd.Intn(900)) * time.Millisecond)
		m.resume(n)
	}
}

func (m *nemesis) transfers() {
	for range 4 {
		_, _ = m.random().Do("RAFT", "TRANSFER")
		m.note(m.c.leader(nil))
	}
}

func (m *nemesis) snapshots() {
	for range 4 {
		_, _ = m.random().Do("RAFT", "SNAPSHOT")
	}
}

// heal ends all faults and waits until every node serves its clients again.
func (m *nemesis) heal() {
	m.c.t.Helper()
	m.c.net.heal(m.rnd.Intn(2) == 0)
	for _, n := range m.c.nodes {
		switch {
		case n.Ended():
			<-n.Exited
			n.Launch()
		case n.stopped:
			m.resume(n)
		}
	}
	m.note(m.c.leader(nil))
	m.serve(30)
}

// resume resumes a paused node after new clients have sent it reads. Its own clients sent their requests at about the
// time of the pause, before other nodes could acknowledge writes that this node lacks. Only later requests reveal
// stale reads.
func (m *nemesis) resume(n *node) {
	visits := m.all.readPaused(n)
	n.resume()
	visits.Wait()
}

// serve waits until every node has replied to this many more requests.
func (m *nemesis) serve(requests int64) {
	m.c.t.Helper()
	for _, n := range m.c.nodes {
		goal := n.served.Load() + requests
		nodetest.Eventually(m.c.t, "all nodes serve their clients", func() bool { return n.served.Load() >= goal })
	}
}
