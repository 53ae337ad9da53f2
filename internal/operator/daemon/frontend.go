package daemon

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/settings"
	"redoubt/internal/system/network"
	"redoubt/internal/system/predecessor"
	"redoubt/server"
	"redoubt/web"
	"redoubt/wire"
)

// frontend holds the client and HTTP listeners. They are opened before the node waits to start, and stay open until it
// stops.
type frontend struct {
	network    network.Network
	clients    clientListeners
	clientsTLS *tls.Config
	pages      net.Listener // nil without --http-listen
	web        web.Config
}

// openFrontend opens the ports, and stores the addresses for clients of Redis Sentinel in cfg. The caller closes the
// frontend even after an error.
func openFrontend(s *settings.Node, cfg *redoubt.Config, certs *wire.Certs) (f frontend, err error) {
	f.network = s.Env.Network
	f.clients, err = listen(s)
	if err != nil {
		return f, err
	}
	if err := listenForSentinels(s, &f.clients, cfg); err != nil {
		return f, err
	}
	if f.clients.tls != nil {
		f.clientsTLS = certs.Server(s.Server.TLS.Auth, tls.VersionTLS12)
	}
	f.web = web.Config{Hosts: s.HTTPHosts, Logger: cfg.Logger}
	if s.HTTPTLS { // browsers and probes have passwords rather than certificates
		f.web.TLS = certs.Server(wire.AuthNo, tls.VersionTLS12, "h2", "http/1.1")
	}
	if s.HTTPListen == "" {
		return f, nil
	}
	f.pages, err = predecessor.Await(func() (net.Listener, error) { return f.network.Listen("tcp", s.HTTPListen) })
	if err != nil {
		return f, fmt.Errorf("listen for HTTP: %w", err)
	}
	cfg.Logger.Info("listening for HTTP", zap.Stringer("address", f.pages.Addr()))
	return f, nil
}

// serve serves all ports in the background. ended receives up to two reasons why serving has ended.
func (f frontend) serve(srv *server.Server, metrics http.Handler, ended chan<- error) *web.Server {
	go func() { ended <- srv.Serve(f.clients.prepare(srv, f.clientsTLS)...) }()
	pages := web.New(f.web, srv)
	pages.Handle("/metrics", []string{"INFO"}, metrics)
	if f.pages != nil {
		go func() {
			if err := pages.Serve(f.pages); err != nil {
				ended <- err
			}
		}()
	}
	return pages
}

// listeners returns the fields that hold a listener.
func (f *frontend) listeners() []*net.Listener {
	c := &f.clients
	all := []*net.Listener{&f.pages, &c.plain, &c.tls, &c.local, &c.sentinel, &c.sentinelTLS, &c.routed}
	for _, more := range [][]net.Listener{c.morePlain, c.moreTLS} {
		for i := range more {
			all = append(all, &more[i])
		}
	}
	return slices.DeleteFunc(all, func(ln *net.Listener) bool { return *ln == nil })
}

func (f frontend) close() { closeListeners(f.listeners()) }

func closeListeners(all []*net.Listener) {
	for _, ln := range all {
		_ = (*ln).Close() // a server may have closed it
	}
}

// duplicate returns a frontend on the same sockets. Closing it leaves the ports open.
func (f frontend) duplicate() (_ frontend, err error) {
	f.clients.morePlain = slices.Clone(f.clients.morePlain)
	f.clients.moreTLS = slices.Clone(f.clients.moreTLS)
	f.web.TLS = f.web.TLS.Clone() // net/http modifies it
	all := f.listeners()
	for i, ln := range all {
		*ln, err = f.duplicateListener(*ln)
		if err != nil {
			closeListeners(all[:i])
			return frontend{}, err
		}
	}
	return f, nil
}

// hold keeps the ports and the Unix socket's path taken, even after a server has closed them, until release is called.
func (f frontend) hold() (release func(), _ error) {
	held, err := f.duplicate()
	local, hasSocket := f.clients.local.(localListener)
	if err != nil || !hasSocket {
		return held.close, err
	}
	local.Listener.(*net.UnixListener).SetUnlinkOnClose(false)
	path := local.Listener.Addr().String()
	ours, _ := os.Lstat(path) // without it, nothing is removed
	return func() {
		if now, _ := os.Lstat(path); os.SameFile(ours, now) {
			_ = os.Remove(path) // the next start replaces a stale socket
		}
		held.close()
	}, nil
}

func (f frontend) duplicateListener(ln net.Listener) (net.Listener, error) {
	if local, ok := ln.(localListener); ok {
		inner, err := f.duplicateListener(local.Listener)
		return localListener{inner}, err
	}
	return f.network.Duplicate(ln)
}
