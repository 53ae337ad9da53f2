package node

import (
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/vector"
	"redoubt/test/tier"
)

// TestSimSearch takes an index of the first format through its conversion and the build of its partitions, amid writes
// and faults. Nodes must be equal at each position of the log, and find the documents that were acknowledged.
func TestSimSearch(t *testing.T) {
	if testing.Short() {
		t.Skip("each run takes seconds on one goroutine")
	}
	if *simSeed != 0 {
		runSimSearch(newWorld(t, *simSeed, true))
		return
	}
	tier.E2E(t)
	var early, all simSeen
	runs := eachSeed(t, max(1, *simRuns/12), func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, false)
		seen := runSimSearch(w)
		early.add(&seen)
		all.add(&w.seen)
	})
	report := t.Logf
	if runs >= 4 && min(early.crashes, early.leaders, early.snapshots) == 0 {
		report = t.Errorf
	}
	report("the steps have met %d of %d crashes, %d of %d leaders and %d of %d snapshots",
		early.crashes, all.crashes, early.leaders, all.leaders, early.snapshots, all.snapshots)
}

func TestSimSearchIsReplayable(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("each run takes seconds on one goroutine")
	}
	sums := map[uint64]bool{}
	for i := range 2 {
		t.Run(fmt.Sprintf("run=%d", i), func(t *testing.T) {
			w := newWorld(t, 1, false)
			w.trace = fnv.New64a()
			runSimSearch(w)
			sums[w.trace.Sum64()] = true
		})
	}
	if len(sums) > 1 {
		t.Error("one seed gives two different runs")
	}
}

const (
	// With simSearchHalvings, a step takes a few documents, and searches among more than 156 use partitions.
	simSearchHalvings = 6
	// simDocuments exist at a time, which is more than two partitions hold. A request replaces simBatch of them.
	simDocuments, simBatch = 300, 10
)

// simSearch is the only client of its world. It repeats a request until that is acknowledged, so an earlier attempt may
// still be executed later. Its writes are such that this changes none of the documents from oldest on.
type simSearch struct {
	*world
	vectors []string // by the number of the document
	oldest  int      // those before it were deleted
	digests map[fsm.Position]uint64
	checked [simNodes]fsm.Position
}

// runSimSearch returns what has happened between the upgrade and the end of the steps.
func runSimSearch(w *world) (duringSteps simSeen) {
	w.timing = false
	w.strained = false
	w.varied = nil
	w.archive = nil
	w.halvings = simSearchHalvings
	w.heldVersion = gate.Documents
	w.snapshotBytes = min(w.snapshotBytes, 3000)
	w.net.drop = min(w.net.drop, 0.02)
	w.faults = 0
	defer w.end()
	s := &simSearch{world: w, digests: map[fsm.Position]uint64{}}
	s.repair()
	s.awaitVersion(gate.Documents)
	s.do(simWrite("FT.CREATE all SCHEMA n NUMERIC SORTABLE g TAG SORTABLE t TEXT SORTABLE " +
		"v VECTOR HNSW 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC L2"))
	for len(s.vectors) < simDocuments {
		s.do(s.additions()...)
	}

	w.seen = simSeen{}
	w.faults = 0.004
	w.heldVersion = 0
	s.awaitVersion(gate.IndexStructures)
	s.do(command.SetConfigCall(false, command.ApproximationName, "yes"))
	s.do(simWrite("FT.CREATE even FILTER @n%%2==0 SCHEMA n NUMERIC"))
	for !strings.Contains(s.do(simCall(true, "FT.INFO", "all")), "approximate") {
		if s.oldest > 20*simDocuments {
			w.fail("the steps do not end")
		}
		s.replaceBatch()
	}
	duringSteps = w.seen
	s.findAll()
	for range simDocuments / simBatch {
		s.replaceBatch()
	}

	w.calm()
	s.findAll()
	s.checkStructures()
	w.settle()
	return duringSteps
}

func simWrite(format string, args ...any) fsm.Call {
	return simCall(false, strings.Fields(fmt.Sprintf(format, args...))...)
}

// simDocument returns the key of a document, which is also a word of its text. Keys sort like their numbers.
func simDocument(number int) string { return fmt.Sprintf("d%05d", number) }

// drawVector drifts with the documents, so that partitions are split at one end and dissolved at the other.
func (s *simSearch) drawVector() string {
	return string(vector.AppendFloat32s(nil, float64(len(s.vectors))/30, s.rnd.Float64(), s.rnd.Float64()))
}

func (s *simSearch) additions() (calls []fsm.Call) {
	for range simBatch {
		number := len(s.vectors)
		key := simDocument(number)
		s.vectors = append(s.vectors, s.drawVector())
		calls = append(calls, simWrite("HSET %s n %d g G%s t Running,%s", key, number, key, key),
			simCall(false, "HSETNX", key, "v", s.vectors[number]))
	}
	return calls
}

// replaceBatch adds documents, deletes the oldest ones, and gives one in the middle another vector.
func (s *simSearch) replaceBatch() {
	calls := s.additions()
	for range simBatch {
		calls = append(calls, simWrite([]string{"DEL %s", "PEXPIRE %s 1"}[s.rnd.IntN(2)], simDocument(s.oldest)))
		s.oldest++
	}
	moved := s.oldest + simDocuments/2
	s.vectors[moved] = s.drawVector()
	newest := len(s.vectors) - 1
	s.do(append(calls,
		simCall(false, "HSET", simDocument(moved), "v", s.vectors[moved]),
		simWrite("FT.SYNUPDATE all %[1]s %[1]s like%[1]s", simDocument(newest)),
		simWrite("FT.SUGADD typed %s %d INCR", simDocument(newest), newest),
		simWrite("FT.SUGDEL typed %s", simDocument(s.oldest-1)))...)
	s.find(newest, moved, s.oldest+s.rnd.IntN(simDocuments))
}

// find searches for documents by their own vectors.
func (s *simSearch) find(numbers ...int) {
	var calls []fsm.Call
	for _, number := range numbers {
		calls = append(calls, simCall(true, "FT.SEARCH", "all", "*=>[KNN 1 @v $q]", "NOCONTENT",
			"PARAMS", "2", "q", s.vectors[number], "DIALECT", "2"))
	}
	for i, reply := range s.replies(calls) {
		if got, key := simWords(reply), simDocument(numbers[i]); got != "1 "+key {
			s.fail("the vector of %s finds %q", key, got)
		}
	}
}

func (s *simSearch) findAll() {
	var numbers []int
	for i := range simDocuments {
		numbers = append(numbers, s.oldest+i)
	}
	for batch := range slices.Chunk(numbers, simBatch) {
		s.find(batch...)
	}
}

// checkStructures shows that the filter, the synonyms, the suggestions and the orders are right as well as equal.
func (s *simSearch) checkStructures() {
	expect := func(want, format string, args ...any) {
		line := fmt.Sprintf(format, args...)
		if got := s.do(simCall(true, strings.Fields(line)...)); got != want {
			s.fail("%s: got %q, want %q", line, got, want)
		}
	}
	expect(strconv.Itoa(simDocuments/2), "FT.SEARCH even @n>=%d LIMIT 0 0 DIALECT 2", s.oldest)
	for offset := 0; offset < simDocuments; offset += simBatch {
		key := simDocument(len(s.vectors) - 1 - offset)
		expect("1 "+key, "FT.SEARCH all like%s NOCONTENT", key)
		expect(key, "FT.SUGGET typed %s", key)
		expect("1 "+key, "FT.SEARCH all * NOCONTENT SORTBY %c DESC WITHOUTCOUNT LIMIT %d 1", "ngt"[offset%3], offset)
	}
}

// simWords returns the strings and integers of a reply, with spaces between them.
func simWords(reply resp.Reply) string {
	var words []string
	for line := range strings.FieldsSeq(string(reply.Append(nil, 2))) {
		if line[0] != '*' && line[0] != '$' {
			words = append(words, strings.TrimLeft(line, ":+"))
		}
	}
	return strings.Join(words, " ")
}

// do returns the words of the first reply.
func (s *simSearch) do(calls ...fsm.Call) string { return simWords(s.replies(calls)[0]) }

// replies sends a transaction to any node, until one acknowledges it.
func (s *simSearch) replies(calls []fsm.Call) []resp.Reply {
	var req *fsm.Request
	var waits, acknowledged bool
	s.await("a request is acknowledged", func() bool {
		if n := s.anyNode(); !waits && !acknowledged && n.up() && !n.paused {
			s.note("%s at %d", calls[0].Args[0], n.id)
			req = &fsm.Request{Calls: slices.Clone(calls), Atomic: true, Users: fsm.Unchecked}
			waits = true
			n.spawn(func() {
				err := n.node.requests.Do(req)
				waits = false
				acknowledged = err == nil && n.up()
				if err != nil && !errors.Is(err, nodeinfo.ErrUncertain) &&
					!isSimRefusal(nodeinfo.ErrorReply(err).Text) {
					s.fail("node %d refuses %s: %v", n.id, calls[0].Args[0], err)
				}
			})
		}
		return acknowledged
	})
	for i, reply := range req.Replies {
		if reply.IsError() && !strings.Contains(reply.Text, "Index already exists") {
			s.fail("%q: %s", calls[i].Args, reply.Text)
		}
	}
	return req.Replies
}

func (s *simSearch) awaitVersion(version uint32) {
	s.await("the version rises", func() bool {
		return !slices.ContainsFunc(s.nodes, func(n *simNode) bool {
			return !n.up() || n.node.state.Version() < version
		})
	})
}

// await lets events happen until done reports true. Faults end sooner than in world.happen, since the steps need
// hundreds of entries.
func (s *simSearch) await(what string, done func() bool) {
	for start := s.now; !done(); {
		if s.now-start > 5*time.Minute {
			s.fail("waited in vain until %s: %s", what, s.describe())
		}
		s.events++
		switch {
		case s.chance(s.faults):
			s.breakSomething()
		case s.chance(s.faults / 2):
			s.repair()
		case s.chance(0.1):
			s.pass(time.Duration(1+s.rnd.IntN(30)) * time.Millisecond)
		default:
			s.net.deliver()
			s.anyNode().work()
		}
		s.advanceTasks()
		s.observe()
		s.compare()
	}
}

// repair ends the present faults, and starts the nodes that are down.
func (s *simSearch) repair() {
	s.note("repair")
	s.trap = nil
	clear(s.net.cut)
	for _, n := range s.nodes {
		n.paused = false
		if n.node == nil {
			n.start()
		}
	}
}

// compare checks each state against the first one at its position. By the end of the run, a snapshot may have replaced
// a state that differed.
func (s *simSearch) compare() {
	for _, n := range s.present() {
		machine := n.node.state.Machine()
		at := machine.Applied()
		if at == s.checked[n.id-1] {
			continue
		}
		s.checked[n.id-1] = at
		digest, err := machine.Digest()
		if err != nil {
			s.fail("node %d: %v", n.id, err)
		}
		if first, ok := s.digests[at]; ok && digest != first {
			s.fail("node %d holds a different state at %v", n.id, at)
		}
		s.digests[at] = digest
	}
}
