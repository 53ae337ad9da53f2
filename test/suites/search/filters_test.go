//go:build e2e

package search_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// TestRecordedFilters runs filters as frameworks write them. filter-answers.json.xz, which is in the folder that
// REDOUBT_TEST_MODULES names, has the keys that RediSearch has found for each.
func TestRecordedFilters(t *testing.T) {
	packed := filepath.Join(nodetest.Recordings(t), "filter-answers.json.xz")
	t.Parallel()
	content, err := exec.Command("xz", "-dc", packed).Output()
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Setup   [][]any
		Answers map[string][]any
	}
	if err := json.Unmarshal(content, &file); err != nil || len(file.Answers) == 0 {
		t.Fatalf("%d answers: %v", len(file.Answers), err)
	}
	printed := func(values []any) (all []string) {
		for _, v := range values {
			all = append(all, fmt.Sprint(v))
		}
		return all
	}
	c := dial(t, start(t, 1)[0])
	for _, call := range file.Setup {
		mustDo(t, c, printed(call)...)
	}
	find := func(filter string) []string {
		reply, err := c.Do("FT.SEARCH", "i", filter, "NOCONTENT", "LIMIT", "0", "100", "DIALECT", "2")
		if err != nil {
			t.Fatalf("%s: %v", filter, err)
		}
		return slices.Sorted(slices.Values(printed(reply.([]any)[1:])))
	}
	// In Redis, a negated phrase without words matches all documents, but in an intersection at most the first one.
	// Here it always equals the negation of a word that no document has.
	withWord := strings.NewReplacer(`-@t:"-"`, "-@t:absent", `-@t:"?"`, "-@t:absent")
	const contradictions = 12
	differing := 0
	for filter, keys := range file.Answers {
		got, want := find(filter), slices.Sorted(slices.Values(printed(keys)))
		if other := withWord.Replace(filter); other != filter && !slices.Equal(got, want) {
			differing++
			want = find(other)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s finds %v, want %v", filter, got, want)
		}
	}
	if differing != contradictions {
		t.Errorf("%d filters with a phrase without words differ, want %d", differing, contradictions)
	}
}
