package chaos

import (
	"fmt"
	"syscall"
	"time"

	"redoubt/fsm"
	"redoubt/internal/shard"
)

const (
	// stopLimit is the time that the manual asks for a graceful stop, plus the longest --stop-wait.
	stopLimit = 32 * time.Second
	// exitRemoved is the exit code of a node that must not be started again.
	exitRemoved = 3
)

// stop spares a node that is joining, which reports by its exit code that it has not joined.
func stop(_ *cluster, v victim) {
	if v.Running() && !v.stopped && v.incarnation != "" && !v.dataLost {
		v.stopped = true
		v.Signal(syscall.SIGTERM)
	}
}

// rollingRestart slows the disks down a little, so that each stage of a stop meets writes in flight.
func rollingRestart(c *cluster, v victim) {
	for _, n := range v.group.nodes {
		for _, member := range v.group.nodes {
			member.Machine().Disk().Slow(beat / 4)
		}
		end := c.clients.ExpectAnswers(n.Addr)
		time.Sleep(beat)
		stop(c, victim{node: n})
		n.AwaitExit(stopLimit)
		end()
		c.restart(n)
		c.settle()
	}
}

func transfer(c *cluster, v victim) { _ = c.try(v.node, "RAFT", "TRANSFER") }

func maintain(c *cluster, v victim) {
	commands := [][]string{
		{"RAFT", "SNAPSHOT"},
		{"RAFT", "VERIFY"},
		{"CLIENT", "KILL", "TYPE", pick(c.dice, "normal", "pubsub")},
		{"CLIENT", "PAUSE", "150", pick(c.dice, "WRITE", "ALL")},
	}
	if c.plan.archive {
		commands = append(commands, []string{"RAFT", "ARCHIVE", "BASE"})
	}
	if c.plan.everysec {
		commands = append(commands, []string{"CONFIG", "SET", "appendfsync", pick(c.dice, "always", "everysec")})
	}
	_ = c.try(v.node, pick(c.dice, commands...)...)
}

// moveSlots does not wait for the move, so that the next events overlap it.
func moveSlots(c *cluster, v victim) {
	if c.try(v.node, "SHARD", "BALANCE", "OFF") != nil {
		return
	}
	conn, err := v.dial()
	if err != nil {
		return
	}
	defer conn.Close()
	conn.Timeout = 20 * time.Millisecond
	first := c.IntN(fsm.Slots / 2)
	_, err = conn.Do("SHARD", "MOVE", fmt.Sprint(first), fmt.Sprint(first+fsm.Slots/2), fmt.Sprint(v.group.shard))
	c.logf("  half of the slots, from %d on: %v", first, err)
}

func addMember(c *cluster, v victim) { c.join(v.group, c.oneIn(3)) }

// removeMember also checks that the node cannot return on its directory.
func removeMember(c *cluster, v victim) {
	g := v.group
	g.nodes = without(g.nodes, v.node)
	c.directory.remove(v.node)
	if c.oneIn(2) {
		v.kill()
	}
	c.await(func() error {
		n := pick(c.dice, g.nodes...)
		if n.info("raft").number("raft_members") == len(g.nodes) {
			return nil
		}
		return c.try(n, "RAFT", "REMOVE", fmt.Sprint(v.ID))
	})
	if v.stopped {
		c.launch(v.node)
	}
	if code := v.AwaitExit(stopLimit); code != exitRemoved {
		c.must(fmt.Errorf("%v was removed, and has exited with %d", v.node, code))
	}
}

func changeRole(c *cluster, v victim) {
	change := "DEMOTE"
	if v.learner {
		change = "PROMOTE"
	}
	v.learner = !v.learner
	c.await(func() error {
		if (v.info("raft")["raft_role"] == "learner") == v.learner {
			return nil
		}
		return c.try(pick(c.dice, v.group.nodes...), "RAFT", change, fmt.Sprint(v.ID))
	})
}

func addShard(c *cluster, _ victim) {
	c.insist(c.home(), "SHARD", "BALANCE", "ON")
	c.foundGroup(min(len(c.home().voters()), 3), "--shard-of", c.home().addrs())
}

func removeShard(c *cluster, v victim) {
	for _, n := range v.group.nodes {
		c.directory.remove(n)
	}
	c.insist(c.home(), "SHARD", "REMOVE", fmt.Sprint(v.group.shard))
	c.await(func() error {
		view, err := c.home().nodes[0].shardView()
		if err == nil && view.Map.Shard(shard.ID(v.group.shard)) != nil {
			err = fmt.Errorf("shard %d is still listed", v.group.shard)
		}
		return err
	})
	c.groups = c.groups[:len(c.groups)-1]
	time.Sleep(c.upTo(time.Second))
	killGroup(c, v)
}
