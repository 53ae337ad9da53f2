package main

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"redoubt/test/bench/load"
)

// sustainedLoad is cache traffic that lasts long enough to include compaction and garbage collection.
type sustainedLoad struct {
	load.Mix
	evicts    bool
	nodeFlags []string
	// The marks are for ratios to Redis, and all but the second for one node.
	rate, rateOfThree, p99, resident, written mark
}

var evictingMix = load.Mix{Depth: 4, GetsPerSet: 1, Keys: 5_000_000, Size: 1000, TTL: 300}

var sustainedLoads = map[string]sustainedLoad{
	"evicting": {
		Mix:         evictingMix,
		evicts:      true,
		rate:        atLeast(0.95),
		rateOfThree: atLeast(0.4),
		p99:         atMost(1.4),
		written:     atMost(1.6),
	},
	"evicting-128mb": {
		Mix:       evictingMix,
		evicts:    true,
		nodeFlags: []string{"--cache-bytes", "128mb"},
		rate:      atLeast(0.5),
		resident:  atMost(0.65),
	},
	"pages": {
		Mix:    load.Mix{Depth: 1, GetsPerSet: 4, Keys: 20_000, Size: 50_000, TTL: 300},
		evicts: true,
		rate:   atLeast(0.95),
		p99:    atMost(1.4),
	},
	"small": {
		Mix:      load.Mix{Depth: 16, GetsPerSet: 1, Keys: 5_000_000, Size: 100, TTL: 3000},
		rate:     atLeast(0.8),
		p99:      atMost(1.4),
		resident: atMost(1.3),
	},
}

// sustainedSystems are the words of --systems.
var sustainedSystems = []string{"redis", "one", "three", "baseline-one", "baseline-three"}

// rows returns the rows of the table, in the order of the figures of sustain.
func (l sustainedLoad) rows(name string) []row {
	cost := func(figure string, one mark) row { return row{name: name + ": " + figure, marks: map[int]mark{1: one}} }
	return []row{
		rateRow(name+": calls a second", l.rate, l.rateOfThree),
		cost("SET p99, µs", l.p99),
		{name: name + ": hits in 1,000 GETs"},
		cost("peak RSS, MiB", l.resident),
		cost("peak disk use, MiB", mark{}),
		cost("device bytes a SET", l.written),
	}
}

// sustained gives each load to new servers. Only one system runs at a time, because they keep working after a load.
func sustained(b *bench, t *table) error {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the client shares the cores with the servers
	peers, err := b.peerBuilds()
	if err != nil {
		return err
	}
	c := &contest{bench: b, lineup: lineup{rivals: peers[:1]}, samples: map[sampleKey][]float64{}}
	var order []entrant
	programs := map[entrant]string{}
	enter := func(system string, of build, size int) {
		if who := (entrant{build: of.name, size: size}); slices.Contains(b.systemWords, system) {
			order = append(order, who)
			programs[who] = of.program
		}
	}
	enter("redis", peers[0], 0)
	for _, size := range []int{1, 3} {
		if slices.Contains(b.systemWords, sizeNames[size]) {
			c.sizes = append(c.sizes, size)
		}
		enter(sizeNames[size], build{program: b.bin}, size)
		for _, baseline := range b.baselines {
			enter("baseline-"+sizeNames[size], baseline, size)
		}
	}
	during := b.duration(b.loadTime, time.Second)
	for round := range b.sustainedRounds {
		for _, name := range b.loads {
			l := sustainedLoads[name]
			for _, who := range order {
				what := fmt.Sprintf("round %d: %s: %s", round+1, name, who)
				figures, refused, err := b.sustain(l, build{name: who.build, program: programs[who]}, who.size, during)
				if err != nil {
					return fmt.Errorf("%s: %w", what, err)
				}
				t.check(what+": error replies", float64(refused), atMost(0))
				for i, r := range l.rows(name) {
					key := sampleKey{row: r.name, of: who}
					c.samples[key] = append(c.samples[key], figures[i])
					what += ";" + strings.TrimPrefix(r.name, name+":") + " " + whole(figures[i])
				}
				b.say("%s; errors %d", what, refused)
			}
		}
		slices.Reverse(order)
	}
	c.begin(t, "Sustained cache load", fmt.Sprintf("%s of %v. Rates and hits are those of the last third. Memory, "+
		"disk use and device bytes are for each node.", plural(b.sustainedRounds, "round"), during))
	for _, name := range b.loads {
		c.report(t, sustainedLoads[name].rows(name)...)
	}
	return nil
}

// sustain runs a load on a new cluster, or on a peer if size is 0. refused is the number of error replies.
func (b *bench) sustain(
	l sustainedLoad, of build, size int, during time.Duration,
) (figures []float64, refused int, err error) {
	var s contender
	if size == 0 {
		s, err = b.startPeer(of)
	} else {
		s, err = b.startNodes(of, size, 0, l.nodeFlags...)
	}
	if err != nil {
		return nil, 0, err
	}
	defer s.close()
	addr, err := s.addr()
	if err == nil && l.evicts {
		err = errors.Join(configure(addr, "maxmemory", "500mb"), configure(addr, "maxmemory-policy", "allkeys-lru"))
	}
	before, errBefore := diskWritten(s.dir)
	if err = errors.Join(err, errBefore); err != nil {
		return nil, 0, err
	}
	var r load.MixResult
	disk, err := peakDiskBytes(s.dir, func() (err error) {
		r, err = l.Run(b.ctx, addr, cacheConns, during)
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	after, err := diskWritten(s.dir)
	var resident int64
	for _, p := range s.processes {
		_, peak, errPeak := p.memory()
		resident, err = max(resident, peak), errors.Join(err, errPeak)
	}
	if size == 0 { // a child that rewrites the AOF would outlive Redis
		err = errors.Join(err, configure(addr, "appendonly", "no"))
	}
	nodes := float64(len(s.processes))
	return []float64{
		r.PerSecond(),
		r.Micros(99),
		1000 * float64(r.Gets-r.Nils) / float64(r.Gets),
		float64(resident) / (1 << 20),
		float64(disk) / (1 << 20) / nodes,
		float64(after-before) / float64(r.Latency.TotalCount()) / nodes,
	}, r.Errors, err
}

// peakDiskBytes samples the disk space below a directory while work runs, and returns the highest value.
func peakDiskBytes(dir string, work func() error) (peak int64, failed error) {
	done := make(chan error)
	go func() { done <- work() }()
	for {
		used, err := diskBytes(dir)
		peak, failed = max(peak, used), errors.Join(failed, err)
		select {
		case err := <-done:
			return peak, errors.Join(failed, err)
		case <-time.After(time.Second):
		}
	}
}
