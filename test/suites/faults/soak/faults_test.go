//go:build e2e

package soak_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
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

func (c *cluster) shuffledFaults() []fault {
	all := []fault{
		{"a node is killed", func(c *cluster) {
			m := c.victims()[0]
			m.Kill()
			c.hold()
			m.Launch()
		}},
		{"a majority is killed, or all nodes if none is spared", func(c *cluster) {
			victims := c.victims()
			for _, m := range victims {
				m.End(syscall.SIGKILL)
			}
			for _, m := range victims {
				<-m.Exited
				m.Launch()
			}
		}},
		{"the nodes restart in turn", func(c *cluster) {
			for _, m := range c.victims() {
				m.Terminate()
				m.Launch()
				m.AwaitAnswer()
			}
		}},
		{"the leader hands over", func(c *cluster) {
			nodetest.Eventually(c.t, "RAFT TRANSFER", func() bool {
				_, err := c.any().Do("RAFT", "TRANSFER")
				return err == nil
			})
		}},
		{"the leader's clock jumps", func(c *cluster) { c.shiftClock(c.leader()) }},
		{"a clock jumps", func(c *cluster) { c.shiftClock(c.any()) }},
		{"the name server is slow while a node restarts", (*cluster).slowNames},
		{"a disk is nearly full", func(c *cluster) { c.crowdDisks(c.any()) }},
		{"all disks are nearly full", func(c *cluster) { c.crowdDisks(c.members...) }},
		{"a disk is full to the last byte", (*cluster).fillDisk},
		{"another machine takes the place of a member", (*cluster).exchange},
	}
	for _, f := range c.net.Faults() {
		all = append(all, fault{f.Name, func(c *cluster) {
			_, heal := c.net.Begin(f, c.rnd, c.leader().number)
			c.hold()
			heal()
		}})
	}
	c.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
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
	m := c.victims()[0]
	m.Kill()
	m.Launch()
	m.AwaitAnswer()
	c.hold()
}

// fillDisk takes the last byte of a disk, and whatever its node frees. The node may exit, but must recover.
func (c *cluster) fillDisk() {
	m := c.victims()[0]
	m.ExpectExit()
	nodetest.Eventually(c.t, "the node runs out of space", func() bool {
		m.addBallast(0)
		info, _ := m.Do("INFO", "raft")
		return !m.Running() || strings.Contains(fmt.Sprint(info), "raft_node_space:none")
	})
	c.hold()
	m.dropBallast()
	nodetest.Eventually(c.t, "the node recovers from its full disk", func() bool {
		if !m.Running() {
			m.Launch()
			m.ExpectExit()
		}
		return m.write() == nil
	})
	m.Revive()
}

// crowdDisks leaves members less than their reserves until they reject writes or, if they are a minority, for a while.
func (c *cluster) crowdDisks(members ...*machine) {
	nodetest.Eventually(c.t, "writes are rejected", func() bool {
		for _, m := range members {
			m.addBallast(reserveBytes * 3 / 4)
		}
		return len(members) == 1 || strings.HasPrefix(fmt.Sprint(members[0].write()), "MISCONF")
	})
	c.hold()
	for _, m := range members {
		m.dropBallast()
	}
}

func (m *machine) ballast() string { return filepath.Join(m.Dir, "ballast") }

// addBallast leaves at most free bytes on the disk.
func (m *machine) addBallast(free int) {
	file, err := os.OpenFile(m.ballast(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(m.T, err)
	defer file.Close()
	if _, err := file.Write(make([]byte, max(0, m.freeBytes()-free))); !errors.Is(err, syscall.ENOSPC) {
		must(m.T, err)
	}
}

func (m *machine) dropBallast() { must(m.T, os.Remove(m.ballast())) }

// exchange lets the spare machine join, and removes another member, whose machine becomes the spare one.
func (c *cluster) exchange() {
	c.t.Helper()
	m := c.spare
	m.Args = append(slices.Clone(m.args), "--raft-listen", partition.Host(m.number)+":8000",
		"--raft-advertise", m.name()+":8000", "--join", c.any().Addr)
	m.Launch()
	nodetest.Eventually(c.t, fmt.Sprintf("machine %d has a vote", m.number), func() bool {
		role := m.RaftField("role")
		return role == "follower" || role == "leader"
	})
	old := c.victims()[0]
	id := old.RaftField("id")
	c.mu.Lock()
	c.members[slices.Index(c.members, old)], c.spare = m, old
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
