package command

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
)

// TestLagAfterTrimsAndDeletions has the answers of Redis 8.0, and those that entries of earlier cluster versions keep.
// The stream has the entries 1 to 9, and the group has read the first two.
func TestLagAfterTrimsAndDeletions(t *testing.T) {
	const read, readAll = "XREADGROUP GROUP g c COUNT 1 STREAMS s >", "XREADGROUP GROUP g c STREAMS s >"
	for _, c := range []struct {
		calls        []string
		want, before string // entries-read and lag
	}{
		{nil, ":2 :7", ":2 :7"},
		{[]string{"XTRIM s MAXLEN 8", read}, ":3 :6", ":3 :6"},
		{[]string{"XTRIM s MAXLEN 3"}, ":2 :3", ":2 :7"},
		{[]string{"XTRIM s MAXLEN 3", read}, ":7 :2", ":3 :6"},
		{[]string{"XTRIM s MAXLEN 3", readAll}, ":9 :0", ":5 :4"},
		{[]string{"XTRIM s MAXLEN 0"}, ":2 :0", ":2 :7"},
		{[]string{"XDEL s 3"}, ":2 _", ":2 _"},
		{[]string{"XDEL s 3", read}, "_ _", ":3 :6"},
		{[]string{"XDEL s 3", readAll}, ":9 :0", ":8 :1"},
		{[]string{"XDEL s 1 2 3"}, ":2 :6", ":2 :7"},
		{[]string{"XDEL s 8", "XTRIM s MAXLEN 3"}, ":2 _", ":2 _"},
	} {
		for version, want := range map[int]string{gate.GroupLag: c.want, gate.GroupLag - 1: c.before} {
			m := newFirstMachine(t)
			m.expect(fmt.Sprint("SETVERSION ", version), "+OK", "XGROUP CREATE s g 0 MKSTREAM", "+OK")
			for id := 1; id <= 9; id++ {
				m.do(fmt.Sprintf("XADD s %d f v", id))
			}
			for _, call := range append([]string{read, read}, c.calls...) {
				m.do(call)
			}
			counted, lag, _ := strings.Cut(want, " ")
			fields := fmt.Sprintf("entries-read\r\n%s\r\n$3\r\nlag\r\n%s\r\n", counted, lag)
			for _, info := range []string{"XINFO GROUPS s", "XINFO STREAM s FULL"} {
				if got := m.do(info); !strings.Contains(got, fields) {
					t.Errorf("version %d, after %q: %s has no %q: %q", version, c.calls, info, fields, got)
				}
			}
		}
	}
}

// TestEntriesReadIsClamped has the answers of Redis 8.6.
func TestEntriesReadIsClamped(t *testing.T) {
	for version, lag := range map[int]string{gate.ClampedEntriesRead: ":0", gate.ClampedEntriesRead - 1: ":-97"} {
		m := newFirstMachine(t)
		m.expect(fmt.Sprint("SETVERSION ", version), "+OK", "XGROUP CREATE s set 0 MKSTREAM", "+OK")
		for id := 1; id <= 3; id++ {
			m.do(fmt.Sprintf("XADD s %d f v", id))
		}
		m.expect("XGROUP SETID s set 2 ENTRIESREAD 100", "+OK", "XGROUP CREATE s created 2 ENTRIESREAD 100", "+OK")
		if got := m.do("XINFO GROUPS s"); strings.Count(got, "lag\r\n"+lag+"\r\n") != 2 {
			t.Errorf("version %d: not both groups have the lag %s: %q", version, lag, got)
		}
	}
}

func TestEntriesReadIsClampedAsAtTheSource(t *testing.T) {
	m := newFollower(t)
	m.loaded()
	m.expect(fmt.Sprint("SETVERSION ", gate.ClampingSources), "+OK")
	steps := sent("XADD s 1 f v", "XGROUP CREATE s unmarked 1 ENTRIESREAD 8", "XGROUP CREATE s set 0",
		"XGROUP SETID s set 1 entriesread 8", "XGROUP CREATE s created 1 ENTRIESREAD 8 MKSTREAM")
	for _, step := range steps[2:] {
		MarkClamped(step.Args)
	}
	m.steps(steps...)
	if got := m.do("XINFO GROUPS s"); strings.Count(got, "lag\r\n:0\r\n") != 2 || !strings.Contains(got, ":-7\r\n") {
		t.Errorf("want the lags 0, 0 and -7: %q", got)
	}
}
