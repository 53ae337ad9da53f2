package search

import (
	"fmt"
	"strings"

	"redoubt/internal/search/index"
	"redoubt/internal/search/schema"
)

// Totals returns the lines of INFO search that describe the indexes of a database, with the headings of their sections.
func Totals(db index.Database) (lines []string) {
	var bytes, smallest, largest, building int64
	var failures, mostFailures uint64
	all := index.All(db)
	fieldFailures := map[schema.Type]uint64{}
	for i, d := range all {
		db.AddCost(int64(len(d.Fields)))
		x := index.Open(db, d)
		s := x.Stats()
		for _, f := range d.Fields {
			fieldFailures[f.Type] += x.FailuresOf(f.Number).Count
		}
		if i == 0 || s.Bytes < smallest {
			smallest = s.Bytes
		}
		if s.Building {
			building++
		}
		bytes, largest = bytes+s.Bytes, max(largest, s.Bytes)
		failures, mostFailures = failures+s.Failures, max(mostFailures, s.Failures)
	}
	add := func(name string, value any) { lines = append(lines, fmt.Sprintf("search_%s:%v", name, value)) }
	addSize := func(name string, bytes int64) {
		add(name, bytes)
		add(name+"_human", fmt.Sprintf("%f", float64(bytes)/(1<<20)))
	}
	begin := func(section string) { lines = append(lines, "", "# search_"+section) }
	begin("indexes")
	add("number_of_indexes", len(all))
	add("number_of_active_indexes_indexing", building)
	begin("fields_statistics")
	for _, name := range []string{"Text", "Numeric", "Tag", "Geo", "Vector"} {
		if counts := fieldTotals(all, name); counts != "" {
			failed := fieldFailures[schema.Type(strings.ToUpper(name))]
			add("fields_"+strings.ToLower(name), fmt.Sprintf("%s,IndexErrors=%d", counts, failed))
		}
	}
	begin("memory")
	addSize("used_memory_indexes", bytes)
	addSize("smallest_memory_index", smallest)
	addSize("largest_memory_index", largest)
	begin("warnings_and_errors")
	add("errors_indexing_failures", failures)
	add("errors_for_index_with_max_failures", mostFailures)
	begin("runtime_configurations")
	add("max_search_results", ResultsMax)
	return lines
}

// fieldTotals counts the fields of a type and their options. It omits the counts of zero.
func fieldTotals(all []*index.Definition, typeName string) string {
	names := []string{typeName, "Sortable", "NoIndex", "CaseSensitive", "Flat", "HNSW"}
	counts, kind := make([]int, len(names)), schema.Type(strings.ToUpper(typeName))
	for _, d := range all {
		for _, f := range d.Fields {
			has := [...]bool{true, f.Sortable, f.NoIndex, f.CaseSensitive, f.Algorithm == "FLAT", f.Algorithm == "HNSW"}
			for i := range has {
				if has[i] && f.Type == kind {
					counts[i]++
				}
			}
		}
	}
	var parts []string
	for i, n := range counts {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s=%d", names[i], n))
		}
	}
	return strings.Join(parts, ",")
}
