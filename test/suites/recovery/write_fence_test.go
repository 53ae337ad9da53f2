//go:build e2e

package recovery_test

import (
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

func TestWriteFenceLosesNothing(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, harness.SteadyLeader...)
		r := startReplica(c[0])
		wait := pushUntilError(t, c...)
		c[1].MustDo("CONFIG", "SET", "min-replicas-to-write", "99")
		fence := c[1].Info("fence_offset")
		acked, errs := wait()
		for _, err := range errs {
			harness.WantRefusal(t, "NOREPLICAS")(nil, err)
		}
		nodetest.Eventually(t, "a heartbeat follows the fence", func() bool { return r.Copy().Offset > fence })
		copied := r.Copy()
		for last := len(copied.Commands) - 1; copied.Offset > fence; last-- {
			copied.Offset -= len(nodetest.Command(copied.Commands[last]...))
			copied.Commands = copied.Commands[:last]
		}
		for _, p := range c {
			p.MustDo("CONFIG", "SET", "min-replicas-to-write", "100") // does not move the fence
			stored, offset := p.MustDo("LLEN", "jobs"), p.Info("fence_offset")
			if sent := copied.Count("RPUSH"); sent != acked || stored != acked || offset != fence {
				t.Errorf("of %d writes, %d precede offset %d; node %d has %v, and its fence at %d",
					acked, sent, fence, p.ID, stored, offset)
			}
		}
	})
}

func TestWriteFenceCoversAllWrites(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		refused, once := harness.WantRefusal(t, "NOREPLICAS"), strings.Fields("ONCE session 1 0 RPUSH jobs job")
		c[0].MustDo("CONFIG", "SET", "min-replicas-to-write", "1") // is no fence
		c[0].MustDo("SESSION", "OPEN", "session")
		c[0].MustAnswer("1", once...)
		queued := harness.Dial(t, c[1].Addr)
		harness.DoAll(t, queued, []string{"MULTI"}, []string{"DEL", "jobs"})
		c[0].MustDo("CONFIG", "SET", "min-replicas-to-write", "99")
		refused(queued.Do("EXEC"))
		for range 2 {
			for _, p := range c {
				for _, call := range []string{
					"SET key 1", "FLUSHALL", "EXPIRE jobs 0", "BLPOP jobs 0", "BLPOP empty 0",
					"BLMOVE jobs taken LEFT LEFT 0", "EVAL redis.call('DEL','jobs') 0", "ONCE session 2 0 DEL jobs",
				} {
					refused(p.DoInTime(strings.Fields(call)...))
				}
				p.MustAnswer("1", once...)
				p.MustAnswer("1", "EVAL", "return redis.call('LLEN', 'jobs')", "0")
			}
			c[0].MustDo("RAFT", "SNAPSHOT") // the others replay their logs
			launch(c[0].Process, c[1].Process, c[2].Process)
			for _, p := range c {
				p.AwaitCaughtUp()
			}
		}
		c[1].MustDo("CONFIG", "SET", "min-replicas-to-write", "0")
		c[2].MustAnswer("1", "ONCE", "session", "2", "0", "DEL", "jobs") // the refusal was not stored
	})
}
