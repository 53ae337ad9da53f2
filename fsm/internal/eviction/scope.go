package eviction

import (
	"cmp"
	"math"
	"slices"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
)

// scope identifies the databases whose keys compete in a search. They share an eviction policy.
type scope struct {
	dbs      keyspace.DatabaseSet
	policy   keyspace.Policy
	prefixed bool // only the spread keys of a database that also has home keys
}

func (s scope) classes() cache.Classes {
	if s.prefixed {
		return cache.Prefixed
	}
	return cache.Classes(s.dbs)
}

// demand is a request to evict up to a given number of bytes from a scope.
type demand struct {
	scope
	bytes int64
}

func demandOn(ks *keyspace.State, db int, bytes int64) demand {
	return demand{scope: scope{dbs: keyspace.DatabaseSet(0).With(db), policy: ks.PolicyOf(db)}, bytes: bytes}
}

// Cursor records where the last eviction search stopped, so that successive searches cover all limits and keys. The
// zero value starts at an arbitrary position.
type Cursor struct {
	turn   int
	places map[scope]*place
}

// placesMax bounds the number of simultaneous scopes. Each database and each policy accounts for one or two.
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

// demands returns an ordered list of places to search for each exceeded limit. Limits are served round-robin, so that a
// busy database cannot starve the others. If none is exceeded, the data set's limit is used.
func (c *Cursor) demands(ks *keyspace.State, r uint64) (byLimit [][]demand) {
	for db := range keyspace.Databases {
		if excess := ks.ExcessOf(db); excess > 0 {
			byLimit = append(byLimit, spreadFirst(ks, demandOn(ks, db, excess)))
		}
	}
	excess := ks.SharedExcess()
	if len(byLimit) == 0 {
		excess = math.MaxInt64
	}
	if excess > 0 {
		byLimit = append(byLimit, spreadFirst(ks, sharedDemands(ks, r, excess)...))
	}
	c.turn = (c.turn + 1) % len(byLimit)
	return slices.Concat(byLimit[c.turn:], byLimit[:c.turn])
}

// spreadFirst adjusts one limit's demands so that home keys are only considered when no spread key is evictable. If a
// whole database is spread, its counters answer that question; placement by prefix requires a search.
func spreadFirst(ks *keyspace.State, demands ...demand) []demand {
	db := ks.SpreadDB()
	if ks.Placement() == nil || ks.EvictableKeys(db) == 0 || ks.Ownership().Served.Empty() ||
		!slices.ContainsFunc(demands, func(d demand) bool { return d.dbs.Has(db) }) {
		return demands
	}
	spread := demandOn(ks, db, demands[0].bytes)
	if ks.Prefixes() == nil {
		return []demand{spread}
	}
	spread.prefixed = true
	return slices.Insert(demands, 0, spread)
}

// sharedDemands returns the demands for the data set's limit, one per policy with evictable keys. Scores are not
// comparable across policies, so the first policy is chosen at random, weighted by bytes.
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
	// Weighted sampling: an exponentially distributed delay is the shortest with probability proportional to its rate.
	delay := func(d demand) float64 {
		uniform := float64(layout.Mix(r+uint64(d.policy)*layout.Golden)) / (1 << 64)
		return -math.Log(uniform) / weights[d.policy]
	}
	slices.SortFunc(demands, func(a, b demand) int { return cmp.Compare(delay(a), delay(b)) })
	return demands
}
