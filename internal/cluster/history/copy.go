package history

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
)

// Copy describes a data directory, an archived timeline or a backup. The zero value is an empty directory. Nodes
// exchange it as JSON.
type Copy struct {
	Holder       Holder `json:"holder"`
	Installation string `json:"installation,omitempty"`
	RenamedFrom  string `json:"renamed_from,omitempty"` // the former name, which the archive may still show
	Cluster      uint64 `json:"cluster,omitempty"`
	Timeline
	// Term and Last locate the end of the log, and Tail is its last write. Entries beyond Durable may or may not have
	// been acknowledged. All three are zero if unknown.
	Term uint64 `json:"term,omitempty"`
	Last uint64 `json:"last,omitempty"`
	Tail Write  `json:"tail,omitzero"`

	Parent  Ancestor `json:"parent,omitzero"`
	Descent Descent  `json:"descent,omitzero"`

	// Only a directory has the following.
	Incarnation  uint64   `json:"incarnation,omitempty"`
	Incarnations []uint64 `json:"incarnations,omitempty"` // of all past and present members
	Halt         *Halt    `json:"halt,omitempty"`

	// Contradicted is set if the copy is known to have diverged from others of its cluster, though not where.
	Contradicted bool `json:"contradicted,omitempty"`
	// Defect says why the copy is unreadable or corrupt, or is "".
	Defect string `json:"defect,omitempty"`
}

// Ancestor is the cluster from whose state another one was built.
type Ancestor struct {
	Cluster uint64 `json:"cluster"`
	Index   uint64 `json:"index"`          // the last inherited entry
	Fork    ForkID `json:"fork,omitempty"` // set if its source was halted at this fork
}

// Descent is what a cluster remembers of its source. Entry indexes and terms continue across a restore, so the
// inherited epochs make the cluster comparable with any copy of its ancestors. Releases up to 0.10.0 record none.
type Descent struct {
	Epochs    []Epoch `json:"epochs,omitempty"`
	LastWrite Write   `json:"last_write,omitzero"`
	Consent   Consent `json:"consent,omitzero"`
	// LoginsAsOf is the last write of the copies whose logins a rewind has kept, in Unix milliseconds, or 0.
	LoginsAsOf int64 `json:"logins_as_of,omitempty"`
}

// bootstrapEntries is how many entries a restore appends to the inherited ones. They hold no writes.
const bootstrapEntries = 2

// Newest returns the last write of the copy, whether or not it was acknowledged. It is zero if there is none.
func (c Copy) Newest() Write {
	w := c.LastWrite
	if c.Tail.Index >= w.Index && c.Tail.Index != 0 {
		w = c.Tail
	}
	return c.orInherited(w)
}

// orInherited resolves the placeholder that a node uses for the entries before the start of its log.
func (c Copy) orInherited(w Write) Write {
	if w.Time != 0 && c.Parent.Cluster == 0 || w.Index > c.Parent.Index+bootstrapEntries {
		return w
	}
	if len(c.Descent.Epochs) > 0 {
		return c.Descent.LastWrite
	}
	return cmp.Or(c.Descent.LastWrite, Write{Index: c.Parent.Index})
}

// AllEpochs returns the epochs of the copy, preceded by the inherited ones.
func (c Copy) AllEpochs() []Epoch {
	if len(c.Epochs) >= EpochsMax { // the two lists may not be contiguous
		return c.Epochs
	}
	return slices.Concat(c.Descent.Epochs, c.Epochs)
}

// log returns the timeline of all entries, including inherited ones and those that are not durable.
func (c Copy) log() Timeline {
	return Timeline{Epochs: c.AllEpochs(), Durable: max(c.Durable, c.Last, c.Parent.Index)}
}

// UpTo returns the copy as it was at an entry, at which its last write was w.
func (c Copy) UpTo(index uint64, w Write) Copy {
	c.Timeline = Timeline{Epochs: c.Epochs, Durable: index, LastWrite: w}
	c.Epochs = c.DurableEpochs()
	c.Term = 0
	c.Last = 0
	c.Tail = Write{}
	return c
}

// Bequeath returns the Descent of a cluster that is built from all of the copy's entries.
func (c Copy) Bequeath(consent Consent) Descent {
	t := c.log()
	epochs := t.DurableEpochs()
	epochs = slices.Clone(epochs[max(0, len(epochs)-EpochsMax):])
	if last := len(epochs) - 1; last >= 0 {
		epochs[last].Last = t.endOf(epochs[last])
	}
	return Descent{Epochs: epochs, LastWrite: c.Newest(), Consent: consent, LoginsAsOf: c.Descent.LoginsAsOf}
}

// Branch identifies one side of a fork by the first epoch with entries that the kept copy lacks. The cluster ID alone
// would not do: a cluster that forks keeps its ID, and empty nodes may derive the ID of their predecessor.
type Branch struct {
	Cluster uint64 `json:"c,omitempty"`
	// Nonce is that of the epoch, or 0 if it has none. For a copy with a Defect it is a hash of the holder's address.
	Nonce uint64 `json:"n,omitempty"`
}

// Gap is the result of Lost. It is zero if nothing is lost.
type Gap struct {
	Branch Branch
	// After is the last shared entry, with the time of some write up to there if one is known. Until is the last lost
	// write.
	After, Until Write
	Proven       bool // a lost write was durable on a majority; otherwise the writes may never have been acknowledged
	Unknown      bool // the copy has a Defect, so it may hold anything
}

// IsEmpty reports whether nothing is lost.
func (g Gap) IsEmpty() bool { return g == Gap{} }

func (g Gap) String() string {
	switch {
	case g.Unknown:
		return "whatever cannot be read"
	case g.After.Index == 0:
		return fmt.Sprintf("all writes until %v", g.Until)
	case g.Proven:
		return fmt.Sprintf("the writes after %v until %v", g.After, g.Until)
	}
	return fmt.Sprintf("the possibly acknowledged writes after %v until %v", g.After, g.Until)
}

// Lost returns the writes of other that keeping only keep would lose. It is the one rule by which nodes and tools
// compare copies. Writes that keep's cluster has waived do not count.
func Lost(keep, other Copy) Gap {
	if other.Defect != "" {
		name := fnv.New64a()
		name.Write([]byte(other.Holder.Addr))
		return Gap{Branch: Branch{other.Cluster, name.Sum64()}, Unknown: true}
	}
	gap := Gap{Branch: Branch{Cluster: other.Cluster}, Until: other.Newest()}
	var shared uint64
	var last Epoch     // the last shared one, as keep knows it
	var overruled bool // keep has had a leader since the last shared entry
	kept, theirs := keep.log(), other.log()
	ours, rest := fromLastShared(kept, theirs)
	if ours != nil {
		last = ours[0]
		shared = min(kept.endOf(last), theirs.endOf(rest[0]))
		overruled = keep.Current().First > shared
	} else {
		rest = theirs.Epochs
		shared = sharedWithoutEpochs(keep, other)
		overruled = other.Term != 0 && other.Term < keep.Term && len(keep.Epochs) == 0
	}
	if i := slices.IndexFunc(rest, func(e Epoch) bool { return theirs.endOf(e) > shared }); i >= 0 {
		gap.Branch.Nonce = rest[i].Nonce
	}
	durable := other.orInherited(other.LastWrite)
	gap.Proven = durable.Index > shared && !last.waives(durable)
	// A later leader of the same cluster discards an uncommitted tail in normal operation, too.
	isStaleTail := overruled && keep.Cluster == other.Cluster && shared != 0
	if !gap.Proven && (gap.Until.Index <= shared || last.waives(gap.Until) || isStaleTail) {
		return Gap{}
	}
	gap.After = Write{Index: shared, Time: max(keep.timeAt(shared), other.timeAt(shared))}
	return gap
}

// timeAt returns the time of the latest write up to an entry that the copy describes, or 0.
func (c Copy) timeAt(index uint64) (ms int64) {
	known := []Write{c.LastWrite, c.Tail, c.Descent.LastWrite}
	if c.Halt != nil {
		for _, l := range c.Halt.Losses {
			known = append(known, l.Shared)
		}
	}
	for _, w := range known {
		if w.Index <= index {
			ms = max(ms, w.Time)
		}
	}
	return ms
}

// sharedWithoutEpochs estimates the last entry that two copies have in common if they share no epoch. That is the case
// for unrelated histories, but also before gate.Epochs, after a very long absence, and across a restore that recorded
// no Descent.
func sharedWithoutEpochs(keep, other Copy) uint64 {
	fork := uint64(Unbounded)
	if other.Halt != nil && !keep.Resolves(other) { // nothing shows on which side of the fork keep is
		for _, l := range other.Halt.Losses {
			fork = min(fork, l.Shared.Index)
		}
	}
	switch {
	case keep.Cluster == other.Cluster:
	case keep.Parent.Cluster == other.Cluster:
		keep = keep.inherited()
	case other.Parent.Cluster == keep.Cluster:
		other = other.inherited()
	case keep.Parent.Cluster == other.Parent.Cluster && keep.Parent.Cluster != 0:
		keep, other = keep.inherited(), other.inherited()
	default:
		return 0
	}
	kept, theirs := keep.log(), other.log()
	if !Related(keep, other) || keep.Contradicted || other.Contradicted {
		return 0
	}
	shared := min(kept.Durable, theirs.Durable, fork)
	if keep.Term != 0 && other.Term > keep.Term { // a later leader may have replaced the uncommitted entries
		shared = min(keep.Durable, max(theirs.Durable, 1)-1, fork)
	}
	if ours, last := keep.Newest(), other.Newest(); ours.Time != 0 && last.Time > ours.Time { // indexes were reused
		shared = min(shared, max(last.Index, 1)-1)
	}
	return shared
}

// Related reports whether two copies with the same cluster ID may stem from the same bootstrap.
func Related(a, b Copy) bool {
	sharesMember := len(a.Incarnations) == 0 || len(b.Incarnations) == 0 ||
		slices.ContainsFunc(a.Incarnations, func(n uint64) bool { return slices.Contains(b.Incarnations, n) })
	return sharesMember && Compare(a.log(), b.log()).Relation != Unrelated
}

// inherited returns the part of the copy that belongs to its parent.
func (c Copy) inherited() Copy {
	return Copy{
		Cluster:  c.Parent.Cluster,
		Timeline: Timeline{Epochs: c.Descent.Epochs, Durable: c.Parent.Index, LastWrite: c.Descent.LastWrite},
	}
}

// MayDiscard reports whether c makes another copy dispensable: either nothing would be lost, or the operator has given
// up the rest when c's cluster was built, or by further consents.
func (c Copy) MayDiscard(other Copy, further ...Consent) bool {
	gap := Lost(c, other)
	covers := func(consent Consent) bool { return consent.covers(gap, other.Holder.Node == 0) }
	// Recovering a halted node gives up the other side of its fork, but not what continues the recovered side.
	isOtherSide := c.Resolves(other) && !gap.Unknown && gap.After.Index < c.Parent.Index
	return gap.IsEmpty() || covers(c.Descent.Consent) || slices.ContainsFunc(further, covers) || isOtherSide
}

// Resolves reports whether c's cluster was recovered from the halt in which another copy is.
func (c Copy) Resolves(other Copy) bool {
	return c.Parent.Cluster == other.Cluster && other.Halt.Concerns(c.Parent.Fork)
}
