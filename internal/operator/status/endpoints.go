package status

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"redoubt/internal/operator/client"
	"redoubt/internal/system/dial"
)

// hintEndpoints gives the dialer the IP addresses at which a peer reaches the members, in case their DNS records are
// stale. It does so only when running on a member's host. On another network those addresses may belong to unrelated
// servers, which would receive the password.
func hintEndpoints(dialer *dial.Dialer, members []member) {
	hostname, _ := os.Hostname() // an empty name matches no member
	isHere := func(m member) bool {
		return strings.HasPrefix(hostOf(m.RaftAddress)+".", hostname+".")
	}
	if !slices.ContainsFunc(members, isHere) {
		return
	}
	for _, m := range members {
		for _, addr := range []string{m.Address, m.tlsAddress} {
			host, port, _ := net.SplitHostPort(addr)
			if strings.HasPrefix(host+".", hostOf(m.RaftAddress)+".") { // the name for clients may have a domain
				dialer.Hint(addr, net.JoinHostPort(hostOf(m.reachedAt), port))
			}
		}
	}
}

// hostOf returns the host of an address, or "".
func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// addresses returns the addresses at which a member may answer. node is the one that has listed the member.
func (m member) addresses(node client.Target) []string {
	addr := m.Address
	if node.TLS.Enabled {
		addr = cmp.Or(m.tlsAddress, addr)
	}
	switch {
	case m.self:
		return []string{node.Addr} // this address is known to work from here
	case addr == "":
		return nil
	case isLoopback(addr) && !isLoopback(m.RaftAddress):
		// A node in a container advertises a port that is published on the loopback interface of the host. Other
		// containers find the node under its own name, and at the same port as their own node.
		host, _, _ := net.SplitHostPort(m.RaftAddress)
		_, port, _ := net.SplitHostPort(node.Addr)
		return []string{addr, net.JoinHostPort(host, port)}
	}
	return []string{addr}
}

// resolves reports whether the host of a node is found in time. The name of a stopped container may take long to fail.
func resolves(node client.Target) bool {
	ctx, cancel := context.WithTimeout(context.Background(), node.Timeout)
	defer cancel()
	_, err := node.Dialer.Resolve(ctx, node.Addr)
	return err == nil
}

func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || ip.IsLoopback()
}
