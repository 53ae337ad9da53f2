package history

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// lineage is a model that also knows its writes and its ancestry.
type lineage struct {
	model
	writes  []Write // no two writes in a test have the same time
	cluster uint64
	parent  Ancestor
	descent Descent
}

func (l lineage) copy() Copy {
	c := Copy{Cluster: l.cluster, Timeline: l.timeline(), Term: l.term, Parent: l.parent, Descent: l.descent}
	c.Holder.Node = 1
	return c
}

func (l lineage) led() lineage {
	l.model = l.lead()
	return l
}

func (l lineage) wrote(time int64) lineage {
	l.model = l.write(time)
	l.writes = append(slices.Clip(l.writes), l.lastWrite)
	return l
}

// restored returns the cluster that is built from l, before its first election.
func (l lineage) restored(consent Consent) lineage {
	l.descent = l.copy().Bequeath(consent)
	l.parent = Ancestor{Cluster: l.cluster, Index: uint64(len(l.ids))}
	l.cluster = rand.Uint64()
	l.state = State{}
	l.model = l.add(Event{})
	l.lastWrite = Write{Index: uint64(len(l.ids))} // as a node reports it
	return l
}

// smallHistories returns every history of up to four writes, elections and restores, from two bootstraps with one ID.
func smallHistories() (all []lineage) {
	var now int64
	var grow func(l lineage, steps int)
	grow = func(l lineage, steps int) {
		all = append(all, l)
		if steps == 0 {
			return
		}
		now++
		if l.state.OpenTerm() != 0 {
			grow(l.wrote(now), steps-1)
		}
		grow(l.led(), steps-1)
		grow(l.restored(Consent{}), steps-1)
	}
	grow(lineage{cluster: 1}.led(), 5)
	grow(lineage{cluster: 1}.led(), 2)
	return all
}

func (l lineage) missing(other lineage) []Write {
	return slices.DeleteFunc(slices.Clone(other.writes), func(w Write) bool { return slices.Contains(l.writes, w) })
}

func TestLostNamesExactlyTheMissingWrites(t *testing.T) {
	all := smallHistories()
	for _, keep := range all {
		for _, other := range all {
			missing, gap := keep.missing(other), Lost(keep.copy(), other.copy())
			isExact := gap.IsEmpty() == (len(missing) == 0)
			if isExact && len(missing) > 0 {
				isExact = gap.Proven && gap.Until == missing[len(missing)-1] && gap.After.Index < missing[0].Index &&
					gap.After.Time < missing[0].Time
			}
			if !isExact {
				t.Fatalf("got %+v, want %v\nkeep  %+v\nother %+v", gap, missing, keep.copy(), other.copy())
			}
		}
	}
}

// Copies from before gate.Epochs, and restores that recorded no Descent, are comparable as long as nothing has forked.
func TestLostWithoutEpochs(t *testing.T) {
	old := func(l lineage) Copy {
		c := l.copy()
		c.Epochs, c.Descent = nil, Descent{}
		return c
	}
	short := lineage{cluster: 1}.led().wrote(1).wrote(2)
	long := short.led().wrote(3)
	child := short.restored(Consent{}).led().wrote(4)
	fork := lineage{cluster: 1}.led().wrote(5)
	line := []lineage{short, long, child, long.restored(Consent{})}
	for i, keep := range line {
		for j, other := range line {
			if gap := Lost(old(keep), old(other)); gap.IsEmpty() != (len(keep.missing(other)) == 0) {
				t.Errorf("keeping %d loses %+v of %d", i, gap, j)
			}
		}
	}
	if Lost(old(long), old(fork)).IsEmpty() {
		t.Error("a later write at a shared index is not lost")
	}
	for name, mark := range map[string]func(keep, other *Copy){
		"a contradiction": func(_, other *Copy) { other.Contradicted = true },
		"other members":   func(keep, other *Copy) { keep.Incarnations, other.Incarnations = []uint64{1}, []uint64{2} },
		"a halt":          func(_, other *Copy) { other.Halt = &Halt{Losses: []Loss{{Fork: 1, Shared: Write{Index: 1}}}} },
		"a defect":        func(_, other *Copy) { *other = Copy{Defect: "unreadable"} },
	} {
		keep, other := old(long), old(short)
		mark(&keep, &other)
		if Lost(keep, other).IsEmpty() {
			t.Errorf("nothing is lost despite %s", name)
		}
	}
}

// Empty nodes may derive the ID of their predecessor, and an old backup shares an epoch with neither.
func TestConsentTellsBootstrapsApart(t *testing.T) {
	survivor := lineage{cluster: 1}.led().wrote(1).wrote(2).copy()
	impostor := lineage{cluster: 1}.led().wrote(3).wrote(4).copy()
	backup := Copy{Cluster: 1}.UpTo(1, Write{Index: 1, Time: 1})
	var consent Consent
	consent.GiveUp(Lost(backup, impostor))
	if !backup.MayDiscard(impostor, consent) || backup.MayDiscard(survivor, consent) {
		t.Errorf("%+v must cover only the second bootstrap", consent)
	}
}

func TestLostTail(t *testing.T) {
	base := lineage{cluster: 1}.led().wrote(1)
	deposed := base.copy()
	deposed.Last = deposed.Durable + 1
	deposed.Tail = Write{Index: deposed.Last, Time: 2}
	if gap := Lost(base.copy(), deposed); gap.IsEmpty() || gap.Proven || gap.Until != deposed.Tail {
		t.Errorf("a tail that may have been acknowledged: %+v", gap)
	}
	if gap := Lost(base.led().copy(), deposed); !gap.IsEmpty() {
		t.Errorf("a tail that a later leader has overruled: %+v", gap)
	}
}

// A consent for one copy covers those that it contains, and no write beyond them.
func TestConsentCoversOnlyWhatItNames(t *testing.T) {
	all := smallHistories()
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		keep, named := all[r.IntN(len(all))], all[r.IntN(len(all))]
		var consent Consent
		gap := Lost(keep.copy(), named.copy())
		consent.GiveUp(gap)
		successor := keep.restored(consent).led().wrote(1 << 40).copy()
		if !successor.MayDiscard(named.copy()) {
			t.Fatalf("the successor of %+v does not cover %+v", keep.copy(), named.copy())
		}
		if !gap.IsEmpty() && named.state.OpenTerm() != 0 && successor.MayDiscard(named.wrote(1<<41).copy()) {
			t.Fatalf("%+v covers a later write", consent)
		}
		for _, other := range all {
			for _, w := range keep.missing(other) {
				if successor.MayDiscard(other.copy()) && (w.Index <= gap.After.Index || w.Time > gap.Until.Time) {
					t.Fatalf("%+v covers %+v", gap, w)
				}
			}
		}
	}
}

func TestUnseenMemberIgnoresEarlierChoice(t *testing.T) {
	c := Choice{Expires: 10, Steps: []Step{{Source: Source{Kind: FromBackup}, Unseen: []string{"a"}}}}
	for expires, concerns := range map[int64]bool{0: true, 9: true, 11: false} {
		dir := Copy{Holder: Holder{Addr: "a"}, Cluster: 2, Descent: Descent{Consent: Consent{Expires: expires}}}
		if (c.StepFor(dir) != nil) != concerns {
			t.Errorf("built by a choice that expires at %d: concerned is not %v", expires, concerns)
		}
	}
}

func TestToken(t *testing.T) {
	want := Choice{Expires: 1, Installation: "a/b", RenamedFrom: new(""), Steps: []Step{{
		Source:  Source{Kind: FromBackup, Location: "s3://a b/ü"},
		Members: []string{"[::1]:16379"},
		Consent: Consent{GivenUp: []Bound{{Branch{1 << 63, 2}, Unbounded, 3}}},
	}}}
	token := want.Token()
	if got, err := ParseToken(token + "\n"); err != nil || !reflect.DeepEqual(got, want) || got.ID() != want.ID() {
		t.Fatalf("got %+v, error %v", got, err)
	}
	for i := range token {
		for _, bad := range []string{token[:i], token[:i] + token[i+1:], token[:i] + "q" + token[i+1:]} {
			if got, err := ParseToken(bad); err == nil && !reflect.DeepEqual(got, want) {
				t.Fatalf("%s is taken for %+v", bad, got)
			}
		}
	}
	if _, err := ParseToken(strings.ToUpper(token)); err == nil {
		t.Error("another prefix is accepted")
	}
}
