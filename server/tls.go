package server

import (
	"crypto/tls"
	"net"

	"redoubt/server/internal/connection"
	"redoubt/wire"
)

// TLSConfig describes the listener for TLS, for CONFIG GET and for the addresses that clients get. Zero:
// there is none.
type TLSConfig struct {
	Listen    string // host:port
	Advertise string // host:port that clients with TLS get; Listen if empty
	Files     wire.Files
	Auth      wire.ClientAuth
	// Migrate is the configuration with which MIGRATE connects to its targets; nil: without TLS.
	Migrate *tls.Config
	// Replication makes the node connect by TLS to a server that the cluster follows; changed by CONFIG SET tls-replication. Source
	// is the configuration for that; nil: the server needs a certificate for its name that the system trusts.
	Replication bool
	Source      *tls.Config
}

// Secure returns a listener for Serve whose clients speak TLS. Connections that fail the TLS handshake are
// not counted as clients.
func (s *Server) Secure(ln net.Listener, cfg *tls.Config) net.Listener {
	return connection.NewTLSListener(s.ctx, ln, cfg, s.log)
}
