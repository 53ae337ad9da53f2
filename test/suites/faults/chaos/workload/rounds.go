package workload

import (
	"os"
	"slices"
	"strconv"
	"testing"
	"time"
)

const (
	// roundTime is how long a round admits new faults.
	roundTime = 30 * time.Second
	// quietTime follows the last fault of a round. It lets the requests that a fault has delayed arrive before the next
	// round reuses their keys.
	quietTime = 10 * time.Second
	heavyRate = 3 // bursts per second
)

// Rounds runs the workloads on real processes, for any length of time. To bound its memory and the time that the
// checkers take, it works in rounds, each of which has its own Set and begins with empty databases. Only the bulk data
// lasts for the whole run. A failure ends the test.
type Rounds struct {
	// OnRound, if set, is called at the end of each round, while the cluster is healthy and the clients still run.
	OnRound func(Latency)

	t    *testing.T
	cfg  Config
	bulk *bulk

	set      *Set      // nil between rounds
	accesses *workload // the set's clients of the bulk data
	began    time.Time
}

// Latency has the 99th percentiles of the answered calls on the bulk data.
type Latency struct {
	Overall time.Duration
	Quiet   time.Duration // after the last fault
}

// NewRounds loads bulkBytes of values into a healthy cluster without shards.
func NewRounds(t *testing.T, cfg Config, bulkBytes int) *Rounds {
	r := &Rounds{t: t, cfg: cfg, bulk: newBulk(bulkBytes)}
	t.Cleanup(r.abort)
	r.runAlone(cfg, "load", func(c *client) error { return r.bulk.sweep(c, writeItems) })
	return r
}

// Survive injects a fault while the clients run, and waits until all workloads have made progress again. The cluster
// must be healthy before and after inject.
func (r *Rounds) Survive(inject func()) {
	if r.set == nil {
		r.begin()
	}
	inject()
	r.must(r.set.AwaitProgress(patience()))
	if time.Since(r.began) > roundTime {
		r.end()
	}
}

// Finish ends the last round, and reads all bulk data at each node.
func (r *Rounds) Finish() {
	if r.set != nil {
		r.end()
	}
	for _, node := range r.cfg.Nodes() {
		cfg := r.cfg
		cfg.Nodes = func() []Node { return []Node{node} }
		r.runAlone(cfg, "audit", func(c *client) error { return r.bulk.sweep(c, readItems) })
	}
}

func (r *Rounds) begin() {
	r.cfg.Seed++
	r.runAlone(r.cfg, "reset", reset)
	r.accesses = r.bulk.workload(r.cfg.Seed)
	heavy := newHeavy()
	heavy.record = record{name: "steadily-heavy", seed: r.cfg.Seed}
	heavy.rate = heavyRate
	set, err := start(r.cfg, r.accesses, heavy)
	r.must(err)
	r.set = set
	r.began = time.Now()
}

// reset removes what would keep a Set from starting afresh.
func reset(c *client) error {
	for db := range 16 {
		if db == bulkDB {
			continue
		}
		c.disconnect()
		c.role.greet = func(c *client) bool { return selectDB(c, db) }
		if _, err := c.insist("FLUSHDB"); err != nil {
			return err
		}
	}
	return c.insistOnAll(command("SESSION", "CLOSE", onceSession))
}

func (r *Rounds) end() {
	quiet := time.Now()
	time.Sleep(quietTime)
	if r.OnRound != nil {
		calls := r.accesses.calls.all()
		r.OnRound(Latency{Overall: p99(calls, r.began), Quiet: p99(calls, quiet)})
	}
	r.must(r.set.Finish())
	r.set = nil
}

func p99(calls []*call, since time.Time) time.Duration {
	var times []time.Duration
	for _, k := range calls {
		if k.done() && k.begin.at.After(since) {
			times = append(times, k.end.at.Sub(k.begin.at))
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[len(times)*99/100]
}

func (r *Rounds) runAlone(cfg Config, name string, task func(*client) error) {
	r.must(r.bulk.workload(cfg.Seed).runAlone(newEnvironment(r.t.Context(), cfg), name, task))
}

func (r *Rounds) must(err error) {
	if err != nil {
		r.t.Fatal(err)
	}
}

// abort stops the round that a failure has interrupted, if any, and saves its history.
func (r *Rounds) abort() {
	if r.set == nil {
		return
	}
	r.set.Stop()
	file, err := os.CreateTemp("", "history-"+strconv.FormatUint(r.cfg.Seed, 10)+"-")
	r.must(err)
	defer file.Close()
	_, err = file.WriteString(r.set.History())
	r.must(err)
	r.t.Logf("the history of the last round is in %s", file.Name())
}
