package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

const (
	routedShards   = 4
	routedConns    = 12 * routedShards
	routedDepth    = 32
	saturatedConns = 200 * routedShards
)

// routedMetric is a row of the section routing.
type routedMetric struct {
	name     string
	measure  func(*sharded) (float64, error)
	mark     mark         // for the ratio of four shards to one
	absolute bool         // the mark is for the worst value of four shards instead
	queue    bool         // the comparison is with a node without sharding
	limited  bool         // from here on, --shard-cores holds
	values   [2][]float64 // of one shard and of four, by round
}

func (b *bench) routedKeys() int { return b.count(100_000, 2000) }

func (b *bench) routedMetrics() []routedMetric {
	keys := load.Random(uint64(b.routedKeys()))
	set, get := load.Set(keys, valueBytes), load.Get(keys)
	cost := func(request load.Request, depth int) func(*sharded) (float64, error) {
		return func(s *sharded) (float64, error) { return s.costOf(request, depth) }
	}
	jobRate := func(nodes int) func(*sharded) (float64, error) {
		return func(s *sharded) (float64, error) {
			addrs := s.addrs()[:min(nodes, len(s.shards))]
			result, err := b.runQueue(addrs, load.Jobs{Count: b.count(8000, 100)}, popper, "RPUSH", jobList)
			return result.PerSecond(), err
		}
	}
	saturated := routedMetric{
		name:    fmt.Sprintf("SETs a second from %d connections", saturatedConns),
		limited: true,
		measure: func(s *sharded) (float64, error) {
			result, err := s.run(load.Load{Conns: saturatedConns, Request: set, Duration: 2 * b.routedInterval()})
			return result.PerSecond(), err
		},
	}
	if b.shardCores > 0 {
		saturated.name += fmt.Sprintf(", %g cores for each shard", b.shardCores)
		saturated.mark = atLeast(2)
	}
	crowd := b.count(5000, 100)
	return []routedMetric{
		{name: "CPU µs on all nodes for a SET", measure: cost(set, 1), mark: atMost(3)},
		{name: "for a GET", measure: cost(get, 1), mark: atMost(2)},
		{name: "for a SET in pipelines of 32", measure: cost(set, routedDepth), mark: atMost(3)},
		{name: "for a GET in pipelines of 32", measure: cost(get, routedDepth), mark: atMost(3)},
		{
			name:     "log entries for a pipeline of 32 SETs",
			measure:  func(s *sharded) (float64, error) { return s.entriesOf(set) },
			mark:     below(routedShards + 0.5), // the logs also get a few entries of their own
			absolute: true,
		},
		{name: "jobs a second of a queue at the home", measure: jobRate(routedShards), mark: atLeast(0.9), queue: true},
		{name: "the same with all clients at the home", measure: jobRate(1), mark: atLeast(0.9), queue: true},
		{
			name:     "errors of " + whole(crowd) + " connections that open at once",
			measure:  func(s *sharded) (float64, error) { return s.failuresOf(crowd), nil },
			mark:     atMost(0),
			absolute: true,
		},
		saturated,
	}
}

func (b *bench) routedInterval() time.Duration {
	return b.duration(1500*time.Millisecond, 200*time.Millisecond)
}

// routing measures what shards cost and gain for plain clients.
func routing(b *bench, t *table) error {
	t.title = "Plain clients of shards"
	t.note = "One node in each shard; the clients are spread over the nodes. Queues are compared with no sharding."
	t.head = []string{"", "one shard", "four shards", "ratio", "mark"}
	metrics := b.routedMetrics()
	for range b.rounds {
		if err := b.routingRound(metrics); err != nil {
			return err
		}
	}
	for _, f := range metrics {
		f.report(t)
	}
	return nil
}

// routingRound starts the clusters, and adds a value for each to all metrics.
func (b *bench) routingRound(metrics []routedMetric) error {
	one, four := &sharded{b: b, plain: true}, &sharded{b: b, plain: true}
	defer one.close()
	defer four.close()
	if err := errors.Join(one.startSpread(1), four.startSpread(routedShards)); err != nil {
		return err
	}
	single, err := b.startCluster(1)
	if err != nil {
		return err
	}
	defer single.close()
	for i, f := range metrics {
		base := one
		if f.queue {
			base = &sharded{b: b, shards: []*cluster{single}}
		}
		if f.limited {
			if err := cmp.Or(one.limit(), four.limit()); err != nil {
				return err
			}
		}
		for side, s := range []*sharded{base, four} {
			value, err := f.measure(s)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", f.name, plural(len(s.shards), "shard"), err)
			}
			metrics[i].values[side] = append(f.values[side], value)
		}
	}
	return nil
}

func (f routedMetric) report(t *table) {
	base, four := f.values[0], f.values[1]
	judged := median(four) / median(base)
	shown := ratio(judged)
	if f.absolute {
		judged, shown = slices.Max(four), ""
	}
	format := func(v float64) string { return fixed(v, 1) }
	t.row(f.name, withRange(base, format), withRange(four, format), shown, t.check(f.name, judged, f.mark))
}

// startSpread starts shards that divide the keys of package load, and stores those keys.
func (s *sharded) startSpread(count int) error {
	if err := s.add(); err != nil {
		return err
	}
	if _, err := s.home().do("SHARD SPREAD 0 key:"); err != nil {
		return err
	}
	for range count - 1 {
		if err := s.add(); err != nil {
			return err
		}
	}
	if err := s.await("balance", shardView.balanced); err != nil {
		return err
	}
	keys := s.b.routedKeys()
	_, err := load.Run(s.b.ctx, load.Load{
		Addr:     s.home().addr,
		Conns:    routedConns,
		Depth:    routedDepth,
		Requests: keys,
		Request:  load.Set(load.Every(uint64(keys)), valueBytes),
	})
	return err
}

func (s *sharded) addrs() (list []string) {
	for _, c := range s.shards {
		list = append(list, c.addrs()...)
	}
	return list
}

// run divides the connections of a load among the nodes. The result has no latencies.
func (s *sharded) run(l load.Load) (sum load.Result, err error) {
	addrs := s.addrs()
	results := make([]load.Result, len(addrs))
	group, ctx := errgroup.WithContext(s.b.ctx)
	for i, addr := range addrs {
		part := l
		part.Addr = addr
		part.Conns /= len(addrs)
		part.Request = func(dst []byte, n uint64) []byte { return l.Request(dst, n*uint64(len(addrs))+uint64(i)) }
		group.Go(func() (err error) {
			results[i], err = load.Run(ctx, part)
			return err
		})
	}
	err = group.Wait()
	for _, r := range results {
		sum.Requests += r.Requests
		sum.Elapsed = max(sum.Elapsed, r.Elapsed)
		if r.Nils > 0 {
			err = fmt.Errorf("%d keys were missing", r.Nils)
		}
	}
	return sum, err
}

// costOf returns the CPU time of all nodes for one request, in microseconds.
func (s *sharded) costOf(request load.Request, depth int) (float64, error) {
	before, err1 := s.cpuTime()
	result, err2 := s.run(load.Load{Conns: routedConns, Depth: depth, Request: request, Duration: s.b.routedInterval()})
	after, err3 := s.cpuTime()
	return float64((after - before).Microseconds()) / float64(result.Requests), errors.Join(err1, err2, err3)
}

// entriesOf returns the entries in all logs for one pipeline of a single connection.
func (s *sharded) entriesOf(request load.Request) (float64, error) {
	pipelines := s.b.count(200, 20)
	before, err1 := s.entries()
	_, err2 := load.Run(s.b.ctx, load.Load{
		Addr:     s.home().addr,
		Conns:    1,
		Depth:    routedDepth,
		Requests: pipelines * routedDepth,
		Request:  request,
	})
	after, err3 := s.entries()
	return float64(after-before) / float64(pipelines), errors.Join(err1, err2, err3)
}

func (s *sharded) entries() (sum int64, err error) {
	for _, c := range s.shards {
		status, err := c.nodes[0].status()
		if err != nil {
			return 0, err
		}
		sum += number(status, "applied")
	}
	return sum, nil
}

// failuresOf opens connections all at once, and returns how many of them fail to write a few keys. All stay open until
// the last one is done.
func (s *sharded) failuresOf(conns int) float64 {
	const writes = routedShards
	var failures atomic.Int64
	var done, closed sync.WaitGroup
	addrs := s.addrs()
	done.Add(conns)
	for i := range conns {
		closed.Go(func() {
			conn, err := nodetest.Dial(addrs[i%len(addrs)])
			if err == nil {
				defer conn.Close()
			}
			for j := 0; j < writes && err == nil; j++ {
				_, err = conn.Do("SET", fmt.Sprint("key:crowd", i*writes+j), "v")
			}
			if err != nil && failures.Add(1) == 1 {
				s.b.say("routing: the first error of a new connection: %v", err)
			}
			done.Done()
			done.Wait()
		})
	}
	closed.Wait()
	return float64(failures.Load())
}
