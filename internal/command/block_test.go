package command

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
)

// TRY and LINEUP report the same waiting clients on the node that proposed them and on the others, and TRY changes what
// the call inside it changes.
func TestQueue(t *testing.T) {
	m, other := newMachine(t), newMachine(t)
	m.db, other.db = 3, 3
	var want []string
	for _, step := range []struct{ call, reply, waits string }{
		{"LINEUP 1 7 BLPOP q r 0", "_", `1:7 at 1/1 true 3 ["q" "r"] 3 1 ""`},
		{"TRY 2 8 BLMPOP 0 1 q LEFT COUNT 5", "_", `2:8 at 2/1 true 3 ["q"] 3 5 ""`},
		{"RPUSH q a b", ":2", ""},
		{"LINEUP 2 9 BLPOP q 0", "_", `2:9 at 4/1 true 3 ["q"] 3 1 ""`}, // takes nothing
		{"TRY 1 7 BLPOP q r 0", "*2\r\n$1\r\nq\r\n$1\r\na", `1:7 at 5/1 false 3 [] 0 0 ""`},
		{"TRY 2 8 BLMOVE q q LEFT LEFT 0", "$1\r\nb", `2:8 at 6/1 false 3 [] 0 0 ""`},
		{"TRY 1 5 BZPOPMIN q 0", "-WRONGTYPE Operation against a key holding the wrong kind of value",
			`1:5 at 7/1 false 3 [] 0 0 ""`},
		{"XGROUP CREATE s g $ MKSTREAM", "+OK", ""},
		{"TRY 1 6 XREADGROUP GROUP g me BLOCK 0 STREAMS s >", "_", `1:6 at 9/1 true 3 ["s"] 6 1 "g"`},
		{"LINEUP 1 0 BLPOP q 0", "_", ""}, // number 0: no client
		{"LINEUP 1 x BLPOP q 0", "_", ""},
		{"TRY 1 6 BLPOP q -1", "-ERR timeout is negative", `1:6 at 12/1 false 3 [] 0 0 ""`},
		{"TRY 1 6 GET q", "-ERR 'get' is not a command that writes and may wait", ""},
		{"TRY 1 6 XREAD BLOCK 0 STREAMS s $", "-ERR 'xread' is not a command that writes and may wait", ""},
		{"LINEUP 1 6 TRY 1 6 BLPOP q 0",
			"-ERR unknown command 'TRY', with args beginning with: '1' '6' 'BLPOP' 'q' '0' ", ""},
		{"LINEUP 1 6 BLPOP q", "-ERR wrong number of arguments for 'blpop' command", ""},
	} {
		if got := m.do(step.call); got != step.reply+"\r\n" {
			t.Errorf("%s: %q", step.call, got)
		}
		entry, _ := other.entry(words(step.call), false)
		entry.Batches[0].Local = nil
		if err := other.fsm.Apply([]fsm.Entry{entry}); err != nil {
			t.Fatal(err)
		}
		if step.waits != "" {
			want = append(want, step.waits)
		}
	}
	if !slices.Equal(m.observed.waits, want) || !slices.Equal(other.observed.waits, want) {
		t.Errorf("the proposer reports\n%s\nthe other\n%s\nwant\n%s", strings.Join(m.observed.waits, "\n"),
			strings.Join(other.observed.waits, "\n"), strings.Join(want, "\n"))
	}
	if m.digest() != other.digest() {
		t.Error("they have different states")
	}
}

func TestExactSecondsAgreeWithFloats(t *testing.T) {
	usual := []string{"0", "1", "2", "30", "0.1", "0.5", "0.01", "5.0"}
	for _, text := range usual {
		if _, ok := parseExactSeconds([]byte(text)); !ok {
			t.Errorf("%s needs a float", text)
		}
	}
	texts := slices.Concat(usual, []string{
		"", ".", "1.", ".5", "1..", "1.2.3", "-0", "-1", "+1", " 1", "1e3", "0x1", "007", "0.0001", "inf",
		"999999999.999", "9223372036854775", "9223372036854776",
	})
	for ms := int64(0); ms < 1e12; ms += 1 + ms/3000 {
		texts = append(texts, fmt.Sprintf("%d.%03d", ms/1000, ms%1000))
	}
	for _, text := range texts {
		for _, now := range []int64{0, math.MaxInt64 - 1000} {
			got, bad := parseSeconds([]byte(text), now)
			want, wantBad := parseFloatSeconds([]byte(text), now)
			if got != want || bad.Text != wantBad.Text {
				t.Fatalf("%q at %d: %d %q, want %d %q", text, now, got, bad.Text, want, wantBad.Text)
			}
		}
	}
}
