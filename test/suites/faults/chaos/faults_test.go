package chaos

import (
	"fmt"
	"time"

	"redoubt/internal/cluster/alarm"
	"redoubt/test/internal/simnet"
	"redoubt/test/suites/faults/chaos/workload"
)

func kill(_ *cluster, v victim) { v.kill() }

func bounce(c *cluster, v victim) {
	v.kill()
	c.restart(v.node)
}

func killGroup(_ *cluster, v victim) {
	for _, n := range v.group.nodes {
		n.kill()
	}
}

func cutPower(c *cluster, v victim) {
	c.directory.beginSilence(v.node)
	v.cutPower()
}

func blackout(c *cluster, _ victim) { c.blackOutAfter(func() {}) }

// blackOutAfter cuts the power of all nodes as soon as prelude returns. Under everysec that may undo the last second,
// which only one workload can account for.
func (c *cluster) blackOutAfter(prelude func()) {
	if c.plan.everysec {
		defer c.clients.Quiesce()()
		time.Sleep(2*time.Second + c.upTo(time.Second))
	}
	prelude()
	for _, n := range c.nodes() {
		cutPower(c, victim{node: n})
	}
	if c.plan.everysec {
		c.clients.AllowLoss(time.Now())
		for _, g := range c.groups {
			g.mayHaveGap = true
		}
		c.settled = false
		c.settle()
	}
}

// linkFault is a disturbance of a link, with the alarm that it raises if it lasts.
type linkFault struct {
	alarm alarm.Name
	apply func(*simnet.Link)
}

var cut = linkFault{"link-down", (*simnet.Link).Cut}

func delayBy(d time.Duration) linkFault {
	return linkFault{"link-slow", func(l *simnet.Link) { l.Delay(d) }}
}

// disturb applies a fault to the links from some nodes to others. Clients still reach them all.
func (c *cluster) disturb(from, to []*node, f linkFault) {
	c.logf("  links from %v to %v", from, to)
	c.directory.beginSilence(from...)
	c.directory.beginSilence(to...)
	for _, a := range from {
		for _, b := range to {
			f.apply(a.LinkTo(b.Process))
			if f.alarm != "" {
				c.faults = append(c.faults, fault{f.alarm, a, b})
			}
		}
	}
}

// disturbAround applies a fault in both directions between some nodes and all others.
func (c *cluster) disturbAround(f linkFault, side ...*node) {
	others := without(c.nodes(), side...)
	c.disturb(side, others, f)
	c.disturb(others, side, f)
}

// disturbOneWay applies a fault to what a node sends to its peers, or to what it receives from them.
func (c *cluster) disturbOneWay(f linkFault, n *node, peers []*node) {
	peers = without(peers, n)
	if c.oneIn(3) {
		peers = c.someOf(peers)
	}
	if c.oneIn(2) {
		c.disturb([]*node{n}, peers, f)
	} else {
		c.disturb(peers, []*node{n}, f)
	}
}

func (c *cluster) someOf(nodes []*node) (some []*node) {
	for _, n := range nodes {
		if c.oneIn(2) {
			some = append(some, n)
		}
	}
	return some
}

func isolate(c *cluster, v victim)     { c.disturbAround(cut, v.node) }
func partition(c *cluster, _ victim)   { c.disturbAround(cut, c.someOf(c.nodes())...) }
func cutOffShard(c *cluster, v victim) { c.disturbAround(cut, v.group.nodes...) }
func cutOneWay(c *cluster, v victim)   { c.disturbOneWay(cut, v.node, c.nodes()) }

func halfOpen(c *cluster, v victim) {
	c.halfOpened = time.Now()
	c.disturbOneWay(linkFault{apply: (*simnet.Link).HalfOpen}, v.node, c.nodes())
}

func delay(c *cluster, v victim) {
	d := 20*time.Millisecond + c.upTo(600*time.Millisecond)
	c.logf("  by %v", d)
	c.disturbOneWay(delayBy(d), v.node, c.nodes())
}

const mtu = 1400

func dropLargePackets(c *cluster, v victim) {
	c.disturbAround(linkFault{"link-stalled", func(l *simnet.Link) { l.DropLarge(mtu) }}, v.node)
}

// resetConnections first delays the links, so that the reset catches requests and replies in flight.
func resetConnections(c *cluster, v victim) {
	c.disturbAround(delayBy(50*time.Millisecond), v.node)
	time.Sleep(300 * time.Millisecond)
	c.disturbAround(linkFault{apply: (*simnet.Link).Reset}, v.node)
}

func slowDisk(c *cluster, v victim) {
	d := 40*time.Millisecond + c.upTo(800*time.Millisecond)
	if len(v.group.voters()) == 1 { // there is no disk to compare with
		d += 250 * time.Millisecond
	}
	c.note("disk-slow", v.node)
	c.logf("  syncs take %v", d)
	c.directory.beginSilence(v.node)
	v.Machine().Disk().Slow(d)
}

func hangDisk(c *cluster, v victim) {
	c.directory.beginSilence(v.node)
	c.note("disk-stalled", v.node)
	v.Machine().Disk().Hang()
}

// restartBehind restarts a node that cannot catch up, so that it relays its clients and later takes them back.
func restartBehind(c *cluster, v victim) {
	v.kill()
	time.Sleep(300 * time.Millisecond)
	hangDisk(c, v)
	c.restart(v.node)
	c.clients.Attract(workload.Node{Addr: v.Addr, Shard: v.group.shard})
	time.Sleep(1500 * time.Millisecond)
}

// skewClock leaves all other clocks right, since expiry after a restart of all nodes depends on a majority of them.
func skewClock(c *cluster, v victim) {
	for _, n := range c.nodes() {
		n.Machine().SkewClock(0)
	}
	c.skewed = true
	c.note("clock-skew", v.node)
	v.Machine().SkewClock(pick(c.dice, -time.Hour, time.Hour))
}

func cutArchive(c *cluster, v victim) {
	for _, n := range pick(c.dice, []*node{v.node}, c.nodes()) {
		c.note("archive-failing", n)
		n.Machine().SetArchiveDown(true)
	}
}

// strandWorkers takes away a node at which workers wait, and demands that their calls take none of the later jobs.
func strandWorkers(c *cluster, v victim) {
	const workers = 20
	queue := fmt.Sprint("stranded:", time.Now().UnixMilli())
	push := []string{"ZADD", queue} // which may be repeated
	for i := range workers {
		conn, err := v.dial()
		c.must(err)
		defer conn.Close()
		c.must(conn.Send("BZPOPMIN", queue, "0"))
		push = append(push, "0", fmt.Sprint(i))
	}
	time.Sleep(500*time.Millisecond + c.upTo(3*time.Second))
	isolate(c, v)
	if c.oneIn(2) {
		v.kill() // which no other node notices
	}
	producer := pick(c.dice, without(c.home().nodes, v.node)...)
	c.await(func() error { return c.try(producer, push...) })
	time.Sleep(time.Second)
	if left, err := producer.call("ZCARD", queue); left != fmt.Sprint(workers) {
		c.must(fmt.Errorf("stranded workers have left %s of %d jobs (%v)", left, workers, err))
	}
}
