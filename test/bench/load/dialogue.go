package load

import (
	"context"
	"time"
)

// Dialogue is an operation that needs several round trips, each with a pipeline of requests.
type Dialogue [][]Request

// Run holds the dialogue n times on one connection. The result counts each time as one request, and has no latencies.
func (d Dialogue) Run(ctx context.Context, addr string, n int) (Result, error) {
	workers, err := connect(addr, 1)
	if err != nil {
		return Result{}, err
	}
	defer workers.close()
	stop := context.AfterFunc(ctx, workers.close) // unblocks reads and writes
	defer stop()
	w := workers[0]
	w.latency = newHistogram()
	start := time.Now()
	for i := range uint64(n) {
		for _, pipeline := range d {
			request := func(dst []byte, place uint64) []byte { return pipeline[place](dst, i) }
			if err := w.batch(request, 0, len(pipeline)); err != nil {
				return Result{}, err
			}
		}
	}
	return Result{Requests: n, Nils: w.nils, Elapsed: time.Since(start)}, nil
}
