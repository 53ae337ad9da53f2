package stats

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/metric"
)

func TestErrorCodesAreBounded(t *testing.T) {
	var s Server
	s.Reset(&fsm.Stats{})
	s.CountError("no_code")
	s.CountError("A:B reason")
	for i := range 2 * errorCodesMax {
		s.CountErrors("E"+strconv.Itoa(i), 1)
	}
	got := s.Errors()
	if len(got) != errorCodesMax+1 || got["ERR"] != 1 || got["A_B"] != 1 || got["OTHER"] != errorCodesMax+2 {
		t.Errorf("got %v", got)
	}
}

func TestSample(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Server
		go s.Sample(t.Context(), func() int64 { return 500 })
		synctest.Wait()
		s.Add(metric.Commands, 7)
		synctest.Sleep(sampleInterval)
		if s.CommandRate.Load() != 7 || s.NotePeak(100) != 500 {
			t.Errorf("rate %d, peak %d", s.CommandRate.Load(), s.NotePeak(0))
		}
	})
}

func TestCommand(t *testing.T) {
	var c Command
	c.Add(3, 1, time.Millisecond, 3*time.Millisecond)
	c.Add(2, 0, 0, -1)
	c.Reject()
	if got := c.Totals(); got != (Totals{Calls: 5, Failed: 1, Rejected: 1, Busy: 3 * time.Millisecond}) ||
		c.Latencies().Count != 3 {
		t.Errorf("got %+v and %d latencies", got, c.Latencies().Count)
	}
	c.Reset()
	if c.Totals() != (Totals{}) || c.Latencies().Count != 0 {
		t.Error("counts remain after Reset")
	}
}
