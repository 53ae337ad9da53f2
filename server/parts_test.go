package server

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/server/internal/monitoring/recorder"
)

func TestRegistry(t *testing.T) {
	r := newRegistry(3, func() *shard.View { return nil }, clock{time.Now()})
	r.setMax(2)
	add := func(joinOnly bool) *session {
		return r.add(func(id int64, full bool) *session {
			if full {
				return nil
			}
			return &session{id: id, login: loginDeadline{joinOnly: joinOnly}}
		})
	}
	first := add(false)
	joining := add(true)
	second := add(false)
	if second == nil || add(false) != nil {
		t.Fatal("maxclients must count exactly the clients that are not joining")
	}
	if first.id >= joining.id || first.id%clientIDNodes != 3 || r.find(second.id) != second {
		t.Errorf("the IDs are %d, %d and %d", first.id, joining.id, second.id)
	}
	empty := r.whenEmpty()
	for _, c := range []*session{first, joining, second} {
		if await.IsClosed(empty) {
			t.Error("the registry is reported as empty too early")
		}
		r.remove(c)
	}
	if !await.IsClosed(empty) || r.isFull() {
		t.Error("the registry is not empty")
	}
}

func TestWaitState(t *testing.T) {
	w := waitState{total: &atomic.Int64{}}
	outer := w.begin()
	if w.interrupt(resp.OK) {
		t.Error("a plain wait was interrupted")
	}
	inner := w.beginInterruptible(func(reply resp.Reply) bool { return reply.Text == "OK" })
	if !w.interrupt(resp.OK) {
		t.Error("the wait was not interrupted")
	}
	inner()
	if !w.blocked() || w.interrupt(resp.OK) {
		t.Error("the outer wait must remain, and must not be interruptible")
	}
	outer()
	if w.blocked() || w.total.Load() != 0 {
		t.Error("the client still counts as blocked")
	}
}

// After ErrUncertain the engine may still use the request and its tracer, so the pipeline must let go of both.
func TestPipelineReusesOnlySettledRequests(t *testing.T) {
	for _, err := range []error{nil, nodeinfo.ErrNoLeader, nodeinfo.ErrUncertain} {
		p := newPipeline()
		req := p.Request
		req.Calls = make([]fsm.Call, 1)
		p.Trace(&recorder.Recorder{})
		p.ResetRequest(err)
		if reused := p.Request == req; reused == errors.Is(err, nodeinfo.ErrUncertain) || len(p.Request.Calls) > 0 ||
			(p.Scripts != nil) != (err == nil) {
			t.Errorf("after %v: reused %v, %d calls, scripts %v", err, reused, len(p.Request.Calls), p.Scripts)
		}
	}
}
