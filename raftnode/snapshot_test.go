package raftnode

import (
	"bytes"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"redoubt/raftnode/transport"
	"redoubt/snapshot"
)

// TestSnapshotResults: the last eight attempts are kept in order, and lists returned earlier do not change.
func TestSnapshotResults(t *testing.T) {
	g := &snapshotter{}
	if got := g.recentResults(); len(got) != 0 {
		t.Errorf("before the first: %v", got)
	}
	failed := errors.New("for a test")
	var before []SnapshotResult
	for i := uint64(1); i <= 11; i++ {
		r := SnapshotResult{Position: Position{Index: i}}
		if i%3 == 0 {
			r.Err = failed
		}
		g.addResult(r)
		if i == 10 {
			before = g.recentResults()
		}
	}
	check := func(list []SnapshotResult, first uint64) {
		t.Helper()
		if len(list) != 8 {
			t.Fatalf("%d results are kept: %v", len(list), list)
		}
		for i, r := range list {
			if want := first + uint64(i); r.Index != want || (r.Err == failed) != (want%3 == 0) {
				t.Errorf("at %d there is %+v, want that of %d", i, r, want)
			}
		}
	}
	check(g.recentResults(), 4)
	check(before, 3)
}

// slowCheckpoint is a machine whose checkpoint takes longer than the group lives.
type slowCheckpoint struct {
	*nullMachine
	group *Group
	begun chan struct{}
	done  atomic.Bool
}

func (m *slowCheckpoint) Checkpoint(string) (Position, error) {
	close(m.begun)
	<-m.group.life.ended
	time.Sleep(10 * time.Millisecond) // lets a Close that does not wait return; a correct one passes at any speed
	m.done.Store(true)
	return m.pos, nil
}

// TestCloseDuringSnapshot: Close waits for a snapshot that the program makes. Afterwards nothing uses the data
// directory.
func TestCloseDuringSnapshot(t *testing.T) {
	s := newSteppedGroup(t)
	m := &slowCheckpoint{nullMachine: s.cfg.Machine.(*nullMachine), group: s.Group, begun: make(chan struct{})}
	s.snapshots.machine = m
	go func() { _, _ = s.MakeSnapshot() }() // it fails or not
	<-m.begun
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if !m.done.Load() {
		t.Error("a snapshot is being made after Close")
	}
	if _, err := s.MakeSnapshot(); !errors.Is(err, ErrClosed) {
		t.Errorf("a snapshot after Close: %v", err)
	}
}

// TestSnapshotsInBursts: a log that grows fast may grow further within a second of a snapshot, unless the disk is short
// of space.
func TestSnapshotsInBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSteppedGroup(t)
		var space atomic.Uint32
		s.snapshots.logBytes, s.snapshots.burstBytes = 100, 400
		s.snapshots.ownSpace = func() Space { return Space(space.Load()) }
		s.life.running.Go(s.snapshots.run)
		defer s.Close()
		for i, step := range []struct {
			grown int64
			after time.Duration
			space Space
			want  int
		}{
			{99, time.Hour, SpaceOK, 0}, {100, 0, SpaceOK, 1},
			{399, 0, SpaceOK, 1}, {400, 0, SpaceOK, 2},
			{100, snapshotCooldown - 1, SpaceOK, 2}, {-1, 1, SpaceOK, 3}, // without another entry
			{100, 0, SpaceLow, 4},
			{0, snapshotCooldown, SpaceOK, 4}, {100, 0, SpaceOK, 5},
		} {
			space.Store(uint32(step.space))
			if step.grown >= 0 {
				s.snapshots.logSinceSnapshot.Store(0)
				s.snapshots.countLog(step.grown)
			}
			synctest.Sleep(step.after)
			if len(s.snapshots.recentResults()) != step.want {
				t.Fatalf("step %d: %d snapshots, want %d", i, len(s.snapshots.recentResults()), step.want)
			}
		}
	})
}

// TestLogForReceivers: the log after a snapshot is kept until its receiver has caught up, if the disk has room
// and the receiver is there.
func TestLogForReceivers(t *testing.T) {
	const stateBytes = 1000 // a quarter of it is less than the log
	s := newSteppedGroup(t)
	s.elect()
	s.loop.retention.logBytes = 10
	room := int64(1 << 20)
	s.loop.retention.freeBytes = func() int64 { return room }
	from := func(id uint64, kind pb.MessageType, index uint64) {
		s.fromPeer(&pb.Message{Type: kind.Enum(), From: new(id), Term: new(s.loop.state.term), Index: new(index)})
	}
	write := func() {
		for range 10 {
			p := NewProposal()
			p.Payload = make([]byte, 100)
			s.steps.Propose(p)
			s.run()
			from(2, pb.MsgAppResp, s.lastIndex())
		}
	}
	check := func(when string, want uint64) {
		t.Helper()
		if got := s.loop.retention.truncationPoint(s.index.applied(), stateBytes); got != want {
			t.Errorf("%s: the log is truncated up to %d, want %d", when, got, want)
		}
	}
	write()
	from(3, pb.MsgHeartbeatResp, 0)
	sent := s.index.applied()
	begin := func() { s.sendSnapshot(3, sent) }
	begin()
	check("at the start of the transfer", sent)
	write()
	check("during the transfer", sent)
	s.now += receiverAway
	check("while the receiver starts again", sent)
	s.now++
	check("without the receiver", s.index.applied())
	from(3, pb.MsgHeartbeatResp, 0)
	begin()
	room = s.cfg.Log.Bytes() - 1
	check("when the log takes more than is left", s.index.applied())
	room = 1 << 20
	begin()
	from(3, pb.MsgAppResp, sent+3)
	check("while the receiver catches up", sent+3)
	s.now += s.electionTimeout()
	s.loop.retention.tick()
	if got := s.loop.retention.receivers[3].index; got != sent+3 {
		t.Errorf("the other nodes keep the log after %d, want %d, which the receiver has", got, sent+3)
	}
	from(3, pb.MsgAppResp, s.lastIndex())
	s.steps.Tick()
	write()
	check("when it has caught up, and has gone since", s.index.applied())
}

// haveSnapshot creates a snapshot that can be sent.
func (s *steppedGroup) haveSnapshot() {
	s.t.Helper()
	if _, err := s.cfg.Snapshots.Create(func(dir string) (snapshot.ID, error) {
		return snapshot.ID{Index: 5, Term: 1}, s.cfg.FS.MkdirAll(dir, 0o755)
	}); err != nil {
		s.t.Fatal(err)
	}
}

// slowPeer is a transport whose peer takes a snapshot until the transport is closed.
type slowPeer struct {
	nowhere
	begun, closed chan struct{}
	interrupted   bool
}

func (p *slowPeer) SendSnapshot(uint64, func(func([]byte) error) error) error {
	close(p.begun)
	select {
	case <-p.closed:
		p.interrupted = true
		return net.ErrClosed
	case <-time.After(time.Minute):
		return os.ErrDeadlineExceeded
	}
}

func (p *slowPeer) Close() error {
	close(p.closed)
	return nil
}

// TestCloseWhileSending: Close does not wait until a peer has the whole state.
func TestCloseWhileSending(t *testing.T) {
	s := newSteppedGroup(t)
	s.haveSnapshot()
	peer := &slowPeer{begun: make(chan struct{}), closed: make(chan struct{})}
	s.peers.transport = peer
	s.life.stepped = false // a goroutine sends the snapshot
	go s.end(s.life.ctx.Done())
	s.sendSnapshot(3, 5)
	<-peer.begun
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if !peer.interrupted {
		t.Error("Close has waited for the transfer")
	}
}

// refusing is a transport to nodes that take no snapshot.
type refusing struct {
	nowhere
	why error
}

func (r refusing) SendSnapshot(uint64, func(func([]byte) error) error) error { return r.why }

// TestLogAfterRefusedSnapshots: the log after a snapshot is not kept when the receiver refuses it, unless it may have
// this one or an earlier one nevertheless.
func TestLogAfterRefusedSnapshots(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.haveSnapshot()
	for _, c := range []struct {
		why  error
		kept bool
	}{
		{transport.SnapshotRefusal("this node is short of disk space"), false},
		{transport.SnapshotRefusal(errBusy.Error()), true},
		{os.ErrDeadlineExceeded, true},
	} {
		s.peers.transport = refusing{why: c.why}
		s.sendSnapshot(3, 5)
		s.steps.Send()
		if _, kept := s.loop.retention.receivers[3]; kept != c.kept {
			t.Errorf("after %q the log is kept: %v", c.why, kept)
		}
	}
}

// TestLogForLostFollowers: no log is kept for a follower that lacks entries from before it.
func TestLogForLostFollowers(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.loop.retention.logBytes = 1 << 20
	write := func() (last uint64) {
		p := NewProposal()
		p.Payload = make([]byte, 100)
		s.steps.Propose(p)
		s.run()
		last = s.lastIndex()
		s.fromPeer(&pb.Message{
			Type:  pb.MsgAppResp.Enum(),
			From:  new(uint64(2)),
			Term:  new(s.loop.state.term),
			Index: new(last),
		})
		return last
	}
	had := write()
	s.fromPeer(&pb.Message{
		Type:  pb.MsgAppResp.Enum(),
		From:  new(uint64(3)),
		Term:  new(s.loop.state.term),
		Index: new(had),
	})
	write()
	if got := s.loop.retention.truncationPoint(s.index.applied(), 1<<30); got != had {
		t.Errorf("the log is truncated up to %d, want %d, which node 3 has", got, had)
	}
	if err := s.cfg.Log.Truncate(s.index.applied()); err != nil {
		t.Fatal(err)
	}
	write()
	if got, want := s.loop.retention.truncationPoint(s.index.applied(), 1<<30), s.index.applied(); got != want {
		t.Errorf("the log is truncated up to %d, want %d: node 3 needs a snapshot", got, want)
	}
}

// TestLogForTheFormerLeader: a new leader keeps its log for a voter that has not answered it yet, such as the leader
// before it, and has the others do the same. It does not for a new member, which has nothing that the log could
// continue.
func TestLogForTheFormerLeader(t *testing.T) {
	s := newSteppedGroup(t)
	told := make(map[uint64][]byte)
	s.peers.transport = heardBy{to: func(to uint64, frame []byte) {
		if frame[0] == frameReceiver {
			told[to] = frame
		}
	}}
	s.elect()
	had := s.loop.retention.ledFrom
	for range 3 {
		p := NewProposal()
		p.Payload = make([]byte, 100)
		s.steps.Propose(p)
		s.run()
		s.fromPeer(&pb.Message{
			Type:  pb.MsgAppResp.Enum(),
			From:  new(uint64(2)),
			Term:  new(s.loop.state.term),
			Index: new(s.lastIndex()),
		})
	}
	if got := s.loop.retention.truncationPoint(s.index.applied(), 1<<30); got != had {
		t.Errorf("the log is truncated up to %d, want %d", got, had)
	}
	s.now += s.electionTimeout()
	s.loop.state.heard[2] = s.now
	s.loop.retention.tick()
	if want := encodeNumbers(frameReceiver, s.loop.state.term, 3, had); len(told) != 1 || !bytes.Equal(told[2], want) {
		t.Errorf("others were told %v, want node 2 to be told %v", told, want)
	}
	if got := s.loop.retention.lastOf(4, tracker.Progress{IsLearner: true}); got != 0 {
		t.Errorf("a new member is taken to have entry %d", got)
	}
	if err := s.cfg.Log.Truncate(s.index.applied()); err != nil { // it has become too long
		t.Fatal(err)
	}
	clear(told)
	s.now += s.electionTimeout()
	s.loop.state.heard[2] = s.now
	s.loop.retention.tick()
	if len(told) != 0 {
		t.Errorf("nothing can be kept any more, but others are told %v", told)
	}
}

// heardBy is a transport that passes on frames to a function.
type heardBy struct {
	nowhere
	to func(to uint64, frame []byte)
}

func (h heardBy) Send(to uint64, _ transport.Class, frame ...[]byte) {
	h.to(to, bytes.Join(frame, nil))
}

// TestReceiversOfOthers: a node keeps the log for the receivers that the leader tells it of, as long as it hears of
// them and has that log.
func TestReceiversOfOthers(t *testing.T) {
	s := newSteppedGroup(t)
	s.loop.state.term, s.loop.state.lead = 3, 2
	s.loop.retention.handleReport(2, 3, 3, 5)
	s.loop.retention.handleReport(2, 2, 1, 4) // of an earlier term
	s.loop.retention.handleReport(3, 3, 1, 4) // not from the leader
	for _, c := range []struct{ first, want uint64 }{{2, 5}, {6, 5}, {7, 9}} {
		if got := s.loop.retention.unneeded(c.first, 9); got != c.want {
			t.Errorf("of a log from %d on, the entries up to %d are not needed, want %d", c.first, got, c.want)
		}
	}
	s.now += receiverExpiry * s.electionTimeout()
	s.loop.retention.tick()
	if len(s.loop.retention.receivers) != 1 {
		t.Errorf("after ten election timeouts there are the receivers %v", s.loop.retention.receivers)
	}
	s.now++
	s.loop.retention.tick()
	if len(s.loop.retention.receivers) != 0 {
		t.Errorf("after more than that there are still the receivers %v", s.loop.retention.receivers)
	}
	s.loop.retention.handleReport(2, 3, 3, 5)
	s.loop.retention.handleReport(2, 3, 3, 0)
	if len(s.loop.retention.receivers) != 0 {
		t.Errorf("when all have caught up there are still the receivers %v", s.loop.retention.receivers)
	}
}
