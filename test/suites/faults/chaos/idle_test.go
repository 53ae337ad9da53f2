package chaos

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// The checks in this file follow the workloads, which would either hide their symptoms or not survive them.

// expect repeats a command until it succeeds, and checks its reply.
func (c *cluster) expect(n *node, want string, args ...string) {
	c.await(func() error {
		got, err := n.call(args...)
		if err == nil && got != want {
			c.must(fmt.Errorf("%.40q at %v returns %.40q (%d bytes), want %.40q (%d bytes)",
				args, n, got, len(got), want, len(want)))
		}
		return err
	})
}

// checkIdleWrites checks that writes which change nothing bypass the log. It allows for the nodes' own entries.
func (c *cluster) checkIdleWrites() {
	const calls = 12
	n := pick(c.dice, c.home().voters()...)
	write := pick(c.dice, "LPOP idle", "DEL idle", "LMOVE idle idle LEFT LEFT", "EVAL redis.call('DEL',KEYS[1]) 1 idle")
	c.await(func() error {
		before := c.appliedAt(n)
		err := n.callAll(slices.Repeat([]string{write}, calls)...)
		if c.appliedAt(n)-before >= calls {
			return fmt.Errorf("%v logs writes that change nothing: %s", n, write)
		}
		return err
	})
}

// checkJoinedTransactions pipelines transactions behind one that has a conflict. They may share a commit while no
// client is blocked, but not its fate.
func (c *cluster) checkJoinedTransactions() {
	const transactions = 3
	n, key := pick(c.dice, c.home().voters()...), c.newKey(c.home(), "joined")
	conn, err := n.dial()
	c.must(err)
	defer conn.Close()
	c.expect(n, "OK", "SET", key, "0") // a conflict on an absent key is found before the log
	_, err = conn.Do("WATCH", key)
	c.must(err)
	c.expect(n, "OK", "SET", key, "1")
	commands := [][]byte{nodetest.Command("MULTI"), nodetest.Command("INCR", key), nodetest.Command("EXEC")}
	_, err = conn.Write(slices.Repeat(slices.Concat(commands...), transactions))
	c.must(err)
	for range transactions * len(commands) {
		_, err = conn.Receive()
		c.must(err)
	}
	c.expect(n, fmt.Sprint(transactions), "GET", key)
}

// checkLongString writes a value that is logged and stored without being copied, and that takes a round of its own.
func (c *cluster) checkLongString() {
	if c.sizer.unitBytes() > 0 || c.capacity() == smallVolume || !c.oneIn(3) {
		return
	}
	value := strings.Repeat(harness.Incompressible(c.seed, kb+1), pick(c.dice, kb, 2*kb))
	c.expect(pick(c.dice, c.home().voters()...), "OK", "SET", "long", value, "EX", "86400")
	for _, n := range c.home().nodes {
		c.expect(n, value, "GET", "long")
	}
	c.insist(c.home(), "DEL", "long")
}

// checkSkippedUsers hides the deletion of a user in a snapshot. Any request would make the node notice that its users
// are outdated, so the user's connection must end without one.
func (c *cluster) checkSkippedUsers() {
	g := c.home()
	if !truncatesLog(c, victim{group: g}) || !c.oneIn(2) {
		return
	}
	leader := g.leader()
	n := pick(c.dice, without(g.nodes, leader)...)
	c.expect(n, "OK", "ACL", "SETUSER", "skipped", "on", ">password", "+ping")
	conn, err := n.dial()
	c.must(err)
	defer conn.Close()
	_, err = conn.Do("AUTH", "skipped", "password")
	c.must(err)

	c.disturbAround(sever, n)
	c.insist(&group{nodes: without(g.voters(), n)}, "ACL", "DELUSER", "skipped")
	c.outgrowLog(g, leader)
	_ = c.try(leader, "RAFT", "SNAPSHOT")
	c.repair()
	c.await(func() error {
		if _, err := conn.Do("PING"); err == nil {
			return fmt.Errorf("%v serves a deleted user", n)
		}
		return nil
	})
	c.endOutage()
}

// checkFlush requires FLUSHALL to remove all earlier keys and no later one, also on a node that crashes after it.
func (c *cluster) checkFlush() {
	g := c.home()
	c.await(func() error {
		return pick(c.dice, g.voters()...).callAll("SET flushed old", "FLUSHALL", "APPEND flushed new")
	})
	if c.oneIn(3) {
		time.Sleep(c.upTo(time.Second))
		crash(c, victim{node: pick(c.dice, g.nodes...)})
		c.settle()
	}
	for _, n := range c.nodes() {
		c.expect(n, "new", "GET", "flushed")
	}
	c.await(func() error {
		left, err := pick(c.dice, c.nodes()...).content()
		if err == nil && len(left) != 1 {
			return fmt.Errorf("FLUSHALL and one write have left %d keys", len(left))
		}
		return err
	})
}
