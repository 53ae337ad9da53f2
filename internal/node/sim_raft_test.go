package node

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode"
)

// simRaft has what the nodes of a group have done so far, against which each step is checked. A broken invariant of
// Raft harms a client only after further faults at the right moments, so histories alone would hardly ever show it.
//
//   - Election safety: a term has one leader, and that node leads it in one process.
//   - Log matching: entries with the same index and term have the same content and the same predecessor.
//   - Leader completeness: a leader has the entries that were committed before its term.
//   - State machine safety: all nodes apply the same entry at an index, and get the same state.
//   - Durability: a term and a vote are stored before a message or a leader depends on them, and survive crashes.
//   - Leases: while a node has one, no later leader exists, and no majority is free to elect one.
type simRaft struct {
	leaders  map[uint64]simProcess // by term
	lastTerm uint64                // the highest one with a leader
	entries  map[raftnode.Position]simEntry
	ballots  map[uint64]simBallot // by incarnation: what was stored when something last depended on it

	terms, hashes map[uint64]uint64 // by applied index
	committed     raftnode.Position // the last entry that any node has applied
	committedIn   uint64            // the term of that node at the time
	lostTerm      uint64            // committed entries up to this term may be lost
}

type simProcess struct {
	id   uint64
	boot int
}

type simEntry struct {
	previousTerm uint64
	kind         pb.EntryType
	checksum     uint32
}

// simBallot is a term, and the vote in it or 0.
type simBallot struct{ term, vote uint64 }

// covers reports whether a node that has stored b can no longer contradict other.
func (b simBallot) covers(other simBallot) bool {
	return b.term > other.term || b.term == other.term && (other.vote == 0 || b.vote == other.vote)
}

// simChecked says how far a process has been checked.
type simChecked struct {
	logged     raftnode.Position
	applied    uint64
	hasWritten bool   // its log may have changed since
	complete   uint64 // the committed entry that it was last found to have as a leader
}

func newSimRaft() *simRaft {
	return &simRaft{
		leaders: map[uint64]simProcess{},
		entries: map[raftnode.Position]simEntry{},
		ballots: map[uint64]simBallot{},
		terms:   map[uint64]uint64{},
		hashes:  map[uint64]uint64{},
	}
}

// excuseLoss forgets what was committed, after all nodes have lost power with appendfsync everysec.
func (r *simRaft) excuseLoss() {
	r.lostTerm = r.lastTerm
	r.committed = raftnode.Position{}
	clear(r.terms)
	clear(r.hashes)
}

// agree records the first value of a key. It returns that value, and whether the given one equals it.
func agree[K, V comparable](seen map[K]V, key K, value V) (V, bool) {
	first, known := seen[key]
	if !known {
		seen[key] = value
		return value, true
	}
	return first, first == value
}

// checkRaft checks the invariants after a step of the node.
func (n *simNode) checkRaft() {
	if !n.up() {
		return
	}
	if stored, used := n.storedBallot(), n.w.raft.ballots[n.node.id.Incarnation]; !stored.covers(used) {
		n.w.fail("node %d has forgotten a term or a vote: it has %+v after %+v", n.id, stored, used)
	}
	if n.checked.hasWritten {
		n.checkLog()
	}
	n.checkApplied()
	n.checkLeader()
	n.w.checkLeases()
}

func (n *simNode) storedBallot() simBallot {
	hard, _, _ := n.node.log.InitialState()
	return simBallot{
		term: hard.GetTerm(),
		vote: hard.GetVote(),
	}
}

// requireStored is called when the node does something that depends on a term, and on a vote unless that is 0.
func (n *simNode) requireStored(what string, term, vote uint64) {
	stored := n.storedBallot()
	needed := simBallot{
		term: term,
		vote: vote,
	}
	if !stored.covers(needed) {
		n.w.fail("%s of node %d comes before its term and vote are durable: it needs %+v, and has stored %+v",
			what, n.id, needed, stored)
	}
	n.w.raft.ballots[n.node.id.Incarnation] = stored
}

// checkSent checks a frame as it leaves the node. Pre-votes, refusals and answers to heartbeats vouch for no state.
func (n *simNode) checkSent(frame []byte) {
	if frame[0] != frameRaft || frame[2] != 0 { // the third byte marks a refusal
		return
	}
	var from, to, term, logTerm, index uint64
	rest := frame[3:]
	for _, field := range []*uint64{&from, &to, &term, &logTerm, &index} {
		value, size := binary.Uvarint(rest)
		*field = value
		rest = rest[size:]
	}
	switch pb.MessageType(frame[1]) {
	case pb.MsgVote:
		n.requireStored("a vote request", term, from)
	case pb.MsgVoteResp:
		n.requireStored("a vote", term, to)
	case pb.MsgApp, pb.MsgHeartbeat, pb.MsgTimeoutNow:
		n.requireStored("a leader's message", term, from)
	case pb.MsgAppResp:
		n.requireStored("an acknowledgement", term, 0)
		if last, _ := n.node.log.LastIndex(); last < index && n.storedBallot().term == term {
			n.w.fail("node %d acknowledges entry %d, and its log ends at %d", n.id, index, last)
		}
	}
}

// termAt returns the term of an entry in the node's log, or 0.
func (n *simNode) termAt(index uint64) uint64 {
	term, _ := n.node.log.Term(index)
	return term
}

// checkLog checks log matching for the entries that the node has written since the last call.
func (n *simNode) checkLog() {
	n.checked.hasWritten = false
	log, at := n.node.log, &n.checked.logged
	if at.Term == 0 || n.termAt(at.Index) != at.Term { // the entry was replaced or truncated
		first, _ := log.FirstIndex()
		at.Index = first - 1
		at.Term = n.termAt(at.Index)
	}
	last, _ := log.LastIndex()
	if at.Index == last {
		return
	}
	entries, err := log.Entries(at.Index+1, last+1, math.MaxUint64)
	if err != nil {
		n.w.fail("node %d: %v", n.id, err)
	}
	for _, e := range entries {
		entry := simEntry{
			previousTerm: at.Term,
			kind:         e.GetType(),
			checksum:     crc32.ChecksumIEEE(e.GetData()),
		}
		at.Index = e.GetIndex()
		at.Term = e.GetTerm()
		if other, ok := agree(n.w.raft.entries, *at, entry); !ok {
			n.w.fail("logs do not match: node %d has %+v at %+v, another log had %+v", n.id, entry, *at, other)
		}
	}
}

// checkApplied checks state machine safety for the entries that the node has applied since the last call.
func (n *simNode) checkApplied() {
	r, applied := n.w.raft, n.node.group.Applied()
	for index := n.checked.applied + 1; index <= applied; index++ {
		term := n.termAt(index)
		if term <= r.lostTerm { // also if the entry came within a snapshot
			continue
		}
		if other, ok := agree(r.terms, index, term); !ok {
			n.w.fail("different entries are applied: %d has term %d on node %d, and had %d", index, term, n.id, other)
		}
		if hash, known := n.node.state.Hash(index); known {
			if _, ok := agree(r.hashes, index, hash); !ok {
				n.w.fail("node %d gets a different state from entry %d", n.id, index)
			}
		}
		if index > r.committed.Index {
			r.committed.Index = index
			r.committed.Term = term
			r.committedIn = n.node.group.View().Term
		}
	}
	n.checked.applied = applied
}

// checkLeader checks election safety and leader completeness, if the node leads.
func (n *simNode) checkLeader() {
	view, r := n.node.group.View(), n.w.raft
	if view.Leader != n.id {
		return
	}
	if _, known := r.leaders[view.Term]; !known {
		r.lastTerm = max(r.lastTerm, view.Term)
		n.checked.complete = 0
		n.w.seen.leaders++
		n.w.note("leader %d in term %d", n.id, view.Term)
	}
	first, ok := agree(r.leaders, view.Term, simProcess{
		id:   n.id,
		boot: n.boots,
	})
	switch {
	case first.id != n.id:
		n.w.fail("nodes %d and %d both lead in term %d", first.id, n.id, view.Term)
	case !ok:
		n.w.fail("node %d leads term %d twice", n.id, view.Term)
	}
	n.requireStored("the leadership", view.Term, n.id)

	// By log matching, the last committed entry stands for all. A leader may have yet to write those of its own term.
	entry := r.committed
	if view.Term < r.committedIn || view.Term == entry.Term || n.checked.complete == entry.Index {
		return
	}
	n.checked.complete = entry.Index
	if begin, _ := n.node.log.FirstIndex(); entry.Index+1 >= begin && n.termAt(entry.Index) != entry.Term {
		n.w.fail("the leader lacks a committed entry: node %d leads term %d without %+v", n.id, view.Term, entry)
	}
}

// checkLeases checks the leases of all nodes, also of paused ones. A clock that has stood still voids the guarantee.
func (w *world) checkLeases() {
	for _, n := range w.nodes {
		if !n.up() || n.stood > 0 {
			continue
		}
		term, left := n.node.group.LeaderLease()
		if left <= 0 {
			continue
		}
		if w.raft.lastTerm > term {
			w.fail("a lease outlasts the promises: node %d has %v left in term %d, and term %d has a leader",
				n.id, left, term, w.raft.lastTerm)
		}
		isFree := func(o *simNode) bool {
			return o != n && o.up() && !o.replaced && !o.node.group.StepWithholdsVote()
		}
		if !slices.ContainsFunc(w.nodes, isFree) {
			continue
		}
		voters, _ := n.step.Counted()
		free := slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool { return !isFree(w.nodes[id-1]) })
		if len(free) > len(voters)/2 {
			w.fail("a lease outlasts the promises: node %d has %v left, and %v of %v may vote",
				n.id, left, free, voters)
		}
	}
}
