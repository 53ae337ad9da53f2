package behaviour

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

var evictionCases = []featureCase{
	fullCacheTakesWrites("allkeys-lru"), fullCacheTakesWrites("allkeys-lfu"), fullCacheTakesWrites("allkeys-random"),
	fullCacheTakesWrites("volatile-lru"), fullCacheTakesWrites("volatile-ttl"), {"noeviction", fullStoreRefusesWrites},
	hotKeysStay("allkeys-lru"), hotKeysStay("allkeys-lfu"),
}

// The limit of the data set in these tests, and how many values of fillSlots it takes to reach it.
const cacheLimit, cacheValues = 400_000, 100

// fillSlots writes keys of many slots in short pipelines. The options are those of SET.
func fillSlots(c *client, count int, key func(i int) string, options ...string) {
	c.t.Helper()
	value := strings.Repeat("v", cacheLimit/cacheValues)
	var calls [][]string
	for i := range count {
		calls = append(calls, append([]string{"SET", key(i), value}, options...))
	}
	for pipeline := range slices.Chunk(calls, 10) {
		c.mustAll(pipeline...)
	}
}

// numberedKeys returns a function that names keys in many slots.
func (d *deployment) numberedKeys(name string) func(i int) string {
	return func(i int) string { return d.keyInSlot(i, fmt.Sprint(name, i)) }
}

func fullCacheTakesWrites(policy string) featureCase {
	return featureCase{policy, func(t *testing.T, d *deployment) {
		d.configure(t, "maxmemory", fmt.Sprint(cacheLimit), "maxmemory-policy", policy)
		defer d.configure(t, "maxmemory", "0")
		c := d.dial(t, 0)
		c.must("SET", d.key("lasting"), "1")
		for i := range 3 {
			fillSlots(d.dial(t, i), cacheValues, d.numberedKeys(fmt.Sprint("cached", i, ":")), "EX", "10000")
		}
		left := 0
		nodetest.Eventually(t, "the keys are within the limit", func() bool {
			left = len(c.must("KEYS", "*cached*").([]any))
			return left <= cacheValues
		})
		if left < cacheValues/2 {
			t.Errorf("%d keys are left, but %d would fit", left, cacheValues)
		}
		if strings.HasPrefix(policy, "volatile") {
			c.want(1, "GET", d.key("lasting"))
		}
	}}
}

// hotKeysStay reads keys alone, and others between the writes of a pipeline, which the log executes at only one node.
func hotKeysStay(policy string) featureCase {
	return featureCase{"hot keys under " + policy, func(t *testing.T, d *deployment) {
		d.betweenMoves(func() { // a move may leave only the hot keys to choose from
			d.configure(t, "maxmemory", fmt.Sprint(cacheLimit), "maxmemory-policy", policy)
			defer d.configure(t, "maxmemory", "0")
			c := d.dial(t, 0)
			c.must("MSET", d.key("alone"), "1", d.key("between"), "1")
			write := []string{"SET", d.key("written"), "1"}
			for round := range 20 {
				c.want(1, "GET", d.key("alone"))
				c.mustAll(write, []string{"GET", d.key("between")}, write)
				time.Sleep(100 * time.Millisecond) // the resolution of idle times
				fillSlots(c, cacheValues/10, d.numberedKeys(fmt.Sprint("cold", round, ":")))
			}
			c.want(2, "EXISTS", d.key("alone"), d.key("between"))
		})
	}}
}

func TestInfoHasThePolicyOfTheDatabase(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		c := d.dial(t, 0)
		for db, policy := range []string{"noeviction", "allkeys-lru", "noeviction"} {
			c.must("SELECT", fmt.Sprint(db))
			nodetest.Eventually(t, "INFO has the limit of the data set, and "+policy, func() bool {
				info := fmt.Sprint(c.must("INFO", "memory"))
				return strings.Contains(info, "maxmemory_human:0B\r\nmaxmemory_policy:"+policy)
			})
		}
	}, withFlags("--db1-maxmemory=1mb", "--db1-maxmemory-policy=allkeys-lru"),
		except("they have only database 0", shapeSharded, shapeRouted, shapeMoving))
}

func fullStoreRefusesWrites(t *testing.T, d *deployment) {
	a, b, c := d.trio(t)
	key := d.numberedKeys("kept")
	fillSlots(a, cacheValues+1, key)
	d.betweenMoves(func() { // no shard would take the slots
		d.configure(t, "maxmemory", fmt.Sprint(cacheLimit), "maxmemory-policy", "noeviction")
		defer d.configure(t, "maxmemory", "0")
		b.wantError("OOM", "SET", d.key("more"), "1")
		c.wantError("OOM", "EVAL", "return redis.call('set', KEYS[1], 1)", "1", d.key("more"))
		c.want(cacheValues+1, "DBSIZE")
		d.deleteKeys(t)
		b.want(0, "DBSIZE")
		b.want("OK", "SET", d.key("more"), "1")
		b.want(1, "DEL", d.key("more"))
	})
}
