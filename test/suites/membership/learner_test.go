package membership_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// betweenSites is the delay in each direction.
const betweenSites = 20 * time.Millisecond

// newSites starts the cluster of docs/guides/run-a-standby-site.md: three voters, and node 4 as a read-only learner far
// away.
func newSites(t *testing.T, farArgs ...string) (main harness.Nodes, far *harness.Node) {
	t.Helper()
	var listen, peers []string
	for id := 1; id <= 3; id++ {
		main = append(main, harness.NewNode(t, id))
		listen = append(listen, ports.Cluster.Free(t))
		peers = append(peers, nodetest.Delay(t, listen[id-1], func(hello []byte) time.Duration {
			if bytes.Contains(hello, []byte(`"From":4,`)) {
				return betweenSites
			}
			return 0
		}))
	}
	for i, p := range main {
		p.Found(listen[i], peers...)
		p.Args = append(p.Args, "--raft-advertise", peers[i])
		p.Launch()
	}
	main.Leader(t).MustDo("MSET", "k", "v", "n", "1")
	raft, always := ports.Cluster.Free(t), func([]byte) time.Duration { return betweenSites }
	far = harness.NewNode(t, 4,
		append(farArgs, "--raft-listen", raft, "--raft-advertise", nodetest.Delay(t, raft, always),
			"--join", nodetest.Delay(t, main[0].Addr, always), "--learner", "--replica-read-only", "yes")...)
	far.Start()
	far.AwaitValue("k", "v")
	return main, far
}

func TestTwoSites(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		web := ports.Cluster.Free(t)
		main, far := newSites(t, "--http-listen", web)
		checkIsReadOnly(t, far, web)
		checkShowsLearner(t, main[0], far)

		// The setting can be changed, and a client that is blocked at that moment takes nothing.
		far.MustDo("CONFIG", "SET", "replica-read-only", "no")
		far.AwaitReply("OK", "SET", "k", "from afar")
		blocked := harness.Dial(t, far.Addr)
		if err := blocked.Send("BLPOP", "jobs", "0"); err != nil {
			t.Fatal(err)
		}
		far.AwaitReply("blocked_clients:1", "INFO", "clients")
		far.MustDo("CONFIG", "SET", "slave-read-only", "yes")
		main[0].AwaitReply("<nil>", "RPUSH", "jobs", "a")
		harness.WantRefusal(t, "READONLY")(blocked.Receive())
		far.AwaitReply("a <nil>", "LINDEX", "jobs", "0")

		// Leadership moves to the voter with a priority, and returns to it after a restart.
		preferred := main.Others(main.Leader(t))[0]
		preferred.MustDo("CONFIG", "SET", "leader-priority", "7")
		awaitLeads(t, preferred)
		preferred.Kill()
		preferred.Args = append(preferred.Args, "--leader-priority", "7")
		preferred.Start()
		awaitLeads(t, preferred)
		nodetest.Eventually(t, "status shows the priority and the learner", func() bool {
			out, err := harness.Run("status", "--addr", preferred.Addr)
			return err == nil && strings.Contains(out, "(priority 7)") && strings.Contains(out, "learner (read-only)")
		})

		// The main site is lost. Local reads go on, and the learner becomes a cluster of its own with its old flags.
		far.MustDo("CONFIG", "SET", "max-staleness", "0s")
		for _, p := range main {
			p.Kill()
		}
		local := harness.Dial(t, far.Addr)
		_, _ = local.Do("READONLY")
		if got, err := local.Do("GET", "k"); got != "from afar" {
			t.Errorf("a local read without the main site: %v, %v", got, err)
		}
		far.Kill()
		harness.Recover(harness.Token(t, far.Process, "Recommended"), far.Process)
		far.AwaitValue("k", "from afar")
		far.MustDo("SET", "k", "recovered")
		nodetest.Eventually(t, "a warning", func() bool {
			return strings.Contains(far.LastOutput(), "the setting learner has no effect")
		})
	})
}

// Publishers wait for the other site only while it has subscribers, whose messages would otherwise swap.
func TestSubscriberAtOtherSite(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		main, far := newSites(t)
		near := main.Others(main.Leader(t))[0]
		publisher := harness.Dial(t, near.Addr)
		waitsForFar := func() bool {
			begun := time.Now()
			if _, err := publisher.Do("PUBLISH", "news", "broadcast"); err != nil {
				t.Fatal(err)
			}
			return time.Since(begun) >= betweenSites // on the fake clock
		}
		if waitsForFar() {
			t.Error("PUBLISH waits for a learner without subscribers")
		}
		subscriber := harness.Dial(t, far.Addr)
		if _, err := subscriber.Do("SUBSCRIBE", "news"); err != nil {
			t.Fatal(err)
		}
		near.LinkTo(far.Process).Delay(100 * time.Millisecond) // the log comes from the leader
		for range 3 {
			waitsForFar()
			if _, err := publisher.Do("EVAL", "redis.call('PUBLISH', 'news', 'logged')", "0"); err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{"[message news broadcast]", "[message news logged]"} {
				if got, err := subscriber.Receive(); fmt.Sprint(got) != want {
					t.Fatalf("got %v, %v, want %s", got, err, want)
				}
			}
			time.Sleep(time.Minute)
		}
		subscriber.Close()
		time.Sleep(time.Minute)
		if waitsForFar() {
			t.Error("PUBLISH still waits after the subscriber has left")
		}
	})
}

// A learner's subscribers from version 6 have never attended, so later publishers would not wait for them.
func TestUpgradeDisconnectsSubscribersOfLearner(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		voter := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
		voter.Env = harness.CapAt("6")
		voter.Start()
		learner := harness.NewNode(t, 2, "--raft-listen", ports.Cluster.Free(t), "--join", voter.Addr, "--learner")
		learner.Start()
		voter.MustWrite("SET", "k", "v")
		learner.AwaitValue("k", "v")
		subscriber := harness.Dial(t, learner.Addr)
		harness.DoAll(t, subscriber, []string{"SUBSCRIBE", "news"})
		voter.Stop()
		voter.Env = nil
		voter.Start()
		harness.Nodes{voter, learner}.AwaitNewestVersion(t)
		voter.MustDo("PUBLISH", "news", "unawaited")
		if got, err := subscriber.Receive(); !errors.Is(err, io.EOF) {
			t.Errorf("the subscriber got %v, %v, want a closed connection", got, err)
		}
	})
}

// awaitLeads keeps the log growing, so that a node is not judged by a few slow syncs of a busy machine.
func awaitLeads(t *testing.T, p *harness.Node) {
	t.Helper()
	nodetest.Eventually(t, "the preferred node leads", func() bool {
		_, _ = p.Do("INCR", "beats")
		return p.RaftField("role") == "leader"
	})
}

func checkIsReadOnly(t *testing.T, far *harness.Node, web string) {
	t.Helper()
	const write = "return redis.call('incr', 'n')"
	far.AwaitReply("<nil>", "SCRIPT", "LOAD", write)
	for _, call := range [][]string{
		{"INCR", "n"}, {"FLUSHALL"}, {"BLPOP", "jobs", "0"}, {"SORT", "none", "STORE", "n"},
		{"ONCE", "s", "1", "0", "INCR", "n"},
		{"FUNCTION", "FLUSH"}, {"EVAL", write, "0"}, {"EVAL", "#!lua\nreturn 1", "0"},
	} {
		harness.WantRefusal(t, "READONLY")(far.DoInTime(call...))
	}
	far.AwaitReply("caught READONLY", "EVAL", "return 'caught ' .. redis.pcall('incr', 'n').err", "0")
	far.AwaitReply("v <nil>", "EVAL", "return redis.call('get', 'k')", "0")
	far.AwaitReply("[] <nil>", "SORT", "none")
	c := harness.Dial(t, far.Addr)
	_, _ = c.Do("MULTI")
	harness.WantRefusal(t, "READONLY")(c.Do("INCR", "n"))
	harness.WantRefusal(t, "EXECABORT")(c.Do("EXEC"))
	nodetest.Eventually(t, "a script in a transaction is refused", func() bool {
		return strings.Contains(fmt.Sprint(harness.Dial(t, far.Addr).Transaction([]string{"GET", "k"},
			[]string{"EVAL", write, "0"})), "READONLY")
	})
	for _, method := range []string{http.MethodPut, http.MethodDelete} {
		if status, text := harness.WebRequest(t, method, "http://"+web+"/db/n"); status != http.StatusConflict ||
			!strings.HasPrefix(text, "READONLY") {
			t.Errorf("%s: %d %s", method, status, text)
		}
	}
	far.AwaitValue("n", "1")
}

func checkShowsLearner(t *testing.T, voter, far *harness.Node) {
	t.Helper()
	if info := nodetest.Replication(far.Addr); info["slave_priority"] != "0" || info["slave_read_only"] != "1" {
		t.Errorf("INFO: %v", info)
	}
	far.AwaitReply("slave-priority 0", "SENTINEL", "REPLICAS", "mymaster")
	far.AwaitReply("yes", "CONFIG", "GET", "replica-read-only")
	voter.AwaitReply("no", "CONFIG", "GET", "replica-read-only")
	harness.WantRefusal(t, "only a learner")(voter.Do("CONFIG", "SET", "replica-read-only", "yes"))
	far.MustDo("CONFIG", "SET", "cluster-face", "yes")
	far.AwaitReply("MOVED", "SET", "k", "x")
	far.MustDo("CONFIG", "SET", "cluster-face", "no")
}

// A read-only learner that is behind does not relay its clients to a node that would take their writes.
func TestReadOnlyLearnerRelaysNobody(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		voter := harness.NewMember(t, 1)
		voter.Start()
		voter.MustDo("SET", "k", "v")
		// The learner has no disk space and accepts only a small snapshot, so it stays behind.
		voter.MustDo("SET", "large", harness.Incompressible(1, 20<<20))
		for _, readOnly := range []string{"no", "yes"} {
			learner := harness.NewMember(t, 2, voter.Addr)
			learner.Args = append(learner.Args, "--learner", "--replica-read-only", readOnly,
				"--min-free-disk", "1000000gb")
			learner.Launch()
			if readOnly == "no" {
				var relayed *nodetest.Conn
				learner.AwaitAnswer()
				nodetest.Eventually(t, "a client is relayed", func() bool {
					relayed = harness.Dial(t, learner.Addr)
					reply, _ := relayed.Do("SET", "k", "v")
					return reply == "OK"
				})
				nodetest.Eventually(t, "the relayed client is disconnected", func() bool {
					// This connection is closed too, and perhaps first.
					_, _ = learner.Do("CONFIG", "SET", "replica-read-only", "yes")
					_, err := relayed.Do("PING")
					return err != nil
				})
			}
			learner.AwaitReply("LOADING", "SET", "k", "written")
			learner.Kill()
		}
		voter.AwaitValue("k", "v")
	})
}

func TestLearnerStays(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		testLearnerStays(t, "")
	})
}

func TestLongLearnerStaysUnderRelease(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	testLearnerStays(t, firstrelease.Last.Program(t))
}

// testLearnerStays lets a learner join a cluster with a secret, whose first node runs the given program.
func testLearnerStays(t *testing.T, program string) {
	secret := []string{"--cluster-secret-file", harness.WriteFile(t, t.TempDir(), "secret", strings.Repeat("s", 40))}
	first := harness.NewMember(t, 1)
	first.Program, first.Args = program, append(first.Args, secret...)
	first.Start()
	learner := harness.NewMember(t, 2, first.Addr)
	learner.Args = slices.Concat(learner.Args, secret, []string{"--learner"})
	// A voter that joins later is promoted, so the learner has had its chance.
	stays := func(voterID int) {
		learner.Start()
		nodetest.Eventually(t, "the learner has caught up", func() bool {
			return learner.RaftField("applied") == first.RaftField("applied")
		})
		learner.AwaitReply("OK", "SET", "k", "v")
		voter := harness.NewMember(t, voterID, first.Addr)
		voter.Args = append(voter.Args, secret...)
		voter.Start()
		nodetest.Eventually(t, "the voter is promoted", func() bool {
			role := first.Roster()[voterID]["role"]
			return role == "voter" || role == "leader"
		})
		if role := first.Roster()[2]["role"]; role != "learner" {
			t.Fatalf("the learner is a %v", role)
		}
	}
	stays(3)
	learner.Kill()
	first.AwaitReply("OK", "RAFT", "TRANSFER", "3")
	first.AwaitReply("OK", "RAFT", "TRANSFER", "1")
	stays(4)
	first.AwaitReply("OK", "RAFT", "PROMOTE", "2")
	first.AwaitVoters(1, 2, 3, 4)
}

// The secret alone admits a learner to a cluster with a password.
func TestLearnerJoinsBySecret(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		secret := harness.WriteFile(t, t.TempDir(), "secret", strings.Repeat("s", 40))
		first := harness.NewMember(t, 1)
		first.Args = append(first.Args, "--cluster-secret-file", secret, "--requirepass", "pw")
		first.Start()
		learner := harness.NewMember(t, 2, first.Addr)
		learner.Args = append(learner.Args, "--cluster-secret-file", secret, "--learner", "--replica-read-only", "yes")
		learner.Launch()
		nodetest.Eventually(t, "the learner refuses a write", func() bool {
			c, err := nodetest.Dial(learner.Addr)
			if err != nil {
				return false
			}
			defer c.Close()
			_, _ = c.Do("AUTH", "pw")
			_, err = c.Do("SET", "k", "v")
			return strings.HasPrefix(fmt.Sprint(err), "READONLY")
		})
	})
}

func TestLearnerFoundsNothing(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewNode(t, 1, "--learner")
		p.Launch()
		if code := p.AwaitExit(nodetest.Patience); code == 0 ||
			!regexp.MustCompile(`learner cannot bootstrap.*--join`).MatchString(p.Output()) {
			t.Errorf("exit code %d: %s", code, p.Output())
		}
		if _, err := os.Stat(p.Dir); err == nil {
			t.Error("a data directory was created")
		}
	})
}
