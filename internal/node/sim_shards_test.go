package node

import (
	"flag"
	"fmt"
	"hash"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/test/tier"
)

// A simulation with shards joins three worlds, which share the time and the random numbers. Each node runs the real
// agent of package mover as a task, and an operator orders moves without end. Only the links between the shards are
// imitated.
//
//	sim_shards_test.go          the run and its events
//	sim_shards_link_test.go     what an agent sees of its node and of the other shards
//	sim_shards_fault_test.go    faults at random times, and ambushes at the steps of a move
//	sim_shards_client_test.go   clients that follow MOVED
//	sim_shards_session_test.go  sessions that begin and end during moves
//	sim_shards_evict_test.go    eviction in slots that move
//	sim_shards_home_test.go     rules of placement, and keys that stay at the home
//	sim_shards_check_test.go    what must hold after each event, and at the end
//	sim_mutant_test.go          the proof that these checks notice the lack of each rule of a move
var simShardRuns = flag.Uint64("sim.shards", tier.Pick[uint64](1, 12, 60), "how many schedules with shards to run")

func TestSimShards(t *testing.T) {
	if *simSeed != 0 {
		newSimShards(t, *simSeed, true, nil).run()
		return
	}
	if testing.Short() {
		*simShardRuns = min(*simShardRuns, 1)
	}
	seen := map[string]int{}
	runs := eachSeed(t, *simShardRuns, func(t *testing.T, seed uint64) {
		s := newSimShards(t, seed, false, nil)
		s.seen = seen
		s.run()
	})
	t.Logf("%d schedules: %v", runs, seen)
	if runs < 12 || t.Failed() { // fewer need not meet everything
		return
	}
	wanted := []string{
		"moves gone", "moves kept", "requests done", "requests moved", "requests held", "repeated ONCE", "expired keys",
		"echoes", "crashes", "cuts between shards", "evictions across slots",
		"requests for home keys", "added prefixes",
	}
	wanted = append(wanted, "sessions opened in moves")
	for _, a := range simAmbushes {
		wanted = append(wanted, a.String())
	}
	for _, name := range wanted {
		if seen[name] < 3 {
			t.Errorf("%s: only %d", name, seen[name])
		}
	}
}

// TestSimShardsIsReplayable runs a schedule twice and compares the traces.
func TestSimShardsIsReplayable(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("takes seconds")
	}
	traces := []hash.Hash64{fnv.New64a(), fnv.New64a()}
	for i, trace := range traces {
		t.Run(fmt.Sprint("run=", i), func(t *testing.T) { newSimShards(t, *simFrom, false, trace).run() })
	}
	if traces[0].Sum64() != traces[1].Sum64() {
		t.Errorf("seed %d gives two different runs", *simFrom)
	}
}

// simShards is one run of the simulation with shards.
type simShards struct {
	*world // without nodes: it has the time, the random numbers and the history

	shards []*simShard // by id, from 1 on
	limit  fsm.Size    // of a move
	seen   map[string]int

	simLinks
	simFaults
	simClientele
	ordering bool          // the operator orders moves
	nextPoll time.Duration // of the operator, and of the reports about shards
}

// simShard is one Raft group.
type simShard struct {
	*world
	id     shard.ID
	agents [simNodes]*simAgent // of the last start of each node
	simHead
	opening time.Duration // the longest call of Open since the shard last got slots
}

const simShardCount = 3

func newSimShards(t *testing.T, seed uint64, verbose bool, trace hash.Hash64) *simShards {
	cryptotest.SetGlobalRandom(t, seed) // raft's election timeouts
	rnd := rand.New(rand.NewPCG(seed, 2))
	common := world{t: t, seed: seed, verbose: verbose, trace: trace, rnd: rnd, late: seed%4 != 0, healed: true,
		reads: []Reads{ReadsLease, ReadsLease, ReadsLinearizable}[rnd.IntN(3)]}
	s := &simShards{
		world: new(common),
		seen:  map[string]int{},
		limit: fsm.Size{Rows: []int64{4, 12, 24}[rnd.IntN(3)], Bytes: 1 << 20},
	}
	s.timing = s.reads == ReadsLease // otherwise a pause also stops the time of a log
	for id := shard.ID(1); id <= simShardCount; id++ {
		w := new(common)
		w.name = fmt.Sprintf("shard %d: ", id)
		w.cluster = map[uint64]string{}
		w.raft = newSimRaft()
		w.votes = map[uint64]bool{}
		w.net = &simNet{w: w, cut: map[[2]uint64]bool{}, twice: 0.01, swap: 0.02}
		w.snapshotBytes = []int64{64 << 10, 1 << 20, 1 << 20}[rnd.IntN(3)]
		wall := simWall{wrong: true, shows: time.Duration(rnd.IntN(200)-100) * time.Hour, factor: 1}
		for node := uint64(1); node <= simNodes; node++ {
			w.cluster[node] = simAddr(100*uint64(id) + node)
			w.nodes = append(w.nodes, &simNode{
				w:    w,
				id:   node,
				disk: vfs.NewCrashableMem(),
				rate: 0.999 + 0.002*rnd.Float64(),
				wall: wall,
			})
		}
		s.shards = append(s.shards, &simShard{world: w, id: id})
	}
	return s
}

func (s *simShards) shard(id shard.ID) *simShard { return s.shards[id-1] }
func (s *simShards) anyShard() *simShard         { return s.shards[s.rnd.IntN(len(s.shards))] }

// homeMap returns the newest map. It must not be called while the home recovers from a power failure.
func (s *simShards) homeMap() *shard.Map { return &s.shard(shard.Home).newest.Map }

// leader returns the running node that believes to lead in the highest term, or nil.
func (h *simShard) leader() (leader *simNode) {
	for _, n := range h.nodes {
		if n.up() && !n.paused && n.node.Leading() &&
			(leader == nil || n.node.group.View().Term > leader.node.group.View().Term) {
			leader = n
		}
	}
	return leader
}

// entry returns the node that gets a call: mostly the leader. It is nil if the node that was drawn does not run.
func (h *simShard) entry() *simNode {
	if n := h.leader(); n != nil && !h.chance(0.15) {
		return n
	}
	if n := h.anyNode(); n.up() && !n.paused {
		return n
	}
	return nil
}

func (s *simShards) run() {
	for _, h := range s.shards {
		defer h.end()
	}
	s.found()
	s.ordering = true
	s.sending = true
	s.lossy = true
	for _, a := range s.drawAmbushes() {
		s.ambush(a)
	}
	for range simStorms {
		s.storm()
	}
	s.note("heal")
	s.ordering, s.lossy = false, false
	s.conclude()
	s.checkEnd()
}

// found starts the shards, makes one cluster of them, and stores the first keys.
func (s *simShards) found() {
	s.repair()
	for _, h := range s.shards {
		s.await("the versions", func() bool {
			return !slices.ContainsFunc(h.nodes, func(n *simNode) bool {
				return n.node.state.Version() < gate.Placement ||
					s.late && n.node.Settings().Fsync != fsm.FsyncEverySec
			})
		})
		group := h.nodes[0].node.id.ClusterID
		if h.id == shard.Home {
			s.mustLog(h, s.enable(group))
			continue
		}
		s.mustLog(s.shard(shard.Home), &shard.Balance{})
		s.mustLog(s.shard(shard.Home), &shard.Admit{Group: group})
		s.mustLog(h, &shard.Enter{Group: group, Map: s.homeMap()})
	}
	s.fill()
	s.mustLog(s.shard(shard.Home), &shard.SetPause{MS: []int64{500, 4000, 4000, 4000}[s.rnd.IntN(4)]})
	s.await("the joining shards", func() bool {
		return !slices.ContainsFunc(s.homeMap().Shards, func(e shard.Shard) bool { return e.Joining })
	})
}

// conclude lets the last order end. In some runs the balancer then takes over, or a shard is removed.
func (s *simShards) conclude() {
	idle := func() bool { return s.homeMap().Order == nil && s.homeMap().Balanced() }
	s.await("the last move", idle)
	switch home := s.shard(shard.Home); s.seed % 3 {
	case 1:
		s.mustLog(home, &shard.Balance{On: true})
	case 2:
		s.mustLog(home, &shard.Remove{ID: simShardCount})
		if s.chance(0.3) {
			s.runFor(s.between(0, 500))
			s.mustLog(home, &shard.Cancel{})
		}
	}
	s.await("the balance", idle)
	s.sending = false
	s.await("the last requests", s.clientsIdle)
}

// simShardPatience is the simulated time in which a cluster without faults has to do what is asked of it.
const simShardPatience = time.Minute

// await runs until a condition holds, which it must.
func (s *simShards) await(what string, done func() bool) {
	if !s.runUntil(simShardPatience, done) {
		s.fail("the cluster waits forever for %s:%s", what, s.describeShards())
	}
}

// runUntil runs until a condition holds, or for a limited time. It reports whether the condition holds.
func (s *simShards) runUntil(limit time.Duration, done func() bool) bool {
	for end := s.now + limit; !done(); s.happen() {
		if s.now >= end {
			return false
		}
	}
	return true
}

func (s *simShards) runFor(d time.Duration) { s.runUntil(d, func() bool { return false }) }

// happen makes one event happen. Time passes mostly while there is nothing else to do.
func (s *simShards) happen() {
	s.events++
	for _, h := range s.shards {
		h.events = s.events
	}
	if s.chance(0.02) {
		s.pass(s.between(1, 2))
	} else if !s.work() {
		s.pass(s.between(1, 8))
	}
	s.deliverCalls()
	for _, h := range s.shards {
		h.advanceTasks()
	}
	s.serveClients()
	s.observe()
}

// work delivers a frame within a shard, or does a piece of a node's work. It returns false if there is neither.
func (s *simShards) work() bool {
	const choices = simShardCount * (simNodes + 2)
	first := s.rnd.IntN(choices)
	for i := range choices {
		h, k := s.shards[(first+i)%simShardCount], (first+i)%choices/simShardCount
		if k < simNodes && h.nodes[k].work() || k >= simNodes && h.net.deliver() {
			return true
		}
	}
	return false
}

func (s *simShards) pass(d time.Duration) {
	s.now += d
	for _, h := range s.shards {
		h.pass(d)
	}
	if s.now >= s.nextPoll {
		s.nextPoll = s.now + s.between(20, 80)
		s.exchangeReports()
		s.widen()
		s.order()
		s.evict()
	}
}

// order does the work of an operator who wants some slots with keys in another shard. After a failure the operator
// repeats the order, which ends the planner's backoff.
func (s *simShards) order() {
	home := s.shard(shard.Home)
	if !s.ordering || home.newest == nil || home.newest.Map.Move != nil {
		return
	}
	order := home.newest.Map.Order
	if order == nil {
		first := simFirstSlot + uint16(s.rnd.IntN(simSlots))
		last := min(first+uint16(s.rnd.IntN(3)), simFirstSlot+simSlots-1)
		order = &shard.Order{Range: slots.Range{First: first, Last: last},
			To: (home.newest.Map.Owner(first)+shard.ID(s.rnd.IntN(simShardCount-1)))%simShardCount + 1}
	} else if home.newest.Map.Problem == (shard.Problem{}) {
		return
	}
	s.inject(home, shard.Call((*shard.Place)(order)))
}

// spawn starts a task on a node. The task ends with the node.
func (n *simNode) spawn(body func()) *simTask {
	t := new(simTask)
	n.tasks = append(n.tasks, t)
	t.launch(n, body)
	return t
}

// advanceTasks runs the tasks of all nodes as far as they get.
func (w *world) advanceTasks() {
	for _, n := range w.nodes {
		if n.up() && !n.paused {
			n.tasks = slices.DeleteFunc(n.tasks, (*simTask).advance)
		}
	}
}
