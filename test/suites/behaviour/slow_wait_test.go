package behaviour

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// slowWaits returns the commands and phases of a node's slow waits, and resets them.
func slowWaits(p *nodetest.Process) string {
	var waits []string
	for _, entry := range p.MustDo("COMMANDLOG", "GET", "-1", "slow-wait").([]any) {
		fields := entry.([]any)
		waits = append(waits, fmt.Sprint(fields[3].([]any)[0], " ", fields[6]))
	}
	p.MustDo("COMMANDLOG", "RESET", "slow-wait")
	return strings.Join(waits, ", ")
}

func wantSlowWait(t *testing.T, p *nodetest.Process, name, phase string) {
	t.Helper()
	if got := slowWaits(p); got != name+" "+phase {
		t.Fatalf("the slow waits are %q, want %s %s", got, name, phase)
	}
}

func TestSlowWaits(t *testing.T) {
	const stall = 200 * time.Millisecond
	inShapes(t, func(t *testing.T, d *deployment) {
		own, key := d.node(0), d.key("k")
		others := func(do func(p *nodetest.Process)) {
			for _, p := range d.nodes() {
				if p != own {
					do(p)
				}
			}
		}
		repair := func() {
			own.Machine().Disk().Repair()
			others(func(p *nodetest.Process) {
				p.Machine().Disk().Repair()
				p.LinkTo(own).Heal()
			})
			time.Sleep(5 * stall)
		}
		inGoroutine, inLoop := d.dial(t, 0), d.dial(t, 0)
		warmUp(inLoop, "SET", key, "v")
		slowWaits(own)
		inGoroutine.want(nil, "BLPOP", d.key("empty"), "0.5")
		inGoroutine.must("WAIT", "9", "500")
		inGoroutine.want(0, "COMMANDLOG", "LEN", "slow-wait")

		write, read := "commit", "leader"
		if d.shape == shapeRouted {
			write, read = "shard", "shard"
		}
		for _, c := range []*client{inGoroutine, inLoop} {
			others(func(p *nodetest.Process) { p.Machine().Disk().Slow(stall) })
			c.must("SET", key, "v")
			repair()
			wantSlowWait(t, own, "SET", write)

			own.Machine().Disk().Slow(stall)
			c.must("SET", d.keyElsewhere("k"), "v")
			repair()
			wantSlowWait(t, own, "SET", "disk")

			if d.shape != shapeLeader { // which has a lease
				others(func(p *nodetest.Process) { p.LinkTo(own).Delay(stall) })
				c.must("GET", key)
				repair()
				wantSlowWait(t, own, "GET", read)
			}
		}
		if set := infoField(own.MustDo("INFO", "commandstats"), "cmdstat_set"); !strings.Contains(set, ",usec=0,") {
			t.Errorf("waits count as busy time: %s", set)
		}
		if latest := fmt.Sprint(own.MustDo("LATENCY", "LATEST")); !strings.Contains(latest, "log-sync") {
			t.Errorf("LATENCY LATEST: %s", latest)
		}
	}, only("each has its own path to the log", shapeLeader, shapeFollower, shapeRouted))
}

// Computing takes no time on the fake clock, so only a process has an applier that a script can hold up.
func TestSlowWaitForApplier(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		d.configure(t, "commandlog-wait-slower-than", "10000")
		for _, call := range [][]string{{"SET", "k", "v"}, {"GET", "k"}} {
			hog, c := d.dial(t, 0), d.dial(t, 0)
			nodetest.Eventually(t, call[0]+" waits for the applier", func() bool {
				hog.post("EVAL", "redis.call('INCR', 'n') for i = 1, 1e7 do end", "0")
				warmUp(c, call...)
				hog.wantNext(nil)
				return strings.Contains(slowWaits(d.node(0)), call[0]+" applier")
			})
		}
	}, onProcesses, only("each has its own path to the log", shapeLeader, shapeFollower))
}
