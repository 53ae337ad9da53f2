package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

// pairHead is the header of tables that compare one load with another.
var pairHead = []string{"", "ratio of rates", "by CPU time"}

// probe is a load with the processes that serve it.
type probe struct {
	load    load.Load
	servers []*process
}

// probe returns a load on a node of the cluster, with one call in flight on each connection.
func (c *cluster) probe(nd *node, conns, requests int, request load.Request) probe {
	return probe{servers: c.processes(), load: load.Load{
		Addr:     nd.addr,
		Conns:    conns,
		Requests: requests,
		Request:  request,
	}}
}

// run returns the elapsed time and the servers' CPU time for one call.
func (p probe) run(ctx context.Context) (elapsed, cpu time.Duration, err error) {
	before, err := cpuTimes(p.servers)
	if err != nil {
		return 0, 0, err
	}
	result, err := load.Run(ctx, p.load)
	if err != nil {
		return 0, 0, err
	}
	after, err := cpuTimes(p.servers)
	for i := range after {
		cpu += after[i] - before[i]
	}
	calls := time.Duration(result.Requests)
	return result.Elapsed / calls, cpu / calls, err
}

// pair holds the speed of one load relative to another, by round.
type pair struct {
	name         string
	rates, costs []float64
}

// measure adds a round.
func (p *pair) measure(ctx context.Context, probes [2]probe) (err error) {
	var elapsed, processor [2]time.Duration
	for _, i := range alternate(len(p.rates)) {
		elapsed[i], processor[i], err = probes[i].run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	p.rates = append(p.rates, elapsed[1].Seconds()/elapsed[0].Seconds())
	p.costs = append(p.costs, processor[1].Seconds()/processor[0].Seconds())
	return nil
}

func (p *pair) report(t *table) { t.row(p.name, withRange(p.rates, ratio), withRange(p.costs, ratio)) }

// comparePair adds a row with the speed of one load relative to another. Both must use the same processes, so that no
// restart is needed to cancel their bias.
func (b *bench) comparePair(t *table, name string, first, second probe) error {
	p := pair{name: name}
	for range b.rounds {
		if err := p.measure(b.ctx, [2]probe{first, second}); err != nil {
			return err
		}
	}
	p.report(t)
	return nil
}

// alternate returns the order of a pair in a round, so that neither always inherits the other's background work.
func alternate(round int) [2]int { return [2]int{round % 2, 1 - round%2} }

// randomCall sends a call whose words are separated by spaces. Each %d is a random number below the next limit. Unlike
// those of load.Random, the numbers differ when a load is repeated.
func randomCall(format string, limits ...int) load.Request {
	return func(dst []byte, _ uint64) []byte {
		numbers := make([]any, len(limits))
		for i, limit := range limits {
			numbers[i] = rand.IntN(limit)
		}
		return append(dst, nodetest.Command(strings.Fields(fmt.Sprintf(format, numbers...))...)...)
	}
}

// prepare makes n calls in pipelines, to store the data of a measurement.
func (b *bench) prepare(addr string, n int, call func(i int) []string) error {
	_, err := load.Run(b.ctx, load.Load{
		Addr:     addr,
		Conns:    4,
		Depth:    100,
		Requests: n,
		Request:  func(dst []byte, i uint64) []byte { return append(dst, nodetest.Command(call(int(i))...)...) },
	})
	return err
}
