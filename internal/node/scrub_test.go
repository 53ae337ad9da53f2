package node

import (
	"cmp"
	"context"
	"io"
	"testing"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
)

// verdict records what a scrubber does to its node.
type verdict string

func (v *verdict) MarkCorrupt(string) { *v = "corrupt" }
func (v *verdict) Fail(error)         { *v = "failed" }

// TestVerify checks that only damage stops a node, and not a caller that gives up on RAFT VERIFY.
func TestVerify(t *testing.T) {
	expired, cancel := context.WithDeadline(t.Context(), time.Time{}.Add(1))
	defer cancel()
	for _, c := range []struct {
		ctx   context.Context
		found error
		want  verdict
	}{
		{t.Context(), nil, ""},
		{expired, nil, ""},
		{t.Context(), fsm.ErrClosed, ""},
		{t.Context(), new(fsm.CorruptError), "corrupt"},
		{t.Context(), io.ErrUnexpectedEOF, "failed"},
	} {
		var got verdict
		s := scrubber{group: &got, closing: t.Context(), check: func(pause func() error) (fsm.Position, error) {
			return fsm.Position{}, cmp.Or(pause(), c.found)
		}}
		if reply := s.command(c.ctx); got != c.want || reply.IsError() != (c.found != nil || c.ctx == expired) {
			t.Errorf("%v: the node is %q, the reply %v", c.found, got, reply)
		}
	}
}

// TestStartupCheck verifies a state that was opened, but not one that has just arrived as a snapshot.
func TestStartupCheck(t *testing.T) {
	for _, restored := range []bool{false, true} {
		checked := false
		s := scrubber{
			closing:  t.Context(),
			logger:   zap.NewNop(),
			isShort:  func() bool { return false },
			restored: func() bool { return restored },
			check: func(pause func() error) (fsm.Position, error) {
				checked = true
				return fsm.Position{}, pause()
			},
		}
		s.runOnce()
		if checked == restored {
			t.Errorf("restored: %v, checked: %v", restored, checked)
		}
	}
}
