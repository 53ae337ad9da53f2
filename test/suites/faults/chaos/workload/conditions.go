package workload

import (
	"slices"
	"sync"
	"time"
)

const (
	// replyLimit is how long a calm cluster may take to answer.
	replyLimit = 400 * time.Millisecond
	// noticeLimit is how long it may take to wake a blocked client, or to deliver a message or an invalidation.
	noticeLimit = 200 * time.Millisecond
	// stallLimit is how long a busy machine may hold up a real process.
	stallLimit = 3 * time.Second
)

// conditions tells the checkers what the cluster has been through.
type conditions struct {
	calms     journal[calm]
	powerCuts journal[time.Time]
	maxLags   journal[time.Duration] // the values that tracking-max-lag has had
	silent    func(addr string, from, to time.Time) bool
	addrs     sync.Map // has a key for each node that was ever listed
	// realTime means that the nodes are processes, which may stall at any time, so the cluster is never calm.
	realTime bool
}

// calm is a period in which the cluster is healthy.
type calm struct {
	from, to time.Time
	nodes    []Node
}

func (p calm) covers(from, to time.Time) bool { return !from.Before(p.from) && to.Before(p.to) }

// calmDuring reports whether one calm period covers an interval, with node as a member.
func (c *conditions) calmDuring(node Node, from, to time.Time) bool {
	return slices.ContainsFunc(c.calms.all(), func(p calm) bool {
		return p.covers(from, to) && slices.Contains(p.nodes, node)
	})
}

// calmFor reports whether the cluster was calm from d before a call until its end.
func (c *conditions) calmFor(d time.Duration, k *call) bool {
	return c.calmDuring(k.node, k.begin.at.Add(-d), k.end.at)
}

// anySilent reports whether any node may have been silent. A client cannot tell which nodes its call has passed.
func (c *conditions) anySilent(from, to time.Time) bool {
	for addr := range c.addrs.Range {
		if c.silent != nil && c.silent(addr.(string), from, to) {
			return true
		}
	}
	return c.realTime
}

// checkCalm requires prompt success on connections that have worked in the same calm period.
func (c *conditions) checkCalm(calls []*call) error {
	for _, k := range calls {
		due := k.begin.at.Add(k.blocks + replyLimit)
		switch {
		case k.end.at.After(due) && c.calmDuring(k.node, k.proven, due):
			return violation("a call was slow in a calm cluster", k)
		case !k.done() && !k.abandoned && c.calmDuring(k.node, k.proven, k.end.at):
			return violation("a call failed in a calm cluster", k)
		}
	}
	return nil
}
