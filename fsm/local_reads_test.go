package fsm

import (
	"slices"
	"testing"
	"time"
)

func TestLocalReadTime(t *testing.T) {
	withSlowMachine(t, nil, func(t *testing.T, c *slowMachine) {
		var seen []time.Duration
		look := func() { seen = append(seen, time.Duration(c.m.LocalReadTime())) }
		c.call = func(*Txn) {
			time.Sleep(time.Second)
			look()
			time.Sleep(time.Minute)
			look()
		}
		req := &Request{Calls: calls(0, "F", "F")}
		req.Calls[1].Read = true
		req.Calls[1].Slow = true
		e := Entry{Position: Position{Index: 1000, Term: 1}, Batches: []Batch{{AppendRequest(nil, req), req}}}
		if err := c.m.Apply([]Entry{e}); err != nil {
			t.Fatal(err)
		}
		look()
		// The write does not count, and a running read counts only until it seems to hang.
		want := []time.Duration{0, 0, time.Second, localReadMax, time.Minute + time.Second}
		if !slices.Equal(seen, want) {
			t.Errorf("got %v, want %v", seen, want)
		}
	})
}
