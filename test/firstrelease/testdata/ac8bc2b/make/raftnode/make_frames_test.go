package raftnode

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"redoubt/wire"
)

// TestMakeFrames stores what nodes send to each other, and entries of the log. The values are those in
// raftnode/firstrelease_test.go and raftnode/transport/firstrelease_test.go of later builds.
func TestMakeFrames(t *testing.T) {
	var text bytes.Buffer
	for _, f := range slices.Concat(frames(), entries(t), records(t)) {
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
	raft := func(m *pb.Message) []byte {
		frame, data := encodeRaft(m)
		return slices.Concat(frame, data)
	}
	return []named{
		{"append", raft(&pb.Message{Type: pb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(8)),
			LogTerm: new(uint64(7)), Index: new(uint64(300)), Commit: new(uint64(299)), Entries: []*pb.Entry{
				{Type: pb.EntryNormal.Enum(), Term: new(uint64(8)), Index: new(uint64(301)), Data: []byte("first")},
				{Type: pb.EntryNormal.Enum(), Term: new(uint64(8)), Index: new(uint64(302)), Data: []byte("second")}}})},
		{"heartbeat", raft(&pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(8)),
			Commit: new(uint64(299)), Context: []byte("12345678")})},
		{"reject", raft(&pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(8)),
			Index: new(uint64(300)), Reject: new(true), RejectHint: new(uint64(12)), LogTerm: new(uint64(6))})},
		{"vote", raft(&pb.Message{Type: pb.MsgPreVote.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(9)),
			LogTerm: new(uint64(8)), Index: new(uint64(302))})},
		{"forward", encodeForward(forward{term: 8, origin: 1 << 63, base: 3, first: 4, payloads: [][]byte{[]byte("x"), []byte("why")}}, 4)},
		{"forward-ack", numbers(frameForwardAck, 8, 1<<63, 6)},
		{"read", numbers(frameRead, 41)},
		{"read-answer", numbers(frameReadResp, 41, 302)},
		{"announce", encodeJSON(frameAnnounce, member)},
		{"ask-change", encodeJSON(frameAsk, request{ID: 1, Change: &Change{Op: OpAdd, Member: member, Says: []byte("program")}})},
		{"ask-transfer", encodeJSON(frameAsk, request{ID: 2, Transfer: &to})},
		{"ask-status", encodeJSON(frameAsk, request{ID: 3, Status: true})},
		{"answer", encodeJSON(frameAnswer, answer{ID: 3, Refused: "no", Again: "later", Wait: true, Status: &leaderStatus{
			Commit: 302, Progress: map[uint64]Progress{2: {Match: 300, Active: true, State: "StateReplicate", Space: "ok"}}}})},
		{"removed", []byte{frameRemoved}},
		{"check", numbers(frameCheck, 300)},
		{"check-answer", numbers(frameCheckResp, 300, 1<<63, checkAnswer)},
		{"check-corrupt", numbers(frameCheckResp, 300, 0, checkCorrupt)},
		{"verdict", numbers(frameVerdict, 300, 1<<63, verdictProven)},
		{"doubt", numbers(frameVerdict, 300, 0, verdictDoubt)},
		{"space", numbers(frameSpace, 8, uint64(SpaceLow))},
		{"broadcast", broadcast()},
	}
}

// sent is a transport that remembers the last frame.
type sent struct {
	Transport
	frame []byte
}

func (s *sent) Send(_ uint64, _ Lane, frame ...[]byte) { s.frame = slices.Concat(frame...) }

func broadcast() []byte {
	out := &sent{}
	g := &Group{cfg: Config{NodeID: 1, Transport: out}, origin: 1 << 62}
	g.members.Store(&membership{Members: []Member{{ID: 1}, {ID: 2}}})
	g.Broadcast([]byte("hello"))
	g.Broadcast([]byte("world"))
	g.sendCast()
	return out.frame
}

// entries are the data of log entries, and the group's own data in the state.
func entries(t *testing.T) []named {
	member := Member{ID: 3, RaftAddr: "c:1", ClientAddr: "c:2", Incarnation: 77, Learner: true, Promote: true, Version: 1, Program: 5}
	batch := appendProposal(entryHead(nil, 1_700_000_000_000, 1<<63), 1<<62, 9, []byte("payload"))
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

// records are the first ones of streams, and what proves a cluster secret.
func records(t *testing.T) []named {
	nonce := bytes.Repeat([]byte{7}, wire.NonceBytes)
	hello := Hello{Version: 1, VersionMin: 1, ClusterID: 5, From: 3, To: 1, Incarnation: 77, Addr: "c:1", Program: []byte("program"),
		ClientTLSAddr: "c:3"}
	var all []named
	var first [][]byte
	for _, r := range []struct {
		name string
		body any
	}{
		{"opening", opening{Hello: hello, Nonce: nonce}},
		{"challenge", greeting{Nonce: nonce}},
		{"opening-snapshot", opening{Hello: hello, Snapshot: true}},
		{"greeting", greeting{Hello: hello}},
		{"refusal", greeting{Refused: &RefusedError{RefusedVersion, 3, "too old"}}},
	} {
		body, err := json.Marshal(r.body)
		if err != nil {
			t.Fatal(err)
		}
		first = append(first, body)
		all = append(all, named{r.name, written(func(w *bufio.Writer) error { return writeRecord(w, body) })})
	}
	secrets, err := wire.ParseSecrets("a secret of more than thirty-two bytes\n")
	if err != nil {
		t.Fatal(err)
	}
	keys := secrets.Keys(wire.Exchange{[]byte("peer"), first[0], first[1], nil})
	mac := keys.MAC(wire.Opener)
	return append(all, named{"proof", keys.Proof(wire.Opener)}, named{"proof-accepter", keys.Proof(wire.Accepter)},
		named{"sealed", written(func(w *bufio.Writer) error { return writeSealed(w, mac, []byte("first")) })},
		named{"sealed-second", written(func(w *bufio.Writer) error { return writeSealed(w, mac, []byte("second")) })})
}

func written(write func(w *bufio.Writer) error) []byte {
	var out bytes.Buffer
	w := bufio.NewWriter(&out)
	if err := write(w); err != nil {
		panic(err)
	}
	_ = w.Flush()
	return out.Bytes()
}
