package transport

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"time"

	"go.uber.org/zap"

	"redoubt/wire"
)

// How a stream begins. The node that connects is the opener: it sends an opening and receives a greeting. If
// the cluster has a secret, both sides first prove that they know it:
//
//	opener                       accepter
//	opening with a nonce    ->
//	                        <-   challenge: a greeting with only a nonce
//	proof                   ->
//	                        <-   proof, greeting
//
// The proofs, and the MAC keys of all later records, are derived from the secret, the opening, the challenge,
// and with TLS from key material that only the two ends of the connection know. A node trusts nothing
// before the other side's proof, not even a refusal: a forged refusal could make it stop as if it had been
// removed.

// opening is the first record of a stream, from the opener.
type opening struct {
	Hello    Hello
	Snapshot bool   `json:",omitempty"` // the stream carries a snapshot, not frames
	Ask      bool   `json:",omitempty"` // only the greeting is wanted: see TCP.Ask
	Inquiry  bool   `json:",omitempty"` // with Ask: the opener has no cluster yet, see Inquire
	Relay    bool   `json:",omitempty"` // the stream carries the connection of a client: see Relay
	Guest    bool   `json:",omitempty"` // the opener need not be of this group: see Guest
	Nonce    []byte `json:",omitempty"` // the opener has a secret and asks for a proof
	Review   bool   `json:",omitempty"` // with Inquiry: see Review
	// Heartbeats offers to exchange heartbeats on a relay stream. They are used if the greeting agrees.
	Heartbeats bool `json:",omitempty"`
	// Question may accompany Inquiry: see TCP.Question.
	Question []byte `json:",omitempty"`

	offer *wire.Secrets // the secret that the opener proves, or nil
}

// greeting is the answer of the accepter. Refusals are part of it, so that the rejected node learns the reason.
type greeting struct {
	Hello   Hello
	Refused *RefusedError `json:",omitempty"`
	Nonce   []byte        `json:",omitempty"` // a challenge

	Heartbeats bool `json:",omitempty"` // see opening
}

// exchange returns the handshake transcript to which a stream's proofs are bound.
func exchange(s *stream, opening, challenge []byte) (wire.Exchange, error) {
	binding, err := s.binding()
	return wire.Exchange{[]byte("peer"), opening, challenge, binding}, err
}

// acceptHandshake reads an opening and answers it with a greeting or a refusal. The caller must close
// the stream in any case.
func (t *TCP) acceptHandshake(s *stream) (first opening, err error) {
	err = s.setTimeout(helloTimeout)
	if err == nil {
		err = t.secureAccepted(s)
	}
	if err == nil {
		err = t.readOpening(s, &first)
	}
	if err == nil {
		err = t.register(s)
	}
	first.Hello.completeListen(s.socket.RemoteAddr())
	if respond := t.responder.Load(); err == nil && first.Ask && first.Question != nil && respond != nil {
		return first, t.answerQuestion(s, *respond, first.Question)
	}
	if r := t.reception.Load(); err == nil && first.Ask && first.Inquiry && !first.Review && r != nil {
		return first, t.answerInquiry(s, r)
	}
	if err == nil {
		err = t.awaitHandler(s, first)
	}
	if err == nil && first.Ask && first.Review {
		return first, t.answerReview(s)
	}
	if err == nil && first.Relay {
		s.heartbeats = first.Heartbeats
		t.dialer.Network.LimitUnacknowledged(s.socket, relayLostAfter)
		err = s.shrink(relayBuffer)
	}
	if err == nil && first.Ask {
		err = t.answerAsk(s, first.Hello)
	} else if err == nil && first.Guest {
		err = t.answer(s, greeting{Hello: Hello{Addr: t.relays.self.Addr}}, t.admitGuest(first.Hello))
	} else if err == nil && first.Relay {
		err = t.answer(s, greeting{Hello: t.handler.Hello(first.Hello.From)}, t.handler.AdmitRelay(first.Hello))
	} else if err == nil {
		err = t.answer(s, greeting{Hello: t.handler.Hello(first.Hello.From)}, t.handler.Admit(first.Hello))
	} else if refused := (*RefusedError)(nil); errors.As(err, &refused) {
		err = t.answer(s, greeting{}, err)
	}
	return first, err
}

// listensAt returns Hello.Listen for the address of a listener.
func listensAt(at net.Addr) string {
	tcp, ok := at.(*net.TCPAddr)
	switch {
	case !ok:
		return ""
	case tcp.IP.IsUnspecified() || tcp.IP.IsLoopback():
		return net.JoinHostPort("", strconv.Itoa(tcp.Port))
	}
	return tcp.String()
}

// completeListen fills in a missing host in h.Listen from the connection's source address.
func (h *Hello) completeListen(from net.Addr) {
	host, port, err := net.SplitHostPort(h.Listen)
	if tcp, ok := from.(*net.TCPAddr); ok && err == nil && host == "" {
		h.Listen = net.JoinHostPort(tcp.IP.String(), port)
	}
}

// answer sends a greeting, or a refusal if err is one.
func (t *TCP) answer(s *stream, reply greeting, err error) error {
	if refused := (*RefusedError)(nil); errors.As(err, &refused) {
		reply = greeting{Refused: refused}
	} else if err != nil {
		return err
	}
	reply.Heartbeats = s.heartbeats
	body, encodeErr := json.Marshal(reply)
	if encodeErr != nil {
		return encodeErr
	}
	return errors.Join(s.send(body), err, s.setTimeout(0))
}

// readOpening reads the opening and makes its sender prove the secret.
func (t *TCP) readOpening(s *stream, first *opening) error {
	msg, err := s.read(helloMax)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(msg, first); err != nil {
		return fmt.Errorf("malformed hello: %w", err)
	}
	secrets := t.protect.Secrets
	from := first.Hello.From
	switch {
	case !secrets.HasSecret():
		return nil
	case len(first.Nonce) != wire.NonceBytes && secrets.Optional():
		return nil
	case len(first.Nonce) != wire.NonceBytes:
		return Refuse(RefusedSecret, from, "node %d has no cluster secret, and this node requires it: set "+
			"Config.Secrets on all nodes", from)
	}
	challenge, err := json.Marshal(greeting{Nonce: wire.NewNonce()})
	if err != nil {
		return err
	}
	if err := s.send(challenge); err != nil {
		return err
	}
	proof, err := s.read(helloMax)
	if err != nil {
		return err
	}
	transcript, err := exchange(s, msg, challenge)
	if err != nil {
		return err
	}
	keys := secrets.Check(transcript, proof)
	if keys == nil {
		return Refuse(RefusedSecret, from, "the cluster secret of node %d does not match: the first line of its "+
			"Config.Secrets must also be in that of this node", from)
	}
	if err := s.write(keys.Proof(wire.Accepter)); err != nil { // it is sent together with the greeting
		return err
	}
	s.authenticate(keys, wire.Accepter, wire.Opener)
	return nil
}

// target is the node to which a stream is opened.
type target struct {
	id   uint64 // 0 if any node may answer
	addr string
}

func (to target) String() string {
	if to.id == 0 {
		return "the node at " + to.addr
	}
	return fmt.Sprint("node ", to.id)
}

// open connects to the peer, performs the handshake, and returns the peer's hello.
func (t *TCP) open(ctx context.Context, to target, first opening) (*stream, Hello, error) {
	s, hello, err := t.connect(ctx, to, first)
	if err != nil {
		return nil, hello, err
	}
	if err = t.handler.Admit(hello); err == nil && hello.From != to.id {
		err = Refuse(RefusedNode, hello.From, "node %d answers at the address of node %d", hello.From, to.id)
	}
	if err != nil {
		s.close()
		return nil, hello, err
	}
	return s, hello, nil
}

// connect opens a stream, and returns the other side's hello. During a rollover it falls back on the former secrets.
func (t *TCP) connect(ctx context.Context, to target, first opening) (s *stream, hello Hello, err error) {
	for _, offer := range t.protect.Secrets.Offers() {
		first.offer = offer
		s, hello, err = t.negotiateTLS(ctx, to, first)
		if refused, ok := errors.AsType[*RefusedError](err); !ok || refused.Code != RefusedSecret {
			break
		}
	}
	if err != nil {
		t.avoid(to, err)
		return nil, hello, err
	}
	if err := t.register(s); err != nil {
		s.close()
		return nil, hello, err
	}
	return s, hello, nil
}

// negotiateTLS opens a stream with TLS if both nodes support it, and falls back to plaintext if the mode allows.
func (t *TCP) negotiateTLS(ctx context.Context, to target, first opening) (*stream, Hello, error) {
	mode := t.tls.currentMode()
	if mode == TLSOff {
		return t.dial(ctx, to, first, false)
	}
	s, hello, err := t.dial(ctx, to, first, true)
	dialled := (*net.OpError)(nil)
	switch {
	case err == nil, ctx.Err() != nil, errors.As(err, new(*RefusedError)),
		errors.As(err, &dialled) && dialled.Op == "dial":
		return s, hello, err
	case t.tls.required() && (errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, io.EOF)):
		// A peer that is frozen or waits to start has refused nothing.
		return s, hello, err
	case t.tls.required():
		t.avoid(to, err)
		return nil, hello, Refuse(RefusedTLS, to.id, "TLS with %v failed, and this node has Config.PeerTLS %s: %v",
			to, mode, err)
	}
	s, hello, plainErr := t.dial(ctx, to, first, false)
	if plainErr != nil {
		return nil, hello, fmt.Errorf("with TLS: %w; without: %w", err, plainErr)
	}
	t.protect.Logger.Warn("connected to a peer without TLS, as Config.PeerTLS "+string(mode)+" permits",
		zap.Uint64("peer", to.id), zap.NamedError("tls", err))
	return s, hello, nil
}

func (t *TCP) dial(ctx context.Context, to target, first opening, secure bool) (_ *stream, hello Hello, err error) {
	conn, err := t.dialer.Dial(ctx, to.addr, helloTimeout)
	if err != nil {
		return nil, hello, err
	}
	s := newStream(ctx, conn)
	switch {
	case first.Snapshot: // the receiver may wait for a slow disk
	case first.Relay:
		t.dialer.Network.LimitUnacknowledged(conn, relayLostAfter)
	default:
		t.dialer.Network.LimitUnacknowledged(conn, lostAfter)
	}
	err = s.setTimeout(helloTimeout)
	if err == nil && secure {
		err = s.startTLS(ctx, func(conn net.Conn) *tls.Conn {
			return tls.Client(conn, t.protect.Certs.Client(tls.VersionTLS13))
		})
	}
	if err == nil {
		hello, err = t.sayHello(to, s, first)
	}
	if err != nil {
		s.close()
		return nil, hello, handshakeError{err, s.endpoint()}
	}
	return s, hello, nil
}

// sayHello sends the opening and returns the hello in the answer.
func (t *TCP) sayHello(to target, s *stream, first opening) (theirs Hello, err error) {
	if !first.Relay && !first.Inquiry {
		first.Hello = t.handler.Hello(to.id)
		first.Hello.Listen = listensAt(t.ln.Addr())
	}
	if first.offer != nil {
		first.Nonce = wire.NewNonce()
	}
	first.Heartbeats = first.Relay
	hello, err := json.Marshal(first)
	if err != nil {
		return theirs, err
	}
	if err := s.send(hello); err != nil {
		return theirs, err
	}
	reply, msg, err := to.readGreeting(s)
	if err != nil {
		return theirs, err
	}
	if first.offer != nil {
		if reply, err = to.prove(s, first, hello, msg, reply); err != nil {
			return theirs, err
		}
	}
	if refused := reply.Refused; refused != nil {
		if refused.Node == 0 { // the peer did not know this node's id yet
			refused.Node = first.Hello.From
		}
		return theirs, refused
	}
	s.heartbeats = reply.Heartbeats
	return reply.Hello, s.setTimeout(0)
}

func (to target) readGreeting(s *stream) (reply greeting, msg []byte, err error) {
	if msg, err = s.read(helloMax); err != nil {
		return reply, nil, err
	}
	if err := json.Unmarshal(msg, &reply); err != nil {
		return reply, nil, fmt.Errorf("malformed answer of %v: %w", to, err)
	}
	return reply, msg, nil
}

// prove answers the challenge in msg, verifies the peer's proof, and returns its greeting. While a secret is being
// introduced, the peer may skip the challenge and send its greeting directly.
func (to target) prove(s *stream, first opening, hello, msg []byte, reply greeting) (greeting, error) {
	secrets, self := first.offer, first.Hello.From
	switch {
	case len(reply.Nonce) == wire.NonceBytes:
	case secrets.Optional():
		return reply, nil
	case reply.Refused != nil:
		return reply, Refuse(RefusedSecret, self,
			"%v refuses this node without a proof of the cluster secret, with the reason %.300q",
			to, reply.Refused.Detail)
	default:
		return reply, Refuse(RefusedSecret, to.id, "%v has no cluster secret, and this node requires it: set "+
			"Config.Secrets on all nodes", to)
	}
	transcript, err := exchange(s, hello, msg)
	if err != nil {
		return reply, err
	}
	keys := secrets.Keys(transcript)
	if err := s.send(keys.Proof(wire.Opener)); err != nil {
		return reply, err
	}
	proof, err := s.read(helloMax)
	if err != nil {
		return reply, err
	}
	if !keys.Proves(wire.Accepter, proof) {
		return reply, Refuse(RefusedSecret, self,
			"%v does not accept the cluster secret of this node, or has a different one: "+
				"the first line of this node's Config.Secrets must also be in that of the other node", to)
	}
	s.authenticate(keys, wire.Opener, wire.Accepter)
	reply, _, err = to.readGreeting(s)
	return reply, err
}

// ErrSilent means that the node at an address could not be identified: either the DNS lookup failed to complete, or
// something accepted the connection without answering.
var ErrSilent = errors.New("the program at this address, or the name server, does not answer")

// Ask connects to an address and returns the hello of the node there. Neither side reports the connection
// to its handler, so that a handler may call it while it decides whether to admit a node. If neither that node
// nor the name server answers within limit, the error is ErrSilent.
func (t *TCP) Ask(id uint64, addr string, limit time.Duration) (Hello, error) {
	ctx, cancel := context.WithTimeout(t.ctx, limit)
	defer cancel()
	s, hello, err := t.connect(ctx, target{id: id, addr: addr}, opening{Ask: true})
	if err == nil {
		s.close()
		return hello, nil
	}
	dialled := (*net.OpError)(nil)
	named := (*net.DNSError)(nil)
	silent := ctx.Err() != nil && (!errors.As(err, &dialled) || dialled.Op != "dial")
	if silent || errors.As(err, &named) && !named.IsNotFound {
		err = ErrSilent
	}
	return hello, err
}

// answerAsk answers Ask, for members of this cluster.
func (t *TCP) answerAsk(s *stream, h Hello) error {
	own := t.handler.Hello(h.From)
	var refused error
	if h.ClusterID != own.ClusterID {
		refused = Refuse(RefusedCluster, h.From, "node %d is of cluster %016x, this node of cluster %016x", h.From,
			h.ClusterID, own.ClusterID)
	}
	return t.answer(s, greeting{Hello: own}, refused)
}
