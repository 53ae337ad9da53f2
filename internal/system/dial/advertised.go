package dial

import (
	"net"
	"os"
)

// Advertised replaces a wildcard host by the name of this machine, because other nodes cannot connect to a wildcard.
// Text that is not an address is returned unchanged.
func Advertised(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	if ip := net.ParseIP(host); host != "" && (ip == nil || !ip.IsUnspecified()) {
		return addr
	}
	if name, err := os.Hostname(); err == nil {
		return net.JoinHostPort(name, port)
	}
	return addr
}
