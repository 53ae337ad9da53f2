package torture_test

import (
	"math/rand"
	"slices"
	"sync"
	"testing"
	"time"
)

// clientPool manages all clients of a round.
type clientPool struct {
	start   time.Time
	rnd     *rand.Rand
	loads   []*workload
	nodes   []*node
	clients []*client // including those that have stopped; only the test's goroutine appends

	stop    chan struct{}
	leaving sync.Once
	running sync.WaitGroup
}

// newClientPool returns a pool without nodes and clients. If the test fails, the histories are written to dir.
func newClientPool(t *testing.T, dir string, rnd *rand.Rand, loads []*workload) *clientPool {
	a := &clientPool{
		start: time.Now(),
		rnd:   rand.New(rand.NewSource(rnd.Int63())),
		stop:  make(chan struct{}),
		loads: loads,
	}
	t.Cleanup(func() {
		a.stopClients()
		if t.Failed() {
			keepHistories(t, a.clients, dir)
		}
	})
	return a
}

func (a *clientPool) add(n *node, w *workload) *client {
	c := &client{
		id:    len(a.clients),
		node:  n,
		load:  w,
		start: a.start,
		nodes: a.nodes,
		rnd:   rand.New(rand.NewSource(a.rnd.Int63())),
	}
	a.clients = append(a.clients, c)
	return c
}

// load returns the workload with this name.
func (a *clientPool) load(name string) *workload {
	return a.loads[slices.IndexFunc(a.loads, func(w *workload) bool { return w.name == name })]
}

// startClients starts three clients of a node for each workload: two that read and write, and one that only reads.
func (a *clientPool) startClients(n *node) {
	for _, w := range a.loads {
		for i := range 3 {
			c := a.add(n, w)
			c.reads = i == 2
			a.running.Go(func() { c.run(a.stop) })
		}
	}
}

// stopClients stops the clients started by startClients. Each waits for its last reply first.
func (a *clientPool) stopClients() {
	a.leaving.Do(func() { close(a.stop) })
	a.running.Wait()
}

// readPaused sends reads from new clients to a paused node, and returns when the requests are in its socket buffers.
func (a *clientPool) readPaused(n *node) (visits *sync.WaitGroup) {
	visits = new(sync.WaitGroup)
	for _, w := range a.loads {
		for range 3 {
			c := a.add(n, w)
			visits.Go(func() {
				c.perform(w.recent(c.rnd))
				c.hangUp()
			})
		}
	}
	time.Sleep(20 * time.Millisecond) // if this is too short, some requests arrive after the node has resumed
	return visits
}

// readBack reads every group of keys through every node and adds the reads to the history. They reveal any
// acknowledged write that was lost and any refused write that took effect.
func (a *clientPool) readBack(c *cluster) {
	for _, w := range a.loads { // one at a time, so that the load causes no election
		var wg sync.WaitGroup
		for _, n := range c.nodes {
			reader := a.add(n, w)
			wg.Go(func() {
				for g := range w.groups() {
					before := len(reader.history)
					for try := 0; len(reader.history) == before && try < 20; try++ {
						reader.perform(w.reread(g))
					}
				}
				reader.hangUp()
			})
		}
		wg.Wait()
	}
}
