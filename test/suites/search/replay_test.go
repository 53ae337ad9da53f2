//go:build e2e

package search_test

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// recorded is a line of search-answers.jsonl: either the beginning of a data set, or a call with the answer of Redis
// Stack.
type recorded struct {
	Set   string
	Setup [][]any
	Test  string
	Call  []any
	Reply any
	Error any
}

// plain converts decoded JSON to what nodetest.Conn returns.
func plain(v any) any {
	switch v := v.(type) {
	case float64:
		return int(v)
	case map[string]any:
		b, _ := hex.DecodeString(v["hex"].(string))
		return string(b)
	case []any:
		all := make([]any, len(v))
		for i := range v {
			all[i] = plain(v[i])
		}
		return all
	}
	return v
}

func callOf(words []any) (call []string) {
	for _, w := range words {
		call = append(call, plain(w).(string))
	}
	return call
}

// canonical returns the results of a reply as lines. It leaves out what Redis does not define: the order of the
// properties of a row and of the elements of a list, the order of the results unless the call sorts them, and the first
// number in an aggregation.
func canonical(call []string, reply any) (lines []string) {
	has := func(word string) bool {
		return slices.ContainsFunc(call, func(arg string) bool { return strings.EqualFold(arg, word) })
	}
	all, _ := reply.([]any)
	if len(all) == 0 {
		return []string{fmt.Sprint(reply)}
	}
	head := ""
	for _, element := range all[1:] {
		row, isRow := element.([]any)
		if !isRow {
			head += fmt.Sprintf("%q ", element)
			continue
		}
		var properties []string
		for pair := range slices.Chunk(row, 2) {
			if list, ok := pair[1].([]any); ok {
				slices.SortFunc(list, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
			}
			properties = append(properties, fmt.Sprintf("%q", pair))
		}
		slices.Sort(properties)
		lines, head = append(lines, head+strings.Join(properties, "")), ""
	}
	if !has("SORTBY") {
		slices.Sort(lines)
	}
	if has("FT.SEARCH") {
		lines = append(lines, fmt.Sprint(head, "of ", all[0]))
	}
	return lines
}

// differences has the number of calls that are answered otherwise than by Redis Stack, by the kind of the recorded
// answer and the name of the recorded test.
var differences = map[string]map[string]int{
	// Some queries with unescaped punctuation, such as great'wall, are not refused.
	"errors": {"test_text_search_unescaped": 12},
	// A division by zero gives an infinity, as in Redis 8.0. Redis Stack gives nan.
	"results": {"test_aggregate_dyadic_ops": 28, "test_aggregate_numeric_dyadic_operators": 4},
}

// tally counts the calls whose recorded answers are of one kind.
type tally struct {
	calls, agreed int
	differing     map[string]int // by the name of the recorded test
}

func (c *tally) add(t *testing.T, r *recorded, agrees bool, got any) {
	c.calls++
	if agrees {
		c.agreed++
		return
	}
	if c.differing == nil {
		c.differing = map[string]int{}
	}
	c.differing[r.Test]++
	if c.differing[r.Test] <= 2 {
		t.Logf("%s: %.200q\n got %.300q\nwant %.300q",
			r.Test, callOf(r.Call), fmt.Sprint(got), fmt.Sprint(plain(r.Reply)))
	}
}

// TestRecordedSearches replays the calls in search-answers.jsonl.xz, which is in the folder that REDOUBT_TEST_MODULES
// names.
func TestRecordedSearches(t *testing.T) {
	folder := nodetest.Recordings(t)
	t.Parallel()
	c := dial(t, start(t, 1)[0])
	text, err := exec.Command("xz", "-dc", filepath.Join(folder, "search-answers.jsonl.xz")).Output()
	if err != nil {
		t.Fatal(err)
	}
	tallies := map[string]*tally{"results": {}, "empty": {}, "errors": {}}
	lines := bufio.NewScanner(bytes.NewReader(text))
	for lines.Buffer(nil, len(text)); lines.Scan(); {
		var r recorded
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			t.Fatal(err)
		}
		if r.Set != "" {
			mustDo(t, c, "FLUSHALL")
			for _, call := range r.Setup {
				mustDo(t, c, callOf(call)...)
			}
			continue
		}
		call := callOf(r.Call)
		reply, err := c.Do(call...)
		if _, refused := errors.AsType[nodetest.ReplyError](err); refused {
			reply = err
		} else if err != nil {
			t.Fatal(err)
		}
		want := plain(r.Reply)
		switch all, _ := want.([]any); {
		case r.Error != nil:
			tallies["errors"].add(t, &r, err != nil, reply)
		case len(all) <= 1:
			tallies["empty"].add(t, &r, slices.Equal(canonical(call, reply), canonical(call, want)), reply)
		default:
			tallies["results"].add(t, &r, slices.Equal(canonical(call, reply), canonical(call, want)), reply)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(tallies)) {
		c := tallies[kind]
		t.Logf("%s: %d of %d agree; the others: %v", kind, c.agreed, c.calls, c.differing)
		if c.calls == 0 || !maps.Equal(c.differing, differences[kind]) {
			t.Errorf("%s: of %d calls %v differ, but the known differences are %v",
				kind, c.calls, c.differing, differences[kind])
		}
	}
}
