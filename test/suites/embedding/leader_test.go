package embedding_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"redoubt"
	"redoubt/test/tier"
)

func TestWhileLeader(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, nil)
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	var working, runs atomic.Int32
	var at atomic.Int64
	results := make(chan error, len(nodes))
	for i, n := range nodes {
		go func() {
			results <- n.WhileLeader(ctx, func(ctx context.Context) error {
				working.Add(1)
				at.Store(int64(i + 1))
				runs.Add(1)
				<-ctx.Done()
				if cause := context.Cause(ctx); !errors.Is(cause, redoubt.ErrNotLeader) &&
					!errors.Is(cause, context.Canceled) && !errors.Is(cause, redoubt.ErrClosed) {
					t.Error(cause)
				}
				working.Add(-1)
				return errors.New("that counts for nothing")
			})
		}()
	}
	eventually(t, "work begins", func() bool { return at.Load() != 0 })
	for range 3 {
		before := runs.Load()
		eventually(t, "work goes on elsewhere", func() bool {
			text(nodes[0], "RAFT", "TRANSFER")
			return runs.Load() > before
		})
		eventually(t, "the previous work ends", func() bool { return working.Load() == 1 })
	}
	leader := leaderOf(t, nodes)
	if err := nodes[leader].Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-results; !errors.Is(err, redoubt.ErrClosed) {
		t.Errorf("the node that was closed: %v", err)
	}
	eventually(t, "another one works", func() bool { return working.Load() == 1 && at.Load() != int64(leader+1) })
	cancel()
	for range 2 {
		if err := <-results; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
	if working.Load() != 0 {
		t.Error("still at work")
	}
}

// TestLeaseEndsWork: a leader that is cut off stops its work before another node can lead.
func TestLeaseEndsWork(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	for _, reads := range []redoubt.Reads{redoubt.ReadsLease, redoubt.ReadsLinearizable} {
		nodes := cluster(t, 3, func(_ uint64, cfg *redoubt.Config) { cfg.Reads = reads })
		var first sync.Once
		began, stopped := make(chan int, 1), make(chan error, 1)
		for i, n := range nodes {
			go func() {
				_ = n.WhileLeader(background, func(ctx context.Context) error {
					first.Do(func() {
						began <- i
						context.AfterFunc(ctx, func() { stopped <- context.Cause(ctx) })
					})
					<-ctx.Done()
					return nil
				})
			}()
		}
		leader := <-began
		for i, n := range nodes {
			if i != leader {
				if err := n.Close(); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := <-stopped; !errors.Is(err, redoubt.ErrNotLeader) {
			t.Errorf("%s: %v", reads, err)
		}
	}
}

func TestWorkThatEnds(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0"})
	done := errors.New("done")
	if err := n.WhileLeader(background, func(context.Context) error { return done }); !errors.Is(err, done) {
		t.Error(err)
	}
}
