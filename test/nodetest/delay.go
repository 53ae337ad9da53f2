package nodetest

import (
	"testing"
	"time"

	"redoubt/test/internal/delay"
)

// Delay starts a proxy for target, and returns its address. delayOf sees the first bytes of each connection, and
// returns how long data takes in either direction. As on a long cable, the delay does not limit the throughput.
func Delay(t testing.TB, target string, delayOf func(first []byte) time.Duration) (addr string) {
	t.Helper()
	ln, err := delay.Proxy(target, 0, delayOf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln.Addr().String()
}
