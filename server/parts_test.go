package server

import (
	"errors"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/monitoring/recorder"
)

func TestRegistry(t *testing.T) {
	r := newRegistry(3, func() *shard.View { return nil }, clock{time.Now()})
	r.setMax(2)
	r.nextCheck = time.Now().Add(time.Hour) // these sessions have no sockets to look at
	add := func(joinOnly bool) *session {
		return r.add(func(id int64, full bool) *session {
			if full {
				return nil
			}
			return &session{State: clientstate.State{ID: id, Login: clientstate.LoginDeadline{JoinOnly: joinOnly}}}
		})
	}
	first := add(false)
	joining := add(true)
	second := add(false)
	if second == nil || add(false) != nil {
		t.Fatal("maxclients must count exactly the clients that are not joining")
	}
	if first.ID >= joining.ID || first.ID%clientIDNodes != 3 || r.find(second.ID) != second {
		t.Errorf("the IDs are %d, %d and %d", first.ID, joining.ID, second.ID)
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
