package router

import (
	"context"
	"sync"
	"time"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// listenRetry is the delay before reconnecting to an unreachable shard.
const listenRetry = 250 * time.Millisecond

// Listen subscribes to invalidations for the given prefixes on all other shards, like CLIENT TRACKING ON BCAST,
// replacing any earlier prefixes. It uses dedicated proxies, which reconnect in the background. Whenever invalidations
// may have been missed, the client is told to flush its cache.
func (c *Client) Listen(prefixes []string) {
	if c.listener != nil {
		defer c.listener.stop() // last, so that no change is missed in between
	}
	c.renewUser()
	l := &listener{
		shards:     c.shards,
		dialer:     c.dialer,
		invalidate: c.host.Invalidate,
		call:       control(VerbListen),
		lost:       make(chan struct{}, 1),
	}
	for _, prefix := range prefixes {
		l.call = append(l.call, []byte(prefix))
	}
	l.ctx, l.stop = context.WithCancel(c.ctx)
	l.dialer.life = l.ctx
	c.listener = l
	l.connect()
	go l.run()
}

// EndTracking ends the invalidations from all proxies. c may be nil.
func (c *Client) EndTracking() {
	if c == nil {
		return
	}
	if c.listener != nil {
		c.listener.stop()
		c.listener = nil
	}
	for _, p := range c.proxies.list {
		p.tracks.Store(false)
		p.muted.Store(true)
	}
}

// listener keeps a proxy at each other shard.
type listener struct {
	shards     Shards
	invalidate func(from shard.ID, keys []string)
	ctx        context.Context
	dialer     dialer
	call       [][]byte
	stop       context.CancelFunc
	proxies    sync.Map // from shard.ID to *proxy
	lost       chan struct{}
}

// noteCall is called before the client sends a call to a shard. l may be nil.
func (l *listener) noteCall(to shard.ID) {
	p := l.proxyAt(to)
	if l == nil || p != nil && !p.closed() && p.isCurrent() {
		return
	}
	if p != nil {
		p.close()
	}
	l.invalidate(0, nil) // delivered after the reply, so the client caches nothing that is untracked
}

// proxyAt returns the proxy at a shard, or nil. l may be nil. Any goroutine may call it.
func (l *listener) proxyAt(id shard.ID) *proxy {
	if l == nil {
		return nil
	}
	if p, found := l.proxies.Load(id); found {
		return p.(*proxy)
	}
	return nil
}

func (l *listener) run() {
	for {
		changed := l.shards.Changed()
		added, complete := l.connect()
		if added {
			l.invalidate(0, nil)
		}
		var retry <-chan time.Time
		if !complete {
			retry = time.After(listenRetry)
		}
		select {
		case <-changed:
		case <-retry:
		case <-l.lost:
		case <-l.ctx.Done():
			return
		}
	}
}

// connect opens the proxies that are missing.
func (l *listener) connect() (added, complete bool) {
	v, complete := currentView(l.shards), true
	for _, id := range concerned(v) {
		if p := l.proxyAt(id); id == v.Self || p != nil && !p.closed() {
			continue
		}
		if isDown(v, id) { // CLIENT TRACKING must not wait for a shard that the client may never use
			complete = false
			continue
		}
		p := l.dialer.open(l.ctx, id)
		if p == nil {
			complete = false
			continue
		}
		p.makePrivate(l.invalidate)
		p.send(nil, l.call)
		if p.read().IsError() {
			p.close()
			complete = false
			continue
		}
		l.proxies.Store(id, p)
		added = true
		context.AfterFunc(p.ctx, l.noteLoss)
	}
	return added, complete
}

func (l *listener) noteLoss() {
	if l.ctx.Err() != nil {
		return
	}
	l.invalidate(0, nil)
	await.Notify(l.lost)
}
