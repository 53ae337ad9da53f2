package raftnode

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"redoubt/internal/cluster/gate"
	"redoubt/raftnode/transport"
	"redoubt/test/firstrelease"
)

// Nodes of all releases read what this build sends, and the other way round, while a cluster is upgraded. So the same
// values must be the same bytes. A field that is new in JSON is left out while it has no value.

var releasedMember = Member{ID: 3, RaftAddr: "c:1", ClientAddr: "c:2", Incarnation: 77, Version: 1, Program: 5}

// runningMember has the fields that came with gate.MemberRuns.
var runningMember = Member{
	ID:          3,
	RaftAddr:    "c:1",
	ClientAddr:  "c:2",
	Incarnation: 77,
	Version:     2,
	Program:     5,
	Run:         1 << 60,
	Starts:      9,
}

func TestReleasedMessages(t *testing.T) {
	for name, m := range map[string]*pb.Message{
		"append": {Type: pb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(8)),
			LogTerm: new(uint64(7)), Index: new(uint64(300)), Commit: new(uint64(299)), Entries: []*pb.Entry{
				{Type: pb.EntryNormal.Enum(), Term: new(uint64(8)), Index: new(uint64(301)), Data: []byte("first")},
				{Type: pb.EntryNormal.Enum(), Term: new(uint64(8)), Index: new(uint64(302)), Data: []byte("second")}}},
		"heartbeat": {Type: pb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(8)),
			Commit: new(uint64(299)), Context: []byte("12345678")},
		"reject": {Type: pb.MsgAppResp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(8)),
			Index: new(uint64(300)), Reject: new(true), RejectHint: new(uint64(12)), LogTerm: new(uint64(6))},
		"vote": {Type: pb.MsgPreVote.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(9)),
			LogTerm: new(uint64(8)), Index: new(uint64(302))},
	} {
		released := firstrelease.Frame(t, name)
		if got := raftFrame(m); !bytes.Equal(got, released) {
			t.Errorf("%s is sent as %x, releases send %x", name, got, released)
		}
		got, ok := decodeRaft(released[1:], 2, 1)
		if !ok || !slices.Equal(raftFrame(got), released) {
			t.Errorf("%s is read as %v", name, got)
		}
	}
}

func TestReleasedFrames(t *testing.T) {
	out := &lastFrame{}
	g, b := newSteppedGroup(t), newTestBroadcaster(out, &hearer{})
	b.peers.members().Version = gate.AcknowledgedMessages - 1
	b.add([]byte("hello"))
	b.add([]byte("world"))
	b.flush()
	broadcast := out.frame
	b.sendFarewell()
	farewell := out.frame
	b.notify([]byte("hello"))
	for name, frame := range map[string][]byte{
		"forward": encodeForward(forward{
			term:     8,
			origin:   1 << 63,
			base:     3,
			first:    4,
			payloads: [][]byte{[]byte("x"), []byte("why")},
		}, 4),
		"forward-ack": encodeNumbers(frameForwardAck, 8, 1<<63, 6),
		"read":        encodeNumbers(frameRead, 41),
		"read-answer": encodeNumbers(frameReadResp, 41, 302),
		"announce":    encodeJSON(frameAnnounce, releasedMember),
		"ask-change": encodeJSON(frameRequest, request{ID: 1,
			Change: &Change{Op: OpAdd, Member: releasedMember, Description: []byte("program")}}),
		"ask-transfer": encodeJSON(frameRequest, request{ID: 2, Transfer: new(uint64(2))}),
		"ask-status":   encodeJSON(frameRequest, request{ID: 3, Status: true}),
		"answer": encodeJSON(frameAnswer, answer{
			ID:      3,
			Refused: "no",
			Again:   "later",
			Wait:    true,
			Status: &leaderStatus{
				Commit: 302, Progress: map[uint64]Progress{
					2: {Match: 300, Active: true, State: "StateReplicate", Space: "ok"},
				}},
		}),
		"removed":       {frameRemoved},
		"check":         encodeNumbers(frameCheck, 300),
		"check-answer":  encodeNumbers(frameCheckResp, 300, 1<<63, checkAnswer),
		"check-corrupt": encodeNumbers(frameCheckResp, 300, 0, checkCorrupt),
		"verdict":       encodeNumbers(frameVerdict, 300, 1<<63, verdictProven),
		"doubt":         encodeNumbers(frameVerdict, 300, 0, verdictNoMajority),
		"space":         encodeNumbers(frameSpace, 8, uint64(SpaceLow)),
		"broadcast":     broadcast,
		"farewell":      farewell,
		"notice":        out.frame,
		"announce-run":  encodeJSON(frameAnnounce, runningMember),
		"ask-sync":      encodeJSON(frameRequest, request{ID: 4, Sync: true}),
		"wall":          encodeNumbers(frameWall, 8, 1<<60),
		"time":          encodeNumbers(frameTime, 8, 1<<60, 1<<59),
		"receiver":      encodeNumbers(frameReceiver, 8, 3, 302),
		"bid":           encodeNumbers(frameBid, 8, 5, 302),
		"chosen":        encodeNumbers(frameChosen, 9),
		"synced":        encodeNumbers(frameSynced, 302, 8),
		"gossip":        append([]byte{frameGossip}, "hello"...),
		"tail-voters":   encodeNumbers(frameTail, 1, 1, 302, 8, 7, 299, 8, 1, 2, 3),
	} {
		released := firstrelease.Frame(t, name)
		if !bytes.Equal(frame, released) {
			t.Errorf("%s is sent as %q, releases send %q", name, frame, released)
		}
		if !slices.Contains([]byte{frameBroadcast, frameFarewell, frameNotice, frameGossip}, released[0]) &&
			g.handlers[released[0]](transport.Hello{From: 2}, released[1:]) == nil {
			t.Errorf("%s is dropped", name)
		}
	}
}

// TestReleasedDetour lets a leader of this build pass on a broadcast.
func TestReleasedDetour(t *testing.T) {
	out := &lastFrame{}
	b := newTestBroadcaster(out, &hearer{}).receiver
	detour := firstrelease.Frame(t, "detour")
	if frame := encodeNumbers(frameDetour, 3); !bytes.Equal(frame, detour) {
		t.Errorf("a detour is asked for with %q, by releases with %q", frame, detour)
	}
	b.receiveDetour(2, detour[1:])
	b.receiveBroadcast(3, firstrelease.Frame(t, "broadcast")[1:])
	if released := firstrelease.Frame(t, "passed-on"); !bytes.Equal(out.frame, released) {
		t.Errorf("a broadcast is passed on as %q, by releases as %q", out.frame, released)
	}
}

// lastFrame is a transport that remembers the last frame.
type lastFrame struct {
	Transport
	frame []byte
}

func (l *lastFrame) Send(_ uint64, _ transport.Class, frame ...[]byte) {
	l.frame = slices.Concat(frame...)
}

func TestReleasedEntries(t *testing.T) {
	m := releasedMember
	m.Learner, m.Promote = true, true
	batch := appendProposal(entryHead(nil, 1_700_000_000_000, 0, 1<<63), 1<<62, 9, []byte("payload"))
	entries := map[string][]byte{
		"entry-batch":      appendProposal(batch, 1<<62, 10, nil),
		"entry-member":     encodeJSON(entryMember, m),
		"entry-version":    encodeJSON(entryVersion, versionEntry{1}),
		"entry-ahead":      appendProposal(entryHead(nil, 1_700_000_000_000, 5000, 1<<63), 1<<62, 9, []byte("payload")),
		"entry-member-run": encodeJSON(entryMember, runningMember),
	}
	for _, op := range []Op{OpAdd, OpRemove, OpPromote, OpDemote, OpReplace} {
		change := Change{Op: op, Member: m}
		conf, err := change.conf()
		if err != nil {
			t.Fatal(err)
		}
		name := "change-" + string(op)
		if entries[name], err = (proto.MarshalOptions{Deterministic: true}).Marshal(conf); err != nil {
			t.Fatal(err)
		}
		if got, _, err := decodeChange(firstrelease.Frame(t, name)); err != nil || !reflect.DeepEqual(got, change) {
			t.Errorf("%s is read as %+v, %v", name, got, err)
		}
	}
	for name, data := range entries {
		if released := firstrelease.Frame(t, name); !bytes.Equal(data, released) {
			t.Errorf("%s is logged as %q, in releases as %q", name, data, released)
		}
	}
}

func TestReleasedMembership(t *testing.T) {
	learner := releasedMember
	learner.Learner, learner.Promote = true, true
	for name, want := range map[string]membership{
		"membership": {ClusterID: 5, Members: []Member{{ID: 1, RaftAddr: "a:1"}, learner}, LastID: 4,
			Gone: []uint64{66}},
		"membership-version": {ClusterID: 5, Members: []Member{runningMember}, LastID: 3, Version: 2},
	} {
		released := firstrelease.Frame(t, name)
		if got, err := decodeMembership(released); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("read as %+v, %v", got, err)
		}
		if got, err := json.Marshal(want); err != nil || !bytes.Equal(got, released) {
			t.Errorf("stored as %s, in releases as %s", got, released)
		}
	}
}
