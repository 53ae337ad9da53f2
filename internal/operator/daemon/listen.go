package daemon

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"

	"redoubt/internal/operator/dropin"
	"redoubt/internal/settings"
	"redoubt/internal/system/predecessor"
	"redoubt/server"
)

// clientListeners holds the client and Sentinel listeners. A listener is nil if it has no configured address.
type clientListeners struct {
	plain, tls, local, sentinel, sentinelTLS net.Listener
	morePlain, moreTLS                       []net.Listener // on the hosts of --listen-also
	routed                                   net.Listener   // for --plain-listen
}

// prepare wraps the open listeners for Serve.
func (l clientListeners) prepare(s *server.Server, secure *tls.Config) (all []net.Listener) {
	if l.plain != nil {
		all = append(all, l.plain)
	}
	if l.tls != nil {
		all = append(all, s.Secure(l.tls, secure))
	}
	all = append(all, l.morePlain...)
	for _, ln := range l.moreTLS {
		all = append(all, s.Secure(ln, secure))
	}
	if l.routed != nil {
		all = append(all, s.Plain(l.routed))
	}
	if l.local != nil {
		all = append(all, l.local)
	}
	if l.sentinel != nil {
		all = append(all, s.Sentinel(l.sentinel))
	}
	if l.sentinelTLS != nil {
		all = append(all, s.Sentinel(s.Secure(l.sentinelTLS, secure)))
	}
	return all
}

// checkListeners validates the listener settings without opening sockets.
func checkListeners(s *settings.Node) (err error) {
	if s.Server.Listen == "" && s.Server.TLS.Listen == "" && s.Redis == nil { // Redis may have only a Unix socket
		return errors.New("--listen is empty and there is no --tls-listen: clients need one of them")
	}
	for name, addr := range map[string]string{"--http-listen": s.HTTPListen, "--plain-listen": s.PlainListen} {
		if addr != "" && !isHostPort(addr) {
			return fmt.Errorf("%s: %q is not host:port", name, addr)
		}
	}
	for _, host := range s.ListenAlso {
		if _, _, err := net.SplitHostPort(host); err == nil {
			return fmt.Errorf("--listen-also: %q is not a host: it gets the ports of --listen and --tls-listen", host)
		}
	}
	_, err = parseSocketMode(s.Server.UnixSocketPerm)
	return err
}

func isHostPort(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	_, portErr := net.LookupPort("tcp", port) // it may be the name of a service
	return err == nil && port != "" && portErr == nil
}

// listen opens the listeners for clients. The TLS listener is a plain TCP listener until prepare wraps it.
func listen(s *settings.Node) (l clientListeners, err error) {
	if s.Server.Listen != "" {
		if l.plain, err = listenWhenFree(s, s.Server.Listen); err != nil {
			return l, fmt.Errorf("listen for clients: %w", err)
		}
	}
	if s.Server.TLS.Listen != "" {
		if l.tls, err = listenWhenFree(s, s.Server.TLS.Listen); err != nil {
			return l, fmt.Errorf("listen for clients with TLS: %w", err)
		}
	}
	if s.PlainListen != "" {
		if l.routed, err = listenWhenFree(s, s.PlainListen); err != nil {
			return l, fmt.Errorf("--plain-listen: %w", err)
		}
	}
	if l.morePlain, err = listenAlso(s, l.plain); err != nil {
		return l, err
	}
	if l.moreTLS, err = listenAlso(s, l.tls); err != nil {
		return l, err
	}
	if s.Server.UnixSocket != "" {
		var gid *int
		if s.Redis != nil {
			if err := dropin.CheckUnused(s); err != nil {
				return l, err
			}
			gid = s.Redis.Host.SocketGID
		}
		l.local, err = listenLocally(s.Env.Network, s.Server.UnixSocket, s.Server.UnixSocketPerm, gid)
	}
	return l, err
}

// listenAlso opens the port of a listener, which may be nil, on the hosts of --listen-also. As in Redis's bind, a host
// that begins with - is optional.
func listenAlso(s *settings.Node, like net.Listener) (more []net.Listener, err error) {
	if like == nil {
		return nil, nil
	}
	_, port, _ := net.SplitHostPort(like.Addr().String())
	for _, host := range s.ListenAlso {
		host, isOptional := strings.CutPrefix(strings.TrimSpace(host), "-")
		if host == "" { // it would mean all addresses
			continue
		}
		switch ln, err := listenWhenFree(s, net.JoinHostPort(host, port)); {
		case err == nil:
			more = append(more, ln)
		case !isOptional || !errors.Is(err, syscall.EADDRNOTAVAIL) && !errors.Is(err, syscall.EAFNOSUPPORT):
			return more, fmt.Errorf("--listen-also: %w", err)
		}
	}
	return more, nil
}

// listenWhenFree is like listenAt, but waits briefly for a process that was just killed to release the port.
func listenWhenFree(s *settings.Node, addr string) (net.Listener, error) {
	return predecessor.Await(func() (net.Listener, error) { return listenAt(s, addr) })
}

// listenAt opens a port for clients.
func listenAt(s *settings.Node, addr string) (net.Listener, error) {
	if s.OnlyIPv4 && strings.HasPrefix(addr, "0.0.0.0:") {
		return s.Env.Network.Listen("tcp4", addr)
	}
	return s.Env.Network.Listen("tcp", addr)
}
