package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/system/await"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/network"
	"redoubt/wire"
)

const (
	// helloMax limits records of nodes that are not admitted yet.
	helloMax = 32 << 10
	// helloTimeout applies separately to connecting (excluding the DNS lookup) and to the handshake.
	helloTimeout = 2 * time.Second
	// streamIdle is how long a chunk of a snapshot may take, or a write that the peer does not confirm.
	streamIdle = 30 * time.Second
	// verifyTimeout is how long the receiver of a snapshot may take to verify it.
	verifyTimeout = 10 * streamIdle
	streamBuffer  = 64 << 10
	// lostAfter closes a stream of frames if the peer acknowledges nothing for this long. TCP alone would
	// retransmit for a quarter of an hour, at doubling intervals: after a network failure of one minute, a
	// connection might take another minute to recover.
	lostAfter = 2 * time.Second
	// handshakesMax limits the connections in the handshake.
	handshakesMax = 256
)

// keepAlive detects dead peers after 15 seconds.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 2}

// TCP is the raftnode.Transport of real clusters. A node opens one connection per Class to each peer and only
// sends on it; it receives on the connections that peers have opened. All carry records (record.go),
// beginning with a handshake (handshake.go).
type TCP struct {
	ln      net.Listener
	protect Protection
	tls     tlsState
	streams streamSet
	gate    *wire.Gate
	dialer  dial.Dialer
	handler Handler
	started chan struct{} // closed when handler is set
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	accepting   sync.Once
	reception   atomic.Pointer[reception]
	responder   atomic.Pointer[Responder]
	takeRelayed atomic.Pointer[TakeRelayed]
	serveGuest  atomic.Pointer[func(*Guest)]
	relays      relays

	mu      sync.Mutex
	peers   map[uint64]*peer
	inflows map[uint64]*inflowCounters // by sender
}

// NewTCP returns a transport that listens on ln once it is started.
func NewTCP(ln net.Listener, protect Protection) *TCP {
	t := &TCP{ln: ln, protect: protect.withDefaults(), gate: wire.NewGate(handshakesMax), peers: make(map[uint64]*peer)}
	t.inflows = make(map[uint64]*inflowCounters)
	t.dialer.Network = network.System
	t.tls.setMode(t.protect.TLS)
	t.started = make(chan struct{})
	t.relays.all = make(map[*Relay]struct{})
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// SetNetwork replaces the operating system's network. It must precede any other use of the transport.
func (t *TCP) SetNetwork(n network.Network) { t.dialer.Network = n }

// Network returns the network on which the transport dials.
func (t *TCP) Network() network.Network { return t.dialer.Network }

// Start implements raftnode.Transport.
func (t *TCP) Start(handler Handler) error {
	t.handler = handler
	close(t.started)
	t.beginAccepting()
	return nil
}

// Addr returns the address of the listener.
func (t *TCP) Addr() net.Addr { return t.ln.Addr() }

// accept serves incoming connections.
func (t *TCP) accept() {
	var backoff await.Backoff
	for {
		conn, err := t.ln.Accept()
		if errors.Is(err, net.ErrClosed) || t.ctx.Err() != nil {
			return
		}
		if err != nil { // such as too many open files
			t.protect.Logger.Warn("a connection of another node could not be accepted", zap.Error(err))
			await.Sleep(t.ctx, backoff.Next(linkRetryMin, linkRetryMax))
			continue
		}
		backoff = await.Backoff{}
		t.running.Go(func() { t.serve(conn) })
	}
}

// SetPeers implements raftnode.Transport.
func (t *TCP) SetPeers(addrs map[uint64]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return
	}
	for id, p := range t.peers {
		if addrs[id] != p.addr {
			p.cancel()
			delete(t.peers, id)
		}
	}
	for id, addr := range addrs {
		if t.peers[id] == nil {
			t.peers[id] = t.newPeer(target{id: id, addr: addr})
		}
	}
}

func (t *TCP) peer(id uint64) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers[id]
}

// Send implements raftnode.Transport.
func (t *TCP) Send(to uint64, class Class, frame ...[]byte) {
	if p := t.peer(to); p != nil {
		p.links[class].send(frame)
	}
}

// Peers implements raftnode.TransportStats.
func (t *TCP) Peers() map[uint64]PeerStats {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[uint64]PeerStats, len(t.peers))
	for id, p := range t.peers {
		all[id] = p.stats()
	}
	return all
}

// Close implements raftnode.Transport. It first writes the queued frames, such as a farewell.
func (t *TCP) Close() error {
	t.mu.Lock()
	peers := maps.Clone(t.peers)
	t.mu.Unlock()
	deadline := time.Now().Add(drainTimeout)
	for _, p := range peers {
		for _, l := range p.links {
			l.drain(deadline)
		}
	}
	t.mu.Lock() // SetPeers adds no more peers
	t.cancel()
	t.mu.Unlock()
	err := t.ln.Close()
	t.running.Wait()
	return err
}

// serve handles an incoming connection. Errors after the handshake are not logged: the peer notices them and
// opens a new stream.
func (t *TCP) serve(conn net.Conn) {
	leave := t.gate.Enter(conn)
	s := newStream(t.ctx, conn)
	first, err := t.acceptHandshake(s)
	leave()
	defer s.close()
	if err != nil {
		t.logRefused(conn.RemoteAddr(), err)
		return
	}
	if first.Ask {
		return
	}
	if first.Guest {
		(*t.serveGuest.Load())(&Guest{t: t, s: s, serving: true, listen: first.Hello.Listen})
		return
	}
	t.dialBack(first.Hello)
	if first.Snapshot {
		s.watchInput(t.countersOf(first.Hello.From))
		_ = t.serveSnapshot(s, first.Hello.From)
		return
	}
	if first.Relay {
		t.serveRelay(s, first.Hello.From)
		return
	}
	s.heartbeats = first.Hello.Monitors
	s.watchInput(t.countersOf(first.Hello.From))
	for {
		frame, err := s.read(recordMax)
		if err != nil {
			return
		}
		if !t.handler.Receive(first.Hello, frame) {
			return
		}
	}
}

// serveSnapshot receives chunks until an empty one, and then sends the error, or an empty record.
func (t *TCP) serveSnapshot(s *stream, from uint64) error {
	err := t.handler.ReceiveSnapshot(from, func() ([]byte, error) {
		if err := s.setTimeout(streamIdle); err != nil {
			return nil, err
		}
		chunk, err := s.read(recordMax)
		if errors.Is(err, io.EOF) {
			return nil, io.ErrUnexpectedEOF
		}
		if err == nil && len(chunk) == 0 {
			return nil, io.EOF
		}
		return chunk, err
	})
	var reply []byte
	if err != nil {
		reply = []byte(err.Error())
	}
	return errors.Join(s.setTimeout(streamIdle), s.send(reply))
}

// SnapshotRefusal is the reason for which the receiver of a snapshot has rejected it.
type SnapshotRefusal string

func (r SnapshotRefusal) Error() string { return "refused by the receiver: " + string(r) }

// SendSnapshot implements raftnode.Transport.
func (t *TCP) SendSnapshot(to uint64, write func(emit func([]byte) error) error) error {
	p := t.peer(to)
	if p == nil {
		return fmt.Errorf("node %d is not a peer", to)
	}
	s, _, err := t.open(p.ctx, p.target, opening{Snapshot: true})
	if err != nil {
		return err
	}
	defer s.close()
	err = write(func(chunk []byte) error {
		if len(chunk) == 0 {
			return nil
		}
		return errors.Join(s.setTimeout(streamIdle), s.write(chunk))
	})
	if err == nil {
		err = s.send(nil)
	}
	// If the receiver rejects the snapshot it sends the reason and closes the stream. Writing fails then, but the
	// reason can still be read.
	if limitErr := s.setTimeout(verifyTimeout); limitErr != nil {
		return errors.Join(err, limitErr)
	}
	if err != nil && !errors.As(err, new(*net.OpError)) {
		return err
	}
	reply, readErr := s.read(helloMax)
	switch {
	case readErr != nil:
		return errors.Join(err, readErr)
	case len(reply) > 0:
		return SnapshotRefusal(reply)
	}
	return err
}

// PeerStats holds the statistics of one peer.
type PeerStats struct {
	Up          bool   // frames can be sent
	QueuedBytes uint64 // waiting to be sent
	// Totals since this node learned the peer's current address.
	SentFrames, SentBytes uint64
	DroppedFrames         uint64 // the peer could not be reached, or too many frames were waiting
	Connects              uint64 // streams opened

	Endpoint string // the IP address and port at which the peer is reached; "" unless Up
}

// peer is another node at one address. If the address changes there is a new peer.
type peer struct {
	target
	ctx    context.Context
	cancel context.CancelFunc
	links  [Classes]*link
}

func (t *TCP) newPeer(to target) *peer {
	p := &peer{target: to}
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	for class := range p.links {
		p.links[class] = &link{
			ctx:     p.ctx,
			to:      to,
			class:   Class(class),
			handler: t.handler,
			relays:  &t.relays,
			connect: t.open,
			wakeup:  make(chan struct{}, 1),
			again:   make(chan struct{}, 1),
		}
		t.running.Go(p.links[class].run)
	}
	return p
}

// retry makes the links that are backing off reconnect now, because the peer has connected. Otherwise a node that comes
// back would hear from the leader up to a second later.
func (p *peer) retry() {
	for _, l := range p.links {
		l.mu.Lock()
		if l.open == nil {
			await.Notify(l.again)
		}
		l.mu.Unlock()
	}
}

// stats adds up the statistics of all classes. The peer is up if heartbeats can be sent.
func (p *peer) stats() (sum PeerStats) {
	for _, l := range p.links {
		l.mu.Lock()
		s := l.stats
		s.QueuedBytes = uint64(l.bytes)
		if l.open != nil && l.class == Control {
			sum.Up = true
			sum.Endpoint = l.open.endpoint()
		}
		l.mu.Unlock()
		sum.QueuedBytes += s.QueuedBytes
		sum.SentFrames += s.SentFrames
		sum.SentBytes += s.SentBytes
		sum.DroppedFrames += s.DroppedFrames
		sum.Connects += s.Connects
	}
	return sum
}
