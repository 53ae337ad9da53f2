package settings

import (
	"testing"

	"redoubt/internal/operator/client"
	"redoubt/internal/system/osenv"
)

// Without an address, health asks the node with the same settings, as in a container.
func TestOwnAddress(t *testing.T) {
	for _, c := range []struct {
		listen, byTLS, want string
		tls                 bool
	}{
		{"127.0.0.1:6379", "", "127.0.0.1:6379", false},
		{"0.0.0.0:7000", "0.0.0.0:7001", "127.0.0.1:7000", false},
		{":7000", "", "127.0.0.1:7000", false},
		{"", "[::]:7001", "127.0.0.1:7001", true},
		{"", "10.0.0.1:7001", "10.0.0.1:7001", true},
	} {
		n := &Node{Env: osenv.System}
		n.Server.Listen = c.listen
		n.Server.TLS.Listen = c.byTLS
		if got := n.Target("", 0, client.Login{}); got.Addr != c.want || got.TLS.Enabled != c.tls {
			t.Errorf("%q and %q: %s, TLS %v", c.listen, c.byTLS, got.Addr, got.TLS.Enabled)
		}
	}
}
