package request

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"redoubt/internal/cluster/load"
	"redoubt/internal/node/lane"
)

// occupyTurns takes all turns of a command for reading.
func occupyTurns(n *fakeNode, line string) (release func()) {
	var readings []*lane.Reading
	for range max(2, runtime.GOMAXPROCS(0)) {
		req := clientRequest(n, line)
		req.Origin = embedder{n.t.Context()}
		reading := n.lane.BeginRead(req)
		reading.Begin(load.Metered{Args: req.Calls[0].Args, Origin: req.Origin}).Lap(load.Lap{Units: 1 << 20})
		readings = append(readings, reading)
	}
	return func() {
		for _, reading := range readings {
			reading.End()
		}
	}
}

// TestCostlyReadsRerun checks that a read which is abandoned for lack of a turn leaves no trace.
func TestCostlyReadsRerun(t *testing.T) {
	n := newFakeNode(t, 0)
	var members strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&members, " %d m%d", i, i)
	}
	n.must(clientRequest(n, "ZADD z"+members.String()))
	n.must(clientRequest(n, "MSET"+members.String()))
	for line, waits := range map[string]bool{
		"ZRANGE z 0 9": false, "ZRANGE z 0 -1": true, "ZINTERCARD 2 z z": true, "KEYS 1999?": true,
		"EVAL_RO for--[[]]i=1,(2e5)do--[[]]end;return(1) 0":                           true,
		"EVAL return(redis.pcall('zintercard',2,'z','z'))or(redis.call('del','z')) 0": true,
	} {
		run := func() (replies string, hits uint64) {
			req := clientRequest(n, "GET 7", line)
			req.Origin = embedder{t.Context()}
			before := n.machine.Stats().KeyHits
			replies, _ = n.must(req)
			return replies, n.machine.Stats().KeyHits - before
		}
		n.beforeReceive = nil
		want, wantHits := run()
		release, waited := occupyTurns(n, line), false
		n.beforeReceive = func(<-chan struct{}) {
			waited = true
			release()
		}
		if got, hits := run(); got != want || hits != wantHits || waited != waits {
			t.Errorf("%.20s: waited %v, %d hits instead of %d, %.50s", line, waited, hits, wantHits, got)
		}
		release()
	}
}
