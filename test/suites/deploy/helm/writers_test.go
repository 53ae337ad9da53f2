//go:build linux

package helm_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"redoubt/test/nodetest"
)

// access is the configuration of a client.
type access struct {
	port      uint16
	tls       *tls.Config
	passwords []string // tried in turn, as by a client that is prepared for a change
}

func plain(passwords ...string) access { return access{port: 6379, passwords: passwords} }

func (s *site) encrypted(port uint16) access {
	config := s.ca.Client(s.ca.Issue("client", time.Now().Add(time.Hour)))
	config.ServerName = "localhost"
	return access{port, config, s.access.passwords}
}

func (a access) dial(host netip.Addr) (*nodetest.Conn, error) {
	socket, err := net.DialTimeout("tcp", netip.AddrPortFrom(host, a.port).String(), 5*time.Second)
	if err != nil {
		return nil, err
	}
	if a.tls != nil {
		socket = tls.Client(socket, a.tls)
	}
	conn := nodetest.NewConn(socket)
	conn.Timeout = 30 * time.Second
	for _, password := range a.passwords {
		if _, err = conn.Do("AUTH", password); err == nil {
			return conn, nil
		}
	}
	conn.Close()
	return nil, err
}

// begin connects, and sends a first command. A login counts only once the log has confirmed it, so that command gets
// NOAUTH if the password has been replaced in between.
func (a access) begin(host netip.Addr, args ...string) (*nodetest.Conn, any, error) {
	conn, err := a.dial(host)
	if err != nil {
		return nil, nil, err
	}
	reply, err := conn.Do(args...)
	if len(a.passwords) > 1 && errors.Is(err, nodetest.ReplyError("NOAUTH Authentication required.")) {
		conn.Close()
		a.passwords = a.passwords[1:]
		return a.begin(host, args...)
	}
	return conn, reply, err
}

func (a access) do(host netip.Addr, args ...string) (any, error) {
	conn, reply, err := a.begin(host, args...)
	conn.Close()
	return reply, err
}

// writers are four clients of the Service that write new keys. One of them connects anew for each write, and so meets
// every pod as soon as that pod is ready.
type writers struct {
	site    *site
	access  access
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex
	lastWrite time.Time
	outcome   outcome
}

// outcome is the experience of writers.
type outcome struct {
	keys     []string // of the acknowledged writes
	replies  []string // error replies
	closed   int      // connections that a pod has closed, which every stop must do
	unserved int      // connections that were refused, and timeouts
	pause    time.Duration
	wait     time.Duration
}

func (o outcome) String() string {
	return fmt.Sprintf("%d writes, longest pause %v, longest wait of one client %v, %d closed connections, %d refusals or timeouts, "+
		"%d error replies %q", len(o.keys), o.pause.Round(time.Millisecond), o.wait.Round(time.Millisecond),
		o.closed, o.unserved,
		len(o.replies), slices.Compact(slices.Sorted(slices.Values(o.replies))))
}

func (s *site) startWriters() *writers {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	w := &writers{site: s, access: s.access, cancel: cancel, lastWrite: time.Now()}
	for i := range 4 {
		w.running.Go(func() { w.write(ctx, i == 0) })
	}
	w.awaitWrites(4)
	return w
}

func (w *writers) write(ctx context.Context, reconnects bool) {
	interval := 150 * time.Millisecond
	if *realTime {
		interval = 20 * time.Millisecond
	}
	service := w.site.ServiceAddr("redoubt")
	var conn *nodetest.Conn
	for ; ctx.Err() == nil; time.Sleep(interval) {
		key, start := rand.Text(), time.Now()
		var err error
		if conn == nil {
			conn, _, err = w.access.begin(service, "SET", key, key)
		} else {
			_, err = conn.Do("SET", key, key)
		}
		w.record(key, time.Since(start), err)
		if err != nil || reconnects {
			conn.Close()
			conn = nil
		}
	}
	conn.Close()
}

func (w *writers) record(key string, wait time.Duration, err error) {
	if err != nil || wait > 300*time.Millisecond {
		w.site.Logf("a client has waited %v, error: %v", wait, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	o := &w.outcome
	o.wait = max(o.wait, wait)
	switch {
	case err == nil:
		o.keys = append(o.keys, key)
		o.pause = max(o.pause, time.Since(w.lastWrite))
		w.lastWrite = time.Now()
	case errors.As(err, new(nodetest.ReplyError)):
		o.replies = append(o.replies, err.Error())
	case os.IsTimeout(err) || errors.Is(err, syscall.ECONNREFUSED):
		o.unserved++
	default:
		o.closed++
	}
}

func (w *writers) soFar() outcome {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.outcome
}

func (w *writers) awaitWrites(n int) {
	w.site.t.Helper()
	want := len(w.soFar().keys) + n
	w.site.eventually("the clients write", func() bool { return len(w.soFar().keys) >= want })
}

// stop ends the writers once they can write, and checks that no acknowledged write is lost.
func (w *writers) stop() outcome {
	w.site.t.Helper()
	w.awaitWrites(8)
	w.cancel()
	w.running.Wait()
	w.site.t.Log(w.outcome)
	w.site.expectKeys(w.outcome.keys)
	return w.outcome
}

// expectUndisturbed is stop, and also checks that the clients have noticed nothing but closed connections.
func (w *writers) expectUndisturbed() {
	w.site.t.Helper()
	if o := w.stop(); len(o.replies) > 0 || o.unserved > 0 {
		w.site.t.Error("the clients were disturbed")
	}
}

// writeKeys writes some keys, and returns them.
func (s *site) writeKeys() []string {
	s.t.Helper()
	return s.startWriters().stop().keys
}

func (s *site) expectKeys(keys []string) {
	s.t.Helper()
	s.eventually("all keys are read", func() bool {
		conn, err := s.access.dial(s.Pod(pod0).Addr)
		if err != nil {
			return false
		}
		defer conn.Close()
		for ; len(keys) > 0; keys = keys[1:] { // shards refuse an MGET of several slots
			value, err := conn.Do("GET", keys[0])
			if err != nil {
				return false
			}
			if fmt.Sprint(value) != keys[0] {
				s.t.Fatal("acknowledged writes are lost")
			}
		}
		return true
	})
}
