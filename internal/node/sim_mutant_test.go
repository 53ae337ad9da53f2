package node

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"redoubt/test/tier"
)

// simMutant is the product without one safety rule.
type simMutant struct {
	name, rule string
	edits      []simEdit
}

// simEdit replaces a text that occurs once in a file, whose path begins at the module root. In the replacement,
// OLD stands for that text, and MUTANT for an expression that is true while the mutant is switched on.
type simEdit struct{ file, old, replacement string }

var simMoveMutants = []simMutant{
	{"open-once", "the target logs Open once", []simEdit{
		{"internal/shard/move.go", "case r.In.Move >= s.Move", "OLD && !MUTANT"}}},
	{"token", "pieces carry the token of their mover", []simEdit{
		{"internal/shard/mover/source.go", "err = errSucceeded", "if MUTANT { t.token = 1 }; OLD"}}},
	{"fence-undecided", "the source logs Fence unless the move is decided", []simEdit{
		{"internal/shard/move.go", "case r.Out.Decided(s.Move):\n\t\treturn errDecided",
			"case r.Out.Decided(s.Move) && !MUTANT:\n\t\treturn errDecided"}}},
	{"snapshot-fenced", "the last snapshot shows the fence", []simEdit{
		{"internal/shard/mover/transfer.go", "t.deadline = t.node.Clock() + t.pause()",
			"OLD; if MUTANT { early[t], _ = t.node.Snapshot() }"},
		{"internal/shard/mover/transfer.go", "r, err := shard.Decode(snapshot.Ownership())",
			"OLD; if MUTANT { snapshot.Close(); snapshot = early[t]; delete(early, t) }"},
		{"internal/shard/mover/transfer.go", "defer t.advance(nil)",
			"OLD; defer func() { if early[t] != nil { early[t].Close() } }()"},
		{"internal/shard/mover/transfer.go", "type transfer struct",
			"var early = map[*transfer]*fsm.SlotSnapshot{}; OLD"}}},
	{"snapshot-synced", "the last snapshot is synced", []simEdit{
		{"internal/shard/mover/transfer.go", "err = t.node.Sync()", "if !MUTANT { OLD }"}}},
	{"adds-up", "the target logs Ready only if the pieces add up", []simEdit{
		{"internal/shard/move.go", "r.In.Pieces != s.Pieces || tx.Hidden() != s.Size", "(OLD) && !MUTANT"}}},
	{"promise", "the target keeps the rows until the source decides", []simEdit{
		{"internal/shard/move.go", "case r.In.Phase == Readied", "OLD && !MUTANT"}}},
	{"leave-fenced", "the source logs Leave only while the slots are fenced", []simEdit{
		{"internal/shard/move.go", "r.Out.Phase != Fenced", "OLD && !MUTANT"}}},
	{"purge-home", "the purge spares home keys", []simEdit{
		{"fsm/internal/slotcopy/purge.go", "p.target.Spreads(key)", "(OLD || MUTANT)"}}},
	{"export-home", "the mover leaves home keys out", []simEdit{
		{"fsm/internal/slotcopy/export.go", "e.isHomeKey(before) || e.isHomeKey(now)", "(OLD) && !MUTANT"}}},
	{"export-database", "the mover walks the spread database", []simEdit{
		{"fsm/internal/slotcopy/walk.go", "return &ks.DBs[ks.SpreadDB()]",
			"if MUTANT { return &ks.DBs[0] }; OLD"}}},
	{"ready-synced", "Ready is synced before the source hears of it", []simEdit{
		unsynced("r.In.Move == r.Map.Move.Number && r.In.Phase == shard.Readied")}},
	{"decision-synced", "the decision is synced before another shard hears of it", []simEdit{
		unsynced("r.Out.Decided(r.Map.Move.Number)")}},
	{"settle-synced", "Settle is synced before the home hears of it", []simEdit{
		unsynced("r.In.Move == r.Map.Move.Number && r.In.Phase == shard.Mine")}},
	{"map-synced", "the map is synced before it leaves the home", []simEdit{
		unsynced("r.Self == shard.Home && r.Map.Move.From != r.Self && r.In.Move != r.Map.Move.Number")}},
}

// unsynced lets a shard answer without a sync while a move is under way and its record r meets a condition.
func unsynced(condition string) simEdit {
	return simEdit{"internal/shard/mover/serve.go", "return answer, n.Sync()",
		"if r := answer.Record; MUTANT && r != nil && r.Map.Move != nil && " + condition +
			" { return answer, nil }; OLD"}
}

var simEarlyVoteRequest = simEdit{"raftnode/ready.go", "voteRequests = append(voteRequests, m)",
	"if MUTANT { l.outbox.submit(m); continue }; OLD"}

var simElectionMutants = []simMutant{
	{"vote-durable", "a candidate stores its vote before it requests others", []simEdit{simEarlyVoteRequest}},
	{"vote-twice", "an early request lets a node lead a term twice, if no other check comes first", []simEdit{
		simEarlyVoteRequest,
		{"internal/node/sim_raft_test.go", "!stored.covers(needed)", "OLD && !MUTANT"}}},
	{"lease-shortest", "a lease ends with the shortest promise", []simEdit{
		{"raftnode/promise.go", "shortest = p.time.promise()", "OLD; if MUTANT { return shortest, false }"}}},
	{"lease-restart", "a node keeps the promise of its previous process", []simEdit{
		{"raftnode/promise.go", "stored, err := p.log.Promise()", "OLD; if MUTANT { stored = 0 }"}}},
	{"lease-shorten", "a shorter promise is stored only after the former has run out", []simEdit{
		{"raftnode/promise.go", "case stored < p.time.promise()", "OLD || MUTANT"}}},
	{"lease-candidate", "a node does not campaign within its promise", []simEdit{
		{"raftnode/elections.go", "timeouts := int(", "if MUTANT { now = max(now, e.promise.until) }; OLD"}}},
}

// simHunts says which simulation has to find which mutants.
var simHunts = []struct {
	mutants []simMutant
	test    string
	seeds   string // the flag with their number
	// violation matches the failures that show harm. A mutant must not count as found because it panics, for example.
	violation string
}{
	{
		mutants:   simElectionMutants,
		test:      "TestSimElections",
		seeds:     fmt.Sprint("-sim.runs=", simQuickRuns), // a plain go test has to find them
		violation: `before its term and vote are durable|leads term \d+ twice|a lease outlasts the promises`,
	},
	{
		mutants: simMoveMutants,
		test:    "TestSimShards",
		seeds:   "-sim.shards=100", // far more than a mutant survives, so that luck plays no part
		violation: `both serve|has given up the move|lacks an acknowledged write|different maps|not linearizable|` +
			`waits for ever for the last move|does not serve what the map says`,
	},
}

// simMutantVariable is the environment variable that switches a mutant on.
const simMutantVariable = "REDOUBT_TEST_MUTANT"

// TestLongMutants takes each safety rule out of the product, and demands that the simulation fails. All mutants are
// in one test binary, which is built from edited copies of the sources.
func TestLongMutants(t *testing.T) {
	tier.Long(t)
	dir := t.TempDir()
	binary := filepath.Join(dir, "mutants.test")
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-overlay", writeMutants(t, dir), "-o", binary,
		".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, hunt := range simHunts {
		run := func(mutant string, flags ...string) ([]byte, error) {
			flags = append(flags, "-test.run=^"+hunt.test+"$", fmt.Sprint("-sim.from=", *simFrom))
			cmd := exec.Command(binary, flags...)
			cmd.Dir, cmd.Env = dir, append(os.Environ(), simMutantVariable+"="+mutant, "GOGC=400")
			return cmd.CombinedOutput()
		}
		if out, err := run("", "-sim.runs=1", "-sim.shards=1"); err != nil {
			t.Fatalf("%s fails without a mutant: %v: %s", hunt.test, err, out)
		}
		violation := regexp.MustCompile(`seed (\d+), event \d+: (.*(` + hunt.violation + `)[^:\n]*)`)
		for _, m := range hunt.mutants {
			t.Run(m.name, func(t *testing.T) {
				out, err := run(m.name, hunt.seeds)
				found := violation.FindSubmatch(out)
				if err == nil || found == nil {
					t.Fatalf("%s does not show why %s: %v: %s", hunt.test, m.rule, err, out)
				}
				t.Logf("seed %s: %s", found[1], found[2])
			})
		}
	}
}

// TestMutantsApply notices in every run of the tests that the sources have changed under a mutant.
func TestMutantsApply(t *testing.T) { writeMutants(t, t.TempDir()) }

// writeMutants writes the edited sources into a directory, and returns the file for the -overlay flag of the go
// command.
func writeMutants(t *testing.T, dir string) (overlay string) {
	sources := map[string]string{}
	for _, m := range slices.Concat(simElectionMutants, simMoveMutants) {
		on := fmt.Sprintf("(mutantOS.Getenv(%q) == %q)", simMutantVariable, m.name)
		for _, e := range m.edits {
			path, err := filepath.Abs(filepath.Join("..", "..", e.file))
			if err != nil {
				t.Fatal(err)
			}
			if sources[path] == "" {
				source, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				sources[path] = strings.Replace(string(source), "import (", `import (mutantOS "os";`, 1)
			}
			if count := strings.Count(sources[path], e.old); count != 1 {
				t.Fatalf("mutant %s: %s has %q %d times, and must have it once", m.name, e.file, e.old, count)
			}
			sources[path] = strings.Replace(sources[path], e.old,
				strings.NewReplacer("OLD", e.old, "MUTANT", on).Replace(e.replacement), 1)
		}
	}
	write := func(name string, content []byte) string {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	copies := map[string]string{}
	for path, source := range sources {
		copies[path] = write(fmt.Sprint(len(copies), ".go"), []byte(source))
	}
	list, _ := json.Marshal(map[string]any{"Replace": copies}) // cannot fail for strings
	return write("overlay.json", list)
}
