package server

import (
	"bytes"
	"encoding/json"
	"slices"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/command"
	"redoubt/server/internal/connection"
)

// A node that has just started, or that has lost the leader, may not know who leads, while another one does. It asks them
// all before it answers a client.

// inquiryTime is how long it waits for them.
const inquiryTime = 200 * time.Millisecond

// inquiry is a question to all other nodes. Clients that come meanwhile share it.
type inquiry struct {
	done  chan struct{} // closed when told is set
	told  leadership
	peers []uint64
}

// leadership is who leads, as another node says.
type leadership struct {
	leader, term uint64 // leader is 0 if that one does not know either
	addr         string // for clients
}

// findsLeader says whether this node knows how clients can reach the leader, or that they can't.
func findsLeader(members []command.Member, view command.View) bool {
	i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == view.Leader })
	return i >= 0 && (members[i].Self || members[i].ClientAddr != "" || members[i].Version != 0) // it has yet to say its address
}

// current returns the members and who leads, also if only another node knows that.
func (s *Server) current() (members []command.Member, view command.View) {
	members, view = s.engine.Members(), s.engine.View()
	if findsLeader(members, view) {
		return members, view
	}
	told := s.askOthers(members)
	if members, view = s.engine.Members(), s.engine.View(); findsLeader(members, view) || told.leader == 0 || told.term < view.Term {
		return members, view
	}
	view.Leader, view.Term, view.LeaderAddr = told.leader, told.term, told.addr
	i := slices.IndexFunc(members, func(m command.Member) bool { return m.ID == told.leader })
	if i < 0 {
		i, members = len(members), append(members, command.Member{ID: told.leader, Voter: true})
	}
	members[i].ClientAddr, view.LeaderTLSAddr = told.addr, members[i].TLSAddr
	return members, view
}

// askOthers asks the other members who leads. A question that is under way counts, too.
func (s *Server) askOthers(members []command.Member) leadership {
	t := &s.topology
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
		go s.inquire(q)
	}
	t.mu.Unlock()
	<-q.done
	return q.told
}

// inquire takes the first answer that names a leader. A member that is dead may take longer to fail, and is not asked again
// before.
func (s *Server) inquire(q *inquiry) {
	t := &s.topology
	answers := make(chan leadership, len(q.peers))
	for _, id := range q.peers {
		t.noteAsked(id, true)
		go func() {
			answer := s.askMember(id)
			t.noteAsked(id, false) // first, or the next inquiry might leave this member out
			answers <- answer
		}()
	}
	late := time.After(inquiryTime)
	for left := len(q.peers); left > 0 && q.told.leader == 0; left-- {
		select {
		case q.told = <-answers:
		case <-late:
			left = 1
		}
	}
	t.mu.Lock()
	t.inquiry = nil
	t.mu.Unlock()
	close(q.done)
}

func (t *topology) noteAsked(id uint64, waits bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unanswered == nil {
		t.unanswered = map[uint64]bool{}
	}
	t.unanswered[id] = waits
}

// askMember asks one member who leads.
func (s *Server) askMember(id uint64) leadership {
	about, _ := json.Marshal(relayedClient{Call: true, Proto: 2})
	carry, err := s.engine.Relay(id, about, false)
	if err != nil {
		return leadership{}
	}
	call := &carriedCall{request: bytes.NewReader(connection.AppendRequest(nil, [][]byte{[]byte("RAFT"), []byte("STATUS")}))}
	carry(call)
	_, reply := redcon.ReadNextRESP(call.reply.Bytes())
	status := reply.Map()
	return leadership{uint64(status["leader"].Int()), uint64(status["term"].Int()), status["leader_address"].String()}
}
