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

// addressBook has the addresses of the other nodes, and keeps the transport informed of them. It is safe for
// concurrent use.
//
// Addresses come from the log, unless a node has connected with another address since. So nodes find a member that has
// moved before the log has its new address, and a new node can answer a leader that its log does not know yet.
type addressBook struct {
	peers *peerSet
	time  *timing
	hints map[uint64]string // see Config.Hints
	own   clientAddrs

	clients atomic.Pointer[map[uint64]clientAddrs] // from the last handshakes

	mu    sync.Mutex
	moved map[uint64]string // addresses from handshakes that differ from those in the log
	// gone has former members. They stay reachable for a while, so that they learn of their removal. That is
	// longer than it takes to detect a dead connection, after which they have to repeat the handshake.
	gone map[uint64]formerMember
	// fallback has the members that are being tried at the address in hints. switchAt is when the other address may be
	// tried.
	fallback map[uint64]bool
	switchAt map[uint64]time.Duration
}

func (b *addressBook) init() {
	b.moved, b.gone = map[uint64]string{}, map[uint64]formerMember{}
	b.fallback, b.switchAt = map[uint64]bool{}, map[uint64]time.Duration{}
	b.clients.Store(&map[uint64]clientAddrs{})
}

// clientAddrs are the addresses of a node for clients that the log does not have. Each may be empty.
type clientAddrs struct{ tls, sentinel, sentinelTLS string }

type formerMember struct {
	addr  string
	until time.Duration
}

const (
	formerMemberTime = 30 * time.Second
	// switchEvery is how long a member is tried at one address before it is tried at another one.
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

// movedTo returns the address that a node has last connected from, if the log has another one.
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

// noteClientAddrs records the addresses for clients that a node's hello has. It ignores invalid ones, which would
// reach clients. The caller holds b.mu.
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

// membersChanged gives the transport the addresses of the current members. before has the previous members, or is nil
// at the start. An address that is new in the log replaces one from a handshake.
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
		// End the streams to the former processes of replaced members. New streams begin with a handshake, which
		// refuses those processes.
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

// setPeers gives the transport all addresses but those of the given nodes. The caller holds b.mu, which keeps updates
// in order.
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

// endpointSearch asks the connected members where they reach the others. Two members that have moved at about the same
// time thus meet without a name server. The loop calls tick, and the transport's goroutines call the other methods.
type endpointSearch struct {
	peers     *peerSet
	time      *timing
	transport endpointTransport // nil if the transport has no endpoints

	ticks int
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

func (e *endpointSearch) handleRequest(from uint64) {
	if e.transport != nil {
		e.peers.send(from, encodeJSON(frameEndpoints, e.transport.Endpoints()))
	}
}

func (e *endpointSearch) handleAnswer(body []byte) {
	var endpoints map[string]string
	if err := json.Unmarshal(body, &endpoints); err == nil && e.transport != nil {
		e.transport.HintEndpoints(endpoints)
	}
}
