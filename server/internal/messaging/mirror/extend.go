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
		if slices.ContainsFunc(m.teams, func(t *team) bool { return t.shard == id }) {
			continue
		}
		deadline := time.Now().Add(timeout)
		err := m.addTeam(id)
		for errors.Is(err, errTooFew) && time.Now().Before(deadline) && await.Sleep(m.ctx, checkInterval) {
			err = m.addTeam(id)
		}
		if err != nil {
			m.fail()
			return
		}
	}
}

func (m *Mirror) addTeam(id shard.ID) error {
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
	t := newTeam(&m.subscriber, m.shards, m.about, id)
	defer t.limitWait().Stop()
	t.wait(nil, func() bool { return t.lead != nil })
	calls := m.subscribeAll()
	m.mu.Unlock()
	go t.keep()
	err := t.catchUp(calls, all/2+1)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		t.end()
		if !t.isDispensable() {
			return err
		}
		t.mark = 0 // the gap reaches back to the founding of the shard
	}
	m.teams = append(m.teams, t)
	go m.supervise(t)
	return nil
}

// catchUp subscribes with calls, and opens the team if the client has missed nothing.
func (t *team) catchUp(calls [][][]byte, majority int) error {
	if !t.stamped {
		return errTooFew
	}
	for _, call := range calls {
		t.change(call)
	}
	t.subscriber.mu.Lock()
	defer t.subscriber.mu.Unlock()
	witnesses := slices.DeleteFunc(slices.Clone(t.proxies), func(p *proxy) bool { return p.trial != nil })
	for _, p := range witnesses {
		p.change = p.send(newCall(relay.ControlCommand, [][]byte{[]byte(VerbComplete)}))
	}
	await.Notify(t.work)
	for _, p := range witnesses {
		t.wait(nil, func() bool { return p.hasChanged() || p.ctx.Err() != nil })
		if !p.hasChanged() {
			return errTooFew
		}
		if !p.complete || t.withheld {
			return errMissed
		}
	}
	if len(witnesses) < majority || t.isLost() {
		return errTooFew
	}
	t.opened = true
	return nil
}
