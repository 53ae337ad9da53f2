package overview

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
)

func TestJoinShapes(t *testing.T) {
	shape := func(key string, busy time.Duration, clients ...load.Client) load.Shape {
		call := load.Call{Command: "EVAL 1", Logged: true, Key: key}
		return load.Shape{Call: call, Busy: busy, Queued: 2, Dropped: 3, Clients: clients}
	}
	first := []load.Shape{shape("a", load.Window/4, load.Client{Host: "light", Busy: time.Second})}
	for i := range shapesMax {
		first = append(first, load.Shape{Call: load.Call{Command: fmt.Sprint("EVAL ", i)}, Busy: load.Window / 3})
	}
	second := []load.Shape{shape("b", load.Window/2, load.Client{Host: "heavy", Busy: 2 * time.Second})}
	got := joinShapes([]Report{{Node: 1, Load: load.Report{Shapes: first}}, {Node: 2, Load: load.Report{Shapes: second}}})
	want := Shape{
		Command: "EVAL 1",
		Logged:  true,
		Key:     "b",
		Share:   .5,
		Queued:  4,
		Dropped: 6,
		Clients: []Client{{Host: "heavy", Node: 2, BusyMS: 2000}, {Host: "light", Node: 1, BusyMS: 1000}},
	}
	if len(got) != shapesMax || !reflect.DeepEqual(got[0], want) {
		t.Errorf("%+v", got)
	}
}

func TestIsolatedNodeBlamesNoOthers(t *testing.T) {
	reports := []Report{{Node: 1}, {Node: 2, Alarms: alarm.List{
		alarm.New(alarm.ID{Name: alarm.NoLeader, Node: 2}, "This node knows no leader."),
		alarm.New(alarm.ID{Name: "node-down", Node: 3}, ""),
	}}}
	if got := joinAlarms(reports, true); len(got) != 1 || got[0].Evidence != "Node 2 knows no leader." {
		t.Errorf("with a leader: %+v", got)
	}
	if got := joinAlarms(reports, false); len(got) != 2 {
		t.Errorf("without a leader: %+v", got)
	}
}

func TestEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker Tracker
		start := time.Now().UnixMilli()
		update := func(term uint64, alarms ...alarm.Alarm) Overview {
			time.Sleep(time.Second)
			own := Report{Node: 1, Run: 1, Uptime: time.Second, Alarms: alarms}
			return tracker.Update(own, nodeinfo.View{Leader: 1, Term: term}, nil)
		}
		mild := alarm.Alarm{Level: alarm.Warning}
		severe := alarm.Alarm{Level: alarm.Critical, Detail: "a client"}
		update(1, mild)
		update(1, severe)
		if got := update(2, mild).Alarms; !slices.Equal(got, []Standing{{mild, start + 1000}}) {
			t.Errorf("standing: %+v", got)
		}
		want := []Event{
			{AtMS: start + 4000, Kind: Cleared, Alarm: severe, LastedMS: 3000},
			{AtMS: start + 3000, Kind: Elected, Node: 1, Term: 2},
			{AtMS: start + 2000, Kind: Raised, Alarm: severe},
			{AtMS: start + 1000, Kind: Raised, Alarm: mild},
			{AtMS: start, Kind: Started, Node: 1},
		}
		if got := update(2).Events; !slices.Equal(got, want) {
			t.Errorf("events: %+v", got)
		}
		time.Sleep(eventMaxAge - time.Second)
		if got := update(2).Events; !slices.Equal(got, want[:1]) {
			t.Errorf("after an hour: %+v", got)
		}
		for term := range uint64(eventsMax) {
			update(3 + term)
		}
		if got := len(update(2).Events); got != eventsMax {
			t.Errorf("%d events", got)
		}
	})
}

// Node 2 answers, node 3 answers once and then hangs, and node 4 fails.
func TestInquiriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked [5]atomic.Int64
		tracker := Tracker{Ask: func(node uint64) (Report, error) {
			count := asked[node].Add(1)
			if node == 3 && count > 1 {
				<-t.Context().Done()
			}
			if node == 4 {
				return Report{}, errors.New("refused")
			}
			return Report{Load: load.Report{RunningFor: time.Duration(node)}}, nil
		}}
		watch := func(d time.Duration) (o Overview) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(askInterval / 10) {
				o = tracker.Update(Report{Node: 1}, nodeinfo.View{}, []uint64{2, 3, 4})
			}
			return o
		}
		if o := watch(answerMaxAge); !slices.Equal(o.Silent, []uint64{4}) || o.Running.Node != 3 {
			t.Errorf("while the answer of node 3 is fresh: %+v", o)
		}
		if o := watch(answerMaxAge); !slices.Equal(o.Silent, []uint64{3, 4}) || o.Running.Node != 2 {
			t.Errorf("afterwards: %+v", o)
		}
		if asked[2].Load() != int64(2*answerMaxAge/askInterval) || asked[3].Load() != 2 {
			t.Errorf("%d inquiries of node 2, and %d of node 3", asked[2].Load(), asked[3].Load())
		}
	})
}
