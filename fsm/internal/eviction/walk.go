package eviction

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
)

// tableWalk goes through the table of rows, or through the expiry table for volatile policies, in one database after
// the other.
type tableWalk struct {
	walk      *pebble.Iterator // over the table of the cursor's database; nil: not opened yet
	stepsLeft int64            // until all keys were visited once
	turnsLeft int              // until all databases were visited once
}

// table returns the table that lists the candidates of the policy, and how many a database has.
func (s *search) table(db int) (table byte, keys int64) {
	if !s.covers(db) {
		return layout.TableRow, 0
	}
	d := &s.ks.DBs[db]
	if s.policy.Volatile() {
		return layout.TableExpiry, d.Expires
	}
	return layout.TableRow, d.Keys
}

// beginWalk allows one round through all keys, or none if the cache has them all.
func (s *search) beginWalk() {
	if s.cache.Complete() {
		return
	}
	s.turnsLeft = keyspace.Databases + 1 // the walk may start in the middle of a database, and then visits it twice
	for db := range keyspace.Databases {
		_, keys := s.table(db)
		s.stepsLeft += keys
	}
}

// nextWalked returns the next key of the walk, without a score, or false at the end.
func (s *search) nextWalked() (c sample, found bool) {
	for ; s.stepsLeft > 0 && s.turnsLeft > 0 && s.err == nil; s.turnsLeft-- {
		if (s.walk != nil || s.openWalk()) && s.walk.Valid() {
			c, s.err = sampleAt(s.walk.Key())
			s.walk.Next()
			s.stepsLeft--
			return c, s.err == nil
		}
		if s.walk == nil {
			s.cursor.nextDatabase()
		}
		s.err = errors.Join(s.err, s.closeWalk())
	}
	return c, false
}

// sampleAt returns the sample for a key of the table of rows, or of the expiry table. In the second case it has the
// score of VolatileTTL.
func sampleAt(engineKey []byte) (sample, error) {
	if engineKey[0] == layout.TableExpiry {
		row, err := layout.SplitExpiryRow(engineKey)
		return sample{row.Space, uint16(row.Position >> layout.HashBits), layout.KeyHash(row.Key), -row.At}, err
	}
	space, hash, key, err := layout.SplitEntryKey(engineKey)
	return sample{space: space, slot: layout.Slot(key), hash: hash}, err
}

// openWalk continues in the database of the cursor, where the cursor was. It returns false if there are no
// candidates.
func (s *search) openWalk() bool {
	d := &s.ks.DBs[s.cursor.db]
	table, keys := s.table(s.cursor.db)
	if keys == 0 {
		return false
	}
	options := layout.SpaceOptions(table, d.Space)
	s.walk, s.err = s.snapshot.Engine.NewIter(options)
	if s.err != nil {
		return false
	}
	if bytes.HasPrefix(s.cursor.key, options.LowerBound) {
		s.walk.SeekGE(s.cursor.key)
	} else {
		s.walk.First()
	}
	return true
}

// closeWalk leaves the cursor at the current key, or in the next database if there is none.
func (s *search) closeWalk() error {
	it := s.walk
	s.walk = nil
	if it == nil {
		return nil
	}
	if it.Valid() {
		s.cursor.key = bytes.Clone(it.Key())
	} else {
		s.cursor.nextDatabase()
	}
	return it.Close()
}

func (c *place) nextDatabase() {
	c.db = (c.db + 1) % keyspace.Databases
	c.key = nil
}

// appendExpiringFirst appends the first keys in the expiry table of a database, up to a number.
func (v *view) appendExpiringFirst(dst []sample, db, limit int) []sample {
	if v.ks.DBs[db].Expires == 0 || v.err != nil {
		return dst
	}
	it, err := v.snapshot.Engine.NewIter(v.from[db].IterOptions())
	v.err = err
	if err != nil {
		return dst
	}
	for ok := it.First(); ok && limit > 0 && v.err == nil; ok = it.Next() {
		if row, err := layout.SplitExpiryRow(it.Key()); err != nil || !layout.IsSystemKey(row.Key) {
			// Each hash with expiring fields has a system row.
			var c sample
			c, v.err = sampleAt(it.Key())
			if !v.ks.Freezes(db, row.Key) {
				dst, limit = append(dst, c), limit-1
			}
		}
	}
	v.err = errors.Join(v.err, it.Close())
	return dst
}
