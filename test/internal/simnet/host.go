package simnet

import (
	"net/netip"
	"syscall"
	"time"
)

// Host is a machine on a Network.
type Host struct {
	net      *Network
	ip       netip.Addr
	links    map[*Host]*Link // by destination
	stacks   []*Stack
	isolated bool
	off      bool
}

// NewHost adds a host whose connections originate from ip. It panics if ip is malformed.
func (n *Network) NewHost(ip string) *Host {
	n.mu.Lock()
	defer n.unlock()
	h := &Host{net: n, ip: netip.MustParseAddr(ip), links: map[*Host]*Link{}}
	n.hosts = append(n.hosts, h)
	return h
}

// Isolate cuts the host off from all other hosts, present and future, in both directions.
func (h *Host) Isolate() { h.net.reconfigure(func() { h.isolated = true }) }

// Rejoin undoes Isolate. Faults of individual links remain.
func (h *Host) Rejoin() { h.net.reconfigure(func() { h.isolated = false }) }

// PowerOff closes the host's stacks without telling any peer, and drops the data that they have not yet delivered.
func (h *Host) PowerOff() {
	h.net.reconfigure(func() {
		h.off = true
		for _, c := range h.net.sortedConns() {
			if c.stack.host == h {
				c.abort(syscall.ECONNRESET)
			}
		}
		for _, s := range h.stacks {
			s.close()
		}
		h.stacks = nil
	})
}

// PowerOn makes the host reachable after PowerOff. It answers packets of its former connections with a reset.
func (h *Host) PowerOn() { h.net.reconfigure(func() { h.off = false }) }

// LinkTo returns the link that carries packets from h to other.
func (h *Host) LinkTo(other *Host) *Link {
	h.net.mu.Lock()
	defer h.net.unlock()
	return h.linkTo(other)
}

func (h *Host) linkTo(other *Host) *Link {
	if h.links[other] == nil {
		h.links[other] = &Link{from: h, to: other}
	}
	return h.links[other]
}

// Link is one direction of the path between two hosts.
type Link struct {
	from, to *Host
	faults
}

type faults struct {
	cut      bool
	delay    time.Duration
	maxWrite int // 0 means no limit
}

// Cut drops all packets, including the acknowledgements for the opposite direction. Connections that have not timed
// out resume after Heal.
func (l *Link) Cut() { l.from.net.reconfigure(func() { l.cut = true }) }

// Delay makes packets take d longer than the network's latency.
func (l *Link) Delay(d time.Duration) { l.from.net.reconfigure(func() { l.delay = d }) }

// DropLarge stalls any write of more than the given positive size, and everything behind it, like an MTU black hole.
func (l *Link) DropLarge(bytes int) { l.from.net.reconfigure(func() { l.maxWrite = bytes }) }

// Heal undoes Cut, Delay and DropLarge.
func (l *Link) Heal() { l.from.net.reconfigure(func() { l.faults = faults{} }) }

// HalfOpen resets the existing connections at the receiving host. The sender's ends hear nothing more, even after Heal.
func (l *Link) HalfOpen() {
	l.forEachSender(func(c *conn) {
		c.blackholed = true
		c.peer.abort(syscall.ECONNRESET)
	})
}

// Reset resets the existing connections between the two hosts at both ends.
func (l *Link) Reset() {
	l.forEachSender(func(c *conn) {
		c.abort(syscall.ECONNRESET)
		c.peer.abort(syscall.ECONNRESET)
	})
}

func (l *Link) forEachSender(f func(*conn)) {
	l.from.net.reconfigure(func() {
		for _, c := range l.from.net.sortedConns() {
			if c.link == l {
				f(c)
			}
		}
	})
}

func (l *Link) down() bool {
	return l.cut || l.from.off || l.to.off || l.from != l.to && (l.from.isolated || l.to.isolated)
}

func (l *Link) drops(size int) bool { return l.down() || l.maxWrite > 0 && size > l.maxWrite }

func (l *Link) latency() time.Duration {
	if l.from == l.to {
		return l.delay
	}
	return l.from.net.latency + l.delay
}
