package cluster_test

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
	"redoubt/test/tier"
)

// channelOf returns the channel of a node's publisher.
func channelOf(p *harness.Node) string { return fmt.Sprint("from", p.ID) }

// publisher publishes ascending numbers through a node. It starts again from 0 on every new connection,
// because the outcome of the last message on a broken connection is unknown.
type publisher struct {
	node  *harness.Node
	pause time.Duration // after each message

	mu    sync.Mutex
	acked []int // acknowledged messages of each connection
}

func (p *publisher) run(stop <-chan struct{}) {
	for {
		c := harness.DialUntil(p.node.Addr, stop)
		if c == nil {
			return
		}
		p.mu.Lock()
		p.acked = append(p.acked, 0)
		run := len(p.acked) - 1
		p.mu.Unlock()
		for n := 0; ; {
			_, err := c.Do("PUBLISH", channelOf(p.node), fmt.Sprintf("%d:%d", run, n))
			what := harness.Outcome(err)
			if what == "unknown" {
				break
			}
			if what == "done" {
				n++
				p.mu.Lock()
				p.acked[run] = n
				p.mu.Unlock()
			}
			select {
			case <-stop:
				c.Close()
				return
			case <-time.After(p.pause):
			}
		}
		c.Close()
	}
}

// published returns the number of acknowledged messages of a connection, and the index of the latest
// connection.
func (p *publisher) published(run int) (count, last int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.acked[run], len(p.acked) - 1
}

// subscriber subscribes through a node to the channels of all publishers and checks that no message is
// missing while a connection lasts.
type subscriber struct {
	t          *testing.T
	node       *harness.Node
	publishers []*publisher

	mu     sync.Mutex
	run, n []int // last message of each publisher on this connection; -1: none
	got    int
	ended  int // connections that have ended
}

// listen subscribes and reads until the connection ends. It returns false after stop.
func (s *subscriber) listen(stop <-chan struct{}) bool {
	c := harness.DialUntil(s.node.Addr, stop)
	if c == nil {
		return false
	}
	defer c.Close()
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		select {
		case <-stop:
			c.Close()
		case <-ended:
		}
	}()
	words := []string{"SUBSCRIBE"}
	for _, p := range s.publishers {
		words = append(words, channelOf(p.node))
	}
	if c.Send(words...) != nil {
		return true
	}
	s.mu.Lock()
	for i := range s.publishers {
		s.run[i], s.n[i] = -1, -1
	}
	s.mu.Unlock()
	for {
		reply, err := c.Receive()
		if err != nil {
			time.Sleep(time.Millisecond) // usually there is no leader
			return true
		}
		if message := reply.([]any); message[0] == "message" {
			s.take(message[1].(string), message[2].(string))
		}
	}
}

// take checks that a message continues the sequence of its publisher.
func (s *subscriber) take(channel, text string) {
	i := slices.IndexFunc(s.publishers, func(p *publisher) bool { return channelOf(p.node) == channel })
	var run, n int
	if _, err := fmt.Sscanf(text, "%d:%d", &run, &n); err != nil {
		s.t.Errorf("node %d: message %q", s.node.ID, text)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got++
	switch {
	case s.run[i] < 0: // first message on this connection
	case run == s.run[i]:
		if n != s.n[i]+1 {
			s.t.Errorf("node %d: message %s of %s after %d:%d", s.node.ID, text, channel, s.run[i], s.n[i])
		}
	default:
		acked, _ := s.publishers[i].published(s.run[i])
		if n != 0 || run < s.run[i] || s.n[i]+1 < acked {
			s.t.Errorf("node %d: message %s of %s after %d:%d, of which %d were acknowledged", s.node.ID, text, channel,
				s.run[i], s.n[i], acked)
		}
	}
	s.run[i], s.n[i] = run, n
}

// caughtUp reports whether the current connection has received the latest messages of all publishers.
func (s *subscriber) caughtUp() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, p := range s.publishers {
		count, last := p.published(max(s.run[i], 0))
		if s.run[i] != last || s.n[i]+1 < count {
			return false
		}
	}
	return true
}

// messages runs a publisher and a subscriber on every node. A subscriber must receive all messages of a
// publisher in order, or its connection must end.
type messages struct {
	t                     *testing.T
	publishing, listening chan struct{}
	publishers            []*publisher
	subscribers           []*subscriber
	published, running    sync.WaitGroup
}

func startMessages(t *testing.T, c harness.Nodes, pause time.Duration) *messages {
	t.Helper()
	m := &messages{t: t, publishing: make(chan struct{}), listening: make(chan struct{})}
	for _, p := range c {
		m.publishers = append(m.publishers, &publisher{node: p, pause: pause})
	}
	for _, pub := range m.publishers {
		s := &subscriber{
			t:          t,
			node:       pub.node,
			publishers: m.publishers,
			run:        make([]int, len(c)),
			n:          make([]int, len(c)),
		}
		m.subscribers = append(m.subscribers, s)
		m.running.Go(func() {
			for s.listen(m.listening) {
				s.mu.Lock()
				s.ended++
				s.mu.Unlock()
			}
		})
		m.published.Go(func() { pub.run(m.publishing) })
	}
	m.await()
	return m
}

// endings returns how many connections of each node's subscriber have ended.
func (m *messages) endings() map[int]int {
	out := map[int]int{}
	for _, s := range m.subscribers {
		s.mu.Lock()
		out[s.node.ID] = s.ended
		s.mu.Unlock()
	}
	return out
}

// finish stops the publishers and waits until every subscriber has received the last messages.
func (m *messages) finish() {
	m.t.Helper()
	close(m.publishing)
	m.published.Wait()
	for _, s := range m.subscribers {
		s.awaitLast()
	}
	close(m.listening)
	m.running.Wait()
}

// TestPubSub publishes and subscribes through all nodes while nodes are killed and paused.
func TestPubSub(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	c.Leader(t)
	all := startMessages(t, c, harness.Pace)
	for _, choose := range []func() *harness.Node{
		func() *harness.Node { return c.Leader(t) },
		func() *harness.Node { return c.Others(c.Leader(t))[0] },
	} {
		p := choose()
		p.Kill()
		time.Sleep(200 * time.Millisecond)
		p.Start()
		c.Leader(t)
		all.await()
		p = choose()
		p.Signal(syscall.SIGSTOP)
		time.Sleep(4 * time.Second) // longer than a node may be silent
		p.Signal(syscall.SIGCONT)
		c.Leader(t)
		all.await()
	}
	all.finish()
}

// await waits until every subscriber has received 300 more messages.
func (m *messages) await() {
	m.t.Helper()
	for _, s := range m.subscribers {
		got := func() int {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.got
		}
		before := got()
		nodetest.Eventually(m.t, "messages arrive", func() bool { return got() > before+300 })
	}
}

// awaitLast waits until the subscriber has received the last message of every publisher. It publishes further
// messages meanwhile, for a subscriber that has reconnected after the last one.
func (s *subscriber) awaitLast() {
	s.t.Helper()
	nodetest.Eventually(s.t, fmt.Sprintf("the subscriber of node %d has the last message of all", s.node.ID),
		func() bool {
			if s.caughtUp() {
				return true
			}
			for _, pub := range s.publishers {
				_, last := pub.published(0)
				count, _ := pub.published(last)
				if _, err := pub.node.Do("PUBLISH", channelOf(pub.node),
					fmt.Sprintf("%d:%d", last, count)); err == nil {
					pub.mu.Lock()
					pub.acked[last]++
					pub.mu.Unlock()
				}
			}
			time.Sleep(50 * time.Millisecond)
			return s.caughtUp()
		})
	s.t.Logf("node %d: %d messages, %d connections ended", s.node.ID, s.got, s.ended)
}

// TestMessagesThroughLeader cuts the network between two followers that both hear the leader. Their subscribers must go
// on to hear what is published at the other one.
func TestMessagesThroughLeader(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	if !partition.Inside(t) {
		return
	}
	s := newSplit(t, 3)
	followers := s.c.Others(s.c.Leader(t))
	all := startMessages(t, followers, 5*time.Millisecond)
	a, b := followers[0].ID, followers[1].ID
	s.net.Cut(partition.Way{From: a, To: b}, partition.Way{From: b, To: a})
	all.await()
	all.finish()
	if s.net.Dropped() == 0 {
		t.Error("the network was not cut")
	}
}
