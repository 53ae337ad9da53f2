package workload

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	cacheKeys      = 24
	cacheCapacity  = 12            // values
	cacheValueSize = 600 * idWidth // too long for the smallest --cache-bytes, so only some nodes cache victims
)

// cache overfills database 1. If eviction took keys of other databases, their workloads would report lost writes.
type cache struct {
	freshness
}

func newCache() *workload {
	e := &cache{}
	return &workload{
		record: record{name: "cache"},
		rate:   0.8,
		goals:  []string{"write", "hit"},
		roles:  slices.Repeat([]role{{greet: selectCache, step: e.step}}, 2),
		setup:  e.setup,
		finish: e.finish,
	}
}

func selectCache(c *client) bool { return c.do("SELECT", "1").done() }

// cacheKey returns a home key, since the prefix spreads only in database 0.
func cacheKey(i int) string { return fmt.Sprint(SpreadPrefix, "page:", i) }

func cacheValue(c *client) string { return strings.Repeat(c.env.unique(), cacheValueSize/idWidth) }

func (e *cache) setup(c *client) error {
	c.role.greet = selectCache
	policy := pick(c.random, "allkeys-lru", "allkeys-lfu", "allkeys-random")
	limit := strconv.Itoa(cacheCapacity * cacheValueSize)
	if _, err := c.insist("CONFIG", "SET", "db1-maxmemory", limit, "db1-maxmemory-policy", policy); err != nil {
		return err
	}
	args := command("MSET")
	for i := range cacheCapacity + 1 {
		args = append(args, cacheKey(i), cacheValue(c))
	}
	k, err := c.insist(args...)
	if err != nil {
		return err
	}
	for pair := range slices.Chunk(args[1:], 2) {
		e.writes.add(version{call: k, key: pair[0], value: pair[1]})
	}
	return nil
}

func (e *cache) step(c *client) {
	key := cacheKey(c.burst.IntN(cacheKeys))
	if !e.get(c, key) || c.oneIn(2) {
		e.set(c, key, cacheValue(c))
		e.get(c, key)
	}
}

func (e *cache) get(c *client, key string) (hit bool) {
	k := c.do("GET", key)
	hit = k.done() && !k.reply.null()
	if hit {
		e.noteGet(k, 0)
	}
	c.reach("hit", hit)
	return hit
}

func (e *cache) finish(c *client) error {
	c.role.greet = selectCache
	for deadline := time.Now().Add(patience()); ; time.Sleep(Beat) {
		size, err := c.insist("DBSIZE")
		switch {
		case err != nil:
			return err
		case size.reply.number() < cacheCapacity/3:
			return violation("the cache has evicted far too much", size)
		case size.reply.number() <= cacheCapacity:
			return e.check()
		case time.Now().After(deadline):
			return violation("the cache stays above its limit", size)
		}
	}
}
