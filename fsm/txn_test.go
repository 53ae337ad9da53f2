package fsm

import (
	"reflect"
	"testing"

	"redoubt/fsm/internal/store"
	"redoubt/internal/redis/resp"

	"redoubt/internal/cluster/gate"
)

func TestCostMeter(t *testing.T) {
	var m costMeter
	m.beginCall(20)
	if m.add(m.lookup(nil)) || m.add(m.store(0, 0)) || !m.add(9) {
		t.Errorf("the limit of 20 is not exceeded exactly at %d", m.ofCall)
	}
	if first, second := m.walk(gate.CheapScans-1), m.walk(gate.CheapScans-1); first != walkCost+1+storeCost ||
		second != walkCost {
		t.Errorf("walks after a write cost %d and %d", first, second)
	}
	resume := m.waive()
	if m.add(1000) {
		t.Error("waived work exceeds the limit")
	}
	resume()
	m.endWrite()
	m.beginCall(0)
	if m.add(100) || m.endUnit() != 121 || m.endUnit() != 0 {
		t.Error("the unit does not cost as much as its calls")
	}
}

func TestCallClock(t *testing.T) {
	c := callClock{now: 20, logTime: 10}
	if c.hasExpired(0) || c.hasExpired(21) || !c.hasExpired(10) || c.needsLogTime {
		t.Errorf("by the time of the log: %+v", c)
	}
	if !c.hasExpired(11) || !c.needsLogTime {
		t.Errorf("ahead of the log: %+v", c)
	}
	c.noExpiry = true
	if c.hasExpired(1) || c.expiredUntil() != 0 {
		t.Error("keys expire during a replay")
	}
}

func TestLookupCounter(t *testing.T) {
	var c lookupCounter
	var total counters
	c.enable(true, true)
	if c.count(3, true) || !c.count(3, false) {
		t.Error("only a miss causes an event")
	}
	counted := c.suspend()
	c.count(3, true)
	c.resume(counted)
	c.count(3, true)
	c.beginCall(true)
	c.enable(true, true)
	c.count(3, false)
	c.report(&total)
	c.report(&total)
	if total.databases[3].hits.Load() != 2 || total.databases[3].misses.Load() != 1 {
		t.Errorf("%d hits and %d misses", total.databases[3].hits.Load(), total.databases[3].misses.Load())
	}
}

func TestReplyQuota(t *testing.T) {
	q := replyQuota{ask: func(_, after int64) bool { return after <= 2*RepliesFree }}
	if first, second := q.take(RepliesFree), q.take(RepliesFree); !first || !second || q.take(5) {
		t.Errorf("%d bytes were taken", q.taken)
	}
	if first, later := q.refuse(5), q.refuse(0); LackedRoom(&first) != 2*RepliesFree+5 ||
		LackedRoom(&later) != LackedRoom(&first) {
		t.Errorf("the refusals are %+v and %+v", first, later)
	}
}

func TestReplyBudget(t *testing.T) {
	var b replyBudget
	b.listReply(&resp.Reply{Bytes: make([]byte, 10)})
	b.endWrite()
	b.beginCommand()
	if b.charge(5, true) != replyBytes+15 || b.charge(7, false) != 7 || b.used(true) != replyBytes+15 ||
		b.used(false) != 0 {
		t.Errorf("writes and reads are not counted apart: %+v", b)
	}
}

func TestEventLogRollback(t *testing.T) {
	l := eventLog{wantsMessages: true}
	l.notify(keyEvent{EventKeyevent, 3, "set", []byte("k")})
	var start eventMark
	l.mark(&start)
	l.publish(Message{}, 0)
	l.replaced(1, 9)
	l.userChanged(UserRow{}, 9)
	l.rollback(&start)
	want := Effects{Messages: []Message{{Channel: []byte("__keyevent@3__:set"), Text: []byte("k")}}}
	if !reflect.DeepEqual(l.effects, want) || len(l.userChanges) != 0 {
		t.Errorf("got %+v", l)
	}
}

func TestColdWritesFollowTheDisk(t *testing.T) {
	var w coldWrites
	for _, step := range []struct {
		calls, waitedNS int64
		want            bool
	}{
		{1, store.SlowRead, false},
		{1, 1_000_000, true},
		{50, 0, true},
		{50, 0, false},
		{0, 1 << 40, true},
		{coldCallsMax, 0, false},
	} {
		w.note(step.calls, step.waitedNS)
		if w.areCommon() != step.want {
			t.Fatalf("wrong after %+v", step)
		}
	}
}
