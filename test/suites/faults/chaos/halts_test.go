package chaos

import (
	"fmt"
	"strings"

	"redoubt/test/suites/faults/chaos/workload"
)

// haltedSince returns where the node's output announces its present halt, or -1.
func (n *node) haltedSince() int {
	output := n.LastOutput()
	at := strings.LastIndex(output, "HALTED: ")
	if n.Running() && at > strings.LastIndex(output, "the halt has ended") {
		return at
	}
	return -1
}

// checkHalted checks that halted nodes serve no keys. A halted leader keeps its lease, so Raft does not stop its reads.
func (d *disaster) checkHalted() {
	key := d.ledger.key
	for _, n := range without(d.group.nodes, d.away...) {
		since := n.haltedSince()
		if since < 0 {
			continue
		}
		for _, args := range [][]string{{"SCARD", key}, {"SREM", key, "absent"}, {"SADD", key, "during a halt"}} {
			if n.servesInStreak(args) && n.haltedSince() == since {
				d.must(fmt.Errorf("%v has served %s during a halt", n, args))
			}
		}
		if n.callAll("READONLY", "SCARD "+key) == nil && n.haltedSince() == since {
			d.must(fmt.Errorf("%v has served a local read during a halt", n))
		}
	}
}

// servesInStreak repeats a call until an event loop serves the connection, and reports whether it ever succeeds.
func (n *node) servesInStreak(args []string) bool {
	conn, err := n.dial()
	if err != nil {
		return false
	}
	defer conn.Close()
	for range workload.LoopStreak + 1 {
		if _, err := conn.Do(args...); err == nil || !strings.Contains(err.Error(), "halted") {
			return err == nil
		}
	}
	return false
}
