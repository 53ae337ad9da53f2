package link

import (
	"cmp"
	"context"
	"errors"
	"net"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/shard/trunk"
	"redoubt/raftnode/transport"
)

const (
	// Two goroutines serve each end of a trunk, so a large machine needs several trunks to one node.
	coresPerTrunk = 4
	trunksMax     = 4
	// trunkSilence is the silence after which either end closes a trunk.
	trunkSilence = 5 * time.Second
)

// trunkSet holds the trunks to one node, and opens them on demand.
type trunkSet struct {
	turn  atomic.Uint32
	slots [trunksMax]trunkSlot
	// only pins all new streams to one trunk once any stream is synchronous, because frames on different trunks are
	// unordered.
	only atomic.Pointer[trunk.Trunk]
}

type trunkSlot struct {
	current atomic.Pointer[trunk.Trunk]
	opening singleflight.Group
}

// pinned returns the trunk that all streams have to take, or nil.
func (set *trunkSet) pinned() *trunk.Trunk {
	t := set.only.Load()
	if t != nil && t.Closed() {
		set.only.CompareAndSwap(t, nil)
		return nil
	}
	return t
}

// next returns an open trunk. All callers that find it missing share one call of open.
func (set *trunkSet) next(ctx context.Context, open func() (*trunk.Trunk, error)) (*trunk.Trunk, error) {
	if t := set.pinned(); t != nil {
		return t, nil
	}
	count := min(max(runtime.GOMAXPROCS(0)/coresPerTrunk, 1), trunksMax)
	slot := &set.slots[set.turn.Add(1)%uint32(count)]
	opened := slot.opening.DoChan("", func() (any, error) {
		if t := slot.current.Load(); t != nil && !t.Closed() {
			return nil, nil
		}
		t, err := open()
		if err == nil {
			slot.current.Store(t)
		}
		return nil, err
	})
	select {
	case result := <-opened:
		return slot.current.Load(), result.Err
	case <-ctx.Done():
		return nil, unreachable(context.Cause(ctx))
	}
}

// clientStream implements router.Stream.
type clientStream struct {
	*trunk.Stream
	node *remoteNode
	via  *trunk.Trunk
}

// SetSynchronous implements router.Stream.
func (s clientStream) SetSynchronous(on bool) {
	s.node.trunks.only.CompareAndSwap(nil, s.via)
	s.Stream.SetSynchronous(on)
}

// IsCurrent implements router.Stream.
func (s clientStream) IsCurrent() bool {
	return s.node.contacted.Load() && cmp.Or(s.node.trunks.pinned(), s.via) == s.via
}

// IsStranded implements router.Stream.
func (s clientStream) IsStranded() bool { return !s.node.contacted.Load() && s.node.leaderless.Load() }

// connect opens the connection of a client to a node.
func (p *peer) connect(ctx context.Context, c *contact, about []byte) (net.Conn, error) {
	if p.lacksTrunks() {
		return p.connectAlone(ctx, c, about)
	}
	t, err := c.trunks.next(ctx, func() (*trunk.Trunk, error) {
		g, err := p.open(c.ctx, c, hello{Kind: kindTrunk})
		if err != nil {
			return nil, err
		}
		p.network.LimitSilence(g, trunkSilence)
		return trunk.Start(c.ctx, g), nil
	})
	if err != nil {
		return nil, err
	}
	s, err := t.Open(ctx, about)
	if err != nil {
		return nil, unreachable(err)
	}
	return clientStream{Stream: s, node: c.remoteNode, via: t}, nil
}

// lacksTrunks reports whether the shard may have nodes that do not support trunks.
func (p *peer) lacksTrunks() bool {
	r := p.view().Report(p.Shard)
	return r != nil && r.Version != 0 && r.Version < gate.Trunks
}

// serveTrunk hands the streams of a trunk to the server. It checks the sender for each, since the map may have changed.
func (l *Link) serveTrunk(g *transport.Guest, h *hello) {
	l.cfg.Network.LimitSilence(g, trunkSilence)
	trunk.Serve(l.ctx, g, func(about []byte, s *trunk.Stream) error {
		listed, err := l.check(h)
		switch take := l.proxied.Load(); {
		case err != nil:
			return err
		case !listed:
			return errUnlisted
		case take == nil:
			return errNoClients
		default:
			return (*take)(h.From.Shard, about, s)
		}
	})
}

var errNoClients = errors.New("it serves no clients")
