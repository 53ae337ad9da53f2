// Package simnet is an in-memory TCP network with fault injection, for nodes that run in a testing/synctest bubble.
//
// A Network has hosts, which are joined by a Link in each direction. A Host has a Stack for each of its processes.
// All hosts share one address space, so several may use the same IP address: the host that listens at an address
// determines which links a connection to it uses.
//
// One mutex guards a Network and everything in it. It is never held across a wait or a callback, so all blocking is
// durable. Timers drive delivery, and the package has no long-lived goroutines.
package simnet

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// The range of ephemeral ports on Linux.
const (
	firstPort = 32768
	portCount = 28232
)

// Network is a set of hosts. It must be created in the bubble that uses it.
type Network struct {
	mu        sync.Mutex
	latency   time.Duration
	separate  bool // see SeparateWrites
	hosts     []*Host
	names     map[string][]string
	ports     map[netip.AddrPort]*port // includes closed ports, which remember their host
	conns     map[*conn]struct{}       // both ends of a connection, until both are closed
	lastConn  int
	lastPort  int
	callbacks []func() // run by unlock
}

// New returns a network without hosts.
func New() *Network {
	n := &Network{
		latency: 500 * time.Microsecond,
		names:   map[string][]string{},
		ports:   map[netip.AddrPort]*port{},
		conns:   map[*conn]struct{}{},
	}
	n.SetName("localhost", "127.0.0.1")
	if name, err := os.Hostname(); err == nil {
		n.SetName(name, "127.0.0.1")
	}
	return n
}

// unlock releases n.mu and runs the callbacks that became due while it was held.
func (n *Network) unlock() {
	if len(n.callbacks) == 0 {
		n.mu.Unlock()
		return
	}
	due := append(make([]func(), 0, 4), n.callbacks...)
	clear(n.callbacks)
	n.callbacks = n.callbacks[:0]
	n.mu.Unlock()
	for _, f := range due {
		f()
	}
}

// reconfigure applies a change and lets every connection react to it.
func (n *Network) reconfigure(change func()) {
	n.mu.Lock()
	defer n.unlock()
	change()
	for _, c := range n.sortedConns() {
		c.transmit()
	}
}

func (n *Network) sortedConns() []*conn {
	return slices.SortedFunc(maps.Keys(n.conns), func(a, b *conn) int { return cmp.Compare(a.id, b.id) })
}

// SetLatency sets the one-way latency between different hosts, which is initially 500µs.
func (n *Network) SetLatency(d time.Duration) { n.reconfigure(func() { n.latency = d }) }

// SetName sets the addresses that a name resolves to. A name without addresses does not resolve.
func (n *Network) SetName(name string, ips ...string) {
	n.mu.Lock()
	defer n.unlock()
	n.names[strings.ToLower(name)] = slices.Clone(ips)
}

// Heal heals every link and rejoins every host. It does not power hosts on.
func (n *Network) Heal() {
	n.reconfigure(func() {
		for _, h := range n.hosts {
			h.isolated = false
			for _, l := range h.links {
				l.faults = faults{}
			}
		}
	})
}

func (n *Network) lookup(name string) ([]string, error) {
	if _, err := netip.ParseAddr(name); err == nil {
		return []string{name}, nil
	}
	if ips := n.names[strings.ToLower(name)]; len(ips) > 0 {
		return slices.Clone(ips), nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// ephemeral assigns a port that has never had a listener, so that a restarted process finds its own ports free.
func (n *Network) ephemeral(ip netip.Addr) netip.AddrPort {
	for range portCount {
		n.lastPort = (n.lastPort + 1) % portCount
		if addr := netip.AddrPortFrom(ip, uint16(firstPort+n.lastPort)); n.ports[addr] == nil {
			return addr
		}
	}
	panic("simnet: out of ephemeral ports")
}

// SeparateWrites makes the writes of one instant arrive one after the other, so that a reader can tell them apart.
func (n *Network) SeparateWrites() { n.reconfigure(func() { n.separate = true }) }
