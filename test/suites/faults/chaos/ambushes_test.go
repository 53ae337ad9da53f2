package chaos

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/internal/shard"
	"redoubt/test/internal/scenario"
	"redoubt/test/internal/simnet"
	"redoubt/test/suites/faults/chaos/workload"
)

const (
	// electionLimit is enough for most elections. An ambush that waits in vain is merely wasted.
	electionLimit = 3 * time.Second
	// absence is the longest election timeout, after which a leader counts a follower as absent.
	absence = 1500 * time.Millisecond
	// writeTimeoutMax is the longest that any node waits for the outcome of a write, at its --request-timeout.
	writeTimeoutMax = 10 * time.Second
	// stretchMax bounds the delay that an ambush adds to a link or a sync.
	stretchMax = 15 * time.Millisecond
)

// ambushes line up events that rarely coincide by chance. Each begins and ends with a healthy cluster.
var ambushes = []event{
	{name: "cut off a leader as it hands over", weight: 3, run: probed(cutHandover), applies: isRedundant},
	{name: "fail a leader as it commits", weight: 4, run: probed(failCommit)},
	{name: "fail the pivot of two majorities", weight: 4, run: probed(failPivot), applies: isRedundant},
	{name: "restart followers under a lease", weight: 3, run: restartUnderLease, applies: isRedundant},
	{name: "disturb forwarding", weight: 4, run: probed(disturbForwarding), applies: isRedundant},
	{name: "leave a node behind", weight: 12, run: probed(leaveBehind), applies: truncatesLog},
	{name: "fail a sync", weight: 1, run: probed(failSync), applies: isHome},
	{name: "hold pops without a majority", weight: 4, run: holdPops, applies: isRedundant},
	{name: "close writers in an election", weight: 4, run: probed(closeInElection), applies: isRedundant},
	{name: "close writers in a backlog", weight: 2, run: closeInBacklog},
	{name: "elect after a minority lost power", weight: 10, run: probed(electAfterPowerCut), applies: mayLoseTail},
	{name: "blackout after an election", weight: 2, run: blackOutElection, applies: isRedundant},
	{name: "blackout after a forced sync", weight: 5, run: blackOutSync, applies: defersSyncs},
	{name: "blackout", weight: 5, run: blackout, applies: defersSyncs},
}

func isHome(c *cluster, v victim) bool      { return v.group == c.home() }
func defersSyncs(c *cluster, v victim) bool { return !syncsAlways(c, v) }
func mayLoseTail(c *cluster, v victim) bool { return defersSyncs(c, v) && isRedundant(c, v) }

// truncatesLog reports whether a majority can move on without an absent node. An archive would retain the log.
func truncatesLog(c *cluster, v victim) bool { return isRedundant(c, v) && !hasArchive(c, v) }

// rounds divides a seed's time between episodes and ambushes. An ambush tests one group, so other shards only add to
// its cost.
func (c *cluster) rounds() (episodeCount, ambushCount uint64) {
	if len(c.groups) == 1 && len(c.home().voters()) > 1 {
		return episodes - 1, 3
	}
	return episodes, 1
}

func (c *cluster) runAmbush() {
	c.settle()
	c.runOneOf(ambushes)
	c.endOutage()
}

// ambush is a group under a probe.
type ambush struct {
	*cluster
	victim    victim
	leader    *node
	followers []*node // the other voters, in random order
	probe     *workload.Probe
}

func probed(run func(*ambush)) func(*cluster, victim) {
	return func(c *cluster, v victim) {
		g := v.group
		a := &ambush{cluster: c, victim: v, leader: g.leader()}
		others := without(g.voters(), a.leader)
		for _, i := range c.Perm(len(others)) {
			a.followers = append(a.followers, others[i])
		}
		nodes := []workload.Node{g.endpoint(a.leader)}
		for _, n := range without(g.nodes, a.leader) {
			nodes = append(nodes, g.endpoint(n))
		}
		a.probe = c.clients.StartProbe(nodes, c.newKey(g, "probe"))
		c.logf("  %v leads", a.leader)
		c.stretch(g)
		if c.oneIn(3) { // the followers then acknowledge writes that the leader has yet to apply
			a.leader.Machine().Disk().Slow(3 * stretchMax)
		}
		for range 3 {
			a.probe.AwaitWrite(electionLimit)
		}
		run(a)
		time.Sleep(2 * stretchMax) // for the last reads
		c.endOutage()
		c.must(a.probe.Finish())
	}
}

func (g *group) endpoint(n *node) workload.Node { return workload.Node{Addr: n.Addr, Shard: g.shard} }

// newKey returns an unused key with a hash tag. It belongs to the group, unless that has no slots.
func (c *cluster) newKey(g *group, name string) string {
	name = fmt.Sprint(name, time.Now().UnixMilli(), ":")
	if g != c.home() {
		if view, err := g.nodes[0].shardView(); err == nil && keyOf(&view.Map, shard.ID(g.shard)) != "" {
			return fmt.Sprintf("%s{%s}%s", workload.SpreadPrefix, keyOf(&view.Map, shard.ID(g.shard)), name)
		}
	}
	return "{home}" + name
}

// stretch gives each link and disk a small delay of its own. That widens all windows, and varies the order in which
// the nodes sync, commit and apply an entry.
func (c *cluster) stretch(g *group) {
	c.directory.beginSilence(g.nodes...)
	for _, n := range g.nodes {
		n.Machine().Disk().Slow(time.Millisecond + c.upTo(stretchMax))
		for _, peer := range without(g.nodes, n) {
			n.LinkTo(peer.Process).Delay(c.upTo(stretchMax))
		}
	}
}

// sever is a cut that also drops the data in flight, which would otherwise arrive when the link heals.
var sever = linkFault{cut.alarm, func(l *simnet.Link) {
	l.Cut()
	l.Reset()
}}

// transferUntil asks for a leadership transfer, and returns at a cue.
func (c *cluster) transferUntil(q cue, v victim) {
	conn, err := v.dial()
	if err != nil {
		return
	}
	defer conn.Close()
	if conn.Send("RAFT", "TRANSFER") == nil {
		c.awaitCue(q, time.Second, v.group.nodes...)
	}
}

// cutHandover keeps a leader from learning that its successor was elected, well within its lease.
func cutHandover(a *ambush) {
	if a.oneIn(2) { // the log time must follow the clock of neither leader
		skewClock(a.cluster, a.victim)
	}
	a.probe.Send()
	a.transferUntil(campaigning, a.victim)
	a.disturbAround(cut, a.leader)
	a.probe.AwaitWrite(electionLimit)
}

// failCommit strikes when one write is acknowledged, while its commit index and other writes and reads are in flight.
func failCommit(a *ambush) {
	if isRedundant(a.cluster, a.victim) && !a.oneIn(3) {
		a.disturbAround(pick(a.dice, cut, sever), a.leader)
	} else {
		for _, n := range a.victim.group.nodes {
			crash(a.cluster, victim{node: n})
		}
	}
	a.probe.AwaitWrite(electionLimit)
}

// failPivot lets a bare majority acknowledge a write. One of its followers then restarts on the other side of the
// partition, where it alone can vouch for that write and for the leader's lease.
func failPivot(a *ambush) {
	pivot := victim{node: a.followers[0], group: a.victim.group}
	outsiders := a.followers[1 : 1+len(a.followers)/2]
	insiders := without(without(pivot.group.nodes, outsiders...), pivot.node)
	a.disturb(insiders, outsiders, sever)
	a.disturb(outsiders, insiders, sever)
	time.Sleep(pick(a.dice, 0, time.Second)) // enough for the outsiders to campaign
	a.probe.AwaitWrite(electionLimit)
	a.disturbAround(sever, insiders...)
	e := pick(a.dice, event{name: "cut power", run: cutPower}, event{name: "cut power", run: cutPower},
		event{name: "kill", run: kill}, event{name: "lose volume", run: dropVolume})
	a.logf("  %s: %v", e.name, pivot.node)
	e.run(a.cluster, pivot)
	a.restart(pivot.node)
	a.probe.AwaitWrite(electionLimit)
}

// electAfterPowerCut lets a bare majority acknowledge a write. As many of those nodes as make a minority then lose it
// with their power, and all nodes meet in an election. Only the remaining one may win, however late it campaigns.
func electAfterPowerCut(a *ambush) {
	g := a.victim.group
	outsiders := a.followers[:len(a.followers)/2]
	insiders := without(g.voters(), outsiders...)
	a.disturbAround(sever, outsiders...)
	time.Sleep(pick(a.dice, 0, time.Second)) // enough for the outsiders to campaign
	a.probe.AwaitWrite(electionLimit)
	holder := pick(a.dice, insiders...)
	forgetful := without(insiders, holder)[:len(outsiders)]
	a.logf("  cut power: %v; kill: the others of %v", forgetful, insiders)
	for _, n := range insiders {
		if slices.Contains(forgetful, n) {
			cutPower(a.cluster, victim{node: n})
		} else {
			n.kill()
		}
	}
	a.repair()
	a.probe.AwaitWrite(electionLimit)
}

// holdPops lets pops reach the leader's log, where they have to wait for a majority for longer than any request may
// take. They commit afterwards.
func holdPops(c *cluster, v victim) {
	g, leader := v.group, v.group.leader()
	workers := c.clients.StartWorkers(c.newKey(g, "held"), g.endpoint(leader), pick(c.dice, c.directory.nodes()...))
	// Between two bursts, no other write is in flight, behind which the pops would wait outside the log.
	time.Sleep(time.Until(time.Now().Truncate(beat).Add(3 * beat / 2)))
	for _, n := range without(g.voters(), leader) {
		hangDisk(c, victim{node: n})
	}
	workers.Pop()
	time.Sleep(writeTimeoutMax + time.Second)
	c.endOutage()
	c.must(workers.Finish())
}

// closeInElection has writers close their connections at nodes that have no leader to forward their writes to.
func closeInElection(a *ambush) {
	g := a.victim.group
	closers := a.clients.NewClosers(a.newKey(g, "closed"))
	pick(a.dice, kill, isolate)(a.cluster, victim{node: a.leader})
	for range 8 {
		closers.Write(g.endpoint(pick(a.dice, a.followers...)))
		time.Sleep(beat)
	}
	a.probe.AwaitWrite(electionLimit)
	a.endOutage()
	a.must(closers.Finish())
}

// closeInBacklog has writers close their connections while their costly writes queue in front of slow disks.
func closeInBacklog(c *cluster, v victim) {
	closers := c.clients.NewClosers(c.newKey(v.group, "closed"))
	term := func() int { return v.node.info("raft").number("raft_term") }
	before := term()
	c.directory.beginSilence(v.group.nodes...)
	for _, n := range v.group.nodes {
		n.Machine().Disk().Slow(2 * beat)
	}
	for range 12 {
		closers.WriteHeavily(v.group.endpoint(v.node))
		time.Sleep(3 * beat / 2)
	}
	c.endOutage()
	if term() != before { // on such disks, even a handover counts as a wait for a leader
		c.logf("  the leader has changed")
		closers.AllowDrops()
	}
	c.must(closers.Finish())
}

// checkAlternation delays what one node routes to other shards, while a client sends it home and spread keys in turn.
// It then delays what one node gets from other shards, while a client publishes on them in turn.
func (c *cluster) checkAlternation() {
	home, other := c.home(), pick(c.dice, c.groups[1:]...)
	tag := c.assignKey(other)
	var keys []workload.PlacedKey
	for i := range 2 {
		spread := fmt.Sprintf("%s{%s}data%d", workload.SpreadPrefix, tag, i)
		keys = append(keys,
			workload.PlacedKey{Name: spread, Node: other.endpoint(other.leader())},
			workload.PlacedKey{Name: fmt.Sprint("job", i), Node: home.endpoint(home.leader())})
	}
	g := pick(c.dice, home, other)
	entry := pick(c.dice, g.nodes...)
	c.logf("alternate home and spread keys at %v", entry)
	c.disturb([]*node{entry}, without(c.nodes(), g.nodes...), delayBy(beat))
	c.must(c.clients.Alternate(g.endpoint(entry), keys))
	c.endOutage()
	if c.seed%3 == 0 { // no cache shard may publish
		return
	}
	far := append(without(g.nodes, g.leader()), g.leader())[0] // a follower, if there is one
	c.logf("alternate messages for %v", far)
	c.must(c.clients.AlternateMessages(g.endpoint(g.leader()), g.endpoint(far), keys, func() {
		c.disturb(without(c.nodes(), g.nodes...), []*node{far}, delayBy(beat))
	}))
	c.endOutage()
}

// restartUnderLease cuts off a leader with a long lease. Its followers restart with a timeout that would let them elect
// another well within that lease.
func restartUnderLease(c *cluster, v victim) {
	restart := func(nodes []*node, timeout time.Duration) {
		for _, n := range nodes {
			flags := n.flags
			n.flags = append(slices.Clip(flags), "--reads=lease", fmt.Sprint("--election-timeout=", timeout))
			bounce(c, victim{node: n})
			n.flags = flags
		}
	}
	restart(v.group.voters(), absence)
	c.settle()
	probed(func(a *ambush) {
		a.disturbAround(sever, a.leader)
		restart(a.followers, 400*time.Millisecond)
		a.probe.AwaitWrite(absence)
	})(c, v)
}

// outgrowLog lets the next snapshot truncate the log. One that is small beside the state is kept for absent nodes.
func (c *cluster) outgrowLog(g *group, through *node) {
	_, _ = through.call("SET", c.newKey(g, "ballast"), strings.Repeat("x", 64<<10), "PX", "1")
	time.Sleep(absence)
}

// leaveBehind cuts a node off with calls in flight and sentries waiting. The others move on and truncate their logs, so
// that it has to catch up from a snapshot.
func leaveBehind(a *ambush) {
	v, g := a.victim, a.victim.group
	others := without(g.voters(), v.node)
	// The longer limit outlasts the outage, so that only the snapshot can invalidate the caches.
	maxLag := pick(a.dice, 800*time.Millisecond, 3*time.Second)
	a.clients.AllowTrackingLag(maxLag)
	_ = a.try(v.node, "CONFIG", "SET", "tracking-max-lag", maxLag.String())
	sentries := a.clients.PostSentries(g.endpoint(v.node), a.newKey(g, "sentry"))

	sentries.WakeWorker(g.endpoint(v.node))
	a.disturb(others, []*node{v.node}, cut) // its last writes commit without its knowledge
	a.probe.Send()
	time.Sleep(2 * stretchMax)
	a.disturbAround(cut, v.node)
	a.probe.AwaitWrite(electionLimit)
	sentries.ChangeKeys(g.endpoint(others[0]))
	a.outgrowLog(g, others[0])
	sentries.CheckStaleness()
	_ = a.try(g.leader(), "RAFT", "SNAPSHOT")

	a.disturbAround(sever, v.node)
	a.repair()
	if a.awaitCue(received, time.Second, v.node) != nil && a.oneIn(3) {
		a.awaitCue(anySync, beat, v.node)
		a.logf("  crash %v", v.node)
		crash(a.cluster, v)
		a.must(sentries.Dismiss()) // a blocked client does not notice a power failure
		return
	}
	a.endOutage()
	transfer(a.cluster, v) // a new term makes the node repeat the writes that it takes for lost
	a.must(sentries.Finish())
}

// checkSentries changes keys under sentries in a calm cluster, where the nodes and the keys may be in any shards.
func (c *cluster) checkSentries() {
	anyNode := func() workload.Node { return pick(c.dice, c.directory.nodes()...) }
	sentries := c.clients.PostSentries(anyNode(), c.newKey(pick(c.dice, c.groups...), "sentry"))
	sentries.ChangeKeys(anyNode())
	c.must(sentries.Finish())
	sentries = c.clients.PostWorkers(c.home().endpoint(pick(c.dice, c.home().voters()...)), c.newKey(c.home(), "worker"))
	c.must(sentries.Finish())
	sentries = c.clients.PostDatabaseSentry(anyNode(), c.newKey(c.home(), "flushed"))
	sentries.ChangeKeys(anyNode())
	c.must(sentries.Finish())
}

// checkKeyLock lets writes meet the lock of a draft.
func (c *cluster) checkKeyLock() {
	g := c.home()
	if i := slices.IndexFunc(g.voters(), func(n *node) bool { return n.drafts }); i >= 0 {
		c.must(c.clients.Contend(g.endpoint(g.voters()[i]), c.newKey(g, "locked")))
	}
}

// failSync requires a node to exit, since nobody knows what a failed sync has left on the disk.
func failSync(a *ambush) {
	n := a.victim.node
	scenario.DiskOf(n.Process).FailSync()
	a.await(func() error {
		a.probe.Send()
		if n.Running() {
			return fmt.Errorf("%v runs on after a failed sync", n)
		}
		return nil
	})
	a.launch(n)
}
