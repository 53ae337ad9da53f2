package raftnode

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/raftnode/transport"
)

// addressBook tracks the addresses of the other nodes and passes them to the transport. It is safe for concurrent use.
//
// Addresses normally come from the log, but one advertised in a later handshake takes precedence. This lets nodes reach
// a member that has moved before the move is logged, and lets a new node reply to a leader that is not in its log yet.
type addressBook struct {
	shared
	hints map[uint64]string // see Config.Hints
	own   clientAddrs

	clients atomic.Pointer[map[uint64]clientAddrs] // from the last handshakes

	mu    sync.Mutex
	moved map[uint64]string // addresses from handshakes that differ from those in the log
	// gone holds removed members. They stay reachable for a while so that they can learn of their removal. The period
	// is long enough for them to detect a dead connection and repeat the handshake.
	gone map[uint64]formerMember
	// fallback marks the members that are currently dialled at their hinted address. switchAt is the earliest time to
	// switch to the other address.
	fallback map[uint64]bool
	switchAt map[uint64]time.Duration
}

func (b *addressBook) wire(g *Group) {
	*b = addressBook{
		shared: g.shared(),
		hints:  g.cfg.Hints,
		own: clientAddrs{
			tls:         g.cfg.ClientTLSAddr,
			sentinel:    g.cfg.SentinelAddr,
			sentinelTLS: g.cfg.SentinelTLSAddr,
		},
		moved:    map[uint64]string{},
		gone:     map[uint64]formerMember{},
		fallback: map[uint64]bool{},
		switchAt: map[uint64]time.Duration{},
	}
	b.clients.Store(&map[uint64]clientAddrs{})
}

// clientAddrs holds a node's client addresses that are not recorded in the log. Any of them may be empty.
type clientAddrs struct{ tls, sentinel, sentinelTLS string }

type formerMember struct {
	addr  string
	until time.Duration
}

const (
	formerMemberTime = 30 * time.Second
	// switchEvery is how long to dial a member at one address before trying another.
	switchEvery = time.Second
)

// tryAlternative directs the next attempts to reach a member to another of its addresses, if there is one.
func (b *addressBook) tryAlternative(id uint64) {
	now := b.time.now()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hints[id] == "" || now < b.switchAt[id] {
		return
	}
	b.fallback[id] = !b.fallback[id]
	b.switchAt[id] = now + switchEvery
	b.setPeers()
}

// noteHello records the addresses in a node's hello.
func (b *addressBook) noteHello(h transport.Hello) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.noteClientAddrs(h)
	m, _ := b.peers.members().find(h.From)
	at := m.RaftAddr
	if heard := b.moved[h.From]; heard != "" {
		at = heard
	}
	if h.Addr == at || !dialable(h.Addr) {
		return
	}
	b.moved[h.From] = h.Addr
	delete(b.fallback, h.From) // an earlier process may be frozen at the alternative address, with its streams open
	b.setPeers()
}

// movedTo returns a node's latest known address if it differs from the logged one, and "" otherwise.
func (b *addressBook) movedTo(id uint64) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.moved[id]
}

func (b *addressBook) allMoved() map[uint64]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.moved)
}

func (b *addressBook) noteMoved(id uint64, addr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.moved[id] != addr {
		b.moved[id] = addr
		b.setPeers()
	}
}

// noteClientAddrs records the client addresses from a handshake. They are passed on to clients, so invalid ones are
// dropped. b.mu must be held.
func (b *addressBook) noteClientAddrs(h transport.Hello) {
	said := clientAddrs{sanitizeAddr(h.ClientTLSAddr), sanitizeAddr(h.SentinelAddr), sanitizeAddr(h.SentinelTLSAddr)}
	if known := *b.clients.Load(); known[h.From] != said {
		next := maps.Clone(known)
		next[h.From] = said
		b.clients.Store(&next)
	}
}

// sanitizeAddr returns addr if it is safe to send to clients, and "" otherwise.
func sanitizeAddr(addr string) string {
	if !dialable(addr) || strings.ContainsFunc(addr, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
		return ""
	}
	return addr
}

// clientAddrsOf returns the addresses that a member has advertised. They are empty if the member has not connected
// since this node started.
func (b *addressBook) clientAddrsOf(id uint64) clientAddrs {
	if id == b.peers.self {
		return b.own
	}
	return (*b.clients.Load())[id]
}

// membersChanged passes the current members' addresses to the transport. before is the previous membership, or nil at
// startup. A newly logged address overrides one learned from a handshake.
func (b *addressBook) membersChanged(before *membership) {
	b.mu.Lock()
	defer b.mu.Unlock()
	ms := b.peers.members()
	for id := range b.moved {
		m, is := ms.find(id)
		moved := false
		if before != nil {
			old, was := before.find(id)
			moved = was && old.RaftAddr != m.RaftAddr
		}
		if ms.removed(id) || is && (moved || m.RaftAddr == b.moved[id]) {
			delete(b.moved, id)
		}
	}
	if before != nil {
		b.keepFormerMembers(before, ms)
		// Close the streams to replaced members. Reconnecting requires a handshake, which rejects the old incarnation.
		for _, m := range ms.replacedSince(before) {
			b.setPeers(m.ID)
		}
	}
	b.setPeers()
}

// keepFormerMembers records the members that were removed.
func (b *addressBook) keepFormerMembers(before, now *membership) {
	for _, m := range before.Members {
		if now.removed(m.ID) && m.ID != b.peers.self {
			b.gone[m.ID] = formerMember{m.RaftAddr, b.time.now() + formerMemberTime}
		}
	}
	for id, f := range b.gone { // another node may use the address now
		if slices.ContainsFunc(now.Members, func(m Member) bool { return m.RaftAddr == f.addr }) {
			delete(b.gone, id)
		}
	}
}

// expireFormerMembers forgets former members after formerMemberTime.
func (b *addressBook) expireFormerMembers() {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := len(b.gone)
	maps.DeleteFunc(b.gone, func(_ uint64, f formerMember) bool { return b.time.now() > f.until })
	if len(b.gone) != n {
		b.setPeers()
	}
}

// setPeers passes the peer addresses to the transport, omitting the nodes in except. The caller holds b.mu, which keeps
// updates in order.
func (b *addressBook) setPeers(except ...uint64) {
	peers := maps.Clone(b.moved)
	for _, m := range b.peers.members().Members {
		if b.fallback[m.ID] {
			peers[m.ID] = b.hints[m.ID]
		} else if peers[m.ID] == "" {
			peers[m.ID] = m.RaftAddr
		}
	}
	for id, f := range b.gone {
		peers[id] = f.addr
	}
	for _, id := range append(except, b.peers.self) {
		delete(peers, id)
	}
	b.peers.setAddresses(peers)
}

// endpointTransport is a Transport that can reach a node whose name is stale: see transport.TCP.
type endpointTransport interface {
	Endpoints() map[string]string
	HintEndpoints(map[string]string)
}

// endpointSearch asks connected peers for the IP addresses at which they reach the other members. This lets two members
// that moved at the same time find each other without waiting for DNS. The loop calls tick; the other methods run on
// the transport's goroutines.
type endpointSearch struct {
	shared
	transport endpointTransport // nil if the transport has no endpoints

	ticks int
}

func (e *endpointSearch) wire(g *Group) {
	e.shared = g.shared()
	if tcp, ok := g.cfg.Transport.(*transport.TCP); ok {
		e.transport = tcp
	}
}

func (e *endpointSearch) tick() {
	if e.transport == nil {
		return
	}
	due := e.time.heartbeatDue(&e.ticks)
	if due && len(e.transport.Endpoints()) < len(e.peers.members().Members)-1 {
		e.peers.sendAll(transport.Control, []byte{frameWhere})
	}
}

func (e *endpointSearch) receiveRequest(from uint64, _ []byte) {
	if e.transport != nil {
		e.peers.send(from, encodeJSON(frameEndpoints, e.transport.Endpoints()))
	}
}

func (e *endpointSearch) receiveAnswer(_ uint64, body []byte) {
	var endpoints map[string]string
	if err := json.Unmarshal(body, &endpoints); err == nil && e.transport != nil {
		e.transport.HintEndpoints(endpoints)
	}
}
