package raftnode

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/history"
	"redoubt/raftnode/transport"
)

// Replicas can diverge through a bug or faulty hardware, which Raft does not detect. About every two election timeouts,
// the leader therefore asks all members for their state hash as of its last applied entry. A node that disagrees with a
// majority is corrupt, even if it is the leader. If hashes differ without a majority for several rounds in a row, every
// node that answered is treated as corrupt.
//
// A corrupt node records the fact durably and stops serving its state. Its log is still valid, so it keeps
// acknowledging entries and voting. However, it gives up leadership, sends no snapshots, and only campaigns if nobody
// else gets elected (see mayCampaign).

const (
	// checkElections is the time between two rounds, in election timeouts.
	checkElections = 2
	// undecidedMax limits the consecutive rounds in which states differ and no hash has a majority. The member that
	// would break the tie may just be restarting.
	undecidedMax = 3
)

// undecidedWhy prefixes the corruption reason when no hash has a majority.
const undecidedWhy = "the states of the nodes differ"

// The kinds of answers in a frameCheckResp.
const (
	checkAnswer  = 0 // the hash of the member's state
	checkCorrupt = 1 // the member knows that it is corrupt
)

// The kinds of verdicts in a frameVerdict, about its receiver.
const (
	verdictProven     = 0 // a majority agrees on a different hash
	verdictNoMajority = 1 // states differ, and there is no majority
)

// stateCheck compares the states of the nodes, and knows which are corrupt. The loop drives it; corruptReason,
// isCorrupt and lastChecked may be called from any goroutine.
type stateCheck struct {
	shared
	state         *raftState
	hash          func(index uint64) (uint64, bool)
	persist       func(why string) bool // records the corruption durably; false means that the group has failed
	transfer      func(to uint64) error
	sharesHistory func() bool              // see lostTail.sharesHistory
	follows       func(leader uint64) bool // see leaderTrust.follows

	corrupt atomic.Pointer[string] // why this node's state is corrupt; nil if it is not
	checked atomic.Uint64          // see Status.Checked

	round          hashRound     // on the leader
	roundAt        time.Duration // when the last round began
	undecided      int           // rounds in a row without a majority
	corruptMembers map[uint64]bool

	askedBy, askedIndex uint64 // on a follower: a request that it cannot answer yet

	// suspects maps the members that were declared corrupt along with this node, for lack of a majority, to the index
	// that was compared. No other node may know the verdict, so this node resends it until they confirm.
	suspects   map[uint64]uint64
	repeatedAt time.Duration
}

func (c *stateCheck) wire(g *Group) {
	*c = stateCheck{
		shared: g.shared(),
		state:  &g.loop.state,
		hash:   g.cfg.Machine.Hash,
		persist: func(why string) bool {
			err := g.cfg.Log.MarkCorrupt(why)
			if err != nil {
				g.life.fail(err)
			}
			return err == nil
		},
		transfer:       g.loop.transfer.start,
		sharesHistory:  g.loop.tail.sharesHistory,
		follows:        g.trust.follows,
		corruptMembers: map[uint64]bool{},
	}
}

// hashRound is one comparison of the states.
type hashRound struct {
	index   uint64            // states are compared after this entry; 0 means no round
	answers map[uint64]uint64 // the hash of each member
}

// corruptReason returns why this node's state is corrupt, or "".
func (c *stateCheck) corruptReason() string {
	if why := c.corrupt.Load(); why != nil {
		return *why
	}
	return ""
}

func (c *stateCheck) isCorrupt() bool                { return c.corruptReason() != "" }
func (c *stateCheck) isCorruptMember(id uint64) bool { return c.corruptMembers[id] }
func (c *stateCheck) lastChecked() uint64            { return c.checked.Load() }
func (c *stateCheck) interval() time.Duration        { return checkElections * c.time.election() }

func (c *stateCheck) forget(id uint64) {
	delete(c.corruptMembers, id)
	delete(c.round.answers, id)
	delete(c.suspects, id)
}

// markCorrupt declares this node corrupt, permanently.
func (c *stateCheck) markCorrupt(why string) {
	if c.setCorrupt(why) && c.persist(why) {
		_ = c.transfer(0) // without another candidate this node remains the leader, until stepDown finds one
	}
}

// setCorrupt publishes and logs that this node is corrupt. It returns false if that was known already.
func (c *stateCheck) setCorrupt(why string) bool {
	if !c.corrupt.CompareAndSwap(nil, &why) {
		return false
	}
	c.logger.Error("CORRUPT: this node no longer serves its state; "+c.advice(), zap.Uint64("node", c.peers.self),
		zap.String("why", why))
	return true
}

// ProvenCorrupt reports whether this node's state is known to be wrong. After a comparison without a majority the node
// is corrupt too, but its state may be the right one. The log stores only the reason, whose prefix tells the two apart.
func (g *Group) ProvenCorrupt() bool {
	why := g.Corrupt()
	return why != "" && !strings.HasPrefix(why, undecidedWhy)
}

// advice tells the operator what to do about a corrupt node. If no majority can tell which state is right, that node
// may hold the only correct copy.
func (c *stateCheck) advice() string {
	if len(c.suspects) > 0 || strings.HasPrefix(c.corruptReason(), undecidedWhy) {
		return "keep all data directories. " + history.PlanAdvice
	}
	return "replace its data directory"
}

// tick ends and begins rounds on the leader, and answers requests that had to wait.
func (c *stateCheck) tick() {
	c.answerRequest()
	c.repeatUndecided()
	if !c.state.isLeader() {
		c.round = hashRound{}
		c.undecided = 0
		clear(c.corruptMembers)
		return
	}
	if c.time.now()-c.roundAt < c.interval() {
		return
	}
	c.roundAt = c.time.now()
	if c.isCorrupt() {
		return
	}
	c.endRound()
	c.beginRound()
}

func (c *stateCheck) beginRound() {
	ms := c.peers.members()
	index := c.index.applied()
	hash, ok := c.hash(index)
	if !ok || len(ms.Members) == 1 {
		return
	}
	c.round = hashRound{index, map[uint64]uint64{c.peers.self: hash}}
	c.peers.sendAll(transport.Control, encodeNumbers(frameCheck, index))
}

// handleRequest handles the leader's request for a hash.
func (c *stateCheck) handleRequest(from, index uint64) {
	if !c.follows(from) { // the state of another branch would count as corrupt
		return
	}
	c.askedBy = from
	c.askedIndex = index
	c.answerRequest()
}

// answerRequest answers the leader's last request once this node has applied the entry. If the hash is no
// longer known there is no answer.
func (c *stateCheck) answerRequest() {
	if c.askedBy == 0 {
		return
	}
	applied := c.index.applied() // read before the hash is looked up
	if c.corruptReason() != "" {
		c.peers.send(c.askedBy, encodeNumbers(frameCheckResp, c.askedIndex, 0, checkCorrupt))
	} else if !c.sharesHistory() {
		return // this node may be about to stop
	} else if hash, ok := c.hash(c.askedIndex); ok {
		c.peers.send(c.askedBy, encodeNumbers(frameCheckResp, c.askedIndex, hash, checkAnswer))
	} else if applied < c.askedIndex {
		return
	}
	c.askedBy = 0
	c.askedIndex = 0
}

// handleAnswer handles a member's answer.
func (c *stateCheck) handleAnswer(from, index, hash, kind uint64) {
	if kind == checkCorrupt {
		delete(c.suspects, from)
	}
	if !c.state.isLeader() {
		return
	}
	if kind == checkCorrupt {
		c.noteCorruptMember(from)
		return
	}
	if index != c.round.index || c.round.answers == nil {
		return
	}
	delete(c.corruptMembers, from) // it was replaced
	c.round.answers[from] = hash
	c.compareHashes()
}

func (c *stateCheck) noteCorruptMember(id uint64) {
	if !c.corruptMembers[id] {
		c.corruptMembers[id] = true
		c.logger.Error("a member is corrupt: "+c.advice(), zap.Uint64("node", id))
	}
}

// compareHashes looks for a majority, and reports the members that differ from it.
func (c *stateCheck) compareHashes() {
	majorityHash, ok := majority(c.peers.members().Members, c.round.answers)
	if !ok {
		return
	}
	c.undecided = 0
	if c.round.answers[c.peers.self] == majorityHash {
		c.checked.Store(c.round.index)
	}
	for id, hash := range c.round.answers {
		if hash != majorityHash {
			c.reportCorrupt(id, majorityHash)
		}
	}
}

// isDisputed reports whether the last comparison found differing states with no majority.
func (c *stateCheck) isDisputed() bool { return c.undecided > 0 || c.isRoundUndecided() }

func (c *stateCheck) isRoundUndecided() bool {
	_, decided := majority(c.peers.members().Members, c.round.answers)
	return !decided && differ(c.round.answers)
}

// endRound ends a round. It counts rounds that found different states but no majority.
func (c *stateCheck) endRound() {
	if c.isRoundUndecided() {
		c.undecided++
		if c.undecided >= undecidedMax {
			c.reportUndecided()
		}
	} else {
		c.undecided = 0
	}
	c.reportAgreement()
	c.round = hashRound{}
}

// reportAgreement notifies the peers whose hash matches the majority's. They only use this for status reporting.
func (c *stateCheck) reportAgreement() {
	members := c.peers.members().Members
	majorityHash, decided := majority(members, c.round.answers)
	for _, m := range members {
		hash, answered := c.round.answers[m.ID]
		if decided && answered && hash == majorityHash && m.ID != c.peers.self {
			c.peers.send(m.ID, encodeNumbers(frameAgreed, c.round.index))
		}
	}
}

func (c *stateCheck) handleAgreement(_, index uint64) { c.checked.Store(max(index, c.lastChecked())) }

// reportCorrupt tells a member, or this node itself, that its state differs from that of a majority. If the
// message is lost the next round repeats it.
func (c *stateCheck) reportCorrupt(id, majorityHash uint64) {
	if id == c.peers.self {
		c.handleVerdict(id, c.round.index, majorityHash, verdictProven)
		return
	}
	c.noteCorruptMember(id)
	c.peers.send(id, encodeNumbers(frameVerdict, c.round.index, majorityHash, verdictProven))
}

// reportUndecided declares all members that have answered corrupt, this node last.
func (c *stateCheck) reportUndecided() {
	c.suspects = make(map[uint64]uint64)
	for id := range c.round.answers {
		if id != c.peers.self {
			c.suspects[id] = c.round.index
			c.noteCorruptMember(id)
		}
	}
	c.repeatedAt = c.time.now() - c.interval()
	c.repeatUndecided()
	c.handleVerdict(c.peers.self, c.round.index, 0, verdictNoMajority)
}

func (c *stateCheck) repeatUndecided() {
	if len(c.suspects) == 0 || c.time.now()-c.repeatedAt < c.interval() {
		return
	}
	c.repeatedAt = c.time.now()
	for id, index := range c.suspects {
		c.peers.send(id, encodeNumbers(frameVerdict, index, 0, verdictNoMajority))
	}
}

// handleVerdict handles the verdict that this node is corrupt.
func (c *stateCheck) handleVerdict(from, index, majorityHash, kind uint64) {
	hash, ok := c.hash(index)
	if kind == verdictNoMajority {
		c.markCorrupt(fmt.Sprintf("%s after log entry %d, and no majority shows which is right", undecidedWhy, index))
		if from != c.peers.self {
			c.peers.send(from, encodeNumbers(frameCheckResp, index, 0, checkCorrupt))
		}
	} else if ok && hash != majorityHash {
		c.markCorrupt(fmt.Sprintf("after log entry %d the state has hash %016x, and %016x on a majority of the nodes",
			index, hash, majorityHash))
	}
}

// majority returns the hash reported by more than half of all voters, if any.
func majority(members []Member, answers map[uint64]uint64) (uint64, bool) {
	votes, voters := make(map[uint64]int), 0
	for _, m := range members {
		if m.Learner {
			continue
		}
		voters++
		if hash, ok := answers[m.ID]; ok {
			votes[hash]++
		}
	}
	for hash, n := range votes {
		if n > voters/2 {
			return hash, true
		}
	}
	return 0, false
}

// differ reports whether there are different answers.
func differ(answers map[uint64]uint64) bool {
	distinct := make(map[uint64]bool)
	for _, hash := range answers {
		distinct[hash] = true
	}
	return len(distinct) > 1
}
