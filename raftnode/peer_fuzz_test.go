package raftnode

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// script reads the input of the fuzzer as messages.
type script struct{ b []byte }

func (f *script) byte() byte {
	if len(f.b) == 0 {
		return 0
	}
	v := f.b[0]
	f.b = f.b[1:]
	return v
}

// near returns a number close to base, or one of the largest numbers.
func (f *script) near(base uint64) uint64 {
	v := f.byte()
	switch {
	case v < 16:
		return base + uint64(v)
	case v < 32:
		return base - uint64(v-16)
	case v < 48:
		return uint64(v - 32)
	case v < 64:
		return math.MaxUint64 - uint64(v-48)
	}
	return 1 << (v & 63)
}

var peerTypes = []pb.MessageType{pb.MsgApp, pb.MsgAppResp, pb.MsgHeartbeat, pb.MsgHeartbeatResp, pb.MsgVote,
	pb.MsgVoteResp, pb.MsgPreVote, pb.MsgPreVoteResp, pb.MsgTimeoutNow, pb.MsgSnap, pb.MsgProp, pb.MsgReadIndex,
	pb.MsgStorageAppendResp, pb.MsgStorageApplyResp, pb.MsgTransferLeader, pb.MsgHup}

func (f *script) message(s *steppedGroup) *pb.Message {
	last, term := s.lastIndex(), s.loop.state.rn.BasicStatus().HardState.GetTerm()
	kind := f.byte()
	m := &pb.Message{Type: peerTypes[int(kind)%len(peerTypes)].Enum(), From: new(uint64(2 + kind>>7)),
		Term: new(f.near(term)), LogTerm: new(f.near(term)), Index: new(f.near(last)), Commit: new(f.near(last))}
	flags := f.byte()
	m.Reject, m.RejectHint = new(flags&1 != 0), new(f.near(last))
	if flags&2 != 0 {
		m.Context = binary.LittleEndian.AppendUint64(nil, f.near(s.loop.reads.rounds))
	} else if flags&4 != 0 {
		m.Context = []byte(transferContext)
	}
	for i := range uint64(flags >> 6) {
		at := f.near(m.GetIndex() + 1 + i)
		m.Entries = append(m.Entries, &pb.Entry{Index: new(at), Term: new(f.near(term)),
			Type: pb.EntryType(f.byte() >> 6).Enum(), Data: entryHead(nil, 1, 0, 2)})
	}
	return m
}

// FuzzPeer: no input from a peer makes a node panic, and only the notice of its removal makes it stop.
func FuzzPeer(f *testing.F) {
	f.Add(false, []byte{2, 0, 0, 0, 1 << 4, 0, 0})        // a heartbeat in the current term
	f.Add(false, []byte{2, 1, 0, 0, 5, 0, 0})             // with a commit index beyond the log
	f.Add(false, []byte{0, 1, 1, 0, 0, 0x40, 0, 0, 1, 0}) // an entry
	f.Add(true, []byte{1, 0, 0, 3, 0, 0, 0, 0x81, 0, 0, 3, 0, 0, 0, 0xff, 9})
	f.Add(true, []byte{3, 0, 0, 0, 0, 2, 0, 9, 0x83, 0, 0, 0, 0, 2, 0, 9})
	f.Add(false, []byte{2, 56, 0, 0, 0, 0, 0, 0xff, 0xff})
	f.Add(false, append([]byte{0xfe, 20, frameAnnounce}, `{"id":2,"raft_addr":"\u007f%zz"}`...))
	f.Add(false, append([]byte{0xfe, 11}, encodeNumbers(frameTime, 1, 1<<63, 1<<62)...))
	f.Add(true, append([]byte{0xfe, 11}, encodeNumbers(frameWall, 1, 1<<63)...))
	f.Add(true,
		append([]byte{0xfe, 40},
			encodeForward(forward{term: 2, origin: 9, base: 1, first: 1, payloads: [][]byte{{1}}}, 1)...))
	f.Fuzz(func(t *testing.T, lead bool, input []byte) {
		s := newSteppedGroup(t)
		if lead {
			s.elect()
		}
		script := &script{input}
		for range 64 {
			if len(script.b) == 0 {
				break
			}
			switch script.b[0] {
			case 0xff:
				script.byte()
				s.ticks(int(script.byte()))
			case 0xfe:
				script.byte()
				n := min(int(script.byte()), len(script.b))
				if n > 0 && script.b[0] == frameRemoved {
					return
				}
				s.receive(2, script.b[:n:n])
				script.b = script.b[n:]
				s.run()
			default:
				s.fromPeer(script.message(s))
			}
		}
		s.ticks(30)
	})
}

// TestPeersCanNotBreakRaft sends messages that would make raft panic or wait forever.
func TestPeersCanNotBreakRaft(t *testing.T) {
	at := func(m *pb.Message, kind pb.MessageType, from uint64) *pb.Message {
		m.Type, m.From = kind.Enum(), new(from)
		return m
	}
	round := func(n uint64) []byte { return binary.LittleEndian.AppendUint64(nil, n) }
	for name, send := range map[string]func(s *steppedGroup, term, last uint64){
		"commit beyond the log": func(s *steppedGroup, term, last uint64) {
			s.fromPeer(at(&pb.Message{Term: new(term + 1), Commit: new(last + 1)}, pb.MsgHeartbeat, 2))
		},
		"a term that overflows": func(s *steppedGroup, _, _ uint64) {
			s.fromPeer(at(&pb.Message{Term: new(uint64(math.MaxUint64))}, pb.MsgHeartbeat, 2))
		},
		"rounds of reads that never began": func(s *steppedGroup, term, _ uint64) {
			for _, from := range []uint64{2, 3} {
				s.fromPeer(at(&pb.Message{Term: new(term), Context: round(1 << 40)}, pb.MsgHeartbeatResp, from))
			}
		},
		"entries acknowledged that do not exist": func(s *steppedGroup, term, last uint64) {
			for _, from := range []uint64{2, 3} {
				s.fromPeer(at(&pb.Message{Term: new(term), Index: new(last + 1000)}, pb.MsgAppResp, from))
			}
			p := NewProposal()
			s.submit(p)
			s.run()
			s.fromPeer(at(&pb.Message{Term: new(term), Index: new(last + 1)}, pb.MsgAppResp, 2))
			if s.index.committed() != last+1 {
				s.t.Error("nothing is committed any more")
			}
		},
		"an entry of another type": func(s *steppedGroup, term, last uint64) {
			s.fromPeer(at(&pb.Message{Term: new(term + 1), Index: new(last), LogTerm: new(term), Commit: new(last + 1),
				Entries: []*pb.Entry{{Index: new(last + 1), Term: new(term + 1), Type: pb.EntryConfChange.Enum()}}},
				pb.MsgApp, 2))
		},
		"an address that can't be dialled": func(s *steppedGroup, _, _ uint64) {
			body, err := json.Marshal(Member{ID: 2, RaftAddr: "\x7f"})
			if err != nil {
				s.t.Fatal(err)
			}
			last := s.lastIndex()
			s.receive(2, append([]byte{frameAnnounce}, body...))
			s.run()
			if s.lastIndex() != last {
				s.t.Error("it was logged")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSteppedGroup(t)
			s.elect()
			send(s, s.loop.state.term, s.lastIndex())
			s.ticks(50)
		})
	}
}

// TestLeaderThatInsists: a heartbeat that contradicts the log is dropped. If the same leader repeats it for
// long, the node stops, since it must have lost a part of its log.
func TestLeaderThatInsists(t *testing.T) {
	s := newSteppedGroup(t)
	beat := &pb.Message{
		Type:   pb.MsgHeartbeat.Enum(),
		From:   new(uint64(2)),
		Term:   new(uint64(5)),
		Commit: new(uint64(99)),
	}
	s.fromPeer(beat)
	s.now += 2 * s.cfg.RequestTimeout
	s.fromPeer(&pb.Message{
		Type:   pb.MsgHeartbeat.Enum(),
		From:   new(uint64(2)),
		Term:   new(uint64(5)),
		Commit: new(uint64(1)),
	})
	s.fromPeer(beat)
	s.now += 2 * s.cfg.RequestTimeout
	beat.To = new(uint64(1))
	s.receive(2, raftFrame(beat))
	s.loop.handleMail()
	if s.Err() == nil {
		t.Error("the node goes on without acknowledged entries")
	}
}

// FuzzSnapshotHeader: invalid headers of snapshots, which are raft messages on streams of their own, cause no
// panic.
func FuzzSnapshotHeader(f *testing.F) {
	for _, cs := range []*pb.ConfState{
		{Voters: []uint64{1, 2, 3}}, {Voters: []uint64{1, 1}}, {Voters: []uint64{1}, Learners: []uint64{1}},
		{Voters: []uint64{2}, VotersOutgoing: []uint64{1}}, {Voters: []uint64{0, 1}},
	} {
		m := &pb.Message{Type: pb.MsgSnap.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(3)),
			Snapshot: &pb.Snapshot{
				Metadata: &pb.SnapshotMetadata{Index: new(uint64(9)), Term: new(uint64(2)), ConfState: cs},
			}}
		header, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(header)
	}
	f.Fuzz(func(t *testing.T, header []byte) {
		s := newSteppedGroup(t)
		m := &pb.Message{}
		if proto.Unmarshal(header, m) != nil || !validSnapshotHeader(m, 2, 1) {
			return
		}
		s.mail.put(func(in *mail) { in.messages = append(in.messages, m) })
		s.loop.handleMail()
		s.loop.state.rn.Ready()
	})
}
