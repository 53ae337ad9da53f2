package link

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"redoubt/internal/shard"
	"redoubt/internal/shard/mover"
	"redoubt/raftnode/transport"
)

// A request consists of a 4-byte timeout in milliseconds, the service name, a space and the body. A reply is one of
// these bytes followed by the body or the error text.
const (
	replyOK byte = iota
	replyRefusal
	replyError
)

const (
	moverService = "mover"
	// RepairService is the one service that nodes may call although the map does not list them: see Cluster.CallAt.
	RepairService = "repair"
	// callTimeout bounds a call whose context has no deadline.
	callTimeout = time.Minute
)

// Handle implements Cluster.
func (l *Link) Handle(service string, h Handler) { l.services.Store(service, h) }

func (l *Link) handle(ctx context.Context, from shard.ID, service string, request []byte) ([]byte, error) {
	h, ok := l.services.Load(service)
	if !ok {
		return nil, shard.Refusal("ERR a node of the shard does not know the service " + service)
	}
	return h.(Handler)(ctx, from, request)
}

// reach returns the node that handles requests for a shard. A nil contact means this node.
func (l *Link) reach(ctx context.Context, to shard.ID) (*peer, *contact, error) {
	v := l.View()
	switch {
	case v == nil:
		return nil, nil, shard.ErrOff
	case to == v.Self:
		p := l.peerOf(v, to)
		c, _ := p.current()
		return p, c, nil
	case v.Map.Shard(to) == nil:
		return nil, nil, ErrUnreachable
	}
	p := l.peerOf(v, to)
	c, err := p.awaitContact(ctx)
	return p, c, err
}

// Call implements Cluster.
func (l *Link) Call(ctx context.Context, to shard.ID, service string, request []byte) ([]byte, error) {
	p, c, err := l.reach(ctx, to)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return l.handle(ctx, to, service, request)
	}
	g := p.takeIdle(c)
	if g == nil {
		if g, err = p.open(ctx, c, hello{Kind: kindCall}); err != nil {
			return nil, err
		}
	}
	stop := context.AfterFunc(c.ctx, g.Close)
	reply, err := send(ctx, g, service, request)
	if stop() && err == nil {
		p.putIdle(c, g)
	} else {
		g.Close()
	}
	return decodeReply(reply, err)
}

// CallHere implements Cluster.
func (l *Link) CallHere(ctx context.Context, service string, request []byte) ([]byte, error) {
	if l.state.Load() == nil {
		return nil, errLoading
	}
	return l.handle(ctx, 0, service, request)
}

// CallAt implements Cluster.
func (l *Link) CallAt(ctx context.Context, addr, service string, request []byte) ([]byte, error) {
	g, err := l.opener.open(ctx, addr, hello{Kind: kindCall})
	if err != nil {
		return nil, unreachable(err)
	}
	defer g.Close()
	return decodeReply(send(ctx, g, service, request))
}

func send(ctx context.Context, g *transport.Guest, service string, request []byte) ([]byte, error) {
	end, ok := ctx.Deadline()
	if !ok {
		var cancel context.CancelFunc
		end = time.Now().Add(callTimeout)
		ctx, cancel = context.WithDeadline(ctx, end)
		defer cancel()
	}
	head := binary.BigEndian.AppendUint32(nil, uint32(min(max(time.Until(end), 0), 24*time.Hour).Milliseconds()))
	return exchange(ctx, g, append(append(head, service...), ' '), request)
}

func decodeReply(reply []byte, err error) ([]byte, error) {
	switch {
	case err != nil:
		return nil, err
	case len(reply) == 0:
		return nil, errors.New("malformed reply of another shard")
	case reply[0] == replyOK:
		return reply[1:], nil
	case reply[0] == replyRefusal:
		return nil, shard.Refusal(reply[1:])
	}
	return nil, errors.New(string(reply[1:]))
}

// serveCalls answers requests until the stream ends.
func (l *Link) serveCalls(g *transport.Guest, h *hello) {
	l.cfg.Network.LimitSilence(g, 2*idleMax) // a live caller closes an idle stream first
	for {
		record, err := g.Receive()
		if err != nil || len(record) < 4 {
			return
		}
		service, request, _ := bytes.Cut(record[4:], []byte(" "))
		timeout := time.Duration(binary.BigEndian.Uint32(record)) * time.Millisecond
		abandon := time.AfterFunc(timeout+silenceMax, g.Close) // the caller has given up by then
		ctx, cancel := context.WithTimeout(l.ctx, timeout)
		reply, err := l.answer(ctx, h, string(service), request)
		cancel()
		kind := replyOK
		if refusal, ok := errors.AsType[shard.Refusal](err); ok {
			kind = replyRefusal
			reply = []byte(refusal)
		} else if err != nil {
			kind = replyError
			reply = []byte(err.Error())
		}
		err = g.Send([]byte{kind}, reply)
		if !abandon.Stop() || err != nil {
			return
		}
	}
}

// answer handles one request, rechecking the sender because the map may have changed. An unlisted sender may still read
// the record, which is how it learns of its removal.
func (l *Link) answer(ctx context.Context, h *hello, service string, request []byte) ([]byte, error) {
	listed, err := l.check(h)
	switch {
	case err != nil:
	case listed:
		return l.handle(ctx, h.From.Shard, service, request)
	case service == RepairService, service == moverService && mover.OnlyReads(request):
		return l.handle(ctx, 0, service, request)
	default:
		err = errUnlisted
	}
	return nil, shard.Refusal("ERR a node of the shard refuses: " + err.Error())
}

// moverPeers is the mover.Peers of a link.
type moverPeers struct {
	ctx  context.Context
	call func(ctx context.Context, to shard.ID, service string, request []byte) ([]byte, error)
}

func (l *Link) moverPeers(ctx context.Context) moverPeers {
	return moverPeers{
		ctx:  ctx,
		call: l.Call,
	}
}

// Call implements mover.Peers.
func (p moverPeers) Call(to shard.ID, request []byte, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	return p.call(ctx, to, moverService, request)
}

// Ask implements Cluster.
func (l *Link) Ask(ctx context.Context, to shard.ID, q shard.Query) (*shard.Page, error) {
	if l.View() == nil {
		return nil, shard.ErrOff
	}
	return mover.Ask(l.cfg.Node, l.moverPeers(ctx), to, q, callTimeout)
}

// Submit implements Cluster.
func (l *Link) Submit(ctx context.Context, to shard.ID, step shard.Step) (*shard.Record, error) {
	if l.state.Load() != nil && l.View() == nil { // the node may lag behind the entry that has turned sharding on
		if err := l.cfg.Node.Barrier(); err != nil {
			return nil, unreachable(err)
		}
	}
	if l.View() == nil {
		return nil, shard.ErrOff
	}
	answer, err := mover.Submit(l.cfg.Node, l.moverPeers(ctx), to, step, callTimeout)
	if err == nil && step == nil && answer.Record == nil {
		err = shard.ErrOff
	}
	return answer.Record, err
}
