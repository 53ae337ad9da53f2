// Package dial connects to addresses whose host may be a name. A name server may take seconds to answer, for
// example if the first of several is down, so the look-up has a limit of its own.
package dial

import (
	"context"
	"net"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// lookupMax limits a look-up. Resolvers ask each of their servers a few times, for some seconds each.
	lookupMax = 30 * time.Second
	// lookupPatience is how long a host's last addresses wait for newer ones.
	lookupPatience = 250 * time.Millisecond
)

// Dialer opens connections, and remembers the addresses of hosts. If the name server is slow or fails, it uses
// the last ones. The zero value is ready for use.
type Dialer struct {
	mu    sync.Mutex
	hosts map[string]*host
}

// host is what is known about a name. Dialer.mu guards it.
type host struct {
	addrs []string      // of the last successful look-up; the one that was connected last comes first
	err   error         // of the last look-up
	asked chan struct{} // closed when the present look-up ends; nil if there is none
}

// Dial connects to addr, as host:port, by TCP. connect limits the time for the connection, without that for
// looking up the host. Errors are of the type *net.OpError, with Op "dial".
func (d *Dialer) Dial(ctx context.Context, addr string, connect time.Duration) (net.Conn, error) {
	name, port, err := net.SplitHostPort(addr)
	if err != nil || name == "" || net.ParseIP(name) != nil {
		return (&net.Dialer{Timeout: connect}).DialContext(ctx, "tcp", addr)
	}
	addrs, err := d.lookup(ctx, name)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	var first error
	deadline := time.Now().Add(connect)
	for i, ip := range addrs {
		one := net.Dialer{Timeout: max(1, time.Until(deadline)/time.Duration(len(addrs)-i))}
		conn, err := one.DialContext(ctx, "tcp", net.JoinHostPort(ip, port))
		if err == nil {
			d.prefer(name, ip)
			return conn, nil
		}
		if first == nil {
			first = err
		}
	}
	return nil, first
}

// Resolve returns all addresses that addr stands for, each as host:port.
func (d *Dialer) Resolve(ctx context.Context, addr string) ([]string, error) {
	name, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if name == "" || net.ParseIP(name) != nil {
		return []string{addr}, nil
	}
	addrs, err := d.lookup(ctx, name)
	for i, ip := range addrs {
		addrs[i] = net.JoinHostPort(ip, port)
	}
	return addrs, err
}

// lookup returns the addresses of a host. It waits for the name server if none are known.
func (d *Dialer) lookup(ctx context.Context, name string) ([]string, error) {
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
		go d.ask(net.DefaultResolver, name, h)
	}
	asked, limit := h.asked, lookupMax
	if len(h.addrs) > 0 {
		limit = lookupPatience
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

// ask looks a host up, for all that wait for it.
func (d *Dialer) ask(resolver *net.Resolver, name string, h *host) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupMax)
	defer cancel()
	addrs, err := resolver.LookupHost(ctx, name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if h.err = err; err == nil {
		if len(h.addrs) > 0 {
			moveToFront(addrs, h.addrs[0])
		}
		h.addrs = addrs
	}
	close(h.asked)
	h.asked = nil
}

// prefer notes the address of a host that was connected.
func (d *Dialer) prefer(name, ip string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	moveToFront(d.hosts[name].addrs, ip)
}

// moveToFront moves ip to the front of addrs if it is among them. The others keep their order.
func moveToFront(addrs []string, ip string) {
	if i := slices.Index(addrs, ip); i > 0 {
		copy(addrs[1:i+1], addrs[:i])
		addrs[0] = ip
	}
}
