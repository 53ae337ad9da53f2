package chaos

import (
	"cmp"
	"fmt"
	"regexp"
	"testing"
	"time"

	"redoubt/test/mutant"
	"redoubt/test/tier"
)

// plantedSeeds take about five minutes on one core.
const plantedSeeds = 250

// plantedBugs are mistakes of one line in Raft, the server, the router, the starter, the health model and the halt.
var plantedBugs = []struct {
	mutant  mutant.Mutant
	symptom string // matches the failures that the bug explains
	test    string // that finds it; TestChaos by default
}{
	{
		mutant: mutant.New("loop-null", "a pop that finds nothing in an event loop goes on to wait",
			mutant.Replace("server/looprequest.go", "replies[0].IsNull()", "OLD && !MUTANT")),
		symptom: `a pop timed out early`,
	},
	{
		mutant: mutant.New("watch-absent", "WATCH notices a key that has come and gone",
			mutant.Replace("internal/redis/absentkeys/absentkeys.go", "w.noticed()", "OLD && !MUTANT")),
		symptom: `WATCH missed`,
	},
	{
		mutant: mutant.New("handback-cache", "a relayed client drops its cache when it returns to its node",
			mutant.Replace("server/internal/clientstate/relayed.go", "s.Cache.Table.Forward(s.ID, 0, nil)",
				"if !MUTANT { OLD }")),
		symptom: staleCache,
	},
	{
		mutant: mutant.New("missed-messages", "a node that has missed messages disconnects its subscribers",
			mutant.Replace("server/effects.go", "b.clients.disconnectSubscribers(from, b.log)", "if !MUTANT { OLD }")),
		symptom: `has missed messages|arrived without v\d+`,
	},
	{
		mutant: mutant.New("no-fence", "a subscriber holds a shard's messages at a fence",
			mutant.Replace("server/internal/messaging/mirror/order.go", "if mustHold", "OLD && !MUTANT")),
		symptom: `arrived without v\d+`,
	},
	{
		mutant: mutant.New("cache-needed", "subscribers outlive a cache shard",
			mutant.Replace("server/internal/messaging/mirror/gap.go", "v.Map.Shard(id).HomeChannels", "OLD && !MUTANT")),
		symptom: `has reached a client of the home`,
	},
	{
		mutant: mutant.New("gap-unchecked", "a message that a cache shard has logged in a gap disconnects subscribers",
			mutant.Replace("server/internal/messaging/mirror/gap.go", "!witness.complete", "OLD && !MUTANT")),
		symptom: `has missed messages`,
	},
	{
		mutant: mutant.New("exec-uncertain", "an EXEC of unknown outcome is not reported as a conflict",
			mutant.Replace("server/multi.go", "case err != nil:", "OLD if MUTANT { return resp.NilArray }")),
		symptom: `EXEC => null`,
	},
	{
		mutant: mutant.New("repeat-write", "the router does not repeat a write whose reply is lost",
			mutant.Replace("internal/shard/router/pipeline.go", "i <= l.lastWrite",
				"OLD && !(MUTANT && i == l.lastWrite)")),
		symptom: `(applied|delivered) twice|applied, but refused|not linearizable|but not pushed|` +
			`wrong count|retained more often|transfers can have run|refused but delivered`,
	},
	{
		mutant: mutant.New("watch-lost", "keys count as changed if the proxy that watches them is lost",
			mutant.Replace("internal/shard/router/transaction.go", "case c.watch.active:",
				"case c.watch.active && !(MUTANT && c.watch.proxy != nil && !c.watch.proxy.isReady()):")),
		symptom: `WATCH missed`,
	},
	{
		mutant: mutant.New("proxy-cache", "a client drops its cache if the proxy that tracks its keys is lost",
			mutant.Replace("internal/shard/router/proxy.go", "if p.tracks.Load()", "OLD && !MUTANT")),
		symptom: staleCache,
	},
	{
		mutant: mutant.New("no-offers", "a shard pops for a routed client only when its router asks",
			mutant.Replace("internal/shard/router/block.go", "c.hasVersion(p.shard, gate.Offers)", "OLD && !MUTANT")),
		symptom: `stranded workers have left|an idle worker got UNCERTAIN|was lost, and no pop`,
	},
	{
		mutant: mutant.New("not-vacant", "a member that has lost its directory asks for admission",
			mutant.Replace("internal/node/start/decide/decide.go", "m.Incarnation == 0 && f.whoMet(m.ID) == nil",
				"(OLD || MUTANT)")),
		symptom: `has exited with 1:(.*\n){1,8}.*was known as incarnation`,
	},
	{
		mutant: mutant.New("silent-founder", "an empty founder waits for all other founders",
			mutant.Replace("internal/node/start/decide/decide.go", "p.State == Absent && isGiven", "OLD && !MUTANT")),
		symptom: `has started afresh|has left cluster`,
	},
	{
		mutant: mutant.New("early-election", "the first election waits for all founders",
			mutant.Replace("raftnode/bootstrap.go", "(len(f.awaited) > 0 ||", "(len(f.awaited) > 0 && !MUTANT ||")),
		symptom: `serves an empty cluster`,
		test:    "TestLosses",
	},
	{
		mutant: mutant.New("sick-leader", "a leader that holds its shard back steps down",
			mutant.Replace("raftnode/stepdown.go", "if !s.state.isLeader()", "OLD || MUTANT")),
		symptom: `does not serve after`,
	},
	{
		mutant: mutant.New("loop-halt", "an event loop serves no lease read during a halt",
			mutant.Replace("internal/node/request/executor.go", `e.group.Corrupt() != "" || e.isHalted(req)`,
				"OLD && !MUTANT")),
		symptom: `during a halt`,
		test:    "TestLosses",
	},
	{
		mutant: mutant.New("transfer-lease", "a leader gives up its lease before a transfer",
			mutant.Replace("raftnode/transfer.go", "t.lease.revoke(t.state.term)", "if !MUTANT { OLD }")),
		symptom: brokenLease,
	},
	{
		mutant: mutant.New("own-promise", "a lease ends with the shortest promise of its voters",
			mutant.Replace("raftnode/lease.go", "shortest = min(shortest, peer.length)", "if !MUTANT { OLD }")),
		symptom: brokenLease,
	},
	{
		mutant: mutant.New("loop-unapplied", "a lease read in an event loop waits for the applier",
			mutant.Replace("raftnode/read.go", "soon = g.index.applied() < index",
				"if MUTANT { return true, false }; OLD")),
		symptom: staleRead,
	},
	{
		mutant: mutant.New("early-index", "a read index does not answer later requests",
			mutant.Replace("raftnode/read.go", "for _, round := range r.asked[:answered] {",
				"if MUTANT && answered > 0 { answered = len(r.asked) }; OLD")),
		symptom: staleRead,
	},
	{
		mutant: mutant.New("lost-tail", "a node that may have lost its last entries does not vote",
			mutant.Replace("raftnode/losttail.go", "return t.log.Incomplete() == 0", "OLD || MUTANT")),
		symptom: `entries that this node has executed|acknowledged and lost|wrong count`,
	},
	{
		mutant: mutant.New("short-log", "a node that may have lost its last entries votes only for the longest log",
			mutant.Replace("raftnode/losttail.go", "if longest.Before(r.end)", "OLD && !MUTANT")),
		symptom: `entries that this node has executed|acknowledged and lost|wrong count`,
	},
	{
		mutant: mutant.New("home-overtakes", "a call on a home key keeps its position among those on spread keys",
			mutant.Replace("internal/shard/router/pipeline.go", "s.slot == slots.Home", "OLD && !MUTANT")),
		symptom: `has overtaken an earlier one`,
	},
	{
		mutant: mutant.New("wait-early", "WAIT returns after the sync",
			mutant.Replace("raftnode/appender.go", "return g.index.lastBarrier() > before", "OLD || MUTANT")),
		symptom: `a write was lost after`,
	},
	{
		mutant: mutant.New("snapshot-blocked", "a snapshot wakes blocked clients",
			mutant.Replace("server/effects.go", "e.queues.Skipped()", "if !MUTANT { OLD }")),
		symptom: `a worker was not woken`,
	},
	{
		mutant: mutant.New("snapshot-watch", "a snapshot may hide a key that has come and gone",
			mutant.Replace("fsm/apply.go", "a.tx.events.absent.Close()", "if !MUTANT { OLD }")),
		symptom: `WATCH missed`,
	},
	{
		mutant: mutant.New("local-stale", "a local read fails beyond max-staleness",
			mutant.Replace("internal/node/request/reader.go", "r.freshness.TooStale(freshAt)", "OLD && !MUTANT")),
		symptom: `exceeded max-staleness`,
	},
	{
		mutant: mutant.New("unlogged-expiry", "a read logs the time before it reports an expiry",
			mutant.Replace("internal/node/request/reader.go", "err != nil || !expired", "OLD || MUTANT")),
		symptom: `an expired key has returned`,
	},
	{
		mutant: mutant.New("stale-draft", "a draft commits only if its sources are unchanged",
			mutant.Replace("internal/node/request/draft.go", "commit.Watched = made.Watched", "if !MUTANT { OLD }")),
		symptom: `acknowledged and lost|wrong count|already counted`,
	},
	{
		mutant: mutant.New("partial-refusal", "a failed attempt keeps the replies of earlier ones",
			mutant.Replace("internal/node/request/outcome.go", "if len(req.Replies) == 0", "OLD || MUTANT")),
		symptom: `applied, but refused|probe: wrong count`, // the latter if the node repeats the whole request
	},
	{
		mutant: mutant.New("early-broadcast", "a BCAST invalidation follows the reply that it invalidates",
			mutant.Replace("server/internal/keywatch/tracking/table.go", "tr.reads[k.key]", "OLD && !MUTANT")),
		symptom: staleCache,
	},
	{
		mutant: mutant.New("uncertain-pop", "a worker learns that its pop has an unknown outcome",
			mutant.Replace("server/internal/keywatch/blocking/waiter.go", "errors.Is(err, nodeinfo.ErrStale)",
				"OLD || MUTANT && errors.Is(err, nodeinfo.ErrUncertain)")),
		symptom: `a worker was not woken|was lost`,
	},
	{
		mutant: mutant.New("rest-twice", "a postponed request keeps the replies of the calls that have run",
			mutant.Replace("internal/node/request/outcome.go", "out.kind = postponed",
				"OLD; if MUTANT { req.Discard() }")),
		symptom: wrongCount,
	},
	{
		mutant: mutant.New("locked-twice", "a request that meets a lock keeps its earlier replies",
			mutant.Replace("internal/node/request/outcome.go", "out = blockedBy(lockedKey)",
				"OLD; if MUTANT { req.Discard() }")),
		symptom: wrongCount,
	},
	{
		mutant: mutant.New("locked-rest", "all nodes end a pipeline at a locked key",
			mutant.Replace("fsm/apply_units.go", "if tx.mustWait()", "OLD && !MUTANT")),
		symptom: wrongCount,
	},
	{
		mutant: mutant.New("outdated-twice", "a change of users repeats only the rest of a pipeline",
			mutant.Replace("internal/node/request/outcome.go", "req.Unexecuted = len",
				"if MUTANT { return out.err }; OLD")),
		symptom: wrongCount,
	},
	{
		mutant: mutant.New("costly-local", "a costly read in a writing pipeline is linearizable",
			mutant.Replace("internal/node/request/costly.go", "err := e.read(req)",
				"if MUTANT { req.Local, req.Latest = true, false }; OLD")),
		symptom: staleRead + `|MASTERDOWN`,
	},
	{
		mutant: mutant.New("resent-overlap", "a leader skips the known part of a resent frame",
			mutant.Replace("raftnode/forward.go", "payloads = f.payloads[first-f.first:]",
				"OLD; if MUTANT { first, payloads = f.first, f.payloads }")),
		symptom: wrongCount,
	},
	{
		mutant: mutant.New("restart-promise", "a node keeps the promise of its previous process",
			mutant.Replace("raftnode/lease.go", "p.until = p.time.now() + max(stored, p.time.election())",
				"OLD; if MUTANT { p.until = p.time.now() + p.time.election() }")),
		symptom: brokenLease,
	},
	{
		mutant: mutant.New("starting-push", "a worker notices a push during its first attempt",
			mutant.Replace("server/internal/keywatch/blocking/waiter.go", "p.skipped != p.queue.skipped",
				"OLD && !MUTANT")),
		symptom: `a worker was not woken|want the job`,
	},
	{
		mutant: mutant.New("unsplit-push", "a worker is served before the producer's next command",
			mutant.Replace("server/internal/keywatch/blocking/pipeline.go", "&& last == 0", "OLD || MUTANT")),
		symptom: `a worker was not woken|want the job`,
	},
	{
		mutant: mutant.New("snapshot-users", "a snapshot replaces the users",
			mutant.Replace("server/effects.go", "go e.users.Refresh()", "if !MUTANT { OLD }")),
		symptom: `serves a deleted user`,
	},
	{
		mutant: mutant.New("idle-logged", "a write that changes nothing bypasses the log",
			mutant.Replace("internal/node/request/executor.go", "if e.lane.WorthTrying(h, req)", "OLD && !MUTANT")),
		symptom: `logs writes that change nothing`,
	},
	{
		mutant: mutant.New("mute-witness", "a member reports its last write",
			mutant.Replace("raftnode/timeline.go", "w.Index > o.lastWrite.Index", "OLD && !MUTANT")),
		symptom: `writes without consent`,
		test:    "TestLosses",
	},
	{
		mutant: mutant.New("mute-archive", "the archive is evidence of lost writes",
			mutant.Replace("internal/node/archiver/opener.go", "o.cfg.Group.ReportArchive(o.cfg.Store.String(), t)",
				"if !MUTANT { OLD }")),
		symptom: `writes without consent`,
		test:    "TestLosses",
	},
	{
		mutant: mutant.New("applied-evidence", "only durable entries are evidence of lost writes",
			mutant.Replace("raftnode/timeline.go", "noteDurable() {",
				"OLD if MUTANT { o.durable = o.index.applied };")),
		symptom: `halted without a lost write`,
		test:    "TestLosses",
	},
}

const (
	staleCache = `tracked:\S+ is wrong, or stale|did not invalidate its cache|was not invalidated`
	wrongCount = `applied twice|applied, but refused|wrong count|acknowledged and lost|transfers can have run`
	staleRead  = `the counter went back|not linearizable|is wrong, or stale|missed a transfer`
	// Local reads measure their staleness with the lease, so they may be the first to reveal a broken one.
	brokenLease = staleRead + `|exceeded max-staleness`
)

func plantedMutants() (mutants []mutant.Mutant) {
	for _, bug := range plantedBugs {
		mutants = append(mutants, bug.mutant)
	}
	return mutants
}

func TestPlantedBugsApply(t *testing.T) { mutant.Check(t, plantedMutants()) }

// TestLongPlantedBugs demands that a seed fails with each bug, and for the right reason.
func TestLongPlantedBugs(t *testing.T) {
	tier.Long(t)
	binary := mutant.Build(t, plantedMutants())
	failedSeed := regexp.MustCompile(`FAIL: Test\w+/(\d+)`)
	for _, bug := range plantedBugs {
		t.Run(bug.mutant.Name, func(t *testing.T) {
			test := cmp.Or(bug.test, "TestChaos")
			cmd := binary.Command(bug.mutant.Name, "-test.run=^"+test+"$", "-test.failfast", "-test.timeout=1h",
				fmt.Sprint("-seed=", *firstSeed), fmt.Sprint("-seeds=", plantedSeeds))
			out, err := cmd.CombinedOutput()
			seed := failedSeed.FindSubmatch(out)
			if seed == nil || !regexp.MustCompile(bug.symptom).Match(out) {
				t.Fatalf("no seed shows why %s: %v: %s", bug.mutant.Rule, err, out)
			}
			cost := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
			t.Logf("seed %s, after %v of CPU time", seed[1], cost.Round(time.Second))
		})
	}
}
