package node

import (
	"flag"
	"fmt"
	"hash"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/raftnode"
	"redoubt/test/tier"
)

// A simulation runs three nodes in one process: the real code from the data directory to the state
// machine, on simulated clocks, disks and a simulated network. Nothing happens by itself. One goroutine
// decides, by a random number generator, what happens next: a message arrives, a worker of a node does
// its next piece of work, time passes, a client sends a request, something breaks. So one seed is one
// run, and can be run again:
//
//	go test ./internal/node -run 'TestSim$' -seed 42 -v
var (
	simSeed = flag.Uint64("seed", 0, "run this one schedule of the simulation, and say what happens in it")
	simRuns = flag.Uint64("sim.runs", tier.Pick[uint64](3, simCIRuns, 180), "how many schedules to run")
	simFrom = flag.Uint64("sim.from", 1, "the first one's seed")
	simFor  = flag.Duration("sim.for", 0, "run schedules for this long instead")
)

// simCIRuns is the default of -sim.runs in the second tier.
const simCIRuns = 30

func TestSim(t *testing.T) {
	if *simSeed != 0 {
		newWorld(t, *simSeed, true).run()
		return
	}
	if testing.Short() {
		*simRuns = min(*simRuns, 8)
	}
	var all simSeen
	runs := eachSeed(t, *simRuns, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, false)
		w.run()
		all.add(&w.seen)
	})
	t.Logf("%d schedules: %+v", runs, all)
	// The rarest events occur about once in a hundred schedules, so a timed run on fresh seeds may miss them.
	if runs >= 200 && *simFor == 0 && !t.Failed() {
		all.demand(t)
	}
}

// eachSeed runs so many schedules, or as many as fit into -sim.for, until one fails. It returns their number.
func eachSeed(t *testing.T, count uint64, run func(t *testing.T, seed uint64)) (runs uint64) {
	end := time.Now().Add(*simFor)
	for ; !t.Failed() && (*simFor == 0 && runs < count || *simFor != 0 && time.Now().Before(end)); runs++ {
		seed := *simFrom + runs
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { run(t, seed) })
	}
	return runs
}

// TestSimIsReplayable runs schedules twice and compares the traces.
func TestSimIsReplayable(t *testing.T) {
	seeds := []uint64{7, 8, 9, 11, 12} // with late syncs, varied calls and strain
	if testing.Short() || tier.Pick(true, false, false) {
		seeds = seeds[:1]
	}
	for _, seed := range seeds {
		var sums [2]uint64
		for i := range sums {
			t.Run(fmt.Sprintf("seed=%d,run=%d", seed, i), func(t *testing.T) {
				w := newWorld(t, seed, false)
				w.trace = fnv.New64a()
				w.run()
				sums[i] = w.trace.Sum64()
			})
		}
		if sums[0] != sums[1] {
			t.Errorf("seed %d gives two different runs", seed)
		}
	}
}

// simSeen counts what happened in a run.
type simSeen struct {
	done, refused, unknown            int // requests
	crashes, crashesInside, restarts  int
	leaders, snapshots, expired       int
	cuts, pauses, transfers, jumps    int
	traps, errors                     int
	joins, removals                   int // of nodes
	promotions, demotions             int
	execs, stale                      int // transactions with watched keys
	scriptsLogged, numbered           int
	idlePolls                         int // pops and scripts that were answered without the log
	guards                            int // transactions that an expiry made stale
	lives                             int // reads of keys whose time to live was compared with real time
	forgetful                         int // nodes that lost power while logs were synced late
	varied, evictions, long, outdated int // see simVaried
	drafts, pieces, holds             int // see sim_strain_test.go
	postponed, held, staleAfterHold   int
	slowStarts, grownSweeps           int
	segments, bases, prunes, gaps     int // of the archive
}

func (s *simSeen) add(o *simSeen) {
	s.done += o.done
	s.refused += o.refused
	s.unknown += o.unknown
	s.crashes += o.crashes
	s.crashesInside += o.crashesInside
	s.restarts += o.restarts
	s.leaders += o.leaders
	s.snapshots += o.snapshots
	s.expired += o.expired
	s.traps, s.errors = s.traps+o.traps, s.errors+o.errors
	s.joins, s.removals = s.joins+o.joins, s.removals+o.removals
	s.promotions, s.demotions = s.promotions+o.promotions, s.demotions+o.demotions
	s.execs += o.execs
	s.stale += o.stale
	s.guards += o.guards
	s.scriptsLogged, s.numbered = s.scriptsLogged+o.scriptsLogged, s.numbered+o.numbered
	s.lives, s.idlePolls = s.lives+o.lives, s.idlePolls+o.idlePolls
	s.drafts += o.drafts
	s.pieces += o.pieces
	s.holds += o.holds
	s.postponed += o.postponed
	s.held += o.held
	s.staleAfterHold += o.staleAfterHold
	s.slowStarts, s.grownSweeps = s.slowStarts+o.slowStarts, s.grownSweeps+o.grownSweeps
	s.segments += o.segments
	s.bases += o.bases
	s.prunes += o.prunes
	s.gaps += o.gaps
	s.forgetful += o.forgetful
	s.varied += o.varied
	s.evictions += o.evictions
	s.long += o.long
	s.outdated += o.outdated
	s.cuts += o.cuts
	s.pauses += o.pauses
	s.transfers += o.transfers
	s.jumps += o.jumps
}

// demand fails if many runs together have missed what they are meant to test.
func (s *simSeen) demand(t *testing.T) {
	for name, count := range map[string]int{"requests done": s.done / 100, "requests refused": s.refused,
		"unknown outcomes": s.unknown, "crashes": s.crashes, "crashes inside a step": s.crashesInside,
		"leaders": s.leaders, "snapshots received": s.snapshots, "expired keys": s.expired, "cuts": s.cuts,
		"pauses": s.pauses, "transfers": s.transfers, "clock jumps": s.jumps, "traps": s.traps,
		"errors of disks":   s.errors,
		"nodes that joined": s.joins, "nodes removed": s.removals, "promotions": s.promotions, "demotions": s.demotions,
		"transactions with watched keys": s.execs / 5, "stale ones": s.stale / 10, "stale ones by an expiry": s.guards,
		"scripts that wrote": s.scriptsLogged / 10, "lives of keys": s.lives / 20, "numbered calls": s.numbered / 10,
		"varied calls": s.varied / 50, "evictions": s.evictions, "long entries": 2 * s.long,
		"requests by outdated users": s.outdated,
		"drafts":                     s.drafts / 10, "pieces of drafts": s.pieces, "holds": s.holds,
		"postponed requests":       s.postponed / 10,
		"requests that met a hold": s.held, "transactions that were stale after a hold": s.staleAfterHold,
		"slow starts": s.slowStarts,
		"segments":    s.segments / 10, "bases": s.bases / 5, "prunes": s.prunes, "gaps in the archive": 2 * s.gaps,
		"polls without the log": s.idlePolls / 5, "grown sweeps": s.grownSweeps,
		"incomplete logs": 2 * s.forgetful} { // TestSimBlackout has more of them
		if count < 5 {
			t.Errorf("%s: only %d", name, count)
		}
	}
}

// simNodes is the number of nodes at the beginning, simMost the most at a time, and simEver the most in a run.
const simNodes, simMost, simEver = 3, 5, 9

// world is one run of the simulation.
type world struct {
	t       *testing.T
	seed    uint64
	verbose bool
	name    string // of the shard, in a simulation with shards
	rnd     *rand.Rand
	trace   hash.Hash64 // of all events; nil unless runs are compared

	now    time.Duration // real time in the simulation
	events int64
	nodes  []*simNode // by id, from 1 on; those that were removed stay
	joiner *simJoiner // nil: no node is joining
	wish   simWish
	net    *simNet

	// Drawn from the seed.
	cluster       map[uint64]string
	reads         Reads
	snapshotBytes int64
	faults        float64
	changes       float64       // of the members
	stills        []simSpan     // when steady clocks stood still
	late          bool          // appendfsync everysec
	blackout      bool          // all nodes lose power
	timing        bool          // most requests are about volatile keys, and most faults about clocks
	strained      bool          // entries fill up, and calls run beside the log
	uneven        bool          // each start of a node draws its settings, and logs stall
	nextElection  time.Duration // the election timeout that such a start gets; 0: any
	halvings      uint8         // see fsm.Options
	heldVersion   uint32        // the state rises no further; 0: no limit
	healed        bool
	settled       bool // and idle: nothing may be refused any more
	trap          *trap
	varied        *simVaried  // nil in most runs
	archive       *simArchive // nil in most runs

	running  *simTask // whose code runs at the moment
	busy     [simClients]bool
	watch    [simClients]*simWatch // nil: none
	fresh    [simClients]string    // a key with a time to live that the client has just set
	sessions [simClients]simSession
	serial   int
	history  []porcupine.Operation
	spans    []simSpan // when the requests of history began and ended
	raft     *simRaft
	votes    map[uint64]bool // whether a node has a vote, as far as leaders knew
	seen     simSeen
}

const simClients = 9

// newWorld makes the world of a seed, before its nodes start.
func newWorld(t *testing.T, seed uint64, verbose bool) *world {
	cryptotest.SetGlobalRandom(t, seed) // raft's election timeouts
	w := &world{t: t, seed: seed, verbose: verbose, rnd: rand.New(rand.NewPCG(seed, 1)),
		cluster: map[uint64]string{}, raft: newSimRaft(), votes: map[uint64]bool{}}
	w.net = &simNet{w: w, cut: map[[2]uint64]bool{}}
	w.choose()
	w.late = seed%4 == 3
	w.strained = seed%5 == 1 && !w.timing
	if w.strained { // a hold comes after many entries in a row
		w.net.drop = min(w.net.drop, 0.02)
		w.faults = w.faults / 16
		w.changes = w.changes / 16
		w.snapshotBytes *= 100 // for the ballast
	}
	if seed%5 == 4 {
		w.varied = &simVaried{executed: map[string]bool{}}
		w.net.drop = min(w.net.drop, 0.02) // or too little is executed
	}
	if seed%7 == 3 || seed%7 == 6 {
		w.archive = newSimArchive(w)
	}
	for id := uint64(1); id <= simNodes; id++ {
		w.cluster[id] = simAddr(id)
		w.nodes = append(w.nodes, &simNode{
			w:    w,
			id:   id,
			disk: vfs.NewCrashableMem(),
			rate: 0.97 + 0.06*w.rnd.Float64(),
		})
	}
	return w
}

// run runs the schedule of a seed.
func (w *world) run() {
	w.uneven = w.seed%3 == 1 && !w.timing && !w.strained
	for _, n := range w.nodes {
		n.start()
	}
	defer w.end()
	steps := simSteps
	if w.timing || w.strained {
		w.awaitTime()
		steps *= 3
	}
	for range steps {
		w.happen()
	}
	w.heal()
	if w.placed() && w.seen.transfers == 0 { // a leader that was chosen by a transfer stays for minutes
		w.quiesce()
		w.awaitPreferred()
	}
	w.settle()
	w.check()
	if w.varied != nil {
		w.checkVaried()
	}
	if w.archive != nil {
		w.archive.check()
	}
}

const simSteps = 3500

// choose draws how much goes wrong in this run.
func (w *world) choose() {
	w.reads = []Reads{ReadsLease, ReadsLinearizable}[w.rnd.IntN(2)]
	w.snapshotBytes = []int64{500, 3000, 1 << 20}[w.rnd.IntN(3)]
	w.faults = []float64{0, 0.004, 0.015}[w.rnd.IntN(3)]
	w.changes = []float64{0, 0.002, 0.01}[w.rnd.IntN(3)]
	w.timing = w.rnd.IntN(8) == 0
	if w.timing {
		w.faults = max(w.faults, 0.004)
		w.changes = 0 // the last voter of a cluster would trust its own clock
	}
	w.net.drop = []float64{0, 0.02, 0.2}[w.rnd.IntN(3)]
	w.net.twice = []float64{0, 0.05}[w.rnd.IntN(2)]
	w.net.swap = []float64{0, 0.1}[w.rnd.IntN(2)]
}

func (w *world) chance(p float64) bool { return p > 0 && w.rnd.Float64() < p }

// between draws a duration of up to so many milliseconds.
func (w *world) between(least, most int) time.Duration {
	return time.Duration(least+w.rnd.IntN(most-least+1)) * time.Millisecond
}

// note adds a line to the trace.
func (w *world) note(format string, args ...any) {
	if w.trace == nil && !w.verbose {
		return
	}
	line := fmt.Sprintf("%d %v %s", w.events, w.now, w.name) + fmt.Sprintf(format, args...)
	if w.trace != nil {
		_, _ = w.trace.Write([]byte(line))
	}
	if w.verbose {
		w.t.Log(line)
	}
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	test, _, _ := strings.Cut(w.t.Name(), "/")
	w.t.Fatalf("seed %d, event %d: %s%s\nrun it again: go test ./internal/node -run '%s$' -seed %d -v",
		w.seed, w.events, w.name,
		fmt.Sprintf(format, args...), test, w.seed)
}

// end closes all nodes.
func (w *world) end() {
	for _, n := range w.nodes {
		if n.node != nil {
			n.close()
		}
	}
}

// happen makes one event happen.
func (w *world) happen() {
	w.events++
	switch p := w.rnd.Float64(); {
	case w.trap == nil && w.chance(w.faults):
		w.breakSomething()
	case w.uneven && w.chance(w.faults/4):
		w.anyNode().stallLog()
	case w.chance(w.changes):
		w.changeMembers()
	case w.varied != nil && w.chance(0.03):
		w.vary()
	case p < 0.39:
		w.net.deliver()
	case p < 0.78:
		w.anyNode().work()
	case p < 0.90:
		w.request()
	case w.strained: // or heartbeats would take most of the events
		w.pass(time.Duration(1+w.rnd.IntN(4)) * time.Millisecond)
	default:
		w.pass(time.Duration(1+w.rnd.IntN(30)) * time.Millisecond)
	}
	w.springTrap()
	w.pollMembers()
	w.observe()
}

// pass lets time pass.
func (w *world) pass(d time.Duration) {
	w.now += d
	for _, n := range w.nodes {
		if n.paused && w.reads == ReadsLinearizable {
			n.stood += d // as if a hypervisor had stopped the machine
			w.stills = append(w.stills, simSpan{w.now - d, w.now})
		}
		if n.up() && !n.paused {
			n.tick(d)
		}
		if n.up() && !n.paused {
			n.sweep()
			n.poll()
		}
		if n.up() && !n.paused && w.archive != nil {
			w.archive.step(n)
		}
	}
	w.checkLeases()
}

// request lets an idle client send a request.
func (w *world) request() {
	client, n := w.rnd.IntN(simClients), w.anyNode()
	if w.busy[client] || !n.up() || n.paused {
		return
	}
	w.serial++
	in, ok := w.resume(client)
	if !ok {
		in, ok = w.choice(client)
	}
	if ok {
		w.begin(client, n, in)
	}
}

// simKinds are the requests for several keys.
var simKinds = []string{"move", "look", "look", "look", "script", "total", "once", "push", "pop", "take", "peek",
	"poll", "polltake"}

// choice draws the request of a client. ok is false if it sends none.
func (w *world) choice(client int) (in simInput, ok bool) {
	if w.timing && w.rnd.IntN(4) > 0 {
		return w.aboutVolatile([]string{"setpx", "volatile", "volatile"}[w.rnd.IntN(3)])
	}
	if w.strained && w.rnd.IntN(2) == 0 {
		return w.strain(client)
	}
	if k := w.rnd.IntN(13 + len(simKinds)); k >= 13 {
		in, ok = w.draw(client, simKinds[k-13])
		if ok && in.kind == "once" {
			w.numbered(client, in)
			in, ok = w.resume(client)
		}
		return in, ok
	}
	in = simInput{kind: []string{"get", "get", "set", "setnx", "append", "incr", "del", "getset", "mset", "mget",
		"mget", "setpx", "volatile"}[w.rnd.IntN(13)], key: string("abc"[w.rnd.IntN(3)]),
		value: fmt.Sprintf("v%d.", w.serial)}
	switch in.kind {
	case "incr":
		in.key = "n"
	case "mset", "mget":
		in.key = "pair"
	case "setpx", "volatile":
		return w.aboutVolatile(in.kind)
	case "get":
		in.key = string("abcn"[w.rnd.IntN(4)])
	}
	return in, true
}

// aboutVolatile makes a request that sets a volatile key, or reads one of the last that were set.
func (w *world) aboutVolatile(kind string) (in simInput, ok bool) {
	if kind == "setpx" {
		return simInput{kind: kind, key: fmt.Sprintf("x%d", w.serial), value: fmt.Sprintf("v%d.", w.serial)}, true
	}
	key := w.lastVolatile()
	return simInput{kind: "get", key: key}, key != ""
}

// lastVolatile returns one of the newest keys with a time to live, or "".
func (w *world) lastVolatile() string {
	var keys []string
	for _, op := range w.history {
		if in := op.Input.(simInput); in.kind == "setpx" {
			keys = append(keys, in.key)
		}
	}
	if len(keys) == 0 {
		return ""
	}
	keys = keys[max(0, len(keys)-3):]
	return keys[w.rnd.IntN(len(keys))]
}

// breakSomething begins a fault or ends one.
func (w *world) breakSomething() {
	n, other := w.anyNode(), w.anyNode()
	if w.timing && w.rnd.IntN(2) == 0 {
		w.disturbTime(n)
		return
	}
	switch w.rnd.IntN(14) {
	case 10, 11, 12, 13:
		w.setTrap()
	case 0:
		if n.up() {
			n.crash()
		}
	case 1, 2, 9:
		if n.up() {
			n.armCrash()
		}
	case 3, 4:
		if n.node == nil && !n.gone {
			n.start()
			w.seen.restarts++
		}
	case 5:
		if n.up() {
			n.paused = !n.paused
			w.seen.pauses++
			w.note("paused %d: %v", n.id, n.paused)
		}
	case 6:
		w.cutSomething(n, other)
	case 7:
		w.breakClock(n)
	case 8:
		if n.up() && !n.paused && n.node.Leading() && n != other {
			n.step.Transfer(other.id)
			w.seen.transfers++
			w.note("transfer %d->%d", n.id, other.id)
			n.reap()
		}
	}
}

// trap is a leader that does not know that it has been replaced, or soon will be.
type trap struct {
	node *simNode
	term uint64
	done int // requests by then
}

// setTrap pauses the leader, or makes it hand over and cuts it off.
func (w *world) setTrap() {
	for _, n := range w.nodes {
		if w.trap != nil || !n.up() || n.paused || !n.node.Leading() {
			continue
		}
		w.trap = &trap{n, n.node.group.View().Term, w.seen.done}
		clear(w.net.cut)
		if w.rnd.IntN(2) == 0 {
			n.paused = true
		} else {
			n.step.Transfer(w.nodes[int(n.id)%len(w.nodes)].id)
			w.seen.transfers++
			for _, other := range w.nodes {
				w.net.cut[[2]uint64{other.id, n.id}] = other != n
			}
		}
		w.note("trap %d, paused %v", n.id, n.paused)
	}
}

// springTrap asks the old leader after the new one has acknowledged a write. It must not answer from the old
// state.
func (w *world) springTrap() {
	t := w.trap
	if t == nil {
		return
	}
	if !t.node.up() {
		w.trap = nil
		return
	}
	other := slices.ContainsFunc(w.nodes, func(n *simNode) bool {
		return n.up() && n.node.Leading() && n.node.group.View().Term > t.term
	})
	if !other || w.seen.done < t.done+2 || w.rnd.IntN(4) != 0 {
		return
	}
	w.note("spring %d", t.node.id)
	w.seen.traps++
	t.node.paused, w.trap = false, nil
	for client := range simClients {
		switch {
		case w.busy[client]:
		case w.watch[client] != nil && w.watch[client].input.kind == "look":
			in := w.watch[client].input
			in.kind = "lookagain"
			w.begin(client, t.node, in)
		case client == 4:
			w.begin(client, t.node, simInput{kind: "total", key: "ledger"})
		case client == 5:
			w.begin(client, t.node, simInput{kind: "peek", key: "queue"})
		default:
			w.begin(client, t.node, simInput{kind: "get", key: string("abcn"[client%4])})
		}
	}
	t.node.poll()
	clear(w.net.cut)
}

// cutSomething cuts a connection in one direction or both, isolates a node, or heals the network.
func (w *world) cutSomething(n, other *simNode) {
	cut := w.net.cut
	switch w.rnd.IntN(4) {
	case 0:
		clear(cut)
	case 1:
		cut[[2]uint64{n.id, other.id}] = true
	case 2:
		cut[[2]uint64{n.id, other.id}], cut[[2]uint64{other.id, n.id}] = true, true
	case 3:
		for _, o := range w.nodes {
			cut[[2]uint64{n.id, o.id}], cut[[2]uint64{o.id, n.id}] = true, true
		}
	}
	w.seen.cuts++
	w.note("cut %v", len(cut))
}

// observe checks what must always hold.
func (w *world) observe() {
	if w.varied != nil {
		defer w.pollVaried()
	}
	for _, n := range w.nodes {
		n.reap()
		if !n.up() {
			continue
		}
		n.lacks = n.node.log.Incomplete() != 0
		if w.archive != nil {
			w.archive.record(n)
		}
		if n.stepped {
			n.stepped = false
			n.compareMembers()
		}
		v := n.node.group.View()
		if v.Role != "leader" {
			continue
		}
		n.checkLeader()
		n.checkMandate()
		w.countVotes(n)
	}
}

// heal ends all faults.
func (w *world) heal() {
	w.note("heal")
	w.healed = true
	w.faults = 0
	w.net.drop = 0
	w.net.twice = 0
	w.net.swap = 0
	clear(w.net.cut)
	for _, n := range w.nodes {
		n.fuse, n.paused = 0, false
		n.stalledUntil = 0
		if n.node == nil && !n.gone {
			n.start()
		}
	}
}

// settle lets all requests end, reads everything from every node, and compares the results.
func (w *world) settle() {
	w.quiesce()
	w.settled = true
	for _, n := range w.present() {
		if !n.up() {
			continue // a change that was under way has removed it
		}
		for client, key := range []string{"a", "b", "c", "n"} {
			w.begin(client, n, simInput{kind: "get", key: key})
		}
		w.begin(4, n, simInput{kind: "mget", key: "pair"})
		w.begin(5, n, simInput{kind: "peek", key: "queue"})
		w.begin(6, n, simInput{kind: "total", key: "ledger"})
		if w.strained {
			w.begin(7, n, simInput{kind: "count", key: "crowd"})
		}
		w.quiesce()
	}
	var first uint64
	for i, n := range w.present() {
		if why := n.node.group.Corrupt(); why != "" {
			w.fail("node %d takes itself for corrupt: %s", n.id, why)
		}
		sum, err := n.node.state.Machine().Digest()
		if err != nil {
			w.fail("node %d: %v", n.id, err)
		}
		if i == 0 {
			first = sum
		} else if sum != first {
			w.fail("nodes %d and %d hold different states at %v",
				w.present()[0].id, n.id, n.node.state.Machine().Applied())
		}
		if was, is := w.present()[0].members(), n.members(); was != is {
			w.fail("nodes %d and %d know different members: %s, %s", w.present()[0].id, n.id, was, is)
		}
	}
}

// quiesce runs until every request has ended and all nodes have applied the same entries.
func (w *world) quiesce() {
	const eventsMax = 100_000
	for start := w.events; !w.quiet(); {
		w.events++
		if w.events-start > eventsMax {
			w.fail("the healed cluster does not come to rest: busy %v, %s", w.busy, w.describe())
		}
		switch w.rnd.IntN(20) {
		case 0:
			// Five nodes send about as many frames as this loop delivers. A backlog would cost the leader its quorum.
			if !w.net.deliver() {
				w.pass(10 * time.Millisecond)
			}
		case 1, 2, 3, 4, 5, 6, 7, 8:
			w.net.deliver()
		default:
			w.anyNode().work()
		}
		w.resend()
		w.pollJoiner()
		w.stopForgotten()
		w.observe()
	}
}

func (w *world) quiet() bool {
	if slices.Contains(w.busy[:], true) ||
		slices.ContainsFunc(w.sessions[:], func(s simSession) bool { return s.pending != nil }) {
		return false
	}
	if w.varied != nil && len(w.varied.pending) > 0 {
		return false
	}
	present := w.present()
	first := present[0].node.group.Status()
	if !slices.ContainsFunc(present, func(n *simNode) bool { return n.id == first.Leader }) {
		return false // there is no leader, or the leader has removed itself and the others have yet to elect one
	}
	if len(first.Members) != len(present) ||
		slices.ContainsFunc(first.Members, func(m raftnode.Member) bool { return m.Promote }) {
		return false // removed nodes have yet to learn of it, and new ones to become voters
	}
	for _, n := range present {
		s := n.node.group.Status()
		if s.Leader != first.Leader || s.Commit != first.Commit || s.Applied != first.Commit ||
			s.LastIndex != first.Commit {
			return false
		}
	}
	return true
}

func (w *world) describe() (out string) {
	for _, n := range w.present() {
		out += fmt.Sprintf("\nnode %d knows %s", n.id, n.members())
	}
	for _, n := range w.present() {
		s := n.node.group.Status()
		out += fmt.Sprintf("\nnode %d: %s of %d in term %d, log %d-%d, commit %d, applied %d",
			n.id, s.Role, s.Leader, s.Term,
			s.FirstIndex, s.LastIndex, s.Commit, s.Applied)
	}
	return out
}
