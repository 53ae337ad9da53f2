package raftnode

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"redoubt/internal/cluster/healing"
	"redoubt/internal/cluster/history"
)

// Some requests can only be served by the leader. A node sends them to the current leader, possibly itself, and retries
// until it gets an answer, so every request must be idempotent.

// request is an administrative request to the leader. The field that is set selects the operation.
type request struct {
	ID       uint64  `json:"id"` // identifies the request, together with the node that sends it
	Change   *Change `json:"change,omitempty"`
	Transfer *uint64 `json:"transfer,omitempty"` // the new leader; 0 lets the leader choose
	Status   bool    `json:"status,omitempty"`
	Sync     bool    `json:"sync,omitempty"`
	Proof    bool    `json:"proof,omitempty"` // with Status: see leaderStatus.Proof

	Attendance *attendanceEntry `json:"attendance,omitempty"`
	Overdue    bool             `json:"overdue,omitempty"` // see loop.logAttendance

	CheckHealing uint64               `json:"check_healing,omitempty"` // the id of a member
	Readmission  *healing.Readmission `json:"readmission,omitempty"`
	History      *history.Event       `json:"history,omitempty"`
}

// requestID identifies a request in the whole group.
type requestID struct{ node, id uint64 }

// answer is the leader's answer to a request.
type answer struct {
	ID      uint64 `json:"id"`
	Refused string `json:"refused,omitempty"` // why the request is refused
	Again   string `json:"again,omitempty"`   // why it cannot be served right now; the node asks again
	// Wait means that the operation has started. The requester sees its completion in the log, or as a change of
	// leader.
	Wait   bool          `json:"wait,omitempty"`
	Status *leaderStatus `json:"status,omitempty"`

	Reason healing.Reason `json:"reason,omitempty"` // classifies Refused, for a claim
}

// RefusalError indicates why the leader rejects a request. The request had no effect.
type RefusalError struct{ Reason string }

func (e *RefusalError) Error() string { return e.Reason }

// requests carries requests to the leader and their answers back. ask may be called from any goroutine, and the other
// methods run on the loop.
type requests struct {
	shared
	state *raftState
	serve func(from uint64, r request) answer

	lastID  atomic.Uint64
	waiting sync.Map // a chan answer by request id
}

func (q *requests) wire(g *Group) {
	*q = requests{
		shared: g.shared(),
		state:  &g.loop.state,
		serve:  g.loop.serve,
	}
	q.lastID.Store(g.peers.process.run) // random, so that answers to an earlier process match no request
}

// register gives a request its ID. The caller must call release when it no longer waits for answers.
func (q *requests) register(r *request) (answers <-chan answer, release func()) {
	id, c := q.lastID.Add(1), make(chan answer, 1)
	r.ID = id
	q.waiting.Store(id, c)
	return c, func() { q.waiting.Delete(id) }
}

// commit is ask for a request that appends to the log. It returns ErrUncertain instead of ErrTimeout.
func (q *requests) commit(r request, timeout time.Duration, done func() bool) error {
	_, err := q.ask(r, timeout, done)
	if errors.Is(err, ErrTimeout) {
		return ErrUncertain
	}
	return err
}

// ask sends a request to the leader and returns the answer. If done is not nil, it waits until done
// returns true on this node.
//
// Errors: *RefusalError; ErrNoLeader if there was no leader within timeout; ErrTimeout if the request may
// still take effect; ErrClosed.
func (q *requests) ask(r request, timeout time.Duration, done func() bool) (answer, error) {
	answers, release := q.register(&r)
	defer release()
	limit := time.NewTimer(timeout)
	defer limit.Stop()
	ticker := time.NewTicker(q.time.tick / 4)
	defer ticker.Stop()
	asked := false // a leader may have received the request
	var sent time.Time
	// Either the request or the answer may be lost, and the leader may change, so resend every half election timeout.
	// Completion is not signalled; poll done for it.
	for {
		if now := time.Now(); now.Sub(sent) > q.time.election()/2 {
			sent = now
			if !q.life.onLoop(func() {
				if done == nil || !asked || !done() { // a new leader would hand leadership over once more
					asked = q.send(r) || asked
				}
			}) {
				return answer{}, ErrClosed
			}
		}
		select {
		case a := <-answers:
			switch {
			case a.Refused != "":
				return a, &RefusalError{a.Refused}
			case a.Again == "" && done == nil:
				return a, nil
			}
		case <-ticker.C:
			if done != nil && asked && done() {
				return answer{}, nil
			}
		case <-limit.C:
			if asked {
				return answer{}, ErrTimeout
			}
			return answer{}, ErrNoLeader
		case <-q.life.ctx.Done():
			if done != nil && asked && done() {
				return answer{}, nil
			}
			return answer{}, ErrClosed
		}
	}
}

// send sends a request to the leader. It returns false if there is none.
func (q *requests) send(r request) bool {
	switch {
	case q.state.isLeader():
		q.handleAnswer(q.peers.self, q.serve(q.peers.self, r))
		return true
	case q.state.lead != raft.None:
		q.peers.send(q.state.lead, encodeJSON(frameRequest, r))
		return true
	}
	return false
}

// handleRequest answers the request of another node.
func (q *requests) handleRequest(from uint64, r request) {
	q.peers.send(from, encodeJSON(frameAnswer, q.serve(from, r)))
}

// handleAnswer hands an answer to the goroutine that waits for it.
func (q *requests) handleAnswer(_ uint64, a answer) {
	if waiting, ok := q.waiting.Load(a.ID); ok {
		select {
		case waiting.(chan answer) <- a:
		default: // it has an answer already
		}
	}
}

// serve executes a request, on the leader.
func (l *loop) serve(from uint64, r request) answer {
	var a answer
	switch {
	case !l.state.isLeader():
		a.Again = "this node does not lead"
	case r.Change != nil:
		l.health.refresh()
		a = l.changes.propose(requestID{from, r.ID}, *r.Change)
	case r.CheckHealing != 0:
		a = l.changes.serveCheckHealing(r.CheckHealing)
	case r.Readmission != nil:
		a = l.changes.logReadmission(*r.Readmission)
	case r.History != nil:
		a = l.forks.logEvent(*r.History)
	case r.Transfer != nil:
		a.Wait = true
		if err := l.transferFor(from, *r.Transfer); err != nil {
			a = refusal(&l.state, err)
		}
	case r.Status:
		a.Status = l.leaderStatus()
		if r.Proof {
			a.Status.Proof = l.proof.probeIndex()
		}
	case r.Sync:
		a = l.proposeBarrier()
	case r.Attendance != nil:
		a = l.logAttendance(*r.Attendance, r.Overdue)
	}
	a.ID = r.ID
	return a
}

// transferFor begins a leadership transfer that a node has requested.
func (l *loop) transferFor(requester, to uint64) error {
	err := l.transfer.start(to)
	if next := l.state.rn.BasicStatus().LeadTransferee; err == nil && next != raft.None && (to == 0 || to == next) {
		l.priorities.chosen(next, requester)
	}
	return err
}

func (l *loop) leaderStatus() *leaderStatus {
	st := l.state.rn.Status()
	s := &leaderStatus{Commit: st.HardState.GetCommit(), Progress: make(map[uint64]Progress)}
	for node, pr := range st.Progress {
		space := ""
		if level, known := l.space.levelOf(node); known {
			space = level.String()
		}
		s.Progress[node] = Progress{
			Match:   pr.Match,
			Active:  l.state.isActive(node),
			State:   pr.State.String(),
			Space:   space,
			Corrupt: l.check.isCorruptMember(node) || node == l.state.self && l.check.isCorrupt(),
		}
	}
	return s
}

// proposeBarrier logs an empty entry. Like any control entry, it is synced immediately, along with everything before
// it. Nodes also sync every later append until they have applied it, because it may follow a change to appendfsync.
func (l *loop) proposeBarrier() answer { return l.state.proposeControl(nil) }

// proposeControl proposes a control entry on the leader, and returns the answer for the node that requested it.
func (s *raftState) proposeControl(data []byte) answer {
	if s.rn.Propose(data) != nil {
		return answer{Again: "leadership is being handed over"}
	}
	return answer{Wait: true}
}

// refusal returns the answer for a failed liveness check. A new leader has not heard from every node yet, so it asks
// for a retry instead of rejecting the request.
func refusal(s *raftState, err error) answer {
	if s.time.now()-s.electedAt < s.time.election() {
		return answer{Again: err.Error()}
	}
	return answer{Refused: err.Error()}
}
