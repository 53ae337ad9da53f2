package main

import (
	"fmt"
	"slices"
	"strings"

	"redoubt/internal/cluster/metric"
)

func metricsPage(old string) (string, error) {
	fields := map[string][]string{} // by metric
	for _, f := range metric.Fields {
		fields[f.MetricName] = append(fields[f.MetricName], "`"+f.Name+"`")
	}
	var rows string
	byName := func(a, b *metric.Metric) int { return strings.Compare(a.Name, b.Name) }
	for _, m := range slices.SortedFunc(slices.Values(metric.All), byName) {
		name := m.Name
		if len(m.Labels) > 0 {
			name += "{" + strings.Join(m.Labels, ",") + "}"
		}
		rows += fmt.Sprintf("| `%s` | %s | %s |\n", name, m.Help, strings.Join(fields[m.Name], ", "))
	}
	return replaceAfter(old, "| Metric | Meaning | `INFO` field |\n|---|---|---|\n", rows)
}
