package transport

import (
	"errors"
	"net"
)

// A node advertises an address, which resolves to an endpoint (an IP address and port). After the node moves, DNS may
// return the old endpoint or nothing for a while. Dialling therefore also tries the endpoint that the node has
// connected from, and those reported by other nodes. Endpoints are only hints; the handshake verifies who answered.

// Endpoints returns the endpoints of the connected peers, by address.
func (t *TCP) Endpoints() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[string]string, len(t.peers))
	for _, p := range t.peers {
		if s := p.stats(); s.Up {
			all[p.addr] = s.Endpoint
		}
	}
	return all
}

// LastEndpoints returns the last known endpoints of all nodes, also those of other groups. It works after Close.
func (t *TCP) LastEndpoints() map[string]string { return t.dialer.Endpoints() }

// HintEndpoints adds candidate endpoints for addresses. Disconnected peers are redialled immediately.
func (t *TCP) HintEndpoints(endpoints map[string]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	isNew := map[string]bool{}
	for addr, endpoint := range endpoints {
		isNew[addr] = t.dialer.Hint(addr, endpoint)
	}
	for _, p := range t.peers {
		if isNew[p.addr] {
			p.retry()
		}
	}
}

// dialBack connects to a peer that was just admitted. It closes any connections to the peer's previous process, which
// could otherwise take seconds to fail.
func (t *TCP) dialBack(h Hello) {
	p := t.peer(h.From)
	if p == nil {
		return
	}
	t.dialer.Hint(p.addr, h.Listen)
	if h.Run != 0 { // relays do not identify their process
		for _, l := range p.links {
			l.closeUnless(h.Run)
		}
	}
	p.retry()
}

// handshakeError is a failure at an endpoint that has accepted the connection.
type handshakeError struct {
	error
	endpoint string
}

func (e handshakeError) Unwrap() error { return e.error }

// avoid deprioritizes the endpoint of a failed handshake. Call it only after the fallbacks to plaintext and to earlier
// secrets, which must go to the same endpoint.
func (t *TCP) avoid(to target, err error) {
	failed, ok := errors.AsType[handshakeError](err)
	if !ok {
		return
	}
	refused, ok := errors.AsType[*RefusedError](err)
	if ok && (refused.Code == RefusedNode || refused.Code == RefusedCluster) {
		t.dialer.Reject(to.addr, failed.endpoint)
		return
	}
	if !errors.Is(err, net.ErrClosed) { // otherwise this node has abandoned the attempt
		t.dialer.Demote(to.addr, failed.endpoint)
	}
}

func (s *stream) endpoint() string { return s.socket.RemoteAddr().String() }
