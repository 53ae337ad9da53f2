package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/system/await"
)

// A node that cannot serve a client at the moment may relay the client's connection: it opens a stream to a peer,
// describes the client, and from then on both nodes copy bytes. Each record of the stream carries some of those bytes,
// and an empty record marks the end of one direction.
//
//	opener                       accepter
//	opening                 ->
//	                        <-   greeting
//	description of client   ->
//	                        <-   why it is refused, or an empty record
//	bytes                  <-->  bytes
//
// If both nodes support heartbeats, the bytes of a record follow one byte of padding, and a record with nothing else
// is a heartbeat. The accepter sends them until its direction ends, and the opener until it closes the stream. The
// accepter closes last, because a heartbeat to a closed socket would reset the connection and discard the last replies.

// TakeRelayed serves a client relayed by another node; about is that node's description of the client. It takes
// ownership of the connection unless it returns an error, and must not block.
type TakeRelayed func(from uint64, about []byte, client net.Conn) error

const (
	// relayBuffer and relayPiece are the buffer sizes for idle and busy relays. Idle buffers are small because there
	// may be one relay per client.
	relayBuffer, relayPiece = 4 << 10, 64 << 10
	// relayLinger is how long a client may keep sending after the other direction has ended.
	relayLinger = 5 * time.Second
	// relayLostAfter replaces lostAfter for guests and for the opener of a relay without heartbeats. It is long because
	// the peer stops reading while a command blocks, which is indistinguishable from a lost connection.
	relayLostAfter = time.Minute
	// A relay sends a heartbeat every relayHeartbeat, and ends when it has waited relaySilence for the next byte.
	relayHeartbeat, relaySilence = time.Second, 5 * time.Second
)

// Relay is a stream that carries the connection of one client.
type Relay struct {
	t       *TCP
	s       *stream
	peer    uint64
	serving bool // this node serves the client
	ctx     context.Context
	cancel  func() // ends the relay
	padding int    // bytes at the start of each record that is not empty

	sendMu await.Mutex
	muted  bool // the accepter has sent its last record
}

// SetRelayed sets the function that serves the clients that other nodes relay. Without it they are rejected.
func (t *TCP) SetRelayed(take TakeRelayed) { t.takeRelayed.Store(&take) }

// LimitRelays sets how many relays there may be, from and to this node. Each takes up to three open files.
func (t *TCP) LimitRelays(limit int) { t.relays.limit.Store(int64(limit)) }

// RelayAs sets the hello of this node and the last known addresses of its peers. It must be called before Relay, which
// then works even before Start.
func (t *TCP) RelayAs(self Hello, peers map[uint64]string) {
	t.relays.self = self
	t.relays.known = peers
}

// Relay asks a peer to serve a client, until ctx ends. If secret is set, the client's data may be sent only
// over TLS. The caller must call Carry if there is no error.
func (t *TCP) Relay(ctx context.Context, to uint64, about []byte, secret bool) (*Relay, error) {
	if t.relays.full() {
		return nil, errRelaysMax
	}
	open, cancel := context.WithCancel(t.ctx) // the stream lives longer than ctx
	asking := context.AfterFunc(ctx, cancel)
	r, err := t.askPeer(open, to, about, secret)
	if inTime := asking(); err == nil && !inTime {
		r.s.close()
		err = ctx.Err()
	}
	if err != nil {
		cancel()
		return nil, err
	}
	r.ctx = open
	r.cancel = cancel
	t.relays.add(r)
	r.watch()
	return r, nil
}

// askPeer opens a stream to a peer that agrees to serve a client.
func (t *TCP) askPeer(ctx context.Context, to uint64, about []byte, secret bool) (*Relay, error) {
	addr := t.relays.known[to]
	if p := t.peer(to); p != nil {
		addr = p.addr
	}
	if addr == "" {
		return nil, fmt.Errorf("node %d is not a peer", to)
	}
	hello := t.relays.self
	hello.To = to
	s, theirs, err := t.connect(ctx, target{id: to, addr: addr}, opening{Hello: hello, Relay: true})
	if err != nil {
		return nil, err
	}
	switch {
	case theirs.From != to || theirs.ClusterID != hello.ClusterID:
		err = fmt.Errorf("another node answers at the address of node %d", to)
	case secret && s.tls == nil:
		err = fmt.Errorf("there is no TLS with node %d, and the client uses it", to)
	default:
		err = askToServe(s, to, about)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return &Relay{t: t, s: s, peer: to}, nil
}

// askToServe describes a client to the node at the other end of s, and returns nil if that node will serve it.
func askToServe(s *stream, to uint64, about []byte) error {
	if err := errors.Join(s.shrink(relayBuffer), s.setTimeout(helloTimeout), s.send(about)); err != nil {
		return err
	}
	refusal, err := s.read(helloMax)
	if err = errors.Join(err, s.setTimeout(0)); err == nil && len(refusal) > 0 {
		return fmt.Errorf("node %d refuses: %s", to, refusal)
	}
	return err
}

// serveRelay passes a relayed client to the local server, and carries its traffic until the connection ends.
func (t *TCP) serveRelay(s *stream, from uint64) {
	r := &Relay{t: t, s: s, peer: from, serving: true}
	r.ctx, r.cancel = context.WithCancel(t.ctx)
	defer r.cancel()
	client, err := t.connectLocally(s, from)
	reply := []byte(nil)
	if err != nil {
		reply = []byte(err.Error())
	} else {
		t.relays.add(r) // before the other node may ask for the next one
	}
	if sendErr := errors.Join(s.send(reply[:min(len(reply), helloMax)]), s.setTimeout(0)); err == nil &&
		sendErr != nil {
		t.relays.remove(r)
		_ = client.Close()
		return
	}
	if err != nil {
		t.protect.Logger.Debug("a client of another node is refused", zap.Uint64("node", from), zap.Error(err))
		return
	}
	r.watch()
	r.Carry(client)
}

// connectLocally creates a local connection, passes one end to takeRelayed, and returns the other end.
func (t *TCP) connectLocally(s *stream, from uint64) (client net.Conn, err error) {
	if err := s.setTimeout(helloTimeout); err != nil {
		return nil, err
	}
	about, err := s.read(helloMax)
	if err != nil {
		return nil, err
	}
	take := t.takeRelayed.Load()
	switch {
	case take == nil:
		return nil, errors.New("this node serves no clients")
	case t.relays.full():
		return nil, errRelaysMax
	}
	// Give the server a real socket, so that it can poll it with its other clients and detect a disconnect during a
	// blocking command.
	client, theirs, err := t.dialer.Network.Pair()
	if err != nil {
		return nil, err
	}
	if err := (*take)(from, about, theirs); err != nil {
		return nil, errors.Join(err, client.Close(), theirs.Close())
	}
	return client, nil
}

// watch starts heartbeats and the idle timeout, if the peer supports heartbeats.
func (r *Relay) watch() {
	if r.s.heartbeats || r.serving {
		r.t.Network().LimitUnacknowledged(r.s.socket, 0) // it would also end a client that is slow to read
	}
	if !r.s.heartbeats {
		return
	}
	r.padding = 1
	r.s.limitSilence(relaySilence)
	await.Keepalive(r.ctx, relayHeartbeat, func() {
		_ = r.send(make([]byte, r.padding)) // the reader notices a failure, after the last replies
	})
}

func (r *Relay) send(record []byte) error {
	r.sendMu.Lock()
	defer r.sendMu.Unlock()
	if r.muted {
		return nil
	}
	r.muted = r.serving && len(record) == 0
	return r.s.send(record)
}

// Carry copies bytes between the client and the other node until both directions have ended. If either connection
// breaks, it closes the other one too. It closes client.
func (r *Relay) Carry(client net.Conn) {
	end := func() {
		_ = client.Close()
		r.s.close()
	}
	defer r.t.relays.remove(r)
	defer r.cancel()
	defer end()
	defer context.AfterFunc(r.ctx, end)() // both sides may be waiting for the client
	var sending sync.WaitGroup
	sending.Go(func() {
		if r.sendFrom(client) != nil {
			end()
		} else if r.serving && !r.s.heartbeats { // the server has closed the connection
			_ = r.s.conn.SetReadDeadline(time.Now().Add(relayLinger))
		}
	})
	switch {
	case r.receiveFor(client) != nil:
		end()
	case !r.serving:
		_ = client.SetReadDeadline(time.Now().Add(relayLinger))
		_ = r.s.conn.SetWriteDeadline(time.Now().Add(relayLinger + relaySilence))
	case r.s.heartbeats:
		_, _ = io.Copy(io.Discard, r.s.r) // until the opener closes or falls silent
		end()
	}
	sending.Wait()
}

// sendFrom forwards the client's input until it ends or the read deadline passes.
func (r *Relay) sendFrom(client net.Conn) error {
	small := make([]byte, relayBuffer)
	for b := small; ; {
		n, err := client.Read(b[r.padding:])
		n += r.padding
		if n > r.padding {
			if err := r.send(b[:n]); err != nil {
				return err
			}
		}
		switch {
		case errors.Is(err, net.ErrClosed) && !r.serving:
			return err
		case err != nil: // also after a reset, so that what was sent before it is executed
			return r.send(nil)
		case n == len(b) && n < relayPiece:
			b = make([]byte, relayPiece)
		case n < relayBuffer:
			b = small
		}
	}
}

// receiveFor copies the peer's data to the client, and then half-closes the client connection. If the client has left,
// it discards the data, since the rest of the client's input may still be on its way to the peer.
func (r *Relay) receiveFor(client net.Conn) error {
	var gone error
	for {
		b, err := r.s.read(relayPiece)
		if err != nil {
			return err
		}
		if len(b) == 0 {
			break
		}
		if gone == nil && len(b) > r.padding {
			_, gone = client.Write(b[r.padding:])
		}
		if errors.Is(gone, net.ErrClosed) && !r.serving {
			return gone
		}
	}
	if half, ok := client.(interface{ CloseWrite() error }); ok && gone == nil {
		return half.CloseWrite()
	}
	return nil
}

// relays is the set of open relays. They end when the node loses its control stream to the peer. That covers relays
// without heartbeats, and those that do not read because they wait for their client.
type relays struct {
	self  Hello // see RelayAs
	known map[uint64]string
	limit atomic.Int64 // 0 means no limit
	mu    sync.Mutex
	all   map[*Relay]struct{}
}

var errRelaysMax = errors.New("a node relays as many clients as its open files allow")

func (l *relays) full() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	limit := l.limit.Load()
	return limit != 0 && int64(len(l.all)) >= limit
}

func (l *relays) add(r *Relay) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all[r] = struct{}{}
}

func (l *relays) remove(r *Relay) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.all, r)
}

// lost ends all relays from and to a peer.
func (l *relays) lost(peer uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for r := range l.all {
		if r.peer == peer {
			r.cancel()
		}
	}
}
