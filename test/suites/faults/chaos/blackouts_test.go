package chaos

import (
	"fmt"
	"slices"
	"strings"
)

// blackOutElection leaves nothing of a term but its votes. If those are lost too, checkElections finds the term again.
func blackOutElection(c *cluster, v victim) {
	c.blackOutAfter(func() {
		c.stretch(v.group)
		c.transferUntil(elected, v)
	})
}

// checkElections checks that no term was won twice.
func (c *cluster) checkElections() {
	for _, g := range c.groups {
		var terms []string
		for _, n := range g.nodes {
			for _, match := range elected.FindAllStringSubmatch(n.Output(), -1) {
				if slices.Contains(terms, match[1]) {
					c.must(fmt.Errorf("term %s of shard %d was won twice, once by %v", match[1], g.shard, n))
				}
				terms = append(terms, match[1])
			}
		}
	}
}

// blackOutSync cuts the power as soon as a command has promised that a write is synced.
func blackOutSync(c *cluster, _ victim) {
	g := c.home()
	n := pick(c.dice, g.nodes...)
	key := c.newKey(g, "synced")
	barrier := pick(c.dice, "WAIT 0 0", "WAITAOF 0 0 0", "CONFIG SET appendfsync always")
	var err error
	c.blackOutAfter(func() {
		for _, member := range g.nodes { // a sync must take longer than a reply that does not wait for it
			member.Machine().Disk().Slow(beat / 2)
		}
		err = n.callAll("SET "+key+" kept", barrier)
		c.logf("  %s at %v: error %v", barrier, n, err)
	})
	c.insist(g, "CONFIG", "SET", "appendfsync", "everysec")
	if value, readErr := n.call("GET", key); err == nil && readErr == nil && value != "kept" {
		c.must(fmt.Errorf("a write was lost after %s", barrier))
	}
}

// callAll runs commands on one connection until one fails.
func (n *node) callAll(commands ...string) error {
	conn, err := n.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	for _, command := range commands {
		if _, err := conn.Do(strings.Fields(command)...); err != nil {
			return err
		}
	}
	return nil
}
