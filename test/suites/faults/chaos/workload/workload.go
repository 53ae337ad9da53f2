package workload

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// Beat is the interval at which the clients begin their bursts.
const Beat = 100 * time.Millisecond

const (
	jitter   = 3 * time.Millisecond
	emphasis = 2.5 // multiplies the rate of the workloads that a seed favours
	// failuresShown limits the report of one workload, because later failures tend to follow from the first.
	failuresShown = 3
)

// A workload is a group of clients that share keys and a checker.
type workload struct {
	record
	rate         float64  // bursts per second
	goals        []string // the kinds of success that count as progress
	roles        []role   // one for each client
	survivesLoss bool     // Quiesce does not pause it

	setup  func(*client) error // optional
	finish func(*client) error // optional; reads the final state, and checks the history
}

// A role is the behaviour of one client. Only step is required.
type role struct {
	// greet prepares each new connection, and reports whether it has succeeded.
	greet func(*client) bool
	// step makes a bounded number of calls. It begins with an open connection.
	step func(*client)
	// leave follows the last step.
	leave func(*client)
	// settled clients keep a working connection unless step closes it.
	settled bool
	resp3   bool // otherwise each connection picks a protocol
}

// record collects the results of the clients of a workload.
type record struct {
	name      string
	seed      uint64
	calls     journal[*call]
	successes journal[success]
	failures  journal[error]
}

type success struct {
	goal string
	seq  int64 // when its step began
}

func (r *record) report(err error) {
	if err != nil {
		r.failures.add(fmt.Errorf("%s: %w", r.name, err))
	}
}

func (r *record) err() error {
	failures := r.failures.all()
	return errors.Join(failures[:min(len(failures), failuresShown)]...)
}

// unmet returns the goals that no step has reached since a sequence number.
func (w *workload) unmet(since int64) []string {
	return filter(w.goals, func(goal string) bool {
		return !slices.ContainsFunc(w.successes.all(), func(s success) bool { return s.seq > since && s.goal == goal })
	})
}

// runAlone runs task, if any, with a client of its own. It returns all failures of the workload so far.
func (w *workload) runAlone(env *environment, name string, task func(*client) error) error {
	if task != nil {
		c := newClient(env, &w.record, name, len(w.roles))
		defer c.disconnect()
		w.report(task(c))
	}
	return w.err()
}

// run is the life of one client. The beats count from origin.
func (w *workload) run(env *environment, index int, origin time.Time) {
	c := newClient(env, &w.record, strconv.Itoa(index), index)
	c.role = w.roles[index]
	defer c.disconnect()
	for env.sleep(Beat-time.Since(origin)%Beat) && !env.finishing.Load() {
		c.age = time.Since(origin).Truncate(Beat)
		c.burst = rand.New(rand.NewPCG(w.seed, uint64(c.age)))
		c.followLure()
		awaited := env.awaited.Load()
		urgent := awaited != 0 && c.age/Beat%2 == 0 && len(w.unmet(awaited)) > 0
		due := c.burst.Float64() < w.rate*Beat.Seconds()
		atRisk := w.survivesLoss && env.paused.Load() // a power failure is coming, and should meet recent writes
		if due || urgent || atRisk || c.awaitsNode() {
			w.step(c)
		}
	}
	if c.role.leave != nil {
		c.role.leave(c)
	}
}

func (w *workload) step(c *client) {
	if !w.survivesLoss {
		c.env.stepping.Add(1)
		defer c.env.stepping.Add(-1)
		if c.env.paused.Load() {
			return
		}
	}
	if c.oneIn(2) {
		c.pause(jitter)
	}
	c.stepBegan = now()
	if !c.connect() {
		return
	}
	c.role.step(c)
	switch {
	case c.conn == nil:
	case c.conn.refusedAt.seq > c.stepBegan.seq:
		if c.oneIn(3) || !slices.Contains(c.env.Nodes(), c.conn.node) {
			c.disconnect()
		}
		c.pause(3 * Beat)
	case !c.role.settled && c.oneIn(15):
		c.disconnect()
	}
}
