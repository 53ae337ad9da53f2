package clientstate

import (
	"sync/atomic"
	"testing"

	"redoubt/internal/redis/resp"
)

func TestWaitState(t *testing.T) {
	w := Wait{total: &atomic.Int64{}}
	outer := w.Begin()
	if w.Interrupt(resp.OK) {
		t.Error("a plain wait was interrupted")
	}
	inner := w.BeginInterruptible(func(reply resp.Reply) bool { return reply.Text == "OK" })
	if !w.Interrupt(resp.OK) {
		t.Error("the wait was not interrupted")
	}
	inner()
	if !w.Blocked() || w.Interrupt(resp.OK) {
		t.Error("the outer wait must remain, and must not be interruptible")
	}
	outer()
	if w.Blocked() || w.total.Load() != 0 {
		t.Error("the client still counts as blocked")
	}
}
