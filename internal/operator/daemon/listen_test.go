package daemon

import (
	"net"
	"testing"

	"redoubt/internal/settings"
	"redoubt/internal/system/osenv"
)

// TestListenAtStar: * leaves IPv6 out, as in Redis.
func TestListenAtStar(t *testing.T) {
	s, err := settings.Load(settings.Input{Env: osenv.System, Flags: map[string][]string{"listen": {"*:0"}}})
	if err != nil {
		t.Fatal(err)
	}
	l, err := listen(s)
	if err != nil {
		t.Fatal(err)
	}
	defer l.plain.Close()
	if ip := l.plain.Addr().(*net.TCPAddr).IP; !ip.Equal(net.IPv4zero) {
		t.Errorf("it listens at %v", ip)
	}
}
