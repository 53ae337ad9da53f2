package healing

import (
	"maps"
	"slices"
	"time"
)

// A member that has healed burstMax times within burstWindow, or dailyMax times within a day, is barred for a day.
const (
	burstMax    = 5
	burstWindow = 90 * time.Second
	dailyMax    = 20
	day         = 24 * time.Hour
)

// removalsMax is how many removals a ledger remembers.
const removalsMax = 256

// Ledger records healings and removals. It is part of the replicated membership, because a node's own records vanish
// with its volume, and its encoding is covered by the state hash. A Ledger is immutable: methods return modified
// copies.
type Ledger struct {
	Members  map[uint64]History `json:"members,omitempty"`
	Removals []Removal          `json:"removals,omitempty"` // oldest first
	// Underway is the healed voter that has not regained its vote, or 0.
	Underway uint64 `json:"underway,omitempty"`
}

// Event is one healing.
type Event struct {
	Cause Cause `json:"cause"`
	At    int64 `json:"at"` // the leader's wall-clock time in Unix milliseconds
}

// History records one member's healings.
type History struct {
	Counts map[Cause]uint64 `json:"counts"`
	Last   Event            `json:"last"`
	// Recent holds the times of the healings that count towards the limit, oldest first.
	Recent []int64 `json:"recent,omitempty"`
}

// Removal identifies a removed member.
type Removal struct {
	ID       uint64 `json:"id"`
	RaftAddr string `json:"raft_addr"`
}

// Total returns how often the member has healed.
func (h History) Total() (total uint64) {
	for _, count := range h.Counts {
		total += count
	}
	return total
}

// BarredUntil returns the time before which the member may not heal again. It is zero for a member below the limit.
func (h History) BarredUntil() time.Time {
	if !h.hasWithin(burstMax, burstWindow) && !h.hasWithin(dailyMax, day) {
		return time.Time{}
	}
	return time.UnixMilli(h.Last.At).Add(day)
}

func (h History) hasWithin(count int, window time.Duration) bool {
	first := len(h.Recent) - count
	return first >= 0 && h.Last.At-h.Recent[first] <= window.Milliseconds()
}

// IsZero reports whether the ledger is empty. The membership then omits it, whether its fields are nil or not.
func (l Ledger) IsZero() bool { return len(l.Members) == 0 && len(l.Removals) == 0 && l.Underway == 0 }

// FindRemoval returns the removal of a member with this id or this address, unless the member was readmitted.
func (l Ledger) FindRemoval(id uint64, raftAddr string) (Removal, bool) {
	for _, r := range l.Removals {
		if r.ID == id || r.RaftAddr == raftAddr {
			return r, true
		}
	}
	return Removal{}, false
}

// IsRemoved reports whether FindRemoval finds a removal.
func (l Ledger) IsRemoved(id uint64, raftAddr string) bool {
	_, found := l.FindRemoval(id, raftAddr)
	return found
}

// WithHealing records a healing of a member.
func (l Ledger) WithHealing(id uint64, e Event) Ledger {
	h := l.Members[id]
	h.Counts = withEntry(h.Counts, e.Cause, h.Counts[e.Cause]+1)
	h.Last = e
	h.Recent = withLatest(h.Recent, e.At, dailyMax)
	l.Members = withEntry(l.Members, id, h)
	return l
}

// WithRemoval records a removal, and drops the history of the member.
func (l Ledger) WithRemoval(r Removal) Ledger {
	l.Members = maps.Clone(l.Members)
	delete(l.Members, r.ID)
	l.Removals = withLatest(l.Removals, r, removalsMax)
	return l
}

// WithoutRemovals forgets the removals at an address.
func (l Ledger) WithoutRemovals(raftAddr string) Ledger {
	l.Removals = slices.DeleteFunc(slices.Clone(l.Removals), func(r Removal) bool { return r.RaftAddr == raftAddr })
	return l
}

// Readmission lifts a removal and resets a member's healing limit. It identifies the exact state that the operator saw,
// so a delayed duplicate cannot affect a later removal or later healings.
type Readmission struct {
	Removal Removal `json:"removal,omitzero"`
	Member  uint64  `json:"member,omitempty"`
	Total   uint64  `json:"total,omitempty"` // the member's healing count
}

// Readmission returns the readmission of an address. member is the ID of the member at that address, or 0.
func (l Ledger) Readmission(member uint64, raftAddr string) Readmission {
	removal, _ := l.FindRemoval(0, raftAddr)
	return Readmission{removal, member, l.Members[member].Total()}
}

// WithReadmission applies a readmission, and reports whether it has an effect.
func (l Ledger) WithReadmission(r Readmission) (_ Ledger, changed bool) {
	if slices.Contains(l.Removals, r.Removal) {
		l = l.WithoutRemovals(r.Removal.RaftAddr)
		changed = true
	}
	if h := l.Members[r.Member]; len(h.Recent) > 0 && h.Total() == r.Total {
		h.Recent = nil
		l.Members = withEntry(l.Members, r.Member, h)
		changed = true
	}
	return l, changed
}

func withEntry[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	next := make(map[K]V, len(m)+1)
	maps.Copy(next, m)
	next[key] = value
	return next
}

func withLatest[T any](list []T, latest T, limit int) []T {
	list = append(slices.Clone(list), latest)
	return list[max(0, len(list)-limit):]
}
