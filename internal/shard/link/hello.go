package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"redoubt/internal/shard"
	"redoubt/raftnode/transport"
)

// A stream begins with a hello. The answer is an empty record, or the reason why the stream is rejected. By then the
// transport has checked the certificates and the secret.

// helloTimeout bounds the exchange of a hello and its answer.
const helloTimeout = 3 * time.Second

// identity distinguishes a shard from shards of other clusters, and from restored copies of itself.
type identity struct {
	Cluster uint64
	Shard   shard.ID // 0 in hello.To: any shard of the cluster
	Group   uint64
}

// The kinds of streams.
const (
	kindWatch  = "watch"  // carries status updates to the opener
	kindView   = "view"   // carries the receiver's view to a cluster that is not yet a shard
	kindCall   = "call"   // carries requests and replies in turn
	kindTrunk  = "trunk"  // carries the connections of many clients
	kindClient = "client" // carries the connection of one client, to or from a node without trunks
)

type hello struct {
	From, To identity
	Kind     string
	Addr     string     // the opener's peer address
	Epoch    uint64     // the epoch of the opener's map
	Seeks    soughtHome `json:",omitzero"`
	Listed   bool       // that map lists From
	About    []byte     `json:",omitempty"` // describes the client
}

var errUnlisted = errors.New("the map does not list the sender: it was removed, or a restored copy has taken its place")

// opener opens streams on behalf of this node.
type opener struct {
	network    Network
	addr       string // see Config
	group      uint64 // see Config
	view       func() *shard.View
	identityOf func(v *shard.View, id shard.ID) identity
}

// open opens a stream to the node at an address. The caller sets the fields To, Kind and About of the hello.
func (o opener) open(ctx context.Context, addr string, h hello) (*transport.Guest, error) {
	g, err := o.network.Visit(ctx, addr)
	if err != nil {
		return nil, err
	}
	h.Seeks = seekHome(o.view(), addr)
	return g, o.greet(ctx, g, h)
}

// greet sends a hello and waits for the answer. After an error the stream is closed.
func (o opener) greet(ctx context.Context, g *transport.Guest, h hello) (err error) {
	defer func() {
		if err != nil {
			g.Close()
		}
	}()
	v := o.view()
	if v == nil {
		return shard.ErrOff
	}
	h.From = o.identityOf(v, v.Self)
	h.Addr = o.addr
	h.Epoch = v.Map.Epoch
	h.Listed = v.Listed() && v.Group == o.group
	encoded, _ := json.Marshal(h) // cannot fail: a hello has only plain fields
	if err := g.SetTimeout(helloTimeout); err != nil {
		return err
	}
	refusal, err := exchange(ctx, g, encoded)
	if err == nil && len(refusal) > 0 {
		return fmt.Errorf("the node refuses: %s", refusal)
	}
	return errors.Join(err, g.SetTimeout(0))
}

// exchange sends a record and returns the next one. If ctx ends first, it closes the stream.
func exchange(ctx context.Context, g *transport.Guest, record ...[]byte) (answer []byte, err error) {
	stop := context.AfterFunc(ctx, g.Close)
	if err = g.Send(record...); err == nil {
		answer, err = g.Receive()
	}
	if !stop() {
		return nil, context.Cause(ctx)
	}
	return answer, err
}

// check returns an error unless the hello is addressed to this node. listed reports whether the sender's shard is in
// the newer of the two nodes' maps.
func (l *Link) check(h *hello) (listed bool, err error) {
	v := l.View()
	switch {
	case v == nil:
		return false, errors.New("it is not a shard")
	case h.From.Cluster != v.Map.Cluster:
		return false, fmt.Errorf("it is a shard of another cluster (%016x, not %016x)", v.Map.Cluster, h.From.Cluster)
	case h.To.Shard == 0:
		return false, nil
	case h.To.Shard != v.Self:
		return false, fmt.Errorf("it belongs to shard %d, not to shard %d", v.Self, h.To.Shard)
	case h.To.Group != l.cfg.Group:
		return false, fmt.Errorf("it belongs to another copy of shard %d: after a restore, send SHARD REPAIR "+
			"unless all shards are restoring themselves", v.Self)
	case h.Epoch > v.Map.Epoch:
		return h.Listed, nil
	}
	return h.From == l.identityOf(v, h.From.Shard), nil
}

// serve serves a stream that another node has opened.
func (l *Link) serve(g *transport.Guest) {
	var h hello
	if g.SetTimeout(helloTimeout) != nil {
		return
	}
	if record, err := g.Receive(); err != nil || json.Unmarshal(record, &h) != nil {
		return
	}
	if h.Kind == kindView {
		l.serveView(g)
		return
	}
	l.noteOrphan(&h)
	listed, err := l.check(&h)
	switch {
	case err != nil:
	case h.Kind == kindClient && !listed:
		err = errUnlisted
	case h.Kind == kindClient:
		err = l.serveClient(g, &h)
	case h.Kind != kindWatch && h.Kind != kindCall && h.Kind != kindTrunk:
		err = fmt.Errorf("it knows no streams of the kind %.20q", h.Kind)
	case g.Send() != nil || g.SetTimeout(0) != nil:
	case h.Kind == kindCall:
		l.serveCalls(g, &h)
	case h.Kind == kindTrunk:
		l.serveTrunk(g, &h)
	default:
		if v := l.View(); v != nil && h.From == l.identityOf(v, h.From.Shard) {
			l.cfg.Network.HintEndpoints(map[string]string{h.Addr: g.Endpoint()})
			l.peerOf(v, h.From.Shard).heardFrom(h.Addr)
		}
		l.serveWatch(g, &h)
	}
	if err != nil {
		_ = g.Send([]byte(err.Error())) // the stream ends in any case
	}
}

// AcceptProxied implements Cluster.
func (l *Link) AcceptProxied(take func(from shard.ID, about []byte, client net.Conn) error) {
	l.proxied.Store(&take)
}

// serveClient hands a client to the server, and carries its connection until it ends. An error is a refusal.
func (l *Link) serveClient(g *transport.Guest, h *hello) error {
	take := l.proxied.Load()
	if take == nil {
		return errNoClients
	}
	conn, carry, err := g.Pipe()
	if err != nil {
		return err
	}
	var answer []byte
	if err := (*take)(h.From.Shard, h.About, conn); err != nil {
		answer = []byte(err.Error())
		_ = conn.Close()
	}
	if g.Send(answer) != nil || answer != nil {
		g.Close() // carry then only releases the pipe
	}
	carry(l.ctx)
	return nil
}

// Connect implements Cluster.
func (l *Link) Connect(ctx context.Context, to shard.ID, about []byte) (net.Conn, error) {
	p, c, err := l.reach(ctx, to)
	if err != nil {
		return nil, err
	}
	if c == nil || c.remoteNode == p.own {
		return nil, unreachable(errors.New("it is the shard of this node"))
	}
	return p.connect(ctx, c, about)
}

// ConnectAt implements Cluster.
func (l *Link) ConnectAt(ctx context.Context, to shard.ID, addr string, about []byte) (net.Conn, error) {
	v := l.View()
	if v == nil || v.Map.Shard(to) == nil {
		return nil, ErrUnreachable
	}
	p := l.peerOf(v, to)
	c := &contact{addr: addr, remoteNode: p.nodeAt(addr)}
	if refusal := c.refusal.Load(); refusal != nil {
		return nil, *refusal
	}
	conn, err := p.connect(ctx, c, about)
	if err != nil && ctx.Err() == nil && c.refusal.CompareAndSwap(nil, &err) {
		time.AfterFunc(redialDelay, func() { c.refusal.Store(nil) })
	}
	return conn, err
}

// connectAlone gives a client a connection of its own.
func (p *peer) connectAlone(ctx context.Context, c *contact, about []byte) (net.Conn, error) {
	g, err := p.open(ctx, c, hello{Kind: kindClient, About: about})
	if err != nil {
		return nil, err
	}
	conn, carry, err := g.Pipe()
	if err != nil {
		g.Close()
		return nil, unreachable(err)
	}
	go carry(c.ctx)
	return conn, nil
}

func unreachable(cause error) error { return fmt.Errorf("%w: %v", ErrUnreachable, cause) }
