package poller

import (
	"net"
	"syscall"
	"testing"

	"redoubt/test/nodetest"
)

// socketPair returns both ends of a TCP connection, the first in the form that the poller needs.
func socketPair(t *testing.T) (syscall.RawConn, net.Conn) {
	t.Helper()
	conn, client := nodetest.Sockets(t)
	raw, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	return raw, client
}

func TestPollerFindsSocketsWithData(t *testing.T) {
	p, err := New()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	quiet, _ := socketPair(t)
	raw, client := socketPair(t)
	for number, socket := range []syscall.RawConn{quiet, raw} {
		if err := p.Add(socket, int32(number)); err != nil {
			t.Fatal(err)
		}
	}
	if n := p.Poll(false); n != 0 {
		t.Fatalf("%d sockets have data before any was sent", n)
	}
	if _, err := client.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	if n := p.Poll(true); n != 1 {
		t.Fatalf("%d sockets have data, want 1", n)
	}
	if number, ended := p.Event(0); number != 1 || ended {
		t.Errorf("socket %d, ended: %v", number, ended)
	}
	client.Close()
	if n := p.Poll(true); n != 1 {
		t.Fatalf("%d sockets have an event after the client has closed, want 1", n)
	}
	if _, ended := p.Event(0); !ended {
		t.Error("the end of the connection is not reported")
	}
	p.Wake() // before Poll waits
	if n := p.Poll(true); n != 0 {
		t.Errorf("%d sockets have an event after Wake, want 0", n)
	}
}
