package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/test/bench/load"
	"redoubt/test/internal/delay"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// cluster is a set of Redoubt nodes. Some of them may be stopped.
type cluster struct {
	b       *bench
	dir     string
	nodes   []*node
	flags   []string
	program string
	proxies []net.Listener
}

// node is a member of a cluster. It keeps its addresses and its data when its process ends.
type node struct {
	*process
	id       int
	addr     string
	raftAddr string
	peerAddr string // where the others reach raftAddr
	dir      string
}

// startCluster starts n nodes and returns when each of them accepts writes.
func (b *bench) startCluster(n int, flags ...string) (*cluster, error) {
	c, err := b.newCluster(n, flags...)
	if err != nil {
		return nil, err
	}
	if err = c.start(); err != nil {
		c.close()
	}
	return c, err
}

// start starts all nodes and returns when each of them accepts writes.
func (c *cluster) start() error {
	err := c.launch()
	for _, nd := range c.nodes {
		if err == nil {
			err = c.ready(nd)
		}
	}
	return err
}

// moveAway makes the others reach some nodes, which have not started, through a delay.Proxy.
func (c *cluster) moveAway(delayOf func(hello []byte) time.Duration, nodes ...*node) error {
	for _, nd := range nodes {
		// After a failed handshake, a node would bypass the proxy: see docs/internals/design/membership.md#restarts.
		proxy, err := delay.Proxy(nd.raftAddr, readyTimeout, delayOf)
		if err != nil {
			return err
		}
		c.proxies = append(c.proxies, proxy)
		nd.peerAddr = proxy.Addr().String()
	}
	return nil
}

// checkProxies returns an error if a node reaches another without its proxy.
func (c *cluster) checkProxies() error {
	for _, from := range c.nodes {
		reply, err := from.do("RAFT NODES")
		if err != nil {
			return err
		}
		members, _ := reply.([]any)
		for _, member := range members {
			at := fields(member)["reached_at"]
			if slices.ContainsFunc(c.nodes, func(to *node) bool { return at == to.raftAddr }) {
				return fmt.Errorf("node %d bypasses the proxy of %v", from.id, at)
			}
		}
	}
	return nil
}

// always gives all connections of a proxy the same delay.
func always(d time.Duration) func([]byte) time.Duration {
	return func([]byte) time.Duration { return d }
}

// processes returns the processes of all nodes.
func (c *cluster) processes() (list []*process) {
	for _, nd := range c.nodes {
		list = append(list, nd.process)
	}
	return list
}

// newCluster prepares n founders without starting them.
func (b *bench) newCluster(n int, flags ...string) (*cluster, error) {
	dir, err := os.MkdirTemp(b.dir, "nodes.")
	if err != nil {
		return nil, err
	}
	c := &cluster{
		b:       b,
		program: b.bin,
		dir:     dir,
		flags:   append(flags, b.nodeFlags...),
	}
	for id := 1; id <= n; id++ {
		nd, err := c.newNode(id)
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, nd)
	}
	return c, nil
}

// newNode chooses the addresses and the directory of a node.
func (c *cluster) newNode(id int) (*node, error) {
	addr, err1 := ports.Bench.Next()
	raftAddr, err2 := ports.Bench.Next()
	return &node{
		id:       id,
		addr:     addr,
		raftAddr: raftAddr,
		peerAddr: raftAddr,
		dir:      filepath.Join(c.dir, strconv.Itoa(id)),
	}, errors.Join(err1, err2)
}

// launch starts the processes of all nodes without waiting until they are ready.
func (c *cluster) launch() (err error) {
	for _, nd := range c.nodes {
		err = errors.Join(err, c.startNode(nd))
	}
	return err
}

// addrs returns the client addresses of the nodes.
func (c *cluster) addrs() (list []string) {
	for _, nd := range c.nodes {
		list = append(list, nd.addr)
	}
	return list
}

// startNode starts the process of a node without waiting until the node is ready.
func (c *cluster) startNode(nd *node) error {
	var members []string
	for _, member := range c.nodes {
		members = append(members, fmt.Sprintf("%d=%s", member.id, member.peerAddr))
	}
	return c.spawn(nd, "--id", strconv.Itoa(nd.id), "--cluster", strings.Join(members, ","))
}

// spawn starts the process of a node with the flags that tell how it finds its cluster.
func (c *cluster) spawn(nd *node, args ...string) (err error) {
	args = append(args, "--listen", nd.addr, "--raft-listen", nd.raftAddr, "--data-dir", nd.dir)
	if nd.peerAddr != nd.raftAddr {
		args = append(args, "--raft-advertise", nd.peerAddr)
	}
	args = append(args, c.flags...)
	nd.process, err = c.b.spawn("node "+strconv.Itoa(nd.id), nd.dir+".out", c.program, args...)
	return err
}

// readyKey is the key that ready writes.
const readyKey = "bench:ready"

// ready waits until a node accepts writes.
func (c *cluster) ready(nd *node) error {
	return until(c.b.ctx, readyTimeout, "accepted write", func() error {
		_, err := nodetest.Do(nd.addr, askTimeout, "SET", readyKey, "1")
		return errors.Join(err, nd.failure())
	})
}

// close ends the nodes and removes their data.
func (c *cluster) close() {
	for _, nd := range c.nodes {
		if nd.process != nil {
			nd.kill()
		}
	}
	for _, proxy := range c.proxies {
		_ = proxy.Close()
	}
	_ = os.RemoveAll(c.dir) // it lies in the directory of the run, which is removed again
}

// leader returns the node whose ROLE is master.
func (c *cluster) leader() (leader *node, err error) {
	err = until(c.b.ctx, readyTimeout, "leader", func() error {
		for _, nd := range c.nodes {
			reply, err := nodetest.Do(nd.addr, askTimeout, "ROLE")
			if role, ok := reply.([]any); err == nil && ok && len(role) > 0 && role[0] == "master" {
				leader = nd
				return nil
			}
		}
		return errors.New("no node is master")
	})
	return leader, err
}

// followers returns all nodes but the leader.
func (c *cluster) followers() (list []*node, err error) {
	leader, err := c.leader()
	for _, nd := range c.nodes {
		if nd != leader {
			list = append(list, nd)
		}
	}
	return list, err
}

// fields converts a flat list of names and values to a map.
func fields(reply any) map[string]any {
	list, _ := reply.([]any)
	m := map[string]any{}
	for i := 0; i+1 < len(list); i += 2 {
		if name, ok := list[i].(string); ok {
			m[name] = list[i+1]
		}
	}
	return m
}

// do makes one call on a connection of its own. Spaces separate its words.
func (nd *node) do(call string) (any, error) {
	return nodetest.Do(nd.addr, askTimeout, strings.Fields(call)...)
}

// status returns a node's reply to RAFT STATUS.
func (nd *node) status() (map[string]any, error) {
	reply, err := nodetest.Do(nd.addr, askTimeout, "RAFT", "STATUS")
	return fields(reply), err
}

// number returns an integer field, or 0 if it is missing.
func number(m map[string]any, name string) int64 {
	n, _ := m[name].(int)
	return int64(n)
}

// term returns the current Raft term. Every election starts a new term, so the difference counts elections.
func (c *cluster) term() (int64, error) {
	leader, err := c.leader()
	if err != nil {
		return 0, err
	}
	status, err := leader.status()
	return number(status, "term"), err
}

// members returns the leader's view of each node, by id.
func (c *cluster) members() (map[int]map[string]any, error) {
	leader, err := c.leader()
	if err != nil {
		return nil, err
	}
	reply, err := nodetest.Do(leader.addr, askTimeout, "RAFT", "NODES")
	list, _ := reply.([]any)
	members := map[int]map[string]any{}
	for _, member := range list {
		m := fields(member)
		members[int(number(m, "id"))] = m
	}
	return members, err
}

// level waits until the leader reports that every node has all entries.
func (c *cluster) level(limit time.Duration) error {
	return until(c.b.ctx, limit, "cluster without lag", func() error {
		members, err := c.members()
		for _, nd := range c.nodes {
			m := members[nd.id]
			if err == nil && (number(m, "active") != 1 || number(m, "lag") != 0) {
				err = fmt.Errorf("node %d has lag %d", nd.id, number(m, "lag"))
			}
			err = errors.Join(err, nd.failure())
		}
		return err
	})
}

// snapshotTimeout allows for writing the whole state to disk.
const snapshotTimeout = 5 * time.Minute

// snapshot makes a node take a snapshot and truncate its log.
func (nd *node) snapshot() error {
	_, err := nodetest.Do(nd.addr, snapshotTimeout, "RAFT", "SNAPSHOT")
	return err
}

// snapshot makes every node take a snapshot, one after the other.
func (c *cluster) snapshot() error {
	for _, nd := range c.nodes {
		if err := nd.snapshot(); err != nil {
			return fmt.Errorf("snapshot of node %d: %w", nd.id, err)
		}
	}
	return nil
}

// run sends a load to the leader.
func (c *cluster) run(l load.Load) (load.Result, error) {
	leader, err := c.leader()
	if err != nil {
		return load.Result{}, err
	}
	l.Addr = leader.addr
	return load.Run(c.b.ctx, l)
}

// fill writes the keys below n in scattered order, several per command, and returns how long that took.
func (c *cluster) fill(n, size int) (time.Duration, error) {
	leader, err := c.leader()
	if err != nil {
		return 0, err
	}
	return c.b.fill(leader.addr, n, size)
}

const (
	// Each command of fill writes this many keys of small values, and fewer of large ones.
	fillKeys  = 32
	fillBytes = 8 << 10
	// fillPart is the number of keys between two progress lines.
	fillPart = 1_000_000
)

func (b *bench) fill(addr string, n, size int) (took time.Duration, err error) {
	keys := max(1, min(fillKeys, fillBytes/size))
	mset := load.MSet(keys, load.Every(uint64(n)), size)
	requests := (n + keys - 1) / keys
	for first, part := 0, fillPart/keys; first < requests; first += part {
		result, err := load.Run(b.ctx, load.Load{
			Addr:     addr,
			Conns:    16,
			Depth:    4,
			Requests: min(part, requests-first),
			Request:  func(dst []byte, i uint64) []byte { return mset(dst, uint64(first)+i) },
		})
		if err != nil {
			return 0, err
		}
		took += result.Elapsed
		b.say("filled with %s keys of %s, %s/s, longest request %v", whole(min(n, (first+part)*keys)), whole(n),
			whole(result.PerSecond()*float64(keys)), result.Max())
	}
	return took, nil
}
