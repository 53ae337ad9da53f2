package slots

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Home is the pseudo-slot of keys that stay on the home shard. A key's "place" is either Home or its slot. Ranges and
// Sets never contain Home.
const Home uint16 = Count

// Placement names the keys that are spread over the shards. It is immutable. A nil Placement spreads all of database 0,
// and permits no other database.
type Placement struct {
	DB       int
	Prefixes [][]byte `json:",omitempty"` // none: the whole database
}

// Spreads reports whether the place of a key is its slot.
func (p *Placement) Spreads(db int, key []byte) bool {
	if p == nil {
		return true
	}
	if db != p.DB {
		return false
	}
	for _, prefix := range p.Prefixes {
		if bytes.HasPrefix(key, prefix) {
			return true
		}
	}
	return len(p.Prefixes) == 0
}

// Place returns the slot of a key that is spread, and otherwise Home.
func (p *Placement) Place(db int, key []byte) uint16 {
	if p.Spreads(db, key) {
		return Of(key)
	}
	return Home
}

// Database returns the database of the spread keys.
func (p *Placement) Database() int {
	if p == nil {
		return 0
	}
	return p.DB
}

// HasHomeKeys reports whether a database can have keys that stay at the home.
func (p *Placement) HasHomeKeys(db int) bool { return p != nil && (db != p.DB || len(p.Prefixes) > 0) }

// Every access to a key compares it with the prefixes, and every step of a move stores them, so they are bounded.
const prefixesMax, prefixBytesMax = 32, 128

// NewPlacement returns a placement with the prefixes sorted and redundant ones removed.
func NewPlacement(db int, prefixes [][]byte) *Placement {
	p := &Placement{DB: db}
	for _, prefix := range slices.SortedFunc(slices.Values(prefixes), bytes.Compare) {
		if n := len(p.Prefixes); n == 0 || !bytes.HasPrefix(prefix, p.Prefixes[n-1]) {
			p.Prefixes = append(p.Prefixes, bytes.Clone(prefix))
		}
	}
	return p
}

// CheckPrefixes returns an error unless the prefixes are within their bounds.
func (p *Placement) CheckPrefixes() error {
	if len(p.Prefixes) > prefixesMax {
		return fmt.Errorf("at most %d prefixes can be spread", prefixesMax)
	}
	for _, prefix := range p.Prefixes {
		if len(prefix) == 0 || len(prefix) > prefixBytesMax {
			return fmt.Errorf("a prefix must have 1 to %d bytes", prefixBytesMax)
		}
	}
	return nil
}

// Overlaps reports whether any key with the given prefix is spread. Use Spreads to check whether all are.
func (p *Placement) Overlaps(db int, prefix []byte) bool {
	longer := func(own []byte) bool { return bytes.HasPrefix(own, prefix) }
	return p.Spreads(db, prefix) || db == p.DB && slices.ContainsFunc(p.Prefixes, longer)
}

// Covers reports whether p spreads every key that other spreads.
func (p *Placement) Covers(other *Placement) bool {
	db := other.Database()
	if db != p.Database() {
		return false
	}
	if !other.HasHomeKeys(db) {
		return !p.HasHomeKeys(db)
	}
	return !slices.ContainsFunc(other.Prefixes, func(prefix []byte) bool { return !p.Spreads(db, prefix) })
}

// Equal reports whether two placements mean the same.
func (p *Placement) Equal(other *Placement) bool {
	return (p == nil) == (other == nil) && p.Covers(other) && other.Covers(p)
}

// String returns the arguments of SHARD SPREAD as they are typed into redis-cli, or "" for nil.
func (p *Placement) String() string {
	if p == nil {
		return ""
	}
	words := []string{strconv.Itoa(p.DB)}
	for _, prefix := range p.Prefixes {
		word := string(prefix)
		if quoted := strconv.Quote(word); quoted != `"`+word+`"` || strings.ContainsAny(word, " '") {
			word = quoted
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// Departure describes which keys a shard stops serving when slots leave it.
type Departure struct {
	Placement *Placement
	Home      bool // the home keys are no longer served either
}

// Takes returns a key's place, and reports whether the key departs with the slots in left. slot is the key's hash slot.
func (d Departure) Takes(left *Set, db int, key []byte, slot uint16) (place uint16, gone bool) {
	if !d.Placement.Spreads(db, key) {
		return Home, d.Home
	}
	return slot, left.Has(slot)
}
