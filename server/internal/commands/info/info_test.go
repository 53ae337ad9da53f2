package info

import (
	"slices"
	"testing"

	"redoubt/internal/cluster/metric"
)

func TestMetricsNameExistingSections(t *testing.T) {
	for _, f := range metric.Fields {
		if !slices.ContainsFunc(sections, func(s section) bool { return s.title == f.Section }) {
			t.Errorf("%s: INFO has no section %q", f.Name, f.Section)
		}
		if declaredFields[f.Name] != f {
			t.Errorf("%s is declared twice", f.Name)
		}
	}
}
