package cluster_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// retrier is a client that numbers its writes and retries each of them, on random nodes, until it has the
// reply.
type retrier struct {
	nodes   harness.Nodes
	session string
	random  *rand.Rand
	replies []int // to the calls 1, 2, ...
	sent    int   // calls sent, including retries
}

func newRetrier(c harness.Nodes, i int) *retrier {
	return &retrier{nodes: c, session: fmt.Sprintf("client %d", i), random: rand.New(rand.NewPCG(uint64(i), 1))}
}

// ask sends a call to a random node. Sometimes it disconnects without waiting for the reply.
func (r *retrier) ask(args ...string) (any, error) {
	c, err := nodetest.Dial(r.nodes[r.random.IntN(len(r.nodes))].Addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r.sent++
	if r.random.IntN(4) > 0 {
		return c.Do(args...)
	}
	if err := c.Send(args...); err != nil {
		return nil, err
	}
	return nil, errors.New("did not wait")
}

// insist retries a call until it has a reply. It returns an error only if the reply is one that retries can't
// resolve.
func (r *retrier) insist(args ...string) (int, error) {
	for ; ; time.Sleep(harness.Pace) {
		reply, err := r.ask(args...)
		if err == nil {
			n, ok := reply.(int)
			if !ok {
				return 0, fmt.Errorf("%q: got %v", args, reply)
			}
			return n, nil
		}
		var refusal nodetest.ReplyError
		if errors.As(err, &refusal) && !refusal.NotExecuted() && !strings.HasPrefix(string(refusal), "UNCERTAIN") {
			return 0, fmt.Errorf("%q: %w", args, err)
		}
	}
}

func (r *retrier) once(sequence int) (int, error) {
	return r.insist("ONCE", r.session, strconv.Itoa(sequence), strconv.Itoa(max(sequence-10, 0)), "INCR", "counter")
}

func (r *retrier) run(stop <-chan struct{}, progress *atomic.Int64) error {
	if _, err := r.insist("SESSION", "OPEN", r.session); err != nil {
		return err
	}
	for {
		select {
		case <-stop:
			return nil
		case <-time.After(2 * harness.Pace):
		}
		n, err := r.once(len(r.replies) + 1)
		if err != nil {
			return err
		}
		r.replies = append(r.replies, n)
		progress.Add(1)
		back := r.random.IntN(min(9, len(r.replies)))
		if again, err := r.once(len(r.replies) - back); err != nil || again != r.replies[len(r.replies)-1-back] {
			return fmt.Errorf("call %d of %s was answered with %d, then with %d, %v", len(r.replies)-back, r.session,
				r.replies[len(r.replies)-1-back], again, err)
		}
	}
}

// TestOnce sends every increment several times, through all nodes, while leaders are killed. Each must be
// executed exactly once.
func TestOnce(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	var progress atomic.Int64
	var clients sync.WaitGroup
	stop := make(chan struct{})
	all := make([]*retrier, 6)
	for i := range all {
		all[i] = newRetrier(c, i)
		clients.Go(func() {
			if err := all[i].run(stop, &progress); err != nil {
				t.Error(err)
			}
		})
	}
	for range 3 {
		harness.AwaitProgress(t, &progress, 150)
		p := c.Leader(t)
		p.Kill()
		harness.AwaitProgress(t, &progress, 20)
		p.Start()
	}
	harness.AwaitProgress(t, &progress, 50)
	close(stop)
	clients.Wait()
	checkOnce(t, c, all)
	c.Leader(t).MustDo("RAFT", "VERIFY")
}

// checkOnce checks that all increments have different replies, and that the counter on every node equals
// their number.
func checkOnce(t *testing.T, c harness.Nodes, all []*retrier) {
	t.Helper()
	seen := map[int]string{}
	sent := 0
	for _, r := range all {
		sent += r.sent
		for _, n := range r.replies {
			if seen[n] != "" {
				t.Errorf("%d was the reply to %s and to %s", n, seen[n], r.session)
			}
			seen[n] = r.session
		}
	}
	for _, p := range c {
		if got, want := fmt.Sprint(p.MustDo("GET", "counter")), strconv.Itoa(len(seen)); got != want {
			t.Errorf("node %d: the counter is %s after %s increments", p.ID, got, want)
		}
	}
	t.Logf("%d increments, sent %d times", len(seen), sent)
}
