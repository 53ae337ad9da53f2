//go:build e2e

package failpoints_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// life is the time to live of keys that must stay, in seconds.
const life = 5000

// timed is a cluster whose nodes may have wrong clocks.
type timed struct {
	t     *testing.T
	nodes []*process
}

func newTimed(t *testing.T, size int) *timed {
	t.Helper()
	return &timed{t: t, nodes: newFounders(t, size)}
}

// launch starts all nodes. The clocks of the wrong ones are ten days ahead.
func (c *timed) launch(wrong ...*process) {
	c.t.Helper()
	for _, p := range c.nodes {
		if slices.Contains(wrong, p) {
			p.launch("wall-clock=shift 240h")
		} else {
			p.launch()
		}
	}
	for _, p := range c.nodes {
		p.AwaitAnswer()
		nodetest.Eventually(c.t, "the log has its own time", func() bool { return p.field("version") >= 2 })
	}
}

func (c *timed) kill() {
	for _, p := range c.nodes {
		p.Kill()
	}
}

func (c *timed) leader() *process {
	c.t.Helper()
	var leader *process
	nodetest.Eventually(c.t, "a leader", func() bool {
		for _, p := range c.nodes {
			if p.Running() && p.field("leader") == p.ID {
				leader = p
			}
		}
		return leader != nil
	})
	return leader
}

// check checks on all running nodes that short locks end, that a key which was set at a time with a life of
// thousands of seconds has the rest of it, and that times of day are right.
func (c *timed) check(when, key string, set time.Time) {
	c.t.Helper()
	for _, p := range c.nodes {
		if !p.Running() {
			continue
		}
		lock := "lock" + when
		nodetest.Eventually(c.t, "a lock "+when, func() bool {
			return p.MustDo("SET", lock, "me", "NX", "PX", "200") == "OK"
		})
		nodetest.Eventually(c.t, "the lock ends "+when, func() bool { return p.MustDo("EXISTS", lock) == 0 })
		c.near("TTL "+when, p.MustDo("TTL", key), life-int(time.Since(set).Seconds()))
		c.near("EXPIRETIME "+when, p.MustDo("EXPIRETIME", key), int(set.Unix())+life)
		now := int(time.Now().Unix())
		c.near("TIME "+when, p.MustDo("TIME").([]any)[0], now)
		c.near("TIME in a script "+when, p.MustDo("EVAL", "return redis.call('TIME')", "0").([]any)[0], now)
		p.MustDo("SET", "dated", "v")
		p.MustDo("EXPIREAT", "dated", strconv.Itoa(now+life))
		c.near("TTL after EXPIREAT "+when, p.MustDo("TTL", "dated"), life)
	}
}

// near compares seconds. Busy machines take some between two calls, but far less than clocks are wrong.
func (c *timed) near(what string, got any, want int) {
	c.t.Helper()
	n, err := strconv.Atoi(fmt.Sprint(got))
	if err != nil || n < want-life/10 || n > want+life/10 {
		c.t.Fatalf("%s: %v, want about %d", what, got, want)
	}
}

func (p *process) skew() time.Duration {
	info, _ := p.MustDo("INFO", "raft").(string)
	found := regexp.MustCompile(`raft_clock_skew_ms:(-?\d+)`).FindStringSubmatch(info)
	if found == nil {
		p.T.Fatalf("no skew in %q", info)
	}
	ms, _ := strconv.Atoi(found[1])
	return time.Duration(ms) * time.Millisecond
}

// TestWrongClock lets the clock of the leader be ten days ahead for a while, and of a node while all of them
// start.
func TestWrongClock(t *testing.T) {
	t.Parallel()
	c := newTimed(t, 3)
	c.launch()
	set := time.Now()
	c.nodes[0].MustDo("SET", "kept", "v", "EX", strconv.Itoa(life))
	c.check("before", "kept", set)
	for _, shift := range []string{"shift 240h", "shift -240h"} {
		old := c.leader()
		old.arm("wall-clock", shift)
		nodetest.Eventually(t, "the node says that its clock is wrong", func() bool {
			return old.skew().Abs() > 200*time.Hour && old.logged("the clock of this node is wrong")
		})
		c.check("with "+shift, "kept", set)
		old.arm("wall-clock", "off")
		nodetest.Eventually(t, "the clock is right again", func() bool { return old.skew().Abs() < time.Hour })
		c.check("after "+shift, "kept", set)
		old.Kill()
		c.check("without the old leader", "kept", set)
		old.launch()
		old.AwaitAnswer()
	}

	c.nodes[0].MustDo("SET", "short", "v", "PX", "1000")
	down := time.Now()
	c.kill()
	nodetest.Eventually(t, "the key's time is over", func() bool { return time.Since(down) > time.Second })
	c.launch(c.nodes[1])
	for _, p := range c.nodes {
		if p.MustDo("EXISTS", "short") != 0 {
			t.Errorf("node %d does not count the time in which all nodes were down", p.ID)
		}
	}
	c.check("after a start with one wrong clock", "kept", set)
}

// TestStateFromTheFuture starts a cluster whose clocks were all ten days ahead. A lone node does so by itself.
func TestStateFromTheFuture(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		c := newTimed(t, size)
		c.launch(c.nodes...)
		set := time.Now()
		c.nodes[0].MustDo("SET", "kept", "v", "EX", strconv.Itoa(life))
		c.kill()
		c.launch()
		c.check("after the clocks were set", "kept", set)
		awaitLogged(t, "the log is ahead of the clocks", c.nodes...) // the first leader does, which may lead no longer
		c.kill()
		c.launch()
		c.check("after another start", "kept", set)
		c.kill()
	}
}

// TestLoneNodeTrustsItsClock starts a node whose clock says that ten days have passed.
func TestLoneNodeTrustsItsClock(t *testing.T) {
	t.Parallel()
	c := newTimed(t, 1)
	c.launch()
	p := c.nodes[0]
	p.MustDo("SET", "k", "v", "EX", strconv.Itoa(life))
	p.Kill()
	c.launch(p)
	if p.MustDo("EXISTS", "k") != 0 {
		t.Error("the key has outlived the time of its clock")
	}
	awaitLogged(t, "according to the clocks there was no leader for long", p)
}

// TestFirstVersionLeavesTheFuture lets the clock of a leader be ahead for a moment while the cluster's version is
// 1, because one member caps it. That moves the time of the log. Without the cap the version rises, and keys expire
// again.
func TestFirstVersionLeavesTheFuture(t *testing.T) {
	t.Parallel()
	c := newTimed(t, 3)
	capping := c.nodes[2]
	uncapped := capping.Args
	capping.Args = append(slices.Clone(uncapped), "--max-cluster-version", "1")
	for _, p := range c.nodes {
		p.launch()
	}
	leader := c.leader()
	setClocks := func(action string) { // any node may lead when the write is logged
		for _, p := range c.nodes {
			p.arm("wall-clock", action)
		}
	}
	setClocks("shift 240h")
	set := time.Now()
	leader.MustDo("SET", "kept", "v", "EX", strconv.Itoa(life))
	setClocks("off")
	leader.MustDo("SET", "lock", "v", "PX", "1")
	if version := leader.field("version"); version != 1 {
		t.Fatalf("the cluster is at version %d already", version)
	}
	if leader.MustDo("PTTL", "lock") != 1 {
		t.Error("the time of the log was not moved: this test misses the fault")
	}
	capping.Stop()
	capping.Args = uncapped
	capping.launch()
	capping.AwaitCaughtUp()
	nodetest.Eventually(t, "the log has its own time", func() bool { return capping.field("version") >= 2 })
	nodetest.Eventually(t, "the lock ends", func() bool { return capping.MustDo("EXISTS", "lock") == 0 })
	c.check("after the upgrade", "kept", set)
}

// TestFirstWriteOfACluster sends a write before there is a leader. It must not be executed by the rules of version 1,
// under which the leader's clock would end the key.
func TestFirstWriteOfACluster(t *testing.T) {
	t.Parallel()
	c := newTimed(t, 3)
	for _, p := range c.nodes {
		p.Args = append(p.Args, "--request-timeout", "20s") // a busy machine must not make a founder look absent
		p.launch()
	}
	first := c.nodes[0]
	first.AwaitAnswer()
	set := time.Now()
	first.MustDo("SET", "kept", "v", "EX", strconv.Itoa(life))
	if version := first.field("version"); version < 2 {
		t.Errorf("the first write was answered at version %d", version)
	}
	c.leader().arm("wall-clock", "shift 240h")
	c.check("after the first write", "kept", set)
}
