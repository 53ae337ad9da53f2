package keyspace

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
)

// A Trap shows that a key has not been written since the trap was set: see fsm/absence.go.
type Trap struct {
	Hash  uint64 // of the key
	DB    int64
	ID    uint64 // shared by the traps of one transaction
	Until int64  // the log time after which it may be removed
}

// Traps is an immutable set of traps, so a rollback only has to restore the pointer. nil is the empty set.
type Traps struct {
	byHash  []Trap
	encoded []byte
	sum     uint64
}

func newTraps(byHash []Trap) *Traps {
	if len(byHash) == 0 {
		return nil
	}
	b := make([]byte, 0, len(byHash)*binary.Size(Trap{}))
	for _, t := range byHash {
		for _, n := range [...]uint64{t.Hash, uint64(t.DB), t.ID, uint64(t.Until)} {
			b = binary.BigEndian.AppendUint64(b, n)
		}
	}
	return &Traps{
		byHash:  byHash,
		encoded: b,
		sum:     xxhash.Sum64(b),
	}
}

func (s *Traps) orEmpty() *Traps { return cmp.Or(s, &noTraps) }

var noTraps Traps

// Len returns the number of traps.
func (s *Traps) Len() int { return len(s.orEmpty().byHash) }

// Count returns how many traps have an ID.
func (s *Traps) Count(id uint64) (n int) {
	for _, t := range s.orEmpty().byHash {
		if t.ID == id {
			n++
		}
	}
	return n
}

// With returns the set with more traps.
func (s *Traps) With(more []Trap) *Traps {
	all := slices.Concat(s.orEmpty().byHash, more)
	slices.SortStableFunc(all, func(a, b Trap) int { return cmp.Compare(a.Hash, b.Hash) })
	return newTraps(all)
}

// Without returns the set without the traps for which drop is true. It returns s if there are none.
func (s *Traps) Without(drop func(t Trap) bool) *Traps {
	if s == nil || !slices.ContainsFunc(s.byHash, drop) {
		return s
	}
	return newTraps(slices.DeleteFunc(slices.Clone(s.byHash), drop))
}

// Sprung returns the set without the transactions that have a trap on a key. s must not be nil.
func (s *Traps) Sprung(db int, hash uint64) *Traps {
	i, _ := slices.BinarySearchFunc(s.byHash, hash, func(t Trap, hash uint64) int { return cmp.Compare(t.Hash, hash) })
	if i == len(s.byHash) || s.byHash[i].Hash != hash {
		return s
	}
	ids := map[uint64]bool{}
	for ; i < len(s.byHash) && s.byHash[i].Hash == hash; i++ {
		ids[s.byHash[i].ID] = ids[s.byHash[i].ID] || s.byHash[i].DB == int64(db)
	}
	return s.Without(func(t Trap) bool { return ids[t.ID] })
}

// absenceSum is 0 before gate.WatchedAbsence.
func (ks *State) absenceSum() uint64 { return ks.Traps.orEmpty().sum + ks.Removed*layout.Golden }

func readTraps(r pebble.Reader) (*Traps, error) {
	b, err := readMeta(r, metaTraps)
	if err != nil {
		return nil, err
	}
	traps := make([]Trap, len(b)/binary.Size(Trap{}))
	if n, err := binary.Decode(b, binary.BigEndian, traps); err != nil || n != len(b) {
		return nil, fmt.Errorf("meta row %q has %d bytes", metaTraps, len(b))
	}
	return newTraps(traps), nil
}
