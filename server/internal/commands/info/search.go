package info

import (
	"fmt"
	"time"

	"redoubt/server/internal/admission/emulation"
)

func infoSearch(t *infoText) {
	const v = emulation.ModuleVersion
	t.line("search_version", fmt.Sprintf("%d.%d.%d", v/10000, v/100%100, v%100))
	for _, line := range t.IndexTotals() {
		t.text = fmt.Appendf(t.text, "%s\r\n", line)
	}
	var queries, pages int64
	var busy time.Duration
	for _, r := range t.called() {
		c := r.Stats.Totals()
		switch r.Spec.Name {
		case "FT.SEARCH", "FT.AGGREGATE", "FT.HYBRID", "FT.PROFILE":
			queries += c.Calls - c.Failed
		case "FT.CURSOR READ":
			pages += c.Calls - c.Failed
		default:
			continue
		}
		busy += time.Duration(c.Busy)
	}
	t.beginSection("search_cursors")
	t.line("search_global_total_user", t.CountCursors())
	t.beginSection("search_queries")
	t.line("search_total_queries_processed", queries)
	t.line("search_total_query_commands", queries+pages)
	t.line("search_total_query_execution_time_ms", busy.Milliseconds())
}
