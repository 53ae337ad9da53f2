package raftnode

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"redoubt/test/tier"
)

// A model of Raft with logs that are synced late, whose nodes decide by the functions of losttail.go. The tests visit
// every state that small clusters can reach with a few writes, changes of members, elections and power failures, and
// any number of kills, lost messages and slow disks. In each of them two things must hold:
//
//   - Whoever can be elected has all committed entries, unless those that lacked the ends of their logs were once no
//     minority.
//   - Somebody is elected if all nodes are there. With one node away, the same holds if the others are a majority that
//     has lost power, or one that has not. Any node may be corrupt.
//
// A change promotes or demotes a node. A removed node is a demoted one that is away. Reports are never out of date, and
// the model ends where committed entries are lost.

const (
	modelNodes   = 5
	modelEntries = 6
)

// nodeSet has a bit for each node. The node with bit 0 has the id 1.
type nodeSet uint8

func (s nodeSet) has(n int) bool { return s>>n&1 != 0 }
func (s nodeSet) size() int      { return bits.OnesCount8(uint8(s)) }

// isMajorityOf reports whether the set has most of these voters.
func (s nodeSet) isMajorityOf(voters nodeSet) bool { return 2*(s&voters).size() > voters.size() }

var idsOf = func() (ids [1 << modelNodes][]uint64) {
	for s := range ids {
		for n := range modelNodes {
			if nodeSet(s).has(n) {
				ids[s] = append(ids[s], uint64(n+1))
			}
		}
	}
	return ids
}()

type modelEntry struct {
	term   uint8
	voters nodeSet // after the entry
	write  bool    // of a client; all other entries are synced at once
}

// modelLog has the entry with index i at i. The one at 0 is where all logs begin.
type modelLog [modelEntries + 1]modelEntry

func (l *modelLog) position(index uint8) Position {
	return Position{Index: uint64(index), Term: uint64(l[index].term)}
}

// changeAfter returns the index of the first change of members after an index, or 0.
func (l *modelLog) changeAfter(index uint8) uint8 {
	for i := index + 1; i <= modelEntries && l[i].term != 0; i++ {
		if l[i].voters != l[i-1].voters {
			return i
		}
	}
	return 0
}

type modelNode struct {
	log                   modelLog
	held, written, synced uint8 // the end of the log in memory, in the operating system and on the disk
	applied               uint8 // the last change of members that is in force here
	term, until, led      uint8 // leaders have even terms, and a power failure begins an odd one
	leads                 bool
	commit                uint8 // as leader
	match                 [modelNodes]uint8
}

func (n *modelNode) voters() nodeSet { return n.log[n.applied].voters }

func (n *modelNode) stepDown() {
	n.leads = false
	n.commit = 0
	n.match = [modelNodes]uint8{}
}

// enter begins a term, which syncs all that came before.
func (n *modelNode) enter(term uint8) {
	n.stepDown()
	n.term = term
	n.written = n.held
	n.synced = n.held
}

// cut ends the log at an index.
func (n *modelNode) cut(index uint8) {
	clear(n.log[index+1:])
	n.held = index
	n.written = min(n.written, index)
	n.synced = min(n.synced, index)
}

func (n *modelNode) add(e modelEntry) {
	if first := n.log.changeAfter(n.applied); first != 0 && e.voters != n.log[n.held].voters {
		n.applied = first // a change is written with a commit index that covers the one before it
	}
	n.held++
	n.log[n.held] = e
	if !e.write {
		n.written, n.synced = n.held, n.held
	}
	if e.term >= n.until {
		n.until = 0
	}
}

func (n *modelNode) kill() {
	n.stepDown()
	n.cut(n.written)
	n.led = 0
}

// modelBudget is how often something may still happen.
type modelBudget struct{ writes, changes, elections, outages uint8 }

type modelState struct {
	nodes     [modelNodes]modelNode
	left      modelBudget
	term      uint8    // of the last leader
	committed modelLog // only up to last
	last      uint8
	guarding  uint32 // a bit for each set of voters that has committed a write, or came after one
	excused   bool   // a loss is allowed
}

func (s *modelState) incomplete() (set nodeSet) {
	for i := range s.nodes {
		if s.nodes[i].until != 0 {
			set |= 1 << i
		}
	}
	return set
}

// settle commits what the leaders can, and notes whether too many nodes have lost power.
func (s *modelState) settle() {
	var committing uint32 // as guarding, for writes that a leader may yet commit
	for i := range s.nodes {
		l := &s.nodes[i]
		for index := l.held; l.leads && index > l.commit && l.log[index].term == l.term; index-- {
			var have nodeSet
			for f, match := range l.match {
				if match >= index || f == i && l.written >= index {
					have |= 1 << f
				}
			}
			if have.isMajorityOf(l.voters()) {
				l.commit = index
			}
		}
		for ; s.last < l.commit; s.last++ {
			s.committed[s.last+1] = l.log[s.last+1]
			if l.log[s.last+1].write {
				s.guarding |= 1 << l.voters()
			}
		}
		if l.leads && s.guarding != 0 {
			s.guarding |= 1 << l.log[l.held].voters
		}
		if l.leads && slices.ContainsFunc(l.log[l.commit+1:], func(e modelEntry) bool { return e.write }) {
			committing |= 1<<l.voters() | 1<<l.log[l.held].voters
		}
	}
	for rest, lost := s.guarding|committing, s.incomplete(); rest != 0; rest &= rest - 1 {
		voters := nodeSet(bits.TrailingZeros32(rest))
		s.excused = s.excused || !(^lost).isMajorityOf(voters)
	}
}

// flaws are rules that the model can leave out, to show that they are needed.
type flaws struct {
	corruptNeverStands  bool
	leaderAlwaysVouches bool // also for what its disk lacks
	ownVotersOnly       bool // a ballot knows no others than those that the node has applied
	noChangesLearned    bool
}

type model struct {
	flaws
	voters nodeSet // at first; the other nodes are learners
	size   int
	moving nodeSet // the nodes that may be promoted or demoted
	budget modelBudget

	reports [modelNodes]logReport // of the state that is being looked at
	others  []logReport
}

func (m *model) all() nodeSet { return 1<<m.size - 1 }

// look makes the reports of all nodes.
func (m *model) look(s *modelState) {
	for i := range m.size {
		n, r := &s.nodes[i], &m.reports[i]
		*r = logReport{
			id:         uint64(i + 1),
			incomplete: n.until != 0,
			commit:     n.log.position(n.applied),
			voters:     idsOf[n.voters()],
		}
		r.setEnd(n.log.position(n.written), n.log.position(n.held), n.leads, uint64(n.led))
		if m.leaderAlwaysVouches {
			r.ledTerm = uint64(n.led)
		}
	}
}

// grants reports whether a node votes for a candidate when it hears these nodes, and has waited long for the others.
func (m *model) grants(s *modelState, voter, candidate int, hears nodeSet) bool {
	n, c := &s.nodes[voter], &s.nodes[candidate]
	end := c.log.position(c.held)
	if end.Before(n.log.position(n.held)) {
		return false
	}
	b := ballot{
		own:           m.reports[voter],
		completeAt:    uint64(n.until),
		pendingVoters: idsOf[n.log[n.held].voters],
		others:        m.others[:0],
		waited:        true,
	}
	for i := range m.size {
		if r := m.reports[i]; i != voter && hears.has(i) && n.until != 0 {
			if m.ownVotersOnly {
				r.commit, r.voters = Position{}, nil
			}
			b.others = append(b.others, r)
		}
	}
	m.others = b.others
	if m.ownVotersOnly {
		b.pendingVoters = b.own.voters
	}
	return b.objectTo(end).none()
}

// mayGrant reports whether a node votes for a candidate with any network.
func (m *model) mayGrant(s *modelState, voter, candidate int) bool {
	if s.nodes[voter].until == 0 {
		return m.grants(s, voter, candidate, 0)
	}
	for hears := range m.all() + 1 {
		if hears.has(voter) && m.grants(s, voter, candidate, hears) {
			return true
		}
	}
	return false
}

// learns returns the change of members that a node commits after the report of another one, or 0.
func (m *model) learns(s *modelState, node, from int) uint8 {
	n := &s.nodes[node]
	change := n.log.changeAfter(n.applied)
	if change == 0 || m.noChangesLearned || n.leads || n.held != n.written ||
		!m.reports[from].confirms(uint64(change), func(i uint64) uint64 { return uint64(n.log[i].term) }) {
		return 0
	}
	return change
}

// modelStep is what has led to a state.
type modelStep struct {
	what       string
	node, with int
}

// visitor gets the states that follow another one. change makes one of a copy.
type visitor func(step modelStep, change func(*modelState))

// elections visits all outcomes of an election, and returns an error if a winner lacks what it must have.
func (m *model) elections(s *modelState, visit visitor) error {
	for c := range m.size {
		voters, votes := s.nodes[c].voters(), nodeSet(0)
		if s.nodes[c].leads || !voters.has(c) {
			continue
		}
		for v := range m.size {
			if voters.has(v) && m.mayGrant(s, v, c) {
				votes |= 1 << v
			}
		}
		switch {
		case !votes.has(c) || !votes.isMajorityOf(voters):
			continue
		case slices.Equal(s.nodes[c].log[1:s.last+1], s.committed[1:s.last+1]):
		case s.excused:
			continue
		default:
			return fmt.Errorf("a committed write is lost: %v elect node %d", idsOf[votes], c+1)
		}
		for quorum := range votes + 1 {
			if s.left.elections > 0 && quorum&^votes == 0 && quorum.has(c) && quorum.size() == voters.size()/2+1 {
				visit(modelStep{"is elected by the set", c, int(quorum)}, func(s *modelState) { s.elect(c, quorum) })
			}
		}
	}
	return nil
}

func (s *modelState) elect(candidate int, quorum nodeSet) {
	s.left.elections--
	s.term += 2
	for v := range s.nodes {
		if quorum.has(v) {
			s.nodes[v].enter(s.term)
		}
	}
	l := &s.nodes[candidate]
	l.leads, l.led = true, s.term
	l.add(modelEntry{term: s.term, voters: l.log[l.held].voters})
}

// leaderSteps visits what a leader can do.
func (m *model) leaderSteps(s *modelState, i int, visit visitor) {
	l := &s.nodes[i]
	voters := l.log[l.held].voters
	visit(modelStep{"steps down", i, 0}, func(s *modelState) { s.nodes[i].stepDown() })
	if s.left.writes > 0 {
		visit(modelStep{"proposes a write", i, 0}, func(s *modelState) {
			s.left.writes--
			s.nodes[i].add(modelEntry{term: l.term, voters: voters, write: true})
		})
	}
	for f := range m.size {
		if f != i && m.moving.has(f) && s.left.changes > 0 && l.log.changeAfter(l.applied) == 0 &&
			l.log[l.commit].term == l.term {
			visit(modelStep{"proposes to promote or demote", i, f + 1}, func(s *modelState) {
				s.left.changes--
				s.nodes[i].add(modelEntry{term: l.term, voters: voters ^ 1<<f})
			})
		}
		n := &s.nodes[f]
		if f != i && n.term <= l.term && l.match[f] < l.held {
			visit(modelStep{"sends an entry to", i, f + 1}, func(s *modelState) { s.replicate(i, f) })
		}
		if c := n.log.changeAfter(n.applied); c != 0 && c <= min(l.commit, n.written) && n.term == l.term &&
			n.log[c] == l.log[c] {
			visit(modelStep{"has a change applied by", i, f + 1}, func(s *modelState) { s.apply(f, c) })
		}
	}
}

// replicate gives a follower the first entry that it lacks, and the leader its acknowledgement.
func (s *modelState) replicate(leader, follower int) {
	l, f := &s.nodes[leader], &s.nodes[follower]
	if f.term < l.term {
		f.enter(l.term)
	}
	same := uint8(0)
	for same < l.held && f.log[same+1] == l.log[same+1] {
		same++
	}
	if same < l.held {
		f.cut(same)
		same++
		f.add(l.log[same])
	}
	f.written, l.match[follower] = f.held, same
}

func (s *modelState) apply(node int, change uint8) {
	n := &s.nodes[node]
	n.applied, n.synced = change, n.written
	if !n.voters().has(node) {
		n.stepDown()
	}
}

// nodeSteps visits what can happen to any node.
func (m *model) nodeSteps(s *modelState, i int, visit visitor) {
	n := &s.nodes[i]
	if n.written < n.held {
		visit(modelStep{"writes an entry", i, 0}, func(s *modelState) { s.nodes[i].written++ })
	}
	if n.led != 0 {
		visit(modelStep{"is killed", i, 0}, func(s *modelState) { s.nodes[i].kill() })
	}
	for keeps := n.synced; keeps <= n.written && s.left.outages > 0; keeps++ {
		visit(modelStep{"loses power, and keeps the log up to", i, int(keeps)}, func(s *modelState) {
			s.left.outages--
			n := &s.nodes[i]
			n.kill()
			n.cut(keeps)
			n.enter(n.term | 1)
			if n.until == 0 {
				n.until = n.term
			}
		})
	}
	for from := range m.size {
		if c := m.learns(s, i, from); c != 0 {
			visit(modelStep{"learns of a change from", i, from + 1}, func(s *modelState) { s.apply(i, c) })
		}
	}
}

// checkProgress returns an error unless some of the nodes that are there can elect a leader, or need not.
func (m *model) checkProgress(s modelState, there nodeSet) error {
	newest := 0
	for i := range m.size {
		if a, b := s.nodes[i].applied, s.nodes[newest].applied; a > b || a == b && there.has(i) {
			newest = i
		}
	}
	voters, lost := s.nodes[newest].voters(), s.incomplete()
	if there != m.all() &&
		(!there.has(newest) || !(there&lost).isMajorityOf(voters) && !(there&^lost).isMajorityOf(voters)) {
		return nil
	}
	m.look(&s)
	for i := range m.size {
		for c := m.learns(&s, i, newest); c != 0; c = m.learns(&s, i, newest) {
			s.apply(i, c)
		}
	}
	m.look(&s)
	var winners nodeSet
	for c := range m.size {
		var votes nodeSet
		for v := range m.size {
			if there.has(c) && there.has(v) && m.grants(&s, v, c, there) {
				votes |= 1 << v
			}
		}
		if voters := s.nodes[c].voters(); (votes & voters).has(c) && votes.isMajorityOf(voters) {
			winners |= 1 << c
		}
	}
	switch corruptStands := mayCampaign(true, true, tailWaitElections) && !m.corruptNeverStands; {
	case winners == 0:
		return fmt.Errorf("nobody is elected by %v", idsOf[there])
	case winners.size() == 1 && voters.size() > 1 && !corruptStands:
		return fmt.Errorf("nobody is elected by %v if node %d is corrupt", idsOf[there], idsOf[winners][0])
	}
	return nil
}

// check visits the states that follow one, and returns what is wrong with it.
func (m *model) check(s *modelState, visit visitor) error {
	for i := range m.size {
		switch n := &s.nodes[i]; {
		case slices.Equal(n.log[1:n.commit+1], s.committed[1:n.commit+1]):
		case s.excused:
			return nil
		default:
			return fmt.Errorf("node %d commits other entries than another leader", i+1)
		}
	}
	m.look(s)
	quiet := true // a state in which nobody leads and all is written follows each other one
	for i := range m.size {
		if s.nodes[i].leads {
			m.leaderSteps(s, i, visit)
		}
		m.nodeSteps(s, i, visit)
		quiet = quiet && !s.nodes[i].leads && s.nodes[i].held == s.nodes[i].written
	}
	err := m.elections(s, visit)
	for away := 0; quiet && err == nil && away <= m.size; away++ {
		err = m.checkProgress(*s, m.all()&^(1<<away))
	}
	return err
}

// explore returns how many states there are, or the shortest history that ends in a wrong one.
func (m *model) explore() (states int, err error) {
	first := modelState{left: m.budget, term: 2}
	for i := range m.size {
		first.nodes[i] = modelNode{log: modelLog{{term: 2, voters: m.voters}}, term: 2}
	}
	first.nodes[0].leads, first.nodes[0].led = true, 2
	type visited struct {
		state *modelState
		from  int
		step  modelStep
	}
	queue, seen := []visited{{state: &first}}, map[modelState]bool{first: true}
	var next modelState
	for at := 0; at < len(queue); at++ {
		s := queue[at].state
		queue[at].state = nil
		err := m.check(s, func(step modelStep, change func(*modelState)) {
			next = *s
			change(&next)
			next.settle()
			if !seen[next] {
				seen[next] = true
				queue = append(queue, visited{new(next), at, step})
			}
		})
		for ; err != nil; at = queue[at].from {
			if at == 0 {
				return len(queue), err
			}
			step := queue[at].step
			err = fmt.Errorf("node %d %s\n%w",
				step.node+1, strings.TrimSuffix(fmt.Sprint(step.what, " ", step.with), " 0"), err)
		}
	}
	return len(queue), nil
}

// models are the clusters that are explored. Node 1 leads at first, and one election more than the budget is checked.
var models = map[string]model{
	"three voters": {size: 3, voters: 0b111, budget: modelBudget{writes: 2, elections: 1, outages: 3}},
	"five voters":  {size: 5, voters: 0b11111, budget: modelBudget{writes: 1, outages: 3}},
	"two voters and a learner": {size: 3, voters: 0b011, moving: 0b111, budget: modelBudget{
		writes:    1,
		changes:   1,
		elections: 1,
		outages:   2,
	}},
	"three voters that change": {size: 3, voters: 0b111, moving: 0b111,
		budget: modelBudget{writes: 1, changes: 2, outages: 3}},
	"three voters and a learner": {size: 4, voters: 0b0111, moving: 0b1000,
		budget: modelBudget{writes: 1, changes: 1, outages: 3}},
	"four voters": {size: 4, voters: 0b1111, moving: 0b1000,
		budget: modelBudget{writes: 1, changes: 1, outages: 3}},
}

func TestElectionsOfTheModel(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("explores all states on one goroutine")
	}
	for name, m := range models {
		t.Run(name, func(t *testing.T) {
			states, err := m.explore()
			if err != nil {
				t.Fatalf("\n%v", err)
			}
			t.Logf("%d states", states)
		})
	}
}

// TestModelNeedsEachRule shows that the model finds what goes wrong without each rule.
func TestModelNeedsEachRule(t *testing.T) {
	if testing.Short() {
		t.Skip("explores many states on one goroutine")
	}
	for _, c := range []struct {
		flaws       flaws
		model, want string
	}{
		{flaws{corruptNeverStands: true}, "three voters", "is corrupt"},
		{flaws{leaderAlwaysVouches: true}, "five voters", "a committed write is lost"},
		{flaws{ownVotersOnly: true}, "three voters that change", "nobody is elected"},
		{flaws{noChangesLearned: true}, "two voters and a learner", "nobody is elected"},
	} {
		m := models[c.model]
		m.flaws = c.flaws
		if _, err := m.explore(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: the model finds %v, want %q", c.flaws, err, c.want)
		} else {
			t.Logf("%+v:\n%v", c.flaws, err)
		}
	}
}

// TestUnelectedVoterIsPassedOver: a voter has the longest log and does not come to lead, as with a disk that hangs. The
// others go on without its entries only if a majority has lost power.
func TestUnelectedVoterIsPassedOver(t *testing.T) {
	end, voters := Position{Index: 5, Term: 2}, []uint64{1, 2, 3}
	for _, c := range []struct {
		mostLost, unelected bool
		longer              uint64
	}{{false, false, 3}, {false, true, 3}, {true, false, 3}, {true, true, 0}} {
		b := ballot{
			own:           logReport{id: 1, end: end, incomplete: true, voters: voters},
			completeAt:    3,
			pendingVoters: voters,
			waited:        true,
			others: []logReport{
				{id: 2, end: end, incomplete: c.mostLost},
				{id: 3, end: Position{Index: 6, Term: 2}, unelected: c.unelected},
			},
		}
		if o := b.objectTo(end); o.longer != c.longer || o.silent != nil {
			t.Errorf("%+v: the objection is %+v", c, o)
		}
	}
}
