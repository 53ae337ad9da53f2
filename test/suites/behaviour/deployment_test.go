package behaviour

import (
	"fmt"
	"sync"
	"testing"

	"redoubt/fsm"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// deployment is a shape that runs.
type deployment struct {
	shape   shape
	cluster *nodetest.Cluster // the group to which clients connect; nil for Redis
	shards  *shardtest.Shards // nil unless sharding is on
	// logFilter keeps the node of the relayed shape behind until it is released. It is nil in other shapes.
	logFilter *nodetest.LogFilter

	entries   []*nodetest.Process // the nodes to which clients connect in turn
	redisAddr string
	mover     *slotMover // nil unless slots move
	firstRuns []chan struct{}
	firstTerm string
	prefix    string    // keeps apart the keys of tests that share the nodes
	clients   []*client // from dial
}

// redisAt returns a deployment that is backed by a real Redis. It has no nodes.
func redisAt(addr string) *deployment { return &deployment{shape: shapeRedis, redisAddr: addr} }

// run runs one step of a test on the same nodes, with keys and clients of its own. A failure ends the test. Steps take
// the place of subtests, which a simulation cannot have.
func (d *deployment) run(t *testing.T, name string, body func(t *testing.T, d *deployment)) {
	t.Helper()
	step := *d
	step.prefix += name + ":"
	step.clients = nil
	defer func() {
		for _, c := range step.clients {
			c.Close()
		}
		if t.Failed() {
			t.Fatalf("in step %q", name)
		}
	}()
	body(t, &step)
}

// node returns the node to which the i-th client connects.
func (d *deployment) node(i int) *nodetest.Process { return d.entries[i%len(d.entries)] }

// addr returns the address to which the i-th client connects.
func (d *deployment) addr(i int) string {
	if d.shape == shapeRedis {
		return d.redisAddr
	}
	return d.node(i).Addr
}

// nodes returns the nodes of all shards.
func (d *deployment) nodes() (nodes []*nodetest.Process) {
	if d.shards == nil {
		return d.cluster.Nodes
	}
	for _, s := range d.shards.All {
		nodes = append(nodes, s.Nodes...)
	}
	return nodes
}

// dial opens a connection of the i-th client, which is closed when the step or the test ends.
func (d *deployment) dial(t testing.TB, i int) *client {
	t.Helper()
	c := dialAddr(t, d.addr(i))
	d.clients = append(d.clients, c)
	return c
}

// configure sets parameters at every node, since some concern only one node or one shard.
func (d *deployment) configure(t testing.TB, namesAndValues ...string) {
	t.Helper()
	call := append([]string{"CONFIG", "SET"}, namesAndValues...)
	if d.shape == shapeRedis {
		d.dial(t, 0).must(call...)
		return
	}
	for _, p := range d.nodes() {
		c := dialAddr(t, p.Addr)
		c.must(call...)
		c.Close()
	}
}

// key names a key that lies where the shape wants it. All these keys share a slot, so one call may use several.
func (d *deployment) key(name string) string { return d.keyInSlot(0, name) }

// keyInSlot is key for a test that needs many slots. Consecutive values of i give different ones.
func (d *deployment) keyInSlot(i int, name string) string {
	tags := slotTags()
	return tags[i%len(tags)] + d.prefix + name
}

// keyElsewhere names a key outside the slots of the tests. It stays at the first shard.
func (d *deployment) keyElsewhere(name string) string { return "{b}" + d.prefix + name }

// slotTags returns a hash tag for each slot of the tests.
var slotTags = sync.OnceValue(func() []string {
	tags := make([]string, lastSlot-firstSlot+1)
	for i, missing := 0, len(tags); missing > 0; i++ {
		tag := fmt.Sprintf("{%d}", i)
		slot := fsm.Slot([]byte(tag))
		if slot >= firstSlot && slot <= lastSlot && tags[slot-firstSlot] == "" {
			tags[slot-firstSlot] = tag
			missing--
		}
	}
	return tags
})
