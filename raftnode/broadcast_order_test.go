package raftnode

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// hearer records what it receives.
type hearer struct{ got []string }

func (h *hearer) Heard(_ uint64, messages [][]byte) {
	for _, m := range messages {
		h.got = append(h.got, string(m))
	}
}
func (h *hearer) HeardNumbered(_, _, _ uint64, _ [][]byte) {}

func (h *hearer) Lost(uint64) { h.got = append(h.got, "lost") }

// Frames of a broken stream may arrive late, twice, or not at all, and those of an earlier run after later
// ones.
func TestHear(t *testing.T) {
	type frame struct {
		run, first uint64
		messages   string
	}
	for _, test := range []struct {
		name   string
		frames []frame
		want   string
	}{
		{"in order", []frame{{7, 0, "ab"}, {7, 2, ""}, {7, 2, "c"}}, "[a b c]"},
		{"a gap", []frame{{7, 0, "a"}, {7, 2, "c"}}, "[a lost c]"},
		{"a gap before a pulse", []frame{{7, 0, "a"}, {7, 2, ""}, {7, 2, "c"}}, "[a lost c]"},
		{"twice", []frame{{7, 0, "ab"}, {7, 0, "ab"}, {7, 1, "bc"}}, "[a b c]"},
		{"late", []frame{{7, 0, "a"}, {7, 2, "c"}, {7, 1, "b"}}, "[a lost c]"},
		{"not from the start", []frame{{7, 5, "f"}, {7, 6, "g"}}, "[lost f g]"},
		{"another run", []frame{{7, 0, "a"}, {8, 0, "x"}, {7, 1, "b"}, {8, 1, "y"}}, "[a lost x y]"},
		{"no run", []frame{{0, 0, "a"}}, "[]"},
	} {
		h := &hearer{}
		b := newTestBroadcaster(nowhere{}, h).receiver
		for _, f := range test.frames {
			body := binary.BigEndian.AppendUint64(nil, f.run)
			body = binary.BigEndian.AppendUint64(body, f.first)
			for _, m := range f.messages {
				body = appendBytes(body, []byte(string(m)))
			}
			b.receiveBroadcast(2, body)
			b.receiveBroadcast(2, body[:len(body)-1]) // truncated frames are ignored
		}
		if got := fmt.Sprint(h.got); got != test.want {
			t.Errorf("%s: heard %s, want %s", test.name, got, test.want)
		}
	}
}

// Learners and absent voters may get a frame before the entries that precede its messages.
func TestBroadcastFollowsLog(t *testing.T) {
	h := &hearer{}
	b := newTestBroadcaster(nowhere{}, h).receiver
	receive := func(follows, first uint64, message string) {
		body := (&deliveryHeader{applied: follows}).appendTo(nil)
		body = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(body, 7), first)
		if message != "" {
			body = appendBytes(body, []byte(message))
		}
		b.receiveDelivery(2, body)
	}
	var log []*pb.Entry
	for index := range uint64(8) {
		log = append(log, &pb.Entry{Index: new(index + 1)})
	}
	log[5].Data = []byte{entryAttendance}

	receive(0, 0, "a")
	receive(2, 1, "b")
	receive(2, 2, "") // a keepalive that overtook b would show a gap
	receive(4, 2, "c")
	for len(log) > 0 {
		n := b.limitBatch(log)
		last := log[n-1].GetIndex()
		h.got = append(h.got, fmt.Sprint(last))
		b.index.setApplied(last)
		b.noteApplied(last)
		log = log[n:]
	}
	if got, want := fmt.Sprint(h.got), "[a 2 b 4 c 6 8]"; got != want {
		t.Errorf("the messages and the ends of the batches are %s, want %s", got, want)
	}

	h.got = nil
	receive(100, 3, "d")
	b.sources[2].silent = true
	b.reportSilence()
	receive(100, 4, "")
	if got := fmt.Sprint(h.got); got != "[lost]" {
		t.Errorf("after a frame was held for too long, the node has heard %s", got)
	}
}

// The queue of messages is limited, and receivers see the lost ones as a gap.
func TestBroadcastIsBounded(t *testing.T) {
	c := newTestBroadcaster(nowhere{}, nil)
	message := make([]byte, 1<<20)
	for range broadcastQueueMax>>20 + 2 {
		c.add(message)
	}
	if len(c.frame) > broadcastQueueMax+len(message) || c.first == 0 || c.next != broadcastQueueMax>>20+2 ||
		c.first > c.next {
		t.Errorf("%d bytes wait, from message %d to %d", len(c.frame), c.first, c.next)
	}
}

// newTestBroadcaster returns the broadcaster of node 1 of three, on a clock that stands still.
func newTestBroadcaster(out Transport, handler BroadcastHandler) *broadcaster {
	g := &Group{time: *testTiming(new(time.Duration))}
	g.cfg.Broadcasts = handler
	g.cfg.Missed = func(uint64) {}
	g.life.stepped = true
	g.view.current.Store(&View{Leader: 1})
	for _, c := range []component{&g.broadcaster, &g.broadcastReceiver, &g.deliveries} {
		c.wire(g)
	}
	peers := testPeers(out)
	g.broadcaster.peers = peers
	g.broadcastReceiver.peers = peers
	g.deliveries.peers = peers
	return &g.broadcaster
}

// testPeers returns the peers of node 1 of three voters.
func testPeers(out Transport) *peerSet {
	p := &peerSet{self: 1, transport: out, process: processID{run: 1 << 62}}
	p.setMembers(membership{Members: []Member{{ID: 1}, {ID: 2}, {ID: 3}}, Version: VersionMax})
	return p
}

// testTiming has a tick of 100 ms, a heartbeat with every tick, and an election timeout of a second.
func testTiming(now *time.Duration) *timing {
	return &timing{
		now:            func() time.Duration { return *now },
		tick:           100 * time.Millisecond,
		heartbeatTicks: 1,
		electionTicks:  10,
		requestTimeout: 5 * time.Second,
	}
}
