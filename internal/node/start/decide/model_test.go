package decide

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// model runs self-healing founders in small steps. A node asks one peer in a step, and acts on its decision in a later
// one, so that every fact may be outdated. Raft is reduced to handshakes, and to a majority that commits a membership.
type model struct {
	*rand.Rand
	nodes  []*modelNode
	broken string
	// doomed is set once a disk was lost while the other disks were no majority. A person has to decide then.
	doomed bool
}

type modelNode struct {
	id   uint64
	disk modelDisk
	proc *modelProcess // nil while the node is down
}

type modelDisk struct {
	Directory
	stateless bool
	met       map[uint64]uint64
	view      View // Index is 0 until the node has a history
}

type modelProcess struct {
	facts   Facts
	toAsk   []int
	decided *Decision
	runs    bool
}

func (m *model) draw() uint64 { return m.Uint64() | 1 }

func (m *model) step(n *modelNode) {
	switch p := n.proc; {
	case p == nil:
		settings := Settings{Addr: fmt.Sprint(n.id), FounderID: n.id, SelfHeal: true}
		n.proc = &modelProcess{
			facts: Facts{Settings: settings, Archive: ArchiveClean, NewClusterID: m.draw(), Listened: true},
			toAsk: m.Perm(len(m.nodes)),
			runs:  !NeedsAnswers(n.disk.Directory, settings),
		}
	case p.runs && m.IntN(2) == 0:
		shakeHands(n, m.nodes[m.IntN(len(m.nodes))])
	case p.runs:
		m.commit(n, Member{})
	case len(p.toAsk) > 0:
		if o := m.nodes[p.toAsk[0]]; o != n {
			p.facts.Peers = append(p.facts.Peers, m.answer(o))
		}
		p.toAsk = p.toAsk[1:]
	case p.decided == nil:
		p.facts.Dir = n.disk.Directory
		p.decided = new(Decide(p.facts))
		p.facts.Announced = p.decided.ClusterID
	default:
		m.act(n, *p.decided)
		p.decided = nil
		p.facts.Peers = nil
		p.toAsk = m.Perm(len(m.nodes))
	}
}

func (m *model) answer(n *modelNode) Peer {
	p := Peer{FounderID: n.id, Archive: ArchiveClean}
	switch {
	case n.proc == nil:
	case n.proc.runs:
		p.State = Bootstrapping
		p.ClusterID = n.disk.ClusterID
		p.Met = slices.Collect(maps.Keys(n.disk.met))
		if n.disk.view.Index != 0 {
			p.State, p.View = Running, n.disk.view
			p.View.HasLeader = slices.ContainsFunc(m.nodes, m.canLead)
		}
	case n.disk.Pending != 0:
		p.State = HasData
	case n.proc.facts.Announced != 0:
		p.State, p.ClusterID = Bootstrapping, n.proc.facts.Announced
	default:
		p.State = Blank
	}
	return p
}

func (m *model) act(n *modelNode, d Decision) {
	dir := Directory{Condition: Sound, NodeID: n.id}
	switch {
	case d.Action == Wait:
		return
	case d.Action == Found:
		dir.ClusterID, dir.Incarnation = d.ClusterID, m.draw()
		n.disk = modelDisk{Directory: dir, met: map[uint64]uint64{}}
		if slices.ContainsFunc(m.nodes,
			func(o *modelNode) bool { return o.knows(n.id) != 0 && o.disk.ClusterID == d.ClusterID }) {
			m.broken = "a founder votes with forgotten promises"
		}
	case d.Action != TakePlace:
		m.broken = fmt.Sprintf("%+v", d)
	case n.disk.Pending == 0:
		n.disk.Pending = m.draw()
		return
	case d.Admission == ByLeader: // the answer is lost, and the next decision finds the admission
		m.commit(m.nodes[d.Peer.FounderID-1], Member{n.id, fmt.Sprint(n.id), n.disk.Pending})
		return
	default:
		dir.ClusterID, dir.Incarnation = d.Peer.ClusterID, n.disk.Pending
		n.disk = modelDisk{Directory: dir, stateless: true, met: map[uint64]uint64{}, view: d.Peer.View}
	}
	n.proc.runs = true
	for _, o := range m.nodes {
		if o.disk.ClusterID != 0 && o.disk.ClusterID != dir.ClusterID && !o.disk.stateless && !n.disk.stateless {
			m.broken = "there are two clusters"
		}
	}
}

// knows returns the incarnation that n admits for a member, or 0.
func (n *modelNode) knows(id uint64) uint64 {
	if members := n.disk.view.Members; members != nil && members[id-1].Incarnation != 0 {
		return members[id-1].Incarnation
	}
	return n.disk.met[id]
}

func (n *modelNode) reaches(o *modelNode) bool {
	return n.proc != nil && n.proc.runs && o.proc != nil && o.proc.runs && n.disk.ClusterID == o.disk.ClusterID
}

func shakeHands(n, caller *modelNode) {
	if n != caller && n.reaches(caller) && n.knows(caller.id) == 0 {
		n.disk.met[caller.id] = caller.disk.Incarnation
	}
}

// followers returns the nodes that take entries from n, including n.
func (m *model) followers(n *modelNode) []*modelNode {
	return slices.DeleteFunc(slices.Clone(m.nodes), func(o *modelNode) bool {
		admitted := n == o || n.knows(o.id) == o.disk.Incarnation && o.knows(n.id) == n.disk.Incarnation
		return !n.reaches(o) || !admitted || o.disk.view.Index > n.disk.view.Index
	})
}

func (m *model) canLead(n *modelNode) bool {
	voters := slices.DeleteFunc(m.followers(n), func(o *modelNode) bool { return o.disk.stateless })
	return !n.disk.stateless && len(voters) > len(m.nodes)/2
}

// commit logs the incarnations of the followers of n, and a replacement unless it is zero.
func (m *model) commit(n *modelNode, replacement Member) {
	if !m.canLead(n) {
		return
	}
	view := View{Index: n.disk.view.Index + 1, LastID: uint64(len(m.nodes)), Heals: true}
	for _, o := range m.nodes {
		view.Members = append(view.Members, Member{ID: o.id, Addr: fmt.Sprint(o.id)})
	}
	copy(view.Members, n.disk.view.Members)
	if replacement.ID != 0 {
		view.Members[replacement.ID-1] = replacement
	}
	for _, o := range m.followers(n) {
		view.Members[o.id-1].Incarnation = o.disk.Incarnation
		o.disk.view, o.disk.stateless = view, false
	}
}

func (m *model) loseDisk(n *modelNode) {
	n.proc, n.disk = nil, modelDisk{}
	voters, wasMet := 0, false
	for _, o := range m.nodes {
		if o.disk.Condition == Sound && !o.disk.stateless {
			voters++
		}
		wasMet = wasMet || len(o.disk.met) > 0 || o.disk.view.Index != 0
	}
	m.doomed = m.doomed || wasMet && voters <= len(m.nodes)/2
}

func (m *model) isWhole() bool {
	return !slices.ContainsFunc(m.nodes, func(n *modelNode) bool {
		return !n.reaches(m.nodes[0]) || n.disk.stateless || n.disk.view.Index == 0 ||
			n.disk.view.Index != m.nodes[0].disk.view.Index
	})
}

// disturb runs the nodes in bursts, so that one node often gets far while another stands between two steps.
func (m *model) disturb() {
	for range m.IntN(40 * len(m.nodes)) {
		n := m.nodes[m.IntN(len(m.nodes))]
		switch m.IntN(16) {
		case 0:
			n.proc = nil
		case 1:
			m.loseDisk(n)
		}
		for range m.IntN(3 * len(m.nodes)) {
			m.step(n)
		}
	}
}

func TestFoundersBecomeOneClusterInAnyInterleaving(t *testing.T) {
	t.Parallel()
	const seeds = 3000
	whole := 0
	for seed := range uint64(seeds) {
		m := &model{Rand: rand.New(rand.NewPCG(seed, 0))}
		for i := range []uint64{2, 3, 3, 5}[seed%4] {
			m.nodes = append(m.nodes, &modelNode{id: i + 1})
		}
		m.disturb()
		for steps := 0; !m.isWhole() && !m.doomed && m.broken == ""; steps++ {
			m.step(m.nodes[m.IntN(len(m.nodes))])
			if steps == 10_000 {
				m.broken = "the founders are stuck"
			}
		}
		if m.broken != "" {
			for _, n := range m.nodes {
				t.Logf("%+v", n.disk)
			}
			t.Fatalf("seed %d: %s", seed, m.broken)
		}
		if m.isWhole() {
			whole++
		}
	}
	if whole < seeds/3 {
		t.Errorf("only %d of %d runs end with a whole cluster", whole, seeds)
	}
}
