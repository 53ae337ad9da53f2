package replicas

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/replication"
	"redoubt/internal/settings/dynamic"
	"redoubt/server/internal/socket/connection"
)

// stallingEngine stalls in its first write, and is then out of date for a number of checks.
type stallingEngine struct {
	staleChecks int
	stalled     bool
}

func (*stallingEngine) Settings() fsm.Settings { return fsm.Settings{} }
func (*stallingEngine) TimeOfDay() time.Time   { return time.Now() }

func (e *stallingEngine) Current() bool {
	if e.stalled {
		e.staleChecks--
	}
	return !e.stalled || e.staleChecks < 0
}

func (e *stallingEngine) ForNode(*fsm.Request) error {
	if !e.stalled {
		e.stalled = true
		time.Sleep(20 * time.Second)
	}
	return nodeinfo.ErrNoLeader
}

func TestOnlyLastingStalenessDropsReplicas(t *testing.T) {
	for staleChecks, want := range map[int]error{1: nil, staleChecksMax + 1: errIsolated} {
		synctest.Test(t, func(t *testing.T) {
			f := &Feed{
				Context:  t.Context(),
				Engine:   &stallingEngine{staleChecks: staleChecks},
				Settings: dynamic.NewValues(),
			}
			socket, _ := net.Pipe()
			limits := &connection.Limits{Budget: connection.NewBudget(connection.BudgetConfig{})}
			link := f.Attach(connection.New(socket, limits, &metric.Values{}), 0, replication.Position{})
			link.noteAck(1)
			go f.Run()
			time.Sleep(time.Minute)
			if got := context.Cause(link.ctx); got != want {
				t.Errorf("after %d stale checks, the link has ended with %v, want %v", staleChecks, got, want)
			}
		})
	}
}
