// Package history compares the copies of a cluster's data. It detects lost writes, and records what the operator has
// chosen to give up. All of its functions are pure.
//
// Raft assumes that disks never forget. If a majority restarts from old copies of its volumes, it elects a leader that
// is missing committed entries, and may reuse their indexes and even their terms. The history has forked. A member or
// an archive on the other branch holds the only copy of the lost writes, but to Raft it merely looks corrupt.
//
// # Epochs
//
// From gate.Epochs on, each leader logs a random nonce before the first write of its term. The entries from there to
// the end of the term form an Epoch. The replicated State lists the latest epochs, and the archive stores a copy of
// that list. A Timeline is such a list plus the last entry known to be durable on a majority. The handshake, followers,
// the archiver and starting nodes all use the same function, Compare, to relate two Timelines.
//
// # Invariants
//
//   - Only durable entries count. Losing an uncommitted tail, or writes that appendfsync everysec may lose, is not a
//     fork.
//   - Lagging is not a fork. One side must have continued with a durable epoch of its own, which shows that a majority
//     confirmed its leader. A deposed leader therefore proves nothing, and evidence never goes stale.
//   - Only histories that share an epoch can fork. An unrelated cluster with the same ID has different nonces.
//   - Hashes and checksums are not used, so damage is never mistaken for a fork.
//
// # Resolving a fork
//
//  1. A member discovers that another member or the archive holds writes that its own branch lacks. It persists the
//     evidence and halts. So does the member with those writes, called the witness.
//  2. The leader logs the Loss, which halts every member of its branch even if the witness goes away.
//  3. The operator chooses a branch, and the nodes build a new cluster from it.
//
// A Waiver in the log of an earlier release, or a start with --accept-loss, marks the last shared epoch instead. The
// mark is part of the Timeline. A witness that sees it abandons its directory, however late it returns.
//
// # Discarding a copy
//
// A Copy describes a directory, an archived timeline or a backup, and Lost returns what keeping one would lose of
// another. An intact copy is set aside only if that is nothing, or if a Consent covers it (see Copy.MayDiscard). The
// operator consents by giving all nodes a Choice, and the cluster that they build stores it in its Descent. Package
// node/recovery carries a Choice out.
package history

import "slices"

// EpochsMax is how many epochs are remembered. An older position is Unknown.
const EpochsMax = 128

// Epoch is the part of a term that begins with the nonce of its leader.
type Epoch struct {
	Term  uint64 `json:"term"`
	Nonce uint64 `json:"nonce"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last,omitempty"` // 0 until an entry of a later term follows
	// Waived is the time up to which the operator has discarded the writes of branches that diverge in this epoch, or
	// 0.
	Waived int64 `json:"waived,omitempty"`
}

func (e Epoch) waives(w Write) bool { return e.Waived != 0 && w.Time <= e.Waived }

// Write locates an entry whose loss would matter to a client.
type Write struct {
	Index uint64 `json:"index"`
	Time  int64  `json:"time,omitempty"` // wall-clock time in Unix milliseconds; 0 if unknown
}

// UpTo returns an upper bound on the last write up to an index, given that w is the last write of a longer log.
func (w Write) UpTo(index uint64) Write { return Write{Index: min(w.Index, index), Time: w.Time} }

// Timeline describes one copy of the log.
type Timeline struct {
	Epochs  []Epoch `json:"epochs,omitempty"` // in log order; they may reach beyond Durable
	Durable uint64  `json:"durable"`          // a majority has synced this entry
	// LastWrite is the last durable write, or a later entry if that is not known exactly.
	LastWrite Write `json:"last_write,omitzero"`
}

// DurableEpochs returns the epochs that begin with a durable entry.
func (t Timeline) DurableEpochs() []Epoch {
	n := len(t.Epochs)
	for n > 0 && t.Epochs[n-1].First > t.Durable {
		n--
	}
	return t.Epochs[:n]
}

// Current returns the last durable epoch, or the zero Epoch.
func (t Timeline) Current() Epoch {
	epochs := t.DurableEpochs()
	return epochAt(epochs, len(epochs)-1)
}

// End returns the last durable entry, but no entry that lies between the current epoch and the next one.
func (t Timeline) End() uint64 { return t.endOf(t.Current()) }

func (t Timeline) endOf(e Epoch) uint64 {
	if e.Last == 0 {
		return t.Durable
	}
	return min(e.Last, t.Durable)
}

// hasForgotten reports whether the other timeline ends among epochs that t no longer lists.
func (t Timeline) hasForgotten(other Timeline) bool {
	return len(t.Epochs) >= EpochsMax && other.End() < t.Epochs[0].First && other.Current().Term < t.Epochs[0].Term
}

// Relation describes another Timeline relative to the caller's.
type Relation int

// The relations.
const (
	Unknown   Relation = iota // a side has no epochs, or ends before the oldest epoch of the other
	Contained                 // this timeline has all its entries
	Ahead                     // it continues this timeline
	Forked                    // the two have continued differently from a shared entry
	Unrelated                 // they share no epoch, although they would if they were one history
)

// Comparison is the result of Compare. The fields after Relation are set only for Forked.
type Comparison struct {
	Relation Relation
	Fork     ForkID
	Index    uint64 // the last shared entry
	Term     uint64 // of the last shared epoch
	// Lacks is set if the other branch has writes that have not been waived. Holds is the same for this branch.
	Lacks, Holds bool
}

// Compare relates another timeline to the caller's own.
func Compare(own, other Timeline) Comparison {
	if ours, theirs := fromLastShared(own, other); ours != nil {
		return compareFrom(own, other, ours, theirs)
	}
	if own.Current().Term == 0 || other.Current().Term == 0 || own.hasForgotten(other) || other.hasForgotten(own) {
		return Comparison{Relation: Unknown}
	}
	return Comparison{Relation: Unrelated}
}

// fromLastShared returns each side's durable epochs, starting at the last shared one, or nil if they share none.
func fromLastShared(own, other Timeline) (ours, theirs []Epoch) {
	ours, theirs = own.DurableEpochs(), other.DurableEpochs()
	for j, e := range slices.Backward(theirs) {
		if i := indexOf(ours, e.Term); i >= 0 && ours[i].Nonce == e.Nonce {
			return ours[i:], theirs[j:]
		}
	}
	return nil, nil
}

// compareFrom implements Compare, given the result of fromLastShared.
func compareFrom(own, other Timeline, ours, theirs []Epoch) Comparison {
	ownEnd, otherEnd := own.endOf(ours[0]), other.endOf(theirs[0])
	switch {
	case len(theirs) == 1 && otherEnd <= ownEnd:
		return Comparison{Relation: Contained}
	case len(ours) == 1 && ownEnd <= otherEnd:
		return Comparison{Relation: Ahead}
	}
	return Comparison{
		Relation: Forked,
		Fork:     ForkOf(own, other),
		Index:    min(ownEnd, otherEnd),
		Term:     ours[0].Term,
		Lacks:    Lost(Copy{Timeline: own}, Copy{Timeline: other}).Proven,
		Holds:    Lost(Copy{Timeline: other}, Copy{Timeline: own}).Proven,
	}
}

// ForkOf identifies the point at which two timelines diverge, or will once each continues on its own. It returns 0 if
// they share no epoch.
func ForkOf(a, b Timeline) ForkID {
	ours, theirs := fromLastShared(a, b)
	if ours == nil {
		return 0
	}
	return ForkID(ours[0].Nonce + min(a.endOf(ours[0]), b.endOf(theirs[0])))
}

// ReusesTerm reports whether two logs have different epochs in the same term, committed or not. Raft would mistake the
// entries of one for those of the other.
func ReusesTerm(a, b []Epoch) bool {
	return slices.ContainsFunc(a, func(x Epoch) bool {
		i := indexOf(b, x.Term)
		return i >= 0 && b[i].Nonce != x.Nonce
	})
}

func indexOf(epochs []Epoch, term uint64) int {
	return slices.IndexFunc(epochs, func(e Epoch) bool { return e.Term == term })
}

// epochAt returns epochs[i], or the zero Epoch if i is out of range.
func epochAt(epochs []Epoch, i int) Epoch {
	if i < 0 || i >= len(epochs) {
		return Epoch{}
	}
	return epochs[i]
}
