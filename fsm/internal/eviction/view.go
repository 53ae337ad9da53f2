package eviction

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/expiry"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
	"redoubt/internal/datatype"
)

// view is the state that a search reads: a Pebble snapshot plus the live cache and write buffers. The writer runs
// concurrently with the search.
type view struct {
	Source
	scope
	cache    *cache.Cache
	snapshot *store.Snapshot
	written  bool   // the engine has all rows
	writes   uint64 // Store.Writes before the snapshot was taken
	ks       *keyspace.State
	samples  int64            // for each eviction
	from     expiry.Cursors   // for VolatileTTL, if the buffers were written
	rows     *pebble.Iterator // for find; nil: not opened yet
	err      error
}

// newView returns the current state. If written is set, it first writes the buffers to the engine.
func newView(src Source, of scope, written bool) (*view, error) {
	v := &view{Source: src, scope: of, cache: src.Store.Cache(), written: written}
	open := func() {
		v.writes = src.Store.Writes()
		v.snapshot = src.Store.NewSnapshot()
		v.ks = &v.snapshot.Keyspace
		v.samples = v.ks.Settings.Limit.OrDefault().Samples
	}
	if written {
		if v.policy == keyspace.VolatileTTL {
			defer func() { v.from, v.err = src.Bounds.Tighten(src.Store) }()
		}
		return v, src.Store.WhileWritten(open)
	}
	src.Store.RLock()
	defer src.Store.RUnlock()
	open()
	return v, nil
}

// close returns the first error of the view.
func (v *view) close() error {
	if v.rows != nil {
		v.err = errors.Join(v.err, v.rows.Close())
	}
	v.snapshot.Release()
	return v.err
}

// covers reports whether a database is in the scope, and still has its policy.
func (v *view) covers(db int) bool { return v.dbs.Has(db) && v.ks.PolicyOf(db) == v.policy }

// includes reports whether a key from one of the scope's databases is in scope.
func (v *view) includes(key []byte) bool {
	return !v.prefixed || v.ks.Placement().Spreads(v.ks.SpreadDB(), key)
}

// storedKey describes the stored key that a sample refers to.
type storedKey struct {
	Candidate
	space     uint32
	hash      uint64
	expireAt  int64
	evictable bool // the key exists, and the policy may evict it
}

// find returns the key that a sample stands for.
func (v *view) find(c sample) storedKey {
	db := v.ks.NumberOf(c.space)
	if db < 0 || v.err != nil || !v.covers(db) ||
		!v.ks.Placement().HasHomeKeys(db) && v.ks.Ownership().Freezes(c.slot) {
		return storedKey{}
	}
	key, info, found := v.Store.Identify(c.space, c.hash)
	if !found {
		key, info = v.identifyInEngine(c)
	}
	evictable := info.Exists && !info.System && (info.ExpireAt != 0 || !v.policy.Volatile()) && v.includes(key)
	if !evictable && v.Store.Writes() == v.writes { // otherwise the row may have left the buffers after the snapshot
		v.cache.Forget(c.id())
	}
	if v.err != nil || !evictable || v.ks.Freezes(db, key) {
		return storedKey{}
	}
	return storedKey{Candidate{db, key, info.Version, info.Bytes}, c.space, c.hash, info.ExpireAt, true}
}

// identifyInEngine returns the key of a sample, or nil, and the info of its row without the sum.
func (v *view) identifyInEngine(c sample) (key []byte, info layout.RowInfo) {
	if v.rows == nil {
		v.rows, v.err = v.snapshot.Engine.NewIter(nil)
		if v.err != nil {
			return nil, info
		}
	}
	v.Store.NoteSeek(0)
	prefix := layout.AppendRowKey(nil, c.space, layout.PositionIn(c.slot, c.hash), nil)
	for ok := v.rows.SeekGE(prefix); ok && bytes.HasPrefix(v.rows.Key(), prefix); ok = v.rows.Next() {
		key = v.rows.Key()[len(prefix):]
		if layout.KeyHash(key) != c.hash {
			continue
		}
		var row datatype.Row
		missing := int64(0) // of a value in parts
		stored, err := v.rows.ValueAndErr()
		if err == nil && layout.IsInParts(stored) {
			row, err = layout.Beginning(v.snapshot.Engine, v.rows.Key(), stored)
			missing = layout.WholeSize(stored) - int64(row.EncodedSize())
		} else if err == nil {
			row, err = layout.DecodeRow(stored)
		}
		if err != nil {
			v.err = fmt.Errorf("key %q: %w", layout.Shorten(key), err)
		}
		info.Describe(c.space, len(key), &row, 0)
		info.Bytes += missing
		key = bytes.Clone(key)
		if len(key) > layout.KeyBytesMax { // the iterator would keep its copies of the name
			v.err = errors.Join(v.err, v.rows.Close())
			v.rows = nil
		}
		return key, info
	}
	v.err = v.rows.Error()
	return nil, info
}
