package dial

import (
	"context"
	"net/netip"
	"slices"
	"time"
)

const (
	// hintsMax is the number of hints that an address keeps. With only one, a late report could displace the current
	// endpoint.
	hintsMax = 3
	// rankTime is how long an endpoint stays preferred or demoted. After that the DNS result comes first again.
	rankTime = 30 * time.Second
)

// route holds extra ip:port endpoints for an address, beyond those that its name resolves to. Dialer.mu guards it.
type route struct {
	hints       []string // the newest first
	first, last rank

	current context.Context // ends when there is a new hint
	outdate context.CancelFunc
}

// rank gives an endpoint a place in the order of attempts.
type rank struct {
	endpoint string
	since    time.Time
}

func (r rank) holds(endpoint string) bool {
	return r.endpoint == endpoint && time.Since(r.since) < rankTime
}

func (r *route) place(endpoint string) int {
	switch {
	case r.last.holds(endpoint):
		return 1
	case r.first.holds(endpoint):
		return -1
	}
	return 0
}

// routeTo returns the route of an address. The caller holds d.mu.
func (d *Dialer) routeTo(addr string) *route {
	if d.routes == nil {
		d.routes = make(map[string]*route)
	}
	r := d.routes[addr]
	if r == nil {
		r = &route{}
		r.current, r.outdate = context.WithCancel(context.Background())
		d.routes[addr] = r
	}
	return r
}

// Hint adds an endpoint, as ip:port, at which addr may be reached, and reports whether the endpoint is valid and new.
// Dials in progress use the hint too. The caller of Dial must check who answers.
func (d *Dialer) Hint(addr, endpoint string) bool {
	if _, err := netip.ParseAddrPort(endpoint); err != nil || endpoint == addr {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	r := d.routeTo(addr)
	if slices.Contains(r.hints, endpoint) {
		return false
	}
	r.hints = slices.Insert(r.hints[:min(len(r.hints), hintsMax-1)], 0, endpoint)
	if r.first.endpoint != endpoint {
		r.first = rank{}
	}
	r.outdate()
	r.current, r.outdate = context.WithCancel(context.Background())
	return true
}

// Demote moves an endpoint that accepts connections but does not serve them to the end of the dial order.
func (d *Dialer) Demote(addr, endpoint string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.routeTo(addr).last = rank{endpoint, time.Now()}
}

// Reject is like Demote, but for an endpoint that belongs to another server. It also drops the hint.
func (d *Dialer) Reject(addr, endpoint string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := d.routeTo(addr)
	r.first = rank{}
	r.last = rank{endpoint, time.Now()}
	r.hints = slices.DeleteFunc(r.hints, func(hint string) bool { return hint == endpoint })
}

// Endpoints returns the most likely endpoint of each address that is not its own endpoint.
func (d *Dialer) Endpoints() map[string]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := map[string]string{}
	for addr, r := range d.routes {
		endpoint := r.first.endpoint
		if endpoint == "" && len(r.hints) > 0 {
			endpoint = r.hints[0]
		}
		if endpoint != "" && endpoint != addr {
			all[addr] = endpoint
		}
	}
	return all
}

// watchHints reports whether addr has hints, and returns a context that ends with the next one.
func (d *Dialer) watchHints(addr string) (current context.Context, hinted bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := d.routeTo(addr)
	return r.current, len(r.hints) > 0
}

// candidates returns the endpoints of the name and the hints, in the order of attempts. The name comes first, because
// the operator may have chosen it to lead through a proxy or a certain network.
func (d *Dialer) candidates(addr string, named []string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, all := d.routeTo(addr), slices.Clone(named)
	for _, hint := range r.hints {
		if !slices.Contains(all, hint) {
			all = append(all, hint)
		}
	}
	slices.SortStableFunc(all, func(a, b string) int { return r.place(a) - r.place(b) })
	return all
}

// prefer moves an endpoint that accepted a connection to the front of the dial order, unless it is already ranked.
func (d *Dialer) prefer(addr, endpoint string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := d.routeTo(addr)
	if r.place(endpoint) == 0 {
		r.first = rank{endpoint, time.Now()}
	}
}
