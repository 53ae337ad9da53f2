package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/test/tier"
)

// simUnsynced is how old an acknowledged write may be that a power failure of all nodes takes, if logs are synced late.
// Nodes sync within a second, and a simulated one is not always on time.
const simUnsynced = 1500 * time.Millisecond

// TestSimBlackout lets all nodes lose power at once while their logs are synced late. Afterwards they agree, and only
// the last writes may be missing.
func TestSimBlackout(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many schedules on one goroutine")
	}
	tier.E2E(t)
	lost, kept := 0, 0
	for seed := range tier.Pick[uint64](30, 30, 100) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			w := newWorld(t, seed, *simSeed != 0)
			w.late = true
			w.timing = false
			w.strained = false
			w.faults = 0
			w.changes = 0
			w.healed = true
			w.snapshotBytes = 1 << 20 // snapshots sync the log
			if w.varied != nil && seed != 9 {
				w.varied.sentLong = true // the long entry costs as much as twenty schedules
			}
			for _, n := range w.nodes {
				n.start()
			}
			defer w.end()
			for !slices.ContainsFunc(w.nodes,
				func(n *simNode) bool { return n.node.Settings().Fsync == fsm.FsyncEverySec }) {
				w.happen()
			}
			for range simSteps {
				w.happen()
			}
			for range simSteps / 2 { // no time passes, so nothing of this is synced but by chance
				w.events++
				w.request()
				w.anyNode().work()
				w.net.deliver()
			}
			if w.archive != nil {
				w.archive.hurry()
			}
			at := w.darken()
			w.heal()
			w.settle()
			l, k := w.countTransfers(at)
			lost, kept = lost+l, kept+k
			if w.archive != nil {
				w.archive.check()
			}
		})
	}
	t.Logf("%d transfers lost, %d kept", lost, kept)
	if lost < 10 || kept < 10 {
		t.Error("the power failures have tested nothing")
	}
}

// darken takes the power of all nodes, and returns the time. Clients forget what they have begun.
func (w *world) darken() time.Duration {
	w.blackout = true
	for _, n := range w.nodes {
		if n.up() {
			n.crash()
		}
	}
	w.blackout = false
	if w.late {
		w.raft.excuseLoss()
	}
	w.watch = [simClients]*simWatch{}
	w.fresh = [simClients]string{}
	w.sessions = [simClients]simSession{}
	return w.now
}

// countTransfers counts the transfers that were acknowledged before the power failure. Only late ones may be lost.
func (w *world) countTransfers(blackout time.Duration) (lost, kept int) {
	journal := ""
	for i, op := range w.history {
		if out := op.Output.(string); op.Input.(simInput).kind == "total" && out != "" && w.spans[i].from >= blackout {
			journal = out
		}
	}
	for i, op := range w.history {
		in, acknowledged := op.Input.(simInput), w.spans[i].to
		out := op.Output.(string)
		switch {
		case !in.transfers() || acknowledged > blackout || out == "" || out == simStale ||
			strings.HasPrefix(out, "*1\r\n"):
		case strings.Contains(journal, in.value):
			kept++
		case acknowledged < blackout-simUnsynced:
			w.fail("the transfer %s was acknowledged at %v and is lost, %v before the power failure",
				in.value, acknowledged, blackout-acknowledged)
		default:
			lost++
		}
	}
	return lost, kept
}
