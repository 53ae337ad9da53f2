package shards_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"redoubt/internal/redis/slots"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// sendAll writes commands, which are separated by semicolons, as one pipeline, and returns their number.
func (w workshop) sendAll(conn *nodetest.Conn, pipeline string) (count int) {
	w.t.Helper()
	var input []byte
	for line := range strings.SplitSeq(pipeline, ";") {
		input = append(input, nodetest.Command(strings.Fields(line)...)...)
		count++
	}
	if _, err := conn.Write(input); err != nil {
		w.t.Fatal(err)
	}
	return count
}

func receiveAll(conn *nodetest.Conn, count int) string {
	replies := make([]any, count)
	for i := range replies {
		var err error
		if replies[i], err = conn.Receive(); err != nil {
			replies[i] = err
		}
	}
	return fmt.Sprint(replies...)
}

// sendUnanswered sends a pipeline through the router, and cuts the link that its request or its replies would take.
func (w workshop) sendUnanswered(conn *nodetest.Conn, pipeline string, from, to *nodetest.Process) (count int) {
	w.t.Helper()
	harness.DoAll(w.t, conn, []string{"EXISTS", "q"}) // leaves a proxy in the pool
	from.LinkTo(to).Cut()
	count = w.sendAll(conn, pipeline)
	time.Sleep(200 * time.Millisecond)
	return count
}

func restoreLink(from, to *nodetest.Process) {
	from.LinkTo(to).Reset()
	from.LinkTo(to).Heal()
}

// TestInterruptedPopRunsOnce compares replies and data with those of the same commands at the home shard.
func TestInterruptedPopRunsOnce(t *testing.T) {
	const (
		fill = "FLUSHALL; RPUSH q a b c d; ZADD z 1.5 a 2 b 3 c; SADD set a; SET k v; HSET h f v; " +
			"XADD s 1-1 f v; XADD s 2-1 f v; XGROUP CREATE s g 0"
		show = "LRANGE q 0 -1; LRANGE moved 0 -1; GET n; ZCARD z; EXISTS set k h; XPENDING s g"
	)
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		home := w.Home().Nodes[0]
		home.MustDo("ACL", "SETUSER", "worker", "on", ">pw", "~*", "+@all", "-once", "-session", "-@admin")
		direct := harness.Dial(t, home.Addr)
		do := func(pipeline string) string { return receiveAll(direct, w.sendAll(direct, pipeline)) }
		for _, protocol := range []string{"2", "3"} {
			routed := harness.Dial(t, w.router.Addr)
			harness.DoAll(t, routed, []string{"HELLO", protocol, "AUTH", "worker", "pw"})
			do("HELLO " + protocol)
			for _, pipeline := range []string{
				"LPOP q", "RPOP q 3", "LMPOP 2 none q LEFT COUNT 2", "LMOVE q moved LEFT RIGHT", "ZPOPMIN z 2",
				"SPOP set", "GETDEL k", "HGETDEL h FIELDS 1 f", "ZREM z a", "LPOP none", "LPOP k",
				"XREADGROUP GROUP g c COUNT 1 NOACK STREAMS s >", "EVAL return(redis.call('LPOP','q')) 1 q",
				"LPOP none; LPOP q; ZPOPMAX z; LPOP q; LLEN q", "MULTI; LPOP q; INCR n; LLEN q; EXEC",
				"MULTI; LRANGE q 0 1; LTRIM q 2 -1; EXEC", "MULTI; GET k; DEL k; EXEC; LPOP q; MULTI; RPOP q; EXEC",
			} {
				do(fill)
				want := do(pipeline) + do(show)
				for _, link := range [][2]*nodetest.Process{{home, w.router}, {w.router, home}} {
					do(fill)
					count := w.sendUnanswered(routed, pipeline, link[0], link[1])
					restoreLink(link[0], link[1])
					if got := receiveAll(routed, count) + do(show); got != want {
						t.Errorf("RESP%s, %s, without the link from %s: %s, want %s",
							protocol, pipeline, link[0].Addr, got, want)
					}
				}
			}
		}
	})
}

// TestRoutedPopOfLargeSet pops enough for a local call to be drafted, which a call with a record must not be.
func TestRoutedPopOfLargeSet(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		const members = 6000
		w := startWorkshop(t, 1, 1)
		add := []string{"SADD", "set"}
		for i := range members {
			add = append(add, fmt.Sprintf("%01000d", i))
		}
		w.Home().Nodes[0].MustDo(add...)
		if popped, _ := w.router.MustDo("SPOP", "set", "1000000").([]any); len(popped) != members {
			t.Errorf("SPOP returns %d of %d members", len(popped), members)
		}
	})
}

// TestLongPopOutlastsOutage loses the leader with the reply, so a follower has to have recorded it.
func TestLongPopOutlastsOutage(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 3, 3)
		job, leader := strings.Repeat("j", 3<<20), w.Home().Leader()
		leader.MustDo("RPUSH", "q", job, job, "next")
		leader.MustDo("SET", "k", job)
		worker := harness.Dial(t, w.router.Addr)
		w.sendUnanswered(worker, "MULTI; LPOP q 2; GETDEL k; EXEC", leader, w.router)
		w.Home().Kill()
		time.Sleep(time.Minute)
		for _, p := range w.Home().Nodes {
			if p != leader {
				p.Launch()
			}
		}
		receiveAll(worker, 3)
		if got := receiveAll(worker, 1); got != fmt.Sprintf("[[%s %[1]s] %[1]s]", job) {
			t.Errorf("the reply is %.100q", got)
		}
	})
}

func TestPopIsRecoveredAfterSlotMove(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := workshop{Shards: start(t, 2, 1), t: t}
		own := w.Add(3)
		w.AwaitBalanced()
		w.Home().MustDo("SHARD", "BALANCE", "OFF")
		w.router = own.Cluster().Followers()[0]
		source, slot := w.Home().Nodes[0], fmt.Sprint(slots.Of([]byte("q")))
		for _, target := range []string{"2", "3"} {
			source.MustDo("SHARD", "MOVE", slot, slot, "1")
			source.MustDo("RPUSH", "q", "job"+target, "other")
			worker := harness.Dial(t, w.router.Addr)
			w.sendUnanswered(worker, "LPOP q", source, w.router)
			source.MustDo("SHARD", "MOVE", slot, slot, target)
			restoreLink(source, w.router)
			w.want(worker, "job"+target)
			if left := source.MustDo("LPOP", "q"); left != "other" {
				t.Errorf("the next job is %v", left)
			}
		}
	})
}

func TestRoutedPopsFreeMemory(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		job := strings.Repeat("j", 100_000)
		w.Home().MustDo("RPUSH", "q", job, job, job)
		w.Home().MustDo("CONFIG", "SET", "maxmemory", "150000", "maxmemory-policy", "noeviction")
		wantRefusal(t, w.router, "OOM", "RPUSH", "q", "more")
		w.router.MustDo("LPOP", "q", "3")
		size, sessions := w.router.MustDo("DBSIZE"), w.router.MustDo("SESSION", "COUNT")
		if size != 0 || sessions != 0 {
			t.Errorf("%v keys and %v sessions are visible", size, sessions)
		}
		w.router.MustDo("RPUSH", "q", "more")
	})
}

func TestRoutedPopsDrainFullDisk(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1, "--min-free-disk=16mb")
		home, worker := w.Home().Nodes[0], harness.Dial(t, w.router.Addr)
		const jobs, jobBytes = 20, 30_000
		job := func(i int) string { return harness.Incompressible(uint64(i), jobBytes) }
		for i := range jobs {
			home.MustDo("RPUSH", "q", job(i))
		}
		nodetest.Eventually(t, "the disk is full", func() bool {
			home.Machine().Disk().Fill(10 << 20)
			time.Sleep(3 * time.Second)
			_, err := home.Do("SET", "k", "v")
			return strings.HasPrefix(fmt.Sprint(err), "MISCONF")
		})
		w.sendUnanswered(worker, "LPOP q", home, w.router)
		restoreLink(home, w.router)
		for i := range jobs {
			w.want(worker, job(i))
			w.sendAll(worker, "LPOP q")
		}
	})
}

func TestLostPopIsUncertainAtVersion6(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1, "--max-cluster-version", "6")
		home, worker := w.Home().Nodes[0], harness.Dial(t, w.router.Addr)
		w.push(2)
		w.sendUnanswered(worker, "LPOP q", home, w.router)
		restoreLink(home, w.router)
		w.want(worker, "UNCERTAIN")
	})
}
