// Package workload implements the clients for the randomized cluster tests, and checks what they observe against
// docs/concepts/guarantees.md and docs/concepts/client-modes.md. A Set runs on the fake clock of testing/synctest, and
// Rounds runs one Set after another on real processes.
//
// Calls are expensive and idle time is not, so the clients work in bursts. At each multiple of 100 ms, the seed selects
// a few workloads, and all their clients take a step within 3 ms. A fault in that window meets calls in flight.
//
// Every call ends as done, refused or unknown. A refused call must never take effect. An unknown one may take effect
// once, at any later time. Values are unique, so that the checkers can trace each observation to its write.
package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/test/nodetest"
)

// SpreadPrefix begins the spread keys of database 0. All other keys are home keys.
const SpreadPrefix = "s:"

const (
	homeShard    = 1
	pollInterval = 20 * time.Millisecond
)

// patience bounds the wait for something that a healthy cluster must do eventually.
func patience() time.Duration {
	if nodetest.Simulated() {
		return 15 * time.Second
	}
	return nodetest.Patience
}

// Node is where clients connect.
type Node struct {
	Addr  string
	Shard int // 1 is the home
}

// Config describes the cluster. Its functions are called concurrently.
type Config struct {
	Seed uint64
	// Nodes returns the current nodes, including those that are down.
	Nodes    func() []Node
	Password string
	// UnitBytes is how much a transaction or script may change, or 0 if no workload can afford to exceed that.
	UnitBytes int
	// Sharded means that SpreadPrefix is spread, and SplitKeys that all nodes split calls such as MGET.
	Sharded, SplitKeys bool
	// SplitTransactions makes the clients send SHARD SPLIT-KEYS ON, and rely on it.
	SplitTransactions bool
	// Silent reports whether a node may have been cut off, powered off or stalled at some time in an interval.
	Silent func(addr string, from, to time.Time) bool
}

// prefixes returns a key prefix for each placement that the cluster has.
func (c Config) prefixes() []string {
	if c.Sharded {
		return []string{"", SpreadPrefix}
	}
	return []string{""}
}

// environment is what all clients and checkers share.
type environment struct {
	Config
	conditions
	ctx    context.Context // done when all connections must close
	ids    atomic.Int64
	parent *environment // of a branch

	lure     atomic.Pointer[Node]         // the latest argument of Attract
	stopping atomic.Pointer[gracefulStop] // nil unless one is under way

	paused    atomic.Bool
	finishing atomic.Bool
	stepping  atomic.Int64 // the clients that Quiesce has to wait for
	awaited   atomic.Int64 // the sequence number after which AwaitProgress needs successes, or 0
}

func newEnvironment(ctx context.Context, cfg Config) *environment {
	return &environment{
		Config:     cfg,
		conditions: conditions{silent: cfg.Silent, realTime: !nodetest.Simulated()},
		ctx:        ctx,
	}
}

// branch returns an environment for clients that stop before the others, and share no keys with them.
func (e *environment) branch() (*environment, context.CancelFunc) {
	ctx, cancel := context.WithCancel(e.ctx)
	return &environment{Config: e.Config, ctx: ctx, parent: e}, cancel
}

const idWidth = 7

// unique returns a new value of idWidth bytes.
func (e *environment) unique() string { return fmt.Sprintf("v%06d", e.ids.Add(1)) }

// sleep returns false if the clients were stopped.
func (e *environment) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-e.ctx.Done():
	}
	return e.ctx.Err() == nil
}

// Set is all workloads, running against one cluster.
type Set struct {
	env       *environment
	cancel    context.CancelFunc
	random    *rand.Rand
	workloads []*workload
	running   sync.WaitGroup
	storage   *storage
}

// Start prepares a healthy cluster, and starts the clients.
func Start(cfg Config) (*Set, error) { return start(cfg) }

// start adds extra workloads, which have their seeds and need no setup.
func start(cfg Config, extra ...*workload) (*Set, error) {
	ctx, cancel := context.WithCancel(context.Background())
	env := newEnvironment(ctx, cfg)
	s := &Set{env: env, cancel: cancel, random: rand.New(rand.NewPCG(cfg.Seed, 1))}
	s.workloads = slices.Concat(newQueues(cfg), []*workload{
		newRegisters(), newCounters(), newLedger(), newLocks(), newTransactions(), newSubscriptions(),
		newTracking(), newCache(), newSearch(), newSessions(), newLocalReads(), newExpiry(), newHeavy(),
		newGuards(),
	})
	random := rand.New(rand.NewPCG(cfg.Seed, 0))
	s.storage = newStorage(cfg)
	s.workloads = append(s.workloads, s.storage.workload())
	for _, w := range s.workloads {
		w.seed = random.Uint64()
		if random.IntN(5) == 0 {
			w.rate *= emphasis
		}
		if err := w.runAlone(env, "setup", w.setup); err != nil {
			s.Stop()
			return nil, err
		}
	}
	s.workloads = append(s.workloads, extra...)
	origin := time.Now().Truncate(Beat)
	for _, w := range s.workloads {
		for i := range w.roles {
			s.running.Go(func() { w.run(env, i, origin) })
		}
	}
	return s, nil
}

// AwaitProgress waits until every workload has reached each of its goals in a step that began after this call.
func (s *Set) AwaitProgress(limit time.Duration) error {
	since := now()
	s.env.awaited.Store(since.seq)
	defer s.env.awaited.Store(0)
	lags := func(w *workload) bool { return len(w.unmet(since.seq)) > 0 }
	for slices.ContainsFunc(s.workloads, lags) && time.Since(since.at) < limit {
		time.Sleep(pollInterval)
	}
	var errs []error
	for _, w := range s.workloads {
		if goals := w.unmet(since.seq); len(goals) > 0 {
			calls := w.calls.all()
			failed := filter(calls, func(k *call) bool { return !k.done() })
			what := fmt.Sprintf("%s: no %s within %v; last errors and calls", w.name, strings.Join(goals, ", "), limit)
			errs = append(errs, violation(what, slices.Concat(last(failed, 5), last(calls, 5))...), w.err())
		}
	}
	return errors.Join(errs...)
}

// ExpectCalm sleeps for d, during which the cluster must be healthy. Finish reports the calls, wakeups and messages
// that failed or were late in that time. Late means by up to 0.4 s, so d should be a second or more.
func (s *Set) ExpectCalm(d time.Duration) {
	from := time.Now()
	s.env.calms.add(calm{from: from, to: from.Add(d), nodes: s.env.Nodes()})
	time.Sleep(d)
}

// Attract makes some clients of each kind reconnect to a node, after the step that they are taking.
func (s *Set) Attract(node Node) { s.env.lure.Store(&node) }

// gracefulStop is the stop of a node in a healthy cluster.
type gracefulStop struct {
	addr  string
	began moment
}

// ExpectAnswers declares that a node stops gracefully, and that no fault occurs until end is called. The node answers
// all that it executes, so the calls on which it hangs up count as refused.
func (s *Set) ExpectAnswers(addr string) (end func()) {
	s.env.stopping.Store(&gracefulStop{addr: addr, began: now()})
	return func() { s.env.stopping.Store(nil) }
}

// dismissed reports whether the stop has ended a call without a reply. g may be nil.
func (g *gracefulStop) dismissed(k *call) bool {
	return g != nil && k.node.Addr == g.addr && k.begin.seq > g.began.seq && errors.Is(k.err, io.EOF)
}

// Quiesce pauses all workloads but the ledger, and waits for their calls to end.
func (s *Set) Quiesce() (resume func()) {
	s.env.paused.Store(true)
	for s.env.stepping.Load() > 0 {
		time.Sleep(pollInterval)
	}
	return func() { s.env.paused.Store(false) }
}

// AllowLoss permits the ledger to lose its last second before a majority lost power under everysec.
func (s *Set) AllowLoss(at time.Time) { s.env.powerCuts.add(at) }

// AllowTrackingLag declares a value of tracking-max-lag that is set while clients are connected.
func (s *Set) AllowTrackingLag(lag time.Duration) { s.env.maxLags.add(lag) }

// Finish stops the clients, reads the final state from a healthy cluster, and checks all histories.
func (s *Set) Finish() error {
	defer s.Stop()
	s.env.finishing.Store(true)
	s.running.Wait()
	errs := make([]error, len(s.workloads))
	for i, w := range s.workloads {
		s.running.Go(func() {
			w.report(s.env.checkCalm(w.calls.all()))
			errs[i] = w.runAlone(s.env, "final", w.finish)
		})
	}
	s.running.Wait()
	return errors.Join(errs...)
}

// Stop ends all clients without checking anything. It may be called repeatedly.
func (s *Set) Stop() {
	s.cancel()
	s.running.Wait()
}

// History returns all calls that have ended, and all pushes, one on each line.
func (s *Set) History() string {
	var calls []*call
	for _, w := range s.workloads {
		calls = append(calls, w.calls.all()...)
	}
	return formatCalls(calls)
}
