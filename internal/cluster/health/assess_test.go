package health

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

func steady(d time.Duration) Latency { return Latency{Known: true, Sustained: d, Mean: d, Peak: d} }

// group is a healthy group as node 1, its leader, sees it.
type group struct{ Facts }

func newGroup(size uint64) *group {
	g := &group{Facts{Self: 1, Leader: 1, Election: 600 * ms}}
	for id := uint64(1); id <= size; id++ {
		r := &Report{Vitals: Vitals{Applied: 100, Sync: steady(ms), Apply: steady(ms), Wakeup: steady(0)}}
		for peer := uint64(1); peer <= size; peer++ {
			r.Links = append(r.Links, Link{Peer: peer, Delay: steady(0)})
		}
		g.Members = append(g.Members, &Member{ID: id, Voter: true, Heard: true, Report: r})
	}
	return g
}

// A change makes some members of a group sick.
type change func(*group)

func at(apply func(*Member, *Report), ids ...uint64) change {
	return func(g *group) {
		for _, id := range ids {
			apply(g.Members[id-1], g.Members[id-1].Report)
		}
	}
}

func syncs(d time.Duration, ids ...uint64) change {
	return at(func(_ *Member, r *Report) { r.Sync = steady(d) }, ids...)
}

func writes(d time.Duration, ids ...uint64) change {
	return at(func(_ *Member, r *Report) { r.Writing = d }, ids...)
}

func waitsForCPU(used float32, ids ...uint64) change {
	return at(func(_ *Member, r *Report) {
		r.Wakeup = steady(50 * ms)
		r.Sync = steady(100 * ms)
		r.CPUUsed = used
	}, ids...)
}

func stuck(id uint64) change {
	return at(func(m *Member, r *Report) {
		r.Applied--
		r.Applying = 25 * time.Second
		m.ApplyLag = 5 * time.Second
	}, id)
}

func lags(d time.Duration, ids ...uint64) change {
	return at(func(m *Member, _ *Report) { m.ApplyLag = d }, ids...)
}

func full(ids ...uint64) change { return at(func(m *Member, _ *Report) { m.Space = 2 }, ids...) }

func stalls(from uint64, to ...uint64) change {
	return at(func(_ *Member, r *Report) { r.Links[from-1].Stalled = 3 * time.Second }, to...)
}

func delays(d time.Duration, from uint64, to ...uint64) change {
	return at(func(_ *Member, r *Report) { r.Links[from-1].Delay = steady(d) }, to...)
}

func down(id uint64) change {
	return func(g *group) {
		g.Members[id-1] = &Member{ID: id, Voter: true}
		for _, m := range g.Members {
			if m.Report != nil {
				m.Report.Links[id-1].Silent = true
			}
		}
	}
}

func TestAssess(t *testing.T) {
	limited := at(func(_ *Member, r *Report) { r.CPULimit = 0.1 }, 1, 2, 3)
	ranScript := at(func(_ *Member, r *Report) {
		r.LongApply = 20 * time.Second
		r.LongIndex = r.Applied
	}, 2, 3)
	oldAndBehind := at(func(m *Member, _ *Report) {
		m.Report = nil
		m.StoreLag = time.Minute
	}, 2)
	slowApplier := at(func(_ *Member, r *Report) { r.Apply = steady(50 * ms) }, 1)
	check := func(name string, size uint64, want string, changes ...change) {
		t.Helper()
		g := newGroup(size)
		for _, c := range changes {
			c(g)
		}
		if got := describe(Assess(&g.Facts)); got != want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
	}
	check("healthy", 3, "[] [1 2 3]")
	check("slow disk", 3, "[{disk-slow 1 0}] [1 2 3] yields", syncs(50*ms, 1))
	check("below the floor", 3, "[] [1 2 3]", syncs(12*ms, 1))
	check("slow but needed", 3, "[{node-down 3 0} {disk-slow 1 0}] [1 2]", syncs(50*ms, 1), down(3))
	check("two slow of three", 3, "[{disk-slow 1 0} {disk-slow 2 0}] [1 2 3]", syncs(50*ms, 1, 2))
	check("two slow of five", 5, "[{disk-slow 1 0} {disk-slow 2 0}] [1 2 3 4 5] yields", syncs(50*ms, 1, 2))
	check("all slow", 3, "[{disk-slow 1 0}] [1 2 3]", syncs(260*ms, 1), syncs(240*ms, 2, 3))
	check("hung disk", 3, "[{disk-stalled 1 0}] [2 3] yields", writes(5000*ms, 1))
	check("all disks hang", 3, "[{disk-stalled 1 0}] [2 3]", writes(4100*ms, 1), writes(3900*ms, 2, 3))
	check("hung and down", 3, "[{node-down 3 0} {disk-stalled 2 0}] [1] no quorum", writes(5000*ms, 2), down(3))
	check("stuck applier", 3, "[{node-down 3 0} {applier-stalled 1 0}] [2] yields", stuck(1), down(3))
	check("two stuck appliers", 5, "[{applier-stalled 1 0} {applier-stalled 2 0}] [3 4 5] yields",
		stuck(1), stuck(1), stuck(2))
	check("lower quota", 3, "[{cpu-starved 1 0}] [1 2 3] yields", waitsForCPU(0.5, 1),
		at(func(_ *Member, r *Report) { r.CPULimit = 0.5 }, 1))
	old := at(func(m *Member, _ *Report) { m.Report = nil }, 2, 3)
	committed := at(func(_ *Member, r *Report) { r.Commit++ }, 1)
	check("faster old followers", 3, "[{disk-slow 1 0}] [1 2 3] yields",
		syncs(200*ms, 1), writes(10*ms, 1), committed, old)
	check("equal old followers", 3, "[] [1 2 3]", syncs(200*ms, 1), writes(190*ms, 1), committed, old)
	check("long script", 3, "[] [1 2 3]", stuck(1), ranScript)
	check("slow applier", 3, "[{applier-slow 1 0}] [1 2 3]", slowApplier)
	check("lagging applier", 3, "[{behind 1 0}] [1 2 3]", lags(time.Minute, 1))
	late := func(g *group) { g.SyncsLate = true }
	check("slow background syncs", 3, "[{disk-slow 1 0}] [1 2 3]", syncs(100*ms, 1), late)
	check("hanging background sync", 3, "[{disk-slow 1 0}] [1 2 3] yields", syncs(100*ms, 1), writes(700*ms, 1), late)
	check("starved", 3, "[{cpu-starved 1 0}] [1 2 3] yields", waitsForCPU(0.1, 1))
	check("overloaded", 3, "[] [1 2 3]", waitsForCPU(1, 1), slowApplier, delays(100*ms, 1, 2, 3))
	check("equal quotas", 3, "[] [1 2 3]", waitsForCPU(0.1, 1), limited)
	check("one full disk", 3, "[{disk-low 1 0}] [2 3] yields", full(1))
	check("two full disks", 3, "[{disk-low 1 0} {disk-low 2 0}] [1 2 3]", full(1, 2))
	check("one link", 3, "[{link-stalled 1 3}] [1 2]", stalls(1, 3))
	check("a follower's links", 3, "[{link-stalled 3 0}] [1 2]", stalls(1, 3), stalls(2, 3))
	check("the leader's links", 3, "[{link-stalled 1 0}] [1] yields no quorum", stalls(1, 2, 3))
	check("forwarding", 3, "[{link-stalled 1 0}] [1 2 3] yields", stalls(2, 1), stalls(3, 1))
	check("delayed leader", 3, "[{link-slow 1 0}] [1 2 3] yields", delays(50*ms, 1, 2, 3))
	check("delayed network", 3, "[{link-slow 1 0}] [1 2 3]", delays(16*ms, 1, 2, 3), delays(14*ms, 2, 3))
	check("isolated", 3, "[{link-down 1 0}] [1] no quorum", down(2), down(3))
	refuse := func(ids ...uint64) change { return at(func(m *Member, _ *Report) { m.Refusal = "why" }, ids...) }
	check("refused", 3, "[{peer-refused 3 0}] [1 2]", down(3), refuse(3))
	check("refused and down", 3, "[{node-down 2 0} {peer-refused 3 0}] [1] no quorum", down(2), down(3), refuse(3))
	check("refused by all", 3, "[{peer-refused 0 0}] [1] no quorum", down(2), down(3), refuse(2, 3))
	hangUp := at(func(m *Member, _ *Report) { m.HangsUp = true }, 2, 3)
	check("others wait to start", 3, "[{node-down 2 0} {node-down 3 0}] [1] no quorum", down(2), down(3), hangUp)
	check("older release", 3, "[{behind 2 0}] [1 3]", oldAndBehind)
}

// describe lists the faults, the dependable members, and what follows for the leader.
func describe(a Assessment) string {
	var faults []Fault
	for _, f := range a.Findings {
		faults = append(faults, f.Fault)
	}
	var dependable []uint64
	for id, v := range a.Verdicts {
		if v.Dependable {
			dependable = append(dependable, id)
		}
	}
	slices.Sort(dependable)
	text := fmt.Sprint(faults, dependable)
	if a.ShouldYield(1) {
		text += " yields"
	}
	if a.NoQuorum {
		text += " no quorum"
	}
	return text
}

func TestKeepsPace(t *testing.T) {
	applying := func(d time.Duration) change { return at(func(_ *Member, r *Report) { r.Applying = d }, 1, 2, 3) }
	check := func(name string, want bool, changes ...change) {
		t.Helper()
		g := newGroup(3)
		g.Self = 2
		g.Members[0].Report.Commit = 200
		for _, c := range changes {
			c(g)
		}
		var d Debouncer
		a := Assess(&g.Facts)
		if got := d.Summarize(time.Hour, &g.Facts, &a).KeepsPace; got != want {
			t.Errorf("%s: got %v", name, got)
		}
		if d.Summarize(time.Hour+paceGap, &g.Facts, &Assessment{}).KeepsPace {
			t.Errorf("%s: the verdict does not expire", name)
		}
	}
	check("backlog", true)
	check("long entry", true, applying(20*time.Second))
	check("as far behind as the leader", true, lags(time.Minute, 1, 2))
	check("no backlog", false, at(func(_ *Member, r *Report) { r.Commit = r.Applied }, 1))
	check("endless entry", false, applying(2*endlessApply))
	check("behind the leader", false, lags(time.Minute, 2))
	check("stuck like the leader", false, stuck(1), stuck(2))
	check("snapshot", false, at(func(_ *Member, r *Report) { r.Snapshot = 1 }, 2))
	check("stalled link", false, stalls(1, 2))
	check("leader down", false, down(1))
}

func TestGaugeIgnoresHiccups(t *testing.T) {
	for slowEvery, want := range map[int]bool{2: true, 5000: false} {
		var g Gauge
		now := time.Hour
		for i := 0; now < time.Hour+10*time.Second; i++ {
			took := ms
			if i%slowEvery == 0 {
				took = 400 * ms
			}
			now += took
			g.Add(now, took, 1)
		}
		if l := g.Read(now); exceeds(l.Sustained, ms) != want {
			t.Errorf("one slow operation in %d: %+v", slowEvery, l)
		}
		if g.Read(now + 2*bucketExpiry).Known {
			t.Error("old samples count")
		}
	}
}

func TestOnlyLargeFramesEndAStall(t *testing.T) {
	var tracker Tracker
	var traffic Traffic
	now := time.Hour
	stallsWhile := func(each func()) bool {
		for range 50 {
			now += Interval
			each()
			tracker.NoteReport(now, 2, 1, &Report{}, traffic)
		}
		g := newGroup(2)
		tracker.Complete(now, &g.Facts, Vitals{})
		return g.isStalled(g.Members[1], g.Members[0])
	}
	probe := func(size int) func() { return func() { tracker.NoteProbe(now, 2, now, size) } }
	got := []bool{
		stallsWhile(probe(10)),
		stallsWhile(func() { traffic.Large += 1000 }), // probes wait behind a large value
		stallsWhile(func() {}),
		stallsWhile(probe(10)), // on a new connection
		stallsWhile(probe(LargeFrame)),
	}
	if want := []bool{false, false, true, true, false}; !slices.Equal(got, want) {
		t.Errorf("stalled: %v, want %v", got, want)
	}
}

func TestReportEncoding(t *testing.T) {
	want := newGroup(2).Members[0].Report
	data := want.Append(nil)
	if got := DecodeReport(data); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	var valid []int
	for n := range len(data) + 1 {
		if DecodeReport(data[:n]) != nil {
			valid = append(valid, n)
		}
	}
	if want := []int{166, 224, 282}; !slices.Equal(valid, want) {
		t.Errorf("reports have the lengths %v, but other builds expect %v", valid, want)
	}
}
