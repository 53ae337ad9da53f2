package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/health"
	"redoubt/internal/node/datadir"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// relayer is a raftnode.Transport that also carries the connections of clients between nodes.
type relayer interface {
	SetRelayed(take transport.TakeRelayed)
	LimitRelays(limit int)
	RelayAs(self transport.Hello, peers map[uint64]string)
	Relay(ctx context.Context, to uint64, about []byte, secret bool) (*transport.Relay, error)
}

// relays connects clients to another node while this node is behind.
type relays struct {
	transport relayer // nil if the transport cannot relay
	self      uint64
	// known lists the peers from the configuration and the data directory, for use before Load.
	known   []uint64
	members func() map[uint64]raftnode.Peer // the other members after Load
	health  func() health.Summary           // likewise
	opened  context.Context                 // ends when Load has opened the data
	closing context.Context
	clock   func() time.Duration
	timeout time.Duration
	logger  *zap.Logger

	last       atomic.Uint64 // the node that served the latest client; 0: none
	handshakes chan struct{} // a semaphore
}

const (
	// handshakesMax limits the concurrent handshakes. All clients of a node reconnect when it restarts, and a peer with
	// too many handshakes closes the oldest ones, including those of Raft connections.
	handshakesMax = 32
	// filesPerRelay limits the relays to half of the open file limit. Other clients and the tables need the rest.
	filesPerRelay = 6
)

var errNoRelay = errors.New("no other node can serve clients at the moment")

// newRelays lets a node relay clients even before it has opened its data. The members that it remembers may be
// outdated. That is safe, because the node that serves a client knows whether it is a current member.
func newRelays(
	t raftnode.Transport, id datadir.Identity, cfg *Config, clock func() time.Duration, life *lifecycle,
) *relays {
	r := &relays{
		self:       id.NodeID,
		opened:     life.opened,
		closing:    life.ctx,
		clock:      clock,
		timeout:    cfg.RequestTimeout,
		logger:     cfg.Logger,
		handshakes: make(chan struct{}, handshakesMax),
	}
	r.transport, _ = t.(relayer)
	if r.transport == nil {
		return r
	}
	peers := map[uint64]string{}
	maps.Copy(peers, cfg.Cluster)
	maps.Copy(peers, id.Peers)
	delete(peers, id.NodeID)
	r.known = slices.Collect(maps.Keys(peers))
	r.transport.RelayAs(transport.Hello{
		Version:     raftnode.VersionMax,
		VersionMin:  raftnode.VersionMin,
		ClusterID:   id.ClusterID,
		From:        id.NodeID,
		Incarnation: id.Incarnation,
		Addr:        cfg.RaftAdvertise,
	}, peers)
	return r
}

func (r *relays) setReceiver(take transport.TakeRelayed) {
	if r.transport != nil {
		r.transport.LimitRelays(int(openFilesMax() / filesPerRelay))
		r.transport.SetRelayed(take)
	}
}

// relay implements Node.Relay.
func (r *relays) relay(to uint64, about []byte, secret bool) (carry func(client net.Conn), err error) {
	if r.transport == nil {
		return nil, errNoRelay
	}
	select {
	case r.handshakes <- struct{}{}:
	case <-time.After(r.timeout): // requests to a frozen node can pile up faster than they time out
		return nil, os.ErrDeadlineExceeded
	}
	defer func() { <-r.handshakes }()
	ctx := r.closing
	if r.opened.Err() == nil {
		ctx = r.opened
	}
	if to != 0 {
		return r.relayTo(ctx, to, about, secret)
	}
	errs := []error{errNoRelay}
	for _, id := range r.substitutes() {
		relay, err := r.transport.Relay(ctx, id, about, secret)
		if err == nil {
			if r.last.Swap(id) != id {
				r.logger.Info("this node is behind: new clients are relayed to another node", zap.Uint64("node", id))
			}
			return relay.Carry, nil
		}
		r.last.CompareAndSwap(id, 0)
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// relayTo relays to a specific node. It retries on timeout, because a node that is still loading accepts connections
// but does not answer.
func (r *relays) relayTo(
	ctx context.Context, to uint64, about []byte, secret bool,
) (carry func(client net.Conn), err error) {
	for begun := r.clock(); ; {
		relay, err := r.transport.Relay(ctx, to, about, secret)
		if err == nil {
			return relay.Carry, nil
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || r.clock()-begun > r.timeout {
			return nil, err
		}
	}
}

// substitutes returns the reachable members in order of preference. The node that took the last client comes first,
// because features such as client-side caching need an application's connections on one node. The rest follow in cyclic
// ID order, so that different nodes prefer different substitutes.
func (r *relays) substitutes() (ids []uint64) {
	if r.opened.Err() == nil {
		ids = slices.Clone(r.known)
	} else {
		summary := r.health()
		for id, p := range r.members() {
			if p.Up && !summary.IsLinkStalled(r.self, id) {
				ids = append(ids, id)
			}
		}
	}
	last, self := r.last.Load(), r.self
	rank := func(id uint64) uint64 {
		if id == last {
			return 0
		}
		return id - self // wraps around for lower IDs
	}
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Compare(rank(a), rank(b)) })
	return ids
}

// Relay connects to another node, which serves a client for as long as carry runs. about describes the client to that
// node's server. If to is 0, any up-to-date node is chosen. If secret is set, the connection must use TLS. A call still
// pending when Load completes fails, since this node can then serve the client itself.
func (n *Node) Relay(to uint64, about []byte, secret bool) (carry func(client net.Conn), err error) {
	return n.relays.relay(to, about, secret)
}

// SetRelayed sets the receiver of the clients that other nodes relay to this one.
func (n *Node) SetRelayed(take func(from uint64, about []byte, client net.Conn) error) {
	n.relays.setReceiver(take)
}

// CanRelay reports whether another node has accepted the latest client that this node tried to relay, or is likely to
// accept one because only this node is stalled.
func (n *Node) CanRelay() bool { return n.relays.canRelay() }

func (r *relays) canRelay() bool {
	return r.last.Load() != 0 || r.opened.Err() != nil && r.health().CutOff && len(r.substitutes()) > 0
}
