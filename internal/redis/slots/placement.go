package slots

import "bytes"

// Home is the place of the keys that stay at the home shard. The place of any other key is its slot. No Range or Set
// has Home.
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

// Database returns the database of the spread keys.
func (p *Placement) Database() int {
	if p == nil {
		return 0
	}
	return p.DB
}

// HasHomeKeys reports whether a database can have keys that stay at the home.
func (p *Placement) HasHomeKeys(db int) bool { return p != nil && (db != p.DB || len(p.Prefixes) > 0) }
