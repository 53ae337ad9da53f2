package pause

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/cluster/load"
)

func TestPauseNeverWeakens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p State
		start := time.Now()
		p.Set(All, start.Add(time.Hour), load.Client{}, false)
		p.Set(Writes, start.Add(time.Minute), load.Client{}, false)
		if !p.Holds(false) {
			t.Error("a pause of writes has replaced a pause of all calls")
		}
		p.AwaitEnd(t.Context())
		if waited := time.Since(start); waited != time.Hour || p.Mode() != None {
			t.Errorf("the mode is %d after %v", p.Mode(), waited)
		}
	})
}

func TestPauseOfWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p State
		leave, _ := p.Enter(t.Context(), true)
		p.Set(Writes, time.Now().Add(time.Hour), load.Client{}, false)
		p.Enter(t.Context(), false) // a read passes
		var drained, entered atomic.Bool
		go func() {
			p.Drain(p.Writing)
			drained.Store(true)
		}()
		go func() {
			_, ok := p.Enter(t.Context(), true)
			entered.Store(ok)
		}()
		time.Sleep(time.Second)
		if drained.Load() {
			t.Error("Drain has not waited for the earlier write")
		}
		leave()
		time.Sleep(time.Second)
		if !drained.Load() || entered.Load() {
			t.Errorf("during the pause: drained %v, entered %v", drained.Load(), entered.Load())
		}
		p.End()
		synctest.Wait()
		if !entered.Load() {
			t.Error("the write still waits after the pause")
		}
	})
}

func TestEnterAfterCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p State
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		p.Set(Writes, time.Now().Add(time.Minute), load.Client{}, false)
		if _, ok := p.Enter(ctx, true); ok {
			t.Error("a write has entered during the pause")
		}
		time.Sleep(time.Minute)
		if _, ok := p.Enter(ctx, true); !ok {
			t.Error("a write was refused after the pause")
		}
	})
}

// A client may notice a pause just before it ends, and begin to wait just after. It must not wait then.
func TestPauseEndsForLatecomers(t *testing.T) {
	var p State
	p.Set(All, time.Now().Add(time.Hour), load.Client{}, false)
	p.End()
	if left, _ := p.remaining(); left > 0 {
		t.Errorf("%v remain of a pause that has ended", left)
	}
	if !p.Park(t.Context(), nil) { // parking a nil client would panic
		t.Error("the client has left")
	}
}
