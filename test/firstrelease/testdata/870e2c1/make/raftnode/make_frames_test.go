package raftnode

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"redoubt/raftnode/transport"
)

// TestMakeFrames stores what nodes send to each other, and entries of the log. The values are those in
// the tests of later builds. Package transport appends its records to the file.
func TestMakeFrames(t *testing.T) {
	var text bytes.Buffer
	for _, f := range slices.Concat(frames(), framesOfVersion2(), entries(t)) {
		fmt.Fprintf(&text, "%s %x\n", f.name, f.data)
	}
	if err := os.WriteFile(filepath.Join(os.Getenv("FIXTURES"), "frames.txt"), text.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}

type named struct {
	name string
	data []byte
}

func frames() []named {
	member := Member{ID: 3, RaftAddr: "c:1", ClientAddr: "c:2", Incarnation: 77, Version: 1, Program: 5}
	to := uint64(2)
	return []named{
		{"append", raftFrame(&pb.Message{Type: pb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(8)),
			LogTerm: new(uint64(7)), Index: new(uint64(300)), Commit: new(uint64(299)), Entries: []*pb.Entry{
				{Type: pb.EntryNormal.Enum(), Term: new(uint64(8)), Index: new(uint64(301)), Data: []byte("first")},
				{Type: pb.EntryNormal.Enum(), Term: new(uint64(8)), Index: new(uint64(302)), Data: []byte("second")}}})},
		{"heartbeat", raftFrame(&pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(8)),
			Commit: new(uint64(299)), Context: []byte("12345678")})},
		{"reject", raftFrame(&pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(8)),
			Index: new(uint64(300)), Reject: new(true), RejectHint: new(uint64(12)), LogTerm: new(uint64(6))})},
		{"vote", raftFrame(&pb.Message{Type: pb.MsgPreVote.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(9)),
			LogTerm: new(uint64(8)), Index: new(uint64(302))})},
		{"forward", encodeForward(forward{term: 8, origin: 1 << 63, base: 3, first: 4, payloads: [][]byte{[]byte("x"), []byte("why")}}, 4)},
		{"forward-ack", encodeNumbers(frameForwardAck, 8, 1<<63, 6)},
		{"read", encodeNumbers(frameRead, 41)},
		{"read-answer", encodeNumbers(frameReadResp, 41, 302)},
		{"announce", encodeJSON(frameAnnounce, member)},
		{"ask-change", encodeJSON(frameRequest, request{ID: 1, Change: &Change{Op: OpAdd, Member: member, Description: []byte("program")}})},
		{"ask-transfer", encodeJSON(frameRequest, request{ID: 2, Transfer: &to})},
		{"ask-status", encodeJSON(frameRequest, request{ID: 3, Status: true})},
		{"answer", encodeJSON(frameAnswer, answer{ID: 3, Refused: "no", Again: "later", Wait: true, Status: &leaderStatus{
			Commit: 302, Progress: map[uint64]Progress{2: {Match: 300, Active: true, State: "StateReplicate", Space: "ok"}}}})},
		{"removed", []byte{frameRemoved}},
		{"check", encodeNumbers(frameCheck, 300)},
		{"check-answer", encodeNumbers(frameCheckResp, 300, 1<<63, checkAnswer)},
		{"check-corrupt", encodeNumbers(frameCheckResp, 300, 0, checkCorrupt)},
		{"verdict", encodeNumbers(frameVerdict, 300, 1<<63, verdictProven)},
		{"doubt", encodeNumbers(frameVerdict, 300, 0, verdictDoubt)},
		{"space", encodeNumbers(frameSpace, 8, uint64(SpaceLow))},
		{"broadcast", broadcast()},
	}
}

func framesOfVersion2() []named {
	member := Member{ID: 3, RaftAddr: "c:1", ClientAddr: "c:2", Incarnation: 77, Version: 2, Program: 5, Run: 1 << 60, Starts: 9}
	out := &sent{}
	g := &Group{cfg: Config{NodeID: 1, Transport: out}}
	g.members.Store(&membership{Members: []Member{{ID: 1}, {ID: 2}}})
	g.Notify([]byte("hello"))
	members, _ := json.Marshal(membership{ClusterID: 5, Members: []Member{member}, LastID: 3, Version: 2})
	return []named{
		{"announce-run", encodeJSON(frameAnnounce, member)},
		{"ask-sync", encodeJSON(frameRequest, request{ID: 4, Sync: true})},
		{"wall", encodeNumbers(frameWall, 8, 1<<60)},
		{"time", encodeNumbers(frameTime, 8, 1<<60, 1<<59)},
		{"receiver", encodeNumbers(frameReceiver, 8, 3, 302)},
		{"tail", encodeNumbers(frameTail, 1, 1, 302, 8, 7)},
		{"detour", encodeNumbers(frameDetour, 3)},
		{"passed-on", slices.Concat(binary.BigEndian.AppendUint64([]byte{framePassedOn}, 3), broadcast()[1:])},
		{"farewell", binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{frameFarewell}, 1<<62), 2)},
		{"notice", out.frame},
		{"entry-ahead", appendProposal(entryHead(nil, 1_700_000_000_000, 5000, 1<<63), 1<<62, 9, []byte("payload"))},
		{"entry-member-run", encodeJSON(entryMember, member)},
		{"membership-version", members},
	}
}

// sent is a transport that remembers the last frame.
type sent struct {
	Transport
	frame []byte
}

func (s *sent) Send(_ uint64, _ transport.Class, frame ...[]byte) { s.frame = slices.Concat(frame...) }

func broadcast() []byte {
	out := &sent{}
	g := &Group{cfg: Config{NodeID: 1, Transport: out}, origin: 1 << 62}
	g.members.Store(&membership{Members: []Member{{ID: 1}, {ID: 2}}})
	g.Broadcast([]byte("hello"))
	g.Broadcast([]byte("world"))
	g.sendBroadcast()
	return out.frame
}

// entries are the data of log entries, and the group's own data in the state.
func entries(t *testing.T) []named {
	member := Member{ID: 3, RaftAddr: "c:1", ClientAddr: "c:2", Incarnation: 77, Learner: true, Promote: true, Version: 1, Program: 5}
	batch := appendProposal(entryHead(nil, 1_700_000_000_000, 0, 1<<63), 1<<62, 9, []byte("payload"))
	all := []named{
		{"entry-batch", appendProposal(batch, 1<<62, 10, nil)},
		{"entry-member", encodeJSON(entryMember, member)},
		{"entry-version", encodeJSON(entryVersion, versionEntry{1})},
	}
	for _, op := range []Op{OpAdd, OpRemove, OpPromote, OpDemote, OpReplace} {
		change, err := Change{Op: op, Member: member}.conf()
		if err != nil {
			t.Fatal(err)
		}
		data, err := proto.MarshalOptions{Deterministic: true}.Marshal(change)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, named{"change-" + string(op), data})
	}
	members, err := json.Marshal(membership{ClusterID: 5, Members: []Member{{ID: 1, RaftAddr: "a:1"}, member}, LastID: 4, Gone: []uint64{66}})
	if err != nil {
		t.Fatal(err)
	}
	return append(all, named{"membership", members})
}
