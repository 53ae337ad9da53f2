package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"redoubt/internal/command"
	"redoubt/server"
)

type fakeDesk struct{ command.Desk }

func (fakeDesk) WaitsFor() string { return "node 3 is absent" }

func TestPagesOfAWaitingNode(t *testing.T) {
	srv, err := server.NewWaiting(server.Config{RequirePass: "p"}, fakeDesk{})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	s := New(Config{}, srv)
	s.Handle(metricsPath, []string{"INFO"}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	const far = "192.0.2.1:1"
	for _, c := range []struct {
		url, from, password string
		status              int
		reason              bool
	}{
		{"127.0.0.1/healthz", far, "", 200, false},
		{"127.0.0.1/readyz?exclude=space", far, "", 503, false},
		{"127.0.0.1/readyz", far, "wrong", 503, false},
		{"127.0.0.1/readyz", far, "p", 503, true},
		{"127.0.0.1/readyz", here, "", 503, true},
		{"rebound.test/readyz", here, "", 503, false},
		{"127.0.0.1/db/k", far, "p", 503, true},
		{"127.0.0.1/", far, "", 503, false},
		{"127.0.0.1/metrics", far, "", 401, false},
		{"127.0.0.1/metrics", far, "p", 200, false},
	} {
		r := httptest.NewRequest("GET", "http://"+c.url, nil)
		r.RemoteAddr = c.from
		if c.password != "" {
			r.SetBasicAuth("", c.password)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != c.status || strings.Contains(w.Body.String(), srv.WaitsFor()) != c.reason {
			t.Errorf("%+v: %d %s", c, w.Code, w.Body)
		}
	}
}
