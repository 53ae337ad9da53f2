package raftnode

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/raftlog"
)

// outbox sends raft's messages to peers, and holds back or drops those that are not needed. The loop owns it.
type outbox struct {
	shared
	roundTrips     *roundTrips
	mayRequest     func(m *pb.Message) bool // whether a request for pre-votes may be sent
	mayDelayCommit func(follower uint64) bool
	sendSnapshot   func(m *pb.Message)

	long          longMessages
	commitNotices map[uint64]*pb.Message // by follower: see holdCommitNotice
}

func (o *outbox) wire(g *Group) {
	*o = outbox{
		shared:         g.shared(),
		roundTrips:     &g.links.roundTrips,
		mayRequest:     g.loop.elections.mayRequest,
		mayDelayCommit: g.loop.proposer.mayDelayCommit,
		sendSnapshot:   g.outgoing.start,
		long:           longMessages{Log: g.cfg.Log, last: map[uint64]sentMessage{}},
		commitNotices:  map[uint64]*pb.Message{},
	}
}

func (o *outbox) submit(m *pb.Message) {
	if m.GetType() == pb.MsgHeartbeat {
		o.roundTrips.begin(m.GetTo(), o.time.now(), o.time.election())
	}
	if !o.holdCommitNotice(m) {
		o.send(m)
	}
}

func (o *outbox) send(m *pb.Message) {
	switch t := m.GetType(); {
	case t == pb.MsgSnap:
		o.sendSnapshot(m)
	case t == pb.MsgPreVote && !o.mayRequest(m):
	case t == pb.MsgApp && !o.long.isNew(m, o.time.now(), o.time.tick):
	default:
		o.peers.sendRaft(m)
	}
}

// holdCommitNotice delays an empty append that only announces a new commit index, if another round is expected soon and
// will carry that index anyway. Between busy nodes, these notices and their responses would make up half of all
// messages.
//
// At most one notice is held per follower. A second one means that no entries were sent in between, possibly because
// the in-flight window is full and all of it was lost. Only a notice then prompts the follower to report the gap.
func (o *outbox) holdCommitNotice(m *pb.Message) bool {
	if m.GetType() != pb.MsgApp {
		return false
	}
	if o.commitNotices[m.GetTo()] != nil || len(m.GetEntries()) > 0 || !o.mayDelayCommit(m.GetTo()) {
		delete(o.commitNotices, m.GetTo())
		return false
	}
	o.commitNotices[m.GetTo()] = m
	return true
}

func (o *outbox) holdsCommitNotices() bool { return len(o.commitNotices) > 0 }

// flushCommitNotices sends what holdCommitNotice held back, if no entry has followed.
func (o *outbox) flushCommitNotices() {
	if len(o.commitNotices) == 0 {
		return
	}
	for _, to := range slices.Sorted(maps.Keys(o.commitNotices)) {
		o.flushCommitNotice(to)
	}
}

func (o *outbox) flushCommitNotice(to uint64) {
	if m := o.commitNotices[to]; m != nil {
		delete(o.commitNotices, to)
		o.send(m)
	}
}

// beforeStep is called before raft gets a message, and afterStep when raft has handled it.
func (o *outbox) beforeStep(m *pb.Message, now time.Duration) {
	if m.GetType() == pb.MsgHeartbeatResp {
		o.roundTrips.end(m.GetFrom(), now)
	}
	o.long.beforeStep(m, now)
}

func (o *outbox) afterStep()           { o.long.repeated = 0 }
func (o *outbox) forget(id uint64)     { delete(o.commitNotices, id) }
func (o *outbox) streamLost(id uint64) { delete(o.long.last, id) }

// newTerm forgets what was sent or held back, because followers ignore messages of an earlier term.
func (o *outbox) newTerm() {
	clear(o.commitNotices)
	clear(o.long.last)
}

// longMessages suppresses duplicate transmissions of large entries. After each heartbeat response, raft resends entries
// that a follower has not acknowledged. A 64 MB entry takes longer than a heartbeat interval to arrive, so copy after
// copy would be read from disk and queued in memory.
type longMessages struct {
	*raftlog.Log                        // raft reads the log through Entries
	last         map[uint64]sentMessage // by follower: the last long message, unless it was answered
	repeated     uint64                 // the first entry of the message that raft is about to repeat, or 0
}

type sentMessage struct {
	first uint64        // the index of its first entry
	until time.Duration // when it counts as lost
}

// longMessage is the smallest size of a message that is not repeated. A follower gets one more tick to answer for
// each multiple of this size.
const longMessage = resendBytes

// placeholder stands in for the entries that raft tries to resend. Raft has to consider the entries sent, or it would
// send them with the next proposal.
var placeholder = &pb.Entry{}

// isNew reports whether a message has to be sent, and records it if it is long.
func (l *longMessages) isNew(m *pb.Message, now, tick time.Duration) bool {
	entries := m.GetEntries()
	if len(entries) == 0 {
		return true
	}
	first := m.GetIndex() + 1
	if s := l.last[m.GetTo()]; entries[0] == placeholder || s.first == first && now < s.until {
		return false
	}
	size := 0
	for _, e := range entries {
		size += len(e.GetData())
	}
	if size >= longMessage {
		l.last[m.GetTo()] = sentMessage{first, now + time.Duration(resendTicks+size/longMessage)*tick}
	}
	return true
}

// beforeStep finds out whether a peer's message will make raft repeat a long message.
func (l *longMessages) beforeStep(m *pb.Message, now time.Duration) {
	l.repeated = 0
	switch m.GetType() {
	case pb.MsgAppResp:
		delete(l.last, m.GetFrom())
	case pb.MsgHeartbeatResp:
		if s := l.last[m.GetFrom()]; now < s.until {
			l.repeated = s.first
		}
	}
}

// Entries implements raft.Storage.
func (l *longMessages) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	if lo == l.repeated {
		return []*pb.Entry{placeholder}, nil
	}
	return l.Log.Entries(lo, hi, maxSize)
}

// storage returns the log as raft has to read it: see longMessages.
func (o *outbox) storage() raft.Storage { return &o.long }
