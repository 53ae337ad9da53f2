package node

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"redoubt/test/mutant"
	"redoubt/test/tier"
)

var simMoveMutants = []mutant.Mutant{
	mutant.New("open-once", "the target logs Open once",
		mutant.Replace("internal/shard/move.go", "case r.In.Move >= s.Move", "OLD && !MUTANT")),
	mutant.New("token", "pieces carry the token of their mover",
		mutant.Replace("internal/shard/mover/migration.go", "err = errLeaderChanged",
			"if MUTANT { m.token = 1 }; OLD")),
	mutant.New("fence-undecided", "the source logs Fence unless the move is decided",
		mutant.Replace("internal/shard/move.go", "case r.Out.Decided(s.Move):\n\t\treturn errDecided",
			"case r.Out.Decided(s.Move) && !MUTANT:\n\t\treturn errDecided")),
	mutant.New("snapshot-fenced", "the last snapshot shows the fence",
		mutant.Replace("internal/shard/mover/migration.go", "m.deadline = m.node.Clock() + m.fenceTimeout()",
			"OLD; if MUTANT { early[m], _ = m.node.Snapshot() }"),
		mutant.Replace("internal/shard/mover/migration.go", "r, err := shard.Decode(snapshot.Ownership())",
			"OLD; if MUTANT { snapshot.Close(); snapshot = early[m]; delete(early, m) }"),
		mutant.Replace("internal/shard/mover/migration.go", "defer m.advance(nil)",
			"OLD; defer func() { if early[m] != nil { early[m].Close() } }()"),
		mutant.Replace("internal/shard/mover/migration.go", "type migration struct",
			"var early = map[*migration]*fsm.SlotSnapshot{}; OLD")),
	mutant.New("snapshot-synced", "the last snapshot is synced",
		mutant.Replace("internal/shard/mover/migration.go", "err = m.node.Sync()", "if !MUTANT { OLD }")),
	mutant.New("adds-up", "the target logs Ready only if the pieces add up",
		mutant.Replace("internal/shard/move.go", "r.In.Pieces != s.Pieces || tx.Hidden() != s.Size",
			"(OLD) && !MUTANT")),
	mutant.New("promise", "the target keeps the rows until the source decides",
		mutant.Replace("internal/shard/move.go", "case r.In.Phase == Readied", "OLD && !MUTANT")),
	mutant.New("leave-fenced", "the source logs Leave only while the slots are fenced",
		mutant.Replace("internal/shard/move.go", "r.Out.Phase != Fenced", "OLD && !MUTANT")),
	mutant.New("purge-home", "the purge spares home keys",
		mutant.Replace("fsm/internal/slotcopy/purge.go", "p.target.Spreads(key)", "(OLD || MUTANT)")),
	mutant.New("export-home", "the mover leaves home keys out",
		mutant.Replace("fsm/internal/slotcopy/export.go", "e.isHomeKey(before) || e.isHomeKey(now)",
			"(OLD) && !MUTANT")),
	mutant.New("export-database", "the mover walks the spread database",
		mutant.Replace("fsm/internal/slotcopy/walk.go", "return &ks.DBs[ks.SpreadDB()]",
			"if MUTANT { return &ks.DBs[0] }; OLD")),
	mutant.New("ready-synced", "Ready is synced before the source hears of it",
		unsynced("r.In.Move == r.Map.Move.Number && r.In.Phase == shard.Readied")),
	mutant.New("decision-synced", "the decision is synced before another shard hears of it",
		unsynced("r.Out.Decided(r.Map.Move.Number)")),
	mutant.New("settle-synced", "Settle is synced before the home hears of it",
		unsynced("r.In.Move == r.Map.Move.Number && r.In.Phase == shard.Mine")),
	mutant.New("map-synced", "the map is synced before it leaves the home",
		unsynced("r.Self == shard.Home && r.Map.Move.From != r.Self && r.In.Move != r.Map.Move.Number")),
}

// unsynced lets a shard answer without a sync while a move is under way and its record r meets a condition.
func unsynced(condition string) mutant.Edit {
	return mutant.Replace("internal/shard/mover/serve.go", "return answer, n.Sync()",
		"if r := answer.Record; MUTANT && r != nil && r.Map.Move != nil && "+condition+
			" { return answer, nil }; OLD")
}

var simEarlyVoteRequest = mutant.Replace("raftnode/loop.go", "voteRequests = append(voteRequests, m)",
	"if MUTANT { l.outbox.submit(m); continue }; OLD")

var simElectionMutants = []mutant.Mutant{
	mutant.New("vote-durable", "a candidate stores its vote before it requests others", simEarlyVoteRequest),
	mutant.New("vote-twice", "an early request lets a node lead a term twice, if no other check comes first",
		simEarlyVoteRequest,
		mutant.Replace("internal/node/sim_raft_test.go", "!stored.covers(needed)", "OLD && !MUTANT")),
	mutant.New("lease-shortest", "a lease ends with the shortest promise",
		mutant.Replace("raftnode/lease.go", "shortest = p.time.promise()", "OLD; if MUTANT { return shortest }")),
	mutant.New("lease-restart", "a node keeps the promise of its previous process",
		mutant.Replace("raftnode/lease.go", "stored, err := p.log.Promise()", "OLD; if MUTANT { stored = 0 }")),
	mutant.New("lease-shorten", "a shorter promise is stored only after the former has run out",
		mutant.Replace("raftnode/lease.go", "case stored < p.time.promise()", "OLD || MUTANT")),
	mutant.New("lease-candidate", "a node does not campaign within its promise",
		mutant.Replace("raftnode/elections.go", "free := e.promise",
			"if MUTANT { now = max(now, e.promise.until) }; OLD")),
}

// simHunts says which simulation has to find which mutants.
var simHunts = []struct {
	mutants []mutant.Mutant
	test    string
	seeds   string // the flag with their number
	// violation matches the failures that show harm. A mutant must not count as found because it panics, for example.
	violation string
}{
	{
		mutants:   simElectionMutants,
		test:      "TestSimElections",
		seeds:     fmt.Sprint("-sim.runs=", simCIRuns), // CI has to find them
		violation: `before its term and vote are durable|leads term \d+ twice|a lease outlasts the promises`,
	},
	{
		mutants: simMoveMutants,
		test:    "TestSimShards",
		seeds:   "-sim.shards=100", // far more than a mutant survives, so that luck plays no part
		violation: `both serve|has given up the move|lacks an acknowledged write|different maps|not linearizable|` +
			`waits forever for the (?:last move|balance)|does not serve what the map says`,
	},
}

// TestLongMutants takes each safety rule out of the product, and demands that the simulation fails.
func TestLongMutants(t *testing.T) {
	tier.Long(t)
	binary := mutant.Build(t, slices.Concat(simElectionMutants, simMoveMutants))
	for _, hunt := range simHunts {
		run := func(name string, flags ...string) ([]byte, error) {
			flags = append(flags, "-test.run=^"+hunt.test+"$", fmt.Sprint("-sim.from=", *simFrom))
			return binary.Command(name, flags...).CombinedOutput()
		}
		if out, err := run("", "-sim.runs=1", "-sim.shards=1"); err != nil {
			t.Fatalf("%s fails without a mutant: %v: %s", hunt.test, err, out)
		}
		violation := regexp.MustCompile(`seed (\d+), event \d+: (.*(` + hunt.violation + `)[^:\n]*)`)
		for _, m := range hunt.mutants {
			t.Run(m.Name, func(t *testing.T) {
				out, err := run(m.Name, hunt.seeds)
				found := violation.FindSubmatch(out)
				if err == nil || found == nil {
					t.Fatalf("%s does not show why %s: %v: %s", hunt.test, m.Rule, err, out)
				}
				t.Logf("seed %s: %s", found[1], found[2])
			})
		}
	}
}

// TestMutantsApply notices in every run of the tests that the sources have changed under a mutant.
func TestMutantsApply(t *testing.T) {
	mutant.Check(t, slices.Concat(simElectionMutants, simMoveMutants))
}
