package simnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const latency = 500 * time.Microsecond

// fixture is a connection from host a to host b, which share an IP address.
type fixture struct {
	*testing.T
	a, b           *Host
	ln             net.Listener
	client, server *conn
}

func run(t *testing.T, name string, test func(*fixture)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n := New()
			f := &fixture{T: t, a: n.NewHost("127.0.0.1"), b: n.NewHost("127.0.0.1")}
			var err error
			f.ln, err = f.b.NewStack().Listen("tcp", ":7000")
			f.is(err, nil)
			client, err := f.a.NewStack().Dial(t.Context(), "localhost:7000", 0)
			f.is(err, nil)
			server, err := f.ln.Accept()
			f.is(err, nil)
			f.client, f.server = client.(*conn), server.(*conn)
			test(f)
		})
	})
}

func equal[T comparable](f *fixture, got, want T) {
	f.Helper()
	if got != want {
		f.Fatalf("got %v, want %v", got, want)
	}
}

func (f *fixture) is(err, want error) {
	f.Helper()
	if !errors.Is(err, want) {
		f.Fatalf("got error %v, want %v", err, want)
	}
}

func (f *fixture) write(c net.Conn, text string, want error) {
	f.Helper()
	_, err := io.WriteString(c, text)
	f.is(err, want)
}

func (f *fixture) read(c net.Conn, want string, after time.Duration) {
	f.Helper()
	start := time.Now()
	got := make([]byte, len(want))
	_, err := io.ReadFull(c, got)
	f.is(err, nil)
	equal(f, string(got), want)
	equal(f, time.Since(start), after)
}

func (f *fixture) readFails(c net.Conn, want error, after time.Duration) {
	f.Helper()
	start := time.Now()
	_, err := c.Read(make([]byte, 1))
	f.is(err, want)
	equal(f, time.Since(start), after)
}

func (f *fixture) dial(want error) {
	f.Helper()
	_, err := f.client.stack.Dial(f.Context(), f.ln.Addr().String(), time.Second)
	f.is(err, want)
}

func TestConn(t *testing.T) {
	run(t, "close", func(f *fixture) {
		f.is(f.client.CloseWrite(), nil)
		f.readFails(f.server, io.EOF, latency)
		f.write(f.server, "reply", nil)
		f.read(f.client, "reply", latency)
		f.is(f.client.Close(), nil)
		equal(f, len(f.client.stack.OpenConns()), 0)
		equal(f, len(f.server.stack.OpenConns()), 1)
		f.write(f.server, "lost", nil)
		time.Sleep(3 * latency)
		f.write(f.server, "x", syscall.EPIPE)
		f.is(f.server.Close(), nil)
		equal(f, len(f.a.net.conns), 0)
	})
	run(t, "deadlines", func(f *fixture) {
		f.is(f.client.SetDeadline(time.Now().Add(time.Second)), nil)
		time.AfterFunc(latency, func() { _ = f.client.SetReadDeadline(time.Now().Add(time.Minute)) })
		f.readFails(f.client, os.ErrDeadlineExceeded, time.Minute+latency)
		equal(f, f.server.TryWrite(make([]byte, 2*window)), window)
		f.is(f.server.SetDeadline(time.Now().Add(time.Second)), nil)
		f.write(f.server, "x", os.ErrDeadlineExceeded)
	})
	run(t, "concurrent writes", func(f *fixture) {
		const size = 2*window + 1
		for _, letter := range []string{"a", "b", "c"} {
			go func() { _, _ = io.WriteString(f.client, strings.Repeat(letter, size)) }()
		}
		got := make([]byte, size)
		for range 3 {
			_, err := io.ReadFull(f.server, got)
			f.is(err, nil)
			equal(f, strings.Count(string(got), string(got[:1])), size)
		}
	})
	run(t, "notify during a blocked write", func(f *fixture) {
		a, b, err := f.client.stack.Pair()
		f.is(err, nil)
		c := b.(*conn)
		readable := make(chan bool, 2)
		c.Notify(func() { readable <- c.Readable() })
		go func() { _, _ = a.Write(make([]byte, 2*window)) }()
		equal(f, <-readable, true)
		f.is(a.Close(), nil)
		<-c.HungUp()
		equal(f, len(readable), 0)
	})
	run(t, "allocations", func(f *fixture) {
		p := make([]byte, 16)
		equal(f, testing.AllocsPerRun(1000, func() {
			_, _ = f.client.Write(p)
			_, _ = f.server.Read(p)
		}) <= 1, true)
	})
}

func TestStack(t *testing.T) {
	run(t, "duplicate", func(f *fixture) {
		second, err := f.server.stack.Duplicate(f.ln)
		f.is(err, nil)
		f.is(f.ln.Close(), nil)
		_, err = f.client.stack.Listen("tcp", "localhost:7000")
		f.is(err, syscall.EADDRINUSE)
		f.a.net.SetName("node", "127.0.0.2", "127.0.0.1")
		backlogged, err := f.client.stack.Dial(f.Context(), "node:7000", time.Second)
		f.is(err, nil)
		f.is(second.Close(), nil)
		f.readFails(backlogged, syscall.ECONNRESET, latency)
		f.dial(syscall.ECONNREFUSED)
	})
	run(t, "kill", func(f *fixture) {
		f.write(f.server, "last", nil)
		f.server.stack.Close()
		f.write(f.server, "x", net.ErrClosed)
		f.read(f.client, "last", latency)
		f.readFails(f.client, io.EOF, 0)
		f.dial(syscall.ECONNREFUSED)
		f.b.Isolate()
		f.dial(context.DeadlineExceeded)
		time.AfterFunc(latency, f.client.stack.Close)
		f.dial(net.ErrClosed)
	})
	run(t, "kill with unread input", func(f *fixture) {
		f.write(f.client, "ab", nil)
		f.read(f.server, "a", latency)
		f.server.stack.Close()
		f.readFails(f.client, syscall.ECONNRESET, latency)
	})
	run(t, "power cycle and send", func(f *fixture) {
		f.write(f.server, "lost", nil)
		f.b.PowerOff()
		f.write(f.client, "x", nil)
		f.dial(os.ErrDeadlineExceeded)
		f.b.PowerOn()
		f.readFails(f.client, syscall.ECONNRESET, 2*latency)
	})
	run(t, "power cycle and probe", func(f *fixture) {
		f.b.PowerOff()
		time.AfterFunc(20*time.Second, f.b.PowerOn)
		f.readFails(f.client, syscall.ECONNRESET, 30*time.Second)
	})
}

func TestLink(t *testing.T) {
	run(t, "cut and heal", func(f *fixture) {
		f.write(f.client, "a", nil)
		f.a.LinkTo(f.b).Cut()
		f.write(f.client, "b", nil)
		time.AfterFunc(time.Minute, f.a.net.Heal)
		f.read(f.server, "ab", time.Minute+latency)
		time.Sleep(time.Hour)
		f.a.LinkTo(f.b).Delay(time.Second)
		f.write(f.client, "c", nil)
		f.read(f.server, "c", time.Second+latency)
	})
	run(t, "lost acknowledgements", func(f *fixture) {
		f.client.stack.LimitUnacknowledged(f.client, time.Second)
		f.b.LinkTo(f.a).Cut()
		f.write(f.client, "a", nil)
		f.read(f.server, "a", latency)
		f.readFails(f.client, syscall.ETIMEDOUT, time.Second)
		f.dial(os.ErrDeadlineExceeded)
	})
	run(t, "keepalive", func(f *fixture) {
		f.is(f.server.SetKeepAlive(false), nil)
		time.Sleep(time.Hour)
		f.a.Isolate()
		f.readFails(f.client, syscall.ETIMEDOUT, 150*time.Second)
		f.a.Rejoin()
		f.dial(nil)
		equal(f, f.server.Readable(), false)
	})
	run(t, "drop large", func(f *fixture) {
		f.a.LinkTo(f.b).DropLarge(1)
		for _, text := range []string{"a", "bb", "c"} {
			f.write(f.client, text, nil)
		}
		f.read(f.server, "a", latency)
		time.AfterFunc(time.Second, f.a.LinkTo(f.b).Heal)
		f.read(f.server, "bbc", time.Second+latency)
	})
	run(t, "half open", func(f *fixture) {
		f.a.LinkTo(f.b).HalfOpen()
		f.readFails(f.server, syscall.ECONNRESET, 0)
		f.dial(nil)
		f.write(f.client, "a", nil)
		f.readFails(f.client, syscall.ETIMEDOUT, 15*time.Minute)
	})
	run(t, "reset", func(f *fixture) {
		f.b.LinkTo(f.a).Reset()
		f.readFails(f.server, syscall.ECONNRESET, 0)
		f.write(f.client, "a", syscall.ECONNRESET)
	})
}
