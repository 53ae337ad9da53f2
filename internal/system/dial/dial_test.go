package dial_test

import (
	"context"
	"errors"
	"net"
	"runtime"
	"testing"
	"time"

	"redoubt/internal/system/dial"
	"redoubt/internal/system/network"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// fixedResolver keeps a lookup that outlives its test from reading net.DefaultResolver while that is being restored.
type fixedResolver struct {
	network.Network
	resolver *net.Resolver
}

func (f fixedResolver) LookupHost(ctx context.Context, host string) ([]string, error) {
	return f.resolver.LookupHost(ctx, host)
}

func newDialer(t *testing.T) (*dial.Dialer, *nodetest.NameServer) {
	names := nodetest.UseNameServer(t)
	return &dial.Dialer{Network: fixedResolver{Network: network.System, resolver: net.DefaultResolver}}, names
}

// TestSlowNameServer: the time that a name server takes does not count as time for the connection, and later
// connections do not wait for it.
func TestSlowNameServer(t *testing.T) {
	tier.E2E(t)
	d, names := newDialer(t)
	names.Set("node.test", "127.0.0.1")
	names.Delay(3 * time.Second)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	connect := func() {
		t.Helper()
		conn, err := d.Dial(t.Context(), "node.test:"+port, 2*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	}
	connect()
	names.Delay(time.Hour)
	connect()
	names.Set("node.test", "")
	names.Delay(0)
	connect()
}

// TestMovedHost: the last address does not outlive the answer with a new one.
func TestMovedHost(t *testing.T) {
	d, names := newDialer(t)
	names.Set("node.test", "127.0.0.1")
	ln, err := net.Listen("tcp", "127.0.0.2:0")
	switch {
	case err != nil && runtime.GOOS == "darwin":
		t.Skip("macOS has 127.0.0.1 alone")
	case err != nil:
		t.Fatal(err)
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	if conn, err := d.Dial(t.Context(), "node.test:"+port, nodetest.Patience); err == nil {
		conn.Close()
		t.Fatal("connected to 127.0.0.1, where nothing listens")
	}
	names.Set("node.test", "127.0.0.2")
	nodetest.Eventually(t, "the new address is used", func() bool {
		conn, err := d.Dial(t.Context(), "node.test:"+port, nodetest.Patience)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

// TestUnknownHost: without any address the error names the host.
func TestUnknownHost(t *testing.T) {
	d, _ := newDialer(t)
	_, err := d.Dial(t.Context(), "nobody.test:1", nodetest.Patience)
	if dns := (*net.DNSError)(nil); !errors.As(err, &dns) || !dns.IsNotFound || dns.Name != "nobody.test" {
		t.Errorf("%v", err)
	}
}
