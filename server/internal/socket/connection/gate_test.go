package connection

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestGateEvictsOnlyAfterTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(2, time.Minute)
		begun := time.Now()
		var evicted []int
		enter := func(i int, at time.Duration, want ...int) func() {
			leave := g.Enter(func() { evicted = append(evicted, i) })
			if time.Since(begun) != at || !slices.Equal(evicted, want) {
				t.Errorf("connection %d enters after %v, and %v are evicted", i, time.Since(begun), evicted)
			}
			return leave
		}
		enter(1, 0)
		time.AfterFunc(time.Second, enter(2, 0))
		enter(3, time.Second)
		enter(4, time.Minute, 1)
	})
}
