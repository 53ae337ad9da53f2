package node

import (
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/node/datadir"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
)

// TestSimReplacement destroys one data directory after the other, and replaces its member while clients work and other
// things break.
func TestSimReplacement(t *testing.T) {
	if *simSeed != 0 {
		newWorld(t, *simSeed, true).runReplacements()
		return
	}
	runs := max(1, *simRuns/8)
	if testing.Short() {
		runs = 2
	}
	runs = eachSeed(t, runs, func(t *testing.T, seed uint64) { newWorld(t, seed, false).runReplacements() })
	t.Logf("%d schedules", runs)
}

// simReplacements is the number of replacements in a run.
const simReplacements = 5

func (w *world) runReplacements() {
	w.late = false
	w.timing = false
	w.strained = false
	w.varied = nil
	w.archive = nil
	w.changes = 0
	w.snapshotBytes = []int64{3 << 20, 1 << 30, 1 << 30}[w.rnd.IntN(3)]
	joins := []int{0, 0, 1, 2}[w.rnd.IntN(4)]
	if w.keepsWholeLog() {
		w.snapshotBytes, joins = 1<<30, 0
	}
	defer w.end()
	w.calm()
	for range joins {
		w.beginJoin()
		w.runUntil("a node joins", func() bool { return w.joiner == nil })
		w.calm()
	}
	rough := w.seed%6 != 3 // a change of the leader would free a node that is stuck
	n := w.anyNode()
	for range simReplacements {
		if w.chance(0.7) {
			n = w.anyNode()
		}
		if rough && w.chance(0.3) {
			w.leaveAlone(n)
		}
		for range 1 + w.rnd.IntN(3) {
			w.lengthenLog()
		}
		former := w.replace(n)
		if rough {
			w.disturbReturn(n)
		}
		w.calm()
		if rough && w.chance(0.3) {
			w.restartOthers(n)
			w.calm()
		}
		if rough && w.chance(0.3) {
			w.reviveFormer(n, former)
			w.calm()
		}
		if w.chance(0.7) {
			w.leader().step.Transfer(n.id)
			w.runFor(200 * time.Millisecond)
			w.calm()
		}
	}
	w.settle()
	w.check()
}

// keepsWholeLog reports whether this run has no snapshots, so that each replaced node replays all earlier replacements.
func (w *world) keepsWholeLog() bool { return w.seed%3 == 0 }

// calm ends all faults, and waits until the cluster is at rest.
func (w *world) calm() {
	w.trap = nil
	w.heal()
	w.quiesce()
}

// leader returns the leader of a cluster that is at rest.
func (w *world) leader() *simNode { return w.nodes[w.present()[0].node.group.View().Leader-1] }

// runUntil lets events happen until done reports true. Nodes get more turns than in happen, so that they keep up with
// their clients.
func (w *world) runUntil(what string, done func() bool) {
	for start := w.now; !done(); {
		if w.now-start > 2*time.Minute {
			w.fail("waited in vain until %s: %s", what, w.describe())
		}
		w.happen()
		for range 2 {
			w.net.deliver()
			w.anyNode().work()
		}
	}
}

func (w *world) runFor(d time.Duration) {
	end := w.now + d
	w.runUntil("time has passed", func() bool { return w.now >= end })
}

// enact asks for a change until a leader has applied it, and returns that leader.
func (w *world) enact(c raftnode.Change, applied func(raftnode.Member) bool) (leader *simNode) {
	w.runUntil("a leader applies "+string(c.Op), func() bool {
		for _, n := range w.present() {
			if !n.node.Leading() {
				continue
			}
			if slices.ContainsFunc(n.node.group.Members(),
				func(m raftnode.Member) bool { return m.ID == c.Member.ID && applied(m) }) {
				leader = n
				return true
			}
			if w.events%simRepeat == 0 {
				n.step.Change(c)
			}
		}
		return false
	})
	return leader
}

// leaveAlone makes n the only voter for a long stretch of the log.
func (w *world) leaveAlone(n *simNode) {
	setRole := func(o *simNode, op raftnode.Op) {
		w.enact(raftnode.Change{Op: op, Member: raftnode.Member{ID: o.id}},
			func(m raftnode.Member) bool { return m.Learner == (op == raftnode.OpDemote) })
	}
	setRole(n, raftnode.OpPromote)
	for _, o := range w.others(n) {
		setRole(o, raftnode.OpDemote)
	}
	w.lengthenLog()
	if !w.keepsWholeLog() {
		if _, err := w.anyNode().node.group.MakeSnapshot(); err != nil {
			w.fail("%v", err)
		}
	}
	for _, o := range w.others(n) {
		setRole(o, raftnode.OpPromote)
	}
}

func (w *world) others(n *simNode) []*simNode {
	return slices.DeleteFunc(w.present(), func(o *simNode) bool { return o == n })
}

// lengthenLog logs an entry that fills a message of raft. A node that catches up then applies the earlier entries
// before it receives the later ones.
func (w *world) lengthenLog() {
	w.calm()
	leader := w.leader()
	call := fsm.Call{Args: [][]byte{[]byte("SET"), []byte("padding"), make([]byte, 1<<20), []byte("XX")}}
	p := leader.propose(&fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked, Replies: make([]resp.Reply, 1)})
	w.runUntil("the long entry is applied", func() bool {
		done, _ := leader.step.Finished(p)
		return done
	})
	w.calm()
}

// swapDisk stops the node and gives it another disk. It returns the former disk.
func (n *simNode) swapDisk(disk *vfs.MemFS) (former *vfs.MemFS) {
	if n.node != nil {
		n.crash()
	}
	n.w.net.loseFrom(n.id) // the next handshake would ascribe these frames to the next process
	former, n.disk = n.disk, disk
	return former
}

// replace gives n an empty disk, and starts it once the cluster has admitted the new incarnation. If the cluster can
// spare a voter, one may miss the replacement. replace returns the former disk.
func (w *world) replace(n *simNode) (former *vfs.MemFS) {
	heals := !w.keepsWholeLog() && n.node.group.Version() >= gate.Healing && w.chance(0.5)
	voters, _ := n.step.Counted()
	former = n.swapDisk(vfs.NewCrashableMem())
	var laggard *simNode
	if others := w.others(n); len(voters) == simMost && w.chance(0.7) {
		laggard = others[w.rnd.IntN(len(others))]
		laggard.crash()
	}
	if heals {
		w.selfHeal(n)
	} else {
		w.replaceByCommand(n)
	}
	n.start()
	if laggard != nil && w.chance(0.5) {
		w.relyOnLaggard(n, laggard)
	}
	return former
}

// replaceByCommand does what an operator does. The node begins without a state, or as a founder that has not heard of
// the cluster.
func (w *world) replaceByCommand(n *simNode) {
	n.joined = n.id > simNodes || !w.keepsWholeLog() && w.chance(0.7)
	var dir *datadir.Dir
	var err error
	if n.joined {
		dir, err = datadir.Lock(n.disk, w.rnd.Uint64, "data")
	} else {
		dir, err = datadir.Open(n.disk, w.rnd.Uint64, datadir.Options{Root: "data", NodeID: n.id, Cluster: w.cluster})
	}
	if err != nil {
		w.fail("%v", err)
	}
	incarnation := dir.Identity().Incarnation
	if n.joined {
		incarnation = w.pendingIncarnation(dir)
	}
	change := raftnode.Change{Op: raftnode.OpReplace, Member: raftnode.Member{ID: n.id, Incarnation: incarnation}}
	leader := w.enact(change, func(m raftnode.Member) bool { return m.Incarnation == incarnation })
	if n.joined {
		if _, err := dir.TakePlace(datadir.Place{Members: []byte(leader.members())}, time.Time{}); err != nil {
			w.fail("%v", err)
		}
	}
	if err := dir.Close(); err != nil {
		w.fail("%v", err)
	}
	w.note("replace %d by %016x, without a state: %v", n.id, incarnation, n.joined)
}

// disturbReturn breaks something while n catches up.
func (w *world) disturbReturn(n *simNode) {
	goal := 1 + w.rnd.Uint64N(w.others(n)[0].node.group.Status().Commit)
	w.runUntil("the replaced node catches up", func() bool {
		voters, _ := n.step.Counted()
		return len(voters) == 1 || n.node.group.Status().Applied >= goal
	})
	w.healed = false
	switch w.rnd.IntN(4) {
	case 0:
		w.restartOthers(n)
	case 1:
		w.faults, w.net.drop = 0.015, 0.02
	default:
		for _, o := range w.others(n) {
			w.net.cut[[2]uint64{n.id, o.id}], w.net.cut[[2]uint64{o.id, n.id}] = true, true
		}
		if w.chance(0.3) {
			n.crash()
			n.start()
		}
	}
	w.runFor(2 * n.config().ElectionTimeout)
}

// restartOthers restarts all nodes but n, which connects to them before they have replayed their logs.
func (w *world) restartOthers(n *simNode) {
	for _, o := range w.others(n) {
		o.crash()
		o.start()
	}
	for _, o := range w.others(n) {
		w.net.handshake(n, o)
	}
	n.step.Loop()
	n.reap()
}

// checkMandate fails if a leader acts on behalf of another incarnation.
func (n *simNode) checkMandate() {
	for _, m := range n.node.group.Members() {
		if m.ID == n.id && m.Incarnation != 0 && m.Incarnation != n.node.id.Incarnation {
			n.w.fail("node %d leads by the members from before its admission: %s", n.id, n.members())
		}
	}
}

// reviveFormer starts n on the disk of a replaced incarnation, which has to stop, and then gives n its present disk
// back.
func (w *world) reviveFormer(n *simNode, former *vfs.MemFS) {
	present, joined := n.swapDisk(former), n.joined
	n.replaced, n.joined = true, n.id > simNodes
	n.start()
	w.runUntil("the former incarnation stops", func() bool {
		for _, o := range w.others(n) {
			if n.up() && w.events%simRepeat == 0 {
				w.net.handshake(n, o)
			}
		}
		return !n.up()
	})
	n.swapDisk(present)
	n.replaced, n.joined = false, joined
}

// relyOnLaggard leaves the replaced node n, and a voter that has missed the replacement, in a bare majority. That
// majority has to commit.
func (w *world) relyOnLaggard(n, laggard *simNode) {
	w.enact(raftnode.Change{Op: raftnode.OpPromote, Member: raftnode.Member{ID: n.id}},
		func(m raftnode.Member) bool { return !m.Learner }).step.Transfer(n.id)
	w.runUntil("all know of the promotion", func() bool {
		return !slices.ContainsFunc(w.present(), func(o *simNode) bool {
			voters, _ := o.step.Counted()
			return len(voters) < simMost
		})
	})
	w.runFor(200 * time.Millisecond)
	goal := n.node.group.Status().LastIndex + 5
	for _, o := range w.others(n)[1:] {
		o.crash()
	}
	laggard.start()
	w.runUntil("a bare majority commits", func() bool { return laggard.node.group.Status().Applied >= goal })
}
