package dial_test

import (
	"errors"
	"net"
	"runtime"
	"testing"
	"time"

	"redoubt/internal/system/dial"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// TestSlowNameServer: the time that a name server takes does not count as time for the connection, and later
// connections do not wait for it.
func TestSlowNameServer(t *testing.T) {
	tier.E2E(t)
	names := nodetest.UseNameServer(t)
	names.Set("node.test", "127.0.0.1")
	names.Delay(3 * time.Second)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	var d dial.Dialer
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
	names := nodetest.UseNameServer(t)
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
	var d dial.Dialer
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
	nodetest.UseNameServer(t)
	var d dial.Dialer
	_, err := d.Dial(t.Context(), "nobody.test:1", nodetest.Patience)
	if dns := (*net.DNSError)(nil); !errors.As(err, &dns) || !dns.IsNotFound || dns.Name != "nobody.test" {
		t.Errorf("%v", err)
	}
}
