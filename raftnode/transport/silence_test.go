package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowConn writes 1 KB per second, or drops everything.
type slowConn struct {
	net.Conn
	dropping *atomic.Bool
}

func (c slowConn) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(p, 1000) {
		time.Sleep(time.Duration(len(piece)) * time.Millisecond)
		if c.dropping.Load() {
			break
		}
		if _, err := c.Conn.Write(piece); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// Close is not noticed by the other end while the link drops everything.
func (c slowConn) Close() error {
	if c.dropping.Load() {
		return c.SetDeadline(time.Now())
	}
	return c.Conn.Close()
}

func TestRelayLimitsOnlySilence(t *testing.T) {
	for _, heartbeats := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(time.Second) }) // for the last write
			var dropping atomic.Bool
			carry := func(link net.Conn, serving bool) net.Conn {
				r := &Relay{t: NewTCP(nil, Protection{}), serving: serving}
				r.ctx, r.cancel = context.WithCancel(t.Context())
				r.s = newStream(r.ctx, slowConn{Conn: link, dropping: &dropping})
				r.s.heartbeats = heartbeats
				inner, outer := net.Pipe()
				r.watch()
				go r.Carry(inner)
				return outer
			}
			near, far := net.Pipe()
			ends := []net.Conn{carry(near, false), carry(far, true)}
			want := bytes.Repeat([]byte("0123456789"), 20_000)
			for i, from := range ends {
				time.Sleep(time.Minute) // idle
				go func() { _, _ = from.Write(want) }()
				time.Sleep(2 * time.Minute) // a slow reader
				got := make([]byte, len(want))
				if _, err := io.ReadFull(ends[1-i], got); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("the bytes from end %d differ: %v", i, err)
				}
			}
			dropping.Store(true)
			time.Sleep(relaySilence + silenceTick)
			for i, end := range ends {
				_ = end.SetReadDeadline(time.Now().Add(time.Millisecond))
				if _, err := end.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) == heartbeats {
					t.Errorf("end %d, heartbeats %v: %v", i, heartbeats, err)
				}
			}
		})
	}
}
