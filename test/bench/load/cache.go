package load

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sync/errgroup"

	"redoubt/test/internal/delay"
	"redoubt/test/nodetest"
)

// Cache describes clients that use a server as a cache. Each of their calls is a GET and, if the key is missing, a SET
// with a time to live. Unlike a Load it goes on after error replies.
type Cache struct {
	Addr     string
	Conns    int
	Duration time.Duration
	// Items chooses the item of the next call. It is never called twice at a time.
	Items func() Item
	// Rate is the number of calls a second on all connections together. A call for which no connection is free waits
	// for one, and is late. With 0, each connection makes one call after the other.
	Rate float64
}

// CacheResult holds the measurements of a Cache. Latencies are in microseconds. That of a GET starts when the call was
// due, and that of a SET when the key was known to be missing.
type CacheResult struct {
	Calls      int
	Gets, Sets *hdrhistogram.Histogram
	Elapsed    time.Duration
	Errors     int   // error replies
	Err        error // the first of them
}

// HitRate is the share of calls that found their key.
func (r CacheResult) HitRate() float64 { return 1 - float64(r.Sets.TotalCount())/float64(r.Calls) }

// Longest is the longest latency.
func (r CacheResult) Longest() time.Duration {
	return time.Duration(max(r.Gets.Max(), r.Sets.Max())) * time.Microsecond
}

// cacheRun is a Cache while it runs.
type cacheRun struct {
	Cache
	start time.Time

	turn  sync.Mutex // held by the client that makes the next call
	begun int        // calls so far; needs turn

	mu     sync.Mutex
	result CacheResult // needs mu
}

// Run makes calls until the time is over and each call that was due until then has its reply.
func (c Cache) Run(ctx context.Context) (CacheResult, error) {
	clients, err := connect(c.Addr, c.Conns)
	if err != nil {
		return CacheResult{}, err
	}
	defer clients.close()
	group, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, clients.close) // unblocks reads and writes
	defer stop()
	r := &cacheRun{Cache: c, result: CacheResult{Gets: newHistogram(), Sets: newHistogram()}, start: time.Now()}
	for _, w := range clients {
		group.Go(func() error {
			for {
				item, due, more := r.next()
				if !more {
					return nil
				}
				if err := r.call(w, item, due); err != nil {
					return err
				}
			}
		})
	}
	if err := group.Wait(); err != nil {
		return CacheResult{}, fmt.Errorf("cache load on %s: %w", c.Addr, err)
	}
	r.result.Calls = int(r.result.Gets.TotalCount())
	r.result.Elapsed = time.Since(r.start)
	return r.result, nil
}

// next waits until the next call is due. Of the clients that are free, one sleeps and the others queue behind it.
func (r *cacheRun) next() (item Item, due time.Time, more bool) {
	r.turn.Lock()
	defer r.turn.Unlock()
	due = time.Now()
	if r.Rate > 0 {
		due = r.start.Add(time.Duration(float64(r.begun) / r.Rate * float64(time.Second)))
	}
	if due.Sub(r.start) >= r.Duration {
		return Item{}, due, false
	}
	delay.Until(due)
	r.begun++
	return r.Items(), due, true
}

func (r *cacheRun) call(w *worker, item Item, due time.Time) error {
	w.buffer = appendGet(w.buffer[:0], item.Key)
	missing, err := r.ask(w, r.result.Gets, due)
	if err != nil || !missing {
		return err
	}
	w.buffer = item.AppendSet(w.buffer[:0])
	_, err = r.ask(w, r.result.Sets, time.Now())
	return err
}

// ask sends what is in the client's buffer, and records the latency of the reply from due on.
func (r *cacheRun) ask(w *worker, latency *hdrhistogram.Histogram, due time.Time) (isNil bool, err error) {
	if err := w.send(time.Now()); err != nil {
		return false, err
	}
	isNil, err = skip(w.replies)
	waited := time.Since(due)
	r.mu.Lock()
	defer r.mu.Unlock()
	if errors.As(err, new(nodetest.ReplyError)) {
		r.result.Errors++
		if r.result.Err == nil {
			r.result.Err = err
		}
		err = nil
	}
	return isNil, errors.Join(err, record(latency, waited))
}
