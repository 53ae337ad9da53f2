package load

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sync/errgroup"

	"redoubt/test/internal/delay"
)

// Load describes the requests and how to send them.
type Load struct {
	Addr    string
	Conns   int
	Depth   int // length of the pipelines on each connection; 0 stands for 1
	Request Request

	// The load ends after Requests or Duration, whichever comes first. 0 is no limit.
	Requests int
	Duration time.Duration

	// Rate is the number of requests per second on all connections together, whether earlier ones were
	// answered or not. With 0, each connection sends its next requests once it has all replies.
	Rate float64
	// Pooled makes a load with a rate behave like an application with a pool of connections. Requests are due at random
	// times. Each takes the idle connection that was used last, or waits for one.
	Pooled bool
}

// Result holds the measurements of a load.
type Result struct {
	Requests int
	Nils     int // nil replies, which reads of missing keys get
	Elapsed  time.Duration
	// Latency is in microseconds. With a rate it starts when the request was due, so that a pause of the
	// server counts for all requests that it delays.
	Latency *hdrhistogram.Histogram
	// Late is used with a rate: how much later than due the requests were sent, in microseconds. This part
	// of the latency comes from the generator, when it had to wait for a processor or a full connection.
	Late *hdrhistogram.Histogram
}

// PerSecond returns the number of replies per second.
func (r Result) PerSecond() float64 { return float64(r.Requests) / r.Elapsed.Seconds() }

// Micros returns a percentile of the latency in microseconds.
func (r Result) Micros(percent float64) float64 {
	return float64(r.Latency.ValueAtPercentile(percent))
}

// Max is the longest latency.
func (r Result) Max() time.Duration { return time.Duration(r.Latency.Max()) * time.Microsecond }

const (
	dialTimeout  = 10 * time.Second
	replyTimeout = time.Minute
	slowest      = int64(time.Minute / time.Microsecond)
	bufferBytes  = 64 << 10
)

func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, slowest, 3) }

func record(h *hdrhistogram.Histogram, d time.Duration) error {
	return h.RecordValue(min(max(d.Microseconds(), 1), slowest))
}

// worker is one connection with its measurements.
type worker struct {
	conn    net.Conn
	replies *bufio.Reader
	buffer  []byte
	latency *hdrhistogram.Histogram
	nils    int
}

// pool is a number of connections to the same server.
type pool []*worker

func connect(addr string, conns int) (pool, error) {
	var all pool
	for range conns {
		conn, err := net.DialTimeout("tcp", addr, dialTimeout)
		if err != nil {
			all.close()
			return nil, err
		}
		all = append(all, &worker{conn: conn, replies: bufio.NewReaderSize(conn, bufferBytes)})
	}
	return all, nil
}

func (all pool) close() {
	for _, w := range all {
		_ = w.conn.Close()
	}
}

// Run sends a load. The first error reply ends it and is returned.
func Run(ctx context.Context, l Load) (Result, error) {
	l.Depth = max(l.Depth, 1)
	workers, err := connect(l.Addr, l.Conns)
	if err != nil {
		return Result{}, err
	}
	defer workers.close()
	for _, w := range workers {
		w.latency = newHistogram()
		if l.Pooled { // it shares its thread with proxies, which have to be punctual
			w.conn = delay.Direct(w.conn)
			w.replies.Reset(w.conn)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, workers.close) // unblocks reads and writes
	defer stop()
	late := newHistogram()
	start := time.Now()
	if l.Rate > 0 {
		runOpen(ctx, group, &l, workers, late)
	} else {
		runClosed(group, &l, workers, start)
	}
	if err := group.Wait(); err != nil {
		return Result{}, fmt.Errorf("load on %s: %w", l.Addr, err)
	}
	result := Result{Elapsed: time.Since(start), Latency: newHistogram(), Late: late}
	for _, w := range workers {
		result.Latency.Merge(w.latency)
		result.Nils += w.nils
	}
	result.Requests = int(result.Latency.TotalCount())
	return result, nil
}

// runClosed makes each connection send its next requests when it has the replies to the previous ones.
func runClosed(group *errgroup.Group, l *Load, workers []*worker, start time.Time) {
	var next atomic.Int64
	for _, w := range workers {
		group.Go(func() error {
			for {
				end := int(next.Add(int64(l.Depth)))
				begin := end - l.Depth
				if l.Requests > 0 {
					end = min(end, l.Requests)
				}
				if begin >= end || l.Duration > 0 && time.Since(start) >= l.Duration {
					return nil
				}
				if err := w.batch(l.Request, begin, end); err != nil {
					return err
				}
			}
		})
	}
}

// batch sends requests begin to end-1 and reads their replies.
func (w *worker) batch(request Request, begin, end int) error {
	w.buffer = w.buffer[:0]
	for i := begin; i < end; i++ {
		w.buffer = request(w.buffer, uint64(i))
	}
	sent := time.Now()
	if err := w.send(sent); err != nil {
		return err
	}
	for range end - begin {
		if err := w.receive(sent); err != nil {
			return err
		}
	}
	return nil
}

func (w *worker) send(now time.Time) error {
	if err := w.conn.SetDeadline(now.Add(replyTimeout)); err != nil {
		return err
	}
	_, err := w.conn.Write(w.buffer)
	return err
}

// receive reads one reply and records its latency, counted from since.
func (w *worker) receive(since time.Time) error {
	isNil, err := skip(w.replies)
	if err != nil {
		return err
	}
	if isNil {
		w.nils++
	}
	return record(w.latency, time.Since(since))
}

// waiting is the maximum number of unanswered requests on one connection.
const waiting = 1 << 10

// runOpen sends requests at the given rate from one goroutine, on the connections in turn or from a pool.
func runOpen(ctx context.Context, group *errgroup.Group, l *Load, workers []*worker, late *hdrhistogram.Histogram) {
	idle := newStack(len(workers))
	due := make([]chan time.Time, len(workers))
	for i, w := range workers {
		due[i] = make(chan time.Time, waiting)
		group.Go(func() error {
			for since := range due[i] {
				if err := w.receive(since); err != nil {
					return err
				}
				if l.Pooled {
					idle.push(i)
				}
			}
			return nil
		})
	}
	start := time.Now() // after all allocations, which may take a tenth of a second
	group.Go(func() error {
		defer func() {
			for _, c := range due {
				close(c)
			}
		}()
		var gaps float64 // from the start to the next request, in mean gaps between two requests
		random := rand.New(rand.NewPCG(1, 1))
		for i := 0; l.Requests == 0 || i < l.Requests; i++ {
			at := start.Add(time.Duration(gaps / l.Rate * float64(time.Second)))
			if l.Duration > 0 && at.Sub(start) >= l.Duration {
				return nil
			}
			delay.Until(at)
			conn, gap := i%len(workers), 1.0
			if l.Pooled {
				var err error
				if conn, err = idle.pop(ctx); err != nil {
					return err
				}
				gap = random.ExpFloat64()
			}
			gaps += gap
			w := workers[conn]
			w.buffer = l.Request(w.buffer[:0], uint64(i))
			select {
			case due[conn] <- at:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			now := time.Now()
			if err := record(late, now.Sub(at)); err != nil {
				return err
			}
			if err := w.send(now); err != nil {
				return err
			}
		}
		return nil
	})
}
