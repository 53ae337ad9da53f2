package cluster_test

import (
	"errors"
	"fmt"
	"math/rand"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// producer pushes each of its own jobs once and records the outcome.
type producer struct {
	push     []string      // the call without the job; nil: RPUSH jobs
	pause    time.Duration // after each push
	outcomes map[string]string
}

func (p *producer) run(addr, name string, stop <-chan struct{}, pushed *atomic.Int64) {
	p.outcomes = map[string]string{}
	if p.push == nil {
		p.push = []string{"RPUSH", "jobs"}
	}
	l := &reconnectingConn{addr: addr}
	defer l.close()
	for n := 0; l.dialUntil(stop); n++ {
		job := fmt.Sprintf("%s:%d", name, n)
		_, err := l.do(append(p.push[:len(p.push):len(p.push)], job)...)
		time.Sleep(p.pause)
		p.outcomes[job] = harness.Outcome(err)
		if err == nil {
			pushed.Add(1)
		}
	}
}

// consumer moves jobs to its own list with BLMOVE. Now and then it closes its connection while it waits.
type consumer struct {
	list string
	got  []string
}

func (c *consumer) run(addr string, seed int64, stop <-chan struct{}, consumed *atomic.Int64) error {
	random := rand.New(rand.NewSource(seed))
	l := &reconnectingConn{addr: addr}
	defer l.close()
	for l.dialUntil(stop) {
		if random.Intn(20) == 0 {
			_ = l.conn.Send("BLMOVE", "jobs", c.list, "LEFT", "RIGHT", "0")
			l.close()
			continue
		}
		reply, err := l.do("BLMOVE", "jobs", c.list, "LEFT", "RIGHT", "1")
		switch reply := reply.(type) {
		case string:
			c.got = append(c.got, reply)
			consumed.Add(1)
		case nil: // a timeout, or an error
			if text := nodetest.ReplyError(""); errors.As(err, &text) && !text.NotExecuted() &&
				!strings.HasPrefix(string(text), "UNCERTAIN") &&
				!strings.HasPrefix(string(text), "ERR Server is shutting") {
				return err
			}
		default:
			return fmt.Errorf("BLMOVE answers %v", reply)
		}
	}
	return nil
}

// reconnectingConn is a connection that reconnects after an error.
type reconnectingConn struct {
	addr string
	conn *nodetest.Conn
}

func (l *reconnectingConn) dial() bool {
	if l.conn == nil {
		l.conn, _ = nodetest.Dial(l.addr)
	}
	return l.conn != nil
}

// DialUntil waits for a connection. It returns false after stop.
func (l *reconnectingConn) dialUntil(stop <-chan struct{}) bool {
	if l.conn == nil {
		l.conn = harness.DialUntil(l.addr, stop)
	}
	return l.conn != nil && !harness.Ended(stop)
}

func (l *reconnectingConn) close() {
	if l.conn != nil {
		l.conn.Close()
		l.conn = nil
	}
}

func (l *reconnectingConn) do(args ...string) (any, error) {
	if !l.dial() {
		return nil, errors.New("not connected")
	}
	reply, err := l.conn.Do(args...)
	if text := nodetest.ReplyError(""); err != nil && !errors.As(err, &text) {
		l.close()
	}
	return reply, err
}

// TestBlockingConsumers runs producers and blocked consumers on all nodes while leaders are killed and
// consumers disconnect during their waits. Every job must be moved exactly once.
func TestBlockingConsumers(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	var pushed, consumed atomic.Int64
	var producing, consuming sync.WaitGroup
	noMore, enough := make(chan struct{}), make(chan struct{})
	var producers []*producer
	var consumers []*consumer
	for _, p := range c {
		for i := range 2 {
			from := &producer{pause: harness.Pace}
			producers = append(producers, from)
			producing.Go(func() {
				from.run(p.Addr, fmt.Sprintf("p%d.%d", p.ID, i), noMore, &pushed)
			})
		}
		for i := range 3 {
			to := &consumer{list: fmt.Sprintf("got:%d.%d", p.ID, i)}
			consumers = append(consumers, to)
			consuming.Go(func() {
				if err := to.run(p.Addr, int64(10*p.ID+i), enough, &consumed); err != nil {
					t.Error(err)
				}
			})
		}
	}
	for range 3 {
		harness.AwaitProgress(t, &consumed, 200)
		p := c.Leader(t)
		p.Kill()
		harness.AwaitProgress(t, &consumed, 20)
		p.Start()
	}
	harness.AwaitProgress(t, &consumed, 200)
	close(noMore)
	producing.Wait()
	nodetest.Eventually(t, "all jobs are taken", func() bool {
		n, err := c[0].Do("LLEN", "jobs")
		return err == nil && n == 0
	})
	close(enough)
	consuming.Wait()
	checkJobs(t, c[0], producers, consumers)
}

// checkJobs checks that every pushed job is in exactly one list, and that every job that a consumer received
// is in the list of that consumer.
func checkJobs(t *testing.T, p *harness.Node, producers []*producer, consumers []*consumer) {
	t.Helper()
	where := map[string]string{}
	for _, to := range consumers {
		all, _ := p.MustDo("LRANGE", to.list, "0", "-1").([]any)
		for _, job := range all {
			job := job.(string)
			if where[job] != "" {
				t.Errorf("%s was taken twice: by %s and %s", job, where[job], to.list)
			}
			where[job] = to.list
		}
		given := map[string]bool{}
		for _, job := range to.got {
			if given[job] || where[job] != to.list {
				t.Errorf("%s was given %s, which is in %q", to.list, job, where[job])
			}
			given[job] = true
		}
	}
	counts := map[string]int{}
	for _, from := range producers {
		for job, outcome := range from.outcomes {
			counts[outcome]++
			if taken := where[job] != ""; outcome != "unknown" && taken != (outcome == "done") {
				t.Errorf("pushing %s was %s, and it was taken: %v", job, outcome, taken)
			}
		}
	}
	if counts["done"] == 0 {
		t.Error("nothing was pushed")
	}
	t.Logf("pushed: %v, taken: %d", counts, len(where))
}

// TestBlockedThroughFailover keeps a client blocked on a follower while leaders are killed.
func TestBlockedThroughFailover(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	leader := c.Leader(t)
	followers := c.Others(leader)
	l := &reconnectingConn{addr: followers[0].Addr}
	if !l.dial() || l.conn.Send("BLPOP", "q", "0") != nil {
		t.Fatal("no connection")
	}
	defer l.close()
	nodetest.Eventually(t, "it waits", func() bool {
		info, err := followers[0].Do("INFO", "clients")
		return err == nil && strings.Contains(info.(string), "blocked_clients:1\r\n")
	})
	leader.Kill()
	c.Leader(t)
	followers[1].MustDo("RPUSH", "q", "v")
	reply, err := l.conn.Receive()
	if err != nil || fmt.Sprint(reply) != "[q v]" {
		t.Fatalf("it got %v, %v", reply, err)
	}
	if n := followers[1].MustDo("LLEN", "q"); n != 0 {
		t.Errorf("%v elements are left", n)
	}
}
