package cluster_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

const pollScript = "return redis.call('rpoplpush', KEYS[1], KEYS[2])"

// poll looks for a job in several ways, often enough for an event loop to take over the connection.
func poll(t *testing.T, conn *nodetest.Conn) {
	t.Helper()
	for range 100 {
		for _, call := range [][]string{
			{"LPOP", "jobs"}, {"ZREMRANGEBYSCORE", "due", "-inf", "1"}, {"EVAL", pollScript, "2", "jobs", "active"},
			{"XACK", "events", "group", "1-1"}, {"PFADD", "seen", "worker"},
		} {
			if reply, err := conn.Do(call...); err != nil || reply != nil && fmt.Sprint(reply) != "0" {
				t.Fatalf("%s: %v, %v", call, reply, err)
			}
		}
	}
}

func TestIdleWorkersWriteNothing(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t, append([]string{"--reads", "local"}, harness.SteadyLeader...)...)
	leader := c.Leader(t)
	leader.MustDo("ZADD", "due", "2", "job")
	leader.MustDo("PFADD", "seen", "worker")
	for _, p := range []*harness.Node{leader, c.Others(leader)[0]} {
		p.AwaitCaughtUp()
		conn, err := nodetest.Dial(p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		nodetest.Eventually(t, "polls leave the log alone", func() bool { // the nodes log a few entries of their own
			before := leader.RaftField("applied")
			poll(t, conn)
			if _, err := conn.Transaction([]string{"LPOP", "jobs"}, []string{"ZCARD", "due"}); err != nil {
				t.Fatal(err)
			}
			return before != "" && leader.RaftField("applied") == before
		})
		poll(t, conn)
		if p != leader { // it lags when it gets the call
			p.Signal(syscall.SIGSTOP)
		}
		leader.MustDo("RPUSH", "jobs", "job")
		err = conn.Send("EVAL", pollScript, "2", "jobs", "active")
		p.Signal(syscall.SIGCONT)
		if job, _ := conn.Receive(); err != nil || job != "job" {
			t.Errorf("node %d has found %v, %v", p.ID, job, err)
		}

		poll(t, conn)
		if err := conn.Send("EVAL", "while true do redis.call('lpop', 'jobs') end", "0"); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "the script is killed", func() bool {
			_, err := p.Do("SCRIPT", "KILL")
			return err == nil
		})
		if _, err := conn.Receive(); err == nil || !strings.Contains(err.Error(), "Script killed") {
			t.Errorf("a script that was killed answered with %v", err)
		}
	}
}
