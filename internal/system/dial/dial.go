// Package dial opens TCP connections in spite of slow or stale DNS. Lookups have their own timeout and fall back to the
// last known addresses, and callers can supply likely IP addresses as hints.
package dial

import (
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"redoubt/internal/system/network"
)

const (
	// lookupMax limits a lookup. Resolvers ask each of their servers a few times, for some seconds each.
	lookupMax = 30 * time.Second
	// cachedLookupMax is how long a lookup may take before the cached addresses are used.
	cachedLookupMax = 250 * time.Millisecond
)

// Dialer opens connections and caches DNS results, which it uses when the name server is slow or failing. The zero
// value is ready for use.
type Dialer struct {
	Network network.Network // nil: network.System

	mu     sync.Mutex
	hosts  map[string]*host
	routes map[string]*route // by address
}

func (d *Dialer) network() network.Network { return cmp.Or(d.Network, network.System) }

// host is what is known about a name. Dialer.mu guards it.
type host struct {
	addrs []string      // of the last successful lookup
	err   error         // of the last lookup
	asked chan struct{} // closed when the present lookup ends; nil if there is none
}

// Dial connects to addr, as host:port, by TCP. It races the addresses of the host and the hints. connect limits the
// time for each connection, without that for looking up the host. Errors are of the type *net.OpError, with Op "dial".
func (d *Dialer) Dial(ctx context.Context, addr string, connect time.Duration) (net.Conn, error) {
	for restarts := 0; ; restarts++ {
		current, hinted := d.watchHints(addr)
		attempt, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(current, func() {
			if restarts < hintsMax {
				cancel()
			}
		})
		conn, err := d.dialOnce(attempt, addr, hinted, connect)
		outdated := attempt.Err() != nil && ctx.Err() == nil
		stop()
		cancel()
		if err == nil || !outdated {
			return conn, err
		}
	}
}

// dialOnce makes one attempt with the current hints. It returns the error for the configured name, which the operator
// will recognize, rather than for a hint.
func (d *Dialer) dialOnce(ctx context.Context, addr string, hinted bool, connect time.Duration) (net.Conn, error) {
	named, err := d.resolve(ctx, addr, hinted)
	endpoints := d.candidates(addr, named)
	conn, winner, errs := First(ctx, d.network(), endpoints, connect)
	switch {
	case winner >= 0:
		d.prefer(addr, endpoints[winner])
		return conn, nil
	case err != nil:
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return nil, errs[slices.Index(endpoints, named[0])]
}

// Resolve returns all addresses that addr stands for, each as host:port. It ignores hints.
func (d *Dialer) Resolve(ctx context.Context, addr string) ([]string, error) {
	return d.resolve(ctx, addr, false)
}

func (d *Dialer) resolve(ctx context.Context, addr string, hinted bool) ([]string, error) {
	name, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if name == "" || net.ParseIP(name) != nil {
		return []string{addr}, nil
	}
	addrs, err := d.lookup(ctx, name, hinted)
	for i, ip := range addrs {
		addrs[i] = net.JoinHostPort(ip, port)
	}
	return addrs, err
}

// lookup returns the addresses of a host. It waits for the name server if none are known and there is no hint.
func (d *Dialer) lookup(ctx context.Context, name string, hinted bool) ([]string, error) {
	d.mu.Lock()
	if d.hosts == nil {
		d.hosts = make(map[string]*host)
	}
	h := d.hosts[name]
	if h == nil {
		h = &host{}
		d.hosts[name] = h
	}
	if h.asked == nil {
		h.asked = make(chan struct{})
		go d.ask(name, h)
	}
	asked, limit := h.asked, lookupMax
	if len(h.addrs) > 0 || hinted {
		limit = cachedLookupMax
	}
	d.mu.Unlock()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-asked:
	case <-timer.C:
	case <-ctx.Done():
		return nil, late(name)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case len(h.addrs) > 0:
		return slices.Clone(h.addrs), nil
	case h.err != nil:
		return nil, h.err
	}
	return nil, late(name)
}

// late is the error of a lookup that has timed out. The lookup continues in the background, for the next attempt.
func late(name string) error {
	return &net.DNSError{Err: os.ErrDeadlineExceeded.Error(), Name: name, IsTimeout: true}
}

// ask performs a lookup on behalf of all waiters.
func (d *Dialer) ask(name string, h *host) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupMax)
	defer cancel()
	addrs, err := d.network().LookupHost(ctx, name)
	d.mu.Lock()
	defer d.mu.Unlock()
	h.err = err
	if err == nil {
		h.addrs = addrs
	}
	close(h.asked)
	h.asked = nil
}
