package lane

import (
	"math/bits"
	"time"

	"redoubt/fsm"
)

const (
	// costly is the execution time from which a request has to take a turn.
	costly = time.Millisecond
	// A write is long if it takes more than this.
	long = 10 * time.Millisecond

	// argCost and byteCost predict the cost of a call from its size alone.
	argCost, byteCost = 300 * time.Nanosecond, 2 * time.Nanosecond
	// From this predicted cost on, a call says nothing about much smaller calls to its command.
	bulkyCall = 30 * time.Microsecond
	// A call is merely large unless it takes this many times as long as its size predicts.
	bulkyFactor = 8
)

func sizeCost(c *fsm.Call) (cost time.Duration) {
	for _, arg := range c.Args {
		cost += argCost + byteCost*time.Duration(len(arg))
	}
	return cost
}

// sized narrows the kind of a command to calls of roughly one size.
func (s shape) sized(c *fsm.Call, size time.Duration) shape {
	if size < bulkyCall || c.Script {
		return s
	}
	return s.with(uint64(bits.Len64(uint64(size/bulkyCall)) / 2))
}

// costs holds the moving average of the execution time of logged calls, by command and key. The entry for a command
// alone is the guess for keys that have no entry, and exists whenever one of its keys does.
type costs struct{ micros table }

func (t *costs) get(s shape) time.Duration { return time.Duration(t.micros.get(s)) * time.Microsecond }

func (t *costs) set(s shape, cost time.Duration) {
	t.micros.set(s, uint64(max(cost.Microseconds(), 1)))
}

// average returns a shape's cost after one more run. It takes two runs to become long, so one outlier delays nobody.
func average(before, ran time.Duration) time.Duration {
	const weight = 4
	after := before + (ran-before)/weight
	if before == 0 {
		after = ran
	}
	if before < long {
		return min(after, long)
	}
	return after
}

// A prediction is the expected execution time of calls in the log.
type prediction struct {
	total time.Duration

	// The costliest call, not counting those that are merely large. each is 0 if there is none.
	index int
	each  time.Duration
	shape shape // the entry of costs that predicts it
	exact shape // its own entry, which differs from shape if that is a guess
	flow  shape
}

func (p prediction) isCostly() bool { return p.total >= costly }

// predict adds up the cost of calls. The node's own requests are never costly.
func (l *Lane) predict(req *fsm.Request, calls []fsm.Call) (p prediction) {
	if req.Origin == nil {
		return p
	}
	for i := range calls {
		l.addCall(&p, calls, i)
	}
	return p
}

// addCall adds a call to a prediction, and returns its cost unless it is merely large.
func (l *Lane) addCall(p *prediction, calls []fsm.Call, i int) time.Duration {
	c := &calls[i]
	size, kind := sizeCost(c), kindOf(c)
	s, flow := kind.sized(c, size), ^kind // a guess must not wait behind calls that are known to be costly
	cost, exact := l.costs.get(s), s
	if cost > 0 {
		exact = s.withKey(l.table.Find(c.Args), c)
		if known := l.costs.get(exact); known > 0 {
			s = exact
			flow = kind
			cost = known
		}
	}
	p.total += max(size, cost)
	if cost <= bulkyFactor*size {
		return 0
	}
	if cost > p.each {
		p.index = i
		p.each = cost
		p.shape = s
		p.exact = exact
		p.flow = flow
	}
	return cost
}

// Portion returns how many of a pipeline's calls to propose together. It only ends before a call that is known to be
// costly: one that does not fit in the window, or that would make the cheap calls before it wait.
func (l *Lane) Portion(req *fsm.Request, calls []fsm.Call) int {
	if len(calls) == 1 || req.Origin == nil {
		return len(calls)
	}
	var p prediction
	var known time.Duration
	for i := range calls {
		cost := l.addCall(&p, calls, i)
		switch {
		case cost == 0 || i == 0:
		case known > 0 && known+cost > l.pacer.window(p.each), known == 0 && l.hasQueue(p.flow):
			return i
		}
		known += cost
	}
	return len(calls)
}
