package replication

import (
	"slices"

	"redoubt/internal/redis/rdb"
)

// Target is a value of replicate-for: the oldest server version that replicas may run. The numeric values are
// persisted.
type Target uint8

// None turns replication off.
const None Target = 0

// Features is a set of data features added after Redis 7.0.
type Features uint8

// The features.
const (
	FieldExpiry Features = 1 << iota
	JSON
	RedisModules    // Bloom filters, search indexes and suggestions, for which Valkey's modules have other formats
	Valkey          // libraries that use the table server
	ReleasedEntries // of XNACK, which came with Redis 8.8
)

var targets = []struct {
	name     string
	features Features
}{
	{"none", 0},
	{"redis-7.0", 0},
	{"redis-7.0+modules", JSON | RedisModules},
	{"redis-8", FieldExpiry},
	{"redis-8+modules", FieldExpiry | JSON | RedisModules},
	{"valkey-9", Valkey | FieldExpiry},
	{"valkey-9+modules", Valkey | FieldExpiry | JSON},
	{"redis-7.4", FieldExpiry},
	{"redis-7.4+modules", FieldExpiry | JSON | RedisModules},
}

// TargetNames returns the values of replicate-for.
func TargetNames() (names []string) {
	for _, t := range targets {
		names = append(names, t.name)
	}
	return names
}

// ParseTarget returns the target with a name.
func ParseTarget(name string) (t Target, ok bool) {
	i := slices.Index(TargetNames(), name)
	return Target(max(i, 0)), i >= 0
}

func (t Target) String() string { return targets[t].name }

// Has reports whether the server has all the features.
func (t Target) Has(f Features) bool { return targets[t].features&f == f }

// Format returns the oldest RDB format in which the server loads data with or without expiring hash fields.
func (t Target) Format(fieldsExpire bool) rdb.Format {
	switch {
	case !fieldsExpire:
		return rdb.Redis70
	case t.Has(Valkey):
		return rdb.Valkey9
	}
	return rdb.Redis74
}
