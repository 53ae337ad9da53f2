package chaos

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"redoubt/internal/shard"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// repair ends all faults of links, disks and archives, and starts the nodes that are down.
func (c *cluster) repair() {
	c.logf("repair")
	c.faults = nil
	scenario.Network().Heal()
	for _, n := range c.nodes() {
		n.repairDisk()
		n.Machine().SetArchiveDown(false)
		n.Machine().SkewClock(0)
	}
	c.supervise()
}

var (
	replaceAdvice = regexp.MustCompile(`send (RAFT REPLACE \d+ [0-9a-f]{16})`)
	removeAdvice  = regexp.MustCompile(`remove it first \((RAFT REMOVE \d+)`)
)

// supervise restarts nodes, and follows the advice in their messages.
func (c *cluster) supervise() {
	for _, g := range c.groups {
		for _, n := range g.nodes {
			if n.dataLost && !c.plan.selfHeal {
				c.followAdvice(g, n)
			}
			if !n.Running() {
				c.restart(n)
			}
		}
	}
}

func (c *cluster) followAdvice(g *group, n *node) {
	advice := removeAdvice
	if slices.Contains(g.founders, n) {
		advice = replaceAdvice
	}
	if match := advice.FindStringSubmatch(n.LastOutput()); match != nil {
		_ = c.try(pick(c.dice, without(g.nodes, n)...), strings.Fields(match[1])...) // the node asks again
	}
}

// restart starts a node that has ended, which it must not have done without a cause.
func (c *cluster) restart(n *node) {
	switch output := n.LastOutput(); {
	case n.stopped && n.ExitCode <= 0:
	case n.dataLost && strings.Contains(output, "this is a copy of the data directory"):
		c.logf("delete the copy at %v", n)
		n.DropVolume()
	case n.dataLost && !c.plan.selfHeal && replaceAdvice.MatchString(output):
	default:
		c.must(fmt.Errorf("%v has exited with %d:\n%s", n, n.ExitCode, nodetest.Tail(output, 1000)))
	}
	c.launch(n)
}

// settle waits until the cluster is healthy, and checks that exactly those nodes were replaced that had lost data.
func (c *cluster) settle() {
	if c.settled {
		return
	}
	states := make(map[*node]info)
	c.await(func() error {
		c.supervise()
		for _, g := range c.groups {
			if err := g.checkHealth(states); err != nil {
				return err
			}
		}
		return c.checkShards()
	})
	for _, g := range c.groups {
		for _, n := range g.nodes {
			c.must(g.noteIdentity(n, states[n]))
		}
	}
	c.directory.endSilences()
	c.settled = true
	c.logf("healthy")
}

// stalenessMax is the lag, in milliseconds, up to which a node counts as up to date.
const stalenessMax = 500

// checkHealth returns an error unless all members have their roles, and keep up with one leader.
func (g *group) checkHealth(states map[*node]info) error {
	for _, n := range g.nodes {
		s := n.info("raft", "persistence")
		states[n] = s
		staleness := s.number("raft_staleness_ms")
		switch {
		case n.stopped, s["loading"] != "0", staleness < 0, staleness > stalenessMax:
			return fmt.Errorf("%v is not up to date: %v", n, s)
		case s.number("raft_leader_id") <= 0, s["raft_term"] != states[g.nodes[0]]["raft_term"]:
			return fmt.Errorf("%v does not follow the leader: %v", n, s)
		case s["raft_corrupt"] != "0", s["raft_space"] != "ok", s["raft_node_space"] != "ok":
			return fmt.Errorf("%v is corrupt or full: %v", n, s)
		case s.number("raft_members") != len(g.nodes), (s["raft_role"] == "learner") != n.learner:
			return fmt.Errorf("%v has the wrong members or role: %v", n, s)
		case s["raft_version"] != s["raft_version_max"]:
			return fmt.Errorf("%v is not at the newest cluster version: %v", n, s)
		case n.dataLost && s["raft_incarnation"] == n.incarnation:
			return fmt.Errorf("%v has lost data, and kept its incarnation", n)
		}
	}
	// A write on each disk shows that entries flow, which heartbeats do not.
	if reply, err := g.nodes[0].call("WAIT", fmt.Sprint(len(g.nodes)-1), "500"); reply != fmt.Sprint(len(g.nodes)-1) {
		return fmt.Errorf("WAIT at %v returns %s, %v", g.nodes[0], reply, err)
	}
	return nil
}

func (g *group) noteIdentity(n *node, s info) error {
	if g.clusterID != "" && g.clusterID != s["raft_cluster_id"] {
		return fmt.Errorf("%v has left cluster %s for %s", n, g.clusterID, s["raft_cluster_id"])
	}
	if n.incarnation != "" && n.incarnation != s["raft_incarnation"] && !n.dataLost {
		return fmt.Errorf("%v has given up a sound directory", n)
	}
	g.clusterID = s["raft_cluster_id"]
	n.incarnation = s["raft_incarnation"]
	n.ID = s.number("raft_node_id")
	n.dataLost = false
	return nil
}

func (n *node) shardView() (v shard.View, err error) {
	reply, err := n.call("RAFT", "SHARD")
	if err == nil {
		err = json.Unmarshal([]byte(reply), &v)
	}
	if err != nil || v.Record == nil {
		return v, fmt.Errorf("%v is no shard: %v", n, err)
	}
	return v, nil
}

// checkShards returns an error unless all nodes reach all shards, and no slots are moving.
func (c *cluster) checkShards() error {
	if !c.plan.sharded {
		return nil
	}
	for _, n := range c.nodes() {
		v, err := n.shardView()
		switch {
		case err != nil:
			return err
		case len(v.Map.Shards) != len(c.groups), v.Map.Move != nil, v.Map.Order != nil,
			slices.ContainsFunc(v.Map.Shards, func(s shard.Shard) bool { return s.Joining || s.Draining }):
			return fmt.Errorf("the map of %v is changing: %+v", n, v.Map)
		case slices.ContainsFunc(v.Reports, func(r shard.Report) bool { return !r.Up }):
			return fmt.Errorf("%v does not reach all shards: %+v", n, v.Reports)
		}
	}
	return nil
}

// shardLag is how long a new shard delays PUBLISH, and how long a trunk to a former process may go unnoticed.
const shardLag = 3 * time.Second

// keepAliveLag is how long an idle half-open connection between members may go unnoticed.
const keepAliveLag = 16 * time.Second

// awaitCalm keeps priorities and the balancer from disturbing the cluster, and waits until it is healthy.
func (c *cluster) awaitCalm() {
	for _, n := range c.nodes() {
		c.await(func() error {
			_, err := n.call("CONFIG", "SET", "leader-priority", "0")
			return err
		})
	}
	if c.plan.sharded {
		c.insist(c.home(), "SHARD", "BALANCE", "OFF")
	}
	time.Sleep(time.Until(c.halfOpened.Add(keepAliveLag)))
	if len(c.groups) > 1 {
		time.Sleep(shardLag)
	}
	time.Sleep(200 * time.Millisecond)
	c.settled = false
	c.settle()
}
