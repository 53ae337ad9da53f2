package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync"

	"go.uber.org/zap"

	"redoubt/internal/system/network"
	"redoubt/internal/system/predecessor"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// defaultRaftListen is the default peer address.
var defaultRaftListen = net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 16379}

// listenTCP opens the transport that is used outside of simulations.
func listenTCP(cfg Config) (raftnode.Transport, error) {
	via := cfg.env().Network
	ln, err := cfg.RaftListener, error(nil)
	if ln == nil {
		ln, err = predecessor.Await(func() (net.Listener, error) { return via.Listen("tcp", cfg.RaftListen) })
	}
	if err != nil {
		return nil, err
	}
	if cfg.PeerCerts != nil {
		cfg.PeerCerts.UseForPeers()
	}
	tcp := transport.NewTCP(ln, transport.Protection{
		TLS:     cfg.PeerTLS,
		Certs:   cfg.PeerCerts,
		Secrets: cfg.Secrets,
		Logger:  cfg.Logger.Named("raft"),
	})
	tcp.SetNetwork(via)
	if cfg.tlsSettled {
		tcp.SettleTLS()
	}
	return tcp, nil
}

// listen opens the transport, and updates cfg with the listener and with the port that the system has chosen, if any.
func listen(p platform, cfg *Config, hasPeers bool) (raftnode.Transport, error) {
	if cfg.listenLate && !hasPeers {
		cfg.RaftListener = newLateListener(*cfg)
	}
	if _, late := cfg.RaftListener.(*lateListener); hasPeers || !late {
		if err := cfg.mayListen(); err != nil {
			return nil, err
		}
	}
	peers, err := p.listen(*cfg)
	if tcp, ok := peers.(*transport.TCP); ok {
		if host, port, err := net.SplitHostPort(cfg.RaftAdvertise); err == nil && port == "0" {
			cfg.RaftAdvertise = net.JoinHostPort(host, strconv.Itoa(tcp.Addr().(*net.TCPAddr).Port))
		}
	}
	return peers, err
}

// hasFixedAddress reports whether the node listens at an address that other nodes may remember from an earlier run.
func hasFixedAddress(peers raftnode.Transport, cfg *Config) bool {
	_, tcp := peers.(*transport.TCP)
	_, late := cfg.RaftListener.(*lateListener)
	_, port, err := net.SplitHostPort(cfg.RaftListen)
	return tcp && !late && err == nil && port != "0"
}

// listenForShards opens the Raft port if there are other shards. Only the state knows of them.
func (n *Node) listenForShards() error {
	if view := n.link.View(); view == nil || len(view.Map.Shards) < 2 {
		return nil
	}
	return n.raft.members.listen()
}

// watchForShards calls listenForShards whenever the shards change, for example through a repair.
func (n *Node) watchForShards(ctx context.Context) {
	for n.raft.members.late != nil {
		changed := n.link.Changed()
		if err := n.listenForShards(); err != nil {
			n.cfg.Logger.Error("the other shards cannot reach this node", zap.Error(err))
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// lateListener defers binding its port until a second member or shard is about to be added. A single node thus exposes
// no port, and several applications on one machine can each embed one.
type lateListener struct {
	via     network.Network
	addr    string
	mayOpen func() error
	ready   chan struct{} // closed by open or Close

	mu     sync.Mutex
	ln     net.Listener // nil: not open yet
	closed bool
}

func newLateListener(cfg Config) *lateListener {
	return &lateListener{
		via:     cfg.env().Network,
		addr:    cfg.RaftListen,
		mayOpen: cfg.mayListen,
		ready:   make(chan struct{}),
	}
}

// open binds the port. It is idempotent.
func (l *lateListener) open() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.mayOpen(); l.ln != nil || l.closed || err != nil {
		return err
	}
	ln, err := l.via.Listen("tcp", l.addr)
	if err != nil {
		return fmt.Errorf("this node can't listen for other nodes, set Config.RaftListen: %w", err)
	}
	l.ln = ln
	close(l.ready)
	return nil
}

// Accept implements net.Listener.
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

// Close implements net.Listener.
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

// Addr implements net.Listener.
func (l *lateListener) Addr() net.Addr {
	addr, _ := netip.ParseAddrPort(l.addr) // a name has no address until the port is bound
	return net.TCPAddrFromAddrPort(addr)
}
