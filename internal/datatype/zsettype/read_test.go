package zsettype

import (
	"fmt"
	"slices"
	"testing"

	"redoubt/test/memstore"
)

type outsideLog struct{ *memstore.Store }

func (outsideLog) InLog() bool { return false }

// TestRanksOutsideTheLog searches members that share their stem, in sets that were built from recycled lists.
func TestRanksOutsideTheLog(t *testing.T) {
	store := memstore.New(t, &Type)
	var sets [3][]ScoredMember
	for i := range sets {
		for rank := range 200 >> i {
			sets[i] = append(sets[i], ScoredMember{Member: fmt.Appendf(nil, "%0300d%d", rank, i)})
		}
		list := Collect(store, slices.Values(sets[i]))
		Replace(store, []byte{byte(i)}, list)
		Recycle(list)
	}
	for i, members := range sets {
		key := []byte{byte(i)}
		z := Open(outsideLog{store}, key, store.Lookup(key))
		for want, m := range members {
			if rank, _, found := z.Rank(m.Member); !found || rank != int64(want) {
				t.Fatalf("set %d: rank %d, %v; want %d", i, rank, found, want)
			}
		}
	}
}
