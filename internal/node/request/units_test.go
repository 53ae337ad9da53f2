package request

import (
	"slices"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/unit"
	"redoubt/raftnode"
)

func markTransaction(calls []fsm.Call) {
	for i := range calls {
		calls[i].Unit = unit.At(i)
	}
}

func TestRefusalCoversItsTransaction(t *testing.T) {
	for _, version := range []uint32{gate.Units - 1, gate.Units} {
		n := newFakeNodeAt(t, version, 0)
		n.must(clientRequest(n, "MSET a 1 b 1 c 1"))
		n.space = raftnode.SpaceLow
		req := clientRequest(n, "DEL a", "DEL b", "SET d 1", "EXISTS b", "DEL c", "EXISTS a b c")
		markTransaction(req.Calls[1:3])
		markTransaction(req.Calls[3:5])
		n.must(req)
		aborted := unit.Begins.Refusal(command.NoRoom).Text + "0 "
		if want := "1 " + aborted + aborted + "1 1 1 "; texts(req) != want || !req.Replies[1].ForExec {
			t.Errorf("version %d: got %q, want %q", version, texts(req), want)
		}
	}
}

// The server broadcasts a message that cannot be logged, so the calls after it must not run first.
func TestRefusedMessageEndsTheRequest(t *testing.T) {
	n := newFakeNodeAt(t, gate.Units, 0)
	n.must(clientRequest(n, "SET outbox 1"))
	n.space = raftnode.SpaceNone
	req := clientRequest(n, "SET a 1", "FLUSHDB")
	req.Calls = slices.Insert(req.Calls, 1, command.PublishCall(fsm.Message{Channel: []byte("news")}))
	n.must(req)
	if req.Failed != 2 {
		t.Errorf("%d calls were left: %q", req.Failed, texts(req))
	}
	if got, _ := n.must(clientRequest(n, "EXISTS outbox")); got != ":1" {
		t.Errorf("EXISTS: %q", got)
	}
}
