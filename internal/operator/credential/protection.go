package credential

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/system/network"
	"redoubt/wire"
)

const handshakeTimeout = 3 * time.Second

// Protection holds the peer security settings that the nodes will use after restarting. In this file, conn is a
// connection to a running node's client port, or nil if the node is down or rejects the login.
type Protection struct {
	Secrets *wire.Secrets   // nil: no secret
	Certs   *wire.Certs     // nil: no TLS
	Network network.Network // nil: network.System
}

// Check returns an error if a running node would be incompatible with the restarted ones, even after RelaxTLS.
func (p Protection) Check(ctx context.Context, conn redis.Conn, raftAddr string) error {
	mode, _ := peerTLS(conn)
	switch {
	case mode == "off":
	case p.Certs != nil:
		if err := p.certificateError(ctx, raftAddr, p.Certs.Client(tls.VersionTLS13)); err != nil {
			return fmt.Errorf("the node does not match the new certificates for peers (%w). A new CA takes "+
				"three steps: add it to the CA file, replace the certificate, and remove the old CA", err)
		}
	case mode == "":
		trustsNobody := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool()}
		trustsNobody.ServerName = network.ProbeName
		if p.certificateError(ctx, raftAddr, trustsNobody) != nil {
			return errors.New("the node uses TLS with its peers, and refuses the login: " +
				"turn that TLS off in a separate upgrade, after all other changes")
		}
	}
	return nil
}

// CheckSecret returns an error if a node is known not to accept the secret.
func (p Protection) CheckSecret(conn redis.Conn) error {
	if conn == nil || p.Secrets == nil {
		return nil
	}
	err := Prove(conn, p.Secrets)
	if errors.Is(err, errNoSecret) || errors.Is(err, errOtherSecret) {
		return err
	}
	return nil
}

// UsesTLS reports whether a node is known to use TLS with its peers.
func UsesTLS(conn redis.Conn) bool {
	mode, _ := peerTLS(conn)
	return mode != "" && mode != "off"
}

// RelaxTLS makes a node admit peers without TLS until it restarts.
func RelaxTLS(conn redis.Conn) error {
	mode, answered := peerTLS(conn)
	if !answered {
		return errors.New("the node does not answer, and may still require TLS of its peers")
	}
	if mode == "off" {
		return nil
	}
	_, err := conn.Do("CONFIG", "SET", "peer-tls", "allow")
	return err
}

// peerTLS returns the parameter peer-tls.
func peerTLS(conn redis.Conn) (mode string, answered bool) {
	if conn == nil {
		return "", false
	}
	settings, err := redis.StringMap(conn.Do("CONFIG", "GET", "peer-tls"))
	return settings["peer-tls"], err == nil
}

// certificateError returns an error if the node at addr speaks TLS, and either side rejects the other's certificate.
func (p Protection) certificateError(ctx context.Context, addr string, cfg *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	raw, err := cmp.Or(p.Network, network.System).Dial(ctx, addr, 0)
	if err != nil {
		return nil
	}
	defer raw.Close()
	if cfg.ServerName == "" {
		cfg = cfg.Clone()
		cfg.ServerName, _, _ = net.SplitHostPort(addr)
	}
	conn := tls.Client(raw, cfg)
	err = conn.HandshakeContext(ctx)
	if err == nil { // in TLS 1.3, the server's verdict follows the handshake
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		_ = conn.CloseWrite() // Read reports the cause
		_, err = conn.Read(make([]byte, 1))
	}
	alert, ok := errors.AsType[*net.OpError](err)
	if ok && alert.Op == "remote error" || errors.As(err, new(*tls.CertificateVerificationError)) {
		return err
	}
	return nil
}
