package command

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
)

// The scans of one read share an iterator, although their cursors and databases differ.
func TestPipelinedScansEqualSingleOnes(t *testing.T) {
	m := newMachine(t)
	var scans []fsm.Call
	var want []string
	for m.db = range 2 {
		m.write("EVAL", "for i = 1, 100 do redis.call('set', ARGV[1] .. i, i) end", "0", strconv.Itoa(m.db))
		for cursor, more := "0", true; more; more = cursor != "0" {
			reply := m.read("SCAN", cursor)
			scans = append(scans, fsm.Call{DB: m.db, Args: bytesOf("SCAN", cursor), Read: true})
			want = append(want, encoded(reply))
			cursor = strings.Fields(encoded(reply.Elems[0]))[1]
		}
	}
	order := rand.New(rand.NewPCG(1, 1)).Perm(len(scans))
	var req fsm.Request
	for _, scan := range order {
		req.Calls = append(req.Calls, scans[scan])
	}
	if _, err := m.fsm.Read(&req, m.now); err != nil {
		t.Fatal(err)
	}
	for i, scan := range order {
		if got := encoded(req.Replies[i]); got != want[scan] {
			t.Errorf("%s in database %d: %q, want %q", scans[scan].Args, scans[scan].DB, got, want[scan])
		}
	}
}
