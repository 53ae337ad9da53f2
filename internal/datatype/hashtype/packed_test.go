package hashtype

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"redoubt/test/memstore"
)

// TestChangesInPlaceStayPrivate keeps the values and rows that a packed hash hands out, while the hash changes.
func TestChangesInPlaceStayPrivate(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	store := memstore.New(t, &Type)
	keep := func(_, b []byte) bool {
		want := string(b)
		t.Cleanup(func() {
			if string(b) != want && !t.Failed() {
				t.Errorf("%q has become %q", want, b)
			}
		})
		return true
	}
	h := open(store, "h")
	h.Set([]byte("stays"), nil)
	for step := range 2000 {
		field := []byte{byte(r.IntN(8))}
		switch r.IntN(10) {
		case 0:
			value, _ := h.Get(field)
			keep(nil, value)
		case 1:
			h.All(keep)
		case 2:
			h.Save()
			keep(nil, store.Lookup([]byte("h")).Value)
		case 3:
			h.Delete(field)
		case 4:
			h.SetExpiry(field, int64(step/1000*(10+r.IntN(5))))
		default:
			h.Set(field, fmt.Append(nil, step))
		}
	}
}

func TestManyChangesShareTheirCopies(t *testing.T) {
	store := memstore.New(t, &Type)
	field := []byte("field")
	allocations := testing.AllocsPerRun(3, func() {
		h := open(store, "h")
		for i := range 100 {
			field[0] = byte(i)
			h.Set(field, field)
			h.SetExpiry(field, 10)
		}
		h.Save()
	})
	if allocations > 20 {
		t.Errorf("%v allocations for 100 fields", allocations)
	}
}
