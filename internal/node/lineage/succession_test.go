package lineage

import (
	"context"
	"slices"
	"testing"
	"time"
)

func TestCopyNeverSucceeds(t *testing.T) {
	for name, tc := range map[string]struct {
		installation string
		isUnnamed    bool // the parent
		running      []Sighting
		writes       []time.Time
		succeeds     bool
	}{
		"stopped parent":     {installation: "own", succeeds: true},
		"late survivor":      {installation: "own", running: []Sighting{{"a:1", 1, false}}, succeeds: true},
		"idle parent":        {installation: "own", running: []Sighting{{"a:1", 1, true}}},
		"unreachable parent": {installation: "own", writes: []time.Time{minute(1)}},
		"unnamed parent":     {installation: "trial", isUnnamed: true},
		"other installation": {installation: "trial"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			parent := first
			if !tc.isUnnamed {
				parent.Installation = "own"
			}
			l := s.serve(1, parent, "a:1")
			running := tc.running
			ask := func(context.Context, []string) []Sighting { return slices.Clone(running) }
			succession := Succession{Installation: tc.installation, Ask: ask}
			check := func() error {
				s.now += QuietPeriod
				return succession.Check(t.Context(), must(ReadOutlines(t.Context(), s.store)), s.now)
			}
			if check() == nil {
				t.Error("the cluster succeeds its parent at once")
			}
			l.write(tc.writes...)
			if err := check(); err == nil && tc.running != nil {
				t.Error("the cluster succeeds a parent that runs")
			}
			running = nil
			if err := check(); (err == nil) != tc.succeeds {
				t.Errorf("after the parent has stopped: %v", err)
			}
		})
	}
}
