package behaviour

import (
	"slices"
	"testing"

	"redoubt/test/nodetest"
)

// TestCostlyReadBetweenWrites checks that other clients go on while a script that never ends stands between two writes
// of a pipeline, and that the second write waits for it. Such a script would stop the fake clock.
func TestCostlyReadBetweenWrites(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		for _, eval := range []string{"EVAL_RO", "EVAL"} {
			key := d.key(eval)
			reader := d.dial(t, 0)
			other := d.dial(t, 1)
			_, err := reader.Write(slices.Concat(nodetest.Command("SET", key, "1"),
				nodetest.Command(eval, "while true do end", "1", key), nodetest.Command("INCR", key)))
			if err != nil {
				t.Fatal(err)
			}
			nodetest.Eventually(t, "the first write is visible", func() bool { return other.must("GET", key) != nil })
			other.want(11, "INCRBY", key, "10")

			killReadingScript(t, d)
			reader.wantNext("OK")
			reply, err := reader.Receive()
			if err == nil {
				t.Fatalf("the killed script has returned %v", reply)
			}
			reader.wantNext(12)
		}
	}, onProcesses, selected(shapeSingle, shapeFollower, shapeRouted))
}

// killReadingScript ends a script at whichever node runs it.
func killReadingScript(t *testing.T, d *deployment) {
	t.Helper()
	var operators []*client
	for _, node := range d.nodes() {
		operators = append(operators, dialAddr(t, node.Addr))
	}
	nodetest.Eventually(t, "the script is killed", func() bool {
		return slices.ContainsFunc(operators, func(c *client) bool {
			_, err := c.Do("SCRIPT", "KILL")
			return err == nil
		})
	})
}
