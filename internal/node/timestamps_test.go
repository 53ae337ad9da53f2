package node

import (
	"testing"

	"redoubt/raftnode"
)

// stoppedGroup has three members and a clock that stands still.
type stoppedGroup struct{}

func (stoppedGroup) LogMicros() int64           { return 1000 }
func (stoppedGroup) Members() []raftnode.Member { return []raftnode.Member{{ID: 1}, {ID: 4}, {ID: 7}} }

func TestMembersShareNoTimestamp(t *testing.T) {
	given := map[int64]bool{}
	for _, m := range (stoppedGroup{}).Members() {
		times, last := &readTimestamps{self: m.ID, group: stoppedGroup{}}, int64(1000)
		for _, after := range []int64{0, 0, 2000, 2000, 2001, 0} {
			got, early := times.next(after)
			if got <= max(last, after) || got%2 == 0 || given[got] || !early {
				t.Errorf("node %d: %d (early: %v) after %d and %d", m.ID, got, early, last, after)
			}
			given[got], last = true, got
		}
	}
}
