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
	g := &Group{}
	if got := g.snapshotResults(); len(got) != 0 {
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
			before = g.snapshotResults()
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
	check(g.snapshotResults(), 4)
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
	<-m.group.ended
	time.Sleep(10 * time.Millisecond) // Close would end here
	m.done.Store(true)
	return m.pos, nil
}

// TestCloseDuringSnapshot: Close waits for a snapshot that the program makes. Afterwards nothing uses the data directory.
func TestCloseDuringSnapshot(t *testing.T) {
	s := newSteppedGroup(t)
	m := &slowCheckpoint{nullMachine: s.cfg.Machine.(*nullMachine), group: s.Group, begun: make(chan struct{})}
	s.cfg.Machine = m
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

// TestSnapshotsInBursts: a log that grows fast may grow further within a second of a snapshot, unless the disk is short of space.
func TestSnapshotsInBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSteppedGroup(t)
		var space atomic.Uint32
		s.cfg.SnapshotLogBytes, s.cfg.SnapshotBurstBytes = 100, 400
		s.cfg.Space = func() Space { return Space(space.Load()) }
		s.stopped.Add(1)
		go s.runSnapshotter()
		defer s.Close()
		for i, step := range []struct {
			grown int64
			after time.Duration
			space Space
			want  int
		}{
			{99, time.Hour, SpaceOK, 0}, {100, 0, SpaceOK, 1},
			{399, 0, SpaceOK, 1}, {400, 0, SpaceOK, 2},
			{100, snapshotPause - 1, SpaceOK, 2}, {-1, 1, SpaceOK, 3}, // without another entry
			{100, 0, SpaceLow, 4},
			{0, snapshotPause, SpaceOK, 4}, {100, 0, SpaceOK, 5},
		} {
			if space.Store(uint32(step.space)); step.grown >= 0 {
				s.logSinceSnapshot.Store(0)
				s.countLog(step.grown)
			}
			time.Sleep(step.after)
			if synctest.Wait(); len(s.snapshotResults()) != step.want {
				t.Fatalf("step %d: %d snapshots, want %d", i, len(s.snapshotResults()), step.want)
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
	s.cfg.SnapshotLogBytes = 10
	room := int64(1 << 20)
	s.cfg.Room = func() int64 { return room }
	from := func(id uint64, kind pb.MessageType, index uint64) {
		s.fromPeer(&pb.Message{Type: kind.Enum(), From: new(id), Term: new(s.loop.term), Index: new(index)})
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
		if got := s.truncationPoint(s.applied.Load(), stateBytes); got != want {
			t.Errorf("%s: the log is truncated up to %d, want %d", when, got, want)
		}
	}
	write()
	from(3, pb.MsgHeartbeatResp, 0)
	sent := s.applied.Load()
	begin := func() {
		s.sendRaft(&pb.Message{Type: pb.MsgSnap.Enum(), To: new(uint64(3)),
			Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(sent)}}})
	}
	begin()
	check("at the start of the transfer", sent)
	write()
	check("during the transfer", sent)
	s.now += receiverAway
	check("while the receiver starts again", sent)
	s.now++
	check("without the receiver", s.applied.Load())
	from(3, pb.MsgHeartbeatResp, 0)
	begin()
	room = s.cfg.Log.Bytes() - 1
	check("when the log takes more than is left", s.applied.Load())
	room = 1 << 20
	begin()
	from(3, pb.MsgAppResp, sent+3)
	check("while the receiver catches up", sent+3)
	s.now += s.electionTimeout()
	s.tickReceivers()
	if got := s.loop.receivers[3].index; got != sent+3 {
		t.Errorf("the other nodes keep the log after %d, want %d, which the receiver has", got, sent+3)
	}
	from(3, pb.MsgAppResp, s.lastIndex())
	s.steps.Tick()
	write()
	check("when it has caught up, and has gone since", s.applied.Load())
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
}

func (p *slowPeer) SendSnapshot(uint64, func(func([]byte) error) error) error {
	close(p.begun)
	select {
	case <-p.closed:
		return net.ErrClosed
	case <-time.After(5 * time.Second):
		return errors.New("Close waits for the snapshot")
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
	s.cfg.Transport = peer
	s.Group.steps = nil // a goroutine sends the snapshot
	close(s.looping)
	go s.end()
	sent := make(chan error, 1)
	s.spawn(func() {
		_, err := s.streamSnapshot(&pb.Message{Type: pb.MsgSnap.Enum(), To: new(uint64(3)), Snapshot: &pb.Snapshot{}})
		sent <- err
	})
	<-peer.begun
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if err := <-sent; !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
}

// refusing is a transport to nodes that take no snapshot.
type refusing struct {
	nowhere
	why error
}

func (r refusing) SendSnapshot(uint64, func(func([]byte) error) error) error { return r.why }

// TestLogAfterRefusedSnapshots: the log after a snapshot is not kept when the receiver refuses it, unless it may have this
// one or an earlier one nevertheless.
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
		s.loop.receivers.begin(3, 5, 2)
		s.cfg.Transport = refusing{why: c.why}
		s.sendSnapshot(&pb.Message{Type: pb.MsgSnap.Enum(), To: new(uint64(3)), Snapshot: &pb.Snapshot{}})
		if _, kept := s.loop.receivers[3]; kept != c.kept {
			t.Errorf("after %q the log is kept: %v", c.why, kept)
		}
	}
}

// TestLogForLostFollowers: no log is kept for a follower that lacks entries from before it.
func TestLogForLostFollowers(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.cfg.SnapshotLogBytes = 1 << 20
	write := func() (last uint64) {
		p := NewProposal()
		p.Payload = make([]byte, 100)
		s.steps.Propose(p)
		s.run()
		last = s.lastIndex()
		s.fromPeer(&pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(2)), Term: new(s.loop.term), Index: new(last)})
		return last
	}
	had := write()
	s.fromPeer(&pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(3)), Term: new(s.loop.term), Index: new(had)})
	write()
	if got := s.truncationPoint(s.applied.Load(), 1<<30); got != had {
		t.Errorf("the log is truncated up to %d, want %d, which node 3 has", got, had)
	}
	if err := s.cfg.Log.Truncate(s.applied.Load()); err != nil {
		t.Fatal(err)
	}
	write()
	if got, want := s.truncationPoint(s.applied.Load(), 1<<30), s.applied.Load(); got != want {
		t.Errorf("the log is truncated up to %d, want %d: node 3 needs a snapshot", got, want)
	}
}

// TestLogForTheFormerLeader: a new leader keeps its log for a voter that has not answered it yet, such as the leader before
// it, and has the others do the same. It does not for a new member, which has nothing that the log could continue.
func TestLogForTheFormerLeader(t *testing.T) {
	s := newSteppedGroup(t)
	told := make(map[uint64][]byte)
	s.cfg.Transport = heardBy{to: func(to uint64, frame []byte) {
		if frame[0] == frameReceiver {
			told[to] = frame
		}
	}}
	s.elect()
	had := s.loop.ledFrom
	for range 3 {
		p := NewProposal()
		p.Payload = make([]byte, 100)
		s.steps.Propose(p)
		s.run()
		s.fromPeer(&pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(2)), Term: new(s.loop.term), Index: new(s.lastIndex())})
	}
	if got := s.truncationPoint(s.applied.Load(), 1<<30); got != had {
		t.Errorf("the log is truncated up to %d, want %d", got, had)
	}
	s.now += s.electionTimeout()
	s.loop.change.heard[2] = s.now
	s.tickReceivers()
	if want := encodeNumbers(frameReceiver, s.loop.term, 3, had); len(told) != 1 || !bytes.Equal(told[2], want) {
		t.Errorf("others were told %v, want node 2 to be told %v", told, want)
	}
	if got := s.loop.lastOf(4, tracker.Progress{IsLearner: true}); got != 0 {
		t.Errorf("a new member is taken to have entry %d", got)
	}
	if err := s.cfg.Log.Truncate(s.applied.Load()); err != nil { // it has become too long
		t.Fatal(err)
	}
	clear(told)
	s.now += s.electionTimeout()
	s.loop.change.heard[2] = s.now
	s.tickReceivers()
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
	s.loop.term, s.loop.lead = 3, 2
	s.handleReceiver(2, 3, 3, 5)
	s.handleReceiver(2, 2, 1, 4) // of an earlier term
	s.handleReceiver(3, 3, 1, 4) // not from the leader
	for _, c := range []struct{ first, want uint64 }{{2, 5}, {6, 5}, {7, 9}} {
		if got := s.loop.receivers.unneeded(c.first, 9); got != c.want {
			t.Errorf("of a log from %d on, the entries up to %d are not needed, want %d", c.first, got, c.want)
		}
	}
	s.now += receiverUntold * s.electionTimeout()
	s.tickReceivers()
	if len(s.loop.receivers) != 1 {
		t.Errorf("after ten election timeouts there are the receivers %v", s.loop.receivers)
	}
	s.now++
	s.tickReceivers()
	if len(s.loop.receivers) != 0 {
		t.Errorf("after more than that there are still the receivers %v", s.loop.receivers)
	}
	s.handleReceiver(2, 3, 3, 5)
	s.handleReceiver(2, 3, 3, 0)
	if len(s.loop.receivers) != 0 {
		t.Errorf("when all have caught up there are still the receivers %v", s.loop.receivers)
	}
}
