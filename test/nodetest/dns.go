package nodetest

import (
	"context"
	"encoding/binary"
	"net"
	"sync"
	"testing"
	"time"
)

// NameServer answers look-ups of hosts until the test ends.
type NameServer struct {
	addr  string
	mu    sync.Mutex
	hosts map[string]string // name with a dot at the end -> IPv4 address
	delay time.Duration
}

// NewNameServer starts a name server.
func NewNameServer(t *testing.T, addr string) *NameServer {
	t.Helper()
	conn, err := net.ListenPacket("udp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	s := &NameServer{addr: conn.LocalAddr().String(), hosts: make(map[string]string)}
	go s.serve(conn)
	return s
}

// UseNameServer starts a name server on loopback that this process asks until the test ends.
func UseNameServer(t *testing.T) *NameServer {
	t.Helper()
	s := NewNameServer(t, "127.0.0.1:0")
	before := net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		// A lookup may outlive the test, so it must not read the default resolver.
		return (&net.Dialer{Resolver: before}).DialContext(ctx, "udp", s.addr)
	}}
	t.Cleanup(func() { net.DefaultResolver = before })
	return s
}

// Set sets the address of a host; "" means that there is no such host.
func (s *NameServer) Set(host, ip string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hosts[host+"."] = ip
}

// Delay sets how long each answer takes. The resolver asks again after 5 s.
func (s *NameServer) Delay(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay = d
}

func (s *NameServer) serve(conn net.PacketConn) {
	for {
		query := make([]byte, 1500)
		n, from, err := conn.ReadFrom(query)
		if err != nil {
			return
		}
		s.mu.Lock()
		delay := s.delay
		s.mu.Unlock()
		time.AfterFunc(delay, func() {
			_, _ = conn.WriteTo(s.answer(query[:n]), from) // the resolver asks again
		})
	}
}

// answer returns the answer to a query for the addresses of one host.
func (s *NameServer) answer(query []byte) []byte {
	const header, address = 12, 1 // the length of the header; the type A
	name, at := "", header
	for query[at] != 0 {
		size := int(query[at])
		name += string(query[at+1:at+1+size]) + "."
		at += 1 + size
	}
	kind := binary.BigEndian.Uint16(query[at+1:])
	question := query[header : at+5]
	s.mu.Lock()
	ip := net.ParseIP(s.hosts[name]).To4()
	s.mu.Unlock()
	code, answers := byte(0), byte(0)
	switch {
	case ip == nil:
		code = 3 // no such host
	case kind == address:
		answers = 1
	}
	reply := append([]byte{query[0], query[1], 0x81, 0x80 | code, 0, 1, 0, answers, 0, 0, 0, 0}, question...)
	if answers == 1 { // the name as in the question, type A, class IN, no time to live, 4 bytes
		reply = append(append(reply, 0xc0, header, 0, address, 0, 1, 0, 0, 0, 0, 0, 4), ip...)
	}
	return reply
}
