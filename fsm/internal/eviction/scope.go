package eviction

import (
	"cmp"
	"math"
	"slices"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
)

// scope names the databases whose keys a search compares. They have one policy.
type scope struct {
	dbs    keyspace.DatabaseSet
	policy keyspace.Policy
}

// demand asks for up to so many bytes of a scope.
type demand struct {
	scope
	bytes int64
}

// Cursor is where the last search for candidates has ended, so that all limits and keys get their turn. The zero value
// starts anywhere.
type Cursor struct {
	turn   int
	places map[scope]*place
}

// placesMax exceeds the number of scopes at one time, of which there is one for each database and each policy.
const placesMax = 2 * keyspace.Databases

// placeIn returns where the last search in a scope has ended. r is a random number.
func (c *Cursor) placeIn(s scope, r uint64) *place {
	if c.places[s] == nil {
		if c.places == nil || len(c.places) == placesMax {
			c.places = map[scope]*place{}
		}
		c.places[s] = &place{stratum: int(r >> 33)}
	}
	return c.places[s]
}

// demands returns where to search, in order. The exceeded limits take turns, so that a busy database starves no other.
// If none is exceeded, that of the data set counts.
func (c *Cursor) demands(ks *keyspace.State, r uint64) []demand {
	var byLimit [][]demand
	for db := range keyspace.Databases {
		if excess := ks.ExcessOf(db); excess > 0 {
			own := scope{dbs: keyspace.DatabaseSet(0).With(db), policy: ks.PolicyOf(db)}
			byLimit = append(byLimit, []demand{{scope: own, bytes: excess}})
		}
	}
	if len(byLimit) == 0 {
		return sharedDemands(ks, r, math.MaxInt64)
	}
	if excess := ks.SharedExcess(); excess > 0 {
		byLimit = append(byLimit, sharedDemands(ks, r, excess))
	}
	c.turn = (c.turn + 1) % len(byLimit)
	return slices.Concat(slices.Concat(byLimit[c.turn:], byLimit[:c.turn])...)
}

// sharedDemands returns the demands for the limit of the data set, one for each policy that has keys to evict. The
// scores of different policies cannot be compared. So each comes first with a probability in proportion to its bytes.
func sharedDemands(ks *keyspace.State, r uint64, bytes int64) (demands []demand) {
	dbs := map[keyspace.Policy]keyspace.DatabaseSet{}
	weights := map[keyspace.Policy]float64{}
	for db := range keyspace.Databases {
		policy := ks.PolicyOf(db)
		dbs[policy] = dbs[policy].With(db)
		if evictable := ks.EvictableKeys(db); evictable > 0 {
			keys, _ := ks.Visible(db)
			weights[policy] += float64(ks.BytesOf(db)) * float64(evictable) / float64(keys)
		}
	}
	for policy := range weights {
		demands = append(demands, demand{scope: scope{dbs: dbs[policy], policy: policy}, bytes: bytes})
	}
	// Of several exponentially distributed delays, each is the shortest in proportion to its rate.
	delay := func(d demand) float64 {
		uniform := float64(layout.Mix(r+uint64(d.policy)*layout.Golden)) / (1 << 64)
		return -math.Log(uniform) / weights[d.policy]
	}
	slices.SortFunc(demands, func(a, b demand) int { return cmp.Compare(delay(a), delay(b)) })
	return demands
}
