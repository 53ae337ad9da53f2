package load

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/test/internal/delay"
	"redoubt/test/nodetest"
)

// Mix describes connections that repeat a SET and some GETs, of uniformly random keys and at full speed.
type Mix struct {
	Depth      int // length of the pipelines
	GetsPerSet int
	Keys       uint64
	Size       int   // of the values
	TTL        int64 // in seconds; a key lives for this long at least, and twice as long at most
}

// MixResult holds the measurements of a Mix. Result and Gets cover the last third of the time, except that Latency
// has all SETs of the run, and no GETs.
type MixResult struct {
	Result
	Gets   int
	Errors int // error replies
}

// Run sends the load. Unlike a Load it goes on after error replies.
func (m Mix) Run(ctx context.Context, addr string, conns int, during time.Duration) (MixResult, error) {
	workers, err := connect(addr, conns)
	if err != nil {
		return MixResult{}, err
	}
	defer workers.close()
	for _, w := range workers {
		w.conn = delay.Direct(w.conn)
		w.replies.Reset(w.conn)
	}
	group, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, workers.close) // unblocks reads and writes
	defer stop()
	r := &mixRun{Mix: m, end: time.Now().Add(during)}
	r.result.Elapsed, r.result.Latency = during/3, newHistogram()
	for _, w := range workers {
		group.Go(func() (err error) {
			for first := 0; err == nil && time.Until(r.end) > 0; first += m.Depth {
				err = r.pipeline(w, first)
			}
			return err
		})
	}
	err = group.Wait()
	return r.result, err
}

// mixRun is a Mix while it runs.
type mixRun struct {
	Mix
	end time.Time

	mu     sync.Mutex
	result MixResult // needs mu
}

// pipeline sends the requests of a connection from a number on, and reads their replies.
func (r *mixRun) pipeline(w *worker, first int) error {
	isSet := func(i int) bool { return (first+i)%(r.GetsPerSet+1) == 0 }
	w.buffer = w.buffer[:0]
	for i := range r.Depth {
		if key := rand.N(r.Keys); isSet(i) {
			w.buffer = appendExpiringSet(w.buffer, key, rand.Uint64(), r.Size, "EX", r.TTL+rand.N(r.TTL+1))
		} else {
			w.buffer = appendGet(w.buffer, key)
		}
	}
	sent := time.Now()
	err := w.send(sent)
	for i := 0; i < r.Depth && err == nil; i++ {
		err = r.receive(w, sent, isSet(i))
	}
	return err
}

func (r *mixRun) receive(w *worker, sent time.Time, isSet bool) error {
	isNil, err := skip(w.replies)
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, refused := errors.AsType[nodetest.ReplyError](err); refused {
		r.result.Errors++
		return nil
	}
	if r.end.Sub(sent) <= r.result.Elapsed {
		r.result.Requests++
		if !isSet {
			r.result.Gets++
		}
		if isNil {
			r.result.Nils++
		}
	}
	if err != nil || !isSet {
		return err
	}
	return record(r.result.Latency, time.Since(sent))
}
