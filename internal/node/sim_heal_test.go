package node

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/healing"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/start/decide"
	"redoubt/raftnode"
)

// selfHeal lets a node with an empty disk decide and act until it has its place again. Some peers stay silent in each
// round, and the disk loses power after each round.
func (w *world) selfHeal(n *simNode) {
	n.joined = true
	w.runUntil("the node heals", func() bool {
		if w.events%simRepeat != 0 {
			return false
		}
		decision := decide.Decide(n.facts())
		w.note("decision of %d: %s %s", n.id, decision.Action, decision.Reason)
		switch decision.Action {
		case decide.Resume:
			return true
		case decide.TakePlace:
			n.takePlace(decision)
		case decide.Wait:
		default:
			w.fail("node %d has lost its disk, and decides to %s: %s", n.id, decision.Action, decision.Reason)
		}
		n.disk = n.disk.CrashClone(vfs.CrashCloneCfg{})
		return false
	})
}

func (n *simNode) facts() decide.Facts {
	found, err := datadir.Inspect(n.disk, "data")
	if err != nil {
		n.w.fail("%v", err)
	}
	facts := decide.Facts{
		Dir:          decide.Directory{Pending: found.Pending},
		Archive:      decide.ArchiveClean,
		Listened:     true,
		NewClusterID: 1,
		Settings:     decide.Settings{Addr: simAddr(n.id), FounderID: n.initialMemberID(), HasSeeds: true, SelfHeal: true},
	}
	if found.Condition == datadir.Sound {
		facts.Dir.Condition = decide.Sound
	}
	for _, o := range n.w.nodes {
		if o != n {
			facts.Peers = append(facts.Peers, o.answer())
		}
	}
	return facts
}

func (n *simNode) initialMemberID() uint64 {
	if n.id > simNodes {
		return 0
	}
	return n.id
}

func (n *simNode) answer() decide.Peer {
	p := decide.Peer{Addr: simAddr(n.id), FounderID: n.initialMemberID(), Seed: true}
	if !n.up() || n.w.chance(0.3) {
		return p
	}
	status := n.node.group.Status()
	p.State, p.ClusterID = decide.Running, n.node.id.ClusterID
	p.View = decide.View{Index: status.Applied, LastID: uint64(len(n.w.nodes)), HasLeader: status.Leader != 0,
		Heals: n.node.group.Version() >= gate.Healing}
	for _, m := range status.Members {
		p.View.Members = append(p.View.Members, decide.Member{ID: m.ID, Addr: m.RaftAddr, Incarnation: m.Incarnation})
	}
	return p
}

// takePlace asks for the node's admission, or completes the directory once the admission is committed.
func (n *simNode) takePlace(decision decide.Decision) {
	w := n.w
	witness := w.nodes[slices.IndexFunc(w.nodes, func(o *simNode) bool { return simAddr(o.id) == decision.Peer.Addr })]
	dir, err := datadir.Lock(n.disk, w.rnd.Uint64, "data")
	if err != nil {
		w.fail("%v", err)
	}
	incarnation, err := dir.PendingIncarnation()
	switch {
	case err != nil:
	case decision.Admission == decide.Committed:
		_, err = dir.TakePlace(datadir.Place{Members: []byte(witness.members())}, n.timeOfDay())
	case decision.Admission == decide.ByLeader:
		claim := &healing.Claim{
			Cluster: decision.Peer.ClusterID,
			Member:  n.id,
			Old:     decision.Member.Incarnation,
			Cause:   healing.Lost,
		}
		witness.step.Change(raftnode.Change{Op: raftnode.OpReplace, Claim: claim,
			Member: raftnode.Member{ID: n.id, Incarnation: incarnation, RaftAddr: simAddr(n.id)}})
	default:
		w.fail("node %d decides %+v", n.id, decision)
	}
	if err := errors.Join(err, dir.Close()); err != nil {
		w.fail("%v", err)
	}
}
