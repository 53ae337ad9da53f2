package fsm

import (
	"fmt"
	"testing"

	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/cluster/gate"
)

// limitedKeys keys of limitedKeyBytes each are in each of the first three databases of withLimits.
const limitedKeys, limitedKeyBytes = 200, 109

// withLimits returns a machine whose first databases have limits of their own, and keys with an expiry time.
func withLimits(t *testing.T, cacheBytes int64, shared Limit, own ...keyspace.DatabaseLimit) *txnMachine {
	t.Helper()
	tm := newTxnMachine(t, cacheBytes)
	tm.do(func(tx *Txn) {
		s := Settings{Limit: shared, Packing: DefaultPacking, Version: gate.DatabaseLimits}
		s.Limit.Samples = DefaultLimit.Samples
		for db, limit := range own {
			s.Limits.Set(db, limit)
		}
		tx.SetSettings(s)
		for i := range 3 * limitedKeys {
			tx.Use(i % 3)
			tx.Put(fmt.Appendf(nil, "k%03d", i), Row{Kind: String, Value: make([]byte, 50), ExpireAt: 1 << 50})
		}
	})
	return tm
}

func ownLimit(keys int64, p Policy) keyspace.DatabaseLimit {
	return keyspace.DatabaseLimit{MaxMemory: keys * limitedKeyBytes, Policy: p, HasPolicy: true}
}

func TestDatabasesEvictByTheirLimits(t *testing.T) {
	type limits = []keyspace.DatabaseLimit
	for p := AllKeysLRU; p <= VolatileTTL; p++ {
		for name, test := range map[string]struct {
			shared Limit
			own    limits
			want   [3]int64
		}{
			"own limits": {
				own:  limits{ownLimit(10, NoEviction), ownLimit(50, p), ownLimit(150, AllKeysLFU)},
				want: [3]int64{200, 50, 150},
			},
			"the excess of one database": {
				shared: Limit{MaxMemory: 450 * limitedKeyBytes, Policy: p},
				own:    limits{{}, {MaxMemory: 50 * limitedKeyBytes}},
				want:   [3]int64{200, 50, 200},
			},
			"one database is spared": {
				shared: Limit{MaxMemory: 1, Policy: p},
				own:    limits{ownLimit(0, NoEviction), ownLimit(0, AllKeysRandom)},
				want:   [3]int64{200, 0, 0},
			},
			"one database gives way": {
				shared: Limit{MaxMemory: 420 * limitedKeyBytes},
				own:    limits{{}, ownLimit(100, p)},
				want:   [3]int64{200, 20, 200},
			},
		} {
			for _, cacheBytes := range []int64{0, 4 << 20} {
				tm := withLimits(t, cacheBytes, test.shared, test.own...)
				var cursor EvictionCursor
				for i := 0; i < 100 && tm.m.Memory().Excess > 0; i++ {
					tm.evict(&cursor, tm.m.Memory().Excess, 64)
				}
				st := tm.m.Stats()
				for db, want := range test.want {
					if use := st.Use[db]; st.DB[db].Keys != want || use.Evicted != uint64(limitedKeys-want) {
						t.Errorf("%s, %s, cache of %d: database %d has %d keys, want %d: %+v",
							name, p, cacheBytes, db, st.DB[db].Keys, want, use)
					}
				}
			}
		}
	}
}

// TestLogSparesProtectedDatabase evicts a key that may have been chosen under an earlier policy.
func TestLogSparesProtectedDatabase(t *testing.T) {
	tm := withLimits(t, 1<<20, Limit{MaxMemory: 1, Policy: AllKeysLRU}, ownLimit(0, NoEviction))
	tm.do(func(tx *Txn) {
		key := []byte("k000")
		tx.Evict(key, tx.Peek(key).Version)
		if tx.Peek(key) == nil {
			t.Error("the key was evicted")
		}
	})
}

func TestHiddenRowsCauseNoEviction(t *testing.T) {
	tm := withLimits(t, 1<<20, Limit{MaxMemory: 500 * limitedKeyBytes, Policy: AllKeysLRU}, ownLimit(100, AllKeysLRU))
	tm.do(func(tx *Txn) {
		tx.SetOwnership(&Ownership{})
		tx.SetHidden(Size{Rows: limitedKeys, Expires: limitedKeys, Bytes: limitedKeys * limitedKeyBytes})
	})
	if excess := tm.m.Memory().Excess; excess != 0 {
		t.Errorf("%d bytes are to be evicted", excess)
	}
}

func TestRoomForArrivingKeys(t *testing.T) {
	for _, test := range []struct {
		own            keyspace.DatabaseLimit
		keys           int64
		expiring, want bool
	}{
		{own: ownLimit(250, NoEviction), keys: 50, want: true},
		{own: ownLimit(250, NoEviction), keys: 51, expiring: true},
		{own: ownLimit(0, NoEviction), keys: 101},
		{own: ownLimit(200, AllKeysLRU), keys: 1000, want: true},
		{own: ownLimit(200, VolatileLRU), keys: 1000, expiring: true, want: true},
		{own: ownLimit(200, VolatileLRU), keys: 200, want: true},
		{own: ownLimit(200, VolatileLRU), keys: 201},
	} {
		withLimits(t, 1<<20, Limit{MaxMemory: 700 * limitedKeyBytes}, test.own).do(func(tx *Txn) {
			if got := tx.HasRoomFor(test.keys*limitedKeyBytes, test.expiring); got != test.want {
				t.Errorf("%+v: got %v", test, got)
			}
		})
	}
}
