package main

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"redoubt/test/bench/load"
)

const (
	distantKeys = 10_000
	lightRate   = 500 // calls a second
	floorMark   = 1.4 // for the median at a third of the full rate
)

// distantCall is a call at a node of a cluster whose nodes are apart.
type distantCall struct {
	name              string
	atFollower        bool
	roundTrips, syncs float64 // that it can't do without
	request           load.Request
}

var distantCalls = []distantCall{
	{"SET at the leader", false, 1, 1, load.Set(load.Random(distantKeys), valueBytes)},
	{"SET at a follower", true, 2, 1, load.Set(load.Random(distantKeys), valueBytes)},
	{"GET at a follower", true, 1, 0, load.Get(load.Random(distantKeys))},
}

func (d distantCall) floor(roundTrip, sync float64) float64 {
	return d.roundTrips*roundTrip + d.syncs*sync
}

// The rows of a call.
func (d distantCall) fullRow() row     { return rateRow(d.name+", full rate", mark{}, mark{}) }
func (d distantCall) thirdRows() []row { return pooledRows(d.name + ", a third of it") }
func (d distantCall) lightRows() []row { return pooledRows(d.name + ", light load") }

// pooledRows returns p50, p99, and the median of the part of the latency that has passed before a call is sent.
func pooledRows(name string) []row {
	late := func(u usage) float64 { return float64(u.Late.ValueAtPercentile(50)) }
	return append(latencyRows(name), row{name: name + ", sent late", figure: late})
}

// distance compares the latencies of three nodes that are apart with the least that the network and the disk allow.
func distance(b *bench, t *table) error {
	// With more threads, the proxies and the client spend the nodes' processors on waking each other.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(1, runtime.NumCPU()/4)))
	t.title = "Distance"
	t.note = fmt.Sprintf("Three nodes; a pool of %d connections. Times are µs from when a call was due. The floor is "+
		"a round trip and a sync for SET at the leader, one more round trip at a follower, and one round trip for "+
		"GET. Late is the median time until the client sent a call. "+
		"A ratio to a baseline is that of the full rate, or of p50.", b.pool)
	for _, roundTrip := range b.roundTrips {
		if err := b.atDistance(t, roundTrip); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) atDistance(t *table, roundTrip time.Duration) error {
	label := fmt.Sprintf("%g ms", roundTrip.Seconds()*1000)
	var calls []distantCall
	for _, call := range distantCalls {
		call.name = label + ": " + call.name
		if b.rows.MatchString(call.name) {
			calls = append(calls, call)
		}
	}
	if len(calls) == 0 {
		return nil
	}
	oneWay, err := b.oneWayFor(roundTrip)
	if err != nil {
		return err
	}
	var roundTrips, syncs []float64
	floors := map[string][]float64{}
	c, err := b.contest(lineup{sizes: []int{3}, oneWay: oneWay}, func(c *contest, all []contender) error {
		if err := each(all, func(s contender) error { return s.reset(b.warmUp) }); err != nil {
			return err
		}
		for _, call := range calls {
			trip, err1 := b.roundTripMicros(oneWay)
			sync, err2 := b.syncMicros()
			if err := errors.Join(err1, err2, c.measureDistant(call, all)); err != nil {
				return fmt.Errorf("%s: %w", call.name, err)
			}
			roundTrips = append(roundTrips, trip)
			syncs = append(syncs, sync)
			floors[call.name] = append(floors[call.name], call.floor(trip, sync))
		}
		if b.scale < 100 { // a trial, perhaps on a machine so busy that handshakes time out
			return nil
		}
		return each(all, func(s contender) error { return s.nodes.checkProxies() })
	})
	if err != nil {
		return err
	}
	t.note += fmt.Sprintf(" At %s, a round trip took %s and a sync %s.", label, whole(median(roundTrips)),
		whole(median(syncs)))
	for _, call := range calls {
		c.reportDistant(t, call, floors[call.name])
	}
	return nil
}

// warmUp stores the keys, and spares the first load the cost of a new process.
func (b *bench) warmUp(addr string) error {
	writes := load.Load{Conns: b.pool, Requests: b.count(1500, 1), Request: distantCalls[0].request}
	_, err := b.sender(writes)(addr)
	return errors.Join(err, b.fillKeys(distantKeys)(addr))
}

// measureDistant gives the baselines the rates of the working tree, so that their latencies can be compared.
func (c *contest) measureDistant(call distantCall, all []contender) error {
	run := func(rate float64, during time.Duration, rows ...row) error {
		send := c.sender(load.Load{
			Conns:    c.pool,
			Pooled:   true,
			Rate:     rate,
			Duration: c.duration(during, 50*time.Millisecond),
			Request:  call.request,
		})
		return each(all, func(s contender) error {
			return c.record(s, func(addr string) (load.Result, error) {
				if addrs := s.nodes.addrs(); call.atFollower {
					addr = addrs[(slices.Index(addrs, addr)+1)%len(addrs)]
				}
				return send(addr)
			}, rows...)
		})
	}
	if err := run(0, 300*time.Millisecond, call.fullRow()); err != nil {
		return err
	}
	third := c.latest(call.fullRow().name, entrant{size: 3}) / 3
	if err := run(third, 600*time.Millisecond, call.thirdRows()...); err != nil {
		return err
	}
	return run(lightRate, 400*time.Millisecond, call.lightRows()...)
}

func (c *contest) reportDistant(t *table, call distantCall, floors []float64) {
	t.head = append([]string{"", "calls a second", "floor", "p50", "p99", "p50 / floor", "mark", "p99 / floor", "late"},
		c.baselineHead()...)
	ours := func(r row) []float64 { return c.samples[sampleKey{r.name, entrant{size: 3}}] }
	paced := func(name string, rate float64, rows []row, m mark) {
		p50, p99 := ours(rows[0]), ours(rows[1])
		ratios := quotients(p50, floors)
		t.row(append([]string{
			name, whole(rate), whole(median(floors)), whole(median(p50)), whole(median(p99)), withRange(ratios, ratio),
			t.check(rows[0].name+" / floor", median(ratios), m), ratio(median(quotients(p99, floors))),
			whole(median(ours(rows[2]))),
		}, c.baselineCells(t, rows[0])...)...)
	}
	full := call.fullRow()
	rate := median(ours(full))
	t.row(append([]string{full.name, whole(rate), "", "", "", "", "", "", ""}, c.baselineCells(t, full)...)...)
	paced("a third of it", rate/3, call.thirdRows(), atMost(floorMark))
	paced("light load", lightRate, call.lightRows(), mark{})
}
