package cluster_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// cachingClient caches what it reads until the node invalidates it, or until the connection breaks.
type cachingClient struct {
	addr    string
	options []string

	mu     sync.Mutex
	values map[string]int // 0 for missing keys
	conn   *nodetest.Conn
	flush  int // how often the whole cache was emptied, by an invalidation or for a new connection

	kept, asked int
}

// receive returns the next reply and handles the invalidations that precede it.
func (c *cachingClient) receive() (any, error) {
	for {
		kind, err := c.conn.In.Peek(1)
		if err != nil {
			return nil, err
		}
		if kind[0] != '>' {
			return c.conn.Receive()
		}
		if err := c.invalidate(); err != nil {
			return nil, err
		}
	}
}

// invalidate reads an invalidation and removes its keys from the cache.
func (c *cachingClient) invalidate() error {
	if _, err := c.conn.Line(); err != nil {
		return err
	}
	if _, err := c.conn.Receive(); err != nil {
		return err
	}
	keys, err := c.receive()
	if err != nil {
		return err
	}
	names, some := keys.([]any)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !some {
		clear(c.values)
		c.flush++
	}
	for _, name := range names {
		delete(c.values, name.(string))
	}
	return nil
}

func (c *cachingClient) connect() (err error) {
	c.mu.Lock()
	c.values = map[string]int{}
	c.flush++
	c.mu.Unlock()
	if c.conn != nil {
		c.conn.Close()
	}
	if c.conn, err = nodetest.Dial(c.addr); err != nil {
		return err
	}
	_ = c.conn.SetDeadline(time.Now().Add(5 * time.Second))
	for _, call := range [][]string{{"HELLO", "3"}, append([]string{"CLIENT", "TRACKING", "ON"}, c.options...)} {
		if err := c.conn.Send(call...); err != nil {
			return err
		}
		if _, err := c.receive(); err != nil {
			return err
		}
	}
	return c.conn.SetDeadline(time.Now().Add(nodetest.Patience))
}

// get returns a value from the cache, or from the node if it is not cached. First it handles the
// invalidations that have arrived.
func (c *cachingClient) get(key string) (n int, err error) {
	if err := c.drain(); err != nil {
		return 0, err
	}
	c.mu.Lock()
	n, have := c.values[key]
	c.mu.Unlock()
	if have {
		c.kept++
		return n, nil
	}
	c.asked++
	if err := c.conn.Send("GET", key); err != nil {
		return 0, err
	}
	reply, err := c.receive()
	if err != nil {
		return 0, err
	}
	if text, ok := reply.(string); ok {
		n, _ = strconv.Atoi(text)
	}
	c.mu.Lock()
	c.values[key] = n
	c.mu.Unlock()
	return n, nil
}

// drain handles the invalidations that have arrived.
func (c *cachingClient) drain() error {
	if c.conn == nil {
		return c.connect()
	}
	if err := c.conn.Send("PING"); err != nil {
		return err
	}
	reply, err := c.receive()
	if err == nil && reply != "PONG" {
		err = fmt.Errorf("reply %v to PING", reply)
	}
	return err
}

// written is the state of a key's only writer.
type written struct {
	acked atomic.Int64 // the last acknowledged value
	next  int
	base  string // the stored value, if sure
	sure  bool   // whether base is known
}

func cacheKey(i int) string { return "cache:" + strconv.Itoa(i) }

// caches runs caching clients on all nodes while others write through all nodes. Each key has one writer,
// whose values grow. After a client has handled all invalidations that its node has sent, each cached value
// must be at least as new as the value that was acknowledged one bound earlier. Once the writers have
// stopped, all cached values must be the stored ones.
type caches struct {
	t       *testing.T
	c       harness.Nodes
	stop    chan struct{}
	wait    sync.WaitGroup
	keys    []*written
	clients map[int][]*cachingClient // by node id
}

func startCaches(t *testing.T, c harness.Nodes, keys int, bound time.Duration) *caches {
	t.Helper()
	all := &caches{
		t:       t,
		c:       c,
		stop:    make(chan struct{}),
		keys:    make([]*written, keys),
		clients: map[int][]*cachingClient{},
	}
	for i := range all.keys {
		all.keys[i] = &written{}
		all.wait.Go(func() { all.keys[i].write(c, i, all.stop) })
	}
	for i, p := range c {
		for _, options := range [][]string{nil, {"BCAST", "PREFIX", "cache:"}, {"NOLOOP"}} {
			cl := &cachingClient{addr: p.Addr, options: options}
			all.clients[p.ID] = append(all.clients[p.ID], cl)
			all.wait.Go(func() { cl.read(t, all.keys, bound, all.stop, uint64(i)) })
		}
	}
	return all
}

// flushes returns, for each node, how often every one of its clients had to empty its cache.
func (all *caches) flushes() map[int]int {
	out := map[int]int{}
	for id, clients := range all.clients {
		out[id] = math.MaxInt
		for _, cl := range clients {
			cl.mu.Lock()
			out[id] = min(out[id], cl.flush)
			cl.mu.Unlock()
		}
	}
	return out
}

// finish stops the writers and waits until all caches are correct.
func (all *caches) finish() {
	all.t.Helper()
	close(all.stop)
	all.wait.Wait()
	kept, asked := 0, 0
	for _, clients := range all.clients {
		for _, cl := range clients {
			kept += cl.kept
			asked += cl.asked
			nodetest.Eventually(all.t, fmt.Sprintf("the cache of a client of %s with %v is right", cl.addr, cl.options),
				func() bool {
					return cl.isRight(all.c, all.keys)
				})
		}
	}
	if kept == 0 {
		all.t.Error("no read was served from a cache")
	}
	all.t.Logf("%d reads of caches, %d of nodes", kept, asked)
}

// TestCachesAreRight runs caching clients while nodes are killed and paused.
func TestCachesAreRight(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	c.Leader(t)
	all := startCaches(t, c, 12, 20*time.Second) // a bound for busy machines: a node empties the caches after 1.2 s
	victim := c.Leader(t)
	victim.Kill()
	c.Leader(t)
	victim.Start()
	paused := c.Others(c.Leader(t))[0]
	paused.Signal(syscall.SIGSTOP)
	time.Sleep(2 * time.Second)
	paused.Signal(syscall.SIGCONT)
	paused = c.Leader(t)
	paused.Signal(syscall.SIGSTOP)
	awaitLeaderAmongTwo(t, c.Others(paused))
	paused.Signal(syscall.SIGCONT)
	time.Sleep(500 * time.Millisecond)
	all.finish()
}

// awaitLeaderAmongTwo waits until the first two nodes agree that one of them is the leader.
func awaitLeaderAmongTwo(t *testing.T, c harness.Nodes) {
	t.Helper()
	nodetest.Eventually(t, "another leader", func() bool {
		a, b := c[0].RaftField("leader"), c[1].RaftField("leader")
		return a == b && (a == fmt.Sprint(c[0].ID) || a == fmt.Sprint(c[1].ID))
	})
}

// write counts up in a key, through one node after the other. Each write applies only to the value before it,
// so that a late write with an unknown outcome can't overwrite a newer value.
func (w *written) write(c harness.Nodes, i int, stop chan struct{}) {
	var conns [3]*nodetest.Conn
	for at := i; ; at++ {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(rand.IntN(20)) * time.Millisecond):
		}
		p := c[at%len(c)]
		if conns[at%3] == nil {
			conns[at%3], _ = nodetest.Dial(p.Addr)
		}
		if conns[at%3] == nil {
			continue
		}
		_ = conns[at%3].SetWriteDeadline(time.Now().Add(5 * time.Second))
		if w.step(conns[at%3], cacheKey(i)) != nil {
			w.sure = false
			conns[at%3].Close()
			conns[at%3] = nil
		}
	}
}

// step writes the next value, or reads the stored one if it is not known.
func (w *written) step(c *nodetest.Conn, key string) error {
	if !w.sure {
		reply, err := doBy(c, time.Now().Add(8*time.Second), "GET", key)
		if err == nil {
			w.base, _ = reply.(string)
			w.sure = true
		}
		return err
	}
	w.next++ // never reuse a value that may have been written
	call := []string{"SET", key, strconv.Itoa(w.next), "IFEQ", w.base}
	if w.base == "" {
		call = []string{"SET", key, strconv.Itoa(w.next), "NX"}
	}
	reply, err := doBy(c, time.Now().Add(8*time.Second), call...)
	switch {
	case err != nil:
		return err
	case reply == nil: // an earlier write with an unknown outcome was executed
		w.sure = false
		return nil
	}
	w.base = strconv.Itoa(w.next)
	w.acked.Store(int64(w.next))
	return nil
}

// doBy is Do with a deadline.
func doBy(c *nodetest.Conn, at time.Time, args ...string) (any, error) {
	if err := c.Send(args...); err != nil {
		return nil, err
	}
	return receiveBy(c, at)
}

// receiveBy is Receive with a deadline.
func receiveBy(c *nodetest.Conn, at time.Time) (reply any, err error) {
	done := time.AfterFunc(time.Until(at), c.Close)
	defer done.Stop()
	return c.Receive()
}

// read gets random keys and checks that their values are not too old.
func (c *cachingClient) read(t *testing.T, all []*written, bound time.Duration, stop chan struct{}, seed uint64) {
	type mark struct {
		at    time.Time
		acked []int64
	}
	var marks []mark
	random := rand.New(rand.NewPCG(seed, 7))
	for {
		select {
		case <-stop:
			return
		case <-time.After(2 * harness.Pace):
		}
		now := time.Now()
		if len(marks) == 0 || now.Sub(marks[len(marks)-1].at) > 100*time.Millisecond {
			m := mark{at: now}
			for _, w := range all {
				m.acked = append(m.acked, w.acked.Load())
			}
			marks = append(marks, m)
		}
		i := random.IntN(len(all))
		if c.conn != nil {
			_ = c.conn.SetDeadline(now.Add(15 * time.Second))
		}
		n, err := c.get(cacheKey(i))
		if refusal := nodetest.ReplyError(""); errors.As(err, &refusal) {
			continue // the cache stays valid
		}
		if err != nil {
			if c.connect() != nil {
				time.Sleep(20 * time.Millisecond)
			}
			continue
		}
		for len(marks) > 1 && now.Sub(marks[1].at) > bound {
			marks = marks[1:]
		}
		if now.Sub(marks[0].at) > bound && int64(n) < marks[0].acked[i] {
			t.Errorf("%s: a client of %s with %v has %d, when %d was acknowledged %v before",
				cacheKey(i), c.addr, c.options, n,
				marks[0].acked[i], now.Sub(marks[0].at))
			return
		}
	}
}

// isRight reports whether all cached values are the stored ones.
func (c *cachingClient) isRight(nodes harness.Nodes, all []*written) bool {
	if c.conn == nil {
		return true
	}
	_ = c.conn.SetDeadline(time.Now().Add(nodetest.Patience))
	if err := c.drain(); err != nil {
		return c.connect() == nil
	}
	for i := range all {
		stored, err := nodes[0].Do("GET", cacheKey(i))
		if err != nil {
			return false
		}
		c.mu.Lock()
		n, have := c.values[cacheKey(i)]
		c.mu.Unlock()
		if text, _ := stored.(string); have && text != strconv.Itoa(n) {
			return false
		}
	}
	return true
}

// TestCachesOfACutOffNode isolates a leader and a follower. Each must tell its clients to empty their caches,
// and clients must not cache what they read from it until it is connected again.
func TestCachesOfACutOffNode(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t, "--election-timeout=500ms", "--max-staleness=0", "--request-timeout=1s")
	for _, cut := range []*harness.Node{c.Leader(t), c.Others(c.Leader(t))[0]} {
		cl := &cachingClient{addr: cut.Addr}
		// A node that is stale already does not empty the caches again, and one that is behind relays its clients to a
		// node that is about to be stopped.
		nodetest.Eventually(t, "the node itself lets a value be cached", func() bool {
			if cl.connect() != nil {
				return false
			}
			_, err := cl.get(cacheKey(0))
			return err == nil && cl.drain() == nil && len(cl.values) > 0 && cut.Info("relayed_clients") == 0
		})
		before := cl.flush
		if err := cl.conn.Send("READONLY"); err != nil {
			t.Fatal(err)
		}
		if _, err := cl.receive(); err != nil {
			t.Fatal(err)
		}
		for _, p := range c.Others(cut) {
			p.Signal(syscall.SIGSTOP)
		}
		nodetest.Eventually(t, "the caches are emptied", func() bool {
			_ = cl.conn.SetDeadline(time.Now().Add(nodetest.Patience))
			return cl.drain() == nil && cl.flush > before
		})
		if _, err := cl.get(cacheKey(1)); err != nil {
			t.Error("a local read:", err)
		}
		nodetest.Eventually(t, "what was read is dropped", func() bool {
			return cl.drain() == nil && len(cl.values) == 0
		})
		for _, p := range c.Others(cut) {
			p.Signal(syscall.SIGCONT)
		}
		nodetest.Eventually(t, "values are kept again", func() bool {
			_, err := cl.get(cacheKey(2))
			return err == nil && cl.drain() == nil && len(cl.values) > 0
		})
		c.Leader(t)
	}
}
