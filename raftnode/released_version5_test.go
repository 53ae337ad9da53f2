package raftnode

import (
	"bytes"
	"reflect"
	"testing"

	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/history"
	"redoubt/raftnode/transport"
	"redoubt/test/firstrelease"
)

// TestReleasedVersion5 compares the frames and entries that came with cluster version 5.
func TestReleasedVersion5(t *testing.T) {
	report := &health.Report{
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
	for name, frame := range map[string][]byte{
		"health": report.Append([]byte{frameHealth}),
		"probe":  encodeNumbers(frameProbe, 5000),
		"hint":   {frameHint},
	} {
		if released := firstrelease.Frame(t, name); !bytes.Equal(frame, released) {
			t.Errorf("%s is sent as %x, releases send %x", name, frame, released)
		}
	}
	if got := health.DecodeReport(firstrelease.Frame(t, "health")[1:]); !reflect.DeepEqual(got, report) {
		t.Errorf("a health report is read as %+v", got)
	}
	checkReleasedJSON[history.Report](t, "history", frameHistory)
	checkReleasedJSON[history.Report](t, "history-ask", frameHistoryAsk)
	checkReleasedJSON[history.Event](t, "entry-epoch", entryHistory)
	checkReleasedJSON[history.Event](t, "entry-loss", entryHistory)
	checkReleasedJSON[history.Event](t, "entry-waiver", entryHistory)
	checkReleasedJSON[request](t, "ask-history", frameRequest)
	checkReleasedJSON[request](t, "ask-proof", frameRequest)
	checkReleasedJSON[answer](t, "answer-proof", frameAnswer)
	checkReleasedJSON[history.Write](t, "snapshot-write")
	checkReleasedJSON[membership](t, "membership-history")
	checkReleasedJSON[transport.Hello](t, "hello-history")
	checkReleasedJSON[transport.RefusedError](t, "refusal-history")
}
