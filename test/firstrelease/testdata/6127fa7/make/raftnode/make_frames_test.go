package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/history"
	"redoubt/raftnode/transport"
)

// TestMakeFrames stores the frames that the fixtures of earlier releases lack. Other packages append to the file.
func TestMakeFrames(t *testing.T) {
	var text []byte
	add := func(name string, frame []byte) { text = fmt.Appendf(text, "%s %x\n", name, frame) }
	addJSON := func(name string, value any) { add(name, encodeJSON(0, value)[1:]) }
	vitals := health.Report{
		Vitals: health.Vitals{
			Commit: 302, Stored: 301, Applied: 300, Space: 2, Corrupt: true, Snapshot: 3,
			Writing: 4, Applying: 5, LongApply: 6, LongIndex: 7,
			Sync:    health.Latency{Known: true, Sustained: 8, Mean: 9, Peak: 10},
			Apply:   health.Latency{Mean: 11},
			Wakeup:  health.Latency{Mean: 12},
			CPUUsed: 0.5, CPULimit: 2, Backoff: 13, Resigned: 14,
		},
		Links: []health.Link{
			{Peer: 2, Silent: true, Stalled: 15, Delay: health.Latency{Mean: 16}, Received: 17, Echo: 18},
		},
	}
	add("health", vitals.Append([]byte{frameHealth}))
	add("probe", encodeNumbers(frameProbe, 5000))
	add("hint", []byte{frameHint})

	write := history.Write{Index: 300, Time: 1_700_000_000_000}
	epochs := []history.Epoch{{Term: 7, Nonce: 1 << 60, First: 10, Last: 200, Waived: write.Time}}
	holder := history.Holder{Node: 3, Addr: "c:1"}
	report := history.Report{Holder: holder, Timeline: history.Timeline{Epochs: epochs, Durable: 301, LastWrite: write},
		Run: 9, Term: 8, Last: 302, Led: true, Halted: true}
	loss := history.Loss{Fork: 77, Term: 7, Shared: history.Write{Index: 200}, Holder: holder, LastWrite: write}
	waiver := history.Event{Waiver: &history.Waiver{Fork: 77, Time: write.Time}}
	add("history", encodeJSON(frameHistory, report))
	add("history-ask", encodeJSON(frameHistoryAsk, report))
	add("entry-epoch", encodeJSON(entryHistory, history.Event{Beginning: &history.Beginning{Nonce: 5, Waived: 6}}))
	add("entry-loss", encodeJSON(entryHistory, history.Event{Loss: &loss}))
	add("entry-waiver", encodeJSON(entryHistory, waiver))
	add("ask-history", encodeJSON(frameRequest, request{ID: 7, History: &waiver}))
	add("ask-proof", encodeJSON(frameRequest, request{ID: 8, Status: true, Proof: true}))
	add("answer-proof", encodeJSON(frameAnswer, answer{ID: 8, Status: &leaderStatus{Proof: 302}}))
	addJSON("snapshot-write", write)
	addJSON("membership-history", membership{ClusterID: 5, Members: []Member{runningMember}, LastID: 4, Version: 5,
		Ancestors: []uint64{4, 3}, History: history.State{Epochs: epochs, Losses: []history.Loss{loss}}})

	var hello transport.Hello
	hello.Internal.Promise = time.Second
	hello.Internal.ReadsByRound = true
	hello.Internal.Monitors = true
	hello.Internal.History = &report
	addJSON("hello-history", hello)
	refusal := transport.RefusedError{Code: 10, Node: 3}
	refusal.Internal.History = &report
	addJSON("refusal-history", refusal)
	if err := os.WriteFile(filepath.Join(os.Getenv("FIXTURES"), "frames.txt"), text, 0o644); err != nil {
		t.Fatal(err)
	}
}
