package load

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/test/internal/delay"
)

// Jobs describes the producers and workers of a queue.
type Jobs struct {
	Count int
	// Rate is the number of jobs a second of all producers together. A job for which no producer is free waits for one,
	// and is late. With 0, each producer pushes one job after the other.
	Rate      float64
	Producers []Producer
	Workers   []Worker
}

// Producer pushes a job.
type Producer func(payload string) error

// Worker takes jobs and calls start for each. When the context ends, it acknowledges those that it has and returns.
type Worker func(ctx context.Context, start func(payload string) error) error

const (
	// payloadFormat makes a payload of 64 bytes from the number of a job.
	payloadFormat = "%064d"
	// headStart lets the workers connect before the first job is due.
	headStart = 50 * time.Millisecond
)

// jobsRun is a Jobs while it runs.
type jobsRun struct {
	Jobs
	begin time.Time
	all   chan struct{} // closed when all jobs have started

	turn   sync.Mutex // held by the producer that pushes the next job
	pushed int        // needs turn

	mu      sync.Mutex
	waiting map[string]time.Time // when each job that has not started was due; needs mu
	result  Result               // needs mu
}

// Run pushes the jobs, and fails unless each of them starts exactly once. Latency runs from when a job was due to its
// start, and Elapsed to the start of the last one.
func (j Jobs) Run(ctx context.Context) (Result, error) {
	r := &jobsRun{
		Jobs:    j,
		all:     make(chan struct{}),
		waiting: map[string]time.Time{},
		result:  Result{Latency: newHistogram()},
	}
	group, ctx := errgroup.WithContext(ctx)
	working, stop := context.WithCancel(ctx)
	defer stop()
	for _, work := range j.Workers {
		group.Go(func() error { return work(working, r.start) })
	}
	time.Sleep(headStart)
	r.mu.Lock()
	r.begin = time.Now()
	r.mu.Unlock()
	group.Go(func() error {
		defer stop()
		if err := r.produce(ctx); err != nil {
			return err
		}
		select {
		case <-r.all:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(replyTimeout):
			return fmt.Errorf("not all jobs have started %v after the last push", replyTimeout)
		}
	})
	err := group.Wait()
	return r.result, err
}

func (r *jobsRun) produce(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, push := range r.Producers {
		group.Go(func() error {
			for ctx.Err() == nil {
				payload, more := r.next()
				if !more {
					return nil
				}
				if err := push(payload); err != nil {
					return err
				}
			}
			return context.Cause(ctx)
		})
	}
	return group.Wait()
}

// next waits until the next job is due.
func (r *jobsRun) next() (payload string, more bool) {
	r.turn.Lock()
	defer r.turn.Unlock()
	if r.pushed == r.Count {
		return "", false
	}
	due := time.Now()
	if r.Rate > 0 {
		due = r.begin.Add(time.Duration(float64(r.pushed) / r.Rate * float64(time.Second)))
	}
	delay.Until(due)
	payload = fmt.Sprintf(payloadFormat, r.pushed)
	r.pushed++
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting[payload] = due
	return payload, true
}

func (r *jobsRun) start(payload string) error {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	due, ok := r.waiting[payload]
	if !ok {
		return fmt.Errorf("the job %q started twice, or was never pushed", payload)
	}
	delete(r.waiting, payload)
	r.result.Requests++
	if r.result.Requests == r.Count {
		r.result.Elapsed = now.Sub(r.begin)
		close(r.all)
	}
	return record(r.result.Latency, now.Sub(due))
}
