package history

import (
	"fmt"
	"math"
	"slices"
)

// ForkID identifies the point at which two branches diverge. Both sides compute the same ID.
type ForkID uint64

func (id ForkID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// Holder is a member or an archive that has a copy of the log.
type Holder struct {
	Node uint64 `json:"node,omitempty"` // 0 for an archive
	Addr string `json:"addr"`           // the Raft address, or the location of the archive
}

// UnknownNode is the Holder.Node of a directory without a readable identity.
const UnknownNode = math.MaxUint64

// Loss records that a holder has writes that are missing from the cluster.
type Loss struct {
	Fork      ForkID `json:"fork"`
	Term      uint64 `json:"term"`   // the term of the last shared epoch
	Shared    Write  `json:"shared"` // the last shared entry, with the time of the last write up to there
	Holder    Holder `json:"holder"`
	LastWrite Write  `json:"last_write"`
}

// Waiver records that the operator has accepted the losses at a fork. Only releases up to 0.11.0 propose it.
type Waiver struct {
	Fork ForkID `json:"fork"`
	Time int64  `json:"time"`
}

// Beginning is the event that starts an epoch.
type Beginning struct {
	Nonce uint64 `json:"nonce"`
	// Waived applies to the previous epoch, if the operator has accepted that a single node lost its tail.
	Waived int64 `json:"waived,omitempty"`
}

// EntryKind is the first byte of a log entry with an Event.
const EntryKind = 8

// Event is the content of a log entry that changes the State. One of its fields is set.
type Event struct {
	Beginning *Beginning `json:"beginning,omitempty"`
	Loss      *Loss      `json:"loss,omitempty"`
	Waiver    *Waiver    `json:"waiver,omitempty"`
	// Foreign is a fork in the archive that a clone of the cluster has caused. It needs gate.Clones.
	Foreign ForkID `json:"foreign,omitempty"`
}

// AcceptsLoss reports whether the event records the operator's consent to a loss.
func (e Event) AcceptsLoss() bool {
	return e.Waiver != nil || e.Beginning != nil && e.Beginning.Waived != 0
}

// State is a part of the replicated state. Its methods never modify the slices.
type State struct {
	Epochs []Epoch `json:"epochs,omitempty"`
	Losses []Loss  `json:"losses,omitempty"` // the cluster is halted while there are any
	// Foreign lists the latest forks at which the archive's writes belong to a clone, and so are no loss.
	Foreign []ForkID `json:"foreign,omitempty"`
}

// foreignMax bounds State.Foreign.
const foreignMax = 16

// OpenTerm returns the term of the epoch that has yet to end, or 0.
func (s State) OpenTerm() uint64 {
	if last := epochAt(s.Epochs, len(s.Epochs)-1); last.Last == 0 {
		return last.Term
	}
	return 0
}

// Advance returns the state at the next entry, and whether that entry has ended an epoch. It precedes Apply.
func (s State) Advance(index, term uint64) (State, bool) {
	if open := s.OpenTerm(); open == 0 || open == term {
		return s, false
	}
	s.Epochs = slices.Clone(s.Epochs)
	s.Epochs[len(s.Epochs)-1].Last = index - 1
	return s, true
}

// Apply returns the state after the event of an entry. Repeating an event has no effect.
func (s State) Apply(index, term uint64, e Event) State {
	switch {
	case e.Beginning != nil && s.OpenTerm() == 0:
		kept := slices.Clone(s.Epochs[max(0, len(s.Epochs)+1-EpochsMax):])
		if last := len(kept) - 1; last >= 0 {
			kept[last].Waived = max(kept[last].Waived, e.Beginning.Waived)
		}
		s.Epochs = append(kept, Epoch{Term: term, Nonce: e.Beginning.Nonce, First: index})
	case e.Loss != nil && !s.Knows(*e.Loss):
		s.Losses = append(slices.DeleteFunc(slices.Clone(s.Losses), e.Loss.covers), *e.Loss)
	case e.Waiver != nil:
		return s.waive(*e.Waiver)
	case e.Foreign != 0 && !slices.Contains(s.Foreign, e.Foreign):
		s.Foreign = append(slices.Clone(s.Foreign[max(0, len(s.Foreign)+1-foreignMax):]), e.Foreign)
		s.Losses = slices.DeleteFunc(slices.Clone(s.Losses), s.isForeign)
	}
	return s
}

// Reflects reports whether logging a Loss or a Foreign fork would have no effect.
func (s State) Reflects(e Event) bool {
	return e.Loss != nil && s.Knows(*e.Loss) || slices.Contains(s.Foreign, e.Foreign)
}

func (s State) isForeign(l Loss) bool {
	return l.Holder.Node == 0 && slices.Contains(s.Foreign, l.Fork)
}

// Knows reports whether a loss is recorded, was accepted, or is none.
func (s State) Knows(l Loss) bool {
	return epochAt(s.Epochs, indexOf(s.Epochs, l.Term)).waives(l.LastWrite) || s.isForeign(l) ||
		slices.ContainsFunc(s.Losses, func(known Loss) bool { return known.covers(l) })
}

func (l Loss) covers(other Loss) bool {
	return l.Fork == other.Fork && l.Holder == other.Holder && l.LastWrite.Index >= other.LastWrite.Index
}

func (s State) waive(w Waiver) State {
	next := State{Epochs: slices.Clone(s.Epochs), Foreign: s.Foreign}
	for _, l := range s.Losses {
		if l.Fork != w.Fork {
			next.Losses = append(next.Losses, l)
		} else if i := indexOf(s.Epochs, l.Term); i >= 0 {
			// The clocks may have been rolled back along with the volumes.
			next.Epochs[i].Waived = max(next.Epochs[i].Waived, w.Time, l.LastWrite.Time)
		}
	}
	return next
}
