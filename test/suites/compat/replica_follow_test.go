package compat

import (
	"fmt"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/rdb"
	"redoubt/test/tier"
)

// TestReplicasAgreeWhileFollowing is TestReplicasAgree with a cluster that follows a server for most of the log.
func TestReplicasAgreeWhileFollowing(t *testing.T) {
	tier.E2E(t)
	random := readGrammar(t, "random", "replicas")
	for seed := *replicasFrom; seed < *replicasFrom+max(*replicasRuns/4, 1); seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			l := newReplicaLog(t, random, seed)
			l.follows = true
			l.run()
			if f := following.RecordOf(l.asked.machine.Settings().Following); f.Calls < entriesOfLog/3 {
				t.Errorf("the cluster has hardly followed: %+v", f)
			}
		})
	}
}

// followCall returns what a node that follows a server might log next.
func (l *replicaLog) followCall() fsm.Call {
	m := l.asked.machine
	f := following.RecordOf(m.Settings().Following)
	switch chance := l.gen.IntN(60); {
	case m.Version() < 2:
		return command.SetVersionCall(2)
	case !f.Active:
		return following.BeginCall("source:6379", 1, false)
	case chance == 0:
		return following.EndCall()
	case chance == 1:
		return following.ClaimCall(2, f.Calls)
	case chance == 2:
		return following.ReportCall(f.Turn, following.Link{Up: true, Release: l.gen.IntN(2) == 0})
	case chance == 3, len(f.Latest().Masters) == 0:
		return following.LoadCall(f.Turn, []following.Master{{Addr: "source:6379"}})
	}
	from := f.Latest().Masters[0].Offset
	var args [][]byte
	for i := range 1 + l.gen.Int64N(6) {
		s := l.followStep(from, i+1)
		args = append(append(args, s.AppendHead(nil)), s.Args...)
		if s.Kind == following.StepResume {
			break
		}
	}
	return following.StepsCall(f.Turn, 0, from, args)
}

// followStep returns one of the steps from an offset on.
func (l *replicaLog) followStep(from, number int64) following.Step {
	if from < 0 && l.gen.IntN(12) == 0 {
		return following.ResumeStep(following.Master{ID: "id"})
	}
	if from < 0 {
		key := pick(l.gen, keysOf(l.gen.family))
		s := following.Step{
			Kind:     pick(l.gen, []following.StepKind{following.StepKey, following.StepMore}),
			Offset:   from - number,
			DB:       l.gen.IntN(2),
			ExpireAt: pick(l.gen, []int64{0, 1, l.now + 500}),
		}
		payload := l.read(fsm.Call{Args: bytesOf([]string{"DUMP", key}), Read: true}).Bytes
		if len(payload) == 0 {
			payload = rdb.Seal(rdb.AppendString(nil, []byte("1")))
		}
		if l.gen.IntN(3) == 0 {
			key, s.Kind = fmt.Sprint("new", l.gen.Uint64()), following.StepNewKey
		}
		s.Args = [][]byte{[]byte(key), payload[:len(payload)-10]}
		return s
	}
	for {
		if call, ok := l.call(); ok {
			return following.Step{
				Kind:   following.StepCommand,
				Joined: l.gen.IntN(5) == 0,
				Offset: from + number,
				DB:     call.DB,
				Args:   call.Args,
			}
		}
	}
}
