package torture_test

import (
	"fmt"
	"math/rand"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

// TestLongShards moves slots among three shards without pause, while faults hit the shards, the links between them, and
// both sides of every step of a move. The clients know nothing of shards, and talk to all nine nodes.
func TestLongShards(t *testing.T) {
	tier.Long(t)
	defer func(before int64) { clockSlack, slotsMove = before, false }(clockSlack)
	clockSlack, slotsMove = messageDelay, true
	eachSeed(t, func(t *testing.T, _ int, seed int64) {
		dir := roundDir(t, seed)
		s := newShardedRound(t, dir, seed)
		s.injectAll()
		s.pool.stopClients()
		for _, m := range s.shards {
			m.c.killAll()
		}
		s.finish(dir)
	})
}

// shardedRound has one nemesis for each shard. They share the clients.
type shardedRound struct {
	t      *testing.T
	rnd    *rand.Rand
	shards []*nemesis
	pool   *clientPool
	tokens int // that checkTokens has got

	movePoints []string // the failpoints around the steps of a move
}

func newShardedRound(t *testing.T, dir string, seed int64) *shardedRound {
	s := &shardedRound{t: t, rnd: rand.New(rand.NewSource(seed))}
	// A move may divide a pipeline, and the large calls use keys of several slots.
	loads := slices.DeleteFunc(workloads(), func(w *workload) bool {
		return w.name == "pipeline" || w.name == strained
	})
	s.pool = newClientPool(t, dir, s.rnd, loads)
	for id := 1; id <= 3; id++ {
		args := []string{"--appendfsync", []string{"always", "everysec"}[seed%2], "--sharding"}
		if id > 1 {
			args = append(args, "--shard-of", s.pool.nodes[0].Addr)
		}
		c := newCluster(t, filepath.Join(dir, fmt.Sprint("shard", id)), s.rnd.Int63(), args...)
		s.shards = append(s.shards, &nemesis{c: c, all: s.pool, rnd: s.rnd})
		s.pool.nodes = append(s.pool.nodes, c.nodes...)
		if id == 1 {
			c.nodes[0].MustDo("SHARD", "BALANCE", "OFF")
		}
	}
	for _, point := range s.pool.nodes[0].Failpoints() {
		if strings.HasPrefix(point.Name, "move-") {
			s.movePoints = append(s.movePoints, point.Name)
		}
	}
	if len(s.movePoints) == 0 {
		t.Fatal("the nodes have no failpoints for the steps of a move")
	}
	for i, n := range s.pool.nodes {
		for j, w := range loads {
			c := s.pool.add(n, w)
			c.reads = (i+j)%3 == 0
			if w.steps != nil { // a session that is opened during a move may be lost, so none has begun yet
				nodetest.Eventually(t, "the session is open", c.openSession)
			}
			s.pool.running.Go(func() { c.run(s.pool.stop) })
		}
	}
	s.repeat(s.mover(rand.New(rand.NewSource(s.rnd.Int63()))))
	s.repeat(s.checkTokens(rand.New(rand.NewSource(s.rnd.Int63()))))
	return s
}

// repeat calls step until the clients stop.
func (s *shardedRound) repeat(step func()) {
	s.pool.running.Go(func() {
		for {
			select {
			case <-s.pool.stop:
				return
			case <-time.After(20 * time.Millisecond):
				step()
			}
		}
	})
}

// mover returns a function that orders a move of half of all slots. Faults make many of these orders fail.
func (s *shardedRound) mover(rnd *rand.Rand) func() {
	return func() {
		first := rnd.Intn(5) * 2048
		_, _ = nodetest.Do(pick(rnd, s.pool.nodes...).Addr, 5*time.Second, "SHARD", "MOVE", strconv.Itoa(first),
			strconv.Itoa(first+8191),
			strconv.Itoa(1+rnd.Intn(len(s.shards))))
	}
}

// checkTokens returns a function that takes and releases a lock. The version of its key is a fencing token, which must
// rise also when the key was absent during a move.
func (s *shardedRound) checkTokens(rnd *rand.Rand) func() {
	last := 0
	return func() {
		c, err := dial(pick(rnd, s.pool.nodes...).Addr)
		if err != nil {
			return
		}
		defer c.Close()
		replies, err := c.pipeline(multi([]string{"SET", "lock", "x"}, []string{"VERSION", "lock"},
			[]string{"DEL", "lock"}))
		token := 0
		if err != nil {
			return
		}
		if _, err := fmt.Sscanf(replies[len(replies)-1], "[+OK :%d :1]", &token); err != nil {
			return
		}
		if token <= last {
			s.t.Errorf("the fencing token %d follows %d", token, last)
		}
		last, s.tokens = token, s.tokens+1
	}
}

// shardFaults are the faults of faults() that hit one shard of a sharded round.
var shardFaults = []string{
	"kill -9 of the leader", "kill -9 of all nodes", "the leader stops for long", "the leader is cut off",
	"the leader stops for a moment, again and again", "no node reaches another",
	"a node needs a snapshot, and the leader dies",
}

func (s *shardedRound) injectAll() {
	all := slices.DeleteFunc(faults(), func(f fault) bool { return !slices.Contains(shardFaults, f.name) })
	if len(all) != len(shardFaults) {
		s.t.Fatalf("only %d of the faults %q exist", len(all), shardFaults)
	}
	outside := []int{otherShards}
	all = append(all,
		fault{"other shards cannot reach the shard", func(m *nemesis) {
			m.c.net.set(trouble{cut: true}, ways(outside, m.c.ids(nil))...)
			m.hold()
		}},
		fault{"other shards get no answers", func(m *nemesis) {
			m.c.net.set(trouble{cut: true}, ways(m.c.ids(nil), outside)...)
			m.hold()
		}},
		fault{"no shard reaches another", func(m *nemesis) {
			s.betweenShards(trouble{cut: true})
			m.hold()
		}},
		fault{"connections between shards break", func(m *nemesis) {
			s.betweenShards(trouble{reset: 0.02, loss: 0.02})
			m.hold()
		}})
	for _, point := range s.movePoints {
		all = append(all, fault{"a crash at " + point, func(*nemesis) { s.crashAt(point) }})
	}
	s.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, f := range all {
		i := s.rnd.Intn(len(s.shards))
		s.t.Logf("%7v shard %d: %s", time.Since(s.pool.start).Round(time.Millisecond), i+1, f.name)
		f.do(s.shards[i])
		s.heal()
	}
}

func (s *shardedRound) betweenShards(tr trouble) {
	for _, m := range s.shards {
		m.c.net.set(tr,
			slices.Concat(ways([]int{otherShards}, m.c.ids(nil)), ways(m.c.ids(nil), []int{otherShards}))...)
	}
}

// crashAt waits until some node has crashed at a failpoint. A source keeps its slots only if a move fails, so for that
// step the fences are made to run out.
func (s *shardedRound) crashAt(point string) {
	s.arm(point, "crash")
	defer s.disarm(point)
	if strings.HasPrefix(point, "move-keep") {
		s.arm("move-fence-after", "delay", "1100ms")
		defer s.disarm("move-fence-after")
	}
	nodetest.Eventually(s.t, "a node reaches "+point, func() bool {
		return slices.ContainsFunc(s.pool.nodes, func(n *node) bool { return !n.Process.Running() })
	})
}

// arm sets a failpoint at all nodes, which may crash at any moment from then on.
func (s *shardedRound) arm(point string, action ...string) {
	var armed sync.WaitGroup
	for _, n := range s.pool.nodes {
		n.ExpectExit()
		armed.Go(func() { _, _ = n.Do(append([]string{"DEBUG", "FAILPOINT", point}, action...)...) })
	}
	armed.Wait()
}

// disarm waits until every node has turned a failpoint off or has exited. A node that crashes closes its connections a
// moment before its exit is known.
func (s *shardedRound) disarm(point string) {
	for _, n := range s.pool.nodes {
		nodetest.Eventually(s.t, point+" is off", func() bool {
			_, err := n.Do("DEBUG", "FAILPOINT", point, "off")
			return err == nil || !n.Process.Running()
		})
	}
}

// heal ends the faults of all shards, and waits until all nodes serve their clients.
func (s *shardedRound) heal() {
	for _, m := range s.shards {
		m.c.net.heal(s.rnd.Intn(2) == 0)
		for _, n := range m.c.nodes {
			if n.stopped {
				m.resume(n)
			}
			n.Revive()
		}
	}
	for _, n := range s.pool.nodes {
		goal := n.served.Load() + 10
		nodetest.Eventually(s.t, "all nodes serve their clients", func() bool { return n.served.Load() >= goal })
	}
}

// finish waits until the moves have ended and left no rows behind, and checks the histories.
func (s *shardedRound) finish(dir string) {
	home := s.shards[0].c
	nodetest.Eventually(s.t, "the order is cancelled", func() bool {
		_, err := home.nodes[0].Do("SHARD", "BALANCE", "OFF")
		return err == nil
	})
	var view shardtest.Shards
	nodetest.Eventually(s.t, "the last move has ended", func() bool {
		v := view.ViewOf(home.leader(nil).Process)
		if v == nil || v.Map.Move != nil {
			return false
		}
		for _, m := range s.shards {
			own := view.ViewOf(m.c.leader(nil).Process)
			if own == nil || own.Owned != v.Map.Shard(own.Self).Slots || own.Report(own.Self).Hidden.Rows != 0 {
				return false
			}
		}
		return true
	})
	moves := 0
	for _, m := range s.shards {
		m.c.awaitAnswers()
		moves += m.c.countLogged("slots have moved")
	}
	s.pool.readBack(s.shards[1].c)
	checkHistories(s.t, s.pool.clients, dir)
	assertAnswers(s.t, s.shards[0])
	s.t.Logf("%d moves, %d fencing tokens", moves, s.tokens)
	if moves < 10 || s.tokens < 10 {
		s.t.Error("the round has tested too little")
	}
}
