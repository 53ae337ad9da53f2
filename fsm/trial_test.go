package fsm

import (
	"slices"
	"testing"
)

// Only the proposing node executes a trailing read. Its limit must not apply to the watched keys of the next request.
func TestLimitOfATrailingReadEndsWithIt(t *testing.T) {
	m := openMem(t)
	pipeline := calls(0, "SET a 1 0", "GET a")
	pipeline[1].Slow = true
	apply(t, m, 1, pipeline...)

	req := &Request{
		Calls:   calls(0, "SET a 2 0"),
		Watched: slices.Repeat([]Watched{{Key: []byte("missing")}}, 2*dryRunCostMax/lookupCost+1),
		Users:   Unchecked,
		Atomic:  true,
	}
	e := remoteEntry(m.Applied().Index+1, 1)
	e.Batches[0].Payload = AppendRequest(nil, req)
	if err := m.Apply([]Entry{e}); err != nil {
		t.Fatal(err)
	}
	wantRead(t, m, 1, 0, "GET a", "$1 2 ")
}
