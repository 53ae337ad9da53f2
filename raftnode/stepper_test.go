package raftnode

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
	"redoubt/snapshot"
)

// nullMachine is a StateMachine that keeps only its position.
type nullMachine struct {
	Unmeasured
	pos        Position
	meta       []byte
	now, ahead int64
}

func (m *nullMachine) State() (Position, []byte) { return m.pos, m.meta }
func (m *nullMachine) Apply(entries []Entry) error {
	for _, e := range entries {
		if e.Time != 0 {
			m.now, m.ahead = max(m.now, e.Time), e.Ahead
		}
		m.pos = (Position{Index: e.Index, Term: e.Term})
		if e.Meta != nil {
			m.meta = e.Meta
		}
	}
	return nil
}
func (m *nullMachine) Time() (now, ahead int64)                 { return m.now, m.ahead }
func (m *nullMachine) Hash(uint64) (uint64, bool)               { return 0, false }
func (m *nullMachine) Checkpoint(string) (Position, error)      { return m.pos, nil }
func (m *nullMachine) Verify(string) error                      { return nil }
func (m *nullMachine) Inspect(string) (Position, []byte, error) { return m.pos, m.meta, nil }
func (m *nullMachine) Restore(string) error                     { return nil }

// nowhere is a Transport that loses every frame.
type nowhere struct{}

func (nowhere) Start(transport.Handler) error                             { return nil }
func (nowhere) SetPeers(map[uint64]string)                                {}
func (nowhere) Send(uint64, transport.Class, ...[]byte)                   {}
func (nowhere) SendSnapshot(uint64, func(func([]byte) error) error) error { return nil }
func (nowhere) Close() error                                              { return nil }

// steppedGroup is a group that a test runs step by step.
type steppedGroup struct {
	*Group
	steps *Stepper
	t     testing.TB
	now   time.Duration
	wall  time.Time
}

func newSteppedGroup(t testing.TB, configure ...func(*Config)) *steppedGroup {
	fs := vfs.NewMem()
	log, err := raftlog.Open(raftlog.Options{
		FS:            fs,
		Dir:           "/log",
		TailBytes:     1 << 20,
		MemTableBytes: 64 << 10,
		Logger:        raftLogger{zap.NewNop().Sugar()},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := log.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	meta, err := InitialMembership(7, []Member{
		{ID: 1, RaftAddr: "a:1"}, {ID: 2, RaftAddr: "b:1"}, {ID: 3, RaftAddr: "c:1"},
	})
	if err != nil {
		t.Fatal(err)
	}
	snaps, err := snapshot.OpenStore(fs, "/snapshots")
	if err != nil {
		t.Fatal(err)
	}
	s := &steppedGroup{t: t, wall: time.UnixMilli(1)}
	cfg := Config{NodeID: 1, ClusterID: 7, Incarnation: 11, RaftAddr: "a:1", Log: log, FS: fs,
		Snapshots: snaps, Machine: &nullMachine{pos: raftlog.InitialPosition, meta: meta}, IncomingDir: "/incoming",
		Transport: nowhere{},
		Logger:    zap.NewNop(), TickInterval: time.Millisecond, HeartbeatTicks: 2, ElectionTicks: 10,
		RequestTimeout: time.Hour, SnapshotLogBytes: 1 << 40, Lease: true,
		Clock: func() time.Duration { return s.now }, Wall: func() time.Time { return s.wall },
		Rand: func() uint64 { return 5 }}
	for _, f := range configure {
		f(&cfg)
	}
	s.Group, s.steps, err = OpenStepped(cfg)
	if err != nil {
		t.Fatal(err)
	}
	s.now = time.Minute // after a start the node does not vote for an election timeout
	t.Cleanup(func() {
		if err := log.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// run does the work of a Group's goroutines until nothing is left.
func (s *steppedGroup) run() {
	s.loop.runOnce(false)
	for s.steps.Append() || s.steps.Apply() || s.steps.Loop() {
	}
	if err := s.Err(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *steppedGroup) ticks(n int) {
	for range n {
		s.now += time.Millisecond
		s.loop.tick()
		s.run()
	}
}

// elect makes the node the leader, with the vote of node 2.
func (s *steppedGroup) elect() {
	s.ticks(25)
	for _, answer := range []pb.MessageType{pb.MsgPreVoteResp, pb.MsgVoteResp} {
		term := s.loop.state.rn.BasicStatus().HardState.GetTerm()
		if answer == pb.MsgPreVoteResp {
			term++
		}
		s.fromPeer(&pb.Message{Type: answer.Enum(), From: new(uint64(2)), Term: new(term)})
	}
	last := s.lastIndex()
	s.fromPeer(&pb.Message{
		Type:  pb.MsgAppResp.Enum(),
		From:  new(uint64(2)),
		Term:  new(s.loop.state.term),
		Index: new(last),
	})
	if s.loop.state.role.String() != "StateLeader" || s.index.committed() != last {
		s.t.Fatalf("the node is %v, commit %d of %d", s.loop.state.role, s.index.committed(), last)
	}
}

// receive hands over a frame of a peer that has the same settings.
func (s *steppedGroup) receive(from uint64, frame []byte) {
	s.Group.receive(transport.Hello{From: from, Traits: s.Hello(from).Traits}, frame)
}

func (s *steppedGroup) fromPeer(m *pb.Message) {
	m.To = new(uint64(1))
	s.receive(m.GetFrom(), raftFrame(m))
	s.run()
}

func (s *steppedGroup) lastIndex() uint64              { return lastIndex(s.cfg.Log) }
func (s *steppedGroup) electionTimeout() time.Duration { return s.loop.state.time.election() }

// sendSnapshot does what raft does when a follower needs a snapshot.
func (s *steppedGroup) sendSnapshot(to, index uint64) {
	s.loop.outbox.submit(&pb.Message{
		Type:     pb.MsgSnap.Enum(),
		To:       &to,
		Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: &index}},
	})
}

// Unmeasured completes a StateMachine that reports no progress or waits, and has no upkeep.
type Unmeasured struct{}

func (Unmeasured) Executing() uint64            { return 0 }
func (Unmeasured) LocalReadTime() time.Duration { return 0 }
func (Unmeasured) LastDiskWait() time.Duration  { return 0 }
func (Unmeasured) IsUpkeep([]byte) bool         { return false }
