package history

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// model is a log whose entries have unique ids, together with the state that it leads to.
type model struct {
	ids       []uint64
	term      uint64
	state     State
	lastWrite Write
}

func (m model) add(e Event) model {
	m.ids = append(slices.Clip(m.ids), rand.Uint64())
	index := uint64(len(m.ids))
	m.state, _ = m.state.Advance(index, m.term)
	m.state = m.state.Apply(index, m.term, e)
	return m
}

// elect adds the empty entry of a new leader.
func (m model) elect() model {
	m.term++
	return m.add(Event{})
}

func (m model) lead() model { return m.elect().add(Event{Beginning: &Beginning{Nonce: rand.Uint64()}}) }

func (m model) write(time int64) model {
	m = m.add(Event{})
	m.lastWrite = Write{Index: uint64(len(m.ids)), Time: time}
	return m
}

func (m model) timeline() Timeline {
	return Timeline{Epochs: m.state.Epochs, Durable: uint64(len(m.ids)), LastWrite: m.lastWrite}
}

// grow returns m and some of the logs that follow it.
func (m model) grow(r *rand.Rand) (logs []model) {
	for range 1 + r.IntN(8) {
		logs = append(logs, m)
		switch step := r.IntN(4); {
		case step == 0:
			m = m.elect()
		case step == 1, m.state.OpenTerm() == 0:
			m = m.lead()
		default:
			m = m.write(1)
		}
	}
	return logs
}

func TestCompareAgreesWithTheLogs(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	losses := 0
	for range 300 {
		logs := model{}.lead().grow(r)
		for range 3 { // old copies continue, in terms that other branches have used too
			logs = append(logs, logs[r.IntN(len(logs))].lead().grow(r)...)
		}
		for _, a := range logs {
			for _, b := range logs {
				shared := 0
				for shared < min(len(a.ids), len(b.ids)) && a.ids[shared] == b.ids[shared] {
					shared++
				}
				got, mirror := Compare(a.timeline(), b.timeline()), Compare(b.timeline(), a.timeline())
				forked := min(a.timeline().End(), b.timeline().End()) > uint64(shared)
				lacks := forked && b.lastWrite.Index > uint64(shared)
				if (got.Relation == Forked) != forked || got.Lacks != lacks || mirror.Holds != lacks ||
					mirror.Fork != got.Fork {
					t.Fatalf("%+v and %+v share %d entries: got %+v", a.timeline(), b.timeline(), shared, got)
				}
				if lacks {
					losses++
				}
			}
		}
	}
	if losses == 0 {
		t.Fatal("no pair of logs had a loss")
	}
}

func TestWhatProvesNothing(t *testing.T) {
	base := model{}.lead().write(1)
	witness := base.write(2).timeline()
	unsynced := witness
	unsynced.Durable--
	unconfirmed := base.lead().timeline()
	unconfirmed.Durable--
	distant := base
	for range EpochsMax {
		distant = distant.lead()
	}
	for name, c := range map[string]struct {
		own, other Timeline
		want       Relation
	}{
		"a deposed leader":      {base.timeline(), base.lead().write(2).timeline(), Ahead},
		"an unconfirmed leader": {unconfirmed, witness, Ahead},
		"an unsynced write":     {base.lead().timeline(), unsynced, Contained},
		"a foreign cluster":     {model{}.lead().timeline(), witness, Unrelated},
		"no epochs":             {base.timeline(), Timeline{Durable: 100}, Unknown},
		"forgotten epochs":      {distant.timeline(), base.timeline(), Unknown},
	} {
		if got := Compare(c.own, c.other); got != (Comparison{Relation: c.want}) {
			t.Errorf("%s: got %+v, want relation %d", name, got, c.want)
		}
	}
}

func TestOnlyALeaderMakesABranchTheCluster(t *testing.T) {
	snapshot := model{}.lead().write(10)
	for _, node := range []uint64{0, 2} {
		reports := map[uint64]Report{node: {Holder: Holder{Node: node}, Timeline: snapshot.lead().write(20).timeline()}}
		for _, led := range []bool{false, true} {
			own := Report{Timeline: snapshot.lead().timeline(), Led: led}
			if halt := Examine(own, State{}, reports, func(uint64) int64 { return 0 }).Halt; (halt != nil) != led {
				t.Errorf("holder %d, with a leader %v: got %+v", node, led, halt)
			}
		}
	}
}

// "redoubt recover" on one branch must accept the command that the other branch prints.
func TestBranchesAgreeOnWitness(t *testing.T) {
	snapshot := model{}.lead().write(10)
	original := Report{Holder: Holder{Node: 1}, Timeline: snapshot.write(20).timeline()}
	reverted := Report{Holder: Holder{Node: 2}, Timeline: snapshot.lead().write(30).timeline()}
	for leader, witness := range map[uint64]uint64{0: 1, 1: 2, 2: 1} {
		original.Led = leader == 1
		reverted.Led = leader == 2
		for _, pair := range [][2]Report{{original, reverted}, {reverted, original}} {
			own, other := pair[0], pair[1]
			reports := map[uint64]Report{other.Holder.Node: other}
			halt := Examine(own, State{}, reports, func(uint64) int64 { return 0 }).Halt
			if halt == nil || halt.Losses[0].Holder.Node != witness || halt.Member.Node == witness {
				t.Errorf("leader %d: node %d reports %+v, want witness %d", leader, own.Holder.Node, halt, witness)
			}
		}
	}
}

func TestConsentCoversOneLoss(t *testing.T) {
	examine := func(own, other model) *Halt {
		reports := map[uint64]Report{3: {Holder: Holder{Node: 3}, Timeline: other.timeline()}}
		report := Report{Timeline: own.timeline(), Led: true}
		return Examine(report, own.state, reports, func(uint64) int64 { return 0 }).Halt
	}
	snapshot := model{}.lead().write(10)
	witness := snapshot.write(20)
	cluster := snapshot.lead()
	loss := examine(cluster, witness).Losses[0]
	cluster = cluster.add(Event{Loss: &loss}).add(Event{Waiver: &Waiver{Fork: loss.Fork + 1, Time: 30}})
	if examine(cluster, snapshot) == nil {
		t.Fatal("consent to another loss has ended the halt")
	}
	if slow := cluster.add(Event{Waiver: &Waiver{Fork: loss.Fork, Time: 5}}); examine(slow, witness) != nil {
		t.Error("consent by a clock that is behind has no effect")
	}
	cluster = cluster.add(Event{Waiver: &Waiver{Fork: loss.Fork, Time: 30}}).add(Event{Loss: &loss})
	if examine(cluster, witness.write(25)) != nil {
		t.Error("an accepted loss halts the cluster again")
	}
	// The side without a new epoch may have the leader, as when a clone has written to its archive.
	clone := snapshot.lead().write(15)
	loss = examine(witness, clone).Losses[0]
	if examine(witness.add(Event{Loss: &loss}).add(Event{Waiver: &Waiver{Fork: loss.Fork, Time: 30}}), clone) != nil {
		t.Error("consent has no effect within the shared epoch")
	}
	if examine(snapshot.lead(), cluster.write(40)) == nil || examine(cluster, snapshot.lead().write(40)) == nil {
		t.Error("the consent covers a second rollback to the same snapshot")
	}
}
