package decide

import (
	"iter"
	"slices"
	"testing"

	"redoubt/internal/cluster/history"
)

// The node under test is founder 1 or 2 of three, or no founder.
const (
	ours, theirs, fresh       = 0xa, 0xb, 0xf // cluster ids
	stored, pending, usurping = 0x1, 0x2, 0x3 // incarnations
	self                      = "self:1"
	elsewhere                 = "elsewhere:1"
)

func directories(id uint64) []Directory {
	all := []Directory{{Condition: Empty}, {Condition: Damaged}, {Condition: SetAside}}
	for _, c := range []Condition{Sound, Restored, Suspect, Damaged} {
		all = append(all, Directory{Condition: c, ClusterID: ours, NodeID: id, Incarnation: stored})
	}
	for _, d := range all {
		d.Pending = pending
		all = append(all, d)
	}
	return all
}

func running(members ...Member) Peer {
	return Peer{
		State:     Running,
		ClusterID: ours,
		View:      View{Index: 7, Members: members, LastID: 3, HasLeader: true, Heals: true},
	}
}

func childOfOurs(p Peer) Peer {
	p.ClusterID = theirs
	p.Copy = history.Copy{Cluster: theirs, Parent: history.Ancestor{Cluster: ours, Index: 7}}
	return p
}

// answers returns every kind of answer to the node with an id.
func answers(id uint64) []Peer {
	all := []Peer{
		{State: Absent}, {State: Unclear}, {State: HasData}, childOfOurs(Peer{State: HasData}),
		{State: Blank, Archive: ArchiveUnknown}, {State: Blank, Archive: ArchiveClean},
		{State: Blank, Archive: ArchiveUsed},
		{State: Blank, Archive: ArchiveClean, Differs: true},
		{State: Bootstrapping, ClusterID: ours}, {State: Bootstrapping, ClusterID: theirs},
		{State: Bootstrapping, ClusterID: ours, Differs: true},
		{State: Bootstrapping, ClusterID: ours, Met: []uint64{id}},
		{State: Bootstrapping, ClusterID: ours, Met: []uint64{3}},
	}
	barred := running()
	barred.View.Bars = true
	all = append(all, running(), barred, running(Member{id, self, pending}), running(Member{id, self, usurping}))
	all = append(all, running(Member{id, elsewhere, stored}))
	for _, incarnation := range []uint64{0, stored} {
		for _, change := range []func(*Peer){
			func(*Peer) {},
			func(p *Peer) { p.View.HasLeader, p.View.Index = false, 5 },
			func(p *Peer) { p.View.Heals = false },
			func(p *Peer) { p.Met = []uint64{id} },
			func(p *Peer) { p.Differs = true },
			func(p *Peer) { p.ClusterID = theirs },
			func(p *Peer) { *p = childOfOurs(*p) },
		} {
			p := running(Member{id, self, incarnation})
			change(&p)
			all = append(all, p)
		}
	}
	return all
}

// surroundings returns all pairs of answers from two founders, from a founder and a seed, and from two seeds.
func surroundings(founder uint64) [][]Peer {
	all := [][]Peer{nil}
	kinds := answers(max(founder, 1))
	for _, a := range kinds {
		for _, b := range kinds {
			a.FounderID = 0
			a.Seed = true
			b.Seed = true
			if founder != 2 {
				all = append(all, []Peer{a, b})
			}
			a.FounderID, a.Seed = 3-founder, false
			if founder == 2 {
				all = append(all, []Peer{a, b})
			}
			b.FounderID, b.Seed = 3, false
			if founder != 0 {
				all = append(all, []Peer{a, b})
			}
		}
	}
	return all
}

// circumstances yields f with all settings and times. Archives and announcements vary for the empty directory. Any
// other directory gets the values that favour a new cluster.
func circumstances(f Facts) iter.Seq[Facts] {
	incumbents := []string{""}
	if slices.ContainsFunc(f.Peers,
		func(p Peer) bool { return len(p.View.Members) > 0 && p.View.Members[0].Addr == elsewhere }) {
		incumbents = append(incumbents, elsewhere)
	}
	return func(yield func(Facts) bool) {
		for bits := range 3 << 4 {
			isSet := func(bit int) bool { return bits>>bit&1 == 1 }
			if bits >= 1<<2 && f.Dir != (Directory{}) {
				return
			}
			f.Settings.SelfHeal = isSet(0)
			f.Settings.Learner = isSet(2)
			f.Overdue, f.Listened = isSet(1), isSet(1)
			f.Settings.BoundedWait = f.Overdue && !f.Settings.SelfHeal
			f.Archive = []Archive{ArchiveClean, ArchiveUnknown, ArchiveUsed}[bits>>4]
			f.Announced = fresh
			if isSet(3) {
				f.Announced = ours
			}
			for _, f.Incumbent = range incumbents {
				if !yield(f) {
					return
				}
			}
		}
	}
}

func TestRulesHoldForAllInputs(t *testing.T) {
	t.Parallel()
	seen := map[Action]int{}
	for founder := range uint64(3) {
		dirs := directories(max(founder, 1))
		for _, peers := range surroundings(founder) {
			settings := Settings{Addr: self, FounderID: founder, HasSeeds: len(peers) > 0 && peers[1].Seed}
			for _, dir := range dirs {
				for f := range circumstances(Facts{Dir: dir, Settings: settings, Peers: peers, NewClusterID: fresh}) {
					d := Decide(f)
					seen[d.Action]++
					if broken := brokenRule(f, d); broken != "" {
						t.Fatalf("%s:\n%+v\n%+v", broken, f, d)
					}
				}
			}
		}
	}
	if len(seen) != 6 {
		t.Errorf("not all actions occur: %v", seen)
	}
	t.Log(seen)
}

func brokenRule(f Facts, d Decision) string {
	switch {
	case f.Dir.Condition == Sound && d.Action != Resume && d.Admission != Committed:
		return "a sound member does not resume"
	case f.Dir.Condition == Suspect && f.Overdue && d.Action != Resume && d.Admission != Committed:
		return "a log that still counts is withheld"
	case (d.Reason != "") != (d.Action == Wait || d.Action == Refuse):
		return "the reason is missing"
	case d.Action == Refuse && len(f.Peers) == 0 && !f.Overdue && !f.Settings.Learner:
		return "it gives up before a member could dial it"
	case d.Reason == Occupied && (f.Incumbent == "" || d.Member.Addr == self):
		return "it waits for a member that nobody has seen"
	case d.Action == Found:
		return brokenRuleOfBeginning(f, d)
	case d.Action == TakePlace:
		return brokenRuleOfPlaces(f, d)
	case d.Action == Resume &&
		(f.Dir.Condition == Empty || f.Dir.Condition == SetAside || f.Dir.Condition == Damaged && f.Settings.SelfHeal):
		return "it resumes without its promises"
	case d.Alone && slices.ContainsFunc(f.Peers, func(p Peer) bool { return p.FounderID != 0 && p.State != Blank }):
		return "it becomes the only voter beside a founder that may have data"
	case d.Action == Join && (f.Dir.NodeID != 0 && !awaitsSelf(d.Peer.View) || f.Settings.SelfHeal && d.Peer.View.Bars):
		return "a removed node returns"
	}
	return ""
}

func brokenRuleOfBeginning(f Facts, d Decision) string {
	s := f.Settings
	switch {
	case f.Dir.Condition != Empty, f.Dir.Pending != 0:
		return "the directory shows an earlier cluster"
	case s.FounderID == 0, s.Learner:
		return "it is no founder"
	case f.Archive != ArchiveClean:
		return "the archive may show an earlier cluster"
	case s.SelfHeal && f.Announced != d.ClusterID:
		return "the id was not announced"
	}
	for _, p := range f.Peers {
		switch {
		case p.State == Running, p.State == HasData,
			p.FounderID != 0 && p.Archive == ArchiveUsed:
			return "a peer shows an earlier cluster"
		case slices.Contains(p.Met, s.FounderID):
			return "it would vote with forgotten promises"
		case p.ClusterID != 0 && p.ClusterID != d.ClusterID:
			return "a peer has another cluster"
		case p.FounderID != 0 && p.Differs:
			return "the founders disagree"
		case s.SelfHeal && p.State != Blank && p.State != Bootstrapping:
			return "not all have met"
		case p.Seed && f.Peers[0].Seed && p.State == Unclear:
			return "a single founder passes over a seed"
		}
	}
	return ""
}

func brokenRuleOfPlaces(f Facts, d Decision) string {
	some := func(match func(Peer) bool) bool { return slices.ContainsFunc(f.Peers, match) }
	cluster := d.Peer.ClusterID
	wasMet := some(func(p Peer) bool { return p.ClusterID == cluster && slices.Contains(p.Met, d.Member.ID) })
	switch {
	case !slices.Contains(d.Peer.View.Members, d.Member):
		return "there is no such member"
	case some(func(p Peer) bool { return p.Copy.Parent.Cluster == cluster }):
		return "the cluster was abandoned"
	case some(func(p Peer) bool { return p.ClusterID == cluster && p.View.Index > d.Peer.View.Index }):
		return "the membership is outdated"
	case d.Admission == Committed && (f.Dir.Pending == 0 || d.Member.Incarnation != f.Dir.Pending):
		return "another incarnation was admitted"
	case d.Admission == Committed:
		return ""
	case d.Admission == Vacant && (d.Member.Incarnation != 0 || wasMet):
		return "it would vote with forgotten promises"
	case d.Admission == Vacant && f.Dir.Condition != Empty:
		return "content is set aside without an admission"
	case d.Admission == ByLeader && !(f.Settings.SelfHeal && d.Peer.View.Heals && d.Peer.View.HasLeader):
		return "it heals without the setting, the version or a leader"
	case d.Admission == ByLeader && d.Member.Addr == f.Incumbent:
		return "it displaces a member that has its data"
	case f.Dir.ClusterID != 0 && (f.Dir.ClusterID != cluster || d.Member.Incarnation == usurping):
		return "a stale or foreign directory heals"
	case d.Peer.Differs,
		some(func(p Peer) bool {
			return p.State == Running && p.ClusterID != cluster && p.ClusterID != d.Peer.Copy.Parent.Cluster
		}):
		return "it may enter the wrong cluster"
	}
	return ""
}

// TestWaysIntoARunningCluster complements the rules, which a node that always waits would obey too.
func TestWaysIntoARunningCluster(t *testing.T) {
	t.Parallel()
	me := Member{2, self, stored}
	damaged := Directory{Condition: Damaged, ClusterID: ours, NodeID: 2, Incarnation: stored}
	child := childOfOurs(running(Member{ID: 2, Addr: self}))
	held := child
	held.Quarantined = true
	ahead := running(me)
	ahead.Copy = history.Copy{Cluster: ours, Last: 8, Tail: history.Write{Index: 8, Time: 1}}
	barred := running()
	barred.View.Bars = true
	for name, c := range map[string]struct {
		dir   Directory
		peers []Peer
		want  Decision
	}{
		"lost":                 {Directory{}, []Peer{running(me), {}}, takePlace(me, ByLeader, nil)},
		"damaged":              {damaged, []Peer{running(me)}, takePlace(me, ByLeader, nil)},
		"crashed in a healing": {Directory{Pending: stored}, []Peer{running(me)}, takePlace(me, Committed, nil)},
		"readmitted, and lost": {Directory{}, []Peer{running(Member{4, self, stored})},
			takePlace(Member{4, self, stored}, ByLeader, nil)},
		"lost, and moved": {Directory{}, []Peer{running(Member{2, "a:1", stored})},
			takePlace(Member{2, "a:1", stored}, ByLeader, nil)},
		"reserved": {Directory{}, []Peer{running(me), child},
			takePlace(child.View.Members[0], Vacant, nil)},
		"held":               {Directory{}, []Peer{running(me), held}, takePlace(child.View.Members[0], Vacant, nil)},
		"held, but outdated": {Directory{}, []Peer{ahead, held}, wait(TwoClusters, nil)},
		"readmitted":         {Directory{}, []Peer{running()}, Decision{Action: Join}},
		"removed":            {Directory{}, []Peer{barred}, refuse(Removed, nil)},
		"removed, with data": {damaged, []Peer{running()}, refuse(Removed, nil)},
		"added again":        {damaged, []Peer{running(Member{4, self, 0})}, Decision{Action: Join}},
		"succeeded":          {damaged, []Peer{running(Member{4, self, usurping})}, refuse(Removed, nil)},
		"replaced":           {damaged, []Peer{running(Member{2, self, usurping})}, refuse(Stale, nil)},
		"of the parent":      {damaged, []Peer{running(me), child}, refuse(OtherCluster, nil)},
		"not dialled yet":    {Directory{Pending: pending}, nil, wait(Listening, nil)},
		"all set aside":      {Directory{Condition: SetAside}, []Peer{{State: HasData}}, wait(NotEmpty, nil)},
	} {
		got := Decide(Facts{Dir: c.dir, Peers: c.peers, Settings: Settings{Addr: self, FounderID: 2, SelfHeal: true}})
		got.Peer = nil
		if got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestHealingKeepsLostWrites(t *testing.T) {
	held := history.Timeline{
		Epochs:    []history.Epoch{{Term: 2, Nonce: 1, First: 2}},
		Durable:   9,
		LastWrite: history.Write{Index: 9, Time: 100},
	}
	for _, c := range []struct {
		condition Condition
		shared    uint64
		waived    int64
		want      Action
	}{
		{Suspect, 5, 0, Resume},
		{Damaged, 5, 0, Wait},
		{Suspect, 9, 0, TakePlace},
		{Damaged, 5, 100, TakePlace},
		{Abandoned, 5, 0, TakePlace},
	} {
		peer := running(Member{ID: 1, Addr: self, Incarnation: stored})
		peer.View.Timeline = history.Timeline{Durable: 20, Epochs: []history.Epoch{
			{Term: 2, Nonce: 1, First: 2, Last: c.shared, Waived: c.waived},
			{Term: 3, Nonce: 2, First: c.shared + 2},
		}}
		d := Decide(Facts{
			Dir:      Directory{Condition: c.condition, ClusterID: ours, NodeID: 1, Incarnation: stored},
			Timeline: held,
			Settings: Settings{Addr: self, FounderID: 1, SelfHeal: true},
			Peers:    []Peer{peer},
		})
		if d.Action != c.want {
			t.Errorf("%+v: got %+v", c, d)
		}
	}
}

func awaitsSelf(v View) bool {
	return slices.ContainsFunc(v.Members, func(m Member) bool { return m.Addr == self && m.Incarnation == 0 })
}

func TestNodeThatNobodyDialsRefuses(t *testing.T) {
	t.Parallel()
	for why, dir := range map[Reason]Directory{HalfJoined: {Pending: pending}, OnlyCopy: {Condition: Damaged}} {
		got := Decide(Facts{Dir: dir, Overdue: true, Settings: Settings{Addr: self, FounderID: 1, SelfHeal: true}})
		if want := refuse(why, nil); got != want {
			t.Errorf("%+v: %+v, want %+v", dir, got, want)
		}
	}
}

func TestSuccessorInArchive(t *testing.T) {
	const began = 1000
	wroteAt := func(ms int64) history.Copy {
		return history.Copy{Cluster: ours}.UpTo(9, history.Write{Index: 9, Time: ms})
	}
	successor := childOfOurs(running(Member{1, self, 0}))
	successor.Supersedes = true
	successor.Copy.Parent.Index = 9
	successor.Copy.Descent.Consent.GiveUp(history.Lost(successor.Copy, wroteAt(began-1)))
	for name, c := range map[string]struct {
		own  int64
		peer Peer
		want Action
	}{
		"replaced":            {began - 1, Peer{State: HasData, Copy: wroteAt(began - 1)}, Wait},
		"successor answers":   {began - 1, successor, TakePlace},
		"own later write":     {began + 1, Peer{State: Absent}, Resume},
		"peer's later write":  {began - 1, Peer{State: HasData, Copy: wroteAt(began + 1)}, Resume},
		"idle, and it serves": {began - 1, Peer{State: Running, Copy: wroteAt(1), View: View{HasLeader: true}}, Resume},
	} {
		dir := Directory{Condition: Sound, ClusterID: ours, NodeID: 1}
		d := Decide(Facts{
			Dir:            dir,
			Settings:       Settings{Addr: self, FounderID: 1, SelfHeal: true},
			Copy:           wroteAt(c.own),
			Peers:          []Peer{c.peer},
			SuccessorBegan: began,
			Overdue:        true,
		})
		if d.Action != c.want {
			t.Errorf("%s: got %+v, want %s", name, d, c.want)
		}
	}
}
