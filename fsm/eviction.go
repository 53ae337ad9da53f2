package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// EvictionCandidate is a key to evict. It stays if it was written after Version.
type EvictionCandidate struct {
	DB      int
	Key     []byte
	Version uint64
	Bytes   int64 // its part of the data set
}

// EvictionCursor is where the last search for candidates has ended, so that all keys get their turn. The
// keys of a space are in the order of their hashes, so neighbours are as good as random keys. The zero value
// starts anywhere.
type EvictionCursor struct {
	db  int
	key []byte // an engine key
	// stale says that the engine lacks too many changes for a search that is worth its time.
	stale bool
	// For a search in the cache: where the last one has ended, and the best candidates that it has left.
	cached cachePlace
	pool   []scoredCandidate
}

// evictionPoolSize is how many of the best candidates are kept for the next choice, as in Redis.
const evictionPoolSize = 16

// EvictionCandidates chooses keys by the eviction policy until they have size bytes together, but not more
// than limit keys. There may be none. r is a random number.
func (m *Machine) EvictionCandidates(cursor *EvictionCursor, r uint64, size int64, limit int) (
	picked []EvictionCandidate, err error) {
	if err := m.enter(); err != nil {
		return nil, err
	}
	defer m.leave()
	memory := m.Memory()
	switch memory.Policy {
	case NoEviction:
		return nil, nil
	case VolatileTTL: // which is exact
		return m.searchVictims(cursor, r, true, func(s *evictionSearch) []EvictionCandidate { return s.expiringFirst(size, limit) })
	}
	if picked = m.sampleCached(cursor, r, size, limit); len(picked) > 0 {
		return picked, nil
	}
	sample := func(s *evictionSearch) []EvictionCandidate { return s.sample(size, limit) }
	if !cursor.stale && m.BufferedBytes() < memory.DataBytes/unwrittenPart {
		if picked, err = m.searchVictims(cursor, r, false, sample); err != nil || len(picked) > 0 {
			return picked, err
		}
	}
	return m.searchVictims(cursor, r, true, sample)
}

// unwrittenPart is the part of the data that may be missing in a search, since it was written so lately.
const unwrittenPart = 8

// searchVictims searches in the engine. To bring all changes there first takes longer than the search.
func (m *Machine) searchVictims(cursor *EvictionCursor, r uint64, write bool, search func(*evictionSearch) []EvictionCandidate) (
	picked []EvictionCandidate, err error) {
	if write {
		if err := m.writeBuffers(); err != nil {
			return nil, err
		}
	}
	m.mu.RLock()
	if write {
		if err := m.writeActive(); err != nil { // what was published since
			m.mu.RUnlock()
			return nil, err
		}
	}
	s := &evictionSearch{m: m, snapshot: m.db.NewSnapshot(), ks: m.ks, limit: m.ks.settings.Limit.OrDefault(),
		cursor: cursor, random: r}
	s.sampled = s.nextStored
	if write && s.limit.Policy == VolatileTTL {
		s.from, s.err = m.raiseExpiryBounds()
	}
	m.mu.RUnlock()
	defer s.snapshot.Close()
	picked = search(s)
	if s.err != nil {
		return nil, m.fail(fmt.Errorf("choose keys to evict: %w", located(s.err)))
	}
	cursor.stale = s.gone > s.seen/2
	return picked, nil
}

type scoredCandidate struct {
	EvictionCandidate
	score int64 // the highest is evicted first
}

// evictionSearch iterates over keys and chooses among them.
type evictionSearch struct {
	m        *Machine
	snapshot *pebble.Snapshot
	ks       keyspace
	limit    Limit
	cursor   *EvictionCursor
	random   uint64
	sampled  func() *scoredCandidate // returns the next key to choose from

	it     *pebble.Iterator  // over a table of the cursor's database; nil: not opened yet
	seen   int64             // keys visited so far
	gone   int64             // of these, what no longer exists
	unseen int64             // rows of the cache that were not visited yet
	shards int               // of the cache that were visited to their end
	pool   []scoredCandidate // the best so far, by ascending score
	last   scoredCandidate   // of the cache; most are dropped at once
	from   firstExpiries     // for VolatileTTL
	err    error
}

// sample chooses the best keys among those that the cursor visits.
func (s *evictionSearch) sample(wanted int64, limit int) (picked []EvictionCandidate) {
	for len(picked) < limit && wanted > 0 && s.err == nil {
		v := s.next()
		if v == nil {
			break
		}
		picked = append(picked, *v)
		wanted -= v.Bytes
	}
	s.close()
	return picked
}

// next returns the next key to evict, or nil when all keys were visited.
func (s *evictionSearch) next() *EvictionCandidate {
	for range s.limit.Samples {
		c := s.sampled()
		if c == nil {
			break
		}
		s.addToPool(c)
	}
	return s.takeBest()
}

// addToPool keeps a candidate if it is one of the best, and new.
func (s *evictionSearch) addToPool(c *scoredCandidate) {
	if slices.ContainsFunc(s.pool, func(o scoredCandidate) bool { return o.DB == c.DB && bytes.Equal(o.Key, c.Key) }) {
		return
	}
	at, _ := slices.BinarySearchFunc(s.pool, c.score, func(c scoredCandidate, score int64) int {
		return cmp.Compare(c.score, score)
	})
	s.pool = slices.Insert(s.pool, at, *c)
	if len(s.pool) > evictionPoolSize {
		s.pool = slices.Delete(s.pool, 0, 1)
	}
}

// takeBest takes the best candidate out of the pool.
func (s *evictionSearch) takeBest() *EvictionCandidate {
	if len(s.pool) == 0 || s.err != nil {
		return nil
	}
	c := s.pool[len(s.pool)-1]
	s.pool = s.pool[:len(s.pool)-1]
	if s.limit.Policy == AllKeysRandom || s.limit.Policy == VolatileRandom {
		s.pool = s.pool[:0]
	}
	return &c.EvictionCandidate
}

// table returns the table that lists the candidates of the policy, and how many a database has.
func (s *evictionSearch) table(d *database) (table byte, keys int64) {
	if s.limit.Policy.Volatile() {
		return tableExpiry, d.expires
	}
	return tableRow, d.keys
}

// candidates returns how many keys there are to choose from.
func (s *evictionSearch) candidates() (total int64) {
	for i := range Databases {
		_, n := s.table(&s.ks.dbs[i])
		total += n
	}
	return total
}

// nextStored returns the next key in the order of the tables, or nil when all were visited once.
func (s *evictionSearch) nextStored() *scoredCandidate {
	total := s.candidates()
	for turns := 0; s.seen < total && turns <= Databases && s.err == nil; turns++ {
		if s.it != nil || s.open() {
			for c := s.candidate(); c != nil; c = s.candidate() {
				s.it.Next()
				s.seen++
				if c.Key != nil {
					return c
				}
			}
		}
		s.nextDatabase()
	}
	return nil
}

// open continues in the database of the cursor, where the cursor was. It returns false if there are no
// candidates.
func (s *evictionSearch) open() bool {
	d := &s.ks.dbs[s.cursor.db]
	table, keys := s.table(d)
	if keys == 0 {
		return false
	}
	lower := appendSpace(nil, table, d.space)
	upper := appendSpace(nil, table, d.space+1)
	if s.it, s.err = s.snapshot.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}); s.err != nil {
		return false
	}
	if s.cursor.key == nil && s.seen == 0 && table == tableRow {
		s.cursor.key = appendRowKey(nil, d.space, s.rand()%positionEnd, nil)
	}
	if bytes.HasPrefix(s.cursor.key, lower) {
		s.it.SeekGE(s.cursor.key)
	} else {
		s.it.First()
	}
	return true
}

// nextDatabase moves the cursor to the beginning of the next database.
func (s *evictionSearch) nextDatabase() {
	if s.it != nil {
		s.err = errors.Join(s.err, s.it.Close())
		s.it = nil
	}
	s.cursor.db, s.cursor.key = (s.cursor.db+1)%Databases, []byte{}
}

// close leaves the cursor at the present key.
func (s *evictionSearch) close() {
	if s.it == nil {
		return
	}
	if s.it.Valid() {
		s.cursor.key = bytes.Clone(s.it.Key())
	}
	s.err = errors.Join(s.err, s.it.Close())
}

// candidate returns the key at the iterator, or nil at the end.
func (s *evictionSearch) candidate() *scoredCandidate {
	if !s.it.Valid() {
		return nil
	}
	v := s.rowCandidate
	if s.limit.Policy.Volatile() {
		v = s.volatileCandidate
	}
	c := &scoredCandidate{EvictionCandidate: v()}
	if s.err != nil {
		return nil
	}
	c.score = s.score(s.ks.dbs[c.DB].space, c.Key)
	return c
}

func (s *evictionSearch) rowCandidate() EvictionCandidate {
	_, key, err := splitRowKey(s.it.Key())
	var b []byte
	if err == nil {
		b, err = s.it.ValueAndErr()
	}
	if err != nil {
		s.err = err
		return EvictionCandidate{}
	}
	return s.describe(s.cursor.db, key, b)
}

func (s *evictionSearch) volatileCandidate() EvictionCandidate {
	_, key, err := splitExpiryKey(s.it.Key())
	if err != nil {
		s.err = err
		return EvictionCandidate{}
	}
	return s.lookup(s.cursor.db, key)
}

// lookup reads the row of a key that the expiry table lists.
func (s *evictionSearch) lookup(db int, key []byte) EvictionCandidate {
	b, closer, err := s.snapshot.Get(appendEntryKey(nil, s.ks.dbs[db].space, keyHash(key), key))
	if err != nil {
		s.err = fmt.Errorf("key %q of the expiry table: %w", shorten(key), err)
		return EvictionCandidate{}
	}
	v := s.describe(db, key, b)
	s.err = errors.Join(s.err, closer.Close())
	return v
}

// describe returns the candidate for a key with this stored row. It has no Key if the key is gone, or Unfinished.
func (s *evictionSearch) describe(db int, key, stored []byte) EvictionCandidate {
	row, lacks, err := s.rowWithoutParts(db, key, stored)
	if err != nil {
		s.err = fmt.Errorf("key %q: %w", shorten(key), err)
		return EvictionCandidate{}
	}
	space := s.ks.dbs[db].space
	size := row.bytes(space, len(key)) + lacks
	s.m.mu.RLock()
	defer s.m.mu.RUnlock()
	if e := s.m.buffered(space, keyHash(key), key); e != nil { // the engine lacks its last change
		row, size = e.row, e.row.bytes(space, len(key))
	}
	if row.Kind == 0 || row.ExpireAt == 0 && s.limit.Policy.Volatile() {
		s.gone++
		return EvictionCandidate{DB: db}
	}
	if row.Kind == Unfinished {
		return EvictionCandidate{DB: db}
	}
	return EvictionCandidate{db, bytes.Clone(key), row.Version, size}
}

// rowWithoutParts decodes a stored row. If it is in parts, the value has only the first one, and lacks so many bytes.
func (s *evictionSearch) rowWithoutParts(db int, key, stored []byte) (row Row, lacks int64, err error) {
	if isInParts(stored) {
		first, closer, err := s.snapshot.Get(appendPartKey(nil, appendEntryKey(nil, s.ks.dbs[db].space, keyHash(key), key), 0))
		if err != nil {
			return row, 0, fmt.Errorf("part 0: %w", err)
		}
		defer closer.Close() // can only fail with the error of the search
		lacks = partsSize(stored) - int64(len(first))
		stored = bytes.Clone(first)
	}
	row, err = decodeRow(stored)
	return row, lacks, err
}

// score returns how urgently a key should be evicted.
func (s *evictionSearch) score(space uint32, key []byte) int64 {
	switch s.limit.Policy {
	case AllKeysRandom, VolatileRandom:
		return int64(s.rand() >> 1)
	}
	u, known := s.m.cache.usageOf(space, keyHash(key), key)
	switch {
	case !known:
		return math.MaxInt64
	case s.limit.Policy.LFU():
		return lfuMax - int64(u.Frequency)
	}
	return u.Idle
}

func (s *evictionSearch) rand() uint64 {
	s.random += golden
	return mix(s.random)
}

// expiringFirst chooses the keys that expire first.
func (s *evictionSearch) expiringFirst(wanted int64, limit int) (picked []EvictionCandidate) {
	var due []expiringKey
	for db := range Databases {
		due = append(due, s.firstExpiring(db, limit)...)
	}
	slices.SortStableFunc(due, func(a, b expiringKey) int { return cmp.Compare(a.at, b.at) })
	for i := range due {
		if len(picked) == limit || wanted <= 0 || s.err != nil {
			break
		}
		if v := s.lookup(due[i].db, due[i].key); v.Key != nil {
			picked = append(picked, v)
			wanted -= v.Bytes
		}
	}
	return picked
}

// firstExpiring returns the first keys in the expiry table of a database.
func (s *evictionSearch) firstExpiring(db, limit int) (due []expiringKey) {
	d := &s.ks.dbs[db]
	if d.expires == 0 || s.err != nil {
		return nil
	}
	it, err := s.snapshot.NewIter(s.from[db].options())
	if err != nil {
		s.err = err
		return nil
	}
	for ok := it.First(); ok && len(due) < limit; ok = it.Next() {
		at, key, err := splitExpiryKey(it.Key())
		if err != nil {
			s.err = err
			break
		}
		if !isInternal(key) { // there may be one for each hash
			due = append(due, expiringKey{at, db, bytes.Clone(key)})
		}
	}
	s.err = errors.Join(s.err, it.Close())
	return due
}
