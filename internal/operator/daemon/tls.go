package daemon

import (
	"crypto/tls"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/settings"
	"redoubt/server"
	"redoubt/wire"
)

// protection holds the client-facing certificates, and everything that is reloaded when its file changes.
type protection struct {
	clients *wire.Certs // nil without TLS for clients
	reload  []wire.Reloader

	// guardRaftPort sets these for server.Config.
	beforeRestrict   func() error
	plaintextRefusal error
}

// certificates returns all certificates in use.
func (p protection) certificates() (all []*wire.Certs) {
	for _, r := range p.reload {
		if certs, ok := r.(*wire.Certs); ok {
			all = append(all, certs)
		}
	}
	return all
}

// loadProtection reads certificates and secrets. It puts those that protect connections between nodes into cfg.
func loadProtection(s *settings.Node, cfg *redoubt.Config, log *zap.Logger) (p protection, err error) {
	log = log.Named("wire")
	if needsCertificate(s) || s.Server.TLS.Files.CA != "" { // CONFIG SET may enable tls-replication later
		switch certs, err := clientCerts(s, log); {
		case err == nil:
			p.clients, p.reload = certs, append(p.reload, certs)
		case needsCertificate(s) || s.Server.TLS.Replication:
			return p, err
		default:
			log.Warn("the files for TLS are not used", zap.Error(err))
		}
	}
	cfg.PeerTLS = s.PeerTLS
	cfg.PeerCerts, err = s.PeerCerts(log)
	if err != nil {
		return p, err
	}
	if cfg.PeerCerts != nil {
		cfg.PeerCerts.UseForPeers()
		p.reload = append(p.reload, cfg.PeerCerts)
	}
	cfg.Secrets, err = s.NodeSecrets(log)
	if cfg.Secrets != nil {
		p.reload = append(p.reload, cfg.Secrets)
	}
	return p, err
}

// needsCertificate reports whether the settings require a certificate for clients.
func needsCertificate(s *settings.Node) bool {
	return s.Server.TLS.Listen != "" || s.TLSCluster || s.HTTPTLS
}

func clientCerts(s *settings.Node, log *zap.Logger) (*wire.Certs, error) {
	switch {
	case needsCertificate(s) && (s.Server.TLS.Files.Cert == "" || s.Server.TLS.Files.Key == ""):
		return nil, errors.New("--tls-listen, --tls-cluster and --http-tls need --tls-cert-file and --tls-key-file")
	case s.Server.TLS.Files.CA == "" && (s.Server.TLS.Listen != "" && s.Server.TLS.Auth != wire.AuthNo || s.TLSCluster):
		return nil, errors.New("--tls-auth-clients yes or optional, and --tls-cluster, need --tls-ca-cert-file: " +
			"without, set --tls-auth-clients no")
	}
	certs, err := wire.LoadCerts(s.Server.TLS.Files, log)
	if err != nil {
		return nil, fmt.Errorf("TLS for clients: %w", err)
	}
	return certs, nil
}

// tlsConfig returns what the server tells clients about TLS, and what MIGRATE and REPLICAOF use.
func tlsConfig(s *settings.Node, certs *wire.Certs) server.TLSConfig {
	cfg := s.Server.TLS
	if s.TLSCluster {
		cfg.Migrate = certs.Client(tls.VersionTLS12)
	}
	if certs != nil && s.Server.TLS.Files.CA != "" {
		cfg.Source = certs.Client(tls.VersionTLS12)
	}
	return cfg
}
