package fsm

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/test/tier"
)

// cacheUser drives a machine as an application uses a cache, and evicts as the leader does. The keys lie together in
// each way that the engine has: by database, by tag and by expiry time.
type cacheUser struct {
	*txnMachine
	cursor EvictionCursor
	now    int64 // in milliseconds
}

const (
	userKeys     = 4000 // that fit
	userRowBytes = 300
	userBatch    = 100 // calls in an entry, which takes a tick
	userGroup    = 250 // neighbours by number that lie together
)

func newCacheUser(t *testing.T, policy Policy, ratio, historyBytes int64) *cacheUser {
	tm := newTxnMachine(t, 0)
	tm.o.FS = vfs.NewMem()
	tm.o.CacheBytes = userKeys * userRowBytes / ratio
	tm.o.RowInfoBytes = historyBytes
	tm.o.BufferBytes = 1 << 20
	tm.o.MemTableBytes = 8 << 20
	tm.o.BlockCacheBytes = 32 << 20
	tm.reopen()
	limit := DefaultLimit
	limit.MaxMemory, limit.Policy = userKeys*userRowBytes, policy
	tm.do(func(tx *Txn) { tx.SetSettings(Settings{Limit: limit, Packing: DefaultPacking}) })
	return &cacheUser{txnMachine: tm}
}

func itemKey(item int) (db int, key []byte, ttl int64) {
	switch group := item / userGroup; group % 4 {
	case 0:
		return 0, fmt.Appendf(nil, "{jobs}:%08d", item), 1 << 30
	case 1:
		return 1, fmt.Appendf(nil, "counts:%08d", item), 1 << 31
	case 2:
		return 0, fmt.Appendf(nil, "visits:%08d", item), 1 << 29
	}
	return 0, fmt.Appendf(nil, "pages::%08d", item), 1 << 30
}

// use looks up items, stores those that are missing, and evicts. It returns how many were there.
func (u *cacheUser) use(items []int) (hits int) {
	u.now += usageTick
	u.m.SetClock(u.now)
	u.doAt(u.now, func(tx *Txn) {
		for _, item := range items {
			db, key, ttl := itemKey(item)
			tx.Use(db)
			if tx.Lookup(key) != nil {
				hits++
				continue
			}
			row := Row{Kind: String, ExpireAt: u.now + ttl}
			row.Value = make([]byte, userRowBytes-layout.DataBytes(&row, 0, len(key)))
			tx.PutShared(key, row)
		}
	})
	for m := u.m.Memory(); m.Over(); m = u.m.Memory() {
		if len(u.evict(&u.cursor, m.DataBytes-m.MaxMemory, 512)) == 0 {
			u.t.Fatal("there is nothing to evict")
		}
	}
	return hits
}

// redisModel evicts as Redis does with its default settings: five random keys join a pool of 16 for each eviction.
type redisModel struct {
	policy Policy
	rand   *rand.Rand
	now    int64
	items  map[int]*redisItem
	list   []int
	pool   []redisSample // by ascending score
}

type redisItem struct {
	expireAt, lastUse, frequency int64
	place                        int // in list
}

// touch counts a use with Redis's logarithmic counter. The tests end before the counter decays.
func (r *redisModel) touch(e *redisItem) {
	if e.lastUse != 0 && r.rand.Int64N(e.frequency*DefaultLimit.LogFactor+1) == 0 {
		e.frequency++
	}
	e.lastUse = r.now
}

type redisSample struct {
	item  int
	score int64
}

func (r *redisModel) use(items []int) (hits int) {
	r.now += usageTick
	for _, item := range items {
		if r.items[item] != nil {
			hits++
		} else {
			_, _, ttl := itemKey(item)
			r.items[item], r.list = &redisItem{expireAt: r.now + ttl, place: len(r.list)}, append(r.list, item)
		}
		r.touch(r.items[item])
	}
	for len(r.list) > userKeys {
		victim := r.choose()
		if e, last := r.items[victim], r.list[len(r.list)-1]; e != nil {
			r.list[e.place], r.items[last].place = last, e.place
			r.list = r.list[:len(r.list)-1]
			delete(r.items, victim)
		}
	}
	return hits
}

func (r *redisModel) choose() (item int) {
	for range DefaultLimit.Samples {
		c := redisSample{item: r.list[r.rand.IntN(len(r.list))]}
		switch e := r.items[c.item]; {
		case r.policy == AllKeysRandom || r.policy == VolatileRandom:
			return c.item
		case r.policy == VolatileTTL:
			c.score = -e.expireAt
		case r.policy.LFU():
			c.score = -e.frequency
		default:
			c.score = -e.lastUse
		}
		at, _ := slices.BinarySearchFunc(r.pool, c, func(a, b redisSample) int { return cmp.Compare(a.score, b.score) })
		r.pool = slices.Insert(r.pool, at, c)
		r.pool = r.pool[max(len(r.pool)-16, 0):]
	}
	item, r.pool = r.pool[len(r.pool)-1].item, r.pool[:len(r.pool)-1]
	return item
}

// demands return the item that call i asks for.
var demands = map[string]func(r *rand.Rand, i int) int{
	"Zipf":   func(r *rand.Rand, _ int) int { return int(math.Pow(8*userKeys, r.Float64())) - 1 },
	"moving": func(r *rand.Rand, i int) int { return i/5 + r.IntN(userKeys/2) },
}

// TestHitRates holds the hit rate of each policy against that of Redis's algorithm, with much more data than cache, and
// with the smallest history, which has room for half of the keys.
func TestHitRates(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	const calls = 12 * userKeys
	for _, test := range []struct {
		policy         Policy
		ratio, history int64
	}{
		{AllKeysLRU, 4, 1 << 20}, {VolatileLRU, 40, 1 << 20}, {AllKeysLRU, 40, 0}, {AllKeysLFU, 40, 1 << 20},
		{VolatileLFU, 4, 0},
		{AllKeysRandom, 40, 1 << 20}, {VolatileRandom, 40, 0}, {VolatileTTL, 40, 1 << 20},
	} {
		for name, demand := range demands {
			t.Run(fmt.Sprintf("%v/%d times the cache/history of %d/%s", test.policy, test.ratio, test.history, name),
				func(t *testing.T) {
					t.Parallel()
					r := rand.New(rand.NewPCG(1, 2))
					u := newCacheUser(t, test.policy, test.ratio, test.history)
					redis := &redisModel{
						policy: test.policy,
						rand:   rand.New(rand.NewPCG(3, 4)),
						items:  map[int]*redisItem{},
					}
					var here, there float64
					for i, items := 0, make([]int, userBatch); i < calls; i += userBatch {
						for j := range items {
							items[j] = demand(r, i+j)
						}
						if a, b := u.use(items), redis.use(items); i >= calls/2 {
							here, there = here+200*float64(a)/calls, there+200*float64(b)/calls
						}
					}
					t.Logf("%.1f %% hits, Redis has %.1f %%", here, there)
					if here < there-2 {
						t.Fail()
					}
				})
		}
	}
}

// TestKeysInUseStay uses a fifth of the keys all the time, while others replace each other. The hot keys lie together,
// and the cache has no room for them.
func TestKeysInUseStay(t *testing.T) {
	tier.E2E(t)
	for _, policy := range []Policy{AllKeysLRU, AllKeysLFU, VolatileLRU, VolatileLFU} {
		t.Run(policy.String(), func(t *testing.T) {
			t.Parallel()
			u := newCacheUser(t, policy, 40, 1<<20)
			hot, cold := make([]int, 3*userGroup), make([]int, userGroup)
			for i := range hot {
				hot[i] = i
			}
			u.use(hot)
			for turn := range 3 * userKeys / userGroup {
				if hits := u.use(hot); hits < len(hot) {
					t.Fatalf("%d hot keys were evicted in turn %d", len(hot)-hits, turn)
				}
				for i := range cold {
					cold[i] = (4*turn+3)*userGroup + i
				}
				u.use(cold)
			}
		})
	}
}
