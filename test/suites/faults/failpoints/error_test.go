//go:build e2e

package failpoints_test

import (
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// effect is what an error at a point does to the node.
type effect int

const (
	stops   effect = iota // the process ends and reports the error
	loses                 // a frame is lost, as on a bad network
	retries               // the node logs the error and retries until it succeeds
)

// effects lists the points at which an error does not stop the node.
var effects = map[string]effect{
	"send-before": loses, "forward-before": loses, "forward-ack": loses, "read-answer": loses,

	"snapshot-create": retries, "checkpoint-before": retries, "checkpoint-after": retries,
	"snapshot-sync": retries, "snapshot-rename-before": retries, "snapshot-rename-after": retries,
	"snapshot-prune": retries, "state-flush-after": retries,
	"log-truncate-before": retries, "log-truncate-after": retries,
	"snapshot-send": retries, "snapshot-sent": retries, "snapshot-receive": retries,
	"snapshot-received": retries, "snapshot-verify": retries, "snapshot-verified": retries,
}

// TestLongError injects an error at every point that can return one.
func TestLongError(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	var fallible []nodetest.Failpoint
	for _, f := range c.nodes[0].Failpoints() {
		if f.Fallible && !f.IsOfDropIn() {
			fallible = append(fallible, f)
		}
	}
	c.during(fallible, func(f nodetest.Failpoint) {
		action := "error"
		if effects[f.Name] == loses {
			action = "error 1 in 3"
		}
		c.provoke(f.Name, action, func(armed *process) {
			switch effects[f.Name] {
			case stops:
				c.checkStops(armed, f.Name)
			case loses:
				before := armed.point(f.Name).Hits
				c.awaitAt(f.Name, armed, f.Name+" is hit often", func() bool {
					return armed.point(f.Name).Hits > before+50
				})
				c.awaitProgress(f.Name)
				armed.arm(f.Name, "off")
			case retries:
				c.checkRetries(armed, f.Name)
			}
		})
	})
	if !t.Failed() {
		c.verify()
	}
}

// injected returns the error text of a point.
func injected(point string) string { return "failpoint " + point + ": injected error" }

// checkStops checks that the process ends and reports the injected error, and restarts it.
func (c *cluster) checkStops(armed *process, point string) {
	c.t.Helper()
	c.awaitAt(point, armed, point+" ends the process", func() bool { return !armed.Running() })
	if armed.ExitCode != 1 {
		c.t.Errorf("exit code %d", armed.ExitCode)
	}
	reason := false
	for line := range strings.Lines(armed.LastOutput()) {
		stopped := strings.HasPrefix(line, "redoubt: ") || strings.Contains(line, "FATAL")
		reason = reason || stopped && strings.Contains(line, injected(point))
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "goroutine ") {
			c.t.Errorf("the process panicked: %s", line)
		}
	}
	if !reason {
		c.t.Error("no line says why the node stopped")
	}
	armed.launch()
	c.awaitProgress(point)
}

// checkRetries checks that the process logs the error and goes on, and that it succeeds once the error is
// gone.
func (c *cluster) checkRetries(armed *process, point string) {
	c.t.Helper()
	c.awaitAt(point, armed, "the error is reported", func() bool {
		return strings.Contains(armed.LastOutput(), injected(point))
	})
	if places[point] != receiver && places[point] != sender { // reads through a node that lags behind would wait
		c.awaitProgressOn(point, armed)
	}
	armed.arm(point, "off")
	snapshot := armed.field("snapshot")
	nodetest.Eventually(c.t, "another snapshot", func() bool { return armed.field("snapshot") > snapshot })
	c.awaitProgress(point)
}
