package chaos

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/suites/faults/chaos/workload"
)

// cluster is the deployment of one seed. Only the goroutine of the test uses it.
type cluster struct {
	dice
	t          *testing.T
	seed       uint64
	plan       plan
	sizer      sizer
	dir        string
	flags      []string // of all nodes
	groups     []*group // the home comes first
	lastShard  int
	halfOpened time.Time // when connections were last left half-open
	created    []*node   // includes those that were removed
	directory  directory
	clients    *workload.Set
	faults     []fault
	skewed     bool // a clock has been wrong
	mayHalt    bool // old copies have undone a write
	settled    bool // nothing has happened since the cluster was last found healthy
}

// group is the Raft group of one shard.
type group struct {
	shard      int
	nodes      []*node
	founders   []*node // includes those that were removed
	clusterID  string
	mayHaveGap bool // a full disk, or a blackout under everysec, may have taken entries that were not archived
}

func (g *group) voters() []*node {
	return slices.DeleteFunc(slices.Clone(g.nodes), func(n *node) bool { return n.learner })
}

// leader returns the node that claims the highest term, or any node if there is none.
func (g *group) leader() *node {
	leader := g.nodes[0]
	term := 0
	for _, n := range g.nodes {
		if raft := n.info("raft"); raft["raft_role"] == "leader" && raft.number("raft_term") > term {
			leader = n
			term = raft.number("raft_term")
		}
	}
	return leader
}

func (g *group) addrs() string {
	var addrs []string
	for _, n := range g.nodes {
		addrs = append(addrs, n.Addr)
	}
	return strings.Join(addrs, ",")
}

func without(nodes []*node, excluded ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return slices.Contains(excluded, n) })
}

func newCluster(t *testing.T, seed uint64) *cluster {
	c := &cluster{dice: newDice(seed, 0), t: t, seed: seed, dir: t.TempDir()}
	c.plan = newPlan(c.dice)
	c.sizer = newSizer(seed)
	c.flags = c.plan.commonFlags(t, c.dir)
	c.logf("seed %d: %+v", seed, c.plan)
	return c
}

const timeOfDay = "15:04:05.000"

// logf adds a line to the schedule.
func (c *cluster) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Log(time.Now().Format(timeOfDay), fmt.Sprintf(format, args...))
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.logf("FAILED: %v", err)
		c.t.FailNow()
	}
}

// await polls until check returns nil.
func (c *cluster) await(check func() error) {
	c.t.Helper()
	begun := time.Now()
	for err := check(); err != nil; err = check() {
		if time.Since(begun) > nodetest.Patience {
			c.must(fmt.Errorf("after %v: %w", nodetest.Patience, err))
		}
		time.Sleep(100*time.Millisecond + time.Since(begun)/8)
	}
}

func (c *cluster) home() *group { return c.groups[0] }

func (c *cluster) nodes() (all []*node) {
	for _, g := range c.groups {
		all = append(all, g.nodes...)
	}
	return all
}

// found starts the cluster of the plan, and waits until it is healthy.
func (c *cluster) found() {
	c.foundGroup(c.plan.voters[0], c.plan.homeFlags()...)
	c.settle()
	for _, voters := range c.plan.voters[1:] {
		c.foundGroup(voters, "--shard-of", c.home().addrs())
		c.settle()
	}
	if c.plan.learner {
		c.join(pick(c.dice, c.groups...), true)
		c.settle()
	}
}

// foundGroup starts founders in any order, and may interrupt one of them.
func (c *cluster) foundGroup(voters int, flags ...string) {
	c.lastShard++
	g := &group{shard: c.lastShard}
	c.groups = append(c.groups, g)
	var list []string
	for id := 1; id <= voters; id++ {
		list = append(list, fmt.Sprintf("%d=%s", id, c.newNode(g, flags...).raftAddr))
	}
	g.founders = slices.Clone(g.nodes)
	for _, i := range c.Perm(voters) {
		n := g.nodes[i]
		n.flags = append(n.flags, "--id", fmt.Sprint(i+1), "--cluster", strings.Join(list, ","))
		c.launch(n)
		time.Sleep(c.upTo(300 * time.Millisecond))
	}
	if c.oneIn(4) {
		n := pick(c.dice, g.nodes...)
		c.logf("kill %v during the founding", n)
		n.kill()
	}
}

func (c *cluster) join(g *group, learner bool) {
	n := c.newNode(g, "--join", g.addrs(), fmt.Sprint("--learner=", learner))
	n.learner = learner
	c.launch(n)
}

func (c *cluster) newNode(g *group, flags ...string) *node {
	number := len(c.created) + 1
	ip := fmt.Sprintf("10.0.%d.%d", g.shard, number)
	host := ip
	if c.plan.hostNames {
		host = fmt.Sprintf("node-%d.test", number)
		scenario.Network().SetName(host, ip)
	}
	n := &node{
		Process:  nodetest.NewProcess(c.t, "", number, ip+":6379"),
		ip:       ip,
		raftAddr: host + ":16379",
		password: c.plan.password,
		syncTime: pick[time.Duration](c.dice, 0, 1, 1, 5) * time.Millisecond,
	}
	n.flags = slices.Concat(n.Args, c.flags, flags, []string{"--raft-listen", n.raftAddr})
	scenario.DiskOf(n.Process).SetCapacity(n.Dir, c.capacity())
	n.repairDisk()
	g.nodes = append(g.nodes, n)
	c.created = append(c.created, n)
	c.directory.add(n, g.shard)
	return n
}

// launch starts a node with new settings.
func (c *cluster) launch(n *node) {
	settings := nodeFlags(c.dice)
	loops := !c.oneIn(4)
	c.logf("start %v: event loops %v, %s", n, loops, strings.Join(settings, " "))
	c.settled = false
	n.stopped = false
	n.Args = slices.Concat(settings, n.flags)
	n.Machine().SetEventLoops(loops)
	c.resize(n)
	n.Launch()
}

// try sends a command of the operator, which may fail amid faults.
func (c *cluster) try(n *node, args ...string) error {
	reply, err := n.call(args...)
	c.logf("%s at %v: %.60s, error %v", strings.Join(args, " "), n, reply, err)
	return err
}

// insist repeats a command at the nodes of a group until it succeeds.
func (c *cluster) insist(g *group, args ...string) {
	c.await(func() error { return c.try(pick(c.dice, g.nodes...), args...) })
}
