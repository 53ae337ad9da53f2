package keyspace

import "redoubt/internal/cluster/gate"

// The data set has a limit, and so may each database: see docs/internals/design/memory.md#eviction.

// ChargedBytes returns the data set size that counts against the limit. Hidden rows are excluded: their slot move may
// still fail, so they must not cause rejections or evictions.
func (ks *State) ChargedBytes() int64 {
	if ks.Settings.Version < gate.UnchargedHiddenRows {
		return ks.Bytes()
	}
	return ks.Bytes() - ks.Hidden.Bytes
}

// BytesOf returns the size of a database without hidden rows.
func (ks *State) BytesOf(db int) int64 {
	if db == ks.SpreadDB() {
		return ks.DBs[db].Bytes - ks.Hidden.Bytes
	}
	return ks.DBs[db].Bytes
}

// MaxMemoryOf returns the limit of a database, or 0.
func (ks *State) MaxMemoryOf(db int) int64 { return ks.Settings.Limits.Of(db).MaxMemory }

// PolicyOf returns the policy by which the keys of a database are evicted.
func (ks *State) PolicyOf(db int) Policy {
	return ks.Settings.Limits.Policy(db, ks.Settings.Limit.Policy)
}

// HasPoliciesOf reports whether each space has the same limits, policy and prefixes as in another state.
func (ks *State) HasPoliciesOf(other *State) bool {
	return ks.Settings.Limit == other.Settings.Limit && ks.Settings.Limits == other.Settings.Limits &&
		ks.spacesSum() == other.spacesSum() &&
		(ks.ownership == other.ownership || ks.Prefixes().Equal(other.Prefixes()))
}

// EvictableKeys returns how many keys of a database its policy may evict.
func (ks *State) EvictableKeys(db int) int64 {
	policy := ks.PolicyOf(db)
	if policy == NoEviction {
		return 0
	}
	keys, expires := ks.Visible(db)
	if policy.Volatile() {
		return expires
	}
	return keys
}

// Evictable reports whether any database has keys that its policy may evict.
func (ks *State) Evictable() bool {
	for db := range Databases {
		if ks.EvictableKeys(db) > 0 {
			return true
		}
	}
	return false
}

// ExcessOf returns the number of bytes to evict in order to meet a database's limit.
func (ks *State) ExcessOf(db int) int64 {
	limit := ks.MaxMemoryOf(db)
	if limit == 0 || ks.EvictableKeys(db) == 0 {
		return 0
	}
	return max(ks.BytesOf(db)-limit, 0)
}

// SharedExcess returns the number of bytes by which the data set will still exceed its limit once each database has
// evicted its own excess. Only this remainder may be evicted from one database to make room for another.
func (ks *State) SharedExcess() int64 {
	limit := ks.Settings.Limit.MaxMemory
	if limit == 0 {
		return 0
	}
	excess := ks.ChargedBytes() - limit
	for db := range Databases {
		excess -= ks.ExcessOf(db)
	}
	return max(excess, 0)
}

// DataSetIsFull reports whether writes that grow the data set are rejected when they are applied.
func (ks *State) DataSetIsFull() bool {
	limit := ks.Settings.Limit.MaxMemory
	return limit != 0 && ks.isFull(ks.ChargedBytes(), limit, ks.Evictable())
}

// DatabaseIsFull is like DataSetIsFull, but for a database's own limit.
func (ks *State) DatabaseIsFull(db int) bool {
	limit := ks.MaxMemoryOf(db)
	return limit != 0 && ks.isFull(ks.BytesOf(db), limit, ks.EvictableKeys(db) > 0)
}

// isFull reports whether size exceeds limit with nothing to evict, or by more than an eighth. On a shard, such an
// overshoot does not imply that eviction is falling behind, since a slot move adds all its keys at once.
func (ks *State) isFull(size, limit int64, evictable bool) bool {
	if size <= limit || ks.Settings.Following.Active {
		return false
	}
	takesMoves := ks.ownership != nil && ks.Settings.Version >= gate.RoomForMoves
	return !evictable || size-limit > limit/8 && !takesMoves
}

// HasRoomFor reports whether a shard can take on size more bytes of spread keys within its limits, evicting if
// necessary. expiring indicates that all of those keys have a TTL.
func (ks *State) HasRoomFor(size int64, expiring bool) bool {
	limit := ks.Settings.Limit.MaxMemory
	if ks.Settings.Version < gate.RoomForMoves {
		return limit == 0 || ks.ChargedBytes()+size <= limit || ks.Evictable() && size < limit
	}
	spread := ks.SpreadDB()
	ownLimit := ks.MaxMemoryOf(spread)
	policy := ks.PolicyOf(spread)
	evictable := policy != NoEviction && (expiring || !policy.Volatile())
	if ks.endangersHomeKeys(size, evictable) {
		return false
	}
	if evictable {
		// Every arriving byte is evictable, but a shard that is already full would evict them all.
		return !ks.DataSetIsFull() && !ks.DatabaseIsFull(spread)
	}
	lasting := ks.ChargedBytes()
	for db := range Databases {
		lasting -= ks.surelyEvictable(db)
	}
	ownLasting := ks.BytesOf(spread) - ks.surelyEvictable(spread)
	return (limit == 0 || lasting+size <= limit) && (ownLimit == 0 || ownLasting+size <= ownLimit)
}

// endangersHomeKeys reports whether the arrival of spread keys may cause the eviction of home keys without an expiry
// time. evictable means that the policy may evict all arriving keys.
func (ks *State) endangersHomeKeys(size int64, evictable bool) bool {
	if size == 0 || ks.ownership == nil || !ks.ownership.IsHome {
		return false
	}
	if evictable && ks.Settings.Version >= gate.SpreadEvictedFirst {
		return false
	}
	spread := ks.SpreadDB()
	if ownLimit := ks.MaxMemoryOf(spread); ownLimit != 0 && ks.BytesOf(spread)+size > ownLimit {
		if ks.mayEvictLastingHomeKeys(spread) {
			return true
		}
		if evictable {
			size = max(ownLimit-ks.BytesOf(spread), 0) // the database evicts the rest by itself
		}
	}
	if limit := ks.Settings.Limit.MaxMemory; limit == 0 || ks.ChargedBytes()+size <= limit {
		return false
	}
	for db := range Databases {
		if ks.mayEvictLastingHomeKeys(db) {
			return true
		}
	}
	return false
}

// mayEvictLastingHomeKeys reports whether the policy of a database may choose a home key without an expiry time. Home
// keys are not counted apart from spread keys, so any key without an expiry time may be one.
func (ks *State) mayEvictLastingHomeKeys(db int) bool {
	_, expires := ks.Visible(db)
	return ks.Placement().HasHomeKeys(db) && ks.EvictableKeys(db) > expires
}

// surelyEvictable returns a lower bound on the bytes that eviction can free in a database. The total size of the keys
// with a TTL is only known if every key has one, and an overestimate could evict them all without freeing enough.
func (ks *State) surelyEvictable(db int) int64 {
	if keys, _ := ks.Visible(db); keys == 0 || ks.EvictableKeys(db) < keys {
		return 0
	}
	return ks.BytesOf(db)
}
