package keyspace

import (
	"encoding/binary"
	"errors"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
)

// DatabaseLimit limits one database's size. It is tied to the database number and is not exchanged by SWAPDB.
type DatabaseLimit struct {
	MaxMemory int64 // bytes; 0: only the limit of the data set applies
	Policy    Policy
	HasPolicy bool // otherwise the policy of the data set applies
}

// DatabaseLimits holds the limits of all databases as they are stored, so that Settings are cheap to copy and to
// compare. It is empty if all limits are zero. Otherwise each database has:
//
//	maxmemory 8 | policy plus one, or 0 for none 1
type DatabaseLimits string

const databaseLimitSize = 8 + 1

// Of returns the limit of a database. Internal databases have none.
func (all DatabaseLimits) Of(db int) DatabaseLimit {
	if all == "" || db >= Databases {
		return DatabaseLimit{}
	}
	stored := all[db*databaseLimitSize:]
	return DatabaseLimit{
		MaxMemory: int64(binary.BigEndian.Uint64([]byte(stored[:8]))),
		Policy:    Policy(max(stored[8], 1) - 1),
		HasPolicy: stored[8] != 0,
	}
}

// Set changes the limit of a database.
func (all *DatabaseLimits) Set(db int, l DatabaseLimit) {
	b := make([]byte, Databases*databaseLimitSize)
	copy(b, *all)
	stored := b[db*databaseLimitSize:]
	binary.BigEndian.PutUint64(stored, uint64(l.MaxMemory))
	stored[8] = 0
	if l.HasPolicy {
		stored[8] = byte(l.Policy) + 1
	}
	*all = DatabaseLimits(b)
	if strings.Trim(string(b), "\x00") == "" {
		*all = ""
	}
}

// Policy returns a database's effective eviction policy, which applies to both its own limit and the data set's.
// inherited is the data set's policy.
func (all DatabaseLimits) Policy(db int, inherited Policy) Policy {
	if l := all.Of(db); l.HasPolicy {
		return l.Policy
	}
	return inherited
}

func (all DatabaseLimits) valid() bool {
	if all != "" && len(all) != Databases*databaseLimitSize {
		return false
	}
	for db := range Databases {
		if l := all.Of(db); l.MaxMemory < 0 || l.Policy >= policies {
			return false
		}
	}
	return true
}

func readDatabaseLimits(r pebble.Reader) (DatabaseLimits, error) {
	b, err := readMeta(r, metaLimits)
	if !DatabaseLimits(b).valid() {
		return "", errors.New("the row with the limits of the databases is out of bounds")
	}
	return DatabaseLimits(b), err
}

// sum returns the limits' contribution to the state hash.
func (all DatabaseLimits) sum() uint64 {
	if all == "" {
		return 0
	}
	return xxhash.Sum64String(string(all))
}

// DatabaseSet is a set of databases of clients.
type DatabaseSet uint16

// Has reports whether a database is in the set.
func (s DatabaseSet) Has(db int) bool { return s&(1<<db) != 0 }

// With returns the set with one more database.
func (s DatabaseSet) With(db int) DatabaseSet { return s | 1<<db }
