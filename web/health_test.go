package web

import (
	"slices"
	"testing"
	"time"

	"redoubt/server"
)

func TestReadinessUnderLoad(t *testing.T) {
	for name, c := range map[string]struct {
		staleness       time.Duration
		live, keepsPace bool
		fails           []string
	}{
		"shared backlog":  {staleness: time.Minute, live: true, keepsPace: true},
		"late heartbeats": {staleness: time.Second},
		"behind":          {staleness: time.Minute, live: true, fails: []string{"fresh"}},
		"partitioned":     {staleness: time.Minute, fails: []string{"leader", "fresh"}},
		"loading":         {staleness: -1, live: true, keepsPace: true, fails: []string{"fresh"}},
	} {
		r := server.Report{Staleness: c.staleness}
		r.View.Leader = 1
		r.View.Live = c.live
		r.Status.Health.KeepsPace = c.keepsPace
		var fails []string
		for _, p := range readyProbes {
			if p.check(&r) != "" {
				fails = append(fails, p.name)
			}
		}
		if !slices.Equal(fails, c.fails) {
			t.Errorf("%s: %v fail, want %v", name, fails, c.fails)
		}
	}
}
