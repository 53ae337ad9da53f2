package raftnode

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"

	"redoubt/internal/cluster/healing"
	"redoubt/test/firstrelease"
)

// TestReleasedVersion4 compares the frames and entries that came with cluster version 4.
func TestReleasedVersion4(t *testing.T) {
	header := &deliveryHeader{
		harmlessFrom: 4,
		applied:      302,
		wantsReceipt: true,
		voters:       []uint64{1, 2, 3},
	}
	for name, frame := range map[string][]byte{
		"delivery":           header.appendTo([]byte{frameDelivery}),
		"delivery-passed-on": {frameRelayedDelivery},
		"receipt":            encodeNumbers(frameReceipt, 2, 1, 1<<60, 5, 302),
		"agreed":             encodeNumbers(frameAgreed, 300),
		"where":              {frameWhere},
	} {
		if released := firstrelease.Frame(t, name); !bytes.Equal(frame, released) {
			t.Errorf("%s is sent as %x, releases send %x", name, frame, released)
		}
	}
	if got := readDeliveryHeader(&reader{b: firstrelease.Frame(t, "delivery")[1:]}); !reflect.DeepEqual(got, header) {
		t.Errorf("the header of a delivery are read as %+v", got)
	}
	checkReleasedJSON[map[string]string](t, "endpoints", frameEndpoints)
	checkReleasedJSON[rollCallRequest](t, "roll-call", frameRollCall)
	checkReleasedJSON[rollCallReply](t, "presence", frameRollCallReply)
	checkReleasedJSON[request](t, "ask-attendance", frameRequest)
	checkReleasedJSON[request](t, "ask-healing", frameRequest)
	checkReleasedJSON[answer](t, "answer-healing", frameAnswer)
	checkReleasedJSON[attendanceEntry](t, "entry-attendance", entryAttendance)
	checkReleasedJSON[healing.Readmission](t, "entry-readmission", entryReadmission)
	checkReleasedJSON[membership](t, "membership-ledger")
}

// checkReleasedJSON checks that a released frame consists of head and a T, which loses and gains no field when it is
// decoded and encoded again.
func checkReleasedJSON[T any](t *testing.T, name string, head ...byte) {
	t.Helper()
	released := firstrelease.Frame(t, name)
	var value T
	if err := json.Unmarshal(released[len(head):], &value); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	body, err := json.Marshal(value)
	if got := append(head, body...); err != nil || !bytes.Equal(got, released) {
		t.Errorf("%s is encoded as %q, by releases as %q: %v", name, got, released, err)
	}
}
