// Package torture_test injects faults into a cluster of real processes while clients send requests to all
// nodes. It then checks with porcupine that the recorded histories are linearizable.
//
// It does not detect a missing fsync: the operating system keeps unsynced writes when a process is killed.
// The simulation covers that case with a file system that drops them. The expiry checks use the system's
// clock, so setting the clock during a run causes false failures.
package torture_test

import (
	"flag"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

var (
	seedFlag = flag.Int64("seed", 0, "seed of the first round's faults and requests; 0 takes one from the clock")
	duration = flag.Duration("duration", 0, "how long to start new rounds; 0 runs one round")
)

// outDir receives the histories, logs and data directories of failed rounds.
const outDir = "out"

// TestLongTorture checks that a cluster stays linearizable under every kind of fault. Each round has a new cluster
// and its own seed, and injects every fault once. The test stops at the first round that fails.
func TestLongTorture(t *testing.T) {
	tier.Long(t)
	nodetest.BuildOnce(t)
	defer func(before int64) { clockSlack = before }(clockSlack)
	clockSlack = messageDelay
	eachSeed(t, func(t *testing.T, n int, seed int64) {
		reads := "lease"
		if n%4 == 3 {
			reads = "linearizable"
		}
		round(t, seed, reads)
	})
}

// eachSeed runs rounds with consecutive seeds until one fails or the duration is over.
func eachSeed(t *testing.T, round func(t *testing.T, n int, seed int64)) {
	seed := *seedFlag
	if seed == 0 {
		seed = time.Now().UnixNano() % 1e6
	}
	end := time.Now().Add(*duration)
	for n := 0; !t.Failed(); n++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { round(t, n, seed) })
		seed++
		if time.Now().After(end) {
			break
		}
	}
}

// roundDir returns a temporary directory for the round. If the round fails, the directory is copied to outDir.
func roundDir(t *testing.T, seed int64) string {
	t.Helper()
	dir := t.TempDir()
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		to, err := filepath.Abs(filepath.Join(outDir, fmt.Sprintf("%d-%s", seed, time.Now().Format("150405"))))
		if err == nil {
			err = os.CopyFS(to, os.DirFS(dir))
		}
		t.Logf("histories, logs and data directories are in %s (%v)", to, err)
	})
	return dir
}

func round(t *testing.T, seed int64, reads string) {
	dir := roundDir(t, seed)
	rnd := rand.New(rand.NewSource(seed))
	c := newCluster(t, dir, rnd.Int63(), "--reads", reads, "--appendfsync", []string{"always", "everysec"}[seed%2])
	m := newNemesis(t, c, rnd, dir)
	m.serve(100)
	m.injectAll()
	m.cover(m.faultCoverage, func() {
		if m.all.load(strained).counts.torn.Load() == 0 {
			m.inject(fault{"all nodes start on slow disks", (*nemesis).slowStart})
		}
		all := faults()
		m.inject(all[rnd.Intn(len(all))])
	})
	m.finish(dir)
	settle(t, c)
	assertAnswers(t, m)
}

// settle kills and restarts all nodes twice. Each time, all nodes must recover the same data from their disks.
func settle(t *testing.T, c *cluster) {
	t.Helper()
	var data []string
	for _, when := range []string{"after kill -9 of all nodes", "after another kill -9 of all nodes"} {
		c.killAll()
		c.awaitAnswers()
		data = checkEqual(t, c, data, when)
	}
	if !t.Failed() {
		t.Logf("all nodes have the same %d keys", len(data))
	}
}

// extraFaultsMax bounds the faults that cover adds to a round.
const extraFaultsMax = 40

// cover injects further faults as long as missing names a situation that the round has not met yet. Which situations
// a fault brings about depends on the scheduling of the processes.
func (m *nemesis) cover(missing func() string, inject func()) {
	m.c.t.Helper()
	for extra := 0; missing() != ""; extra++ {
		if extra == extraFaultsMax {
			m.c.t.Errorf("after %d additional faults the round still lacks %s", extra, missing())
			return
		}
		inject()
	}
}

// faultCoverage returns what a round with all kinds of faults lacks to be a real test, or "".
func (m *nemesis) faultCoverage() string {
	switch {
	case m.holds == 0:
		return "a large call that holds keys"
	case m.all.load(strained).counts.torn.Load() == 0:
		return "a transaction that meets the start of a node"
	case m.c.countLogged("snapshot made") < 5 || m.c.countLogged("snapshot installed") < 1:
		return "snapshots"
	case m.changes < 6:
		return "changes of the leader"
	case m.c.net.held.Load() < 20:
		return "data that the proxies delay"
	}
	return m.trafficCoverage()
}

// trafficCoverage returns what the requests of a round lack to be a real test, or "".
func (m *nemesis) trafficCoverage() string {
	var unknown, aborted, taken, retried int64
	for _, w := range m.all.loads {
		if w.counts.done.Load() < 300 {
			return "replies to the workload " + w.name
		}
		unknown, aborted = unknown+w.counts.unknown.Load(), aborted+w.counts.aborted.Load()
		taken, retried = taken+w.counts.taken.Load(), retried+w.counts.retried.Load()
	}
	switch {
	case unknown < 10:
		return "requests with an unknown outcome"
	case m.changes < 4:
		return "changes of the leader"
	case aborted < 5:
		return "transactions that WATCH aborts"
	case retried < 5:
		return "retries of ONCE calls"
	case taken < 20:
		return "elements that blocking calls take"
	}
	return ""
}

// assertAnswers checks that no request was left without a reply on an open connection.
func assertAnswers(t *testing.T, m *nemesis) {
	t.Helper()
	for _, w := range m.all.loads {
		done := w.counts.done.Load()
		failed := w.counts.failed.Load()
		lost := w.counts.unknown.Load()
		t.Logf("%-9s %6d done, %4d not executed, %4d unknown, %4d groups of keys",
			w.name, done, failed, lost, w.groups())
		if n := w.counts.forgotten.Load(); n > 0 {
			t.Errorf("%d requests of the workload %s got no reply within %v, although their connections stayed open",
				n, w.name, replyTimeout)
		}
		if n := w.counts.wrong.Load(); n > 0 {
			t.Errorf("SESSION OPEN gave %d wrong replies to the workload %s", n, w.name)
		}
	}
	t.Logf("%d changes of the leader", m.changes)
}
