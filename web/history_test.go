package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/load"
	"redoubt/server"
)

func TestHistory(t *testing.T) {
	s := newServer(t, server.Config{})
	const newest = int64(samplesMax + 10)
	for at := range newest {
		s.history.add(sample{AtMS: at + 1})
	}
	for after, want := range map[int64]int{0: samplesMax, newest - 2: 2, newest: 0} {
		got := s.history.after(after)
		if got == nil || len(got) != want || want > 0 && got[want-1].AtMS != newest {
			t.Errorf("%d samples after %d, want the newest %d", len(got), after, want)
		}
	}
	if status, _ := s.answer("GET", "http://127.0.0.1/history.json?after=noon",
		"127.0.0.1:1"); status != http.StatusBadRequest {
		t.Errorf("a bad time gets status %d", status)
	}
}

func TestSampleOfTraffic(t *testing.T) {
	s := newServer(t, server.Config{})
	call := dial(t, s.listen(t))
	start := time.Now()
	before := s.takeSample(start, counters{})
	call("SET k v", "+OK")
	call("STRLEN k", ":1")
	call("STRLEN k", ":1")
	call("STRLEN missing", ":0")
	call("INCR k", "-ERR value is not an integer or out of range")
	call("PING", "+PONG") // the earlier calls are recorded by now
	s.report.at = time.Time{}
	before = s.takeSample(start.Add(time.Second), before)
	if got := s.history.after(0)[1]; got.HitRate != 2 || got.MissRate != 1 || got.ErrorRate != 1 || got.P99US == 0 {
		t.Errorf("%+v", got)
	}
	call("CONFIG RESETSTAT", "+OK")
	s.takeSample(start.Add(2*time.Second), before)
	if got := s.history.after(0)[2]; got.ErrorRate != 0 {
		t.Errorf("after a reset: %+v", got)
	}
}

func TestStatusOfAnIncident(t *testing.T) {
	s := newServer(t, server.Config{})
	dial(t, s.listen(t))("ACL SETUSER guard on >word +info", "+OK")
	s.report.compute = func() server.Report {
		r := s.node.Report()
		call := load.Call{Command: "LREM", Key: "private"}
		r.Stopping = true
		r.Alarms = alarm.List{{Level: alarm.Critical, Detail: "private"}}
		r.Load = load.Report{
			Running:    call,
			RunningFor: time.Second,
			Shapes:     []load.Shape{{Call: call, Clients: []load.Client{{Name: "private"}}}},
		}
		return r
	}
	// The second request shows that the first has not redacted the shared copy.
	for _, c := range []struct {
		user    string
		private int
	}{{"guard", 0}, {"default", 6}} {
		r := httptest.NewRequest("GET", "http://127.0.0.1/status.json", nil)
		r.RemoteAddr = here
		r.SetBasicAuth(c.user, "word")
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		body := w.Body.String()
		if strings.Count(body, "private") != c.private || !strings.Contains(body, `"stopping"]`) {
			t.Errorf("%s gets %s", c.user, body)
		}
	}
}
