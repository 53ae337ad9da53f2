package mirror

import (
	"errors"
	"slices"
	"time"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/server/internal/remote/relay"
)

// VerbComplete is a verb of relay.ControlCommand that checks for missed messages, after a read barrier. Without an
// argument, it returns 1 if pubsub.Feed.NoneMatched holds for the session's subscriptions. Given an index, it returns 1
// if that is the shard's LastMessage. Otherwise it returns 0.
const VerbComplete = "COMPLETE"

// HeadStart is how long a new shard delays PUBLISH to let existing subscribers extend their mirrors to it.
const HeadStart = 3 * time.Second

var (
	errMissed = errors.New("the client may have missed a message")
	errTooFew = errors.New("too few voters have answered")
)

// Extend subscribes on the shards that have joined since Open. It disconnects the client unless a majority of each new
// shard confirms that nothing was missed, or the client tolerates a gap there. Any goroutine may call it.
func (m *Mirror) Extend() {
	m.changing.Lock()
	defer m.changing.Unlock()
	m.extend()
}

func (m *Mirror) extend() {
	for _, id := range Others(m.shards.View()) {
		if slices.ContainsFunc(m.groups, func(g *proxyGroup) bool { return g.shard == id }) {
			continue
		}
		deadline := time.Now().Add(timeout)
		err := m.addGroup(id)
		for errors.Is(err, errTooFew) && time.Now().Before(deadline) && await.Sleep(m.ctx, checkInterval) {
			err = m.addGroup(id)
		}
		if err != nil {
			m.fail()
			return
		}
	}
}

func (m *Mirror) addGroup(id shard.ID) error {
	v := m.shards.View()
	if voters(v, id) == nil && !isOptional(v, id) {
		return errTooFew
	}
	all := 0
	for _, member := range reportOf(v, id).Members {
		if member.Voter {
			all++
		}
	}
	m.mu.Lock()
	g := newProxyGroup(&m.subscriber, m.shards, m.about, id)
	defer g.limitWait().Stop()
	g.wait(nil, func() bool { return g.primary != nil })
	calls := m.subscribeAll()
	m.mu.Unlock()
	go g.maintain()
	err := g.catchUp(calls, all/2+1)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		g.end()
		if !g.toleratesGap() {
			return err
		}
		g.watermark = 0 // the gap reaches back to the shard's bootstrap
	}
	m.groups = append(m.groups, g)
	go m.supervise(g)
	return nil
}

// catchUp subscribes with calls, and opens the group if the client has missed nothing.
func (g *proxyGroup) catchUp(calls [][][]byte, majority int) error {
	if !g.stamped {
		return errTooFew
	}
	for _, call := range calls {
		g.change(call)
	}
	g.subscriber.mu.Lock()
	defer g.subscriber.mu.Unlock()
	witnesses := slices.DeleteFunc(slices.Clone(g.proxies), func(p *proxy) bool { return p.probation != nil })
	for _, p := range witnesses {
		p.change = p.send(newCall(relay.ControlCommand, [][]byte{[]byte(VerbComplete)}))
	}
	await.Notify(g.work)
	for _, p := range witnesses {
		g.wait(nil, func() bool { return p.hasChanged() || p.ctx.Err() != nil })
		if !p.hasChanged() {
			return errTooFew
		}
		if !p.complete || g.withheld {
			return errMissed
		}
	}
	if len(witnesses) < majority || g.isLost() {
		return errTooFew
	}
	g.opened = true
	return nil
}
