package info

import (
	"slices"
	"testing"

	"redoubt/internal/cluster/metric"
)

func TestMetricsNameExistingSections(t *testing.T) {
	for _, m := range metric.All {
		if !slices.ContainsFunc(sections, func(s section) bool { return s.title == m.Section }) {
			t.Errorf("%s: INFO has no section %q", m.Field, m.Section)
		}
	}
}
