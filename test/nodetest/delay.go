package nodetest

import (
	"context"
	"net"
	"testing"
	"time"

	"redoubt/test/internal/delay"
)

// Delay starts a proxy for target, and returns its address. delayOf sees the first bytes of each connection, and
// returns how long data takes in either direction. As on a long cable, the delay does not limit the throughput.
func Delay(t testing.TB, target string, delayOf func(first []byte) time.Duration) (addr string) {
	t.Helper()
	ln, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	go delay.Forwarder{
		Dial:       func() (net.Conn, error) { return DialTCP(context.Background(), target, 0) },
		DelayOf:    delayOf,
		SleepUntil: func(due time.Time) { time.Sleep(time.Until(due)) },
	}.Serve(ln)
	return ln.Addr().String()
}
