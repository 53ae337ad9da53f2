//go:build e2e

package unattended_test

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/suites/faults/chaos/workload"
)

func (n *node) addr() string { return n.ip.Load().String() + ":6379" }

// addresses returns the nodes for the clients.
func (c *cluster) addresses() (nodes []workload.Node) {
	for _, n := range c.nodes {
		nodes = append(nodes, workload.Node{Addr: n.addr(), Shard: 1})
	}
	return nodes
}

// dial connects to the present address of a node. The timeouts are short, because an abandoned address never answers.
func (n *node) dial() (*nodetest.Conn, error) {
	socket, err := net.DialTimeout("tcp", n.addr(), 500*time.Millisecond)
	if err != nil {
		return nil, err
	}
	conn := nodetest.NewConn(socket)
	conn.Timeout = 2 * time.Second
	if _, err := conn.Do("AUTH", password); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (n *node) do(args ...string) (any, error) {
	conn, err := n.dial()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", n.name, err)
	}
	defer conn.Close()
	return conn.Do(args...)
}

// fields is the reply to RAFT STATUS, or a member in the reply to RAFT NODES.
type fields map[string]string

func fieldsOf(reply any) fields {
	f := fields{}
	for list, _ := reply.([]any); len(list) >= 2; list = list[2:] {
		f[fmt.Sprint(list[0])] = fmt.Sprint(list[1])
	}
	return f
}

func (f fields) number(name string) int {
	number, _ := strconv.Atoi(f[name])
	return number
}

// await repeats an attempt until it succeeds, and otherwise ends the test with its last error.
func (c *cluster) await(what string, attempt func() error) {
	c.t.Helper()
	deadline := time.Now().Add(2 * nodetest.Patience)
	for err := attempt(); err != nil; err = attempt() {
		if time.Now().After(deadline) {
			c.t.Fatalf("gave up waiting until %s: %v", what, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// awaitVoters waits until all nodes vote and have applied a new write, and returns their RAFT STATUS. Without that
// write, the nodes might report what was true before a fault.
func (c *cluster) awaitVoters() []fields {
	c.t.Helper()
	index := 0
	for _, n := range c.nodes {
		c.await(n.name+" takes a write", func() error {
			if _, err := n.do("SET", "probe", n.name); err != nil {
				return err
			}
			status, err := n.do("RAFT", "STATUS")
			index = max(index, fieldsOf(status).number("commit"))
			return err
		})
	}
	var statuses []fields
	c.await("three voters are back", func() (err error) {
		statuses, err = c.voters(index)
		return err
	})
	for _, status := range statuses {
		c.id = cmp.Or(c.id, status["cluster"])
		if status["cluster"] != c.id {
			c.t.Fatalf("node %s belongs to cluster %s instead of %s", status["id"], status["cluster"], c.id)
		}
	}
	return statuses
}

// voters returns the statuses of the nodes if each is a voter that has the log up to an index, and the leader agrees.
func (c *cluster) voters(index int) ([]fields, error) {
	var statuses []fields
	var leader *node
	for _, n := range c.nodes {
		reply, err := n.do("RAFT", "STATUS")
		if err != nil {
			return nil, err
		}
		status := fieldsOf(reply)
		if status["role"] == "leader" {
			leader = n
		}
		if status.number("id") != n.id || status.number("applied") < index ||
			(leader != n && status["role"] != "follower") {
			return nil, fmt.Errorf("%s has the status %v", n.name, status)
		}
		statuses = append(statuses, status)
	}
	if leader == nil {
		return nil, errors.New("no node leads")
	}
	reply, err := leader.do("RAFT", "NODES")
	members, _ := reply.([]any)
	if len(members) != len(c.nodes) {
		return nil, cmp.Or(err, fmt.Errorf("the leader has the members %v", reply))
	}
	for i, member := range members {
		m := fieldsOf(member)
		isVoter := m["role"] == "voter" || m["role"] == "leader"
		if !isVoter || m["active"] != "1" || m["corrupt"] != "0" || m.number("match") < index ||
			m["incarnation"] != statuses[i]["incarnation"] {
			return nil, fmt.Errorf("the leader has the member %v", m)
		}
	}
	return statuses, nil
}

// awaitArchive waits until the archive has a base and all writes, without a gap.
func (c *cluster) awaitArchive() {
	c.t.Helper()
	c.await("the archive is complete", func() error {
		var all error
		for _, n := range c.nodes {
			info, err := n.do("INFO", "archive")
			has := func(field string) bool { return strings.Contains(fmt.Sprint(info), "archive_"+field+"\r\n") }
			if has("state:shipping") && has("gaps:0") && has("pending_bytes:0") && !has("base_index:0") {
				return nil
			}
			all = errors.Join(all, cmp.Or(err, fmt.Errorf("%s: %q", n.name, info)))
		}
		return all
	})
}
