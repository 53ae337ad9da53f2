package redisconf

import (
	"cmp"
	"math"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// raftOffset is the default offset from the client port to the Raft port.
const raftOffset = 10000

// network translates the address and directory settings. Several Redis settings may map to one Redoubt setting.
func (c *converter) network() {
	port := c.port("port", 6379)
	tlsPort := c.port("tls-port", 0)
	host, remark := c.host()
	address := func(port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
	const needsTCP = "a node needs an address for TCP, which other users of the machine can reach: set one, " +
		"and a password"
	switch {
	case host == "":
		c.last["bind"].blocks(needsTCP)
	case port != 0:
		c.same(setting("listen", address(port)), remark, c.last["bind"], c.last["port"])
	case tlsPort != 0, c.dropIn && c.value("unixsocket", "") != "":
		c.same(setting("listen", ""), "", c.last["port"])
	default:
		c.last["port"].blocks(needsTCP)
	}
	if tlsPort != 0 {
		c.same(setting("tls-listen", address(tlsPort)), remark, c.last["bind"], c.last["tls-port"])
		c.checkTLS(c.last["tls-port"])
	}
	if more := c.moreHosts(host); more != nil {
		ours := setting("listen-also", strings.Join(more, ","))
		c.settings = append(c.settings, ours)
		c.last["bind"].Ours += "; " + ours
	}
	c.advertise(port)
	raft := cmp.Or(port, tlsPort, 6379) + raftOffset
	if raft > math.MaxUint16 || raft == tlsPort {
		raft = raft%math.MaxUint16 + raftOffset/2
	}
	c.same("raft-listen 127.0.0.1:"+strconv.Itoa(raft), "the port for other nodes asks for no password")
	const noSentinel = "no further port, for clients of Sentinel"
	c.same("sentinel-port 0", noSentinel)
	if tlsPort != 0 {
		c.same("tls-sentinel-port 0", noSentinel)
	}
	c.same(setting("data-dir", filepath.Join(c.dir, "redoubt-data")), `"redoubt import" brings the keys`, c.last["dir"])
}

// port returns the value of a port setting, or otherwise if it is unset or invalid.
func (c *converter) port(key string, otherwise int) int {
	n, err := strconv.ParseUint(c.value(key, strconv.Itoa(otherwise)), 10, 16)
	if err != nil {
		c.last[key].blocks("a port is a number up to 65535")
		return otherwise
	}
	return int(n)
}

// host selects the bind address that the node listens on and advertises. It returns "" if there is none.
func (c *converter) host() (host, remark string) {
	l := c.last["bind"]
	if l == nil {
		return "0.0.0.0", "all addresses, as Redis without bind"
	}
	has := func(names ...string) bool {
		return slices.ContainsFunc(l.Words, func(word string) bool {
			return slices.Contains(names, strings.TrimPrefix(word, "-"))
		})
	}
	switch all4, all6 := has("*", "0.0.0.0"), has("::*", "::"); {
	case all4 && all6:
		return "0.0.0.0", "all addresses"
	case all4:
		return "*", "all addresses of IPv4"
	case all6:
		l.blocks("a node can't listen at all addresses of IPv6 without those of IPv4: add *, or name one address")
		return "::1", ""
	case len(l.Words) == 0:
		return "", ""
	}
	// Local clients can use any address, unless protected mode rejects them. An address prefixed with - may not exist.
	onlyLocal := c.isYes("protected-mode", "yes") && c.value("requirepass", "") == "" && !c.hasUsers()
	for _, word := range l.Words {
		addr, _ := netip.ParseAddr(word)
		if isLocal := addr.IsLoopback() || word == "localhost"; isLocal == onlyLocal && !strings.HasPrefix(word, "-") {
			return word, ""
		}
	}
	return strings.TrimPrefix(l.Words[0], "-"), ""
}

// moreHosts returns the addresses of bind that a listener on host does not cover.
func (c *converter) moreHosts(host string) (more []string) {
	l := c.last["bind"]
	if l == nil || l.Verdict == Blocks || host == "0.0.0.0" {
		return nil
	}
	for _, word := range l.Words {
		name := strings.TrimPrefix(word, "-")
		if isCovered := name == host || host == "*" && !strings.Contains(name, ":"); !isCovered &&
			!slices.Contains(more, word) {
			more = append(more, word)
		}
	}
	return more
}

func (c *converter) isYes(key, otherwise string) bool {
	return strings.EqualFold(c.value(key, otherwise), "yes")
}

// advertise translates Redis's announce settings to the advertised address.
func (c *converter) advertise(port int) {
	for _, keys := range [][2]string{
		{"cluster-announce-ip", "cluster-announce-port"}, {"cluster-announce-hostname", "cluster-announce-port"},
		{"replica-announce-ip", "replica-announce-port"},
	} {
		if host := c.value(keys[0], ""); host != "" && port != 0 {
			told := cmp.Or(c.port(keys[1], 0), port)
			c.same(setting("advertise", net.JoinHostPort(host, strconv.Itoa(told))), "", c.last[keys[0]],
				c.last[keys[1]])
			return
		}
	}
}

// checkTLS reports anything that would prevent the node from serving TLS clients as Redis did.
func (c *converter) checkTLS(port *line) {
	if c.value("tls-cert-file", "") == "" || c.value("tls-key-file", "") == "" {
		port.blocks("it needs tls-cert-file and tls-key-file")
	}
	if c.value("tls-ca-cert-file", "") == "" && !strings.EqualFold(c.value("tls-auth-clients", "yes"), "no") {
		cmp.Or(c.last["tls-ca-cert-dir"], port).blocks(
			"the CAs that sign the certificates of clients have to be in one file, tls-ca-cert-file")
	}
	if c.value("tls-key-file-pass", "") != "" {
		c.last["tls-key-file-pass"].blocks("a node reads no encrypted keys: openssl pkey decrypts one")
	}
	if l := c.last["tls-protocols"]; l != nil && l.Value() != "" {
		if versions := strings.ToLower(l.Value()); strings.Contains(versions, "tlsv1.2") {
			l.notNeeded("a node takes TLS 1.2 and 1.3")
		} else {
			l.blocks("a node takes TLS 1.2 and 1.3: remove the line if that will do")
		}
	}
}
