package workload

import (
	"cmp"
	"slices"
	"time"
)

// timeoutSlack allows for rounding when the rest of a timeout passes from node to node.
const timeoutSlack = 10 * time.Millisecond

// queueHistory is the history of a queue that has been drained.
type queueHistory struct {
	*conditions
	key          string
	pushes, pops []jobOp
	takers       map[string]*call // by job
}

func (h *queueHistory) check() error {
	h.takers = make(map[string]*call)
	for _, pop := range h.pops {
		if pop.job == "" {
			continue
		}
		push := h.pushOf(pop.job)
		if push == nil || !push.mayAffect(pop.call) {
			return violation(pop.job+" was delivered but not pushed", push, pop.call)
		}
		if first := h.takers[pop.job]; first != nil {
			return violation(pop.job+" was delivered twice", push, first, pop.call)
		}
		h.takers[pop.job] = pop.call
	}
	return cmp.Or(h.checkLosses(), h.checkOrder(), h.checkWaits(), h.checkIdleWorkers())
}

func (h *queueHistory) pushOf(job string) *call {
	if i := slices.IndexFunc(h.pushes, func(push jobOp) bool { return push.job == job }); i >= 0 {
		return h.pushes[i].call
	}
	return nil
}

// checkLosses requires a separate pop without a reply for each missing job: a worker that stays connected loses none.
// That is a bipartite matching, which it finds by augmenting paths.
func (h *queueHistory) checkLosses() error {
	suspects := filter(h.pops, func(pop jobOp) bool { return pop.outcome == unknown && pop.err != nil })
	blamed := make([]*call, len(suspects))
	var explain func(push *call, tried []bool) bool
	explain = func(push *call, tried []bool) bool {
		for i, pop := range suspects {
			if !tried[i] && h.mayHaveTaken(pop, push) {
				tried[i] = true
				if blamed[i] == nil || explain(blamed[i], tried) {
					blamed[i] = push
					return true
				}
			}
		}
		return false
	}
	for _, push := range h.pushes {
		if push.done() && h.takers[push.job] == nil && !explain(push.call, make([]bool, len(suspects))) {
			evidence := append(blamed, push.call)
			for _, pop := range suspects {
				evidence = append(evidence, pop.call, pop.fence)
			}
			return violation(push.job+" was lost, and no pop on a broken connection explains it", evidence...)
		}
	}
	return nil
}

func (h *queueHistory) mayHaveTaken(pop jobOp, push *call) bool {
	for _, next := range h.pushes {
		if taker := h.takers[next.job]; taker != nil && pushedBefore(push, next.call) && taker.precedes(pop.call) {
			return false // the job was gone before the pop began
		}
	}
	fenced := pop.fence != nil && pop.fence.settledBefore(push) && !h.anySilent(pop.begin.at, pop.fence.end.at)
	forgotten := push.begin.at.Sub(pop.end.at) > closeNotice && h.calmFor(closeNotice, push)
	return !fenced && !forgotten
}

func pushedBefore(a, b *call) bool {
	return a.settledBefore(b) || a.done() && b.done() && a.sharesConn(b) && a.end.seq < b.end.seq
}

func (h *queueHistory) checkOrder() error {
	delivered := filter(h.pushes, func(push jobOp) bool { return h.takers[push.job] != nil })
	for _, a := range delivered {
		for _, b := range delivered {
			if pushedBefore(a.call, b.call) && h.takers[b.job].precedes(h.takers[a.job]) {
				return violation(b.job+" overtook "+a.job, a.call, b.call, h.takers[a.job], h.takers[b.job])
			}
		}
	}
	return nil
}

func (h *queueHistory) checkWaits() error {
	for _, pop := range filter(h.pops, jobOp.done) {
		if pop.job == "" && pop.end.at.Sub(pop.begin.at) < pop.blocks-timeoutSlack {
			return violation("a pop timed out early", pop.call)
		}
		for _, push := range h.pushes {
			taker := h.takers[push.job]
			if taker == nil || !push.done() {
				continue
			}
			if pop.job == "" && push.precedes(pop.call) && pop.precedes(taker) {
				return violation("a pop overlooked "+push.job, push.call, pop.call, taker)
			}
			ready := later(push.end.at, pop.begin.at)
			due := ready.Add(noticeLimit)
			if pop.end.at.After(due) && taker.end.at.After(due) && h.calmDuring(pop.node, ready, due) {
				return violation("a worker was not woken for "+push.job, push.call, pop.call, taker)
			}
		}
	}
	return nil
}

// checkIdleWorkers checks that waiting at an empty queue is not a write, whose outcome could be uncertain.
func (h *queueHistory) checkIdleWorkers() error {
	for _, pops := range groupBy(h.pops, func(pop jobOp) string { return pop.client }) {
		for i, pop := range pops[1:] {
			previous := pops[i].call
			if pop.reply.code() != "UNCERTAIN" || !previous.reply.null() || !previous.sharesConn(pop.call) {
				continue
			}
			available := func(push jobOp) bool { return push.mayAffect(pop.call) && !push.settledBefore(previous) }
			if !slices.ContainsFunc(h.pushes, available) {
				return violation("an idle worker got UNCERTAIN", previous, pop.call)
			}
		}
	}
	return nil
}

// checkRetained checks the jobs that BLMOVE or a consumer group has kept. No unknown outcome excuses a loss here.
func (h *queueHistory) checkRetained(jobs []string, final *call) error {
	for i, job := range jobs {
		push := h.pushOf(job)
		if push == nil || push.outcome == refused || slices.Index(jobs, job) != i {
			return violation(job+" was retained more often than pushed", push, final)
		}
		if i > 0 && pushedBefore(push, h.pushOf(jobs[i-1])) {
			return violation(jobs[i-1]+" overtook "+job, push, h.pushOf(jobs[i-1]), final)
		}
	}
	for _, push := range h.pushes {
		if (push.done() || h.takers[push.job] != nil) && !slices.Contains(jobs, push.job) {
			return violation(push.job+" was not retained", push.call, h.takers[push.job], final)
		}
	}
	return nil
}
