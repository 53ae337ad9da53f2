package link

import (
	"context"
	"sync/atomic"
	"time"

	"redoubt/internal/system/await"
)

// refusalRest is how long ConnectAt leaves a node alone after a failure. Thousands of subscribers may keep trying it.
const refusalRest = 100 * time.Millisecond

// life is what the streams to one node share.
type life struct {
	ctx        context.Context // ends when the node falls silent
	cancel     context.CancelFunc
	handshakes chan struct{}         // a semaphore
	refusal    atomic.Pointer[error] // of ConnectAt within the last refusalRest, or nil
	contacted  atomic.Bool           // the node is the contact of its shard
	leaderless atomic.Bool           // by its last report
	trunks     trunkSet
}

func newLife(ctx context.Context) *life {
	l := &life{handshakes: make(chan struct{}, handshakesMax)}
	l.ctx, l.cancel = context.WithCancel(ctx)
	return l
}

// lifeOf returns the life of a node of another shard.
func (p *peer) lifeOf(addr string) *life {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.lives[addr]; l == nil || l.ctx.Err() != nil {
		p.lives[addr] = newLife(p.ctx)
		go p.guard(addr, p.lives[addr])
	}
	return p.lives[addr]
}

// guard ends a life when its node has been silent for silenceMax. Subscribers and client caches only listen, so nothing
// else tells them of a follower that is frozen.
func (p *peer) guard(addr string, l *life) {
	defer l.cancel()
	heard := time.Now()
	if w, err := p.openWatch(p.ctx, addr); err == nil {
		context.AfterFunc(l.ctx, w.Close)
		for err == nil {
			heard = time.Now()
			l.leaderless.Store(!w.last.Report.Up)
			_, err = w.receive()
		}
	}
	p.mu.Lock()
	if p.lives[addr] == l {
		delete(p.lives, addr)
	}
	p.mu.Unlock()
	await.Sleep(l.ctx, silenceMax-time.Since(heard)) // the last replies of a node that has stopped may be under way
}
