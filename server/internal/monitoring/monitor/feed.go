package monitor

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/await"
	"redoubt/server/internal/remote/relay"
)

// redialInterval is how often feeds are opened to nodes that have started or could not be reached.
const redialInterval = 250 * time.Millisecond

// feed is the receiving end of another node's MONITOR stream.
type feed struct {
	net.Conn // nil: the engine uses only the methods below
	show     func(context.Context, []byte)
	ctx      context.Context // done when the client stops monitoring, or the connection ends
	cancel   func()
	request  *bytes.Reader
	begun    func() // called with the OK: from now on the node shows its calls
	started  bool
	rest     []byte // an incomplete last line
}

// Read returns the MONITOR call, and then blocks until the feed ends.
func (f *feed) Read(b []byte) (int, error) {
	if f.request.Len() > 0 {
		return f.request.Read(b)
	}
	<-f.ctx.Done()
	return 0, io.EOF
}

// Write passes on whole lines, without the OK.
func (f *feed) Write(b []byte) (int, error) {
	end := bytes.LastIndexByte(b, '\n') + 1
	if end == 0 {
		f.rest = append(f.rest, b...)
		return len(b), nil
	}
	lines := append(f.rest, b[:end]...)
	f.rest = bytes.Clone(b[end:])
	if !f.started {
		if lines[0] == '-' { // such as BUSY; the feed is opened again
			return 0, io.ErrClosedPipe
		}
		lines = lines[bytes.IndexByte(lines, '\n')+1:]
		f.started = true
		f.begun()
	}
	f.show(f.ctx, lines)
	return len(b), nil
}

// Close is part of net.Conn.
func (f *feed) Close() error {
	f.cancel()
	return nil
}

// SetReadDeadline is part of net.Conn.
func (f *feed) SetReadDeadline(time.Time) error { return nil }

// Feeds streams the other nodes' commands to one client. It runs MONITOR on every node in this shard and on one node in
// each other shard, which opens its own feeds in turn. There is no cost while nobody is monitoring.
type Feeds struct {
	Engine relay.Engine
	Nodes  func() []uint64 // returns the other nodes that are up
	Shards link.Cluster    // nil if the client sees only this shard
	Client relay.Client
	Show   func(ctx context.Context, lines []byte)

	mu  sync.Mutex
	fed []source // those that have a feed
}

// source is a node of this shard, or another shard.
type source struct {
	node  uint64
	shard shard.ID
}

func (l *Feeds) sources() (all []source) {
	for _, node := range l.Nodes() {
		all = append(all, source{node: node})
	}
	if l.Shards != nil {
		for _, id := range l.Shards.View().OthersUp() {
			all = append(all, source{shard: id})
		}
	}
	return all
}

// open connects to the sources that lack a feed. The returned WaitGroup is done once each has started or failed.
func (l *Feeds) open(ctx context.Context) *sync.WaitGroup {
	l.mu.Lock()
	defer l.mu.Unlock()
	opened := &sync.WaitGroup{}
	for _, from := range l.sources() {
		if slices.Contains(l.fed, from) {
			continue
		}
		l.fed = append(l.fed, from)
		opened.Add(1)
		f := &feed{
			show:    l.Show,
			begun:   sync.OnceFunc(opened.Done),
			request: bytes.NewReader(resp.AppendCommand(nil, "MONITOR")),
		}
		f.ctx, f.cancel = context.WithCancel(ctx)
		go l.carry(from, f)
	}
	return opened
}

// carry lets a feed run until it ends or the connection breaks. Then keepOpen opens another one.
func (l *Feeds) carry(from source, f *feed) {
	client := l.Client
	client.Call = true
	client.Proto = 2
	if from.shard != 0 {
		if lines, err := relay.SendTrusted(f.ctx, l.Shards, from.shard, l.Client, []byte("MONITOR")); err == nil {
			_, _ = io.Copy(f, lines)
		}
	} else if carry, err := relay.Open(l.Engine, from.node, client); err == nil {
		carry(f)
	}
	f.begun()
	f.cancel()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fed = slices.DeleteFunc(l.fed, func(s source) bool { return s == from })
}

// keepOpen opens feeds from nodes that have started or come back.
func (l *Feeds) keepOpen(ctx context.Context) {
	for range await.Every(ctx, redialInterval) {
		l.open(ctx)
	}
}

// Start opens the feeds, and keeps them open until the context is done. It returns when all nodes have confirmed,
// or after relay.Timeout.
func (l *Feeds) Start(ctx context.Context) {
	opened, begun := l.open(ctx), make(chan struct{})
	go func() {
		opened.Wait()
		close(begun)
	}()
	select {
	case <-begun:
	case <-time.After(relay.Timeout):
	case <-ctx.Done():
	}
	go l.keepOpen(ctx)
}
