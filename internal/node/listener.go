package node

import (
	"fmt"
	"net"
	"sync"

	"redoubt/internal/predecessor"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// defaultRaftListen is where a node listens for others that was given no address.
var defaultRaftListen = net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 16379}

// listenTCP is the transport of real nodes.
func listenTCP(cfg Config) (raftnode.Transport, error) {
	ln, err := cfg.RaftListener, error(nil)
	if ln == nil {
		ln, err = predecessor.Await(func() (net.Listener, error) { return net.Listen("tcp", cfg.RaftListen) })
	}
	if err != nil {
		return nil, err
	}
	return transport.NewTCP(ln, transport.Protection{TLS: cfg.PeerTLS, Certs: cfg.PeerCerts, Secrets: cfg.Secrets,
		Logger: cfg.Logger.Named("raft")}), nil
}

// isKnown says whether other nodes may know the address at which this one listens, from an earlier time.
func (n *Node) isKnown() bool {
	_, tcp := n.peers.(*transport.TCP)
	_, port, err := net.SplitHostPort(n.cfg.RaftListen)
	return tcp && n.late == nil && err == nil && port != "0"
}

// lateListener opens its port when the first other node is about to become a member. Until then a node that is
// alone takes no port, so that several programs can have one each on a machine.
type lateListener struct {
	addr  net.TCPAddr
	ready chan struct{} // closed when ln is there, and by Close

	mu     sync.Mutex
	ln     net.Listener // nil: not open yet
	closed bool
}

func newLateListener(addr net.TCPAddr) *lateListener {
	return &lateListener{addr: addr, ready: make(chan struct{})}
}

// open opens the port, unless it is open.
func (l *lateListener) open() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ln != nil || l.closed {
		return nil
	}
	ln, err := net.Listen("tcp", l.addr.String())
	if err != nil {
		return fmt.Errorf("this node can't listen for other nodes, set Config.RaftListen: %w", err)
	}
	l.ln = ln
	close(l.ready)
	return nil
}

// Accept is part of net.Listener.
func (l *lateListener) Accept() (net.Conn, error) {
	<-l.ready
	l.mu.Lock()
	ln := l.ln
	l.mu.Unlock()
	if ln == nil {
		return nil, net.ErrClosed
	}
	return ln.Accept()
}

// Close is part of net.Listener.
func (l *lateListener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	l.closed = true
	if l.ln != nil {
		return l.ln.Close()
	}
	close(l.ready)
	return nil
}

// Addr is part of net.Listener.
func (l *lateListener) Addr() net.Addr { return &l.addr }
