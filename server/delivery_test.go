package server

import (
	"strings"
	"sync/atomic"
	"testing"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/server/internal/commands"
)

// fakeDeliveries counts the deliveries.
type fakeDeliveries struct {
	finished      atomic.Int32
	fails, absent atomic.Bool
}

func (d *fakeDeliveries) Begin() (func() error, error) {
	return func() error {
		d.finished.Add(1)
		if d.fails.Load() {
			return nodeinfo.ErrUncertain
		}
		return nil
	}, nil
}

func (d *fakeDeliveries) Attend() (func() bool, error) {
	return func() bool { return !d.absent.Load() }, nil
}

func startWithDeliveries(t *testing.T) (*testServer, *fakeDeliveries) {
	s, d := startServer(t, Config{}), &fakeDeliveries{}
	s.clients.mu.Lock() // sessions are created under this lock
	defer s.clients.mu.Unlock()
	s.broker.Deliveries = d
	return s, d
}

func TestPublicationsShareTheirWait(t *testing.T) {
	s, d := startWithDeliveries(t)
	c, three := s.dial(t), strings.Repeat(request("PUBLISH", "a", "b"), 3)
	c.send(three + request("PING") + request("MULTI") + three + request("EXEC"))
	c.want(":0\r\n:0\r\n:0\r\n+PONG\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n:0\r\n:0\r\n:0\r\n")
	if n := d.finished.Load(); n != 2 {
		t.Errorf("a pipeline and a transaction took %d deliveries", n)
	}
	d.fails.Store(true)
	c.send(three + request("MULTI") + request("PUBLISH", "a", "b"))
	c.want(strings.Repeat("-"+nodeinfo.ErrorReply(nodeinfo.ErrUncertain).Text+"\r\n", 3) + "+OK\r\n+QUEUED\r\n")
	c.send(request("EXEC"))
	c.wantClosed()
}

func TestOnlyMissesDisconnect(t *testing.T) {
	s, d := startWithDeliveries(t)
	subscriber := s.dial(t)
	cache := s.dial(t)
	late := s.dial(t)
	subscriber.call("SUBSCRIBE", "a")
	cache.call("SUBSCRIBE", "__redis__:invalidate")
	s.engine.broadcastHandler.Lost(2)
	subscriber.call("PING")
	handler := s.engine.broadcastHandler
	handler.Missed(2)
	subscriber.wantClosed()
	cache.call("PING")
	handler.Missed(0)
	cache.wantClosed()
	d.absent.Store(true)
	late.send(request("SUBSCRIBE", "a"))
	late.wantClosed()
}

func TestSubscribeWaitsWhileLoading(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.behind.Store(true)
	c := s.dial(t)
	c.send(request("PING") + request("SUBSCRIBE", "a"))
	c.want("-" + commands.ErrLoading.Text + "\r\n")
	s.engine.behind.Store(false)
	c.want(subscribed("subscribe", "a", 1))
}

func TestQueuedSubscribeGetsNoPassingError(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.behind.Store(true)
	c := s.dial(t)
	c.send(request("MULTI") + request("SUBSCRIBE", "a"))
	c.want("+OK\r\n")
	s.engine.behind.Store(false)
	c.want("+QUEUED\r\n")
	writer := s.dial(t)
	writer.send(request("MULTI") + request("SET", "k", "v") + request("SUBSCRIBE", "a"))
	writer.want("+OK\r\n+QUEUED\r\n+QUEUED\r\n")
	s.engine.mu.Lock()
	s.engine.err = nodeinfo.ErrNoLeader
	s.engine.mu.Unlock()
	for _, c := range []*client{c, writer} {
		c.send(request("EXEC"))
		c.wantClosed()
	}
}
