package dial_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"redoubt/internal/system/dial"
	"redoubt/test/nodetest"
)

func TestRacePassesSilentAddress(t *testing.T) {
	attempt := func(ctx context.Context, addr string) (string, error) {
		switch addr {
		case "refuses":
			return "", errors.New("refused")
		case "late":
			<-ctx.Done()
		}
		return addr, nil
	}
	discarded := make(chan string)
	got, index, _ := dial.Race(t.Context(), []string{"late", "refuses", "good"}, time.Millisecond, attempt,
		func(s string) { discarded <- s })
	if late := <-discarded; got != "good" || index != 2 || late != "late" {
		t.Errorf("%q has won at index %d, and %q was discarded", got, index, late)
	}
}

func listening(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln.Addr().String()
}

func TestHints(t *testing.T) {
	d, names := newDialer(t)
	reached := func(addr string) string {
		conn, err := d.Dial(t.Context(), addr, nodetest.Patience)
		if err != nil {
			return ""
		}
		defer conn.Close()
		return conn.RemoteAddr().String()
	}
	endpoint := listening(t)
	if d.Hint("unknown.test:1", "other.test:1") {
		t.Error("a name counts as an endpoint")
	}
	d.Hint("unknown.test:1", endpoint)
	if got := reached("unknown.test:1"); got != endpoint {
		t.Errorf("an unknown host with a hint is reached at %q", got)
	}
	d.Reject("unknown.test:1", endpoint)
	if got := reached("unknown.test:1"); got != "" {
		t.Errorf("a rejected hint leads to %q", got)
	}
	names.Delay(time.Hour)
	time.AfterFunc(50*time.Millisecond, func() { d.Hint("slow.test:1", endpoint) })
	if got := reached("slow.test:1"); got != endpoint {
		t.Errorf("a hint during the look-up leads to %q", got)
	}
}
