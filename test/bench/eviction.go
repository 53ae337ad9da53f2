package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

const (
	evictionKeys  = 24_000 // that fit into maxmemory
	evictionValue = 3500   // bytes
	// evictionCalls is how many calls a measurement has for each key that fits. The first half fills the cache.
	evictionCalls = 10
	evictionBatch = 300 // calls in a pipeline
	// evictionLeast is the shortest time for a measurement. Redis tells the uses of keys apart by whole seconds.
	evictionLeast = 12 * time.Second
	// evictionGroup is how many items with neighbouring numbers have the same kind of name, database and time to live.
	evictionGroup = 500
	// constantKeys is how many keys are used in every pipeline.
	constantKeys = 30
	// hitsBehind is by how many points a node's hit rate may be lower than Redis's.
	hitsBehind = 2
)

var (
	evictionPolicies = []string{
		"allkeys-lru", "volatile-lru", "allkeys-lfu", "volatile-lfu", "allkeys-random", "volatile-random",
		"volatile-ttl",
	}
	evictionRatios = []int{4, 40} // of maxmemory to a node's cache
)

// demand chooses the items that an application asks for, if so many keys fit into its cache.
type demand struct {
	name  string
	items func(keys int) func() uint64
}

var demands = []demand{
	{"Zipf", func(keys int) func() uint64 { return load.Zipf(uint64(keys)*overfull, 1) }},
	{"moving", func(keys int) func() uint64 {
		random, calls := rand.New(rand.NewPCG(1, 2)), 0
		return func() uint64 {
			calls++
			return uint64(calls/5 + random.IntN(keys/2))
		}
	}},
}

// hits is the result of one measurement.
type hits struct {
	percent float64
	lost    int // how often a key in constant use was missing
	keys    int // in the end
}

// eviction compares the hit rates of a node whose data are larger than its cache with those of Redis.
func eviction(b *bench, t *table) error {
	keys := b.count(evictionKeys, 12_000) // the smallest cache is a fortieth of these
	version, err := redisVersion(b.ctx, b.servers[0])
	if err != nil {
		return err
	}
	t.title = "Hit rates in percent"
	t.note = fmt.Sprintf("A call is a STRLEN and, if the key is missing, a SET of %s bytes. Each system has a "+
		"maxmemory for %s keys, and the same %s calls, of which the second half counts. Zipf's law chooses among %d "+
		"times as many keys; the moving set has half as many, and gains a key with every fifth call. Keys come in "+
		"four kinds: with one tag, in another database, with a shorter time to live, and plain. In parentheses: "+
		"how often one of %d keys that are read all the time was missing. Redis is %s.",
		whole(evictionValue), whole(keys), whole(evictionCalls*keys), overfull, constantKeys, version)
	t.head = []string{"", "", "Redis"}
	for _, ratio := range evictionRatios {
		t.head = append(t.head, fmt.Sprintf("%d times the cache", ratio))
	}
	t.head = append(t.head, "keys in the end", "mark")
	for _, policy := range evictionPolicies {
		for _, d := range demands {
			results, err := b.measureHits(policy, d, keys)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", policy, d.name, err)
			}
			b.say("eviction: %s, %s: %+v", policy, d.name, results)
			t.hits(policy, d.name, results)
		}
	}
	return nil
}

// hits adds a row with the results of Redis and of the nodes.
func (t *table) hits(policy, demand string, results []hits) {
	cells := []string{policy, demand}
	behind := 0.0
	lost := 0
	fewest := results[0].keys
	most := 0
	for _, r := range results {
		cells = append(cells, fmt.Sprintf("%s (%s)", fixed(r.percent, 1), whole(r.lost)))
		fewest = min(fewest, r.keys)
		most = max(most, r.keys)
		behind, lost = max(behind, results[0].percent-r.percent), max(lost, r.lost-results[0].lost)
	}
	what := "eviction: " + policy + ", " + demand
	marks := "points behind " + t.check(what+", points behind", behind, atMost(hitsBehind))
	if strings.HasSuffix(policy, "lru") || strings.HasSuffix(policy, "lfu") {
		marks += ", more lost " + t.check(what+", more keys lost", float64(lost), atMost(0))
	}
	t.row(append(cells, whole(fewest)+" to "+whole(most), marks)...)
}

// measureHits makes the same calls of Redis and of a node for each ratio, in step, so that keys age equally on all.
func (b *bench) measureHits(policy string, d demand, keys int) ([]hits, error) {
	r, err := b.startRedis(b.servers[0])
	if err != nil {
		return nil, err
	}
	defer r.close()
	if err := configure(r.addr, "appendonly", "no"); err != nil { // its buffers would count as memory
		return nil, err
	}
	addrs := []string{r.addr}
	for _, ratio := range evictionRatios {
		c, err := b.startCluster(1, "--cache-bytes", strconv.Itoa(keys*evictionValue/ratio))
		if err != nil {
			return nil, err
		}
		defer c.close()
		addrs = append(addrs, c.nodes[0].addr)
	}
	var users []*cacheUser
	for _, addr := range addrs {
		conn, err := nodetest.Dial(addr)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		u := &cacheUser{conn: conn}
		if err := u.limit(policy, keys); err != nil {
			return nil, err
		}
		users = append(users, u)
	}
	return useCaches(users, d.items(keys), evictionCalls*keys/evictionBatch)
}

// useCaches sends pipelines to all users, and counts the hits of the second half.
func useCaches(users []*cacheUser, next func() uint64, pipelines int) ([]hits, error) {
	results := make([]hits, len(users))
	items := make([]uint64, evictionBatch)
	constant := make([]uint64, constantKeys)
	for i := range constant {
		constant[i] = 1e9 + uint64(i)*evictionGroup
	}
	begun := time.Now()
	for p := range pipelines {
		for i := range items {
			items[i] = next()
		}
		var group errgroup.Group
		for i, u := range users {
			group.Go(func() error {
				missing, err1 := u.use(items)
				lost, err2 := u.use(constant)
				if p >= pipelines/2 {
					results[i].percent += 100 * float64(len(items)-missing) /
						float64(len(items)*(pipelines-pipelines/2))
					results[i].lost += lost
				}
				return errors.Join(err1, err2)
			})
		}
		if err := group.Wait(); err != nil {
			return nil, err
		}
		time.Sleep(time.Until(begun.Add(evictionLeast * time.Duration(p) / time.Duration(pipelines))))
	}
	for i, u := range users {
		sizes, err := u.pipeline([][]string{{"SELECT", "0"}, {"DBSIZE"}, {"SELECT", "1"}, {"DBSIZE"}})
		if err != nil {
			return nil, err
		}
		results[i].keys = sizes[1].(int) + sizes[3].(int)
	}
	return results, nil
}

// cacheUser uses a system as an application uses a cache.
type cacheUser struct{ conn *nodetest.Conn }

// placeOf returns the database, the name and the seconds to live of an item. All names have the same length.
func placeOf(item uint64) (db, key, ttl string) {
	switch item / evictionGroup % 4 {
	case 0:
		return "0", fmt.Sprintf("{jobs}:%010d", item), "20000"
	case 1:
		return "1", fmt.Sprintf("counts:%010d", item), "40000"
	case 2:
		return "0", fmt.Sprintf("visits:%010d", item), "10000"
	}
	return "0", fmt.Sprintf("frames:%010d", item), "20000"
}

// limit finds out from a sample how much memory so many keys take, makes that the maxmemory, and leaves the system
// empty.
func (u *cacheUser) limit(policy string, keys int) error {
	const sample = 4 * evictionBatch
	var used [2]int64 // with one sample, and with two
	items := make([]uint64, evictionBatch)
	for first := 0; first < 2*sample; first += len(items) {
		for i := range items {
			items[i] = uint64(first + i)
		}
		_, err1 := u.use(items)
		reply, err2 := u.conn.Do("INFO", "memory")
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		used[first/sample] = procField(fmt.Sprint(reply), "used_memory:")
	}
	limit := used[0] + (used[1]-used[0])*int64(keys-sample)/sample
	_, err := u.pipeline([][]string{
		{"FLUSHALL"}, {"CONFIG", "SET", "maxmemory", fmt.Sprint(limit), "maxmemory-policy", policy},
	})
	return err
}

// use reads items, writes those that are missing, and returns how many these were.
func (u *cacheUser) use(items []uint64) (missing int, err error) {
	for _, db := range []string{"0", "1"} {
		gets := [][]string{{"SELECT", db}}
		sets := [][]string(nil)
		ttls := []string{""}
		for _, item := range items {
			if in, key, ttl := placeOf(item); in == db {
				gets = append(gets, []string{"STRLEN", key})
				ttls = append(ttls, ttl)
			}
		}
		replies, err := u.pipeline(gets)
		if err != nil {
			return 0, err
		}
		for i, reply := range replies {
			if reply == 0 {
				sets = append(sets, []string{"SET", gets[i][1], evictionText, "EX", ttls[i]})
			}
		}
		if _, err := u.pipeline(sets); err != nil {
			return 0, err
		}
		missing += len(sets)
	}
	return missing, nil
}

var evictionText = strings.Repeat("v", evictionValue)

func (u *cacheUser) pipeline(calls [][]string) (replies []any, err error) {
	var request []byte
	for _, args := range calls {
		request = append(request, nodetest.Command(args...)...)
	}
	if _, err := u.conn.Write(request); err != nil {
		return nil, err
	}
	for range calls {
		reply, err := u.conn.Receive()
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}
