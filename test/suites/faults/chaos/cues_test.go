package chaos

import (
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/test/internal/scenario"
)

// A cue is a step of a node that opens a window too narrow for a fault at a random time. It matches the log lines and
// syncs that scenario.Observe reports.
type cue struct {
	*regexp.Regexp
	among int // one of this many first matches is chosen
}

var (
	campaigning = cue{regexp.MustCompile(`"role": "candidate"`), 1}
	elected     = cue{regexp.MustCompile(`"role": "leader", "term": (\d+)`), 1}
	received    = cue{regexp.MustCompile(`snapshot received`), 1}
	anySync     = cue{regexp.MustCompile(`^sync `), 24}
	// fileSync leaves out the appends to the Raft log, which would outnumber all other syncs.
	fileSync  = cue{regexp.MustCompile(`^sync .*([^g]|/log)$`), 30}
	milestone = cue{regexp.MustCompile(`members changed|a member heals|snapshot \w+\t|"role": "(candidate|leader)"`), 4}
)

// awaitCue returns the node that gives a cue, before that node's next step if the scheduler permits. It returns nil
// after limit.
func (c *cluster) awaitCue(q cue, limit time.Duration, nodes ...*node) *node {
	type sighting struct {
		node *node
		step string
	}
	seen := make(chan sighting, 1)
	var left atomic.Int64
	left.Store(int64(1 + c.IntN(q.among)))
	for _, n := range nodes {
		scenario.Observe(n.Process, func(step string) {
			if q.MatchString(step) && left.Add(-1) == 0 {
				seen <- sighting{n, step}
				runtime.Gosched()
			}
		})
		defer scenario.Observe(n.Process, nil)
	}
	select {
	case s := <-seen:
		c.logf("  cue from %v: %.160s", s.node, strings.TrimSpace(strings.ReplaceAll(s.step, s.node.Dir, "")))
		return s.node
	case <-time.After(limit):
		return nil
	}
}

// crash restarts a node, after a power failure if the guarantees cover any number of those.
func crash(c *cluster, v victim) {
	if syncsAlways(c, v) {
		cutPower(c, v)
		for _, peer := range without(c.nodes(), v.node) { // or the sender of a snapshot waits for a TCP keepalive
			peer.LinkTo(v.Process).Reset()
		}
	}
	bounce(c, v)
}

// interrupt strikes a node in the middle of what earlier events have set off, such as a start, an election, a
// membership change or the installation of a snapshot.
func (c *cluster) interrupt() {
	q := pick(c.dice, milestone, milestone, fileSync)
	e := pick(c.dice, event{name: "crash", run: crash}, event{name: "isolate", run: isolate})
	if q == fileSync {
		e = event{name: "crash", run: crash}
	}
	if n := c.awaitCue(q, time.Second, c.nodes()...); n != nil {
		c.logf("%s: %v", e.name, n)
		e.run(c, victim{node: n})
		c.settled = false
	}
}
