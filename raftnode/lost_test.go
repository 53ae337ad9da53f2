package raftnode

import (
	"bytes"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/transport"
)

// sentFrames is a Transport that loses every frame, but counts raft's messages.
type sentFrames struct {
	nowhere
	count map[pb.MessageType]int // to node 3
	first map[pb.MessageType]transport.Class
}

func (s *sentFrames) Send(to uint64, class transport.Class, frame ...[]byte) {
	if to == 3 && frame[0][0] == frameRaft {
		kind := pb.MessageType(frame[0][1])
		s.count[kind]++
		s.first[kind] = class
	}
}

func watchFrames(s *steppedGroup) *sentFrames {
	sent := &sentFrames{count: make(map[pb.MessageType]int), first: make(map[pb.MessageType]transport.Class)}
	s.peers.transport = sent
	return sent
}

// TestLostWindow: a follower to which as many entries are under way as raft allows, all of them lost, hears of the log
// with the next heartbeats, although this leader is busy and holds notices of commits back. Its answer then shows what
// it lacks.
func TestLostWindow(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.run()
	last := s.lastIndex()
	s.fromPeer(&pb.Message{
		Type:  pb.MsgAppResp.Enum(),
		From:  new(uint64(3)),
		Term:  new(s.loop.state.term),
		Index: new(last),
	})
	for !s.windowIsFull() {
		s.steps.Propose(NewProposal())
		s.run()
		s.acknowledge()
	}
	s.loop.outbox.flushCommitNotices()
	if !s.loop.proposer.mayDelayCommit(3) {
		t.Fatal("the leader is not busy")
	}
	sent := watchFrames(s)
	for range 2 {
		heard := &pb.Message{
			Type: pb.MsgHeartbeatResp.Enum(),
			From: new(uint64(3)),
			To:   new(uint64(1)),
			Term: new(s.loop.state.term),
		}
		s.receive(3, raftFrame(heard))
		s.loop.runOnce(false)
	}
	if n := sent.count[pb.MsgApp]; n != 1 {
		t.Errorf("after two heartbeats node 3 got %d notices, want one", n)
	}
	if sent.first[pb.MsgApp] != transport.Bulk {
		t.Error("the notice may overtake entries")
	}
}

func (s *steppedGroup) windowIsFull() bool {
	return s.loop.state.rn.Status().Progress[3].Inflights.Full()
}

// TestLongMessageIsNotRepeated: a follower that is still receiving a long entry does not get it again with each
// heartbeat, but it does when the entry must have been lost.
func TestLongMessageIsNotRepeated(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.run()
	s.fromPeer(&pb.Message{
		Type:  pb.MsgAppResp.Enum(),
		From:  new(uint64(3)),
		Term:  new(s.loop.state.term),
		Index: new(s.lastIndex()),
	})
	p := NewProposal()
	p.Payload = make([]byte, 2*longMessage)
	s.steps.Propose(p)
	s.run()
	s.acknowledge()
	s.now += time.Second
	s.loop.state.rn.ReportUnreachable(3) // its stream broke
	sent := watchFrames(s)
	heartbeats := func() int {
		clear(sent.count)
		for range 3 {
			heard := &pb.Message{
				Type: pb.MsgHeartbeatResp.Enum(),
				From: new(uint64(3)),
				To:   new(uint64(1)),
				Term: new(s.loop.state.term),
			}
			s.receive(3, raftFrame(heard))
			s.loop.runOnce(false)
			s.steps.Propose(NewProposal()) // others go on
			s.run()
			s.acknowledge()
		}
		return sent.count[pb.MsgApp]
	}
	if n := heartbeats(); n != 1 {
		t.Errorf("the entry was sent %d times", n)
	}
	s.now += time.Second
	if heartbeats() != 1 {
		t.Error("the entry is not sent again, once, when it must be lost")
	}
}

// TestLongMessageOfSlowDisk: the same while the leader itself is still writing the entry.
func TestLongMessageOfSlowDisk(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.run()
	s.fromPeer(&pb.Message{
		Type:  pb.MsgAppResp.Enum(),
		From:  new(uint64(3)),
		Term:  new(s.loop.state.term),
		Index: new(s.lastIndex()),
	})
	s.loop.state.rn.ReportUnreachable(3)
	sent := watchFrames(s)
	p := NewProposal()
	p.Payload = make([]byte, 2*longMessage)
	s.steps.Propose(p)
	for range 3 {
		s.loop.runOnce(false)
		heard := &pb.Message{
			Type: pb.MsgHeartbeatResp.Enum(),
			From: new(uint64(3)),
			To:   new(uint64(1)),
			Term: new(s.loop.state.term),
		}
		s.receive(3, raftFrame(heard))
	}
	if n := sent.count[pb.MsgApp]; s.loop.state.appending != 1 || n != 1 {
		t.Errorf("the entry was sent %d times, with %d writes", n, s.loop.state.appending)
	}
}

// TestRepeatedWhileReplaced: a follower that has yet to write what replaces the end of its log does not take repeated
// entries for a history that differs from its own.
func TestRepeatedWhileReplaced(t *testing.T) {
	s := newSteppedGroup(t)
	if err := s.cfg.Log.SyncLate(true); err != nil {
		t.Fatal(err)
	}
	appends := func(from, term, after, afterTerm, commit uint64, terms ...uint64) *pb.Message {
		m := &pb.Message{
			Type:    pb.MsgApp.Enum(),
			From:    &from,
			To:      new(uint64(1)),
			Term:    &term,
			Index:   &after,
			LogTerm: &afterTerm,
			Commit:  &commit,
		}
		for i, t := range terms {
			m.Entries = append(m.Entries, &pb.Entry{
				Type:  pb.EntryNormal.Enum(),
				Term:  new(t),
				Index: new(after + 1 + uint64(i)),
			})
		}
		return m
	}
	s.fromPeer(appends(2, 5, 1, 1, 1, 5, 5))
	for _, m := range []*pb.Message{appends(3, 6, 2, 5, 3, 6), appends(3, 6, 1, 1, 3, 5, 6)} {
		s.receive(3, raftFrame(m))
		s.loop.runOnce(false)
	}
	if s.loop.state.appending == 0 {
		t.Fatal("the entry is written already")
	}
	s.run()
}

// TestLostForward: a follower that has forwarded much soon repeats what the leader lacks of it.
func TestLostForward(t *testing.T) {
	s := newSteppedGroup(t)
	s.follow()
	sent := 0
	s.peers.transport = heardBy{to: func(_ uint64, frame []byte) {
		if frame[0] == frameForward {
			sent++
		}
	}}
	for range 20 {
		p := NewProposal()
		p.Payload = make([]byte, resendBytes/2)
		s.steps.Propose(p)
		s.run()
		// All but the last one.
		s.receive(2, encodeNumbers(frameForwardAck, s.loop.state.term, s.peers.process.run, s.loop.proposer.nextSeq-1))
		s.run()
	}
	before := sent
	s.ticks(resendTicks)
	if before != 20 || sent != before+1 {
		t.Errorf("%d frames were sent, and then %d more", before, sent-before)
	}
}

// TestRaftCopiesEntries: proposeRound reuses the buffer of an entry as soon as raft has accepted it.
func TestRaftCopiesEntries(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.run()
	first := s.lastIndex() + 1
	for _, payload := range []string{"first", "other"} {
		s.now += time.Second
		p := NewProposal()
		p.Payload = []byte(payload)
		s.steps.Propose(p)
		s.loop.runOnce(false)
		if data := s.loop.proposer.buffer[:cap(s.loop.proposer.buffer)]; !bytes.Contains(data, p.Payload) {
			t.Fatalf("the entry with %q was not made in the buffer", payload)
		}
		s.loop.state.appending = 0 // the next entry does not wait for the disk
	}
	for s.steps.Append() {
	}
	entries, err := s.cfg.Log.Entries(first, first+2, 1<<20)
	if err != nil || len(entries) != 2 {
		t.Fatalf("%d entries, %v", len(entries), err)
	}
	for i, want := range []string{"first", "other"} {
		if !bytes.Contains(entries[i].GetData(), []byte(want)) {
			t.Errorf("entry %d is %q, without %s", i, entries[i].GetData(), want)
		}
	}
}

// TestStopWhileInstalling: a node that is stopped while it installs a snapshot does not acknowledge it.
func TestStopWhileInstalling(t *testing.T) {
	s := newSteppedGroup(t)
	sent := watchFrames(s)
	pos := Position{Index: 9, Term: 2}
	if err := s.incoming.dir.begin(); err != nil {
		t.Fatal(err)
	}
	s.incoming.dir.offer(pos)
	s.life.stepped = false // the applier is a goroutine of its own, and does not get to the snapshot
	s.life.beginStop()
	ok := s.appender.appendAll([]*pb.Message{{
		Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: &pos.Index, Term: &pos.Term}},
		Responses: []*pb.Message{
			{Type: pb.MsgAppResp.Enum(), From: new(uint64(1)), To: new(uint64(3)), Index: &pos.Index},
		},
	}})
	if ok || sent.count[pb.MsgAppResp] != 0 {
		t.Errorf("the appender goes on: %v, with %d acknowledgements", ok, sent.count[pb.MsgAppResp])
	}
	if err := s.Err(); err != nil {
		t.Errorf("the node takes that for a failure: %v", err)
	}
	if s.incoming.dir.begin() == nil {
		t.Error("another snapshot takes the place of the one that the applier may be installing")
	}
}

// TestNoRequestAfterItsEffect: a node that repeats its request to the leader first looks whether it is done. The next
// leader would take a repeated transfer of leadership for another one.
func TestNoRequestAfterItsEffect(t *testing.T) {
	s := newSteppedGroup(t)
	s.follow()
	sent, looks := 0, 0
	s.peers.transport = heardBy{to: func(_ uint64, frame []byte) {
		if frame[0] == frameRequest {
			sent++
		}
	}}
	_, err := s.requests.ask(request{Transfer: new(uint64)}, time.Minute, func() bool {
		looks++
		if looks == 1 {
			time.Sleep(s.electionTimeout()) // the time to ask again comes
		}
		return looks > 1
	})
	if err != nil || sent != 1 {
		t.Errorf("the leader was asked %d times, %v", sent, err)
	}
}

// TestReadsThatGiveUp: a node that stays behind forgets the reads that have waited for it in vain.
func TestReadsThatGiveUp(t *testing.T) {
	s := newSteppedGroup(t)
	s.cfg.RequestTimeout = 0
	s.life.running.Go(s.expireWaits)
	if err := s.WaitApplied(s.index.applied() + 1); !errors.Is(err, ErrBehind) {
		t.Errorf("got %v", err)
	}
	s.index.mu.Lock()
	defer s.index.mu.Unlock()
	if n := len(s.index.waiters); n != 0 {
		t.Errorf("%d reads are remembered", n)
	}
}

// TestAnswerToLastRun: the leader's answer to a read of the last run of this node confirms none of this run: a write
// may have been acknowledged since.
func TestAnswerToLastRun(t *testing.T) {
	s := newSteppedGroup(t)
	s.fromPeer(&pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(2)), Term: new(uint64(5))})
	read := s.steps.Read()
	s.run()
	asked := s.loop.reads.asked
	if asked == nil {
		t.Fatal("the leader is not asked")
	}
	s.receive(2, encodeNumbers(frameReadResp, 1, 1)) // the first number of a run that began with 0
	s.run()
	if done, _ := read.Finished(); done {
		t.Error("a late answer counts")
	}
	s.receive(2, encodeNumbers(frameReadResp, asked[0].id, 1))
	s.run()
	if done, err := read.Finished(); !done || err != nil {
		t.Errorf("after the answer: %v, %v", done, err)
	}
}

// TestReturnCostsNoElection: a leader does not send all that a follower lacks at once. Its loop reads those entries
// from the disk, and sends no heartbeats meanwhile.
func TestReturnCostsNoElection(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	had := s.lastIndex()
	for range 24 {
		p := NewProposal()
		p.Payload = make([]byte, 256<<10)
		s.steps.Propose(p)
		s.run()
		s.acknowledge()
	}
	sent := 0
	s.peers.transport = heardBy{to: func(to uint64, frame []byte) {
		if to == 3 {
			sent += len(frame)
		}
	}}
	s.fromPeer(&pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(3)), Term: new(s.loop.state.term), Index: &had})
	if sent < 1<<20 || sent > 4<<20 {
		t.Errorf("%d KB of 6 MB were sent at once", sent>>10)
	}
}
