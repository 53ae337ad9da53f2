package delay

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"
)

func TestUntilIsNeverEarly(t *testing.T) {
	for wait := -time.Millisecond; wait < time.Millisecond; wait += 50 * time.Microsecond {
		due := time.Now().Add(wait)
		Until(due)
		if early := time.Until(due); early > 0 {
			t.Errorf("a sleep of %v ended %v early", wait, early)
		}
	}
}

func TestProxyCarriesMoreThanSocketsHold(t *testing.T) {
	sent := make([]byte, 8<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer echo.Close()
	go func() {
		if conn, err := echo.Accept(); err == nil {
			_, _ = io.CopyN(conn, conn, int64(len(sent)))
			_ = conn.Close()
		}
	}()
	proxy, err := Proxy(echo.Addr().String(), 0, func([]byte) time.Duration { return 200 * time.Microsecond })
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	conn, err := net.Dial("tcp", proxy.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	go func() { _, _ = Direct(conn).Write(sent) }()
	if got, err := io.ReadAll(Direct(conn)); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("got %d bytes of %d, or other ones: %v", len(got), len(sent), err)
	}
}
