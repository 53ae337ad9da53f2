package router

import (
	"context"
	"time"

	"redoubt/internal/await"
	"redoubt/internal/shard"
)

// listenRetry is how soon a shard is tried again that could not be reached.
const listenRetry = 250 * time.Millisecond

// Listen has all other shards report the changes of keys with these prefixes, as CLIENT TRACKING ON BCAST does. It replaces
// the earlier prefixes; without prefixes it only ends the reports. The reports come from guests of their own, which are opened
// again while the client is idle. The client is told to empty its cache whenever reports may have been missed.
func (c *Client) Listen(prefixes []string) {
	stopEarlier := c.stopListening
	defer stopEarlier() // last, so that no change is missed in between
	if len(prefixes) == 0 {
		return
	}
	c.renewUser()
	l := &listener{client: c, visit: c.visit, call: control(VerbListen), guests: map[shard.ID]*guest{}, lost: make(chan struct{}, 1)}
	for _, prefix := range prefixes {
		l.call = append(l.call, []byte(prefix))
	}
	l.ctx, c.stopListening = context.WithCancel(c.ctx)
	l.connect()
	go l.run()
}

// listener keeps a guest at each other shard.
type listener struct {
	client *Client
	ctx    context.Context
	visit  Visit
	call   [][]byte
	guests map[shard.ID]*guest
	lost   chan struct{}
}

func (l *listener) run() {
	for {
		changed := l.client.shards.Changed()
		added, complete := l.connect()
		if added {
			l.client.host.Invalidate(nil)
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

// connect opens the guests that are missing.
func (l *listener) connect() (added, complete bool) {
	v, complete := l.client.view(), true
	for _, id := range concerned(v) {
		if g := l.guests[id]; id == v.Self || g != nil && !g.closed() {
			continue
		}
		g := l.client.open(l.ctx, l.visit, id)
		if g == nil {
			complete = false
			continue
		}
		if g.send(1, l.call); g.read().IsError() {
			g.close()
			complete = false
			continue
		}
		l.guests[id], added = g, true
		context.AfterFunc(g.ctx, l.noteLoss)
	}
	return added, complete
}

func (l *listener) noteLoss() {
	if l.ctx.Err() != nil {
		return
	}
	l.client.host.Invalidate(nil)
	await.Notify(l.lost)
}
