package topology

import (
	"slices"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/server/internal/remote/relay"
)

// A node that has just started or lost contact may not know the leader even though its peers do. It asks them before
// answering a client's topology query.

// inquiryTimeout is how long a node waits for the answers of the others.
const inquiryTimeout = 200 * time.Millisecond

// inquiry asks all other nodes which node leads. Clients that arrive in the meantime share the answer.
type inquiry struct {
	done   chan struct{} // closed when answer is set
	answer leadership
	peers  []uint64
}

// leadership is another node's view of the leader.
type leadership struct {
	leader, term uint64 // leader is 0 if that node knows no leader either
	addr         string // for clients
}

// findsLeader reports whether this node knows the leader's address for clients, or knows that the leader has none.
func findsLeader(members []nodeinfo.Member, view nodeinfo.View) bool {
	i := slices.IndexFunc(members, func(m nodeinfo.Member) bool { return m.ID == view.Leader })
	// A member has version 0 until it has announced itself.
	return i >= 0 && (members[i].Self || members[i].ClientAddr != "" || members[i].Version != 0)
}

// current returns the members and the leader. If this node does not know the leader, it asks the other nodes.
func (t *Tracker) current() (members []nodeinfo.Member, view nodeinfo.View) {
	members = t.engine.Members()
	view = t.engine.View()
	if findsLeader(members, view) {
		return members, view
	}
	answer := t.askOthers(members)
	members = t.engine.Members()
	view = t.engine.View()
	if findsLeader(members, view) || answer.leader == 0 || answer.term < view.Term {
		return members, view
	}
	view.Leader = answer.leader
	view.Term = answer.term
	view.LeaderAddr = answer.addr
	i := slices.IndexFunc(members, func(m nodeinfo.Member) bool { return m.ID == answer.leader })
	if i < 0 {
		i = len(members)
		members = append(members, nodeinfo.Member{ID: answer.leader, Voter: true})
	}
	members[i].ClientAddr, view.LeaderTLSAddr = answer.addr, members[i].TLSAddr
	return members, view
}

// askOthers asks the other members which node leads, or joins an inquiry that is in progress.
func (t *Tracker) askOthers(members []nodeinfo.Member) leadership {
	t.mu.Lock()
	q := t.inquiry
	if q == nil {
		q = &inquiry{done: make(chan struct{})}
		for _, m := range members {
			if !m.Self && !t.unanswered[m.ID] {
				q.peers = append(q.peers, m.ID)
			}
		}
		t.inquiry = q
		go t.inquire(q)
	}
	t.mu.Unlock()
	<-q.done
	return q.answer
}

// inquire takes the first answer that names a leader. A call to a dead member may outlast the inquiry, and the
// member is not asked again until that call has failed.
func (t *Tracker) inquire(q *inquiry) {
	answers := make(chan leadership, len(q.peers))
	for _, id := range q.peers {
		t.noteAsked(id, true)
		go func() {
			answer := t.askMember(id)
			t.noteAsked(id, false) // first, or the next inquiry might leave this member out
			answers <- answer
		}()
	}
	timeout := time.After(inquiryTimeout)
	for left := len(q.peers); left > 0 && q.answer.leader == 0; left-- {
		select {
		case q.answer = <-answers:
		case <-timeout:
			left = 1
		}
	}
	t.mu.Lock()
	t.inquiry = nil
	t.mu.Unlock()
	close(q.done)
}

func (t *Tracker) noteAsked(id uint64, waits bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unanswered[id] = waits
}

// askMember asks one member which node leads.
func (t *Tracker) askMember(id uint64) leadership {
	status, err := relay.Ask(t.engine, id, relay.Client{}, []byte("RAFT"), []byte("STATUS"))
	if err != nil {
		return leadership{}
	}
	return leadership{
		leader: uint64(status.Field("leader").Int),
		term:   uint64(status.Field("term").Int),
		addr:   string(status.Field("leader_address").Bytes),
	}
}
