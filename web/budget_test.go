package web

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/server"
)

// countingListener records the peak number of open connections.
type countingListener struct {
	net.Listener
	open, peak atomic.Int64
}

func (l *countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.peak.Store(max(l.peak.Load(), l.open.Add(1)))
	return countedConn{conn, sync.OnceFunc(func() { l.open.Add(-1) })}, nil
}

type countedConn struct {
	net.Conn
	ended func()
}

func (c countedConn) Close() error {
	c.ended()
	return c.Conn.Close()
}

func listenAndServe(t *testing.T, s *Server) *countingListener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	counting := &countingListener{Listener: ln}
	go func() { _ = s.Serve(counting) }()
	t.Cleanup(func() { _ = s.http.Close() })
	return counting
}

// TestIdleConnectionsLeaveFiles: they get a part of the files that the node has for clients, and keep no probe out.
func TestIdleConnectionsLeaveFiles(t *testing.T) {
	const files = 40
	ln := listenAndServe(t, newServer(t, server.Config{ClientsPossible: files}))
	for range files * 3 / 4 { // the probe waits for one grace period
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	client := http.Client{Timeout: time.Minute}
	defer client.CloseIdleConnections()
	answer, err := client.Get("http://" + ln.Addr().String() + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	_ = answer.Body.Close()
	if peak := ln.peak.Load(); peak > files/2 {
		t.Errorf("%d connections were open, and all clients may have %d files", peak, files)
	}
}

// TestLargeBodiesTakeTurns: bodies of unknown length grow while they are received, and together exceed
// maxmemory-clients.
func TestLargeBodiesTakeTurns(t *testing.T) {
	ln := listenAndServe(t, newServer(t, server.Config{MaxMemoryClients: 4 << 20}))
	url, value := "http://"+ln.Addr().String()+"/db/key", strings.Repeat("v", 3<<20)
	client := http.Client{Timeout: time.Minute}
	defer client.CloseIdleConnections()
	exchange := func(method string, body io.Reader, want string) {
		r, _ := http.NewRequest(method, url, body)
		answer, err := client.Do(r)
		if err != nil {
			t.Error(err)
			return
		}
		defer answer.Body.Close()
		if got, err := io.ReadAll(answer.Body); err != nil || string(got) != want {
			t.Errorf("%s: %s, %.100q, %v", method, answer.Status, got, err)
		}
	}
	var clients sync.WaitGroup
	for range 6 {
		clients.Go(func() {
			exchange(http.MethodPut, io.MultiReader(strings.NewReader(value)), "")
			exchange(http.MethodGet, nil, value)
		})
	}
	clients.Wait()
}
