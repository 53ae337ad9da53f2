// Package network abstracts listening, dialling and name resolution, so that tests can simulate the network.
package network

import (
	"context"
	"errors"
	"net"
	"os"
	"time"

	"redoubt/internal/system/poller"
)

// Network is the network as one process sees it. Errors have the types and causes of those of package net.
type Network interface {
	// Listen is net.Listen.
	Listen(network, addr string) (net.Listener, error)
	// Duplicate returns a second listener on the same port, which stays open until both are closed.
	Duplicate(net.Listener) (net.Listener, error)
	// Dial connects to host:port by TCP. A timeout of 0 means none.
	Dial(ctx context.Context, addr string, timeout time.Duration) (net.Conn, error)
	// LookupHost is net.Resolver.LookupHost.
	LookupHost(ctx context.Context, host string) ([]string, error)
	// Pair returns the two ends of a connection within the process.
	Pair() (a, b net.Conn, err error)
	// LimitUnacknowledged fails a connection once sent data has gone unacknowledged for d.
	LimitUnacknowledged(conn net.Conn, d time.Duration)
	// NewPoller returns a poller for the connections of this network.
	NewPoller() (poller.Poller, error)
}

// TCPConn has the options of a TCP connection of any Network.
type TCPConn interface {
	SetKeepAlive(bool) error
	SetKeepAlivePeriod(time.Duration) error
	SetKeepAliveConfig(net.KeepAliveConfig) error
}

// System is the network of the operating system.
var System Network = system{}

type system struct{}

func (system) Listen(network, addr string) (net.Listener, error) { return net.Listen(network, addr) }

func (system) Duplicate(ln net.Listener) (net.Listener, error) {
	file, err := ln.(interface{ File() (*os.File, error) }).File()
	if err != nil {
		return nil, err
	}
	ln, err = net.FileListener(file)
	return ln, errors.Join(err, file.Close())
}

func (system) Dial(ctx context.Context, addr string, timeout time.Duration) (net.Conn, error) {
	return (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", addr)
}

func (system) LookupHost(ctx context.Context, host string) ([]string, error) {
	return net.DefaultResolver.LookupHost(ctx, host)
}

func (system) NewPoller() (poller.Poller, error) { return poller.New() }

// ProbeName is the server name of a TLS connection that only finds out whether a port speaks TLS.
const ProbeName = "probe.redoubt.invalid"
