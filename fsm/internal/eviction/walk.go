package eviction

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/redis/slots"
)

// tableWalk scans the row table, or the expiry table for volatile policies, one database at a time.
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

// homeStepsMax limits how many keys a walk skips in search of spread keys, provided that there are other ways to find
// them. There may be only a few among millions of home keys.
const homeStepsMax = 4096

// beginWalk limits the walk to one pass over all keys, or less on the first attempt.
func (s *search) beginWalk() {
	s.turnsLeft = keyspace.Databases + 1 // the walk may start in the middle of a database, and then visits it twice
	for db := range keyspace.Databases {
		_, keys := s.table(db)
		s.stepsLeft += keys
	}
	c := s.cursor
	if losses := s.cache.Losses(); losses != c.losses {
		c.losses = losses
		c.knownRun = 0
	}
	switch {
	case s.written:
	case c.losses == 0 || c.knownRun >= 2*s.stepsLeft: // keys come and go, so a round has no exact length
		s.stepsLeft = 0
	case s.prefixed:
		s.stepsLeft = min(s.stepsLeft, homeStepsMax)
	}
}

// nextWalked returns the next key of the walk. found is false at the end.
func (s *search) nextWalked() (c sample, inScope, found bool) {
	for ; s.stepsLeft > 0 && s.turnsLeft > 0 && s.err == nil; s.turnsLeft-- {
		if (s.walk != nil || s.openWalk()) && s.walk.Valid() {
			var key []byte
			c, key, s.err = sampleAt(s.walk.Key())
			inScope = s.err == nil && s.includes(key) && (!s.prefixed || !layout.IsSystemKey(key))
			s.walk.Next()
			s.stepsLeft--
			if len(key) > layout.KeyBytesMax { // the iterator would keep its copies of the name
				s.err = errors.Join(s.err, s.closeWalk())
			}
			return c, inScope, s.err == nil
		}
		if s.walk == nil {
			s.cursor.nextDatabase()
		}
		s.err = errors.Join(s.err, s.closeWalk())
	}
	return c, false, false
}

// sampleAt decodes a row table or expiry table key into a sample and a key name. Samples from the expiry table are
// scored for VolatileTTL.
func sampleAt(engineKey []byte) (sample, []byte, error) {
	if engineKey[0] == layout.TableExpiry {
		row, err := layout.SplitExpiryRow(engineKey)
		slot := uint16(row.Position >> layout.HashBits)
		return sample{row.Space, slot, layout.KeyHash(row.Key), -row.At}, row.Key, err
	}
	space, hash, key, err := layout.SplitEntryKey(engineKey)
	return sample{space: space, slot: slots.Of(key), hash: hash}, key, err
}

// openWalk resumes the walk at the cursor's database and position. It returns false if there are no candidates.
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
		s.cursor.key = bytes.Clone(it.Key()[:min(len(it.Key()), layout.KeyBytesMax)]) // a prefix finds it again
	} else {
		s.cursor.nextDatabase()
	}
	s.Store.NoteSeek(int64(it.Stats().InternalStats.PointCount))
	return it.Close()
}

func (c *place) nextDatabase() {
	c.db = (c.db + 1) % keyspace.Databases
	c.key = nil
}

// appendExpiringFirst appends the first keys in the expiry table of a database, up to a number.
func (v *view) appendExpiringFirst(dst []sample, db, limit int) []sample {
	// The spaces differ if the database was swapped or flushed after the snapshot.
	if d := &v.ks.DBs[db]; d.Expires == 0 || d.Space != v.from[db].Space || v.err != nil {
		return dst
	}
	it, err := v.snapshot.Engine.NewIter(v.from[db].IterOptions())
	v.err = err
	if err != nil {
		return dst
	}
	for ok, homeKeys := it.First(), 0; ok && limit > 0 && homeKeys < homeStepsMax && v.err == nil; ok = it.Next() {
		switch c, key, err := sampleAt(it.Key()); {
		case err != nil:
			v.err = err
		case !v.includes(key):
			homeKeys++
		case !layout.IsSystemKey(key) && !v.ks.Freezes(db, key): // each hash with expiring fields has a system row
			dst, limit = append(dst, c), limit-1
		}
	}
	v.err = errors.Join(v.err, it.Close())
	return dst
}
