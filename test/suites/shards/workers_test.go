package shards_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// workshop is a home with a queue, and a cache shard through whose first node workers are routed.
type workshop struct {
	*shardtest.Shards
	t      *testing.T
	router *nodetest.Process
}

func startWorkshop(t *testing.T, homeNodes, cacheNodes int, flags ...string) workshop {
	c := shardtest.NewShards(t, "", append(flags, "--request-timeout", "5s")...)
	c.Found(homeNodes).MustDo("SHARD", "SPREAD", "0", "cache:")
	router := c.Add(cacheNodes).Nodes[0]
	c.AwaitBalanced()
	return workshop{Shards: c, t: t, router: router}
}

// block has clients of a node begin to wait, one after the other.
func (w workshop) block(p *nodetest.Process, count int, call ...string) (workers []*nodetest.Conn) {
	w.t.Helper()
	for range count {
		conn := harness.Dial(w.t, p.Addr)
		id, err := conn.Do("CLIENT", "ID")
		if err := errors.Join(err, conn.Send(call...)); err != nil {
			w.t.Fatal(err)
		}
		nodetest.Eventually(w.t, "the worker waits", func() bool {
			return strings.Contains(fmt.Sprint(p.MustDo("CLIENT", "LIST", "ID", fmt.Sprint(id))), "flags=b")
		})
		workers = append(workers, conn)
	}
	return workers
}

func (w workshop) push(jobs int) {
	w.Home().MustDo(harness.Numbered(jobs, func(i int) []string { return []string{fmt.Sprint(i)} }, "RPUSH", "q")...)
}

// want checks the beginning of the next reply or error.
func (w workshop) want(conn *nodetest.Conn, prefix string) {
	w.t.Helper()
	reply, err := conn.Receive()
	if err != nil {
		reply = err
	}
	if !strings.HasPrefix(fmt.Sprint(reply), prefix) {
		w.t.Fatalf("got %v, want %s", reply, prefix)
	}
}

// TestSilentRouterLosesNoJob has pauses that its trunk survives, and one that it does not.
func TestSilentRouterLosesNoJob(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		for _, pause := range []time.Duration{time.Second, 4 * time.Second, 8 * time.Second} {
			workers := w.block(w.router, 20, "BLPOP", "q", "0")
			resume := w.router.Silence()
			w.push(len(workers))
			time.Sleep(pause)
			if left := w.Home().MustDo("LLEN", "q"); left != len(workers) {
				t.Fatalf("%v jobs are left after %v", left, pause)
			}
			resume()
			for _, worker := range workers {
				w.want(worker, "[q ")
			}
		}
	})
}

func TestSilentRouterIsSkippedAsAWhole(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 3, 3)
		for _, p := range append(w.Home().Nodes, w.Shard(2).Nodes[1]) {
			stranded := w.block(w.router, 20, "BLPOP", "q", "0")
			workers := w.block(p, 10, "BLPOP", "q", "0")
			resume := w.router.Silence()
			begun := time.Now()
			for _, worker := range workers {
				w.push(1)
				w.want(worker, "[q 0]")
			}
			if took := time.Since(begun); took > 400*time.Millisecond {
				t.Errorf("the workers at %s have waited for %v", p.Addr, took)
			}
			resume()
			time.Sleep(time.Second)
			// With the first of these calls, the followers count on the leader again. The second must overtake nobody.
			stranded = append(stranded, w.block(w.router, 1, "BLPOP", "q", "0")[0], w.block(p, 1, "BLPOP", "q", "0")[0])
			w.push(len(stranded))
			for i, worker := range stranded {
				w.want(worker, fmt.Sprint("[q ", i, "]"))
			}
		}
	})
}

func TestRoutedWaitSurvivesFailover(t *testing.T) {
	for name, fail := range map[string]func(*nodetest.Process){
		"kill":    (*nodetest.Process).Kill,
		"silence": func(p *nodetest.Process) { p.Silence() },
	} {
		runCase(t, name, func(t *testing.T) workshop { return startWorkshop(t, 3, 3) }, func(w workshop, t *testing.T) {
			w.router.MustDo("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
			worker := w.block(w.router, 1, "BLPOP", "q", "0")[0]
			reader := w.block(w.router, 1, "XREAD", "BLOCK", "0", "STREAMS", "s", "$")[0]
			consumer := w.block(w.router, 1, "XREADGROUP", "GROUP", "g", "c", "BLOCK", "0", "STREAMS", "s", ">")[0]
			late := harness.Dial(t, w.router.Addr)
			harness.DoAll(t, late, []string{"RPUSH", "other", "job"}, []string{"BLPOP", "other", "0"})
			survivor := w.Home().Cluster().Followers()[0]
			fail(w.Home().Leader())
			if err := late.Send("BLPOP", "other", "1"); err != nil {
				t.Fatal(err)
			}
			survivor.MustDo("XADD", "s", "1-1", "f", "v")
			survivor.MustDo("RPUSH", "q", "0")
			w.want(worker, "[q 0]")
			w.want(reader, "[[s [[1-1")
			w.want(consumer, "[[s [[1-1")
			w.want(late, "<nil>")
		})
	}
}

// TestRoutedWaitLeavesStrandedNode cuts the home's leader off from its followers, but not from the router.
func TestRoutedWaitLeavesStrandedNode(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 3, 3)
		worker := w.block(w.router, 1, "BLPOP", "q", "0")[0]
		leader, followers := w.Home().Leader(), w.Home().Cluster().Followers()
		for _, p := range followers {
			p.LinkTo(leader).Cut()
			leader.LinkTo(p).Cut()
		}
		time.Sleep(3 * time.Second)
		followers[0].MustDo("RPUSH", "q", "job")
		w.want(worker, "[q job]")
	})
}

func TestRoutedWaitOutlastsOutage(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		patient := w.block(w.router, 1, "BLPOP", "q", "0")[0]
		begun := time.Now()
		short := w.block(w.router, 1, "BLPOP", "q", "1")[0]
		long := w.block(w.router, 1, "BLPOP", "q", "20")[0]
		resume := w.Home().Nodes[0].Silence()
		for i, conn := range []*nodetest.Conn{short, long} {
			w.want(conn, "<nil>")
			if late := time.Since(begun) - time.Duration(1+19*i)*time.Second; late < 0 || late > time.Second/2 {
				t.Errorf("a timeout is off by %v", late)
			}
		}
		resume()
		w.push(1)
		w.want(patient, "[q 0]")
	})
}

// TestAcceptedOfferIsNotRepeated loses the reply to a pop that the router has asked for.
func TestAcceptedOfferIsNotRepeated(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		home := w.Home().Nodes[0]
		worker := w.block(w.router, 1, "BLPOP", "q", "0")[0]
		home.LinkTo(w.router).Delay(400 * time.Millisecond)
		w.push(2)
		time.Sleep(600 * time.Millisecond)
		home.LinkTo(w.router).Reset()
		w.want(worker, "[q 0]")
		if left := home.MustDo("LLEN", "q"); left != 1 {
			t.Errorf("%v of 2 jobs are left", left)
		}
	})
}

// TestSlowRouterGetsOneOfferForOneJob loses the trunk while the router's answers are under way.
func TestSlowRouterGetsOneOfferForOneJob(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		link := w.router.LinkTo(w.Home().Nodes[0])
		workers := w.block(w.router, 5, "BLPOP", "q", "0")
		link.Cut()
		w.push(1)
		time.Sleep(500 * time.Millisecond)
		link.Reset()
		link.Heal()
		w.push(4)
		for _, worker := range workers {
			w.want(worker, "[q ")
		}
	})
}

// TestOfferIsWithdrawn has another client take the job first. The router's permission must not cover the next job.
func TestOfferIsWithdrawn(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		home := w.Home().Nodes[0]
		worker := w.block(w.router, 1, "BLPOP", "q", "0")[0]
		home.LinkTo(w.router).Delay(400 * time.Millisecond)
		w.push(1)
		home.MustDo("DEL", "q")
		time.Sleep(time.Second)
		resume := w.router.Silence()
		home.MustDo("RPUSH", "q", "next")
		time.Sleep(10 * time.Second)
		home.LinkTo(w.router).Heal()
		resume()
		w.want(worker, "[q next]")
	})
}

// TestCallsForLeaderlessShardFailFast also uses home keys at the node that is left of that shard.
func TestCallsForLeaderlessShardFailFast(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 3)
		home, cache := w.Home().Nodes[0], w.Shard(2)
		key := w.KeyOf(cache, "cache:")
		first := cache.Leader()
		first.Kill()
		home.MustDo("GET", key) // waits for the election
		cache.Leader().Kill()
		time.Sleep(8 * time.Second)
		for _, p := range []*nodetest.Process{home, cache.Any()} {
			begun := time.Now()
			wantRefusal(t, p, "CLUSTERDOWN", "GET", key)
			conn := harness.Dial(t, p.Addr)
			if _, err := conn.Write([]byte("SET " + key + " data\r\nPING\r\nRPUSH q job\r\n")); err != nil {
				t.Fatal(err)
			}
			w.want(conn, "CLUSTERDOWN")
			w.want(conn, "PONG")
			w.want(conn, "CLUSTERDOWN An earlier write")
			for _, call := range []string{
				"HELLO 3", "SELECT 2", "RPUSH q job", "BLPOP q 0", "WATCH q", "MULTI", "INCR n", "EXEC",
				"EVAL return 1 q", "DBSIZE", "CLIENT TRACKING ON BCAST",
			} {
				harness.DoAll(t, conn, strings.Fields(call))
			}
			if took := time.Since(begun); took > time.Second/2 {
				t.Errorf("the calls at %s have taken %v", p.Addr, took)
			}
		}
		first.Start()
		nodetest.Eventually(t, "the shard is used again", func() bool {
			_, err := home.Do("GET", key)
			return err == nil
		})
	})
}

func TestRoutedUnwatchEndsTurn(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		watch, incr := []string{"WATCH", "k"}, []string{"INCR", "k"}
		writer := harness.Dial(t, w.Home().Nodes[0].Addr)
		harness.DoAll(t, writer, incr, watch, incr, []string{"MULTI"}, incr, []string{"EXEC"}) // a conflict
		harness.DoAll(t, harness.Dial(t, w.router.Addr), watch, []string{"UNWATCH"})
		begun := time.Now()
		harness.DoAll(t, writer, watch)
		if took := time.Since(begun); took > 20*time.Millisecond {
			t.Errorf("WATCH has waited for %v", took)
		}
	})
}

func TestRemovedShardDismissesWorkers(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		worker := w.block(w.router, 1, "BLPOP", "q", "0")[0]
		w.Home().MustDo("SHARD", "REMOVE", "2")
		w.want(worker, "EOF")
	})
}

// TestSubscriberOutlivesJoiningVoters adds a shard as the guide does: only its founder has --shard-of.
func TestSubscriberOutlivesJoiningVoters(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		w := workshop{Shards: shardtest.NewShards(t, ""), t: t}
		home := w.Found(3, "--spread=0")
		subscriber := harness.Dial(t, home.Any().Addr)
		harness.DoAll(t, subscriber, []string{"SUBSCRIBE", "jobs"})
		founder := w.NewNode(1, "--raft-listen", shardtest.FreeAddr(t), w.ShardOf())
		founder.Start()
		for id := 2; id <= 3; id++ {
			w.NewNode(id, "--raft-listen", shardtest.FreeAddr(t), "--join", founder.Addr).Start()
		}
		nodetest.Eventually(t, "the new shard has the subscriber", func() bool {
			count, _ := founder.Do("PUBSUB", "NUMSUB", "jobs")
			return fmt.Sprint(count) == "[jobs 1]" && w.Map().Balanced()
		})
		home.MustDo("PUBLISH", "jobs", "new")
		w.want(subscriber, "[message jobs new]")
	})
}
