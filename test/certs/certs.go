// Package certs generates certificate and key files for tests.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// CA is a certificate authority.
type CA struct {
	File string // the CA's own certificate
	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// Pair names the files of a certificate and its key.
type Pair struct{ Cert, Key string }

// NewCA creates a CA and writes its certificate to a new directory.
func NewCA(t testing.TB, name string) *CA {
	t.Helper()
	ca := &CA{t: t, File: filepath.Join(t.TempDir(), name+".crt")}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: name},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(24 * time.Hour),
	}
	der, key := ca.make(template, nil)
	ca.key = key
	var err error
	if ca.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	ca.write(ca.File, "CERTIFICATE", der)
	return ca
}

// Issue creates a certificate for loopback addresses that expires at ends. Servers and clients can use it.
func (ca *CA) Issue(name string, ends time.Time) Pair {
	ca.t.Helper()
	dir := ca.t.TempDir()
	p := Pair{filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")}
	ca.Renew(p, name, ends)
	return p
}

// Renew replaces the files of a pair with a new key and certificate: first the key, then the certificate.
func (ca *CA) Renew(p Pair, name string, ends time.Time) {
	ca.t.Helper()
	ca.RenewFrom(p, name, time.Now().Add(-time.Hour), ends)
}

// RenewFrom is Renew with a certificate that is not valid before begins.
func (ca *CA) RenewFrom(p Pair, name string, begins, ends time.Time) {
	ca.t.Helper()
	serial, err := rand.Int(rand.Reader, big.NewInt(1<<62))
	if err != nil {
		ca.t.Fatal(err)
	}
	der, key := ca.make(&x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    begins,
		NotAfter:     ends,
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		DNSNames:     []string{"localhost"},
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
	}, ca)
	secret, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		ca.t.Fatal(err)
	}
	ca.write(p.Key, "EC PRIVATE KEY", secret)
	ca.write(p.Cert, "CERTIFICATE", der)
}

// make creates a key and a certificate signed by the given CA; without a CA the certificate is self-signed.
func (ca *CA) make(template *x509.Certificate, by *CA) ([]byte, *ecdsa.PrivateKey) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		ca.t.Fatal(err)
	}
	parent, signer := template, key
	if by != nil {
		parent, signer = by.cert, by.key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		ca.t.Fatal(err)
	}
	return der, key
}

// write replaces a file atomically.
func (ca *CA) write(name, kind string, der []byte) {
	text := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
	if err := os.WriteFile(name+".new", text, 0o600); err != nil {
		ca.t.Fatal(err)
	}
	if err := os.Rename(name+".new", name); err != nil {
		ca.t.Fatal(err)
	}
}

// Client returns the TLS configuration of a client that trusts the CA. The client presents the certificate of
// p, unless p is empty.
func (ca *CA) Client(p Pair) *tls.Config {
	ca.t.Helper()
	roots := x509.NewCertPool()
	roots.AddCert(ca.cert)
	cfg := &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	if p != (Pair{}) {
		cert, err := tls.LoadX509KeyPair(p.Cert, p.Key)
		if err != nil {
			ca.t.Fatal(err)
		}
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			// sent even if the server does not ask for its CA
			return &cert, nil
		}
	}
	return cfg
}
