package recorder

import (
	"crypto/sha1"
	"strings"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/server/internal/monitoring/monitor"
)

// Traces keeps what the routed scripts of a segment have called, until MONITOR shows the segment. It is safe for
// concurrent use.
//
// Only the node of a client shows its calls, so each appears once and in the client's order, however the router splits
// or repeats it. But only the shard that runs a script knows its commands. While the client's node has monitors, that
// shard therefore sends them ahead of the reply, as a router.TraceNotice. The router regroups calls, so a trace names
// its call by a digest of the arguments. Equal calls go to one slot, and keep their order.
type Traces struct {
	mu     sync.Mutex
	byCall map[string][]string
	bytes  int
}

// Add stores a trace under its call's digest.
func (t *Traces) Add(call, trace string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byCall == nil {
		t.byCall = map[string][]string{}
	}
	if t.bytes < scriptTextMax {
		t.bytes += len(trace)
		t.byCall[call] = append(t.byCall[call], trace)
	}
}

// Reset drops all traces.
func (t *Traces) Reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byCall = nil
	t.bytes = 0
}

// take removes and returns the first trace of a call, or "".
func (t *Traces) take(args [][]byte) (trace string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if call := digest(args); len(t.byCall[call]) > 0 {
		trace, t.byCall[call] = t.byCall[call][0], t.byCall[call][1:]
	}
	return trace
}

func digest(args [][]byte) string {
	sum := sha1.Sum(monitor.AppendWords(nil, args))
	return string(sum[:])
}

// EachTrace calls add with the arguments of Traces.Add for each script that a request has run.
func EachTrace(req *fsm.Request, add func(call, trace string)) {
	if scripts, ok := req.Trace.(*ScriptCalls); ok && scripts.monitored {
		for i := range req.Calls {
			if trace := scripts.trace(i); trace != "" {
				add(digest(req.Calls[i].Args), trace)
			}
		}
	}
}

func appendTrace(dst []byte, at time.Time, trace string) []byte {
	for line := range strings.Lines(trace) {
		dst = append(monitor.AppendTime(dst, at), line...)
	}
	return dst
}
