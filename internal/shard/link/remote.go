package link

import (
	"context"
	"sync/atomic"
	"time"

	"redoubt/internal/system/await"
)

// redialDelay is how long ConnectAt leaves a node alone after a failure. Thousands of subscribers may keep trying it.
const redialDelay = 100 * time.Millisecond

// remoteNode is what the streams to one node share.
type remoteNode struct {
	ctx        context.Context // ends when the node falls silent
	cancel     context.CancelFunc
	handshakes chan struct{}         // a semaphore
	refusal    atomic.Pointer[error] // of ConnectAt within the last refusalRest, or nil
	contacted  atomic.Bool           // the node is the contact of its shard
	leaderless atomic.Bool           // by its last report
	trunks     trunkSet
}

func newRemoteNode(ctx context.Context) *remoteNode {
	l := &remoteNode{handshakes: make(chan struct{}, handshakesMax)}
	l.ctx, l.cancel = context.WithCancel(ctx)
	return l
}

// nodeAt returns the life of a node of another shard.
func (p *peer) nodeAt(addr string) *remoteNode {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.nodes[addr]; l == nil || l.ctx.Err() != nil {
		p.nodes[addr] = newRemoteNode(p.ctx)
		go p.guard(addr, p.nodes[addr])
	}
	return p.nodes[addr]
}

// guard ends a life when its node has been silent for silenceMax. Subscribers and client caches only listen, so nothing
// else tells them of a follower that is frozen.
func (p *peer) guard(addr string, l *remoteNode) {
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
	if p.nodes[addr] == l {
		delete(p.nodes, addr)
	}
	p.mu.Unlock()
	await.Sleep(l.ctx, silenceMax-time.Since(heard)) // the last replies of a node that has stopped may be under way
}
