package shards_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/system/sizes"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// These lists have every command that ends a request in a pipeline, or its container. A new barrier fails
// TestPipelinesShareCommits until it is added here and to docs/reference/performance.md.
var (
	// handlerBarriers concern the connection, the node or the cluster. The tests do not generate calls of them.
	handlerBarriers = strings.Fields(`ACL ASKING AUTH BGREWRITEAOF BGSAVE CLIENT CLUSTER COMMAND COMMANDLOG CONFIG DEBUG
		DISCARD FAILOVER HELLO HOTKEYS INFO LASTSAVE LATENCY LOLWUT MIGRATE MODULE MONITOR PSUBSCRIBE PSYNC PUBSUB
		PUNSUBSCRIBE QUIT RAFT READONLY READWRITE REPLCONF REPLICAOF RESET ROLE SAVE SENTINEL SHARD SHUTDOWN SLAVEOF
		SLOWLOG SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE SYNC UNSUBSCRIBE UNWATCH WAIT WAITAOF WATCH`)
	// otherBarriers iterate over keys, or are answered by the node.
	otherBarriers = []string{
		"SCAN", "KEYS", "RANDOMKEY", "CLUSTERSCAN", "FT.CURSOR", "PFSELFTEST", "SCRIPT DEBUG", "SCRIPT KILL",
		"FUNCTION KILL", "FUNCTION STATS", "MEMORY DOCTOR", "MEMORY MALLOC-STATS", "MEMORY PURGE", "MEMORY STATS",
	}
	// blockingBarriers are not barriers inside a transaction, where they never wait.
	blockingBarriers = strings.Fields("BLMOVE BLMOVEM BLMPOP BLPOP BRPOP BRPOPLPUSH BZMPOP BZPOPMAX BZPOPMIN")
	// transactionBarriers are barriers only inside a transaction. All but SELECT go to the audit log.
	transactionBarriers = []string{
		"SELECT", "FLUSHALL", "FLUSHDB", "SWAPDB", "FT.DROP", "FT.DROPINDEX", "PFDEBUG", "SCRIPT FLUSH",
		"FUNCTION DELETE", "FUNCTION FLUSH", "FUNCTION LOAD", "FUNCTION RESTORE",
	}
)

// pipelineCall is a generated call that succeeds after its fixture.
type pipelineCall struct {
	spec          *command.Spec
	fixture, line string
}

func (c pipelineCall) isBarrier(queued bool) bool {
	if queued {
		return isAmong(otherBarriers, c.spec) || isAmong(transactionBarriers, c.spec)
	}
	return isAmong(otherBarriers, c.spec) || isAmong(blockingBarriers, c.spec) || strings.Contains(c.line, " BLOCK ")
}

// generateCalls returns a call for each command of the table that is not among handlerBarriers. Each category has its
// own keys, so that the calls can be mixed.
func generateCalls(t *testing.T) (calls []pipelineCall) {
	r, c := rand.New(rand.NewPCG(1, 1)), &recording{Conn: harness.Dial(t, harness.StartNode(t).Addr)}
	for _, spec := range allSpecs(t) {
		if isAmong(handlerBarriers, spec) || spec.Name == "MULTI" || spec.Name == "EXEC" ||
			strings.HasSuffix(spec.Name, " HELP") {
			continue
		}
		syntax, err := spec.Arguments()
		if err != nil {
			t.Fatal(err)
		}
		ownKeys := strings.NewReplacer("{k}1", "{k}1"+string(spec.Category), "{k}2", "{k}2"+string(spec.Category),
			"BLOCK 1000000", "BLOCK 1", "FLUSHDB;", "", "FLUSHALL;", "", ";", "&")
		call := pipelineCall{spec: spec, fixture: ownKeys.Replace(fixtureOf(spec))}
		for range 50 {
			call.line = ownKeys.Replace(cmp.Or(pipelineCalls[spec.Name], sampleCall(r, spec.Name, syntax)))
			if !strings.HasPrefix(c.do("FLUSHALL&"+call.fixture+";"+call.line), "-") {
				break
			}
		}
		calls = append(calls, call)
	}
	return calls
}

var pipelineCalls = map[string]string{"ONCE": givenCalls["ONCE"], "SELECT": "SELECT 0"}

// entrance is a node at which clients send pipelines, and the node whose log gets their writes.
type entrance struct {
	addr     string
	leader   *nodetest.Process
	follower *nodetest.Process // at addr; nil with shards
	sharded  bool
}

func (e entrance) dial(t *testing.T) *recording { return &recording{Conn: harness.Dial(t, e.addr)} }

func (e entrance) index(name string) int {
	return (&harness.Node{Process: e.leader}).Info("raft_" + name)
}

// entries returns how many log entries it takes to answer a pipeline.
func (e entrance) entries(c *recording, pipeline []string) int {
	before := e.index("commit_index")
	c.do(strings.Join(pipeline, "&"))
	return e.index("commit_index") - before
}

// block lets n clients make a blocking call. served waits for their replies, and counts those that are not null.
func (e entrance) block(t *testing.T, n int, line string) (served func() int) {
	var waiters []*recording
	for i := range n {
		waiters = append(waiters, e.dial(t))
		_ = waiters[i].Send(strings.Fields(line)...)
	}
	time.Sleep(100 * time.Millisecond)
	return func() (count int) {
		for _, w := range waiters {
			if reply, err := w.Receive(); err == nil && reply != nil {
				count++
			}
			w.Close()
		}
		return count
	}
}

func atFollower(t *testing.T, flags ...string) entrance {
	c := nodetest.NewCluster(t, "", ports.Shards, 3, append(flags, "--min-free-disk=0", "--sentinel-port=0")...)
	c.Start()
	c.AwaitCaughtUp()
	c.Leader().MustDo("SET", "ready", "1") // waits for the cluster version
	follower := c.Followers()[0]
	return entrance{addr: follower.Addr, leader: c.Leader(), follower: follower}
}

func atShard(shard int) func(*testing.T, ...string) entrance {
	return func(t *testing.T, flags ...string) entrance {
		c := startCacheAndQueue(t, 1, flags...)
		c.Home().MustDo("SHARD", "BALANCE", "OFF")
		return entrance{addr: c.All[shard].Any().Addr, leader: c.Home().Any(), sharded: true}
	}
}

// TestPipelinesShareCommits puts each command between writes, both alone and in transactions. The pipeline must take
// one entry if the command is not listed as a barrier, and an entry per write if it is.
func TestPipelinesShareCommits(t *testing.T) {
	tier.E2E(t)
	scenario.Simulate(t, func(t *testing.T) {
		const repeats = 3
		e := atFollower(t)
		_ = e.dial(t).Send("BLPOP", "unrelated", "0")
		c := e.dial(t)
		for _, call := range generateCalls(t) {
			for _, queued := range []bool{false, true} {
				unit := []string{"INCR {k}n", call.line}
				if queued {
					unit = []string{"INCR {k}n", "MULTI", call.line, "EXEC"}
				}
				c.do("FLUSHALL&" + call.fixture + "&" + call.line) // a script is stored when it is first seen
				entries := e.entries(c, append(slices.Repeat(unit, repeats), "INCR {k}n"))
				// A sweep or a heartbeat may add an entry.
				if barrier := call.isBarrier(queued); barrier && entries <= repeats || !barrier && entries > 2 {
					t.Errorf("%q took %d entries, and is listed as a barrier: %v", unit, entries, barrier)
				}
			}
		}
	})
}

// TestStatefulClientsShareCommits covers clients that subscribe and cache on the connection on which they write.
func TestStatefulClientsShareCommits(t *testing.T) {
	unit := strings.Split("INCR a;PUBLISH news 1;CLIENT CACHING YES;MULTI;PTTL b;GET b;EXEC", ";")
	scenario.Simulate(t, func(t *testing.T) {
		for _, e := range []entrance{atFollower(t), atShard(0)(t), atShard(1)(t)} {
			c := e.dial(t)
			c.do("HELLO 3;CLIENT TRACKING ON OPTIN;SUBSCRIBE other")
			if entries := e.entries(c, slices.Repeat(unit, 20)); entries > 2 || strings.Contains(c.stream, "\n-") {
				t.Errorf("at %s, the pipeline took %d entries: %q", e.addr, entries, c.stream)
			}
		}
	})
}

// TestScriptsBesideWaiters lets a script call each command of the table on a key that its pipeline has just fed. The
// blocked client must get its element first, and the script must count as having run once.
func TestScriptsBesideWaiters(t *testing.T) {
	tier.E2E(t)
	const script = "EVAL redis.call('INCR',KEYS[2])redis.pcall(unpack(ARGV)) 2 %s {k}runs %s"
	scenario.Simulate(t, func(t *testing.T) {
		calls := generateCalls(t)
		for _, e := range []entrance{atFollower(t), atFollower(t, "--max-cluster-version=5"), atShard(1)(t)} {
			c := e.dial(t)
			for _, call := range calls {
				key := "{k}1" + string(call.spec.Category)
				wait, feed := "BLPOP "+key+" 5", "RPUSH "+key+" a"
				if key == "{k}1sorted-set" {
					wait, feed = "BZPOPMIN "+key+" 5", "ZADD "+key+" -1 a"
				}
				if !call.spec.Flags.IsWrite() {
					continue
				}
				c.do("FLUSHALL&CONFIG RESETSTAT")
				served := e.block(t, 1, wait)
				c.do(feed + "&" + fmt.Sprintf(script, key, call.line))
				if served() == 0 {
					t.Errorf("beside %q, the blocked client got nothing", call.line)
				}
				if stats := c.do("INFO commandstats"); !e.sharded && call.spec.Name != "INCR" &&
					!strings.Contains(stats, "cmdstat_incr:calls=1,") {
					t.Errorf("the script with %q has not run once: %s", call.line, stats)
				}
			}
			if !e.sharded {
				e.awaitAgreement(t)
			}
		}
	})
}

// Job queues add each job with a script that declares the key of the idle workers.
func TestProducerScriptsShareCommits(t *testing.T) {
	const workers = 10
	const add = "EVAL redis.call('ZADD',KEYS[1],0,0)redis.call('EXPIRE',KEYS[1],9)redis.call('DEL',KEYS[2]) 2 marker old"
	scenario.Simulate(t, func(t *testing.T) {
		for _, e := range []entrance{atFollower(t), atShard(0)(t), atShard(1)(t)} {
			e.block(t, workers, "BZPOPMIN marker 0")
			c := e.dial(t)
			entries := e.entries(c, slices.Repeat([]string{add}, 20))
			if entries > 3 || c.stream != strings.Repeat("$-1\r\n", 20) {
				t.Errorf("at %s, the pipeline took %d entries: %q", e.addr, entries, c.stream)
			}
		}
	})
}

func TestPipelinesServeRemoteWaiters(t *testing.T) {
	const push, pop = "EVAL redis.call('RPUSH',KEYS[1],1) 1 q&", "EVAL redis.call('LPOP',KEYS[1]) 1 q&"
	const list, group = "BLPOP q 5", "XREADGROUP GROUP g w BLOCK 5000 STREAMS s >"
	scenario.Simulate(t, func(t *testing.T) {
		far := atFollower(t)
		c := entrance{addr: far.leader.Addr}.dial(t)
		for _, test := range []struct {
			waiters        int
			wait, pipeline string
		}{
			{8, list, strings.Repeat(push+pop, 8)},
			{1, list, strings.Repeat(pop, 20) + push + pop},
			{1, list, "RPUSH q 1&CLIENT ID&" + pop},
			{1, list, "WATCH a&MULTI&RPUSH q 1&EXEC&" + pop},
			{1, list, "RPUSH q 1&EVAL redis.call('LPOP','q') 0&"},
			{1, group, "XADD s 1 f v&XREADGROUP GROUP g other STREAMS s >&"},
			{1, group, "XADD s 1 f v&EVAL redis.call('XTRIM',KEYS[1],'MINID',2) 1 s&"},
		} {
			c.do("FLUSHALL&XGROUP CREATE s g $ MKSTREAM")
			served := far.block(t, test.waiters, test.wait)
			c.do(test.pipeline + "PING")
			if n := served(); n != test.waiters {
				t.Errorf("%q served %d of %d blocked clients", test.pipeline, n, test.waiters)
			}
		}
	})
}

func TestStalledNodeDelaysOnlyOnePipeline(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		far := atFollower(t)
		c := entrance{addr: far.leader.Addr}.dial(t)
		far.block(t, 1, "BLPOP a 0")
		far.block(t, 1, "BLPOP b 0")
		far.follower.Machine().Disk().Hang()
		defer far.follower.Machine().Disk().Repair()
		c.do("RPUSH a 1&CLIENT ID")
		begun := time.Now()
		c.do("RPUSH a 1&CLIENT ID;RPUSH b 1&CLIENT ID")
		if took := time.Since(begun); took >= time.Second {
			t.Errorf("the next pipelines took %v", took)
		}
	})
}

// A pipeline that also has calls for another shard reaches the node's own shard through the router.
func TestRoutedPipelinesServeWaiters(t *testing.T) {
	const script = "redis.call(ARGV[1],KEYS[1],1)"
	push, pop := "EVALSHA "+digest(script)+" 1 b RPUSH", "EVALSHA "+digest(script)+" 1 b LPOP"
	scenario.Simulate(t, func(t *testing.T) {
		cluster := startCatalogCluster(t)
		e := entrance{addr: cluster.plain, leader: cluster.Home().Any()}
		c := e.dial(t)
		c.do("SCRIPT LOAD " + script)
		served := e.block(t, 10, "BLPOP b 5")
		if entries := e.entries(c, slices.Repeat([]string{push, "GET a"}, 10)); entries > 3 || served() != 10 {
			t.Errorf("the pushes took %d entries: %q", entries, c.stream)
		}
		served = e.block(t, 8, "BLPOP b 5")
		c.do(strings.Repeat(push+"&GET a&"+pop+"&", 8) + "PING")
		if n := served(); n != 8 {
			t.Errorf("%d of 8 blocked clients were served", n)
		}

		// This waiter cannot use a list, so even a request's first script finds the key occupied and is rolled back.
		e.block(t, 1, "BZPOPMIN b 5")
		c.do("RPUSH b 1 2 3 4")
		if left := c.do(strings.Repeat(pop+"&GET a&", 3) + "PING;LLEN b"); !strings.HasPrefix(left, ":1") {
			t.Errorf("three pops left %q of four elements", left)
		}

		// After the last pause, nothing would limit the repeated request to the calls that were tracked.
		c.do("HELLO 3;CLIENT TRACKING ON")
		c.do(strings.Repeat("RPUSH b 1&CLIENT ID&", 7) + pop + "&" + pop + "&LPOP b&GET {b}cached&GET a")
		e.leader.MustDo("SET", "{b}cached", "1")
		time.Sleep(time.Second)
		c.drain()
		if !strings.Contains(c.stream, "{b}cached") {
			t.Error("a read after a repeated script was not tracked")
		}
	})
}

// TestPipelinesFallBack covers the cases in which fewer units can share a commit.
func TestPipelinesFallBack(t *testing.T) {
	const repeats = 32
	transactions := slices.Repeat([]string{"MULTI", "INCR a", "EXPIRE a 100", "EXEC"}, repeats)
	messages := slices.Repeat([]string{"INCR a", "PUBLISH news 1"}, repeats)
	scenario.Simulate(t, func(t *testing.T) {
		held := atFollower(t, "--max-cluster-version=5")
		_ = held.dial(t).Send("BLPOP", "unrelated", "0")
		if entries := held.entries(held.dial(t), transactions); entries > 2 {
			t.Errorf("at version 5, adjacent transactions took %d entries", entries)
		}
		if entries := held.entries(held.dial(t), messages); entries < repeats {
			t.Errorf("at version 5, messages were logged: they took %d entries", entries)
		}

		p := harness.NewMember(t, 1)
		p.Start()
		e := entrance{addr: p.Addr, leader: p.Process}
		p.MustDo("SETRANGE", "long", "1000", "x")
		costly := slices.Repeat([]string{"MULTI", "INCR a", "LCS long long LEN", "EXEC"}, repeats)
		if entries := e.entries(e.dial(t), costly); entries < repeats {
			t.Errorf("transactions with costly reads took only %d entries", entries)
		}
		learner := harness.NewMember(t, 2, p.Addr)
		learner.Args = append(learner.Args, "--learner")
		learner.Start()
		learner.AwaitCaughtUp()
		if entries := e.entries(e.dial(t), messages); entries > 2 {
			t.Errorf("beside a learner, messages took %d entries", entries)
		}
	})
}

// TestPipelinesEqualSingleCalls sends random pipelines to one cluster, and their calls one at a time to another. It
// compares the replies, the messages, the data and the stream for Redis replicas.
func TestPipelinesEqualSingleCalls(t *testing.T) {
	tier.E2E(t)
	var calls []pipelineCall
	scenario.Simulate(t, func(t *testing.T) {
		calls = slices.DeleteFunc(generateCalls(t), func(c pipelineCall) bool { return isAmong(unrepeatable, c.spec) })
	})
	for _, test := range []struct {
		name      string
		start     func(*testing.T, ...string) entrance
		version   string
		sizes     sizes.Overrides
		unbounded bool
	}{
		{name: "follower", start: atFollower},
		{name: "home", start: atShard(0)},
		{name: "routed", start: atShard(1)},
		{name: "small entries", start: atFollower, sizes: sizes.Overrides{Halvings: 13, Allowance: 200}, unbounded: true},
		{name: "version 5", start: atFollower, version: "5", unbounded: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) {
				scenario.SetSizes(test.sizes)
				var flags []string
				if test.version != "" {
					flags = []string{"--max-cluster-version=" + test.version}
				}
				single, piped := observe(t, test.start(t, flags...)), observe(t, test.start(t, flags...))
				r := rand.New(rand.NewPCG(2, 2))
				for round := range tier.Pick(6, 20, 400) {
					g := pipelineGenerator{Rand: r, calls: calls, sharded: single.sharded}
					g.fill(round%2 == 1)
					want, _ := single.run(&g, ";")
					got, entries := piped.run(&g, "&")
					if test.version != "" { // adjacent transactions may share a MULTI
						want, got = withoutMulti(want), withoutMulti(got)
					}
					if at := firstDifference(want, got); at >= 0 {
						t.Fatalf("round %d, %q:\nsingle: %.400q\n piped: %.400q", round, g.lines, want[at:], got[at:])
					}
					if limit := 2 + 2*g.barriers; entries > limit && !test.unbounded {
						t.Fatalf("round %d took %d entries, want at most %d: %q", round, entries, limit, g.lines)
					}
				}
				if !piped.sharded {
					piped.awaitAgreement(t)
				}
			})
		})
	}
}

// unrepeatable commands reply with times, random elements or figures of a node, or erase the fixtures of the others.
var unrepeatable = slices.Concat(varying, strings.Fields(`TTL PTTL HTTL HPTTL OBJECT MEMORY FT.INFO FT.PROFILE XINFO
	SPOP SRANDMEMBER HRANDFIELD ZRANDMEMBER SCRIPT FUNCTION FLUSHALL FLUSHDB SWAPDB SESSION ONCE DUMP`))

// pipelineGenerator builds a random pipeline, and counts its barriers.
type pipelineGenerator struct {
	*rand.Rand
	calls   []pipelineCall
	sharded bool

	fixtures, lines []string
	barriers        int
}

func (g *pipelineGenerator) fill(withBarriers bool) {
	g.lines = []string{"SET {k}n 0"}
	for range 40 {
		switch g.IntN(16) {
		case 0, 1, 2, 3:
			g.addTransaction(withBarriers)
		case 4, 5:
			g.lines = append(g.lines, g.message())
		case 6:
			g.lines = append(g.lines, g.pick("PING", "ECHO a", "INCR {k}n"))
		case 7:
			if withBarriers {
				lines := strings.Split(g.pick("CLIENT GETNAME", "GET", "MULTI&INCR {k}n&DISCARD", "MULTI&INCR {k}n&GET&EXEC",
					"WATCH {k}n&INCR {k}n&MULTI&INCR {k}n&EXEC", "WATCH {k}n&MULTI&INCR {k}n&EXEC", "EXEC",
					"MULTI&SELECT 2&INCR {k}n&EXEC&SELECT 0"), "&")
				g.lines = append(g.lines, lines...)
				g.barriers += len(lines)
			}
		case 8:
			g.lines = append(g.lines, "SELECT 2", "INCR {k}n", "SELECT 0")
			if g.sharded { // a router sends each database's calls separately
				g.barriers++
			}
		case 9: // a transaction that is rolled back, since the replicas cannot hold JSON
			g.lines = append(g.lines, "MULTI", "INCR {k}n", "GET {k}n", g.message(), "JSON.SET {k}json $ 1",
				"INCR {k}n", "EXEC")
		default:
			g.addCall(false, withBarriers)
		}
	}
}

func (g *pipelineGenerator) pick(lines ...string) string { return lines[g.IntN(len(lines))] }

func (g *pipelineGenerator) message() string { return fmt.Sprint("PUBLISH news ", len(g.lines)) }

func (g *pipelineGenerator) addTransaction(withBarriers bool) {
	g.lines = append(g.lines, "MULTI")
	if g.sharded || g.IntN(3) > 0 {
		g.lines = append(g.lines, g.pick("INCR {k}n", "GET {k}n"))
	}
	for range g.IntN(4) {
		g.addCall(true, withBarriers)
	}
	if g.IntN(4) == 0 {
		g.lines = append(g.lines, "INCR {k}n", g.message(), "PING")
	}
	g.lines = append(g.lines, "EXEC")
}

func (g *pipelineGenerator) addCall(queued, withBarriers bool) {
	call := g.calls[g.IntN(len(g.calls))]
	// With shards, a call without a key may concern all of them.
	barrier := call.isBarrier(queued) || g.sharded && (!strings.Contains(call.line, "{k}") || call.spec.Run == nil)
	if barrier && !withBarriers {
		return
	}
	if barrier {
		g.barriers += 2 // and the next message, which no write precedes
	}
	g.fixtures = append(g.fixtures, call.fixture)
	g.lines = append(g.lines, call.line)
}

// observed is a cluster with a client, a subscriber and a Redis replica.
type observed struct {
	entrance
	client, subscriber *recording
	replica            *nodetest.Replica
}

func observe(t *testing.T, e entrance) observed {
	o := observed{entrance: e, client: e.dial(t), subscriber: e.dial(t), replica: nodetest.NewReplica(t, "?")}
	time.Sleep(5 * time.Second) // a new shard delays its messages
	o.subscriber.do("SUBSCRIBE news")
	if e.sharded { // which rules out Redis replicas
		return o
	}
	e.leader.MustDo("CONFIG", "SET", "replicate-for", "redis-7.0")
	if err := o.replica.Sync(e.leader.Addr, time.Minute); err != nil {
		t.Fatal(err)
	}
	o.replica.Follow()
	return o
}

var timestamp = regexp.MustCompile(`\d{9,}(-\d+)?`)

// run sends the calls with a separator for recording.do. It returns all that was observed, and the number of entries.
func (o observed) run(g *pipelineGenerator, separator string) (all string, entries int) {
	o.client.do("FLUSHALL&" + strings.Join(g.fixtures, "&"))
	o.settle()
	replicated := len(o.replica.Copy().Commands)
	o.client.stream, o.subscriber.stream = "", ""
	entries = o.entries(o.client, []string{strings.Join(g.lines, separator)})
	for key := range strings.FieldsSeq("n 1string 2string 1list 2list 1sorted-set 1generic 2generic 1bitmap 1geo") {
		o.client.do("DUMP {k}" + key)
	}
	o.settle()
	all = o.client.stream + o.subscriber.stream
	for _, args := range o.replica.Copy().Commands[replicated:] {
		if args[0] != "PING" && args[0] != "SELECT" && args[0] != "PUBLISH" {
			all += "\n" + strings.Join(args, " ")
		}
	}
	return timestamp.ReplaceAllString(all, "TIME"), entries
}

func (o observed) settle() {
	time.Sleep(200 * time.Millisecond)
	o.subscriber.drain()
}

// awaitAgreement waits until the leader has compared the state hashes of all members.
func (e entrance) awaitAgreement(t *testing.T) {
	applied := e.index("applied_index")
	nodetest.Eventually(t, "the states are compared", func() bool { return e.index("checked_index") >= applied })
}

func withoutMulti(observed string) string {
	return strings.NewReplacer("\nMULTI", "", "\nEXEC", "").Replace(observed)
}

// firstDifference returns an offset shortly before the first difference, or -1.
func firstDifference(a, b string) int {
	if a == b {
		return -1
	}
	i := 0
	for i < min(len(a), len(b)) && a[i] == b[i] {
		i++
	}
	return max(0, i-100)
}
