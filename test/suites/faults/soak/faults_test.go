//go:build e2e

package soak_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/partition"
)

// fault is something that happens in production. Function do returns when it is over.
type fault struct {
	name string
	do   func(*cluster)
}

func faults(c *cluster) []fault {
	all := []fault{
		{"a node is killed", func(c *cluster) {
			m := c.any()
			m.Kill()
			c.hold()
			m.Launch()
		}},
		{"all nodes are killed", func(c *cluster) {
			for _, m := range c.members {
				m.End(syscall.SIGKILL)
			}
			for _, m := range c.members {
				<-m.Exited
				m.Launch()
			}
		}},
		{"each node is restarted", func(c *cluster) {
			for _, m := range c.members {
				m.Terminate()
				m.Launch()
				m.AwaitAnswer()
			}
		}},
		{"the leader hands over", func(c *cluster) { _, _ = c.any().Do("RAFT", "TRANSFER") }},
		{"the leader's clock jumps", func(c *cluster) { c.shiftClock(c.leader()) }},
		{"a clock jumps", func(c *cluster) { c.shiftClock(c.any()) }},
		{"the name server is slow while a node restarts", (*cluster).slowNames},
		{"a disk is nearly full", (*cluster).fillDisk},
		{"another machine takes the place of a member", (*cluster).exchange},
	}
	for _, f := range c.net.Faults() {
		all = append(all, fault{f.Name, func(c *cluster) {
			_, heal := c.net.Begin(f, c.rnd, c.leader().number)
			c.hold()
			heal()
		}})
	}
	return all
}

// hold waits for a time that is often longer than an election.
func (c *cluster) hold() { time.Sleep(time.Duration(500+c.rnd.Intn(3000)) * time.Millisecond) }

func (c *cluster) shiftClock(m *machine) {
	c.t.Helper()
	by := []time.Duration{time.Minute, time.Hour, 240 * time.Hour}[c.rnd.Intn(3)]
	if c.rnd.Intn(2) == 0 {
		by = -by
	}
	for _, action := range [][]string{{"shift", by.String()}, {"off"}} {
		if _, err := m.Do(append([]string{"DEBUG", "FAILPOINT", "wall-clock"}, action...)...); err != nil {
			c.t.Errorf("machine %d: its clock can't be set: %v", m.number, err)
		}
		c.hold()
	}
}

func (c *cluster) slowNames() {
	c.names.Delay(3 * time.Second)
	defer c.names.Delay(0)
	m := c.any()
	m.Kill()
	m.Launch()
	m.AwaitAnswer()
	c.hold()
}

// fillDisk leaves a member less than its reserve.
func (c *cluster) fillDisk() {
	m := c.any()
	ballast := filepath.Join(m.Dir, "ballast")
	free, err := strconv.Atoi(strings.Fields(run(c.t, "df", "--output=avail", "-m", m.Dir))[1])
	if err != nil {
		c.t.Fatal(err)
	}
	if free > 100 {
		run(c.t, "fallocate", "--length", fmt.Sprint(free-100, "MiB"), ballast)
	}
	c.hold()
	run(c.t, "rm", "--force", ballast)
}

// exchange lets the spare machine join, and removes another member, whose machine becomes the spare one.
func (c *cluster) exchange() {
	c.t.Helper()
	m := c.spare
	m.Args = append(slices.Clone(m.args), "--raft-listen", partition.Host(m.number)+":8000", "--raft-advertise",
		m.name()+":8000",
		"--join", c.any().Addr)
	m.Launch()
	nodetest.Eventually(c.t, fmt.Sprintf("machine %d has a vote", m.number), func() bool {
		role := m.RaftField("role")
		return role == "follower" || role == "leader"
	})
	i := c.rnd.Intn(len(c.members))
	old := c.members[i]
	id := old.RaftField("id")
	c.mu.Lock()
	c.members[i], c.spare = m, old
	c.mu.Unlock()
	old.ExpectExit()
	nodetest.Eventually(c.t, "RAFT REMOVE "+id, func() bool {
		_, err := m.Do("RAFT", "REMOVE", id)
		return err == nil
	})
	if code := old.AwaitExit(nodetest.Patience); code != removedCode {
		c.t.Errorf("the removed machine %d exits with %d", old.number, code)
	}
	old.unmountDisk()
	old.mountDisk()
}
