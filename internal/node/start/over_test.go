package start

import (
	"slices"
	"testing"

	"redoubt/test/tier"
)

func TestRestoreOverForAllInputs(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	seen := map[Action]int{}
	for founder := range uint64(3) {
		dirs := slices.DeleteFunc(directories(max(founder, 1)), func(d Directory) bool { return d.Condition == Empty })
		for _, peers := range surroundings(founder) {
			for bits := range 1 << 5 {
				for i := range peers {
					peers[i].SameRestoreTime = bits&1 == 0
				}
				f := Facts{
					Peers:    peers,
					Listened: true,
					Overdue:  true,
					Archive:  ArchiveUsed + Archive(bits>>2&1),
					Fate:     Fate(bits >> 3),
				}
				f.Settings = Settings{Addr: self, FounderID: founder, SelfHeal: bits&2 == 0, Restore: true, Over: 5}
				for _, f.Dir = range dirs {
					d := Decide(f)
					if f.Fate == Overwritten {
						seen[d.Action]++
					}
					if broken := brokenOverRule(f, d); broken != "" {
						t.Fatalf("%s:\n%+v\n%+v", broken, f, d)
					}
				}
			}
		}
	}
	if seen[Restore] == 0 || seen[Join] == 0 || seen[TakePlace] == 0 {
		t.Errorf("not all actions occur: %v", seen)
	}
}

func brokenOverRule(f Facts, d Decision) string {
	without, spent := f, f
	without.Settings.Over = 0
	spent.Dir.Spent = f.Settings.Over
	future, refused := f, f
	unread, lossy := f, f
	future.Settings.Future = true
	refused.Dir.Refused = f.Settings.Over
	unread.Holdings = []Holding{{}}
	lossy.Holdings = []Holding{{FounderID: 1, Read: true, End: Mark{Cluster: 1}, Logged: MarkAt(1, 0, 1)}}
	usual := Decide(without)
	mayHaveData := func(p Peer) bool { return p.State != Blank }
	switch {
	case Decide(spent) != usual, f.Fate == Kept && d != usual:
		return "a spent moment has an effect"
	case f.Fate == Overwritten && (Decide(future) != usual || Decide(refused) != usual):
		return "a future moment has an effect"
	case d.Action == Restore && (Decide(unread).Reason != PeerReads || Decide(lossy).Reason != LosesWrites):
		return "the node restores although writes may be lost"
	case f.Fate == Kept, d.Action == Wait:
	case f.Fate != Overwritten:
		return "the node acts without the archive"
	case d.Action == Resume, d.Action == Found:
		return "the node serves another state than that of the moment"
	case d.Action == Restore && (f.Archive != ArchiveRestorable || slices.ContainsFunc(f.Peers, mayHaveData)):
		return "the node restores too early"
	case (d.Action == Join || d.Action == TakePlace) &&
		(d.Peer.State != Running || !d.Peer.SameRestoreTime || d.Peer.ClusterID == f.Dir.ClusterID):
		return "data is set aside for a cluster that was not restored"
	}
	return ""
}
