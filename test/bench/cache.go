package main

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

const (
	cacheConns = 50
	cacheLimit = 100 << 20 // maxmemory
	itemBytes  = 900       // memory that an item takes on average
	overfull   = 8         // so many times more keys than fit
	expiring   = 100_000   // keys that expire together

	fsyncAlways      = "always"
	fsyncEverySecond = "everysec"
)

// caches is the state of the cache section.
type caches struct {
	*bench
	*systems
	limit    int    // maxmemory
	keys     uint64 // number of keys that clients ask for
	expiring int    // number of keys that expire together
	during   time.Duration

	// What a moment has changed. It lasts until the next measurement.
	moved, enlarged atomic.Bool
	others          load.CacheResult // of further clients
}

func newCaches(b *bench) *caches {
	limit := b.count(cacheLimit, 20<<20)
	return &caches{
		bench:    b,
		limit:    limit,
		keys:     uint64(limit) / itemBytes * overfull,
		expiring: b.count(expiring, 1000),
		during:   b.duration(15*time.Second, 2*time.Second),
	}
}

// cache compares the systems as caches that are too small for all keys, also at moments that are hard for caches.
func cache(b *bench, t *table) error {
	c := newCaches(b)
	program, err := c.fastestRedis()
	if err != nil {
		return err
	}
	version, err := redisVersion(b.ctx, program)
	if err != nil {
		return err
	}
	var included []int
	list := moments(b.fsync)
	samples := make([][systemCount][]cacheMetrics, len(list))
	measure := func(round int) (err error) {
		if c.systems, err = b.startSystems(program); err != nil {
			return err
		}
		defer c.close()
		if included, err = c.included(); err != nil {
			return err
		}
		for i, m := range list {
			for _, system := range included {
				figures, err := c.measure(m, system, uint64(round*len(list)+i))
				if err != nil {
					return fmt.Errorf("%s: %s: %w", m.name, systemNames[system], err)
				}
				samples[i][system] = append(samples[i][system], figures)
			}
		}
		return nil
	}
	for round := range b.rounds {
		if err := measure(round); err != nil {
			return err
		}
	}
	c.describe(t, version)
	for i, m := range list {
		t.moment(m, included, samples[i])
	}
	return nil
}

// fastestRedis returns that of the given servers which reaches the highest rate.
func (c *caches) fastestRedis() (fastest string, err error) {
	if len(c.servers) == 1 {
		return c.servers[0], nil
	}
	highest := 0.0
	for _, program := range c.servers {
		r, err := c.startRedis(program)
		if err != nil {
			return "", err
		}
		c.systems = &systems{redis: r}
		figures, err := c.measure(fullSpeed, onRedis, 0)
		c.close()
		if err != nil {
			return "", fmt.Errorf("%s: %w", program, err)
		}
		if figures[cacheCalls] > highest {
			fastest, highest = program, figures[cacheCalls]
		}
	}
	return fastest, nil
}

// configure changes a setting of a system.
func configure(addr, name, value string) error {
	_, err := nodetest.Do(addr, readyTimeout, "CONFIG", "SET", name, value)
	return err
}

// included returns the systems that have the chosen appendfsync.
func (c *caches) included() (list []int, err error) {
	for system := range systemCount {
		addr, err := c.addr(system)
		if err != nil {
			return nil, err
		}
		err = configure(addr, "appendfsync", c.fsync)
		// A new cluster takes a moment to agree that all nodes know the mode.
		for end := time.Now().Add(readyTimeout); errors.As(err, new(nodetest.ReplyError)) && time.Now().Before(end); {
			time.Sleep(retryPause)
			err = configure(addr, "appendfsync", c.fsync)
		}
		if system != onRedis && errors.As(err, new(nodetest.ReplyError)) {
			c.say("cache: %s left out: %v", systemNames[system], err)
			continue
		}
		if err != nil {
			return nil, err
		}
		list = append(list, system)
	}
	return list, nil
}

// prepare brings a system into the state in which a moment begins.
func (c *caches) prepare(m moment, addr string) error {
	c.moved.Store(false)
	c.enlarged.Store(false)
	c.others = load.CacheResult{}
	for _, setting := range [][2]string{
		{"appendfsync", c.fsync}, {"maxmemory", strconv.Itoa(c.limit)}, {"maxmemory-policy", "allkeys-lru"},
	} {
		if err := configure(addr, setting[0], setting[1]); err != nil {
			return fmt.Errorf("%s: %w", setting[0], err)
		}
	}
	if m.fill {
		if err := c.fillCache(addr); err != nil {
			return err
		}
	}
	if err := c.settle(); err != nil {
		return err
	}
	if m.prepare != nil {
		return m.prepare(c, addr)
	}
	return nil
}

// fillCache writes more than fits, the most popular keys last.
func (c *caches) fillCache(addr string) error {
	n := c.keys / overfull * 5 / 4
	result, err := load.Run(c.ctx, load.Load{
		Addr:     addr,
		Conns:    16,
		Depth:    32,
		Requests: int(n),
		Request:  func(dst []byte, i uint64) []byte { return load.ItemOf(n - 1 - i).AppendSet(dst) },
	})
	if err == nil {
		c.say("cache: filled with %s keys in %v", whole(n), result.Elapsed)
	}
	return err
}

// measure runs the load on a system while the moment happens.
func (c *caches) measure(m moment, system int, seed uint64) (f cacheMetrics, err error) {
	addr, err := c.addr(system)
	if err != nil {
		return f, err
	}
	if err := c.prepare(m, addr); err != nil {
		return f, err
	}
	processes, err := c.processes(system)
	if err != nil {
		return f, err
	}
	before, err := cpuTimes(processes)
	if err != nil {
		return f, err
	}
	result, err := c.run(m, addr, seed)
	if err != nil {
		return f, err
	}
	after, err := cpuTimes(processes)
	if err != nil {
		return f, err
	}
	f = metricsOf(result, c.others)
	for i := range after {
		column := cacheServer
		if i > 0 {
			column = cacheFollowers
		}
		f[column] += float64((after[i] - before[i]).Microseconds()) / float64(result.Calls+c.others.Calls)
	}
	c.say("cache: %s: %s: %s", m.name, systemNames[system], f)
	if failure := cmp.Or(result.Err, c.others.Err); failure != nil {
		c.say("cache: the first error was %v", failure)
	}
	return f, nil
}

func (c *caches) run(m moment, addr string, seed uint64) (load.CacheResult, error) {
	var result load.CacheResult
	var group errgroup.Group
	group.Go(func() (err error) {
		result, err = load.Cache{
			Addr:     addr,
			Conns:    cacheConns,
			Duration: c.during,
			Rate:     m.rate,
			Items:    c.items(seed),
		}.Run(c.ctx)
		return err
	})
	if m.happen != nil {
		time.Sleep(c.during / 4)
		group.Go(func() error { return m.happen(c, addr) })
	}
	err := group.Wait()
	return result, err
}
