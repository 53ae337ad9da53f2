package harness

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// Pace is the pause of a background client between its calls. Without it the clients would take all CPU time
// while a test waits for an election or a restart.
const Pace = 2 * time.Millisecond

// Ended reports whether stop is closed.
func Ended(stop <-chan struct{}) bool {
	select {
	case <-stop:
		return true
	default:
		return false
	}
}

// Outcome returns what the error of a write says about its execution.
func Outcome(err error) string {
	var reply nodetest.ReplyError
	switch {
	case err == nil:
		return "done"
	case errors.As(err, &reply) && reply.NotExecuted():
		return "not done"
	default: // UNCERTAIN, or the connection broke before the answer
		return "unknown"
	}
}

// Writer sets its own keys one after the other and increments a counter that all writers share.
type Writer struct {
	acked, notDone map[string]bool
	incrAcked      int
	incrUnknown    int
}

// WriteUntil runs writers on every node until stop. They reconnect after their node was killed.
func WriteUntil(c Nodes, perNode int, prefix string, stop <-chan struct{}, progress *atomic.Int64) []*Writer {
	var writers []*Writer
	var wg sync.WaitGroup
	for _, p := range c {
		for i := range perNode {
			w := &Writer{acked: make(map[string]bool), notDone: make(map[string]bool)}
			writers = append(writers, w)
			wg.Go(func() {
				w.run(p.Addr, fmt.Sprintf("%s:%d:%d", prefix, p.ID, i), stop, progress)
			})
		}
	}
	wg.Wait()
	return writers
}

func (w *Writer) run(addr, prefix string, stop <-chan struct{}, progress *atomic.Int64) {
	var c *nodetest.Conn
	for n := 0; !Ended(stop); n++ {
		if c == nil {
			c = DialUntil(addr, stop)
			if c == nil {
				return
			}
		}
		key := fmt.Sprintf("%s:%d", prefix, n)
		time.Sleep(Pace)
		_, err := c.Do("SET", key, key)
		switch Outcome(err) {
		case "done":
			w.acked[key] = true
			progress.Add(1)
		case "not done":
			w.notDone[key] = true
		}
		if err == nil {
			_, err = c.Do("INCR", "counter")
			switch Outcome(err) {
			case "done":
				w.incrAcked++
			case "unknown":
				w.incrUnknown++
			}
		}
		if reply := nodetest.ReplyError(""); err != nil && !errors.As(err, &reply) {
			c.Close()
			c = nil
		}
	}
}

// AwaitProgress waits until the counter has grown by n.
func AwaitProgress(t *testing.T, progress *atomic.Int64, n int64) {
	t.Helper()
	goal := progress.Load() + n
	nodetest.Eventually(t, "writes go on", func() bool { return progress.Load() >= goal })
}

// CheckWrites reads all written keys through a node.
func CheckWrites(t *testing.T, p *Node, writers []*Writer) {
	t.Helper()
	total := 0
	acked := 0
	unknown := 0
	for _, w := range writers {
		total += len(w.acked)
		acked += w.incrAcked
		unknown += w.incrUnknown
		for key, value := range p.valuesOf(w.acked) {
			if value != key {
				t.Fatalf("node %d: the acknowledged key %s is %v", p.ID, key, value)
			}
		}
		for key, value := range p.valuesOf(w.notDone) {
			if value != nil {
				t.Fatalf("node %d: key %s was said not to be set and is %v", p.ID, key, value)
			}
		}
	}
	reply := p.MustDo("GET", "counter")
	n, err := strconv.Atoi(reply.(string))
	if err != nil || n < acked || n > acked+unknown {
		t.Errorf("node %d: counter is %v after %d acknowledged and %d unknown increments", p.ID, reply, acked, unknown)
	}
	if total == 0 {
		t.Error("nothing was written")
	}
	t.Logf("node %d has all %d keys; %d increments acknowledged, %d unknown", p.ID, total, acked, unknown)
}

// valuesOf reads keys through a node, which may still be loading.
func (p *Node) valuesOf(keys map[string]bool) map[string]any {
	p.T.Helper()
	values := make(map[string]any, len(keys))
	for some := range slices.Chunk(slices.Collect(maps.Keys(keys)), 500) {
		reply, err := p.DoInTime(append([]string{"MGET"}, some...)...)
		if err != nil {
			p.T.Fatalf("node %d: MGET: %v", p.ID, err)
		}
		for i, key := range some {
			values[key] = reply.([]any)[i]
		}
	}
	return values
}
