package chaos

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/alarm"
	"redoubt/internal/shard"
	"redoubt/test/suites/faults/chaos/workload"
)

const (
	// serviceLimit is how long a healthy, connected majority may fail to serve its keys.
	serviceLimit = 15 * time.Second
	// alarmLimit is how long a fault may last without its alarm.
	alarmLimit = 30 * time.Second
)

// fault is a disturbance that lasts until the next repair.
type fault struct {
	alarm alarm.Name // that it has to raise
	node  *node
	peer  *node // the other end of a link, or nil
}

func (f fault) joins(a, b *node) bool {
	return f.node == a && f.peer == b || f.node == b && f.peer == a
}

func (c *cluster) note(name alarm.Name, n *node) {
	c.faults = append(c.faults, fault{alarm: name, node: n})
}

func (c *cluster) isLinkFaulty(a, b *node) bool {
	return slices.ContainsFunc(c.faults, func(f fault) bool { return f.joins(a, b) })
}

// isSound reports whether a node should serve. Neither its clock nor its archive is needed for that.
func (c *cluster) isSound(n *node) bool {
	return n.Running() && !n.stopped && !slices.ContainsFunc(c.faults, func(f fault) bool {
		return f.node == n && strings.HasPrefix(string(f.alarm), "disk-")
	})
}

// hasClique reports whether size of the nodes have sound links to each other.
func (c *cluster) hasClique(nodes []*node, size int) bool {
	for i := 0; size > 0 && i < len(nodes); i++ {
		unlinked := func(n *node) bool { return c.isLinkFaulty(nodes[i], n) }
		if c.hasClique(slices.DeleteFunc(slices.Clone(nodes[i+1:]), unlinked), size-1) {
			return true
		}
	}
	return size == 0
}

// checkIsolation takes a cache shard down, for long enough that the home notices. The cluster must be calm.
func (c *cluster) checkIsolation() {
	g := pick(c.dice, c.groups[1:]...)
	down := pick(c.dice, g.nodes, g.voters()[len(g.voters())/2:])
	fail := pick(c.dice, kill, isolate)
	c.must(c.clients.ExpectIsolation(func() {
		c.logf("outage of a cache shard: %v", down)
		for _, n := range down {
			fail(c, victim{node: n, group: g})
		}
		time.Sleep(shardLag + time.Second + c.upTo(4*time.Second))
	}))
	c.endOutage()
}

func (c *cluster) endOutage() {
	c.settled = false
	c.repair()
	c.settle()
}

// checkGap cuts a working cache shard off from the others, for long enough that subscribers stop waiting for it.
func (c *cluster) checkGap() {
	g := pick(c.dice, c.groups[1:]...)
	key := c.assignKey(g)
	partition := func() {
		c.logf("partition around a cache shard")
		c.disturbAround(cut, g.nodes...)
		time.Sleep(2 * shardLag)
	}
	heal := func() {
		c.endOutage()
		time.Sleep(shardLag)
	}
	c.must(c.clients.ExpectNoSilentGap(g.voters()[0].Addr, key, partition, heal))
}

// checkService requires each shard with a sound, connected majority to serve its keys at a majority of its voters.
func (c *cluster) checkService(since time.Time) {
	for _, g := range c.groups {
		quorum := len(g.voters())/2 + 1
		sound := slices.DeleteFunc(g.voters(), func(n *node) bool { return !c.isSound(n) })
		if !c.hasClique(sound, quorum) {
			continue
		}
		for {
			begun := time.Now()
			errs := c.writeAtAll(g)
			if len(g.voters())-len(errs) >= quorum {
				break
			}
			if begun.Sub(since) > serviceLimit {
				c.must(fmt.Errorf("shard %d does not serve after %v:\n%w", g.shard, serviceLimit, errors.Join(errs...)))
			}
			time.Sleep(beat)
		}
		c.logf("shard %d serves", g.shard)
	}
}

// writeAtAll writes and reads at each voter, and returns the failures.
func (c *cluster) writeAtAll(g *group) []error {
	errs := make([]error, len(g.voters()))
	var calls sync.WaitGroup
	for i, n := range g.voters() {
		calls.Go(func() {
			if err := n.useOwnKey(g.shard); err != nil {
				errs[i] = fmt.Errorf("%v: %w", n, err)
			}
		})
	}
	calls.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// useOwnKey writes a value that needs several packets to a key of the node's shard, if the shard has any.
func (n *node) useOwnKey(id int) error {
	key := "canary"
	if id > 1 {
		view, err := n.shardView()
		if err != nil {
			return err
		}
		key = keyOf(&view.Map, shard.ID(id))
		if key == "" {
			return nil
		}
	}
	if _, err := n.call("SET", key, strings.Repeat("x", 2*mtu)); err != nil {
		return err
	}
	_, err := n.call("STRLEN", key)
	return err
}

// assignKey moves some slots to a cache shard, and returns a key that the shard owns.
func (c *cluster) assignKey(g *group) string {
	c.insist(c.home(), "SHARD", "MOVE", "0", "1000", fmt.Sprint(g.shard))
	c.awaitCalm()
	view, err := g.nodes[0].shardView()
	c.must(err)
	return keyOf(&view.Map, shard.ID(g.shard))
}

// keyOf avoids moving slots, which may wait for another shard.
func keyOf(m *shard.Map, id shard.ID) string {
	for i := range 1000 {
		key := fmt.Sprint(workload.SpreadPrefix, "canary", i)
		if slot := fsm.Slot([]byte(key)); m.Owner(slot) == id && (m.Move == nil || !m.Move.Range.Has(slot)) {
			return key
		}
	}
	return ""
}

func (n *node) alarms() (all []alarm.ID) {
	for _, line := range n.info("alarms") {
		if a := alarm.Decode(line); a.Name != "" {
			all = append(all, a.ID)
		}
	}
	return all
}

// isStuckOpening reads the log, because a node that relays its clients does not answer INFO before it has its data.
func (n *node) isStuckOpening() (stuck bool) {
	for line := range strings.Lines(n.Output()) {
		if strings.Contains(line, fmt.Sprintf(`"alarm": "disk-stalled", "severity": "warning", "member": %d,`, n.ID)) {
			stuck = strings.Contains(line, "cannot open its data")
		}
	}
	return stuck
}

func (n *node) id() uint64 { return uint64(n.ID) }

// names reports whether an alarm at the observer has the cause and the location of a fault in its group.
func (c *cluster) names(a alarm.ID, observer *node, f fault, g *group) bool {
	if f.peer == nil {
		return a.Name == f.alarm && (a.Node == f.node.id() || a.Node == 0 && observer == f.node)
	}
	for _, end := range []*node{f.node, f.peer} {
		faulty := slices.DeleteFunc(without(g.nodes, end), func(n *node) bool { return !c.isLinkFaulty(end, n) })
		switch {
		case a.Node != end.id():
		case a.Name == "node-down": // which is how a node beyond a partition looks
			return f.alarm == "link-down" && c.isLinkFaulty(observer, end)
		case a.Peer == 0:
			return a.Name == f.alarm && len(faulty) > 1
		default:
			return a.Name == f.alarm && a.Peer == max(f.node.id(), f.peer.id())
		}
	}
	return false
}

// blames reports whether an alarm puts a fault on a member or a link. Other alarms describe consequences.
func blames(a alarm.ID) bool {
	subject, _, _ := strings.Cut(string(a.Name), "-")
	return slices.Contains([]string{"node", "disk", "link", "applier", "cpu", "corrupt", "clock"}, subject) &&
		a.Node != 0
}

// checkAlarms returns an error unless each fault within a group is named, and nobody else is blamed.
func (c *cluster) checkAlarms(g *group) error {
	faults := slices.DeleteFunc(slices.Clone(c.faults), func(f fault) bool {
		return !slices.Contains(g.nodes, f.node) || f.peer != nil && !slices.Contains(g.nodes, f.peer)
	})
	running := slices.DeleteFunc(slices.Clone(g.nodes), func(n *node) bool { return !n.Running() || n.stopped })
	if len(running) == 0 {
		return nil
	}
	for _, n := range without(g.nodes, running...) {
		faults = append(faults, fault{alarm: "node-down", node: n})
	}
	unnamed := slices.Clone(faults)
	for _, n := range running {
		if i := slices.Index(unnamed, fault{alarm: "disk-stalled", node: n}); i >= 0 && n.isStuckOpening() {
			unnamed = slices.Delete(unnamed, i, i+1)
			faults = append(faults, fault{alarm: "node-down", node: n}) // which is how its peers see it
		}
	}
	seen := map[string][]alarm.ID{}
	for _, n := range running {
		seen[n.ip] = n.alarms()
		for _, a := range seen[n.ip] {
			named := func(f fault) bool { return c.names(a, n, f, g) }
			if blames(a) && !slices.ContainsFunc(faults, named) {
				return fmt.Errorf("%v raises the false alarm %+v", n, a)
			}
			unnamed = slices.DeleteFunc(unnamed, named)
		}
	}
	if len(unnamed) > 0 {
		f := unnamed[0]
		return fmt.Errorf("no alarm %s for %v (peer %v) among %+v", f.alarm, f.node, f.peer, seen)
	}
	return nil
}

// checkShardAlarms returns an error if a node that reaches no member of another shard does not say so, or if a node
// blames sound links to that shard.
func (c *cluster) checkShardAlarms(g *group) error {
	for _, n := range without(c.nodes(), g.nodes...) {
		if !n.Running() || n.stopped {
			continue
		}
		unreachable := func(member *node) bool {
			return !member.Running() || slices.ContainsFunc(c.faults, func(f fault) bool {
				return f.joins(n, member) && f.alarm != "link-slow"
			})
		}
		reached := len(slices.DeleteFunc(slices.Clone(g.nodes), unreachable))
		var down, stalled bool
		for _, line := range n.info("alarms") {
			a := alarm.Decode(line)
			down = down || a.Name == "shard-down" && a.Shard == shard.ID(g.shard)
			stalled = stalled || a.Name == "shard-link-stalled" && a.Node == n.id() &&
				strings.Contains(a.Evidence, fmt.Sprintf("Shard %d ", g.shard))
		}
		switch {
		case reached == 0 && !down && !stalled:
			return fmt.Errorf("%v has no alarm about shard %d among %+v", n, g.shard, n.alarms())
		case reached == len(g.nodes) && (stalled || down && len(c.faults) == 0):
			return fmt.Errorf("%v has a false alarm about shard %d among %+v", n, g.shard, n.alarms())
		}
	}
	return nil
}

func (c *cluster) hasIdleShard() bool {
	return slices.ContainsFunc(c.groups[1:], func(g *group) bool {
		view, err := g.nodes[0].shardView()
		c.must(err)
		return keyOf(&view.Map, shard.ID(g.shard)) == ""
	})
}

// runLastingFault keeps one fault in a healthy cluster until it is diagnosed.
func (c *cluster) runLastingFault() {
	c.settle()
	if c.hasIdleShard() {
		return // its disks show no fault without writes
	}
	time.Sleep(time.Second) // new members measure their usual round trips
	c.runOneOf(slices.DeleteFunc(slices.Clone(minorEvents), func(e event) bool { return e.brief }))
	begun := time.Now()
	c.checkService(begun)
	limit := alarmLimit
	if slices.ContainsFunc(c.faults, func(f fault) bool { return f.alarm == "archive-failing" }) {
		limit += time.Minute // a node that does not ship contacts the object store only this often
	}
	for {
		var errs []error
		for _, g := range c.groups {
			_ = g.leader().useOwnKey(g.shard) // the clients may have few keys there
			errs = append(errs, c.checkAlarms(g), c.checkShardAlarms(g))
		}
		err := errors.Join(errs...)
		if err == nil {
			break
		}
		if time.Since(begun) > limit {
			c.must(err)
		}
		time.Sleep(time.Second)
	}
	c.logf("diagnosed")
	c.checkService(begun)
	c.repair()
}
