//go:build e2e

package migrate_test

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/ports"
)

// balancer is a TCP load balancer. It takes its targets in turn, and skips those that refuse a connection.
type balancer struct {
	t       *testing.T
	addr    string
	stalled atomic.Bool // what the targets send is held back

	mu         sync.Mutex
	targets    []string
	turn       int
	ctx        context.Context // of the open connections
	disconnect context.CancelFunc
}

func startBalancer(t *testing.T, targets ...string) *balancer {
	b := &balancer{t: t, addr: ports.Cluster.Free(t), disconnect: func() {}}
	b.switchTo(targets...)
	listener, err := net.Listen("tcp", b.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go b.serve(client)
		}
	}()
	return b
}

// route replaces the targets of new connections.
func (b *balancer) route(targets ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.targets = targets
}

// switchTo closes all connections, and replaces the targets.
func (b *balancer) switchTo(targets ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.disconnect()
	b.targets = targets
	b.ctx, b.disconnect = context.WithCancel(b.t.Context())
}

// dial returns no connection if all targets refuse.
func (b *balancer) dial() (context.Context, net.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for range b.targets {
		server, err := net.Dial("tcp", b.targets[b.turn%len(b.targets)])
		b.turn++
		if err == nil {
			return b.ctx, server
		}
	}
	return b.ctx, nil
}

func (b *balancer) serve(client net.Conn) {
	defer client.Close()
	ctx, server := b.dial()
	if server == nil {
		return
	}
	defer context.AfterFunc(ctx, func() { client.Close() })()
	go func() {
		_, _ = io.Copy(server, client)
		server.Close()
	}()
	buf := make([]byte, 32<<10)
	for {
		n, readErr := server.Read(buf)
		for b.stalled.Load() && ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		if _, err := client.Write(buf[:n]); err != nil || readErr != nil {
			return
		}
	}
}
