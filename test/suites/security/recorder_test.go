//go:build e2e

package security_test

import (
	"bytes"
	"io"
	"net"
	"sync"
	"testing"
)

// recorder is a proxy that records the beginning of what clients send to a server.
type recorder struct {
	addr string

	mu   sync.Mutex
	said []*recording // one per connection
}

type recording struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// recordingMax is the maximum size of a recording in bytes.
const recordingMax = 1 << 20

func record(t *testing.T, addr, to string) *recorder {
	t.Helper()
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	r := &recorder{addr: ln.Addr().String()}
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go r.pass(conn, to)
		}
	}()
	return r
}

func (r *recorder) pass(conn net.Conn, to string) {
	defer conn.Close()
	server, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		_, _ = io.Copy(conn, server)
		conn.Close()
	}()
	said := &recording{}
	r.mu.Lock()
	r.said = append(r.said, said)
	r.mu.Unlock()
	_, _ = io.Copy(io.MultiWriter(said, server), conn)
}

// Write records as much as fits below recordingMax.
func (r *recording) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.text.Write(b[:min(len(b), recordingMax-r.text.Len())])
	return len(b), nil
}

// recordings returns what was recorded so far, one item per connection.
func (r *recorder) recordings() (all [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range r.said {
		one.mu.Lock()
		all = append(all, bytes.Clone(one.text.Bytes()))
		one.mu.Unlock()
	}
	return all
}
