// Package hashtype implements the hash data type, including per-field expiry.
package hashtype

import (
	"iter"
	"sort"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/dict"
)

// Value is the hash at a key. Save stores changes.
//
// Fields may expire: see expiry.go. An expired field is hidden at once, and a later sweep deletes it.
type Value struct {
	dict  dict.Dict
	timed bool    // see Expires
	times []int64 // the ascending expiry times of the first fields of a packed hash; the other fields do not expire
	next  int64   // a lower bound for the expiry times of a hash in pages; 0: no field expires
}

// Open returns the hash at a key. row is its row, of Kind Hash, or nil.
func Open(store datatype.Store, key []byte, row *datatype.Row) *Value {
	return OpenIn(new(Value), nil, store, key, row)
}

// OpenIn is like Open, but uses the preallocated h and trees, which must be zero. trees may be nil.
func OpenIn(h *Value, trees *datatype.Trees, store datatype.Store, key []byte, row *datatype.Row) *Value {
	p := store.Packing()
	h.dict.Init(store, key, datatype.Hash, p.HashEntries, p.HashValue)
	h.dict.Open(trees, row)
	if row != nil && row.HasTimes() {
		h.openTimes(row)
	}
	return h
}

// Expect announces how many fields will be set, some of which may exist. Redis does not use a listpack for a
// hash that it expects to become large.
func (h *Value) Expect(fields int) { h.dict.Large = h.dict.Large || int64(fields) > h.dict.MaxEntries }

// Len returns the number of fields.
func (h *Value) Len() int64 { return h.dict.Len() - h.expired() }

// Get returns the value of a field, and whether it exists.
func (h *Value) Get(field []byte) ([]byte, bool) {
	value, found := h.dict.Get(field)
	if found && h.isExpired(field) {
		return nil, false
	}
	return value, found
}

// Has reports whether a field exists. Between changes it is faster than Get: see dict.Dict.Has. It is a function
// because the methods of Value are part of the API of package fsm.
func Has(h *Value, field []byte) bool { return h.dict.Has(field) && !h.isExpired(field) }

// Set sets the value of a field and removes its expiry time. It reports whether the field is new.
func (h *Value) Set(field, value []byte) (created bool) {
	created = h.store(field, value)
	h.setExpiry(field, 0)
	return created
}

// Update is Set for a field that keeps its expiry time.
func (h *Value) Update(field, value []byte) (created bool) {
	created = h.store(field, value)
	if h.timed && h.dict.Store.Replicas() != nil { // HSET has removed the time at the replica
		defer h.dict.Store.WaiveCost()()
		if at := h.timeOf(field); at != 0 {
			h.replicateExpiry(field, at)
		}
	}
	return created
}

func (h *Value) store(field, value []byte) (created bool) {
	if h.timed && h.isExpired(field) {
		h.Delete(field)
	}
	packed := h.dict.Packed
	created = h.dict.Set(field, value)
	if h.dict.Trees != nil && len(h.times) > 0 {
		h.timesToTree(packed)
	}
	h.dict.Store.Replicas().For(h.dict.Key).Add("HSET", h.dict.Key, field, value)
	return created
}

// Delete deletes a field, and reports whether it existed.
func (h *Value) Delete(field []byte) bool {
	expired := h.isExpired(field)
	h.setExpiry(field, 0)
	stored := h.dict.Delete(field)
	if stored {
		h.dict.Store.Replicas().For(h.dict.Key).Add("HDEL", h.dict.Key, field)
	}
	return stored && !expired
}

// All calls fn with all fields and their values until fn returns false.
func (h *Value) All(fn func(field, value []byte) bool) { h.From(0, &Place{}, fn) }

// Place remembers where From has stopped. The zero value stands for rank 0.
type Place struct {
	rank  int64
	place int64 // the rank among all fields, expired ones included
}

// From is All from a rank on. It records in p where it has stopped, so that the next call need not search for that
// field.
func (h *Value) From(rank int64, p *Place, fn func(field, value []byte) bool) {
	if rank != p.rank {
		*p = Place{rank, rank}
		if rank != 0 {
			p.place = h.Places([]int64{rank})[0]
		}
	}
	expired := h.expired()
	isExpired := func([]byte) bool { return p.place <= expired } // of a packed hash
	if h.dict.Trees != nil && expired > 0 {
		isExpired = h.expiredInOrder()
	}
	h.dict.From(p.place, func(field, value []byte) bool {
		p.place++
		if expired > 0 && isExpired(field) {
			return true
		}
		p.rank++
		return fn(field, value)
	})
}

// Places converts ranks below Len to places for AtPlaces. A place is a field's rank among all fields, including expired
// ones.
func (h *Value) Places(ranks []int64) []int64 {
	expired := h.expiredRanks()
	if len(expired) == 0 {
		return ranks
	}
	places := make([]int64, len(ranks))
	for i, rank := range ranks {
		places[i] = rank + int64(sort.Search(len(expired), func(i int) bool { return expired[i]-int64(i) > rank }))
	}
	return places
}

// AtPlaces calls fn with the fields at these places until fn returns false. If the places ascend, each page is read
// once.
func (h *Value) AtPlaces(places []int64, fn func(field, value []byte) bool) {
	h.dict.AtRanks(places, fn)
}

// randomTries is the number of attempts that RandomPlaces makes to hit a field that has not expired.
const randomTries = 100

// RandomPlaces is Places for ranks that were chosen at random. If very many fields have expired, it draws new places
// instead, which is cheaper than counting the expired fields before each rank. With distinct, no place is repeated.
func (h *Value) RandomPlaces(ranks []int64, distinct bool) []int64 {
	tries := randomTries * len(ranks)
	if h.expired() <= int64(tries) {
		return h.Places(ranks)
	}
	places := make([]int64, 0, len(ranks))
	chosen := map[int64]bool{}
	for ; tries > 0 && len(places) < len(ranks); tries-- {
		at := int64(h.dict.Store.Rand() % h.dict.Count)
		if field, _ := h.dict.At(at); !h.isExpired(field) && !(distinct && chosen[at]) {
			places, chosen[at] = append(places, at), true
		}
	}
	if len(places) < len(ranks) {
		return h.Places(ranks)
	}
	return places
}

// Random returns a random field of a hash that is not empty.
func (h *Value) Random() []byte {
	rank := int64(h.dict.Store.Rand() % uint64(h.Len()))
	field, _ := h.dict.At(h.RandomPlaces([]int64{rank}, false)[0])
	return field
}

// scanExpiredMax is the number of expired fields after which a Scan returns early.
const scanExpiredMax = 1000

// Scan calls fn with fields from a cursor on until fn returns false, as dict.Dict.Scan does. It may return earlier.
func (h *Value) Scan(from uint64, fn func(field, value []byte) bool) (next uint64) {
	switch {
	case h.expired() == 0:
		return h.dict.Scan(from, fn)
	case h.dict.Trees == nil:
		h.All(func(field, value []byte) bool {
			fn(field, value)
			return true
		})
		return 0
	}
	passed := 0
	return h.dict.Scan(from, func(field, value []byte) bool {
		if h.isExpired(field) {
			passed++
			return passed < scanExpiredMax
		}
		return fn(field, value)
	})
}

// Save stores the changes. It deletes the key of an empty hash.
func (h *Value) Save() {
	if h.dict.Dirty && h.timed {
		if h.dict.Count > 0 && h.Len() == 0 {
			h.deleteExpired()
			return
		}
		h.keepTimes()
	}
	h.dict.Save()
}

// Large reports whether the hash has outgrown Redis's listpack.
func (h *Value) Large() bool { return h.dict.Large }

// AnyLength makes the hash ignore the lengths of fields and values, as Redis does when it restores a listpack.
func (h *Value) AnyLength() { h.dict.AnyLength() }

// Fill adds all fields of an empty hash, and writes each page once. If a field occurs twice, the first value counts.
func (h *Value) Fill(fields iter.Seq2[[]byte, []byte]) { h.dict.Fill(fields) }

// Add adds a field with an empty value, and reports whether the field is new. It ignores expiry times.
func (h *Value) Add(field []byte) (created bool) { return h.dict.Add(field) }

// DeleteAll deletes distinct fields, all of which must exist and have no expiry time.
func (h *Value) DeleteAll(fields [][]byte) { h.dict.DeleteAll(fields) }

// At returns the field at a place: see Places.
func (h *Value) At(place int64) (field, value []byte) { return h.dict.At(place) }

// AtRanks is the same as AtPlaces.
func (h *Value) AtRanks(places []int64, fn func(field, value []byte) bool) { h.AtPlaces(places, fn) }
