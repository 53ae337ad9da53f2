package transport

import (
	"context"
	"errors"
	"sync"
	"time"

	"redoubt/internal/system/await"
)

const (
	// QueueMax limits the bytes that wait to be sent to a peer in one class. Further frames are dropped. A
	// single larger frame is accepted if the queue is empty.
	QueueMax = 64 << 20
	// drainTimeout bounds how long Close waits for queued frames to be written.
	drainTimeout = time.Second
	linkRetryMin = 50 * time.Millisecond
	linkRetryMax = time.Second
)

// link sends the frames of one class to one peer, batching those that queue up during a write. Frames are dropped while
// there is no connection: callers retransmit what matters, and stale frames would only delay new ones.
type link struct {
	ctx     context.Context // ends when the peer is removed
	to      target
	class   Class
	handler Handler
	relays  *relays
	connect func(context.Context, target, opening) (*stream, Hello, error)

	mu     sync.Mutex
	open   *stream    // nil if there is no stream
	queue  [][][]byte // frames, each in parts
	bytes  int
	unsent bool      // a frame is queued or being written
	stats  PeerStats // of this class
	wakeup chan struct{}
	again  chan struct{} // the peer seems reachable, so the next attempt need not wait
	spare  [][][]byte    // an empty queue for reuse by run
}

func (l *link) send(frame [][]byte) {
	size := 0
	for _, part := range frame {
		size += len(part)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open == nil || l.bytes > 0 && l.bytes+size > QueueMax {
		l.stats.DroppedFrames++
		return
	}
	l.stats.SentFrames++
	l.stats.SentBytes += uint64(size)
	l.queue = append(l.queue, frame)
	l.bytes += size
	l.unsent = true
	await.Notify(l.wakeup)
}

// run keeps a stream open until the peer is removed.
func (l *link) run() {
	var backoff await.Backoff
	for {
		began := time.Now()
		err := l.serve()
		if l.ctx.Err() != nil {
			return
		}
		lost, refused := l.use(nil), (*RefusedError)(nil)
		if lost && l.class == Control {
			l.relays.lost(l.to.id)
		}
		switch {
		case l.class != Control:
		case errors.As(err, &refused):
			l.handler.Refused(l.to.id, refused)
		case lost:
			l.handler.PeerDown(l.to.id, err)
		default:
			l.handler.Unreached(l.to.id, l.to.addr, err)
		}
		if time.Since(began) > linkRetryMax {
			backoff = await.Backoff{}
		}
		select {
		case <-time.After(backoff.Next(linkRetryMin, linkRetryMax)):
		case <-l.again:
		case <-l.ctx.Done():
			return
		}
	}
}

// use makes s the stream for all further frames; nil means that frames are dropped. It returns whether there
// was a stream before.
func (l *link) use(s *stream) (was bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	was = l.open != nil
	l.open = s
	if s != nil {
		l.stats.Connects++
	}
	l.queue = nil
	l.bytes = 0
	l.unsent = false
	return was
}

// closeUnless makes the link reconnect at once, unless its stream leads to the process with the given Hello.Run.
func (l *link) closeUnless(run uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open != nil && l.open.run != run {
		l.open.close()
		await.Notify(l.again)
	}
}

// serve opens a stream and sends frames on it until it breaks.
func (l *link) serve() error {
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	s, hello, err := l.connect(ctx, l.to, opening{})
	if err != nil {
		return err
	}
	defer s.close()
	s.run = hello.Run
	s.heartbeats = hello.Monitors
	if l.class == Control {
		l.handler.PeerUp(l.to.id)
	}
	l.use(s)
	broken := make(chan error, 1)
	go func() { broken <- s.awaitEnd() }()
	if s.heartbeats {
		await.Keepalive(ctx, pingInterval, func() { l.send(nil) })
	}
	for {
		select {
		case err := <-broken:
			return err
		case <-l.wakeup:
		}
		if err := l.flush(s); err != nil {
			return err
		}
	}
}

// flush sends the queued frames.
func (l *link) flush(s *stream) error {
	l.mu.Lock()
	queue := l.queue
	l.queue = l.spare
	l.bytes = 0
	l.mu.Unlock()
	err := s.sendAll(queue)
	clear(queue)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spare = queue[:0]
	l.unsent = len(l.queue) > 0
	return err
}

// drain waits until all frames were written to the socket or dropped, or until the deadline. It does not wait
// for a link that has stopped, because nothing writes its frames.
func (l *link) drain(deadline time.Time) {
	for ; l.ctx.Err() == nil && time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		l.mu.Lock()
		unsent := l.unsent
		l.mu.Unlock()
		if !unsent {
			return
		}
	}
}
