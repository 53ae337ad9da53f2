package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"redoubt/internal/cluster/healing"
)

// TestMakeFrames stores the frames that the fixtures of earlier releases lack. Other packages append to the file.
func TestMakeFrames(t *testing.T) {
	var text []byte
	add := func(name string, frame []byte) { text = fmt.Appendf(text, "%s %x\n", name, frame) }
	terms := deliveryTerms{promised: 4, applied: 302, wantsReceipt: true, voters: []uint64{1, 2, 3}}
	add("delivery", terms.appendTo([]byte{frameDelivery}))
	add("delivery-passed-on", []byte{frameDeliveryPassedOn})
	add("receipt", encodeNumbers(frameReceipt, 2, 1, 1<<60, 5, 302))
	add("agreed", encodeNumbers(frameAgreed, 300))
	add("where", []byte{frameWhere})
	add("endpoints", encodeJSON(frameEndpoints, map[string]string{"c:1": "127.0.0.3:1"}))
	asked := call{Run: 1 << 60, At: 5000, Ticket: 2}
	add("roll-call", encodeJSON(frameRollCall, asked))
	add("presence", encodeJSON(framePresence, presence{Call: asked, Ticket: 3, Leaving: true, Fit: true, Unreached: []uint64{3}}))

	absent := attendanceEntry{ID: 3, Count: 1}
	removal := healing.Removal{ID: 4, RaftAddr: "d:1"}
	readmission := healing.Readmission{Removal: removal, Member: 3, Total: 2}
	event := healing.Event{Cause: healing.Lost, At: 1_700_000_000_000}
	claim := healing.Claim{Cluster: 5, Member: 3, Old: 66, Cause: healing.Lost}
	add("entry-attendance", encodeJSON(entryAttendance, absent))
	add("entry-readmission", encodeJSON(entryReadmission, readmission))
	add("ask-attendance", encodeJSON(frameRequest, request{ID: 5, Attendance: &absent, Overdue: true}))
	add("ask-healing", encodeJSON(frameRequest, request{ID: 6, CheckHealing: 3, Readmission: &readmission,
		Change: &Change{Op: OpReplace, Member: releasedMember, Claim: &claim, Healing: event}}))
	add("answer-healing", encodeJSON(frameAnswer, answer{ID: 6, Refused: "no", Reason: healing.Limit}))
	history := healing.History{Counts: map[healing.Cause]uint64{healing.Lost: 2}, Last: event, Recent: []int64{event.At}}
	add("membership-ledger", encodeJSON(0, membership{ClusterID: 5, Members: []Member{runningMember}, LastID: 4, Version: 4,
		Attendance: map[uint64]attendance{3: 1},
		Ledger:     healing.Ledger{Members: map[uint64]healing.History{3: history}, Removals: []healing.Removal{removal}, Underway: 3},
	})[1:])
	if err := os.WriteFile(filepath.Join(os.Getenv("FIXTURES"), "frames.txt"), text, 0o644); err != nil {
		t.Fatal(err)
	}
}
