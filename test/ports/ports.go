// Package ports allocates free ports to test processes.
package ports

import (
	"errors"
	"fmt"
	"math/rand"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
)

// Range is the port range of one test package, since Go tests packages in parallel. All ranges lie below the
// ephemeral ports of the system, so that a restarted node finds its port still free.
//
// By default a node also listens 10,000 and 20,000 above its client port, where nothing is reserved. All ranges
// therefore lie between 10,000 and 19,999. That of test/lib.sh comes last, from 18,400 on.
type Range struct {
	first int
	given atomic.Int32
}

const (
	lowest = 10_000
	width  = 1_200
)

// The port ranges of the test packages.
var (
	Cluster    = newRange(0)
	Failpoints = newRange(1)
	Torture    = newRange(2)
	Examples   = newRange(3)
	S3         = newRange(4)
	Web        = newRange(5)
	Bench      = newRange(6)
	Helm       = S3 // Free reserves its ports, so two small packages can share a range
	Library    = Examples
	Redis      = Examples
	Shards     = Web
	Search     = Bench
	Behaviour  = Examples
)

func newRange(i int) *Range {
	r := &Range{first: lowest + i*width}
	r.given.Store(rand.Int31n(width)) // the same tests may run a second time in parallel
	return r
}

// Free is Next for a test, which fails if there is no such address. The address is reserved until the test ends.
func (r *Range) Free(t testing.TB) string {
	t.Helper()
	reservation, err := r.reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = reservation.Close() })
	return reservation.LocalAddr().String()
}

// Next returns a loopback address that is not in use and that it has not returned before.
func (r *Range) Next() (addr string, err error) {
	reservation, err := r.reserve()
	if err != nil {
		return "", err
	}
	defer reservation.Close()
	return reservation.LocalAddr().String(), nil
}

// reserve finds a free TCP port and binds the UDP port of the same number. That keeps another run of the same tests
// from taking the port while its node is down.
func (r *Range) reserve() (net.PacketConn, error) {
	for range width {
		port := r.first + int(r.given.Add(1))%width
		reservation, err := net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			continue
		}
		if isFree(port) {
			return reservation, nil
		}
		_ = reservation.Close()
	}
	return nil, errors.New("no port is free")
}

// isFree reports whether a TCP port of loopback can be bound. No process is started meanwhile: it would inherit the
// socket, and keep the port in use until it executes its program. Package net can't be used for this, since it may take
// the same lock.
func isFree(port int) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return false
	}
	defer func() { _ = syscall.Close(fd) }()
	return syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) == nil &&
		syscall.Bind(fd, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}) == nil
}
