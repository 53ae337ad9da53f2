package chaos

import (
	"cmp"
	"fmt"
	"regexp"
	"testing"

	"redoubt/test/mutant"
	"redoubt/test/tier"
)

// storageBugs are mistakes of one line in the state, the archive and the stream for Redis replicas. Wrong data shows in
// too many ways to name a symptom.
var storageBugs = []mutant.Mutant{
	mutant.New("evict-complete", "a row cache that evicts is no longer complete",
		mutant.Replace("fsm/internal/cache/cache.go", "c.markPartial()\n\tif infos",
			"if !MUTANT { c.markPartial() }\nif infos")),
	mutant.New("overlap-skipped", "a restore applies the new part of an overlapping segment",
		mutant.Replace("internal/archive/download.go", "c.Entries = fresh",
			"OLD; if MUTANT && first < begin && known < begin { c.Entries = nil }")),
	mutant.New("full-buffer", "a lookup sees the buffer that is being written",
		mutant.Replace("fsm/internal/store/buffer.go", "yield(full.Set)", "if !MUTANT { OLD }")),
	mutant.New("old-iterator", "the applier sees the rows that have left the buffers",
		mutant.Replace("fsm/internal/store/lookup.go", "r.iterWrites == writes", "OLD || MUTANT")),
	mutant.New("newer-page", "a streamed reply ignores cached pages that are newer than its snapshot",
		mutant.Replace("fsm/internal/store/lookup.go", "row.Version <= newest", "(OLD || MUTANT)")),
	mutant.New("pending-pages", "a streamed reply sees the earlier writes of its transaction",
		mutant.Replace("fsm/reply_stream.go", "v := tx.newView()\n\tv.tx.rows.SetPending(pending)",
			"if MUTANT { pending = changeset.Pending{} }; OLD")),
	mutant.New("ingested-deletion", "an ingested buffer includes its deletions",
		mutant.Replace("fsm/internal/changeset/tables.go", "return in.table.Delete(key)",
			"if MUTANT { return nil }; OLD")),
	mutant.New("warm-partial", "a cache that fills up while it is warmed does not become complete",
		mutant.Replace("fsm/internal/store/warm.go", "InsertWithoutEviction(n, row):", "InsertWithoutEviction(n, row) && !MUTANT:")),
	mutant.New("unstamped-row", "a read that has waited for the disk notices the rows that have changed meanwhile",
		mutant.Replace("fsm/internal/store/park.go", "p.stamps[c.ID()%stampSlots] = index", "if !MUTANT { OLD }")),
	mutant.New("unjournaled-page", "a slot move copies the pages that change between its rounds",
		mutant.Replace("fsm/internal/store/store.go", "j.note(changes)", "if !MUTANT { OLD }")),
	mutant.New("restore-early", "a restore to a time includes the writes of that millisecond",
		mutant.Replace("internal/archive/moment.go", "case latest <= s.at:",
			"case latest < s.at || latest == s.at && !MUTANT:")),
	mutant.New("inherited-file", "pruning keeps the files that a base has inherited",
		mutant.Replace("internal/archive/prune.go", "max(f.index, v.lastUse[f.object]) < v.bases[0].Index",
			"OLD || MUTANT && f.index < v.bases[0].Index")),
	mutant.New("backlog-edge", "a partial resync includes the bytes that only another node still has",
		mutant.Replace("server/internal/remote/replicas/link.go", "return l.write(gap)",
			"if MUTANT { return nil }; OLD")),
	mutant.New("replica-expired", "a Redis replica deletes an expired key before a write that has not seen it",
		mutant.Replace("fsm/replicate.go", "tx.wasHidden(key, before)", "OLD && !MUTANT")),
	mutant.New("replica-persist", "PERSIST reaches Redis replicas",
		mutant.Replace("fsm/replicate.go", `to.Add("PERSIST", key)`, "if !MUTANT { OLD }")),
	mutant.New("replica-undone", "a unit that is rolled back does not reach Redis replicas",
		mutant.Replace("fsm/savepoint.go", "tx.replicator.Rollback(s.replicated)", "if !MUTANT { OLD }")),
	mutant.New("partial-flush", "FLUSHALL empties all databases",
		mutant.Replace("internal/command/key.go", "tx.FlushDB(db)", "if !MUTANT || db == tx.DB() { OLD }")),
	mutant.New("long-forward", "a follower forwards the long arguments of a write",
		mutant.Replace("raftnode/forward.go", "frame = appendBytes(frame, p.Payload, p.Rest...)",
			"if MUTANT { p.Rest = nil }; OLD")),
}

func TestStorageBugsApply(t *testing.T) { mutant.Check(t, storageBugs) }

// TestLongStorageBugs demands that a seed fails with each bug.
func TestLongStorageBugs(t *testing.T) {
	tier.Long(t)
	binary := mutant.Build(t, storageBugs)
	failure := regexp.MustCompile(`(?s).*(seed \d+)\n.*?((FAILED|panic|a replica of)[^\n]*)`)
	for _, bug := range storageBugs {
		t.Run(bug.Name, func(t *testing.T) {
			out, err := binary.Command(bug.Name, "-test.run=^TestChaos$", "-test.failfast", "-test.timeout=1h",
				fmt.Sprint("-seed=", *firstSeed), fmt.Sprint("-seeds=", cmp.Or(*seeds, plantedSeeds))).CombinedOutput()
			found := failure.FindSubmatch(out)
			if err == nil || found == nil {
				t.Fatalf("no seed shows why %s: %v: %s", bug.Rule, err, out)
			}
			t.Logf("%s: %.200s", found[1], found[2])
		})
	}
}
