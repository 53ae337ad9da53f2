package command

import (
	"strings"
	"testing"
)

// TestSearchInfoHasStatisticsOfFields checks the part of FT.INFO in which go-redis expects an entry for each field.
func TestSearchInfoHasStatisticsOfFields(t *testing.T) {
	m := newMachine(t)
	m.do("FT.CREATE i SCHEMA title AS name TEXT colour TAG")
	_, statistics, _ := strings.Cut(m.do("FT.INFO i"), "field statistics")
	for word, want := range map[string]int{"identifier": 2, "title": 1, "name": 1, "colour": 2, "Index Errors": 2, "N/A": 4} {
		if got := strings.Count(statistics, word); got != want {
			t.Errorf("%q occurs %d times, want %d: %s", word, got, want, statistics)
		}
	}
}
