package keyspace

import (
	"slices"

	"redoubt/internal/datatype"
)

// Policy determines which keys are evicted when the data set exceeds its limit.
type Policy uint8

// Redis's policies. The numbers are part of the stored format.
const (
	NoEviction Policy = iota
	AllKeysLRU
	AllKeysLFU
	AllKeysRandom
	VolatileLRU
	VolatileLFU
	VolatileRandom
	VolatileTTL
	policies
)

var policyNames = [policies]string{
	"noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random",
	"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl",
}

// String returns Redis's name of the policy.
func (p Policy) String() string { return policyNames[min(p, policies-1)] }

// ParsePolicy returns the policy with a name.
func ParsePolicy(name string) (Policy, bool) {
	i := slices.Index(policyNames[:], name)
	return Policy(max(i, 0)), i >= 0
}

// Volatile reports whether only keys with an expiry time are evicted.
func (p Policy) Volatile() bool { return p >= VolatileLRU }

// LFU reports whether the least frequently used keys are evicted.
func (p Policy) LFU() bool { return p == AllKeysLFU || p == VolatileLFU }

// MayEvict reports whether the policy may evict a row of a space. Pages and the rows of internal databases are never
// evicted.
func (p Policy) MayEvict(space uint32, row *datatype.Row) bool {
	return p != NoEviction && space < lastSpace && row.Kind != 0 && row.Kind != datatype.System &&
		(row.ExpireAt != 0 || !p.Volatile())
}

// Limit limits the size of the data set. It is part of the Settings.
type Limit struct {
	MaxMemory int64 // bytes; 0: no limit
	Policy    Policy
	Samples   int64 // keys compared for each eviction
	LogFactor int64 // how slowly the LFU counter grows
	DecayTime int64 // minutes in which the LFU counter loses one; 0: it never does
}

// DefaultLimit has Redis's defaults.
var DefaultLimit = Limit{Samples: 5, LogFactor: 10, DecayTime: 1}

// Valid reports whether the values are in range.
func (l Limit) Valid() bool {
	return l.MaxMemory >= 0 && l.Policy < policies && l.Samples > 0 && l.LogFactor >= 0 && l.DecayTime >= 0
}

// OrDefault returns the effective limit: the default if none was ever set.
func (l Limit) OrDefault() Limit {
	if l == (Limit{}) {
		return DefaultLimit
	}
	return l
}
