//go:build e2e

package search_test

import (
	"fmt"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

func TestInfoAndProfile(t *testing.T) {
	t.Parallel()
	p := start(t, 1)[0]
	c := dial(t, p)
	nodetest.Eventually(t, "the cluster has the newest commands", func() bool {
		_, err := p.Do("FT.SUGLEN", "none")
		return err == nil
	})
	mustDo(t, c, "FT.CREATE", "i", "SCHEMA", "t", "TEXT", "SORTABLE", "u", "TEXT", "n", "NUMERIC")
	for _, n := range []string{"1", "2", "wrong"} {
		mustDo(t, c, "HSET", n, "n", n)
	}
	mustDo(t, c, "FT.AGGREGATE", "i", "*", "WITHCURSOR", "COUNT", "1")
	for _, section := range []string{"search", "MODULES"} {
		harness.MustContain(t, fmt.Sprint(mustDo(t, c, "INFO", section)),
			"# search_indexes\r\nsearch_number_of_indexes:1\r", "search_fields_text:Text=2,Sortable=1,IndexErrors=0\r",
			"search_fields_numeric:Numeric=1,IndexErrors=1\r", "search_errors_indexing_failures:1\r",
			"search_global_total_user:1\r", "search_total_queries_processed:1\r")
	}

	// A script could store a time, which would then differ between the nodes.
	const script = "return redis.call('FT.PROFILE', 'i', 'SEARCH', 'QUERY', '*')"
	harness.MustContain(t, fmt.Sprint(mustDo(t, c, "EVAL", script, "0")), "Total profile time 0 Parsing time 0 ")
}
