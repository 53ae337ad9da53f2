package wire

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/system/fault"
)

// Files names the PEM files for one kind of TLS connections.
type Files struct {
	Cert string // the certificate, followed by intermediate ones; "": none is presented
	Key  string // its private key
	CA   string // the CAs that sign the certificates of the other side; "": none are verified
}

// Certs holds the content of Files. Its methods may be called concurrently.
type Certs struct {
	current atomic.Pointer[material]
	source  source
	isPeer  atomic.Bool // see certsInternal.UseForPeers
	warned  time.Time   // when expiring certificates were last logged
}

type material struct {
	certs []tls.Certificate // one, or none
	roots *x509.CertPool
	// end is when the presented certificate or an intermediate one expires, and rootEnds is when each of the CAs does.
	end      time.Time
	rootEnds []time.Time
	// untrusted is why a peer with the same CAs would reject the certificate, or nil.
	untrusted error
}

const (
	// A certificate that expires within expiresSoon is logged every warnEvery.
	expiresSoon, warnEvery = 7 * 24 * time.Hour, 24 * time.Hour
)

// LoadCerts reads the files. All of them must be valid. Reload reads them again.
func LoadCerts(f Files, log *zap.Logger) (*Certs, error) {
	c := &Certs{source: newSource(log, f.Cert, f.Key, f.CA)}
	_, err := c.source.load(c.take)
	return c, err
}

// Reload is part of Reloader. Only one goroutine may call it.
func (c *Certs) Reload() {
	c.source.reload("certificates", c.take)
	if time.Since(c.warned) < warnEvery {
		return
	}
	for file, end := range c.Expiry() {
		if time.Until(end) < expiresSoon {
			c.warned = time.Now()
			c.source.log.Warn("a certificate expires soon: replace its file",
				zap.String("file", file), zap.Time("expires", end))
		}
	}
}

// Expiry returns the earliest expiry time of the certificates in use, keyed by file name.
func (c *Certs) Expiry() map[string]time.Time {
	m := c.current.Load()
	ends := map[string]time.Time{}
	if len(m.rootEnds) > 0 {
		ends[c.source.names[2]] = firstEnd(m.rootEnds)
	}
	if len(m.certs) > 0 { // if both are the same file, end covers the CAs as well
		ends[c.source.names[0]] = m.end
	}
	return ends
}

// endsIn returns when the certificates in a file expire, in ascending order.
func endsIn(text []byte) (ends []time.Time) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil { // a key may be in the same file
			ends = append(ends, cert.NotAfter)
		}
	}
	slices.SortFunc(ends, time.Time.Compare)
	return ends
}

// firstEnd returns the earliest future time in the sorted list ends, or the last one if all have passed. An expired
// certificate is thus ignored while another is valid, as when a bundle holds both an old CA and its replacement.
func firstEnd(ends []time.Time) (end time.Time) {
	for _, end = range ends {
		if end.After(time.Now()) {
			break
		}
	}
	return end
}

func (c *Certs) take(texts [][]byte) error {
	m := &material{}
	names := c.source.names
	if names[0] != "" {
		cert, err := tls.X509KeyPair(texts[0], texts[1])
		if err != nil {
			return fmt.Errorf("certificate %s with key %s: %w", names[0], names[1], err)
		}
		if err := checkValidity(cert.Leaf, time.Now()); err != nil {
			return fmt.Errorf("certificate %s: %w", names[0], err)
		}
		m.certs, m.end = []tls.Certificate{cert}, firstEnd(endsIn(texts[0]))
	}
	if names[2] != "" {
		m.roots = x509.NewCertPool()
		if !m.roots.AppendCertsFromPEM(texts[2]) {
			return fmt.Errorf("%s contains no CA certificate", names[2])
		}
		m.rootEnds = endsIn(texts[2])
	}
	if err := m.verifyOwn(); err != nil {
		m.untrusted = fmt.Errorf("certificate %s is not trusted by the CA file %s: %w", names[0], names[2], err)
	}
	if m.untrusted != nil && c.isPeer.Load() {
		if c.current.Load().untrusted == nil {
			return m.untrusted
		}
		c.warnUntrusted(m)
	}
	c.current.Store(m)
	return nil
}

// verifyOwn checks the certificate against the CAs, as that of both a server and a client.
func (m *material) verifyOwn() error {
	if len(m.certs) == 0 || m.roots == nil {
		return nil
	}
	chain, err := x509.ParseCertificates(slices.Concat(m.certs[0].Certificate...))
	if err != nil {
		return err
	}
	return cmp.Or(m.verify(chain, x509.ExtKeyUsageServerAuth), m.verify(chain, x509.ExtKeyUsageClientAuth))
}

// verify checks a certificate, which is followed by intermediate ones, except for its host name.
func (m *material) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage) error {
	options := x509.VerifyOptions{
		Roots:         m.roots,
		Intermediates: x509.NewCertPool(),
		KeyUsages:     []x509.ExtKeyUsage{usage},
	}
	for _, cert := range chain[1:] {
		options.Intermediates.AddCert(cert)
	}
	_, err := chain[0].Verify(options)
	return err
}

func (c *Certs) warnUntrusted(m *material) {
	c.source.log.Warn("peers with the same CA file will reject this node's certificate", zap.Error(m.untrusted))
}

func checkValidity(cert *x509.Certificate, now time.Time) error {
	switch {
	case now.After(cert.NotAfter):
		return fmt.Errorf("%w at %v", fault.ErrExpired, cert.NotAfter)
	case now.Before(cert.NotBefore):
		return fmt.Errorf("it is not valid before %v", cert.NotBefore)
	}
	return nil
}

// ClientAuth indicates whether clients must present a certificate.
type ClientAuth string

// The values of ClientAuth, named as in Redis.
const (
	AuthYes      ClientAuth = "yes"
	AuthNo       ClientAuth = "no"
	AuthOptional ClientAuth = "optional" // a certificate is not required, but must be valid
)

// Server returns a TLS server configuration that offers the given protocols. Each handshake uses the most recently
// loaded files.
func (c *Certs) Server(auth ClientAuth, minVersion uint16, protocols ...string) *tls.Config {
	return &tls.Config{MinVersion: minVersion, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		m := c.current.Load()
		cfg := &tls.Config{MinVersion: minVersion, Certificates: m.certs, NextProtos: protocols}
		if auth != AuthNo {
			cfg.ClientCAs = m.roots
			cfg.ClientAuth = tls.RequireAndVerifyClientCert
			// A resumed session could rely on a certificate that is no longer accepted.
			cfg.SessionTicketsDisabled = true
		}
		if auth == AuthOptional {
			cfg.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return cfg, nil
	}}
}

// Client returns a TLS client configuration. Like Redis, it accepts any certificate signed by the CA without verifying
// the host name. Files.CA is required.
func (c *Certs) Client(minVersion uint16) *tls.Config {
	return &tls.Config{
		MinVersion:         minVersion,
		ServerName:         "",
		InsecureSkipVerify: true, // no host name; VerifyConnection checks the certificate
		VerifyConnection:   c.verify,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if m := c.current.Load(); len(m.certs) > 0 {
				return &m.certs[0], nil
			}
			return &tls.Certificate{}, nil
		},
	}
}

// verify checks the certificate of a server, except for the host name.
func (c *Certs) verify(state tls.ConnectionState) error {
	m := c.current.Load()
	if m.roots == nil || len(state.PeerCertificates) == 0 {
		return errors.New("no CA, or no certificate from the server")
	}
	if err := m.verify(state.PeerCertificates, x509.ExtKeyUsageServerAuth); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
	}
	return nil
}

// UseForPeers declares that the other side normally has the same CAs. From then on, Reload does not replace a
// certificate that they trust with one that they reject. One that is untrusted from the start only causes a warning,
// because each node's file may list just the CAs of the others.
func (c *Certs) UseForPeers() {
	declared := c.isPeer.Swap(true)
	if m := c.current.Load(); !declared && m.untrusted != nil {
		c.warnUntrusted(m)
	}
}

// IsTrusted reports whether the CAs accepted the certificate when it was loaded.
func (c *Certs) IsTrusted() bool { return c.current.Load().untrusted == nil }
