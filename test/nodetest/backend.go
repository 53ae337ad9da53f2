package nodetest

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"redoubt/test/internal/simnet"
)

// Simulation is the backend that runs whole nodes inside the test's process, on a fake clock. Package scenario
// implements it. This package cannot, because the tests of the product's own packages import it.
type Simulation interface {
	// NewMachine adds a machine whose connections come from an IP address.
	NewMachine(ip string) Machine
	// Clients returns the sockets of the test itself.
	Clients() *simnet.Stack
}

// Machine is a simulated machine.
type Machine interface {
	// Start runs the program of this checkout, and boots the machine if it has lost power.
	Start(Invocation) Run
	// CutPower ends all processes without notice to their peers, and drops some of what they have not synced.
	CutPower()
	// SkewClock sets how far the time of day is ahead.
	SkewClock(time.Duration)
	// SetArchiveDown makes the machine's calls to its archive fail, or succeed again.
	SetArchiveDown(down bool)
	// SetEventLoops says whether the processes that start from now on have a poller. By default they do.
	SetEventLoops(on bool)
	// Descriptors describes the connections and files that the running processes have open.
	Descriptors() (conns, files []string)
	Host() *simnet.Host
	Disk() Disk
}

// Disk has the faults of a simulated disk: see package simdisk.
type Disk interface {
	Slow(time.Duration)
	Hang()
	Fill(free int64)
	Repair()
	Forget()
}

var simulation atomic.Pointer[Simulation]

// Simulate makes s the backend of all goroutines on the fake clock, until stop is called.
func Simulate(s Simulation) (stop func()) {
	simulation.Store(&s)
	return func() { simulation.Store(nil) }
}

// currentSimulation returns the backend of the calling goroutine, or nil if that is the operating system. Tests on
// processes may run beside a simulation. Their clock, unlike the fake one, has a monotonic reading, which Round strips.
func currentSimulation() Simulation {
	s := simulation.Load()
	now := time.Now()
	if s == nil || now.String() != now.Round(0).String() {
		return nil
	}
	return *s
}

// Simulated reports whether the calling test runs on the fake clock.
func Simulated() bool { return currentSimulation() != nil }

// DialTCP connects on the network of the calling test.
func DialTCP(ctx context.Context, addr string, timeout time.Duration) (net.Conn, error) {
	if s := currentSimulation(); s != nil {
		return s.Clients().Dial(ctx, addr, timeout)
	}
	return (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", addr)
}

// Listen opens a TCP port on the network of the calling test.
func Listen(addr string) (net.Listener, error) {
	if s := currentSimulation(); s != nil {
		return s.Clients().Listen("tcp", addr)
	}
	return net.Listen("tcp", addr)
}

// HTTPClient returns a client on the network of the calling test.
func HTTPClient() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return DialTCP(ctx, addr, Patience)
		},
	}}
}
