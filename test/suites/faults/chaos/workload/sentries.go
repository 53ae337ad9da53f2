package workload

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// sentryLimit is how long a healthy cluster may take to notify a sentry. More time would let other events do it.
const sentryLimit = silentShardLag + time.Second

// A sentry is a client that relies on its node to notice one change of one key.
type sentry struct {
	*client
	key      string
	change   [][]string // what another client sends
	changed  *call      // the last of those calls; nil unless all have succeeded
	notified bool       // by a push
	early    bool       // WakeWorker makes the change

	whileCutOff func() // optional; checks that the node does not pass its old state off as current
	afterwards  func() // optional; checks that the node has noticed
}

// duties each prepare a sentry's connection, and set its change and its checks.
var duties = []func(*sentry){
	(*sentry).block, (*sentry).block, (*sentry).watchAbsent, (*sentry).watchPresent, (*sentry).track, (*sentry).track,
	(*sentry).redirect, (*sentry).subscribe, (*sentry).readLocally, (*sentry).holdPermission, (*sentry).trackInFlight,
	(*sentry).blockInFlight,
}

// Sentries wait at one node while their keys change. The keys of the other workloads change so often that a missed
// notification is soon made up for. These change once, and the caller decides what happens to the node at that time.
type Sentries struct {
	record record
	env    *environment
	cancel context.CancelFunc
	all    []*sentry
}

// PostSentries connects to a healthy node. prefix must be new, and have a hash tag.
func (s *Set) PostSentries(node Node, prefix string) *Sentries {
	return s.post(node, prefix, duties...)
}

// PostDatabaseSentry is PostSentries for the change of a whole database. That invalidates all caches, so it would
// cover up for the notifications that other sentries wait for.
func (s *Set) PostDatabaseSentry(node Node, prefix string) *Sentries {
	return s.post(node, prefix, (*sentry).guardDatabase)
}

// PostWorkers is PostSentries for workers that time the push themselves. The cluster must be calm, and node must have
// the keys.
func (s *Set) PostWorkers(node Node, prefix string) *Sentries {
	return s.post(node, prefix, (*sentry).blockAmidPush, (*sentry).blockAmidPush, (*sentry).blockFirst)
}

func (s *Set) post(node Node, prefix string, duties ...func(*sentry)) *Sentries {
	g := &Sentries{record: record{name: "sentries", seed: s.random.Uint64()}}
	g.env, g.cancel = s.env.branch()
	for i := range duties {
		c := newClient(g.env, &g.record, fmt.Sprint(i), i)
		g.all = append(g.all, &sentry{client: c, key: fmt.Sprint(prefix, i)})
	}
	g.each(func(s *sentry) {
		if s.connectTo(node) {
			duties[s.index](s)
		}
	})
	time.Sleep(pollInterval) // for the blocking calls to arrive
	return g
}

func (g *Sentries) each(f func(*sentry)) {
	var running sync.WaitGroup
	for _, s := range g.all {
		running.Go(func() { f(s) })
	}
	running.Wait()
}

// WakeWorker makes the change for one blocked sentry through the sentries' own node. It returns as that node begins to
// serve the worker, so a fault that follows at once finds the pop in flight.
func (g *Sentries) WakeWorker(own Node) {
	for _, s := range g.all {
		if s.early {
			g.changeKey(s, own)
		}
	}
}

// ChangeKeys makes the remaining changes through a node.
func (g *Sentries) ChangeKeys(node Node) {
	g.each(func(s *sentry) { g.changeKey(s, node) })
}

func (g *Sentries) changeKey(s *sentry, node Node) {
	c := newClient(g.env, &g.record, fmt.Sprint(s.index, "b"), s.index)
	defer c.disconnect()
	if s.change == nil || !c.connectTo(node) {
		return
	}
	s.changeThrough(c, s.change)
	s.change = nil // a second change would cover up for the first
}

func (s *sentry) changeThrough(c *client, commands [][]string) {
	if calls := c.pipeline(commands...); allDone(calls) {
		s.changed = calls[len(calls)-1]
	}
}

// CheckStaleness checks the bounds that hold while the sentries' node is cut off.
func (g *Sentries) CheckStaleness() {
	g.each(func(s *sentry) { s.run(s.whileCutOff) })
}

// Finish requires each sentry in a healthy cluster to learn of its change, get an error, or be disconnected.
func (g *Sentries) Finish() error {
	g.each(func(s *sentry) { s.run(s.afterwards) })
	return g.Dismiss()
}

// Dismiss disconnects the sentries, and returns their failures so far.
func (g *Sentries) Dismiss() error {
	g.cancel()
	return g.record.err()
}

func (s *sentry) run(check func()) {
	if check != nil && s.changed != nil {
		check()
	}
}

func allDone(calls []*call) bool { return len(filter(calls, (*call).done)) == len(calls) }

// prepare reports whether all commands have succeeded.
func (s *sentry) prepare(commands ...[]string) bool { return allDone(s.pipeline(commands...)) }

// awaitPush collects pushes until the connection fails, or the sentry is notified.
func (s *sentry) awaitPush(what string) {
	for deadline := time.Now().Add(sentryLimit); s.do("PING").done() && !s.notified; time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			s.fail(what)
			return
		}
	}
}

func (s *sentry) fail(what string) {
	own := filter(s.record.calls.all(), func(k *call) bool { return k.client == s.name })
	s.record.report(violation(what, append(own[:min(len(own), 12)], s.changed)...))
}
