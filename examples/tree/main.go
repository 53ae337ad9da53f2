// Command tree is a coordination service that implements a replicated tree with custom Redis commands. See README.md.
package main

import (
	"context"
	"os"
	"time"

	"redoubt"
	"redoubt/examples/program"
)

// reapEvery is how often the leader checks for expired sessions.
const reapEvery = 100 * time.Millisecond

func main() {
	os.Exit(program.Program{Commands: commands(), Handlers: handlers, Work: work}.Main())
}

// work turns on notifications for changes of the tree, and ends expired sessions, while this node leads.
func work(ctx context.Context, n *redoubt.Node) error {
	return n.WhileLeader(ctx, func(ctx context.Context) error {
		for ready := false; ; {
			if !ready {
				ready = n.Do(ctx, "CONFIG", "SET", "notify-keyspace-events", "Kd").Err() == nil
			}
			// A read is cheap, so TREE.REAP is logged only when there is something to do.
			due, err := n.Do(ctx, "ZCOUNT", leases, "-inf", time.Now().UnixMilli()).Int()
			if err == nil && due > 0 {
				n.Do(ctx, "TREE.REAP") // after an error the next round tries again
			}
			select {
			case <-time.After(reapEvery):
			case <-ctx.Done():
				return nil
			}
		}
	})
}
